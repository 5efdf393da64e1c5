//! Aggregated API servers: an HTTPS server of this test behind the service "web".

use std::time::Duration;

use axum::{Router, body::Body, extract::Request as HttpRequest, response::IntoResponse};
use eventually::eventually;
use expect_test::expect;
use futures::{StreamExt, stream};
use http::StatusCode;
use http_body_util::BodyExt;
use hyper_util::rt::TokioIo;
use objects::condition;
use process_runtime::tls::{Ca, ClientAuth, PeerCertificate, Subject, server_config};
use proto::k8s::{
    apiregistration::v1::{ApiService, ApiServiceSpec, ServiceReference},
    core::v1::ConfigMap,
    discovery::v1::EndpointSlice,
    metrics::v1beta1::NodeMetrics,
};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
};
use tower::ServiceExt;

use super::{https::serve_https, one_port::serve, proxying::cluster_with_pod, *};
use crate::FrontProxyStep;

const OPENAPI_V3: &str = "/openapi/v3/apis/ships.org/v1?hash=1234";

/// With a group that no APIService gives to this server.
fn openapi_v2() -> Value {
    let item = |kind: &str| {
        let schema = json!({ "$ref": format!("#/definitions/{kind}") });
        json!({ "get": { "responses": { "200": { "description": "OK", "schema": schema } } } })
    };
    json!({
        "paths": { "/apis/ships.org/v1/ships": item("Ship"), "/apis/cars.org/v1/cars": item("Car") },
        "definitions": { "Ship": { "type": "object" }, "Car": { "type": "object" } },
    })
}

/// Tells its resources and, at other paths, who it thinks is asking.
async fn answer(mut request: HttpRequest) -> axum::response::Response {
    let resource = |name: &str, kind: &str| {
        let verbs = ["get", "list"];
        json!({ "name": name, "singularName": "", "kind": kind, "namespaced": false, "verbs": verbs })
    };
    let node = json!({ "metadata": { "name": "n9" }, "timestamp": null, "window": "10s", "usage": { "cpu": "7m" } });
    match request.uri().path() {
        "/apis/ships.org/v1" => json!({ "resources": [resource("ships", "Ship")] }).to_string().into_response(),
        "/apis/metrics.k8s.io/v1beta1" => {
            json!({ "resources": [resource("nodes", "NodeMetrics")] }).to_string().into_response()
        }
        "/apis/metrics.k8s.io/v1beta1/nodes" => json!({ "items": [node] }).to_string().into_response(),
        "/apis" => StatusCode::NOT_FOUND.into_response(),
        "/openapi/v2" => openapi_v2().to_string().into_response(),
        "/openapi/v3" => {
            json!({ "paths": { "apis/ships.org/v1": { "serverRelativeURL": OPENAPI_V3 } } }).to_string().into_response()
        }
        "/openapi/v3/apis/ships.org/v1" => json!({ "info": { "title": "Ships" } }).to_string().into_response(),
        "/apis/ships.org/v1/is-signed-by" => {
            let client = request.extensions().get::<Option<PeerCertificate>>().cloned().flatten().unwrap();
            let authority = request.into_body().collect().await.unwrap().to_bytes();
            client.is_signed_by(std::str::from_utf8(&authority).unwrap()).to_string().into_response()
        }
        "/apis/ships.org/v1/moved" => (StatusCode::FOUND, [("location", "https://example.com/")]).into_response(),
        "/apis/ships.org/v1/ships" if request.uri().query() == Some("watch=true") => {
            let events = stream::iter(["{\"type\":\"ADDED\"}\n"]).map(Ok::<_, std::convert::Infallible>);
            Body::from_stream(events.chain(stream::pending())).into_response()
        }
        "/apis/ships.org/v1/ships/a/exec" => {
            let upgrade = hyper::upgrade::on(&mut request);
            tokio::spawn(async move {
                let (mut read, mut write) = tokio::io::split(TokioIo::new(upgrade.await.unwrap()));
                tokio::io::copy(&mut read, &mut write).await
            });
            (StatusCode::SWITCHING_PROTOCOLS, [("connection", "upgrade"), ("upgrade", "echo")]).into_response()
        }
        _ => {
            let identity = request.headers().iter().filter(|(name, _)| name.as_str().starts_with("x-remote-"));
            let identity = identity.map(|(name, value)| format!(" {name}={}", value.to_str().unwrap()));
            let head = format!("{} {}{}", request.method(), request.uri().path(), identity.collect::<String>());
            let body = request.into_body().collect().await.unwrap().to_bytes();
            format!("{head} {} bytes", body.len()).into_response()
        }
    }
}

/// A cluster, and an API server behind the service "web" that trusts what the cluster publishes.
async fn aggregating_cluster() -> (Cluster, Ca) {
    let ca = Ca::create("test").unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let cluster = cluster_with_pod(&ca, [0, listener.local_addr().unwrap().port()]).await;
    let published = eventually("the front proxy's authority is published", async || {
        cluster.get::<ConfigMap>("kube-system", "extension-apiserver-authentication").await.ok()
    });
    let authority = published.await.data["requestheader-client-ca-file"].clone();
    let identity = ca.issue(&Subject::server("web", ["web.default.svc"]), Duration::from_secs(3600)).unwrap();
    let config = server_config(&identity, &authority, ClientAuth::Required, &["h2", "http/1.1"]).unwrap();
    serve_https(listener, config, Router::new().fallback(answer));
    (cluster, ca)
}

fn api_service(ca: &Ca, group: &str, version: &str) -> ApiService {
    let service = Some(ServiceReference { namespace: "default".into(), name: "web".into(), port: None });
    let spec = ApiServiceSpec {
        service,
        group: group.into(),
        version: version.into(),
        ca_bundle: ca.cert_pem().into(),
        group_priority_minimum: 2000,
        version_priority: 10,
        ..ApiServiceSpec::default()
    };
    named("", &format!("{version}.{group}"), ApiService { spec: Some(spec), ..ApiService::default() })
}

/// Waits until an APIService is available or not, and returns the reason.
async fn availability(cluster: &Cluster, name: &str, status: &str) -> String {
    eventually(status, async || {
        let service: ApiService = cluster.get("", name).await.ok()?;
        let conditions = service.status.unwrap_or_default().conditions;
        let found = condition::find(&conditions, "Available").filter(|found| found.status == status)?;
        // The server has seen the condition, too.
        let (version, group) = name.split_once('.').unwrap();
        let server = cluster.api().aggregation.find(group, version)?;
        (server.is_available() == (status == "True")).then(|| found.reason.clone())
    })
    .await
}

async fn send(cluster: &Cluster, groups: &[&str], method: &str, path: &str, body: Body) -> http::Response<Body> {
    let groups = groups.iter().map(|&group| group.to_owned()).collect();
    let jane = RequestContext { user: "jane".into(), uid: "7".into(), groups, ..RequestContext::default() };
    let request = HttpRequest::builder().method(method).uri(path).header("x-remote-user", "admin");
    let request = request.extension(Arc::new(jane)).body(body).unwrap();
    crate::http::router(cluster.server.api().clone(), axum::Router::new()).oneshot(request).await.unwrap()
}

async fn text(response: http::Response<Body>) -> String {
    let code = response.status().as_u16();
    let body = response.into_body().collect().await.unwrap().to_bytes();
    match serde_json::from_slice::<Value>(&body) {
        Ok(status) if status["kind"] == "Status" => format!("{code} {}\n", status["message"].as_str().unwrap()),
        _ => format!("{code} {}\n", String::from_utf8_lossy(&body)),
    }
}

#[tokio::test]
async fn requests_reach_the_server_of_their_group_with_the_callers_identity() {
    let (cluster, ca) = aggregating_cluster().await;
    cluster.create(&api_service(&ca, "ships.org", "v1")).await.unwrap();
    assert_eq!(availability(&cluster, "v1.ships.org", "True").await, "Passed");
    let masters = &["system:masters", "crew"];
    let mut texts = String::new();
    for (method, path) in [
        ("GET", "/apis/ships.org/v1/ships/a"),
        ("DELETE", "/apis/ships.org/v1/ships/a"),
        ("GET", "/apis/ships.org/v1/moved"),
        ("GET", "/apis/ships.org/v1/../v2"),
        ("GET", "/apis/ships.org/v2"),
    ] {
        texts += &text(send(&cluster, masters, method, path, Body::empty()).await).await;
    }
    let large = Body::from_stream(stream::iter(vec![Ok::<_, std::convert::Infallible>(vec![b'x'; 1 << 20]); 5]));
    texts += &text(send(&cluster, masters, "POST", "/apis/ships.org/v1/ships", large).await).await;
    texts += &text(send(&cluster, &["crew"], "GET", "/apis/ships.org/v1/ships/a", Body::empty()).await).await;
    expect![[r#"
        200 GET /apis/ships.org/v1/ships/a x-remote-user=jane x-remote-uid=7 x-remote-group=system:masters x-remote-group=crew 0 bytes
        200 DELETE /apis/ships.org/v1/ships/a x-remote-user=jane x-remote-uid=7 x-remote-group=system:masters x-remote-group=crew 0 bytes
        502 the backend attempted to redirect this request, which is not permitted
        404 the server could not find the requested resource
        404 the server could not find the requested resource
        200 POST /apis/ships.org/v1/ships x-remote-user=jane x-remote-uid=7 x-remote-group=system:masters x-remote-group=crew 5242880 bytes
        403 ships.ships.org "a" is forbidden: User "jane" cannot get resource "ships" in API group "ships.org" at the cluster scope
    "#]]
    .assert_eq(&texts);
    // The first event of a watch arrives although more may follow.
    let watch = send(&cluster, masters, "GET", "/apis/ships.org/v1/ships?watch=true", Body::empty()).await;
    let first = watch.into_body().into_data_stream().next().await.unwrap().unwrap();
    assert_eq!(first, "{\"type\":\"ADDED\"}\n");
}

/// The server has read the first authority only. One that follows the ConfigMap would accept each request too.
#[tokio::test]
async fn a_server_answers_through_rotations_of_the_front_proxys_authority() {
    let (cluster, ca) = aggregating_cluster().await;
    cluster.create(&api_service(&ca, "ships.org", "v1")).await.unwrap();
    availability(&cluster, "v1.ships.org", "True").await;
    let published = async || {
        let map = cluster.get::<ConfigMap>("kube-system", "extension-apiserver-authentication").await;
        map.unwrap().data["requestheader-client-ca-file"].clone()
    };
    for _ in 0..2 {
        let old = published().await;
        for step in [FrontProxyStep::TrustNew, FrontProxyStep::SignWithNew, FrontProxyStep::DropOld] {
            cluster.api().publish_authorities(ca.cert_pem().to_owned(), step).await.unwrap();
            let trusted = published().await;
            assert_eq!(trusted.contains(&old), step != FrontProxyStep::DropOld);
            let path = "/apis/ships.org/v1/is-signed-by";
            let answer = send(&cluster, &["system:masters"], "POST", path, Body::from(trusted)).await;
            assert_eq!(text(answer).await, "200 true\n", "{step:?}");
        }
    }
}

#[tokio::test]
async fn the_openapi_documents_describe_the_group_of_an_aggregated_server() {
    let (cluster, ca) = aggregating_cluster().await;
    cluster.create(&api_service(&ca, "ships.org", "v1")).await.unwrap();
    availability(&cluster, "v1.ships.org", "True").await;
    let get = async |path: &str| {
        let response = send(&cluster, &["system:masters"], "GET", path, Body::empty()).await;
        assert_eq!(response.status(), StatusCode::OK, "{path}");
        let body = response.into_body().collect().await.unwrap().to_bytes();
        serde_json::from_slice::<Value>(&body).unwrap()
    };
    let index = get("/openapi/v3").await;
    assert_eq!(index["paths"]["apis/ships.org/v1"]["serverRelativeURL"], OPENAPI_V3);
    assert!(index["paths"]["apis/apps/v1"].is_object(), "{index}");
    assert_eq!(get(OPENAPI_V3).await["info"]["title"], "Ships");

    let (merged, own) = (get("/openapi/v2").await, openapi_v2());
    let ships = "/apis/ships.org/v1/ships";
    assert_eq!(merged["paths"][ships], own["paths"][ships]);
    assert_eq!(merged["definitions"]["Ship"], own["definitions"]["Ship"]);
    assert!(merged["paths"]["/apis/apps/v1/deployments"].is_object());
    assert!(merged["paths"]["/apis/cars.org/v1/cars"].is_null() && merged["definitions"]["Car"].is_null());
}

#[tokio::test]
async fn a_connection_to_an_aggregated_server_may_change_its_protocol() {
    let (cluster, ca) = aggregating_cluster().await;
    cluster.create(&api_service(&ca, "ships.org", "v1")).await.unwrap();
    availability(&cluster, "v1.ships.org", "True").await;
    let server = serve(&cluster).await;
    let mut stream = server.stream(&server.identity("admin", &["system:masters"])).await;
    let head = "GET /apis/ships.org/v1/ships/a/exec HTTP/1.1\r\nHost: localhost\r\n\
                Connection: Upgrade\r\nUpgrade: echo\r\n\r\n";
    stream.write_all(head.as_bytes()).await.unwrap();
    let mut received = Vec::new();
    while !received.ends_with(b"\r\n\r\n") {
        assert_ne!(stream.read_buf(&mut received).await.unwrap(), 0, "{}", String::from_utf8_lossy(&received));
    }
    assert!(received.starts_with(b"HTTP/1.1 101 "), "{}", String::from_utf8_lossy(&received));
    let mut echo = [0; 5];
    stream.write_all(b"hello").await.unwrap();
    stream.read_exact(&mut echo).await.unwrap();
    assert_eq!(&echo, b"hello");
    server.shutdown.trigger();
    server.serving.await.unwrap().unwrap();
}

#[tokio::test]
async fn a_server_without_pods_is_refused_at_once_and_stale_in_discovery() {
    let (cluster, ca) = aggregating_cluster().await;
    cluster.create(&api_service(&ca, "ships.org", "v1")).await.unwrap();
    availability(&cluster, "v1.ships.org", "True").await;
    let ships = async || {
        let request = HttpRequest::get("/apis").extension(Arc::new(RequestContext::apiserver()));
        let accept = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList";
        let request = request.header("accept", accept).body(Body::empty()).unwrap();
        let response =
            crate::http::router(cluster.server.api().clone(), axum::Router::new()).oneshot(request).await.unwrap();
        let body = response.into_body().collect().await.unwrap().to_bytes();
        let groups: Value = serde_json::from_slice(&body).unwrap();
        let groups = groups["items"].as_array().unwrap().clone();
        groups.into_iter().find(|group| group["metadata"]["name"] == "ships.org").unwrap().to_string()
    };
    let resources = r#""resources":[{"resource":"ships","responseKind":{"group":"ships.org","version":"v1","kind":"Ship"},"scope":"Cluster","singularResource":"","verbs":["get","list"]}]"#;
    let group = |freshness: &str| {
        format!(
            r#"{{"metadata":{{"name":"ships.org"}},"versions":[{{"version":"v1",{resources},"freshness":"{freshness}"}}]}}"#
        )
    };
    assert_eq!(ships().await, group("Current"));

    let mut slice: EndpointSlice = cluster.get("default", "web-1").await.unwrap();
    slice.endpoints.clear();
    cluster.update(&slice).await.unwrap();
    assert_eq!(availability(&cluster, "v1.ships.org", "False").await, "MissingEndpoints");
    assert_eq!(ships().await, group("Stale"));
    let refused = text(send(&cluster, &["system:masters"], "GET", "/apis/ships.org/v1/ships", Body::empty()).await);
    assert!(refused.await.starts_with("503 the server behind APIService v1.ships.org is unavailable"));
    let metrics = cluster.api().metrics_text();
    assert!(metrics.contains("aggregator_unavailable_apiservice{name=\"v1.ships.org\"} 1"), "{metrics}");
    let other = send(&cluster, &["system:masters"], "GET", "/apis/apps/v1/deployments", Body::empty()).await;
    assert_eq!(other.status(), StatusCode::OK);
}

#[tokio::test]
async fn a_metrics_server_takes_the_place_of_the_built_in_metrics_until_its_api_service_is_deleted() {
    let (cluster, ca) = aggregating_cluster().await;
    let nodes = async || {
        text(send(&cluster, &["system:masters"], "GET", "/apis/metrics.k8s.io/v1beta1/nodes", Body::empty()).await)
            .await
    };
    assert!(nodes().await.contains(r#""kind":"NodeMetricsList""#));
    cluster.create(&api_service(&ca, "metrics.k8s.io", "v1beta1")).await.unwrap();
    availability(&cluster, "v1beta1.metrics.k8s.io", "True").await;
    assert_eq!(
        nodes().await,
        "200 {\"items\":[{\"metadata\":{\"name\":\"n9\"},\"timestamp\":null,\"window\":\"10s\",\"usage\":{\"cpu\":\"7m\"}}]}\n"
    );
    // Clients of gRPC get the same.
    let listed: Vec<NodeMetrics> = cluster.list("", ListOptions::default()).await.unwrap();
    assert_eq!(listed.iter().map(|node| proto::Kind::meta(node).name.as_str()).collect::<Vec<_>>(), ["n9"]);
    // So do clients of the version that the other server does not have.
    let stable =
        text(send(&cluster, &["system:masters"], "GET", "/apis/metrics.k8s.io/v1/nodes", Body::empty()).await).await;
    assert!(stable.contains(r#""apiVersion":"metrics.k8s.io/v1""#) && stable.contains(r#""cpu":"7m""#), "{stable}");

    cluster.delete::<ApiService>("", "v1beta1.metrics.k8s.io", DeleteOptions::default()).await.unwrap();
    eventually("the built-in metrics come back", async || {
        nodes().await.contains(r#""kind":"NodeMetricsList""#).then_some(())
    })
    .await;
}
