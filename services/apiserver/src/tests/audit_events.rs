//! No request is missing from the audit log, or is there as another one.

use expect_test::expect;
use proto::{
    Object,
    forestay::{
        api::v1::{self as api, objects_client::ObjectsClient, write::Request},
        node::v1 as node,
    },
    k8s::core::v1::{ConfigMap, Secret},
};

use super::{
    routes::grant,
    wire::{Audited, Connection, framed, grpc, rest, user},
    *,
};

const SECRETS: &str = "/api/v1/namespaces/default/secrets";

fn target(resource: &str) -> Option<api::Target> {
    Some(api::Target { resource: resource.into(), namespace: "default".into(), ..Default::default() })
}

async fn events(audited: &mut Audited, ids: &[&str]) -> String {
    let mut shown = String::new();
    for id in ids {
        shown += &(audited.event(id).await + "\n");
    }
    shown
}

#[tokio::test]
async fn failed_logins_refused_impersonations_and_unreadable_messages_are_audited() {
    let mut audited = Audited::start().await;
    let mut anonymous = Connection::of(&audited.cluster.server, RequestContext::anonymous()).await;
    let mut ann = Connection::of(&audited.cluster.server, user("ann", &[])).await;
    let (list, method) =
        (api::ListRequest { target: target("secrets"), ..Default::default() }, "forestay.api.v1.Objects/List");
    anonymous.send(rest("a", "GET", SECRETS).header("authorization", "Bearer wrong"), "").await;
    anonymous.send(grpc("b", method).header("authorization", "Bearer wrong"), framed(&list)).await;
    ann.send(rest("c", "GET", SECRETS).header("impersonate-user", "admin"), "").await;
    ann.send(grpc("d", method).header("impersonate-user", "admin"), framed(&list)).await;
    ann.send(grpc("e", method), &b"\0\0\0\0\x01\xff"[..]).await;
    expect![[r#"
        - list - secrets - default - 401
        - list - secrets - default - 401
        ann list - secrets - default - 403
        ann list - secrets - default - 403
        ann post /forestay.api.v1.Objects/List 400
    "#]]
    .assert_eq(&events(&mut audited, &["a", "b", "c", "d", "e"]).await);
}

#[tokio::test]
async fn each_set_of_a_watch_and_each_binding_has_its_event() {
    let mut audited = Audited::start().await;
    audited.cluster.create(&pod("web")).await.unwrap();
    grant(&audited.cluster, "ann", "watch", "*").await;
    grant(&audited.cluster, "ann", "create", "pods/binding").await;
    let mut ann = Connection::of(&audited.cluster.server, user("ann", &[])).await;
    let mut bob = Connection::of(&audited.cluster.server, user("bob", &[])).await;
    let sets = ["secrets", "configmaps"].map(|name| api::WatchSet { target: target(name), ..Default::default() });
    ann.send(grpc("watch", "forestay.api.v1.Objects/Watch"), framed(&api::WatchRequest { sets: sets.into() })).await;
    let binding = |name: &str| api::PodBinding {
        namespace: "default".into(),
        name: name.into(),
        node: "n1".into(),
        uid: String::new(),
    };
    let bind = framed(&api::BindRequest { bindings: vec![binding("web"), binding("gone")] });
    bob.send(grpc("refused", "forestay.api.v1.Objects/Bind"), bind.clone()).await;
    ann.send(grpc("bind", "forestay.api.v1.Objects/Bind"), bind).await;
    expect![[r#"
        ann watch - secrets - default - 200
        ann watch - configmaps - default - 200
        bob create - pods binding default web 403
        bob create - pods binding default gone 403
        ann create - pods binding default web 200
        ann create - pods binding default gone 404
    "#]]
    .assert_eq(&events(&mut audited, &["watch", "watch-1", "refused", "refused-1", "bind", "bind-1"]).await);
}

#[tokio::test]
async fn escapes_in_a_path_hide_nothing() {
    let mut audited = Audited::start().await;
    let mut admin = Connection::of(&audited.cluster.server, user("admin", &["system:masters"])).await;
    admin.send(rest("a", "GET", "/%61pi/v1/n%61mespaces/default/secrets"), "").await;
    admin.send(rest("b", "GET", &format!("{SECRETS}?w%61tch=1")), "").await;
    admin.send(rest("c", "DELETE", "/api/v1/watch/namespaces/default/services/kubernetes"), "").await;
    expect![[r#"
        admin list - secrets - default - 200
        admin watch - secrets - default - 200
        admin delete /api/v1/watch/namespaces/default/services/kubernetes 404
    "#]]
    .assert_eq(&events(&mut audited, &["a", "b", "c"]).await);
}

/// Shows each new event, and whether it contains `marker`.
async fn summary(audited: &mut Audited, marker: &str) -> String {
    let line = |event: &serde_json::Value| {
        let [id, verb, uri] = ["auditID", "verb", "requestURI"].map(|name| event[name].as_str().unwrap());
        let contents = if event.to_string().contains(marker) { " with contents" } else { "" };
        format!("{id} {verb} {uri} {}{contents}\n", event["responseStatus"]["code"])
    };
    audited.new_events().await.iter().map(line).collect()
}

#[tokio::test]
async fn history_reads_are_audited_at_the_level_of_their_objects() {
    let (admin, mut shown) = (user("admin", &["system:masters"]), String::new());
    for rules in [
        "[{level: RequestResponse}]",
        "[{level: RequestResponse, resources: [{resources: [secrets]}]}, {level: Metadata, nonResourceURLs: ['*']}]",
    ] {
        let mut audited = Audited::with(&format!("omitStages: [RequestReceived]\nrules: {rules}"), 0).await;
        audited.cluster.create(&namespace("shop")).await.unwrap();
        let map = r#"{"metadata": {"name": "settings"}}"#;
        audited.send(&admin, rest("create", "POST", "/api/v1/namespaces/shop/configmaps"), map).await;
        let stored: ConfigMap = audited.cluster.get("shop", "settings").await.unwrap();
        let secret = r#"{"metadata": {"name": "db"}, "stringData": {"password": "marker-value"}}"#;
        audited.send(&admin, rest("create", "POST", "/api/v1/namespaces/shop/secrets"), secret).await;
        audited.new_events().await;
        let revision = stored.metadata.unwrap().resource_version.parse().unwrap();

        let shop = api::Target { namespace: "shop".into(), ..Default::default() };
        let db = Some(api::Target { resource: "secrets".into(), name: "db".into(), ..shop.clone() });
        let changes = Some(api::plan_undo_request::Changes::Revision(revision));
        for (method, body) in [
            ("GetPast", framed(&api::GetPastRequest { target: db, time: i64::MAX })),
            ("List", framed(&api::ListChangesRequest { target: Some(shop.clone()), limit: 1, ..Default::default() })),
            ("PlanUndo", framed(&api::PlanUndoRequest { target: Some(shop), changes, ..Default::default() })),
        ] {
            audited.send(&admin, grpc(method, &format!("forestay.api.v1.History/{method}")), body).await;
        }
        for query in ["limit=1", "resource=secrets&at=2999-01-01T00:00:00Z"] {
            let path = format!("/apis/forestay.dev/v1/namespaces/shop/changes?{query}");
            audited.send(&admin, rest("REST", "GET", &path), "").await;
        }
        shown += &format!("{rules}\n{}", summary(&mut audited, "bWFya2VyLXZhbHVl").await);
    }
    expect![[r#"
        [{level: RequestResponse}]
        GetPast list /apis/forestay.dev/v1/namespaces/shop/changes 200
        GetPast-1 get /api/v1/namespaces/shop/secrets/db 200
        List list /apis/forestay.dev/v1/namespaces/shop/changes 200
        List-1 list /api/v1/namespaces/shop/secrets 200
        PlanUndo list /apis/forestay.dev/v1/namespaces/shop/changes 200
        PlanUndo-1 get /api/v1/namespaces/shop/configmaps/settings 200
        REST list /apis/forestay.dev/v1/namespaces/shop/changes?limit=1 200
        REST-1 list /api/v1/namespaces/shop/secrets 200
        REST list /apis/forestay.dev/v1/namespaces/shop/changes?resource=secrets&at=2999-01-01T00:00:00Z 200
        REST-1 list /api/v1/namespaces/shop/secrets 200
        [{level: RequestResponse, resources: [{resources: [secrets]}]}, {level: Metadata, nonResourceURLs: ['*']}]
        GetPast-1 get /api/v1/namespaces/shop/secrets/db 200 with contents
        List-1 list /api/v1/namespaces/shop/secrets 200
        REST-1 list /api/v1/namespaces/shop/secrets 200
        REST-1 list /api/v1/namespaces/shop/secrets 200 with contents
    "#]]
    .assert_eq(&shown);
}

#[tokio::test]
async fn grpc_events_have_the_verb_body_and_query_of_the_rest_request() {
    let mut audited = Audited::with("omitStages: [RequestReceived]\nrules: [{level: Request}]", 0).await;
    let admin = user("admin", &["system:masters"]);
    audited.cluster.create(&named("default", "old", ConfigMap::default())).await.unwrap();
    let map = |name: &str| Some(api::Target { name: name.into(), ..target("configmaps").unwrap() });
    let create = |object| api::CreateRequest { object: Some(object), ..Default::default() };
    // The marker is also a valid propagation policy.
    let marked = "metadata: {name: new, namespace: default, labels: {a: Background}}";
    let options = |dry_run| Some(api::WriteOptions { dry_run, field_manager: "test".into() });
    let apply = |dry_run| api::PatchRequest {
        target: map("applied"),
        r#type: api::patch_request::Type::Apply.into(),
        patch: "{apiVersion: v1, kind: ConfigMap, metadata: {name: applied}, data: {a: Background}}".into(),
        options: options(dry_run),
        force: false,
    };
    let deletion = DeleteOptions { propagation_policy: Some("Background".into()), ..Default::default() };
    let writes = [
        Request::Create(create(Object::of(&from_yaml::<Secret>(marked)))),
        Request::Create(create(Object::of(&from_yaml::<ConfigMap>(marked)))),
        Request::Patch(apply(false)),
        Request::Delete(api::DeleteRequest { target: map("old"), options: Some(deletion) }),
    ];
    let writes = writes.map(|write| api::Write { request: Some(write) });
    let commit = |dry_run| framed(&api::CommitRequest { writes: writes.to_vec(), dry_run });
    let dry_create =
        api::CreateRequest { options: options(true), ..create(Object::of(&from_yaml::<ConfigMap>(marked))) };
    let pod = Some(node::Container { namespace: "default".into(), pod: "web".into(), ..Default::default() });
    let start = node::StreamStart { target: pod, command: vec!["ls".into(), "a b".into()], ..Default::default() };
    for (id, method, body) in [
        ("create", "api.v1.Objects/Create", framed(&dry_create)),
        ("apply", "api.v1.Objects/Patch", framed(&apply(true))),
        ("dry", "api.v1.Transactions/Commit", commit(true)),
        ("real", "api.v1.Transactions/Commit", commit(false)),
        (
            "exec",
            "node.v1.Node/Exec",
            framed(&node::StreamRequest { input: Some(node::stream_request::Input::Start(start)) }),
        ),
    ] {
        audited.send(&admin, grpc(id, &format!("forestay.{method}")), body).await;
    }
    expect![[r#"
        create create /api/v1/namespaces/default/configmaps?dryRun=All 200 with contents
        apply patch /api/v1/namespaces/default/configmaps/applied?dryRun=All 200 with contents
        dry create /api/v1/namespaces/default/secrets?dryRun=All 200
        dry-1 create /api/v1/namespaces/default/configmaps?dryRun=All 200 with contents
        dry-2 patch /api/v1/namespaces/default/configmaps/applied?dryRun=All 200 with contents
        dry-3 delete /api/v1/namespaces/default/configmaps/old?dryRun=All 200 with contents
        real create /api/v1/namespaces/default/secrets 200
        real-1 create /api/v1/namespaces/default/configmaps 200 with contents
        real-2 patch /api/v1/namespaces/default/configmaps/applied 200 with contents
        real-3 delete /api/v1/namespaces/default/configmaps/old 200 with contents
        exec create /api/v1/namespaces/default/pods/web/exec?command=ls&command=a%20b 404
    "#]]
    .assert_eq(&summary(&mut audited, "Background").await);
}

#[tokio::test]
async fn console_calls_are_audited_with_the_impersonator_and_address_of_their_request() {
    let (mut audited, mut request) = (Audited::start().await, http::Extensions::new());
    request.insert(apiserver_auth::authentication::Impersonator(user("ann", &[]).into()));
    let address = ([192, 0, 2, 7], 1).into();
    request.insert(process_runtime::grpc::ConnectInfo { address, peer: None, certificate: None });
    let mut client = ObjectsClient::new(audited.cluster.server.channel_within_request(user("bob", &[]), &request));
    client.list(api::ListRequest { target: target("secrets"), ..Default::default() }).await.unwrap_err();
    let event = audited.new_events().await.remove(0);
    let fields = ["/user/username", "/impersonatedUser/username", "/sourceIPs/0"];
    assert_eq!(fields.map(|field| event.pointer(field).unwrap().as_str().unwrap()), ["ann", "bob", "192.0.2.7"]);
}
