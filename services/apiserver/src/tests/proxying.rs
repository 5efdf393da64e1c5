//! Proxied requests, with a kubelet that forwards them to servers of this test.

use std::collections::BTreeMap;

use axum::{Router, body::Body, extract::Request as HttpRequest, response::IntoResponse};
use expect_test::expect;
use futures::{StreamExt, stream::BoxStream};
use http_body_util::BodyExt;
use hyper_util::rt::TokioIo;
use process_runtime::{
    shutdown::Shutdown,
    tls::{Ca, ClientAuth, ClientTls, Subject, server_config},
};
use proto::{
    forestay::node::v1::{self as wire, node_server::NodeServer},
    k8s::{
        core::v1::{
            ContainerPort, DaemonEndpoint, EndpointAddress, EndpointPort, EndpointSubset, Endpoints, Node, NodeAddress,
            NodeDaemonEndpoints, NodeStatus, ObjectReference, PodStatus, Service, ServicePort, ServiceSpec,
        },
        discovery::v1::EndpointSlice,
    },
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
};
use tokio_util::io::ReaderStream;
use tonic::{Request, Response, Status, Streaming, service::RoutesBuilder};
use tower::ServiceExt;

use super::{https::serve_https, one_port::serve, *};

/// The local ports behind the ports of the pod "web".
#[derive(Clone)]
struct Kubelet(Arc<BTreeMap<u32, u16>>);

type Stream<T> = BoxStream<'static, Result<T, Status>>;

fn unused<T>() -> Result<T, Status> {
    Err(Status::unimplemented("this kubelet only forwards"))
}

#[tonic::async_trait]
impl wire::node_server::Node for Kubelet {
    type LogsStream = Stream<wire::LogsResponse>;
    type ExecStream = Stream<wire::StreamResponse>;
    type AttachStream = Stream<wire::StreamResponse>;
    type PortForwardStream = Stream<wire::PortForwardResponse>;

    async fn port_forward(
        &self,
        request: Request<Streaming<wire::PortForwardRequest>>,
    ) -> Result<Response<Self::PortForwardStream>, Status> {
        let mut requests = request.into_inner();
        let first = requests.message().await?.unwrap();
        assert!(first.at_pod_ip && first.target.unwrap().pod == "web");
        let refused = || Status::unavailable(format!("connect to port {} in the pod: refused", first.port));
        let port = *self.0.get(&first.port).ok_or_else(refused)?;
        let (from_pod, mut to_pod) = TcpStream::connect(("127.0.0.1", port)).await?.into_split();
        tokio::spawn(async move {
            while let Ok(Some(request)) = requests.message().await {
                to_pod.write_all(&request.payload).await.unwrap();
            }
        });
        let responses = ReaderStream::new(from_pod)
            .map(|chunk| chunk.map(|payload| wire::PortForwardResponse { payload }).map_err(Status::from));
        Ok(Response::new(responses.boxed()))
    }

    async fn logs(&self, _: Request<wire::LogsRequest>) -> Result<Response<Self::LogsStream>, Status> {
        unused()
    }

    async fn exec(&self, _: Request<Streaming<wire::StreamRequest>>) -> Result<Response<Self::ExecStream>, Status> {
        unused()
    }

    async fn attach(&self, _: Request<Streaming<wire::StreamRequest>>) -> Result<Response<Self::AttachStream>, Status> {
        unused()
    }

    async fn stats(&self, _: Request<wire::StatsRequest>) -> Result<Response<wire::StatsResponse>, Status> {
        unused()
    }

    async fn import_image(
        &self,
        _: Request<Streaming<wire::ImportImageRequest>>,
    ) -> Result<Response<wire::ImportImageResponse>, Status> {
        unused()
    }
}

/// Answers with the request, a page, a redirect, or another protocol.
async fn answer(mut request: HttpRequest) -> axum::response::Response {
    match request.uri().path() {
        "/page" => ([("content-type", "text/html")], r#"<a href="/rewriteme">test</a>"#).into_response(),
        "/old" => (http::StatusCode::FOUND, [("location", "/new")]).into_response(),
        "/echo" => {
            let upgrade = hyper::upgrade::on(&mut request);
            tokio::spawn(async move {
                let (mut read, mut write) = tokio::io::split(TokioIo::new(upgrade.await.unwrap()));
                tokio::io::copy(&mut read, &mut write).await
            });
            let headers = [("connection", "upgrade"), ("upgrade", "echo")];
            (http::StatusCode::SWITCHING_PROTOCOLS, headers).into_response()
        }
        _ => {
            let headers = request.headers();
            let shown = ["host", "x-forwarded-uri"].map(|name| headers.get(name).unwrap().to_str().unwrap().to_owned());
            let head = format!("{} {} {}\n", request.method(), request.uri(), shown.join(" "));
            let body = request.into_body().collect().await.unwrap().to_bytes();
            format!("{head}{}", String::from_utf8_lossy(&body)).into_response()
        }
    }
}

/// Starts the pod's servers, for HTTP and for HTTPS, and returns their ports.
async fn start_pod(ca: &Ca) -> [u16; 2] {
    let (plain, secure) =
        (TcpListener::bind("127.0.0.1:0").await.unwrap(), TcpListener::bind("127.0.0.1:0").await.unwrap());
    let ports = [&plain, &secure].map(|listener| listener.local_addr().unwrap().port());
    let router = Router::new().fallback(answer);
    let plain_router = router.clone();
    tokio::spawn(async move { axum::serve(plain, plain_router).await });
    let identity = ca.issue(&Subject::server("web", ["any.name"]), std::time::Duration::from_secs(3600)).unwrap();
    let config = server_config(&identity, ca.cert_pem(), ClientAuth::Optional, &["http/1.1"]).unwrap();
    serve_https(secure, config, router);
    ports
}

/// A cluster whose pod and service "web" answer. The service "idle" has no endpoints.
async fn proxying_cluster() -> Cluster {
    let ca = Ca::create("test").unwrap();
    let ports = start_pod(&ca).await;
    cluster_with_pod(&ca, ports).await
}

/// A cluster whose pod and service "web" are servers of a test, for HTTP and for HTTPS, at these local ports.
pub async fn cluster_with_pod(ca: &Ca, [plain, secure]: [u16; 2]) -> Cluster {
    let hour = std::time::Duration::from_secs(3600);
    let kubelet = Kubelet(Arc::new([(8080, plain), (8443, secure)].into()));
    let server = ca.issue(&Subject::server("system:node:n1", ["127.0.0.1"]), hour).unwrap();
    let config = server_config(&server, ca.cert_pem(), ClientAuth::Required, &["h2"]).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port().into();
    let healthz = Router::new().route("/healthz", axum::routing::get(async || "ok"));
    let mut routes = RoutesBuilder::from(healthz.route("/stats/summary", axum::routing::get(async || "measured")));
    routes.add_service(NodeServer::new(kubelet));
    tokio::spawn(process_runtime::grpc::serve(listener, config, routes, Shutdown::new()));

    let client = ca.issue(&Subject::client("apiserver", &["system:masters"]), hour).unwrap();
    let tls = ClientTls { ca_pem: ca.cert_pem().to_owned(), identity: Some(client) };
    let cluster = cluster_with(crate::ApiOptions { kubelets: Some(tls), ..Default::default() }.into()).await;
    let status = NodeStatus {
        addresses: vec![NodeAddress { r#type: "InternalIP".into(), address: "127.0.0.1".into() }],
        daemon_endpoints: Some(NodeDaemonEndpoints { kubelet_endpoint: Some(DaemonEndpoint { port }) }),
        ..NodeStatus::default()
    };
    cluster.create(&named("", "n1", Node { status: Some(status), ..Node::default() })).await.unwrap();

    for name in ["web", "waiting"] {
        let mut pod = pod(name);
        let spec = pod.spec.get_or_insert_default();
        spec.node_name = "n1".into();
        spec.containers[0].ports = vec![ContainerPort { container_port: 8080, ..Default::default() }];
        let mut created = cluster.create(&pod).await.unwrap();
        if name == "web" {
            created.status = Some(PodStatus { pod_ip: "10.1.0.2".into(), ..created.status.unwrap_or_default() });
            cluster.update_status(&created).await.unwrap();
        }
    }
    let ports = [("http", 80), ("https", 443)];
    let ports = ports.map(|(name, port)| ServicePort { name: name.into(), port, ..ServicePort::default() });
    for name in ["web", "idle"] {
        let spec = ServiceSpec { ports: ports.to_vec(), ..ServiceSpec::default() };
        cluster.create(&named("default", name, Service { spec: Some(spec), ..Service::default() })).await.unwrap();
    }
    let web = ObjectReference {
        kind: "Pod".into(),
        namespace: "default".into(),
        name: "web".into(),
        ..ObjectReference::default()
    };
    let ports = [("http", 8080), ("https", 8443)];
    let subset = EndpointSubset {
        addresses: vec![EndpointAddress { ip: "10.1.0.2".into(), target_ref: Some(web), ..Default::default() }],
        ports: ports.map(|(name, port)| EndpointPort { name: name.into(), port, ..Default::default() }).into(),
        ..EndpointSubset::default()
    };
    cluster
        .create(&named("default", "web", Endpoints { subsets: vec![subset], ..Endpoints::default() }))
        .await
        .unwrap();
    cluster.create(&named("default", "idle", Endpoints::default())).await.unwrap();
    let slice: EndpointSlice = from_yaml(
        "{apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, metadata: {name: web-1, namespace: default, labels: \
         {kubernetes.io/service-name: web}}, addressType: IPv4, ports: [{name: http, port: 8080}, {name: https, port: 8443}], \
         endpoints: [{addresses: [10.1.0.2], targetRef: {kind: Pod, namespace: default, name: web}}]}",
    );
    cluster.create(&slice).await.unwrap();
    cluster
}

/// Sends a request, and returns code, location and body. The path begins after `/api/v1`.
async fn send_as(cluster: &Cluster, user: RequestContext, method: &str, path: &str, body: &'static str) -> String {
    let request = HttpRequest::builder().method(method).uri(format!("/api/v1{path}")).header("host", "api");
    let request = request.extension(Arc::new(user)).body(Body::from(body)).unwrap();
    let response =
        crate::http::router(cluster.server.api().clone(), axum::Router::new()).oneshot(request).await.unwrap();
    let code = response.status().as_u16();
    let location = response.headers().get("location").map(|target| target.to_str().unwrap().to_owned());
    let body = response.into_body().collect().await.unwrap().to_bytes();
    let text = match serde_json::from_slice::<serde_json::Value>(&body) {
        Ok(status) => format!("{}: {}", status["reason"].as_str().unwrap(), status["message"].as_str().unwrap()),
        Err(_) => String::from_utf8_lossy(&body).into_owned(),
    };
    format!("{code} {}{}\n", location.unwrap_or_default(), text.trim_end())
}

async fn send(cluster: &Cluster, method: &str, path: &str, body: &'static str) -> String {
    send_as(cluster, RequestContext::apiserver(), method, path, body).await
}

#[tokio::test]
async fn requests_reach_pods_services_and_nodes() {
    let cluster = proxying_cluster().await;
    let mut texts = String::new();
    for (method, path, body) in [
        ("GET", "/namespaces/default/pods/web/proxy/a%20b/?x=1", ""),
        ("POST", "/namespaces/default/pods/web:8080/proxy", "hello"),
        ("OPTIONS", "/namespaces/default/pods/https:web:8443/proxy/", ""),
        ("PUT", "/namespaces/default/services/web:80/proxy/a", "hello"),
        ("PATCH", "/namespaces/default/services/web:http/proxy/a", "hello"),
        ("DELETE", "/namespaces/default/services/https:web:https/proxy/a", ""),
        ("GET", "/nodes/n1/proxy/healthz", ""),
        ("HEAD", "/namespaces/default/services/web:http/proxy/a", ""),
        ("GET", "/namespaces/default/pods/web/proxy?x=1", ""),
        ("GET", "/namespaces/default/pods/web/proxy/old", ""),
        ("GET", "/namespaces/default/pods/http:web:8080/proxy/page", ""),
    ] {
        texts += &send(&cluster, method, path, body).await;
    }
    expect![[r#"
        200 GET /a%20b/?x=1 api /api/v1/namespaces/default/pods/web/proxy/a%20b/
        200 POST / api /api/v1/namespaces/default/pods/web:8080/proxy
        hello
        200 OPTIONS / api /api/v1/namespaces/default/pods/https:web:8443/proxy/
        200 PUT /a api /api/v1/namespaces/default/services/web:80/proxy/a
        hello
        200 PATCH /a api /api/v1/namespaces/default/services/web:http/proxy/a
        hello
        200 DELETE /a api /api/v1/namespaces/default/services/https:web:https/proxy/a
        200 ok
        200 
        301 /api/v1/namespaces/default/pods/web/proxy/?x=1
        302 /api/v1/namespaces/default/pods/web/proxy/new
        200 <a href="/api/v1/namespaces/default/pods/http:web:8080/proxy/rewriteme">test</a>
    "#]]
    .assert_eq(&texts);
}

#[tokio::test]
async fn what_cannot_be_reached_is_a_status() {
    let cluster = proxying_cluster().await;
    let mut texts = String::new();
    for path in [
        "/namespaces/default/pods/nobody/proxy/",
        "/namespaces/default/pods/ftp:web:21/proxy/",
        "/namespaces/default/pods/waiting/proxy/",
        "/namespaces/default/pods/web:9/proxy/",
        "/namespaces/default/services/idle:http/proxy/",
        "/namespaces/default/services/web/proxy/",
        "/namespaces/default/services/web:81/proxy/",
        "/nodes/n1:9100/proxy/metrics",
    ] {
        texts += &send(&cluster, "GET", path, "").await;
    }
    let scheduler = RequestContext { user: "system:kube-scheduler".into(), groups: Vec::new(), ..Default::default() };
    texts += &send_as(&cluster, scheduler, "POST", "/namespaces/default/pods/web/proxy/", "").await;
    expect![[r#"
        404 NotFound: pods "nobody" not found
        400 BadRequest: invalid pod request "ftp:web:21"
        400 BadRequest: address not allowed
        503 ServiceUnavailable: error trying to reach service: connect to port 9 in the pod: refused
        503 ServiceUnavailable: no endpoints available for service "idle"
        503 ServiceUnavailable: no endpoints available for service "web"
        503 ServiceUnavailable: no service port 81 found for service "web"
        400 BadRequest: address not allowed
        403 Forbidden: pods "web" is forbidden: User "system:kube-scheduler" cannot create resource "pods/proxy" in API group "" in the namespace "default"
    "#]]
    .assert_eq(&texts);
}

#[tokio::test]
async fn a_node_is_reached_only_at_its_own_kubelet_and_not_at_grpc_methods() {
    let cluster = proxying_cluster().await;
    let status = cluster.get::<Node>("", "n1").await.unwrap().status;
    cluster.create(&named("", "fake", Node { status, ..Node::default() })).await.unwrap();
    let answer = send(&cluster, "GET", "/nodes/fake/proxy/healthz", "").await;
    assert!(answer.starts_with("503") && answer.contains(r#"as "system:node:n1", not "system:node:fake""#), "{answer}");
    for path in
        ["forestay.node.v1.Images/Remove", "stats/../forestay%2Enode%2Ev1%2ENode/Exec", "/grpc.health.v1.Health/Check"]
    {
        let answer = send(&cluster, "GET", &format!("/nodes/n1/proxy/{path}"), "").await;
        assert!(answer.starts_with("403") && answer.contains("cannot be proxied"), "{path}: {answer}");
    }
}

#[tokio::test]
async fn the_right_to_stats_reaches_a_kubelets_summary_and_nothing_else() {
    use proto::k8s::rbac::v1::{ClusterRole, ClusterRoleBinding};
    let cluster = proxying_cluster().await;
    let role = "{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, metadata: {name: stats}, \
                rules: [{apiGroups: [''], resources: [nodes/stats], verbs: [get]}]}";
    let binding = "{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRoleBinding, metadata: {name: stats}, \
                   roleRef: {kind: ClusterRole, name: stats}, subjects: [{kind: User, name: ann}]}";
    cluster.create(&from_yaml::<ClusterRole>(role)).await.unwrap();
    cluster.create(&from_yaml::<ClusterRoleBinding>(binding)).await.unwrap();
    let ask = async |method, path: &str| {
        let ann = RequestContext { user: "ann".into(), ..Default::default() };
        send_as(&cluster, ann, method, &format!("/nodes/{path}"), "").await
    };
    let mut heads = cluster.api().watch_cache.subscribe();
    while ask("GET", "n1/proxy/stats/summary").await != "200 measured\n" {
        tokio::time::timeout(std::time::Duration::from_secs(60), heads.changed()).await.unwrap().unwrap();
    }
    for (method, path) in [
        ("POST", "n1/proxy/stats/summary"),
        ("GET", "n1/proxy/healthz"),
        ("GET", "n1/proxy/stats/summary/../../healthz"),
        ("GET", "n1:9100/proxy/stats/summary"),
    ] {
        assert!(ask(method, path).await.starts_with("403"), "{method} {path}");
    }
}

#[tokio::test]
async fn a_proxied_connection_may_change_its_protocol() {
    let cluster = proxying_cluster().await;
    let server = serve(&cluster).await;
    let mut stream = server.stream(&server.identity("admin", &["system:masters"])).await;
    let head = "GET /api/v1/namespaces/default/pods/web/proxy/echo HTTP/1.1\r\nHost: localhost\r\n\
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
    // Such a connection does not keep the server from stopping.
    server.shutdown.trigger();
    server.serving.await.unwrap().unwrap();
}
