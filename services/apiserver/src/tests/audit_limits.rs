//! No client can flood the audit log, and no successful write is missing from it.

use proto::forestay::api::v1 as api;

use super::{
    routes::grant,
    wire::{Audited, framed, grpc, rest, user},
    *,
};

const MAPS: &str = "/api/v1/namespaces/default/configmaps";

#[tokio::test]
async fn rejected_batch_has_a_bounded_number_of_events() {
    // With the stage RequestReceived, each part has two events.
    let mut audited = Audited::with("rules: [{level: Metadata}]", 0).await;
    let empty_entries = framed(&api::BindRequest { bindings: vec![Default::default(); 4096] });
    for (method, parts_of_user) in [("Transactions/Commit", 1), ("Objects/Watch", 1), ("Objects/Bind", 16)] {
        let request = || grpc("batch", &format!("forestay.api.v1.{method}"));
        for (user, request, parts) in [
            (RequestContext::anonymous(), request(), 1),
            (RequestContext::anonymous(), request().header("authorization", "Bearer wrong"), 1),
            (user("ann", &[]), request(), parts_of_user),
        ] {
            audited.send(&user, request, empty_entries.clone()).await;
            let events = audited.new_events().await;
            assert_eq!(events.len(), 2 * parts, "{method} by {}", user.user);
            assert_eq!(events[parts]["annotations"]["forestay.dev/omitted-events"], (4096 - parts).to_string());
        }
    }
}

#[tokio::test]
async fn rejected_bindings_do_not_hide_a_successful_one() {
    let mut audited = Audited::start().await;
    audited.cluster.create(&pod("web")).await.unwrap();
    grant(&audited.cluster, "ann", "create", "pods/binding").await;
    let binding = |name: &str| api::PodBinding {
        namespace: "default".into(),
        name: name.into(),
        node: "n1".into(),
        uid: String::new(),
    };
    let bindings = [vec![binding("gone"); 50], vec![binding("web")]].concat();
    audited
        .send(&user("ann", &[]), grpc("a", "forestay.api.v1.Objects/Bind"), framed(&api::BindRequest { bindings }))
        .await;
    assert_eq!(audited.event("a-50").await, "ann create - pods binding default web 200");
}

#[tokio::test]
async fn tenant_over_its_budget_is_rejected_and_all_its_writes_are_recorded() {
    // The burst is 256 KiB.
    let mut audited = Audited::with("omitStages: [RequestReceived]\nrules: [{level: Request}]", 1).await;
    let [flooder, neighbor, other] =
        ["a:one", "a:two", "b:one"].map(|name| user(&format!("system:serviceaccount:{name}"), &[]));
    for user in [&flooder, &neighbor, &other] {
        grant(&audited.cluster, &user.user, "create", "configmaps").await;
    }
    let map = serde_json::json!({"metadata": {"generateName": "m"}, "data": {"x": "x".repeat(100 << 10)}}).to_string();
    let mut codes = Vec::new();
    for user in [&flooder; 100].into_iter().chain([&neighbor, &other]) {
        codes.push(audited.send(user, rest("a", "POST", MAPS), map.clone()).await.code);
    }
    assert_eq!(codes, [vec![201; 3], vec![429; 98], vec![201]].concat());
    let events = audited.new_events().await;
    let count = |code: u16| events.iter().filter(|event| event["responseStatus"]["code"] == code).count();
    assert_eq!(count(201), 4);
    assert!((1..50).contains(&count(429)), "{}", count(429));
}

#[tokio::test]
async fn anonymous_flood_loses_events_but_does_not_fail_health_checks() {
    let mut audited = Audited::with("rules: [{level: Metadata}]", 1).await;
    apiserver_verbs::controllers::default_roles::create_default_roles(audited.cluster.api()).await.unwrap();
    // This waits until the roles apply.
    grant(&audited.cluster, "ann", "get", "pods").await;
    let padding = "x".repeat(8000);
    for (path, is_allowed) in [(MAPS, false), ("/livez", true)].repeat(40) {
        let request = rest("a", "GET", &format!("{path}?padding={padding}"));
        assert_eq!(audited.send(&RequestContext::anonymous(), request, "").await.code == 200, is_allowed);
    }
    assert!(audited.new_events().await.len() < 8);
}

#[tokio::test]
async fn invalid_writes_do_not_hide_a_forbidden_one() {
    let mut audited = Audited::start().await;
    let target = Some(api::Target { resource: "nodes".into(), name: "n1".into(), ..Default::default() });
    let request = Some(api::write::Request::Delete(api::DeleteRequest { target, options: None }));
    let writes = [vec![api::Write::default(); 50], vec![api::Write { request }]].concat();
    let commit = framed(&api::CommitRequest { writes, dry_run: false });
    audited.send(&user("ann", &[]), grpc("a", "forestay.api.v1.Transactions/Commit"), commit).await;
    assert_eq!(audited.event("a-50").await, "ann delete - nodes - - n1 403");
}
