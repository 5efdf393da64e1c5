//! Roles and bindings, from the view of the users who get them.

use apiserver_request::{Patch, PatchKind, Selection};
use proto::{
    Kind,
    k8s::{
        authorization::v1::{
            ResourceAttributes, SelfSubjectAccessReview, SelfSubjectAccessReviewSpec, SelfSubjectRulesReview,
            SelfSubjectRulesReviewSpec, SubjectAccessReview,
        },
        core::v1::{ConfigMap, Namespace, Secret},
        rbac::v1::{ClusterRole, ClusterRoleBinding, PolicyRule, Role, RoleBinding},
    },
};

use super::*;

impl Cluster {
    /// The same cluster, for a user in the groups of all authenticated users.
    fn for_user(self, name: &str) -> Self {
        let groups = vec!["system:authenticated".to_owned()];
        Self { context: RequestContext { user: name.into(), groups, ..Default::default() }, ..self }
    }
}

fn code<T>(result: Result<T>) -> u16 {
    result.err().map_or(200, |error| error.code())
}

/// A cluster in which ann may view and edit roles in the namespace "shop", but not grant more.
async fn cluster_with_shop() -> Cluster {
    let cluster = cluster().await;
    cluster.create(&namespace("shop")).await.unwrap();
    for namespace in ["shop", "default"] {
        let map: ConfigMap = named(namespace, "settings", ConfigMap::default());
        cluster.create(&map).await.unwrap();
    }
    let role: Role = from_yaml(
        "
        metadata: {name: reader, namespace: shop}
        rules:
        - {apiGroups: [''], resources: [configmaps], verbs: [get, list, watch]}
        - {apiGroups: [''], resources: [secrets], resourceNames: [key], verbs: [get, list]}
        - {apiGroups: [rbac.authorization.k8s.io], resources: [roles, rolebindings], verbs: [get, create, update, patch]}
        ",
    );
    cluster.create(&role).await.unwrap();
    let binding: RoleBinding = from_yaml(
        "
        metadata: {name: ann, namespace: shop}
        roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: reader}
        subjects: [{apiGroup: rbac.authorization.k8s.io, kind: User, name: ann}]
        ",
    );
    cluster.create(&binding).await.unwrap();
    cluster
}

#[tokio::test]
async fn a_binding_holds_at_once_in_its_namespace_alone() {
    let cluster = cluster_with_shop().await.for_user("ann");
    assert_eq!(cluster.list::<ConfigMap>("shop", ListOptions::default()).await.unwrap().len(), 1);
    assert_eq!(code(cluster.get::<ConfigMap>("default", "settings").await), 403);
    assert_eq!(code(cluster.list::<ConfigMap>("", ListOptions::default()).await), 403);
    let error = cluster.delete::<ConfigMap>("shop", "settings", DeleteOptions::default()).await.unwrap_err();
    assert_eq!(
        error.message(),
        "configmaps \"settings\" is forbidden: User \"ann\" cannot delete resource \"configmaps\" in API group \"\" in \
         the namespace \"shop\""
    );
    let admin = Cluster { context: RequestContext::apiserver(), ..cluster };
    admin.delete::<RoleBinding>("shop", "ann", DeleteOptions::default()).await.unwrap();
    assert_eq!(code(admin.for_user("ann").get::<ConfigMap>("shop", "settings").await), 403);
}

#[tokio::test]
async fn a_named_object_can_be_listed_by_its_name_alone() {
    let cluster = cluster_with_shop().await.for_user("ann");
    let list = |fields: &str| {
        let selection = Selection { fields: fields.into(), ..Selection::default() };
        cluster.list::<Secret>("shop", ListOptions { selection, ..ListOptions::default() })
    };
    assert_eq!(list("metadata.name=key").await, Ok(Vec::new()));
    assert_eq!(code(list("metadata.name=other").await), 403);
    assert_eq!(code(list("").await), 403);
}

#[tokio::test]
async fn nobody_grants_more_than_they_have() {
    let cluster = cluster_with_shop().await.for_user("ann");
    let own: Role = from_yaml(
        "
        metadata: {name: own, namespace: shop}
        rules: [{apiGroups: [''], resources: [configmaps], verbs: [get]}]
        ",
    );
    let mut own = cluster.create(&own).await.unwrap();
    own.rules[0].verbs = vec!["get".into(), "delete".into()];
    own.rules[0].resources.push("pods".into());
    let error = cluster.update(&own).await.unwrap_err();
    assert_eq!(
        error.message(),
        "roles.rbac.authorization.k8s.io \"own\" is forbidden: user \"ann\" (groups=[\"system:authenticated\"]) is \
         attempting to grant RBAC permissions not currently held:\n\
         {APIGroups:[\"\"], Resources:[\"configmaps\"], Verbs:[\"delete\"]}\n\
         {APIGroups:[\"\"], Resources:[\"pods\"], Verbs:[\"get\" \"delete\"]}"
    );
    let binding = |kind: &str, role: &str| -> RoleBinding {
        from_yaml(&format!(
            "
            metadata: {{name: to-{role}, namespace: shop}}
            roleRef: {{apiGroup: rbac.authorization.k8s.io, kind: {kind}, name: {role}}}
            subjects: [{{apiGroup: rbac.authorization.k8s.io, kind: User, name: bob}}]
            "
        ))
    };
    assert_eq!(code(cluster.create(&binding("Role", "own")).await), 200);
    assert_eq!(code(cluster.create(&binding("ClusterRole", "edit")).await), 403);
    assert_eq!(code(cluster.create(&binding("ClusterRole", "missing")).await), 404);

    // The verb bind on a role lets ann give it away all the same.
    let admin = Cluster { context: RequestContext::apiserver(), ..cluster };
    let mut reader = admin.get::<Role>("shop", "reader").await.unwrap();
    let may_bind: Role = from_yaml(
        "
        metadata: {name: x}
        rules:
        - {apiGroups: [rbac.authorization.k8s.io], resources: [clusterroles], resourceNames: [edit], verbs: [bind]}
        ",
    );
    reader.rules.extend(may_bind.rules);
    admin.update(&reader).await.unwrap();
    assert_eq!(code(admin.for_user("ann").create(&binding("ClusterRole", "edit")).await), 200);
}

/// A role in a namespace is enough for the namespace itself.
#[tokio::test]
async fn a_namespace_is_in_itself() {
    let cluster = cluster_with_shop().await;
    let role: Role = from_yaml(
        "
        metadata: {name: owner, namespace: shop}
        rules: [{apiGroups: [''], resources: [namespaces, namespaces/status], verbs: [get, list, update, create]}]
        ",
    );
    cluster.create(&role).await.unwrap();
    let binding: RoleBinding = from_yaml(
        "
        metadata: {name: owners, namespace: shop}
        roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: owner}
        subjects: [{apiGroup: rbac.authorization.k8s.io, kind: User, name: ann}]
        ",
    );
    cluster.create(&binding).await.unwrap();
    let cluster = cluster.for_user("ann");
    let shop = cluster.get::<Namespace>("", "shop").await.unwrap();
    assert_eq!((code(cluster.update(&shop).await), code(cluster.update_status(&shop).await)), (200, 200));
    assert_eq!(code(cluster.list::<Namespace>("", ListOptions::default()).await), 403);
    assert_eq!(code(cluster.create(&namespace("shop")).await), 403);
    let error = cluster.get::<Namespace>("", "default").await.unwrap_err();
    assert_eq!(
        error.message(),
        "namespaces \"default\" is forbidden: User \"ann\" cannot get resource \"namespaces\" in API group \"\" in the \
         namespace \"default\""
    );
}

#[tokio::test]
async fn a_role_with_too_many_combinations_to_compare_is_refused() {
    let cluster = cluster_with_shop().await.for_user("ann");
    let many = |prefix: &str| (0..50).map(|number| format!("{prefix}{number}")).collect::<Vec<_>>();
    let rule = PolicyRule { verbs: many("v"), api_groups: many("g"), resources: many("r"), ..PolicyRule::default() };
    let role = named("shop", "wide", Role { rules: vec![rule], ..Role::default() });
    let error = cluster.create(&role).await.unwrap_err();
    assert_eq!(
        (error.code(), error.message()),
        (
            422,
            "Role.rbac.authorization.k8s.io \"wide\" is invalid: rules: Invalid value: the role has 125000 combinations \
             of verbs, apiGroups, resources and resourceNames, too many to compare with your permissions: split it into \
             roles with at most 100000 combinations each"
        )
    );
}

/// The binding is there: it must not be created, which would end in a conflict.
#[tokio::test]
async fn a_binding_whose_role_is_missing_is_answered_with_the_role() {
    let cluster = cluster_with_shop().await;
    let manifest = r#"{
        "apiVersion": "rbac.authorization.k8s.io/v1", "kind": "RoleBinding",
        "metadata": {"name": "lost", "namespace": "shop", "labels": {"changed": "yes"}},
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "Role", "name": "missing"}
    }"#;
    let changed: RoleBinding = from_yaml(manifest);
    let mut lost = changed.clone();
    lost.meta_mut().labels.clear();
    cluster.create(&lost).await.unwrap();
    let cluster = cluster.for_user("ann");
    let expected = (404, "role.rbac.authorization.k8s.io \"missing\" not found");
    let error = cluster.update(&changed).await.unwrap_err();
    assert_eq!((error.code(), error.message()), expected, "PUT");
    let patch = Patch { kind: PatchKind::Apply, body: manifest.as_bytes(), force: false };
    let options = WriteOptions { field_manager: "test".into(), ..WriteOptions::default() };
    let target = cluster.target::<RoleBinding>("shop", "lost");
    let error = cluster.api().patch(&cluster.request(), target, patch, &options).await.unwrap_err();
    assert_eq!((error.code(), error.message()), expected, "apply");
}

#[tokio::test]
async fn reviews_answer_by_the_same_rules() {
    let cluster = cluster_with_shop().await.for_user("ann");
    let attributes = |verb: &str| ResourceAttributes {
        namespace: "shop".into(),
        verb: verb.into(),
        resource: "configmaps".into(),
        ..Default::default()
    };
    let answer = async |verb: &str| {
        let spec = SelfSubjectAccessReviewSpec { resource_attributes: Some(attributes(verb)), ..Default::default() };
        let review = SelfSubjectAccessReview { spec: Some(spec), ..Default::default() };
        let status = cluster.create(&review).await.unwrap().status.unwrap();
        (status.allowed, status.reason)
    };
    let reason = r#"RBAC: allowed by RoleBinding "ann/shop" of Role "reader" to User "ann""#;
    assert_eq!(answer("get").await, (true, reason.to_owned()));
    assert_eq!(answer("delete").await, (false, String::new()));
    // Others' rights are not ann's business.
    let review: SubjectAccessReview =
        from_yaml("spec: {user: bob, resourceAttributes: {namespace: shop, verb: get, resource: configmaps}}");
    assert_eq!(code(cluster.create(&review).await), 403);
    let nothing = SelfSubjectAccessReview::default();
    assert_eq!(code(cluster.create(&nothing).await), 422);

    let spec = Some(SelfSubjectRulesReviewSpec { namespace: "shop".into() });
    let rules = cluster.create(&SelfSubjectRulesReview { spec, ..Default::default() }).await.unwrap();
    let rules = rules.status.unwrap();
    assert!(rules.resource_rules.iter().any(|rule| rule.resources == ["configmaps"] && rule.verbs.len() == 3));
    assert!(!rules.incomplete && rules.non_resource_rules.iter().any(|rule| rule.verbs == ["get"]));
}

#[tokio::test]
async fn default_roles_are_created_and_get_back_what_they_lack() {
    let cluster = cluster().await;
    let view = cluster.get::<ClusterRole>("", "view").await.unwrap();
    assert_eq!(view.meta().annotations["rbac.authorization.kubernetes.io/autoupdate"], "true");
    assert!(!view.rules.is_empty() && view.aggregation_rule.is_some());
    let mut discovery = cluster.get::<ClusterRole>("", "system:discovery").await.unwrap();
    let rules = std::mem::take(&mut discovery.rules);
    cluster.update(&discovery).await.unwrap();
    cluster.delete::<ClusterRoleBinding>("", "system:discovery", DeleteOptions::default()).await.unwrap();
    let mut own = cluster.get::<ClusterRole>("", "system:basic-user").await.unwrap();
    own.meta_mut().annotations.insert("rbac.authorization.kubernetes.io/autoupdate".into(), "false".into());
    own.rules.clear();
    cluster.update(&own).await.unwrap();

    crate::controllers::default_roles::create_default_roles(cluster.api()).await.unwrap();
    // The rules are added one by one.
    let paths = |rules: &[proto::k8s::rbac::v1::PolicyRule]| -> Vec<String> {
        rules.iter().flat_map(|rule| rule.non_resource_urls.clone()).collect()
    };
    let again = cluster.get::<ClusterRole>("", "system:discovery").await.unwrap();
    assert_eq!(paths(&again.rules), paths(&rules));
    assert_eq!(code(cluster.get::<ClusterRoleBinding>("", "system:discovery").await), 200);
    assert!(cluster.get::<ClusterRole>("", "system:basic-user").await.unwrap().rules.is_empty(), "it has opted out");
    let before = cluster.store.revision();
    crate::controllers::default_roles::create_default_roles(cluster.api()).await.unwrap();
    assert_eq!(cluster.store.revision(), before);
}
