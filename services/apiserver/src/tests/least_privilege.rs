//! A right, a route or a fault reaches no further than it must.

use apiserver_request::{Selection, WatchSet};
use axum::{Router, routing::get};
use futures::StreamExt;
use proto::{
    forestay::api::v1::{VersionRequest, objects_client::ObjectsClient},
    k8s::core::v1::{Secret, ServiceAccount},
};
use serde_json::json;

use super::{
    routes::{define_bindings, grant},
    wire::{Connection, rest, user},
    *,
};

#[tokio::test]
async fn the_proxy_of_a_node_sees_addresses_labels_and_ports_of_pods() {
    let cluster = cluster().await;
    let proxy = user("system:kube-proxy", &[]);
    grant(&cluster, &proxy.user, "*", "pods").await;
    let web: Pod = from_yaml(
        "
        metadata: {name: web, namespace: default, labels: {app: web}, annotations: {note: hidden}}
        spec:
          nodeName: n2
          initContainers: [{name: hidden, image: hidden, restartPolicy: Always, ports: [{name: side, containerPort: 81}]}]
          containers: [{name: c, image: hidden, env: [{name: A, value: hidden}], ports: [{name: http, containerPort: 80}]}]
        ",
    );
    let mut web = cluster.create(&web).await.unwrap();
    let target = cluster.target::<Pod>("", "");
    let (namespace, name) = (String::new(), String::new());
    let set = WatchSet { resource: target.resource, namespace, name, selection: Selection::default(), from: 0 };
    let mut changes = cluster
        .api()
        .watch(&RequestState::of(&proxy), vec![set])
        .await
        .unwrap()
        .flat_map(|batch| futures::stream::iter(batch.unwrap().changes));
    let initial = changes.next().await.unwrap().object;
    web.status =
        from_yaml::<Pod>("status: {phase: Running, message: hidden, podIP: 10.1.0.2, podIPs: [{ip: 10.1.0.2}]}").status;
    let web = cluster.update_status(&web).await.unwrap();
    let changed = changes.next().await.unwrap().object;
    let listed = cluster.api().list(&proxy, target, ListOptions::default()).await.unwrap().items.remove(0);
    assert!(!String::from_utf8_lossy(&initial.raw).contains("hidden"));
    assert_eq!(changed.raw, listed.raw);

    let mut seen: serde_json::Value = serde_json::from_slice(&listed.json().unwrap()).unwrap();
    let (meta, whole) = (seen["metadata"].as_object_mut().unwrap(), proto::Kind::meta(&web));
    assert_eq!(meta.shift_remove("uid").unwrap(), whole.uid);
    assert_eq!(meta.shift_remove("resourceVersion").unwrap(), whole.resource_version);
    assert!(meta.shift_remove("creationTimestamp").unwrap().is_string());
    let container = |name: &str, port: u16| json!([{ "name": "", "ports": [{ "name": name, "containerPort": port, "protocol": "TCP" }], "resources": {} }]);
    let expected = json!({
        "kind": "Pod",
        "apiVersion": "v1",
        "metadata": { "name": "web", "namespace": "default", "labels": { "app": "web" } },
        "spec": { "initContainers": container("side", 81), "containers": container("http", 80), "nodeName": "n2" },
        "status": { "phase": "Running", "podIP": "10.1.0.2", "podIPs": [{ "ip": "10.1.0.2" }] },
    });
    assert_eq!(seen, expected);

    let selection = Selection { fields: "spec.serviceAccountName=default".into(), ..Selection::default() };
    let guessed = cluster.api().list(&proxy, target, ListOptions { selection, ..ListOptions::default() }).await;
    assert_eq!(guessed.unwrap_err().code(), 403);
}

#[tokio::test]
async fn the_creator_of_a_token_secret_does_not_get_the_token() {
    let cluster = cluster().await;
    cluster.create(&named("default", "builder", ServiceAccount::default())).await.unwrap();
    let secret = |name: &str, data: &str| -> Secret {
        from_yaml(&format!(
            "
            metadata: {{name: {name}, namespace: default, annotations: {{kubernetes.io/service-account.name: builder}}}}
            type: kubernetes.io/service-account-token
            stringData: {data}
            "
        ))
    };
    assert_eq!(cluster.create(&secret("filled", "{}")).await.unwrap().data.get("token"), None);
    assert!(!cluster.get::<Secret>("default", "filled").await.unwrap().data["token"].is_empty());
    let mut own = secret("own", "{}");
    own.data.insert("token".into(), b"mine".to_vec());
    assert_eq!(cluster.create(&own).await.unwrap().data["token"], b"mine");
}

#[tokio::test]
async fn a_custom_resource_may_have_the_plural_of_a_built_in_one() {
    let cluster = cluster().await;
    define_bindings(&cluster).await;
    let mut admin = Connection::of(&cluster.server, RequestContext::apiserver()).await;
    let object = r#"{"apiVersion":"example.com/v1","kind":"Binding","metadata":{"name":"b"}}"#;
    let answer = admin.send(rest("a", "POST", "/apis/example.com/v1/namespaces/default/bindings"), object).await;
    assert_eq!(answer.code, 201, "{}", answer.failure);
}

#[tokio::test]
async fn a_panic_fails_its_request_alone_and_is_counted() {
    async fn fault() {
        panic!("on purpose");
    }
    let server = Server::new(Options::default(), Arc::new(MemoryStore::new()));
    let server = server.with_routes(Router::new().route("/fault", get(fault)));
    let mut admin = Connection::of(&server, RequestContext::apiserver()).await;
    assert_eq!(admin.send(rest("a", "GET", "/fault"), "").await.code, 500);
    assert_eq!(admin.send(rest("b", "GET", "/version"), "").await.code, 200);
    assert!(server.api().metrics_text().lines().any(|line| line == "forestay_request_panics_total 1"));
}

#[tokio::test]
async fn another_route_holds_a_seat_and_its_calls_need_none() {
    let server = Server::new(Options::default(), Arc::new(MemoryStore::new()));
    let weak = server.downgrade();
    let seats = move || async move {
        let server = weak.upgrade().unwrap();
        let mut inner =
            ObjectsClient::new(server.channel_within_request(RequestContext::apiserver(), &http::Extensions::new()));
        inner.version(VersionRequest {}).await.unwrap();
        let metrics = server.api().metrics_text();
        let of = |name: &str| metrics.lines().find(|line| line.starts_with(name)).unwrap().ends_with(" 1");
        assert!(of("apiserver_flowcontrol_current_executing_seats{flow_schema=\"exempt\""), "{metrics}");
        assert!(of("apiserver_flowcontrol_dispatched_requests_total{flow_schema=\"exempt\""), "{metrics}");
    };
    let server = server.with_routes(Router::new().route("/seats", get(seats)));
    let mut admin = Connection::of(&server, RequestContext::apiserver()).await;
    assert_eq!(admin.send(rest("a", "GET", "/seats"), "").await.code, 200);
}
