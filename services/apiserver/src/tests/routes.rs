//! Walks every verb of every resource and subresource in REST and gRPC, every other gRPC method and every path, as users with
//! few rights. What gets past authorization is held to `routes.txt`, and each request to its audit event.
//!
//! Resources and methods come from the descriptors, so a new one shows up by itself. `UPDATE_EXPECT=1` rewrites the table.

use std::{collections::BTreeSet, fmt::Write};

use apiserver_request::{
    GroupVersionKind,
    status_error::StatusError,
    verbs::{CONNECTIONS, Verb},
};
use eventually::eventually;
use expect_test::expect_file;
use prost_types::FileDescriptorSet;
use proto::{
    Object,
    codec::ResourceInfo,
    forestay::{api::v1 as api, node::v1 as node},
    k8s::{
        apiextensions::v1::CustomResourceDefinition,
        core::v1::ConfigMap,
        rbac::v1::{ClusterRole, ClusterRoleBinding},
    },
};
use serde_json::json;

use super::{
    wire::{Answer, Audited, framed, grpc, rest, user},
    *,
};

/// Of all objects, and of the node.
pub(super) const NAME: &str = "n1";
/// These are tried with the subresources of all others, too.
const TRIED_WITH_ALL: [&str; 4] = ["bindings", "deployments", "pods", "secrets"];
const PATHS: [&str; 12] = [
    "/",
    "/.well-known/openid-configuration",
    "/api",
    "/api/v1",
    "/apis",
    "/apis/apps",
    "/healthz",
    "/livez",
    "/metrics",
    "/metrics/slis",
    "/openid/v1/jwks",
    "/version",
];

/// Sends the requests of one user, and notes what the audit log must say of each.
struct Walker {
    user: String,
    context: RequestContext,
    server: Server,
    /// By the id of the event.
    audited: Vec<(String, String)>,
}

impl Walker {
    fn next_id(&self) -> String {
        format!("{}:{}", self.user, self.audited.len())
    }

    /// Whether the request got past the table of verbs and authorization.
    async fn passes(&mut self, request: http::request::Builder, body: impl Into<Bytes>, audited: &str) -> bool {
        let body: Bytes = body.into();
        let response = self.server.answer_as(self.context.clone(), request.body(body.into()).unwrap()).await;
        let Answer { code, failure } = Answer::of(response).await;
        assert_ne!(code, 500, "{} {audited}: {failure}", self.user);
        self.audited.push((self.next_id(), format!("{} {audited} {code}", self.user)));
        !matches!(code, 401 | 403 | 405) && !failure.contains(StatusError::unknown_resource().message())
    }

    async fn passes_verb(&mut self, cluster: &Cluster, verb: Verb, info: &'static ResourceInfo, part: &str) -> bool {
        let is_collection = matches!(verb, Verb::List | Verb::Watch | Verb::DeleteCollection);
        let is_named = !is_collection && (verb != Verb::Create || !part.is_empty());
        let target = api::Target {
            group: info.resource.group.clone(),
            version: info.resource.version.clone(),
            resource: info.resource.plural.clone(),
            namespace: if info.resource.namespaced { "default" } else { "" }.to_owned(),
            name: if is_named { NAME } else { "" }.to_owned(),
            subresource: part.to_owned(),
        };
        let (kind, audited) =
            (cluster.api().kind_of(info, part).unwrap_or(GroupVersionKind::of(info)), audited(verb, &target));
        let (method, message) = objects_call(verb, &target, kind);
        let request = grpc(&self.next_id(), &format!("forestay.api.v1.Objects/{method}"));
        let by_grpc = self.passes(request, message, &audited).await;
        if is_collection && !part.is_empty() {
            assert!(!by_grpc, "{} {audited}: a subresource has no collection", self.user);
            return false;
        }
        let (method, path) = rest_call(verb, &target);
        let object = json!({ "apiVersion": kind.api_version, "kind": kind.kind, "metadata": { "name": NAME } });
        let body = if matches!(method, "GET" | "DELETE") { String::new() } else { object.to_string() };
        let by_rest = self.passes(rest(&self.next_id(), method, &path), body, &audited).await;
        // A connection has no object.
        assert_eq!(by_grpc, by_rest && !CONNECTIONS.contains(&part), "{} {audited}: gRPC and REST", self.user);
        by_rest
    }
}

pub(super) fn audited(verb: Verb, target: &api::Target) -> String {
    let api::Target { group, resource, subresource, namespace, name, .. } = target;
    let namespace = if resource == "namespaces" { name } else { namespace };
    let parts = [group, resource, subresource, namespace, name].map(|part| if part.is_empty() { "-" } else { part });
    format!("{} {}", verb.as_str(), parts.join(" "))
}

pub(super) fn objects_call(verb: Verb, target: &api::Target, kind: GroupVersionKind) -> (&'static str, Vec<u8>) {
    // The metadata of all kinds is their first field.
    let metadata = raw(&named("", NAME, ConfigMap::default()));
    let object = Some(Object::from_raw(kind.api_version, kind.kind, kind.arm, metadata));
    let target = Some(target.clone());
    match verb {
        Verb::Get => ("Get", framed(&api::GetRequest { target, ..Default::default() })),
        Verb::List => ("List", framed(&api::ListRequest { target, ..Default::default() })),
        Verb::Watch => {
            ("Watch", framed(&api::WatchRequest { sets: vec![api::WatchSet { target, ..Default::default() }] }))
        }
        Verb::Create => ("Create", framed(&api::CreateRequest { target, object, options: None })),
        Verb::Update => ("Update", framed(&api::UpdateRequest { target, object, options: None })),
        Verb::Patch => {
            let (r#type, patch) = (api::patch_request::Type::Merge.into(), "{}".into());
            ("Patch", framed(&api::PatchRequest { target, r#type, patch, ..Default::default() }))
        }
        Verb::Delete => ("Delete", framed(&api::DeleteRequest { target, options: None })),
        Verb::DeleteCollection => {
            ("DeleteCollection", framed(&api::DeleteCollectionRequest { target, ..Default::default() }))
        }
    }
}

fn rest_call(verb: Verb, target: &api::Target) -> (&'static str, String) {
    let api::Target { group, version, resource, subresource, namespace, name } = target;
    let (root, scope) =
        (if group.is_empty() { "api" } else { "apis" }, if namespace.is_empty() { "" } else { "namespaces" });
    let parts: [&str; 8] = [root, group, version, scope, namespace, resource, name, subresource];
    let path: String = parts.iter().filter(|part| !part.is_empty()).flat_map(|part| ["/", part]).collect();
    let query = match subresource.as_str() {
        "exec" => "?command=true&stdout=1",
        "attach" => "?stdout=1",
        _ if verb == Verb::Watch => "?watch=1",
        _ => "",
    };
    let method = match verb {
        Verb::Get | Verb::List | Verb::Watch => "GET",
        Verb::Create => "POST",
        Verb::Update => "PUT",
        Verb::Patch => "PATCH",
        Verb::Delete | Verb::DeleteCollection => "DELETE",
    };
    (method, path + query)
}

/// Requests of a method, each with what the audit log says of it.
fn samples(method: &str) -> Vec<(Vec<u8>, &'static str)> {
    let pod = Some(node::Container { namespace: "default".into(), pod: NAME.into(), ..Default::default() });
    let start = node::StreamStart { target: pod.clone(), ..Default::default() };
    let session = framed(&node::StreamRequest { input: Some(node::stream_request::Input::Start(start)) });
    // All requests for a node name it in their first field.
    let (of_node, empty) = (framed(&node::StatsRequest { node: NAME.into() }), framed(&()));
    vec![match method.rsplit('.').next().unwrap() {
        // These are walked by resource and verb. Bind answers for each binding: see `indirect_routes`.
        "Objects/Get"
        | "Objects/List"
        | "Objects/Watch"
        | "Objects/Create"
        | "Objects/Update"
        | "Objects/Patch"
        | "Objects/Delete"
        | "Objects/DeleteCollection"
        | "Objects/Bind" => return Vec::new(),
        "Objects/UpdateStatus" => {
            let object = Some(Object::of(&named("default", NAME, Pod::default())));
            (framed(&api::UpdateRequest { object, ..Default::default() }), "update - pods status default n1")
        }
        // It answers for each write: see `indirect_routes`.
        "Transactions/Commit" => return Vec::new(),
        "History/List" => (empty, "list forestay.dev changes - - -"),
        "History/GetPast" | "History/PlanUndo" => {
            let target =
                Some(api::Target { resource: "pods".into(), namespace: "default".into(), ..Default::default() });
            let request = api::PlanUndoRequest {
                target,
                changes: Some(api::plan_undo_request::Changes::Revision(1)),
                ..Default::default()
            };
            (framed(&request), "list forestay.dev changes - default -")
        }
        "History/Erase" => (empty, "deletecollection forestay.dev changes - - -"),
        "Objects/Resources" => (empty, "get /apis"),
        "Objects/Version" => (empty, "get /version"),
        "Node/Logs" => (framed(&node::LogsRequest { target: pod, ..Default::default() }), "get - pods log default n1"),
        "Node/Exec" => (session, "create - pods exec default n1"),
        "Node/Attach" => (session, "create - pods attach default n1"),
        "Node/PortForward" => {
            let request = node::PortForwardRequest { target: pod, port: 80, ..Default::default() };
            (framed(&request), "create - pods portforward default n1")
        }
        "NodeHistory/ListDeletedPods" | "NodeHistory/ListUsage" => (empty, "list - pods - - -"),
        "Traffic/ListTraffic" => (empty, "list networking.k8s.io ingresses - - -"),
        "NodeHistory/DeletedPodLogs" => {
            let request = Some(node::LogsRequest { target: pod, ..Default::default() });
            (framed(&node::DeletedPodLogsRequest { request, node: String::new() }), "get - pods log default n1")
        }
        "Node/Stats" => (of_node, "get - nodes stats - n1"),
        "Node/ImportImage" => (empty, "post /forestay.node.v1.Node/ImportImage"),
        "Images/List" | "VolumeDirectories/List" => (of_node, "get - nodes proxy - n1"),
        "Images/Load" | "Volumes/Export" | "Volumes/Import" | "Volumes/Snapshot" => {
            (of_node, "create - nodes proxy - n1")
        }
        "Images/Remove" | "VolumeDirectories/Purge" => (of_node, "delete - nodes proxy - n1"),
        "VolumeMoves/Session" => (of_node, "create - nodes volumes - n1"),
        "Network/Probe" => {
            let of_pod = framed(&node::ProbeRequest { pod, ..Default::default() });
            return vec![(of_node, "create - nodes proxy - n1"), (of_pod, "create - pods exec default n1")];
        }
        _ => panic!("{method} is new: name it in grpc/request.rs, and give it a sample here"),
    }]
}

/// The methods of the services that this server has by itself.
fn methods() -> BTreeSet<String> {
    let mut methods = BTreeSet::new();
    let files = FileDescriptorSet::decode(proto::DESCRIPTORS).unwrap().file;
    for file in files.iter().filter(|file| matches!(file.package(), "forestay.api.v1" | "forestay.node.v1")) {
        // Only kubelets serve ImageArchives.
        for service in file.service.iter().filter(|service| service.name() != "ImageArchives") {
            let path = |method: &str| format!("{}.{}/{method}", file.package(), service.name());
            methods.extend(service.method.iter().map(|method| path(method.name())));
        }
    }
    methods
}

/// A custom resource with the plural of a built-in one.
pub(super) async fn define_bindings(cluster: &Cluster) {
    let definition: CustomResourceDefinition = from_yaml(
        "
        metadata: {name: bindings.example.com}
        spec:
          group: example.com
          scope: Namespaced
          names: {plural: bindings, singular: binding, kind: Binding}
          versions:
          - name: v1
            served: true
            storage: true
            schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
            subresources: {status: {}, scale: {specReplicasPath: .spec.size, statusReplicasPath: .status.size}}
        ",
    );
    let mut created = cluster.create(&definition).await.unwrap();
    let established: CustomResourceDefinition =
        from_yaml("status: {conditions: [{type: NamesAccepted, status: 'True'}, {type: Established, status: 'True'}]}");
    let status = created.status.get_or_insert_default();
    status.conditions = established.status.unwrap().conditions;
    status.accepted_names = created.spec.as_ref().unwrap().names.clone();
    cluster.update_status(&created).await.unwrap();
    eventually("the resource is served", async || cluster.api().find("example.com", "bindings").is_some()).await;
}

/// Gives a user one rule everywhere, and waits until it holds.
pub(super) async fn grant(cluster: &Cluster, user: &str, verb: &str, resource: &str) {
    let name = format!("test-{}", uuid::Uuid::new_v4());
    let rules = format!("[{{apiGroups: ['*'], resources: ['{resource}'], verbs: ['{verb}']}}]");
    cluster
        .create::<ClusterRole>(&from_yaml(&format!("{{metadata: {{name: {name}}}, rules: {rules}}}")))
        .await
        .unwrap();
    let binding: ClusterRoleBinding = from_yaml(&format!(
        "
        metadata: {{name: {name}}}
        roleRef: {{apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {name}}}
        subjects: [{{apiGroup: rbac.authorization.k8s.io, kind: User, name: '{user}'}}]
        "
    ));
    let revision = proto::Kind::meta(&cluster.create(&binding).await.unwrap()).resource_version.parse().unwrap();
    eventually("the binding is cached", async || cluster.api().watch_cache.head() >= revision).await;
}

fn subresources(info: &ResourceInfo) -> impl Iterator<Item = &str> {
    info.resource.subresources.iter().map(|part| part.name.as_str())
}

/// One line for each thing that gets past authorization. A user with a role on one subresource is tried on the resources that
/// have it, and on a few others.
async fn walk(audited: &mut Audited, context: RequestContext, role: Option<&str>) -> Vec<String> {
    let cluster = &audited.cluster;
    let (user, server) = (context.user.clone(), cluster.server.clone());
    let (mut walker, mut lines) = (Walker { user, context, server, audited: Vec::new() }, Vec::new());
    let all: BTreeSet<&str> = cluster.api().resources().flat_map(subresources).collect();
    for info in cluster.api().resources() {
        let parts = match TRIED_WITH_ALL.contains(&info.resource.plural.as_str()) {
            true if role.is_none() => all.clone(),
            true => subresources(info).chain(role).collect(),
            false if role.is_some_and(|role| subresources(info).all(|part| part != role)) => continue,
            false => subresources(info).collect(),
        };
        for part in [""].into_iter().chain(parts) {
            let mut verbs = Vec::new();
            for verb in Verb::ALL {
                if walker.passes_verb(cluster, verb, info, part).await {
                    verbs.push(verb.as_str());
                }
            }
            let name = [apiserver_request::status_error::qualified(info).as_str(), part].join("/");
            lines.extend((!verbs.is_empty()).then(|| format!("{}: {}", name.trim_end_matches('/'), verbs.join(" "))));
        }
    }
    for method in methods() {
        for (message, audited) in samples(&method) {
            if walker.passes(grpc(&walker.next_id(), &method), message, audited).await {
                lines.push(format!("{method} ({audited})"));
            }
        }
    }
    for path in PATHS {
        if walker.passes(rest(&walker.next_id(), "GET", path), "", &format!("get {path}")).await {
            lines.push(path.to_owned());
        }
    }
    for (id, expected) in walker.audited {
        assert_eq!(audited.event(&id).await, expected);
    }
    lines.sort();
    lines.dedup();
    lines
}

#[tokio::test]
async fn each_user_gets_through_where_the_table_says_and_all_is_audited() {
    let mut audited = Audited::start().await;
    apiserver_verbs::controllers::default_roles::create_default_roles(audited.cluster.api()).await.unwrap();
    define_bindings(&audited.cluster).await;
    let roles: BTreeSet<&str> =
        audited.cluster.api().resources().flat_map(subresources).chain(["stats", "volumes"]).collect();
    for role in &roles {
        grant(&audited.cluster, &format!("role-on-{role}"), "*", &format!("*/{role}")).await;
    }
    let users = [
        RequestContext::anonymous(),
        user("no-role", &[]),
        user("system:serviceaccount:default:no-role", &["system:serviceaccounts", "system:serviceaccounts:default"]),
        user(&format!("system:node:{NAME}"), &["system:nodes"]),
        user("system:kube-proxy", &[]),
    ];
    let with_roles = roles.iter().map(|role| (user(&format!("role-on-{role}"), &[]), Some(*role)));
    let mut table = "# What gets past authorization. Users after no-role may also do all that it may.\n".to_owned();
    let mut of_everybody = Vec::new();
    for (user, role) in users.into_iter().map(|user| (user, None)).chain(with_roles) {
        let name = user.user.clone();
        let lines = walk(&mut audited, user, role).await;
        writeln!(table, "\n{name}").unwrap();
        lines
            .iter()
            .filter(|line| !of_everybody.contains(*line))
            .for_each(|line| writeln!(table, "    {line}").unwrap());
        if name == "no-role" {
            of_everybody = lines;
        }
    }
    table += &super::indirect_routes::table(&mut audited).await;
    expect_file!["routes.txt"].assert_eq(&table);
}
