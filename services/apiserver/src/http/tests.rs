//! Tests of the REST API: requests to the router, with an in-memory store.

use std::{sync::Arc, time::Duration};

use apiserver_request::{BODY_BYTES_MAX, RequestContext, state::RequestState};
use apiserver_storage::testing::MemoryStore;
use axum::{Router, body::Body};
use bytes::Bytes;
use expect_test::expect;
use futures::StreamExt;
use http::{Request, Response, StatusCode, header};
use http_body_util::BodyExt;
use prost::Message;
use proto::{envelope, k8s::core::v1::Namespace};
use serde_json::{Value, json};
use tower::ServiceExt;

use crate::{Options, Server};

const MAPS: &str = "/api/v1/namespaces/default/configmaps";
const TABLE: &str = "application/json;as=Table;v=v1;g=meta.k8s.io,application/json";
const PROTOBUF: &str = "application/vnd.kubernetes.protobuf";

/// An API with the first namespaces, and requests as a superuser.
pub(super) struct TestApi {
    router: Router,
    /// Keeps the background tasks running.
    _server: Server,
}

impl TestApi {
    pub async fn start() -> Self {
        let server = Server::new(Options::default(), Arc::new(MemoryStore::new()));
        server.start().await;
        let api = Self { router: super::router(server.api().clone(), axum::Router::new()), _server: server };
        let mut namespaces = Lines::of(api.send("GET", "/api/v1/namespaces?watch=true", &[], "").await);
        while namespaces.show().await != "ADDED default" {}
        api
    }

    pub async fn send(
        &self,
        method: &str,
        uri: &str,
        headers: &[(&str, &str)],
        body: impl Into<Body>,
    ) -> Response<Body> {
        let mut request = Request::builder().method(method).uri(uri).extension(Arc::new(RequestContext::apiserver()));
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let router: Router = self.router.clone();
        router.oneshot(request.body(body.into()).unwrap()).await.unwrap()
    }

    pub async fn json(&self, method: &str, uri: &str, body: Value) -> (u16, Value) {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        read(self.send(method, uri, &[("content-type", "application/json")], body).await).await
    }

    pub async fn get(&self, uri: &str) -> (u16, Value) {
        self.json("GET", uri, Value::Null).await
    }

    pub async fn patch(&self, uri: &str, media_type: &str, body: Value) -> (u16, Value) {
        read(self.send("PATCH", uri, &[("content-type", media_type)], body.to_string()).await).await
    }

    async fn create_config_map(&self, name: &str) -> Value {
        let (code, map) = self.json("POST", MAPS, config_map(name)).await;
        assert_eq!(code, 201, "{map}");
        map
    }
}

fn config_map(name: &str) -> Value {
    json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": { "name": name, "labels": { "app": name } }, "data": { "k": "v" } })
}

async fn bytes(response: Response<Body>) -> Bytes {
    response.into_body().collect().await.unwrap().to_bytes()
}

pub(super) async fn read(response: Response<Body>) -> (u16, Value) {
    let code = response.status().as_u16();
    (code, serde_json::from_slice(&bytes(response).await).unwrap())
}

fn revision(object: &Value) -> u64 {
    object["metadata"]["resourceVersion"].as_str().unwrap().parse().unwrap()
}

pub(super) fn error_text((code, status): (u16, Value)) -> String {
    assert_eq!(status["kind"], "Status", "{status}");
    assert_eq!(status["code"], code);
    format!("{code} {}: {}", status["reason"].as_str().unwrap(), status["message"].as_str().unwrap())
}

#[tokio::test]
async fn an_object_lives_from_create_to_delete() {
    let api = TestApi::start().await;
    let made = api.create_config_map("a").await;
    assert!(made["metadata"]["uid"].is_string() && made["metadata"]["creationTimestamp"].is_string(), "{made}");
    let one = format!("{MAPS}/a");
    assert_eq!(api.get(&one).await, (200, made.clone()));
    let mut changed = made.clone();
    changed["data"]["k"] = "w".into();
    let (code, changed) = api.json("PUT", &one, changed).await;
    assert_eq!((code, &changed["data"]["k"]), (200, &json!("w")));
    assert!(revision(&changed) > revision(&made));
    let (code, gone) = api.json("DELETE", &one, json!({ "propagationPolicy": "Background" })).await;
    assert_eq!((code, &gone["status"], &gone["details"]["uid"]), (200, &json!("Success"), &made["metadata"]["uid"]));
    expect![[r#"404 NotFound: configmaps "a" not found"#]].assert_eq(&error_text(api.get(&one).await));
}

#[tokio::test]
async fn errors_have_the_messages_of_kubernetes() {
    let api = TestApi::start().await;
    let made = api.create_config_map("a").await;
    expect![[r#"409 AlreadyExists: configmaps "a" already exists"#]]
        .assert_eq(&error_text(api.json("POST", MAPS, config_map("a")).await));
    let mut stale = made.clone();
    stale["data"]["k"] = "w".into();
    api.json("PUT", &format!("{MAPS}/a"), stale.clone()).await;
    expect![[
        r#"409 Conflict: Operation cannot be fulfilled on configmaps "a": the object has been modified; please apply your changes to the latest version and try again"#
    ]]
    .assert_eq(&error_text(api.json("PUT", &format!("{MAPS}/a"), stale).await));
    expect!["404 NotFound: the server could not find the requested resource"]
        .assert_eq(&error_text(api.get("/api/v1/namespaces/default/nosuch").await));
    expect!["404 NotFound: the server could not find the requested resource"]
        .assert_eq(&error_text(api.get("/apis/nobody.example/v1").await));
    assert_eq!(
        error_text(api.json("POST", "/api/v1/configmaps", config_map("b")).await).split(':').next(),
        Some("405 MethodNotAllowed")
    );
    assert_eq!(
        error_text(api.json("POST", &format!("{MAPS}/a"), config_map("a")).await).split(':').next(),
        Some("405 MethodNotAllowed")
    );
    let response = read(api.send("POST", MAPS, &[("content-type", "text/csv")], "a,b").await).await;
    assert_eq!(error_text(response).split(':').next(), Some("415 UnsupportedMediaType"));
    let response = api.send("GET", MAPS, &[("accept", "image/png")], "").await;
    assert_eq!(error_text(read(response).await).split(':').next(), Some("406 NotAcceptable"));
    let response =
        read(api.send("POST", MAPS, &[("content-type", "application/json")], vec![b' '; BODY_BYTES_MAX + 1]).await)
            .await;
    assert!(error_text(response).starts_with("413 RequestEntityTooLarge"));
}

#[tokio::test]
async fn anonymous_users_are_forbidden_with_a_status() {
    let api = TestApi::start().await;
    let request = Request::get("/api/v1/namespaces/default/secrets").body(Body::empty()).unwrap();
    let response = read(api.router.clone().oneshot(request).await.unwrap()).await;
    expect![[
        r#"403 Forbidden: secrets is forbidden: User "system:anonymous" cannot list resource "secrets" in API group "" in the namespace "default""#
    ]]
    .assert_eq(&error_text(response));
    let request = Request::get("/apis").body(Body::empty()).unwrap();
    assert_eq!(api.router.clone().oneshot(request).await.unwrap().status(), StatusCode::FORBIDDEN);
    let request = Request::get("/healthz").body(Body::empty()).unwrap();
    assert_eq!(bytes(api.router.clone().oneshot(request).await.unwrap()).await, "ok");
}

/// Otherwise anonymous users could make the apiserver parse three megabytes.
#[tokio::test]
async fn unauthorized_requests_are_rejected_before_their_body_is_read() {
    let api = TestApi::start().await;
    let one = format!("{MAPS}/a");
    let review = "/apis/authentication.k8s.io/v1/selfsubjectreviews";
    for (method, uri) in
        [("POST", MAPS), ("PUT", &one), ("PATCH", &one), ("DELETE", &one), ("DELETE", MAPS), ("POST", review)]
    {
        let request = Request::builder().method(method).uri(uri).header("content-type", "application/yaml");
        let response = api.router.clone().oneshot(request.body(Body::from("a: [")).unwrap()).await.unwrap();
        let error = error_text(read(response).await);
        assert!(error.starts_with("403 Forbidden: "), "{method} {uri}: {error}");
    }
}

#[tokio::test]
async fn unknown_fields_are_errors_or_warnings() {
    let api = TestApi::start().await;
    let mut odd = config_map("a");
    odd["dat"] = json!({});
    expect![[
        r#"400 BadRequest: ConfigMap in version "v1" cannot be handled as a ConfigMap: strict decoding error: unknown field "dat""#
    ]]
    .assert_eq(&error_text(api.json("POST", &format!("{MAPS}?fieldValidation=Strict"), odd.clone()).await));
    let response = api.send("POST", MAPS, &[("content-type", "application/json")], odd.to_string()).await;
    assert_eq!(response.status(), StatusCode::CREATED);
    assert_eq!(response.headers()[header::WARNING], r#"299 - "unknown field \"dat\"""#);
}

#[tokio::test]
async fn a_dry_run_changes_nothing() {
    let api = TestApi::start().await;
    let (code, _) = api.json("POST", &format!("{MAPS}?dryRun=All"), config_map("a")).await;
    assert_eq!(code, 201);
    assert_eq!(api.get(&format!("{MAPS}/a")).await.0, 404);
}

#[tokio::test]
async fn patches_of_every_kind_change_the_object() {
    let api = TestApi::start().await;
    api.create_config_map("a").await;
    let one = format!("{MAPS}/a");
    let add = json!([{ "op": "add", "path": "/data/j", "value": "1" }]);
    let (code, map) = api.patch(&one, "application/json-patch+json", add).await;
    assert_eq!((code, &map["data"]), (200, &json!({ "j": "1", "k": "v" })));
    let (_, map) = api.patch(&one, "application/merge-patch+json", json!({ "data": { "k": null } })).await;
    assert_eq!(map["data"], json!({ "j": "1" }));
    let (_, map) = api
        .patch(&one, "application/strategic-merge-patch+json", json!({ "metadata": { "labels": { "x": "y" } } }))
        .await;
    assert_eq!(map["metadata"]["labels"], json!({ "app": "a", "x": "y" }));
    let before = revision(&map);
    let (_, map) = api.patch(&one, "application/merge-patch+json", json!({ "data": { "j": "1" } })).await;
    assert_eq!(revision(&map), before, "a patch that changes nothing writes nothing");
    assert_eq!(
        error_text(api.patch(&one, "application/json", json!({})).await).split(':').next(),
        Some("415 UnsupportedMediaType")
    );
}

#[tokio::test]
async fn a_list_comes_in_pages_of_one_revision() {
    let api = TestApi::start().await;
    for name in ["a", "b", "c"] {
        api.create_config_map(name).await;
    }
    let (_, first) = api.get(&format!("{MAPS}?limit=2&labelSelector=app%20in%20(a,b,c)")).await;
    assert_eq!(first["kind"], "ConfigMapList");
    assert_eq!(first["items"].as_array().unwrap().len(), 2);
    api.create_config_map("d").await;
    let token = first["metadata"]["continue"].as_str().unwrap();
    let (_, second) = api.get(&format!("{MAPS}?limit=2&labelSelector=app%20in%20(a,b,c,d)&continue={token}")).await;
    let names: Vec<&str> =
        second["items"].as_array().unwrap().iter().map(|map| map["metadata"]["name"].as_str().unwrap()).collect();
    assert_eq!((names, revision(&second)), (vec!["c"], revision(&first)));
    let (_, one) = api.get(&format!("{MAPS}?fieldSelector=metadata.name%3Db")).await;
    assert_eq!(one["items"].as_array().unwrap().len(), 1);
    assert_eq!(api.get(&format!("{MAPS}?fieldSelector=data.k%3Dv")).await.0, 400);
}

#[tokio::test]
async fn kubectl_gets_a_table() {
    let api = TestApi::start().await;
    api.create_config_map("a").await;
    let (_, table) =
        read(api.send("GET", &format!("{MAPS}?labelSelector=app%3Da"), &[("accept", TABLE)], "").await).await;
    assert_eq!(table["kind"], "Table");
    let names: Vec<&str> =
        table["columnDefinitions"].as_array().unwrap().iter().map(|column| column["name"].as_str().unwrap()).collect();
    assert_eq!(names, ["Name", "Data", "Age"]);
    assert_eq!(table["rows"][0]["cells"][0], "a");
    assert_eq!(table["rows"][0]["object"]["kind"], "PartialObjectMetadata");
}

#[tokio::test]
async fn protobuf_is_read_and_written() {
    let api = TestApi::start().await;
    let mut namespace = Namespace::default();
    proto::Kind::meta_mut(&mut namespace).name = "team".to_owned();
    let body = envelope::wrap("v1", "Namespace", &namespace.encode_to_vec());
    let headers = [("content-type", PROTOBUF), ("accept", "application/vnd.kubernetes.protobuf,application/json")];
    let response = api.send("POST", "/api/v1/namespaces", &headers, body).await;
    assert_eq!(
        (response.status(), &response.headers()[header::CONTENT_TYPE]),
        (StatusCode::CREATED, &PROTOBUF.parse().unwrap())
    );
    let (meta, raw) = envelope::unwrap(&bytes(response).await).unwrap();
    assert_eq!(meta.kind, "Namespace");
    assert_eq!(Namespace::decode(raw).unwrap().status.unwrap().phase, "Active");
    let error = api.send("GET", "/api/v1/namespaces/none", &[("accept", PROTOBUF)], "").await;
    assert_eq!(envelope::unwrap(&bytes(error).await).unwrap().0.kind, "Status");
}

#[tokio::test]
async fn yaml_is_read_and_written() {
    let api = TestApi::start().await;
    let body = "kind: ConfigMap\nmetadata:\n  name: a\ndata:\n  mode: \"0440\"\n";
    let headers = [("content-type", "application/yaml"), ("accept", "application/yaml")];
    let response = api.send("POST", MAPS, &headers, body).await;
    assert_eq!(response.status(), StatusCode::CREATED);
    let text = String::from_utf8(bytes(response).await.to_vec()).unwrap();
    assert!(text.contains("data:\n  mode: \"0440\"\n"), "{text}");
}

/// Lines of a running watch.
pub(super) struct Lines {
    body: axum::body::BodyDataStream,
    read: Vec<u8>,
}

impl Lines {
    pub fn of(response: Response<Body>) -> Self {
        assert_eq!(response.status(), StatusCode::OK);
        Self { body: response.into_body().into_data_stream(), read: Vec::new() }
    }

    /// Reads what is left of a watch that the server ends.
    pub async fn ended(mut self) {
        let rest = async { while self.body.next().await.is_some() {} };
        tokio::time::timeout(Duration::from_secs(20), rest).await.expect("the watch ends");
    }

    pub async fn next(&mut self) -> Value {
        loop {
            if let Some(end) = self.read.iter().position(|byte| *byte == b'\n') {
                let line: Vec<u8> = self.read.drain(..=end).collect();
                return serde_json::from_slice(&line).unwrap();
            }
            let more = tokio::time::timeout(Duration::from_secs(20), self.body.next()).await.expect("an event comes");
            self.read.extend_from_slice(&more.expect("the watch goes on").unwrap());
        }
    }

    async fn show(&mut self) -> String {
        let event = self.next().await;
        format!(
            "{} {}",
            event["type"].as_str().unwrap(),
            event["object"]["metadata"]["name"].as_str().unwrap_or_default()
        )
    }
}

#[tokio::test]
async fn a_watch_sends_the_changes_after_a_list() {
    let api = TestApi::start().await;
    let first = api.create_config_map("a").await;
    let mut lines = Lines::of(
        api.send("GET", &format!("{MAPS}?watch=true&resourceVersion={}&labelSelector=app", revision(&first)), &[], "")
            .await,
    );
    api.create_config_map("b").await;
    api.patch(&format!("{MAPS}/b"), "application/merge-patch+json", json!({ "data": { "k": "w" } })).await;
    api.patch(
        &format!("{MAPS}/a"),
        "application/merge-patch+json",
        json!({ "metadata": { "labels": { "app": null } } }),
    )
    .await;
    api.json("DELETE", &format!("{MAPS}/b"), Value::Null).await;
    let events = [lines.show().await, lines.show().await, lines.show().await, lines.show().await];
    assert_eq!(events, ["ADDED b", "MODIFIED b", "DELETED a", "DELETED b"]);
}

#[tokio::test]
async fn a_watch_list_ends_its_initial_events_with_an_annotated_bookmark() {
    let api = TestApi::start().await;
    api.create_config_map("a").await;
    let query = "watch=true&sendInitialEvents=true&resourceVersionMatch=NotOlderThan&allowWatchBookmarks=true&labelSelector=app%3Da";
    let mut lines = Lines::of(api.send("GET", &format!("{MAPS}?{query}"), &[], "").await);
    assert_eq!(lines.show().await, "ADDED a");
    let bookmark = lines.next().await;
    assert_eq!(bookmark["type"], "BOOKMARK");
    assert_eq!(bookmark["object"]["metadata"]["annotations"]["k8s.io/initial-events-end"], "true");
    assert!(revision(&bookmark["object"]) > 0);
}

#[tokio::test]
async fn a_watch_ends_at_its_timeout_with_a_bookmark() {
    let api = TestApi::start().await;
    let made = api.create_config_map("a").await;
    let query = format!("watch=true&timeoutSeconds=1&allowWatchBookmarks=true&resourceVersion={}", revision(&made));
    let response = api.send("GET", &format!("{MAPS}?{query}"), &[], "").await;
    let text = String::from_utf8(bytes(response).await.to_vec()).unwrap();
    assert!(text.lines().last().unwrap().starts_with(r#"{"type":"BOOKMARK""#), "{text}");
}

#[tokio::test]
async fn a_watch_with_the_largest_timeout_works() {
    let api = TestApi::start().await;
    api.create_config_map("a").await;
    let uri = format!("{MAPS}?watch=true&timeoutSeconds={}&labelSelector=app%3Da", i64::MAX);
    assert_eq!(Lines::of(api.send("GET", &uri, &[], "").await).show().await, "ADDED a");
}

#[tokio::test]
async fn replicas_are_changed_through_scale() {
    let api = TestApi::start().await;
    let template = json!({
        "metadata": { "labels": { "app": "web" } },
        "spec": { "containers": [{ "name": "c", "image": "web:1" }] },
    });
    let spec = json!({ "replicas": 2, "selector": { "app": "web" }, "template": template });
    let body = json!({ "metadata": { "name": "web" }, "spec": spec });
    let collection = "/api/v1/namespaces/default/replicationcontrollers";
    let (code, made) = api.json("POST", collection, body).await;
    assert_eq!(code, 201, "{made}");
    let scale = format!("{collection}/web/scale");
    let (_, present) = api.get(&scale).await;
    assert_eq!((&present["kind"], &present["spec"]["replicas"]), (&json!("Scale"), &json!(2)));
    let (code, changed) = api.patch(&scale, "application/merge-patch+json", json!({ "spec": { "replicas": 5 } })).await;
    assert_eq!((code, &changed["spec"]["replicas"]), (200, &json!(5)), "{changed}");
    assert_eq!(api.get(&format!("{collection}/web")).await.1["spec"]["replicas"], 5);
}

#[tokio::test]
async fn the_deprecated_watch_path_can_name_an_object() {
    let api = TestApi::start().await;
    api.create_config_map("a").await;
    api.create_config_map("b").await;
    let uri = "/api/v1/watch/namespaces/default/configmaps/b";
    let mut lines = Lines::of(api.send("GET", uri, &[], "").await);
    assert_eq!(lines.show().await, "ADDED b");
}

#[tokio::test]
async fn unknown_health_checks_are_not_found() {
    let api = TestApi::start().await;
    for path in ["/healthz", "/livez/ping", "/readyz", "/readyz/store", "/healthz/etcd"] {
        assert_eq!(api.send("GET", path, &[], "").await.status(), 200, "{path}");
    }
    assert_eq!(api.get("/healthz/nosuch").await.0, 404);
}

#[tokio::test]
async fn health_checks_are_metrics_too() {
    let answer = TestApi::start().await.send("GET", "/metrics/slis", &[], "").await;
    let body = axum::body::to_bytes(answer.into_body(), usize::MAX).await.unwrap();
    let text = String::from_utf8_lossy(&body);
    assert!(text.contains("\nkubernetes_healthcheck{name=\"etcd\",type=\"readyz\"} 1\n"), "{text}");
}

#[tokio::test]
async fn invalid_delete_options_delete_nothing() {
    let api = TestApi::start().await;
    api.create_config_map("a").await;
    let one = format!("{MAPS}/a");
    expect![[
        r#"422 Invalid: DeleteOptions.meta.k8s.io "" is invalid: propagationPolicy: Unsupported value: "Orphans": supported values: "Foreground", "Background", "Orphan""#
    ]]
    .assert_eq(&error_text(api.json("DELETE", &one, json!({ "propagationPolicy": "Orphans" })).await));
    let both = json!({ "propagationPolicy": "Orphan", "orphanDependents": true });
    assert_eq!(api.json("DELETE", &one, both).await.0, 422);
    assert_eq!(api.json("DELETE", &one, json!({ "dryRun": ["all"] })).await.0, 422);
    assert_eq!(api.json("DELETE", &one, json!({ "kind": "ConfigMap", "apiVersion": "v1" })).await.0, 400);
    assert_eq!(api.json("DELETE", MAPS, json!({ "propagationPolicy": "Orphans" })).await.0, 422);
    assert_eq!(api.json("DELETE", &one, json!({ "dryRun": ["All"] })).await.0, 200);
    assert_eq!(api.get(&one).await.0, 200);
}

#[tokio::test]
async fn preconditions_in_the_query_guard_a_deletion() {
    let api = TestApi::start().await;
    let made = api.create_config_map("a").await;
    let delete = async |query: &str| api.json("DELETE", &format!("{MAPS}/a?{query}"), Value::Null).await.0;
    for query in ["uid=other", "resourceVersion=1", "preconditions.uid=other", "preconditions.resourceVersion=1"] {
        assert_eq!(delete(query).await, 409, "{query}");
    }
    let uid = made["metadata"]["uid"].as_str().unwrap();
    assert_eq!(delete(&format!("uid={uid}&resourceVersion={}", revision(&made))).await, 200);

    api.create_config_map("b").await;
    assert_eq!(api.json("DELETE", &format!("{MAPS}?resourceVersion=0"), Value::Null).await.0, 200);
    assert_eq!(api.get(&format!("{MAPS}/b")).await.0, 404);
}

#[tokio::test]
async fn options_without_effect_are_warned_about_or_refused() {
    const UNREADABLE: &str = "ignoreStoreReadErrorWithClusterBreakingPotential";
    let api = TestApi::start().await;
    api.create_config_map("a").await;
    for (method, rest, body, warned) in [
        ("GET", String::new(), Value::Null, None),
        ("GET", "?shardSelector=half".to_owned(), Value::Null, Some("shardSelector")),
        ("GET", "?shardSelector=half&watch=true".to_owned(), Value::Null, Some("shardSelector")),
        ("DELETE", format!("/a?dryRun=All&{UNREADABLE}=false"), Value::Null, None),
        ("DELETE", format!("/a?dryRun=All&{UNREADABLE}=true"), Value::Null, Some(UNREADABLE)),
        ("DELETE", "/a?dryRun=All".to_owned(), json!({ UNREADABLE: true }), Some(UNREADABLE)),
    ] {
        let (uri, body) = (format!("{MAPS}{rest}"), if body.is_null() { String::new() } else { body.to_string() });
        let state = Arc::new(RequestState::apiserver());
        let request = Request::builder().method(method).uri(&uri).header("content-type", "application/json");
        let request = request.extension(state.clone()).body(Body::from(body)).unwrap();
        let response = api.router.clone().oneshot(request).await.unwrap();
        let warnings = state.notes.take_warnings();
        assert_eq!(response.status(), 200, "{method} {uri}");
        let fields: Vec<_> = warnings.iter().filter_map(|text| text.split(' ').next()).collect();
        assert_eq!(fields, warned.as_slice(), "{method} {uri}");
    }
    expect![[r#"400 BadRequest: shardSelector "half" is not supported: use labelSelector or fieldSelector"#]]
        .assert_eq(&error_text(api.json("DELETE", &format!("{MAPS}?shardSelector=half"), Value::Null).await));
    assert_eq!(api.get(&format!("{MAPS}/a")).await.0, 200);
}

#[tokio::test]
async fn a_collection_is_deleted_by_its_labels() {
    let api = TestApi::start().await;
    for name in ["a", "b"] {
        api.create_config_map(name).await;
    }
    let (code, deleted) = api.json("DELETE", &format!("{MAPS}?labelSelector=app%3Da"), Value::Null).await;
    assert_eq!((code, deleted["items"].as_array().unwrap().len()), (200, 1));
    assert_eq!((api.get(&format!("{MAPS}/a")).await.0, api.get(&format!("{MAPS}/b")).await.0), (404, 200));
}

#[tokio::test]
async fn all_discovered_resources_can_be_listed() {
    let api = TestApi::start().await;
    let accept = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList,application/json";
    let response = api.send("GET", "/api", &[("accept", accept)], "").await;
    assert_eq!(
        response.headers()[header::CONTENT_TYPE],
        "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList"
    );
    let (_, core) = read(response).await;
    for resource in core["items"][0]["versions"][0]["resources"].as_array().unwrap() {
        let verbs = resource["verbs"].as_array().unwrap();
        if verbs.contains(&json!("list")) {
            let path = format!("/api/v1/{}", resource["resource"].as_str().unwrap());
            assert_eq!(api.get(&path).await.0, 200, "{path}");
        }
    }
    let (_, version) = api.get("/version").await;
    assert_eq!((&version["major"], &version["minor"]), (&json!("1"), &json!("36")));
}

#[tokio::test]
async fn openapi_documents_are_cacheable() {
    let api = TestApi::start().await;
    let (_, index) = api.get("/openapi/v3").await;
    let url = index["paths"]["api/v1"]["serverRelativeURL"].as_str().unwrap();
    let response = api.send("GET", url, &[], "").await;
    assert_eq!(response.headers()[header::CACHE_CONTROL], "public, immutable, max-age=31536000");
    let tag = response.headers()[header::ETAG].to_str().unwrap().to_owned();
    let known = api.send("GET", url, &[("if-none-match", &tag)], "").await;
    assert_eq!(known.status(), StatusCode::NOT_MODIFIED);
    let (code, older) = api.get("/openapi/v2").await;
    assert_eq!((code, &older["swagger"]), (200, &json!("2.0")));
    let protobuf = "application/com.github.proto-openapi.spec.v2@v1.0+protobuf";
    let compressed = api.send("GET", "/openapi/v2", &[("accept", protobuf), ("accept-encoding", "br, gzip")], "").await;
    assert_eq!(compressed.headers()[header::CONTENT_ENCODING], "gzip");
    assert_eq!(api.send("GET", "/openapi/v2", &[("accept", "text/html")], "").await.status(), 406);
}

#[tokio::test]
async fn clients_review_their_access() {
    let api = TestApi::start().await;
    let body =
        json!({ "spec": { "resourceAttributes": { "verb": "get", "resource": "pods", "namespace": "default" } } });
    let (code, review) = api.json("POST", "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews", body).await;
    assert_eq!((code, &review["status"]["allowed"]), (201, &json!(true)), "{review}");
}

#[tokio::test]
async fn an_access_review_has_no_table() {
    let api = TestApi::start().await;
    let uri = "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews";
    let body = json!({ "spec": { "nonResourceAttributes": { "verb": "get", "path": "/" } } }).to_string();
    for (accept, expected) in [("application/json;as=Table;v=v1;g=meta.k8s.io", 406), (TABLE, 201)] {
        let headers = [("accept", accept), ("content-type", "application/json")];
        assert_eq!(api.send("POST", uri, &headers, body.clone()).await.status(), expected, "{accept}");
    }
}

/// As the conformance test of the Certificates API.
#[tokio::test]
async fn a_certificate_request_is_approved_at_its_subresource() {
    let api = TestApi::start().await;
    let merge = "application/merge-patch+json";
    let requests = "/apis/certificates.k8s.io/v1/certificatesigningrequests";
    let spec = json!({
        "request": include_str!("../../testdata/certificate-request.txt").trim(), "usages": ["client auth"],
        "signerName": "example.com/signer",
    });
    let request = json!({ "metadata": { "generateName": "r-" }, "spec": spec });
    let (code, made) = api.json("POST", requests, request).await;
    assert_eq!((code, made["spec"]["username"].is_string()), (201, true), "{made}");
    let one = format!("{requests}/{}", made["metadata"]["name"].as_str().unwrap());
    let (_, found) = api.get(&format!("{requests}?fieldSelector=spec.signerName%3Dexample.com%2Fsigner")).await;
    assert_eq!(found["items"].as_array().unwrap().len(), 1);
    assert_eq!(api.get(&format!("{one}/approval")).await.1["metadata"]["uid"], made["metadata"]["uid"]);

    let condition = |kind: &str| json!({ "type": kind, "status": "True", "reason": "Test" });
    let patch = json!({
        "metadata": { "annotations": { "a": "b" } }, "spec": { "signerName": "x.example.com/y" },
        "status": { "conditions": [condition("Seen")] },
    });
    let (_, mut patched) = api.patch(&format!("{one}/approval"), merge, patch).await;
    assert_eq!(patched["metadata"]["annotations"]["a"], "b", "{patched}");
    assert_eq!(patched["spec"]["signerName"], "example.com/signer");
    patched["status"]["conditions"].as_array_mut().unwrap().push(condition("Approved"));
    let (code, approved) = api.json("PUT", &format!("{one}/approval"), patched).await;
    assert_eq!((code, &approved["status"]["conditions"][1]["type"]), (200, &json!("Approved")), "{approved}");

    // At the status an approval neither comes, changes nor goes.
    let conditions = json!([condition("Signed"), condition("Approved")]);
    let (_, seen) = api.patch(&format!("{one}/status"), merge, json!({ "status": { "conditions": conditions } })).await;
    assert_eq!(seen["status"]["conditions"][1], approved["status"]["conditions"][1], "{seen}");
    assert!(seen["status"]["conditions"][0]["lastUpdateTime"].is_string(), "{seen}");
    let (code, _) = api.patch(&format!("{one}/status"), merge, json!({ "status": { "conditions": [] } })).await;
    assert_eq!(code, 422);
}

#[tokio::test]
async fn the_status_subresource_changes_only_the_status() {
    let api = TestApi::start().await;
    let pods = "/api/v1/namespaces/default/pods";
    let body = json!({ "metadata": { "name": "p" }, "spec": { "containers": [{ "name": "c", "image": "i" }] } });
    let (_, mut pod) = api.json("POST", pods, body).await;
    let (one, status) = (format!("{pods}/p"), format!("{pods}/p/status"));
    pod["status"]["phase"] = "Running".into();
    pod["spec"]["nodeName"] = "n1".into();
    let (code, written) = api.json("PUT", &status, pod.clone()).await;
    assert_eq!((code, &written["status"]["phase"]), (200, &json!("Running")), "{written}");
    assert!(written["spec"]["nodeName"].is_null(), "{written}");
    // The whole object's path leaves the status as it is.
    let merge = "application/merge-patch+json";
    let both = json!({ "metadata": { "labels": { "a": "b" } }, "status": { "phase": "Failed" } });
    assert_eq!(api.patch(&one, merge, both).await.1["status"]["phase"], "Running");
    let patched = api.patch(&status, merge, json!({ "status": { "phase": "Succeeded" } })).await;
    assert_eq!((patched.0, &patched.1["status"]["phase"]), (200, &json!("Succeeded")), "{}", patched.1);
    assert_eq!(api.get(&status).await, api.get(&one).await);
    assert_eq!(error_text(api.json("PUT", &status, pod).await)[..12], *"409 Conflict");
    assert_eq!(api.get(&format!("{MAPS}/a/status")).await.0, 404);
}

#[tokio::test]
async fn events_are_converted_between_their_groups() {
    let api = TestApi::start().await;
    let (core, renamed) = ("/api/v1/namespaces/default/events", "/apis/events.k8s.io/v1/namespaces/default/events");
    let regarding = json!({ "kind": "Pod", "namespace": "default", "name": "web" });
    let event = json!({
        "apiVersion": "events.k8s.io/v1", "kind": "Event", "metadata": { "name": "e" }, "regarding": regarding,
        "eventTime": "2026-01-01T00:00:00.000000Z", "reportingController": "example.org/c", "reportingInstance": "c-1",
        "action": "Looking", "reason": "Seen", "note": "saw it", "type": "Normal",
    });
    let mut watch_stream = Lines::of(api.send("GET", &format!("{renamed}?watch=true"), &[], "").await);
    let (code, made) = api.json("POST", renamed, event).await;
    assert_eq!((code, &made["kind"], &made["note"]), (201, &json!("Event"), &json!("saw it")), "{made}");
    let (_, seen) = api.get(&format!("{core}/e")).await;
    assert_eq!(
        (&seen["apiVersion"], &seen["involvedObject"], &seen["message"]),
        (&json!("v1"), &regarding, &made["note"])
    );
    assert_eq!(seen["reportingComponent"], "example.org/c");
    assert_eq!(watch_stream.next().await["object"], made);

    let merge = "application/merge-patch+json";
    let series = json!({ "series": { "count": 2, "lastObservedTime": "2026-01-01T00:00:01.000000Z" } });
    let (code, patched) = api.patch(&format!("{renamed}/e"), merge, series).await;
    assert_eq!((code, &patched["series"]["count"]), (200, &json!(2)), "{patched}");
    assert_eq!(api.get(&format!("{core}/e")).await.1["series"]["count"], 2);

    for (selector, count) in [("regarding.name%3Dweb", 1), ("regarding.name%3Dshop", 0)] {
        let (_, list) = api.get(&format!("{renamed}?fieldSelector={selector}")).await;
        assert_eq!((&list["kind"], list["items"].as_array().unwrap().len()), (&json!("EventList"), count), "{list}");
    }
    assert_eq!(api.get(&format!("{core}?fieldSelector=regarding.name%3Dweb")).await.0, 400);
    assert_eq!(api.json("DELETE", &format!("{renamed}/e"), Value::Null).await.0, 200);
    assert_eq!(api.get(&format!("{core}/e")).await.0, 404);
}

#[tokio::test]
async fn autoscalers_are_converted_between_their_versions() {
    let api = TestApi::start().await;
    let at = |version: &str| format!("/apis/autoscaling/{version}/namespaces/default/horizontalpodautoscalers");
    let spec = json!({
        "scaleTargetRef": { "apiVersion": "apps/v1", "kind": "Deployment", "name": "web" }, "maxReplicas": 3,
        "targetCPUUtilizationPercentage": 80,
    });
    let (code, made) = api.json("POST", &at("v1"), json!({ "metadata": { "name": "web" }, "spec": spec })).await;
    assert_eq!((code, &made["apiVersion"]), (201, &json!("autoscaling/v1")), "{made}");
    let (_, newer) = api.get(&format!("{}/web", at("v2"))).await;
    assert_eq!(newer["spec"]["metrics"][0]["resource"]["target"]["averageUtilization"], 80, "{newer}");
    let mut changed = api.get(&format!("{}/web", at("v1"))).await.1;
    changed["spec"]["maxReplicas"] = 5.into();
    assert_eq!(api.json("PUT", &format!("{}/web", at("v1")), changed).await.0, 200);
    assert_eq!(api.get(&format!("{}/web", at("v2"))).await.1["spec"]["maxReplicas"], 5);
}

#[tokio::test]
async fn a_pod_is_bound_through_the_collection_of_bindings_too() {
    let api = TestApi::start().await;
    let body = json!({ "metadata": { "name": "p" }, "spec": { "containers": [{ "name": "c", "image": "i" }] } });
    api.json("POST", "/api/v1/namespaces/default/pods", body).await;
    let binding = json!({ "metadata": { "name": "p" }, "target": { "kind": "Node", "name": "n1" } });
    let (code, bound) = api.json("POST", "/api/v1/namespaces/default/bindings", binding).await;
    assert_eq!((code, &bound["kind"]), (201, &json!("Status")), "{bound}");
    assert_eq!(api.get("/api/v1/namespaces/default/pods/p").await.1["spec"]["nodeName"], "n1");
    assert_eq!(api.get("/api/v1/namespaces/default/bindings").await.0, 405);
}

#[tokio::test]
async fn component_statuses_show_leaders_and_the_store() {
    let api = TestApi::start().await;
    let shown = || async {
        let (_, table) = read(api.send("GET", "/api/v1/componentstatuses", &[("accept", TABLE)], "").await).await;
        let row = |row: &Value| {
            row["cells"]
                .as_array()
                .unwrap()
                .iter()
                .map(|cell| cell.as_str().unwrap().to_owned())
                .collect::<Vec<_>>()
                .join(" | ")
        };
        table["rows"].as_array().unwrap().iter().map(row).collect::<Vec<_>>().join("\n")
    };
    expect![[r#"
        controller-manager | Unhealthy |  | no leader has been elected
        scheduler | Unhealthy |  | no leader has been elected
        etcd-0 | Healthy | ok | "#]]
    .assert_eq(&shown().await);
    let lease = json!({
        "metadata": { "name": "kube-scheduler" },
        "spec": { "holderIdentity": "m1", "leaseDurationSeconds": 6, "renewTime": "2999-01-01T00:00:00.000000Z" },
    });
    let leases = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases";
    assert_eq!(api.json("POST", leases, lease).await.0, 201);
    let (_, scheduler) = api.get("/api/v1/componentstatuses/scheduler").await;
    assert_eq!(scheduler["conditions"][0]["status"], "True", "{scheduler}");
    assert_eq!(api.get("/api/v1/componentstatuses/helmsman").await.0, 404);
    assert_eq!(api.json("POST", "/api/v1/componentstatuses", json!({})).await.0, 405);
}
