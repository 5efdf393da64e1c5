//! No request is missing from the audit log, or is there as another one.

use expect_test::expect;
use proto::forestay::api::v1 as api;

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
