use expect_test::expect;
use objects::yaml;
use proptest::prelude::*;
use proto::codec::{schema, value_to_proto};

use super::*;

/// An index of the roles and bindings of a manifest.
fn index(manifest: &str) -> Index {
    let mut index = Index::default();
    for document in yaml::parse(manifest, "manifest").unwrap() {
        let kind = document.value["kind"].as_str().unwrap().to_owned();
        let resource = schema().resources().iter().find(|info| info.resource.kind == kind).unwrap();
        let message = proto::ARMS.iter().find(|arm| arm.0 == resource.arm).unwrap().1;
        let raw = value_to_proto(schema().message(message).unwrap(), &document.value).unwrap().bytes;
        let text = |field: &str| document.value["metadata"][field].as_str().unwrap_or_default().to_owned();
        index.set(&resource.resource.plural, &text("namespace"), &text("name"), Some(&raw));
    }
    index
}

fn user(name: &str, groups: &[&str]) -> RequestContext {
    let groups = groups.iter().map(|group| (*group).to_owned()).collect();
    RequestContext { user: name.to_owned(), groups, ..Default::default() }
}

fn get(resource: &str) -> Request<'_> {
    Request::Resource { verb: "get", group: "", resource, subresource: "", name: "x" }
}

const MANIFEST: &str = "
kind: ClusterRole
metadata: {name: pods}
rules: [{apiGroups: [''], resources: [pods], verbs: [get]}]
---
kind: Role
metadata: {name: secrets, namespace: shop}
rules: [{apiGroups: [''], resources: [secrets], verbs: [get]}]
---
kind: ClusterRoleBinding
metadata: {name: devs-see-pods}
roleRef: {kind: ClusterRole, name: pods}
subjects: [{kind: User, name: ann}, {kind: Group, name: devs}]
---
kind: ClusterRoleBinding
metadata: {name: gone}
roleRef: {kind: ClusterRole, name: gone}
subjects: [{kind: User, name: bob}]
---
kind: RoleBinding
metadata: {name: robot, namespace: shop}
roleRef: {kind: Role, name: secrets}
subjects: [{kind: ServiceAccount, name: robot}, {kind: ServiceAccount, name: other, namespace: tools}]
---
kind: RoleBinding
metadata: {name: bob-sees-pods, namespace: shop}
roleRef: {kind: ClusterRole, name: pods}
subjects: [{kind: User, name: bob}]
";

#[test]
fn bindings_decide_where_a_role_holds() {
    let index = index(MANIFEST);
    let (robot, other) = ("system:serviceaccount:shop:robot", "system:serviceaccount:tools:other");
    let cases = [
        (user("ann", &[]), "default", "pods"),
        (user("eve", &["devs"]), "", "pods"),
        (user("ann", &[]), "shop", "secrets"),
        (user(robot, &[]), "shop", "secrets"),
        (user(other, &[]), "shop", "secrets"),
        (user(robot, &[]), "default", "secrets"),
        (user("bob", &[]), "shop", "pods"),
        (user("bob", &[]), "default", "pods"),
        (user("eve", &[]), "shop", "pods"),
    ];
    let answers = cases.map(|(user, namespace, resource)| {
        let answer = index.explain(&user, namespace, &get(resource));
        assert_eq!(answer.is_allowed, index.allows(&user, namespace, &get(resource)));
        let text = format!("{} {}", if answer.is_allowed { "yes" } else { "no" }, answer.reason);
        format!("{} {resource} in {namespace:?}: {}\n", user.user, text.trim_end())
    });
    expect![[r#"
        ann pods in "default": yes RBAC: allowed by ClusterRoleBinding "devs-see-pods" of ClusterRole "pods" to User "ann"
        eve pods in "": yes RBAC: allowed by ClusterRoleBinding "devs-see-pods" of ClusterRole "pods" to Group "devs"
        ann secrets in "shop": no
        system:serviceaccount:shop:robot secrets in "shop": yes RBAC: allowed by RoleBinding "robot/shop" of Role "secrets" to ServiceAccount "robot/shop"
        system:serviceaccount:tools:other secrets in "shop": yes RBAC: allowed by RoleBinding "robot/shop" of Role "secrets" to ServiceAccount "other/tools"
        system:serviceaccount:shop:robot secrets in "default": no
        bob pods in "shop": yes RBAC: allowed by RoleBinding "bob-sees-pods/shop" of ClusterRole "pods" to User "bob"
        bob pods in "default": no RBAC: clusterrole.rbac.authorization.k8s.io "gone" not found
        eve pods in "shop": no
    "#]]
    .assert_eq(&answers.concat());
}

#[test]
fn a_deleted_binding_or_role_grants_nothing() {
    let mut index = index(MANIFEST);
    let ann = user("ann", &["devs"]);
    index.set("clusterrolebindings", "", "devs-see-pods", None);
    assert!(!index.allows(&ann, "", &get("pods")));
    assert!(index.groups.is_empty() && !index.users.contains_key("ann"));
    index.set("roles", "shop", "secrets", None);
    assert!(!index.allows(&user("system:serviceaccount:shop:robot", &[]), "shop", &get("secrets")));
}

/// A small world: two namespaces, three roles, three users.
const NAMESPACES: [&str; 3] = ["", "a", "b"];
const NAMES: [&str; 3] = ["x", "y", "z"];

/// By namespace and name: whether the role is one of the namespace, its name, and kind and name of each subject.
type Bindings = BTreeMap<(usize, usize), (bool, usize, Vec<(usize, usize)>)>;

/// What a naive evaluation of all stored objects says.
fn is_allowed(
    roles: &BTreeMap<(usize, usize), Vec<usize>>,
    bindings: &Bindings,
    user: usize,
    namespace: usize,
    resource: usize,
) -> bool {
    bindings.iter().any(|((bound, _), (is_local, role, subjects))| {
        let applies = *bound == 0 || *bound == namespace;
        let of = if *is_local && *bound != 0 { *bound } else { 0 };
        let is_subject = subjects.iter().any(|(kind, name)| match kind {
            0 => *name == user,
            // User n is in the groups n and n + 1.
            _ => *name == user || *name == (user + 1) % 3,
        });
        applies && is_subject && roles.get(&(of, *role)).is_some_and(|resources| resources.contains(&resource))
    })
}

proptest! {
    #[test]
    fn the_index_agrees_with_an_evaluation_of_all_objects(
        steps in proptest::collection::vec(
            (any::<bool>(), any::<bool>(), 0..3usize, 0..3usize, 0..3usize, any::<bool>(),
             proptest::collection::vec((0..2usize, 0..3usize), 0..4)),
            1..40,
        ),
    ) {
        let (mut index, mut roles, mut bindings) = (Index::default(), BTreeMap::new(), Bindings::new());
        for (is_role, exists, namespace, name, other, is_local, list) in steps {
            let place = (NAMESPACES[namespace], NAMES[name]);
            if is_role {
                let plural = if namespace == 0 { "clusterroles" } else { "roles" };
                let resources: Vec<usize> = list.iter().map(|(_, resource)| *resource).collect();
                let rule = PolicyRule {
                    verbs: vec!["get".into()],
                    api_groups: vec![String::new()],
                    resources: resources.iter().map(|resource| NAMES[*resource].to_owned()).collect(),
                    ..Default::default()
                };
                // Both kinds of roles have their rules in the same field.
                let raw = Role { rules: vec![rule], ..Default::default() }.encode_to_vec();
                index.set(plural, place.0, place.1, exists.then_some(&raw[..]));
                if exists { roles.insert((namespace, name), resources) } else { roles.remove(&(namespace, name)) };
            } else {
                let plural = if namespace == 0 { "clusterrolebindings" } else { "rolebindings" };
                let kind = if is_local && namespace != 0 { "Role" } else { "ClusterRole" };
                let subject = |(kind, name): &(usize, usize)| Subject {
                    kind: ["User", "Group"][*kind].into(),
                    name: NAMES[*name].into(),
                    ..Default::default()
                };
                let binding = RoleBinding {
                    role_ref: Some(RoleRef { kind: kind.into(), name: NAMES[other].into(), ..Default::default() }),
                    subjects: list.iter().map(subject).collect(),
                    ..Default::default()
                };
                index.set(plural, place.0, place.1, exists.then_some(&binding.encode_to_vec()[..]));
                let key = (namespace, name);
                if exists { bindings.insert(key, (is_local, other, list)) } else { bindings.remove(&key) };
            }
        }
        for who in 0..3 {
            let context = user(NAMES[who], &[NAMES[who], NAMES[(who + 1) % 3]]);
            for (namespace, in_namespace) in NAMESPACES.iter().enumerate() {
                for (resource, plural) in NAMES.iter().enumerate() {
                    prop_assert_eq!(
                        index.allows(&context, in_namespace, &get(plural)),
                        is_allowed(&roles, &bindings, who, namespace, resource),
                        "{} {} {}", who, namespace, resource
                    );
                }
            }
        }
    }
}
