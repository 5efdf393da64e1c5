//! Walks every gRPC method of the descriptors, and the paths of HTTP, on every TLS port of a master, a node and a store, as users with
//! few rights. All that is not refused, and what the API audits, is held to `data/ports.txt`; `UPDATE_EXPECT=1` rewrites it.
//!
//! The messages are empty. `services/apiserver/src/tests/routes.rs` walks the API's own methods with real ones.

use std::{collections::BTreeMap, fs, future::poll_fn, path::Path, time::Duration};

use api_client::Client;
use bytes::Bytes;
use expect_test::expect_file;
use forestay_pki::certificates::{Certificates, Holder};
use http::Request;
use http_body_util::{BodyExt, Full};
use process_runtime::tls::{self, ClientTls, Identity, Subject};
use prost::Message;
use proto::{
    Kind,
    k8s::{
        core::v1 as core_v1,
        rbac::v1::{self as rbac, ClusterRole, ClusterRoleBinding, PolicyRule, RoleRef},
    },
};
use serde_json::Value;
use tests::{
    cluster::{Process, admin_client, fake_node_settings, role_arguments},
    eventually,
    masters::Master,
};
use tokio::time::{error::Elapsed, timeout};
use tonic::{Code, Status, body::Body, codegen::Service, transport::Channel};

const ANSWER_TIME: Duration = Duration::from_secs(20);
const HEALTH: &str = "/grpc.health.v1.Health/Check";
const REFLECTION: &str = "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo";
const PATHS: [&str; 20] = [
    "/configz",
    "/debug/log",
    "/debug/machine",
    "/debug/pprof/",
    "/health",
    "/healthz",
    "/logs/",
    "/metrics",
    "/metrics/cadvisor",
    "/metrics/resource",
    "/pods",
    "/runningpods",
    "/stats/summary",
    "/ui/",
    "/ui/api/changes",
    "/ui/api/history",
    "/ui/api/masters",
    "/ui/api/undo",
    "/ui/api/why",
    "/version",
];

/// The subresources of `nodes` that a kubelet asks for. Beside the API's, its port is the only one that knows roles.
const ROLES: [&str; 7] = ["configz", "healthz", "log", "metrics", "pods", "proxy", "stats"];

/// The names in a `FileDescriptorSet`.
#[derive(Message)]
struct Files {
    #[prost(message, repeated, tag = "1")]
    files: Vec<File>,
}

#[derive(Message)]
struct File {
    #[prost(string, tag = "2")]
    package: String,
    #[prost(message, repeated, tag = "6")]
    services: Vec<Named>,
}

/// A service with its methods, or a method.
#[derive(Message)]
struct Named {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(bytes = "vec", repeated, tag = "2")]
    methods: Vec<Vec<u8>>,
}

fn methods() -> Vec<String> {
    let mut paths = vec![HEALTH.to_owned(), REFLECTION.to_owned()];
    for File { package, services } in Files::decode(proto::DESCRIPTORS).unwrap().files {
        for Named { name, methods } in services {
            let names = methods.iter().map(|method| Named::decode(method.as_slice()).unwrap().name);
            paths.extend(names.map(|method| format!("/{package}.{name}/{method}")));
        }
    }
    assert!(paths.contains(&"/forestay.raft.v1.Raft/Vote".to_owned()), "{paths:?}");
    paths
}

/// The answer; `None` if the connection, the user or the method is refused.
async fn answer(channel: &mut Channel, user: &str, path: &str, is_grpc: bool) -> Option<String> {
    let request = Request::builder().uri(path).header("audit-id", format!("{user} {path}"));
    let request = match is_grpc {
        true => request.method("POST").header("content-type", "application/grpc").body(Bytes::from_static(&[0; 5])),
        false => request.body(Bytes::new()),
    };
    poll_fn(|context| channel.poll_ready(context)).await.ok()?;
    let response = channel.call(request.unwrap().map(|body| Body::new(Full::new(body)))).await.ok()?;
    let (head, mut body) = response.into_parts();
    if matches!(head.status.as_u16(), 401 | 403 | 404 | 405 | 415) {
        return None;
    }
    let mut status = Status::from_header_map(&head.headers);
    if is_grpc && status.is_none() {
        // A stream may end with its refusal.
        let frame = body.frame().await?.ok()?;
        status = frame.trailers_ref().and_then(Status::from_header_map);
    }
    match status.map(|status| status.code()) {
        Some(Code::Unauthenticated | Code::PermissionDenied | Code::Unimplemented) => None,
        Some(code) => Some(format!("{code:?}")),
        None if is_grpc => Some("Ok".to_owned()),
        None => Some(head.status.as_u16().to_string()),
    }
}

/// Repeats an unanswered request once. The client can lose a request that it queues while the server rejects the connection.
async fn timely_answer(
    channel: &mut Channel,
    connect: impl Fn() -> Channel,
    user: &str,
    path: &str,
    is_grpc: bool,
) -> Result<Option<String>, Elapsed> {
    if let Ok(answer) = timeout(ANSWER_TIME, answer(channel, user, path, is_grpc)).await {
        return Ok(answer);
    }
    *channel = connect();
    timeout(ANSWER_TIME, answer(channel, user, path, is_grpc)).await
}

/// Waits until the API's audit log has each request of this user, who has that name there. A line for each that it has by another
/// name than its path.
async fn audited(log: &Path, user: &str, username: &str) -> Vec<String> {
    let paths: Vec<String> = methods().into_iter().chain(PATHS.map(str::to_owned)).collect();
    let events = eventually(&format!("all requests of {user} are audited"), || async {
        let log = fs::read_to_string(log).unwrap();
        let events = log.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        let mut events: BTreeMap<_, _> =
            events.map(|event| (event["auditID"].as_str().unwrap().to_owned(), event)).collect();
        paths.iter().map(|path| events.remove(&format!("{user} {path}"))).collect::<Option<Vec<_>>>()
    })
    .await;
    let line = |(path, event): (&String, Value)| {
        assert_eq!(event["user"]["username"], username, "{path}");
        let [verb, uri] = ["verb", "requestURI"].map(|field| event[field].as_str().unwrap());
        (uri != path).then(|| format!("    {path}: {verb} {uri}\n"))
    };
    paths.iter().zip(events).filter_map(line).collect()
}

/// Gives the user `role-on-SUBRESOURCE` all verbs on that subresource of everything. Returns its name.
async fn grant(admin: &Client, subresource: &str) -> String {
    let (name, all) = (format!("role-on-{subresource}"), vec!["*".to_owned()]);
    let resources = vec![format!("*/{subresource}")];
    let rules = vec![PolicyRule { api_groups: all.clone(), verbs: all, resources, ..PolicyRule::default() }];
    let mut role = ClusterRole { rules, ..ClusterRole::default() };
    let api_group = "rbac.authorization.k8s.io".to_owned();
    let user =
        rbac::Subject { kind: "User".into(), name: name.clone(), api_group: api_group.clone(), ..Default::default() };
    let role_ref = Some(RoleRef { api_group, kind: "ClusterRole".into(), name: name.clone() });
    let mut binding = ClusterRoleBinding { subjects: vec![user], role_ref, ..ClusterRoleBinding::default() };
    (role.meta_mut().name, binding.meta_mut().name) = (name.clone(), name.clone());
    admin.create(&role).await.unwrap();
    admin.create(&binding).await.unwrap();
    name
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_port_serves_more_than_the_table_says() {
    let folder = tempfile::tempdir().unwrap();
    let audit_log = folder.path().join("audit.log");
    let master =
        Master::create_cluster(folder.path(), "n1", &[&format!("--audit-log-path={}", audit_log.display())]).await;
    let certificates = Certificates::of(&master.settings.directories());
    // The ports that a master lacks, with the same authorities.
    let start = |role: &str| {
        let settings = fake_node_settings(&folder.path().join(role), &[]);
        fs::create_dir_all(settings.data_dir.join("pki")).unwrap();
        for file in fs::read_dir(master.settings.data_dir.join("pki")).unwrap().map(Result::unwrap) {
            fs::copy(file.path(), settings.data_dir.join("pki").join(file.file_name())).unwrap();
        }
        let log = folder.path().join(format!("{role}.log"));
        (Process::forestay(&role_arguments(role, &settings, &[]), &log), settings)
    };
    let ((_up, up), (_store, store)) = (start("up"), start("raft-store"));
    for settings in [&master.settings, &up] {
        let admin = admin_client(settings).await;
        // It is created after the default roles.
        eventually("the Service of the API exists", || async {
            admin.get::<core_v1::Service>("default", "kubernetes").await.ok()
        })
        .await;
    }

    let identity = |holder: Holder| certificates.identity(&holder).unwrap();
    let authority = certificates.cluster_authority().unwrap().unwrap();
    let issue = |user: &str| Some(authority.issue(&Subject::client(user, &[]), Duration::from_secs(3600)).unwrap());
    let mut users = vec![
        ("anonymous".to_owned(), None),
        ("no-role".to_owned(), issue("no-role")),
        ("node".to_owned(), Some(identity(Holder::Node("n1".to_owned())))),
        ("proxy".to_owned(), Some(identity(Holder::Proxy))),
    ];
    let without_roles = users.len();
    let admin = admin_client(&up).await;
    for subresource in ROLES {
        let user = grant(&admin, subresource).await;
        users.push((user.clone(), issue(&user)));
    }
    let of_cluster = (certificates.cluster_ca().unwrap(), identity(Holder::Admin));
    let of_store = (certificates.store_ca().unwrap(), identity(Holder::Store));
    let ports = &master.settings.ports;
    let ports = [
        ("api", ports.api_port, &of_cluster),
        ("controllers", ports.controllers_port, &of_cluster),
        ("kubelet", up.ports.kubelet_port, &of_cluster),
        ("proxy", up.ports.proxy_port, &of_cluster),
        ("scheduler", ports.scheduler_port, &of_cluster),
        ("store", store.ports.store_port, &of_store),
        ("store-peer", ports.store_peer_port, &of_store),
    ];
    let mut table = "# Port, then what is not refused there: method or path, answer, users.\n".to_owned();
    let grpc_methods = methods();
    for (name, port, (ca_pem, owner)) in ports {
        let connect = |identity: Option<Identity>| {
            let tls = ClientTls { ca_pem: ca_pem.clone(), identity };
            tls::channel(&[format!("https://127.0.0.1:{port}")], &tls).unwrap()
        };
        // A port that is closed would refuse everything.
        eventually(&format!("the port {name} answers its owner"), || async {
            let request = Request::get("/none").body(Body::empty()).unwrap();
            let mut channel = connect(Some(owner.clone()));
            poll_fn(|context| channel.poll_ready(context)).await.ok()?;
            channel.call(request).await.ok().map(drop)
        })
        .await;
        let mut served = BTreeMap::<_, Vec<&str>>::new();
        for (user, identity) in if name == "kubelet" { &users[..] } else { &users[..without_roles] } {
            let mut channel = connect(identity.clone());
            let calls = grpc_methods.iter().map(|method| (method.clone(), true));
            for (path, is_grpc) in calls.chain(PATHS.map(|path| (path.to_owned(), false))) {
                let answer = timely_answer(&mut channel, || connect(identity.clone()), user, &path, is_grpc).await;
                if let Some(answer) = answer.unwrap_or_else(|_| panic!("{name} did not answer {path} for {user}")) {
                    served.entry((path, answer)).or_default().push(user);
                }
            }
        }
        table += &format!("\n{name}\n");
        table
            .extend(served.iter().map(|((path, answer), users)| format!("    {path} {answer}: {}\n", users.join(" "))));
    }
    let lines = audited(&audit_log, "anonymous", "system:anonymous").await;
    for (user, username) in [("no-role", "no-role"), ("node", "system:node:n1"), ("proxy", "system:kube-proxy")] {
        assert_eq!(audited(&audit_log, user, username).await, lines, "{user}");
    }
    table += "\n# The API audits every request: these as the verb and path after them, the others by their own path.\n";
    table.extend(lines);
    expect_file!["data/ports.txt"].assert_eq(&table);
}
