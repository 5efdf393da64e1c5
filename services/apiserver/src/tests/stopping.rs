//! Streams end with an error when the server stops.

use std::{
    result::Result,
    time::{Duration, Instant},
};

use futures::{StreamExt, stream, stream::BoxStream};
use process_runtime::{
    shutdown::Shutdown,
    tls::{self, Ca, ClientAuth, ClientTls, Subject, Usage},
};
use proto::{
    forestay::node::v1::{
        self as wire, node_client::NodeClient, node_server, stream_request::Input, stream_response::Output,
    },
    k8s::core::v1::{DaemonEndpoint, Node, NodeAddress, NodeDaemonEndpoints, NodeStatus},
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
};
use tonic::{Code, Request, Response, Status, Streaming, service::RoutesBuilder};

use super::{one_port::serve, *};
use crate::server::GRACE;

/// A kubelet whose streams send one message and stay open.
struct Kubelet;

type RpcStream<T> = BoxStream<'static, Result<T, Status>>;

fn lasting<T: Send + 'static>(first: T) -> Result<Response<RpcStream<T>>, Status> {
    Ok(Response::new(stream::iter([Ok(first)]).chain(stream::pending()).boxed()))
}

fn output() -> Result<Response<RpcStream<wire::StreamResponse>>, Status> {
    lasting(wire::StreamResponse { output: Some(Output::Stdout("hello\n".into())) })
}

#[tonic::async_trait]
impl node_server::Node for Kubelet {
    type LogsStream = RpcStream<wire::LogsResponse>;
    type ExecStream = RpcStream<wire::StreamResponse>;
    type AttachStream = RpcStream<wire::StreamResponse>;
    type PortForwardStream = RpcStream<wire::PortForwardResponse>;

    async fn logs(&self, _: Request<wire::LogsRequest>) -> Result<Response<Self::LogsStream>, Status> {
        lasting(wire::LogsResponse { chunk: "hello\n".into() })
    }

    async fn exec(&self, _: Request<Streaming<wire::StreamRequest>>) -> Result<Response<Self::ExecStream>, Status> {
        output()
    }

    async fn attach(&self, _: Request<Streaming<wire::StreamRequest>>) -> Result<Response<Self::AttachStream>, Status> {
        output()
    }

    async fn port_forward(
        &self,
        _: Request<Streaming<wire::PortForwardRequest>>,
    ) -> Result<Response<Self::PortForwardStream>, Status> {
        lasting(wire::PortForwardResponse { payload: "hello\n".into() })
    }

    async fn stats(&self, _: Request<wire::StatsRequest>) -> Result<Response<wire::StatsResponse>, Status> {
        Err(Status::unimplemented("nothing is measured here"))
    }

    async fn import_image(
        &self,
        _: Request<Streaming<wire::ImportImageRequest>>,
    ) -> Result<Response<wire::ImportImageResponse>, Status> {
        Err(Status::unimplemented("no images here"))
    }
}

/// A cluster whose pod "web" runs on a kubelet.
pub async fn with_kubelet(kubelet: impl node_server::Node) -> Cluster {
    let ca = Ca::create("kubelets").unwrap();
    let hour = Duration::from_secs(3600);
    let subject = Subject { usage: Usage::Server, ..Subject::server("system:node:n1", ["127.0.0.1"]) };
    let config =
        tls::server_config(&ca.issue(&subject, hour).unwrap(), ca.cert_pem(), ClientAuth::Required, &["h2"]).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port().into();
    let mut routes = RoutesBuilder::default();
    routes.add_service(node_server::NodeServer::new(kubelet));
    tokio::spawn(process_runtime::grpc::serve(listener, config, routes, Shutdown::new()));

    let own = ca.issue(&Subject::client("apiserver", &["system:masters"]), hour).unwrap();
    let kubelets = Some(ClientTls { ca_pem: ca.cert_pem().to_owned(), identity: Some(own) });
    let cluster = cluster_with(crate::ApiOptions { kubelets, ..Default::default() }.into()).await;
    let mut node = cluster.create(&named("", "n1", Node::default())).await.unwrap();
    node.status = Some(NodeStatus {
        addresses: vec![NodeAddress { r#type: "InternalIP".into(), address: "127.0.0.1".into() }],
        daemon_endpoints: Some(NodeDaemonEndpoints { kubelet_endpoint: Some(DaemonEndpoint { port }) }),
        ..NodeStatus::default()
    });
    cluster.update_status(&node).await.unwrap();
    let mut pod = pod("web");
    pod.spec.as_mut().unwrap().node_name = "n1".into();
    cluster.create(&pod).await.unwrap();
    cluster
}

/// Sends a request, and stops the server after the first output of the container. Returns the whole response.
async fn response_until_stop(path: &str, headers: &str) -> String {
    let cluster = with_kubelet(Kubelet).await;
    let server = serve(&cluster).await;
    let mut stream = server.stream(&server.identity("admin", &["system:masters"])).await;
    let request =
        format!("GET /api/v1/namespaces/default/pods/web/{path} HTTP/1.1\r\nHost: localhost\r\n{headers}\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut received = Vec::new();
    while !String::from_utf8_lossy(&received).contains("hello\n") {
        assert_ne!(stream.read_buf(&mut received).await.unwrap(), 0, "{}", String::from_utf8_lossy(&received));
    }
    let began = Instant::now();
    server.shutdown.trigger();
    while stream.read_buf(&mut received).await.is_ok_and(|length| length > 0) {}
    server.serving.await.unwrap().unwrap();
    assert!(began.elapsed() < GRACE, "the server waited for its client");
    String::from_utf8_lossy(&received).into_owned()
}

#[tokio::test]
async fn followed_logs_end_with_an_error_when_the_server_stops() {
    let response = response_until_stop("log?follow=true", "").await;
    // A final empty chunk would mean that the container has ended.
    assert!(response.contains("transfer-encoding: chunked") && !response.ends_with("0\r\n\r\n"), "{response}");
}

#[tokio::test]
async fn exec_sessions_end_with_an_error_when_the_server_stops() {
    let headers = "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n\
                   Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\nSec-WebSocket-Protocol: v5.channel.k8s.io\r\n";
    for path in ["exec?command=sh&stdout=true", "attach?stdout=true"] {
        let response = response_until_stop(path, headers).await;
        assert!(response.contains("this server is shutting down"), "{response}");
    }
}

#[tokio::test]
async fn streams_over_grpc_end_as_unavailable_when_the_server_stops() {
    let cluster = with_kubelet(Kubelet).await;
    let server = serve(&cluster).await;
    let mut client = NodeClient::new(server.channel(Some(server.identity("admin", &["system:masters"]))));
    let target =
        || Some(wire::Container { namespace: "default".into(), pod: "web".into(), ..wire::Container::default() });
    let start = || {
        let start = wire::StreamStart { target: target(), command: vec!["sh".into()], ..wire::StreamStart::default() };
        stream::iter([wire::StreamRequest { input: Some(Input::Start(start)) }]).chain(stream::pending())
    };
    let forward = wire::PortForwardRequest { target: target(), port: 80, ..wire::PortForwardRequest::default() };
    let request = wire::LogsRequest { target: target(), follow: true, ..wire::LogsRequest::default() };
    let mut logs = client.logs(request).await.unwrap().into_inner();
    let mut exec = client.exec(start()).await.unwrap().into_inner();
    let mut attach = client.attach(start()).await.unwrap().into_inner();
    let forward = stream::iter([forward]).chain(stream::pending());
    let mut forward = client.port_forward(forward).await.unwrap().into_inner();
    assert!(logs.message().await.unwrap().is_some() && exec.message().await.unwrap().is_some());
    assert!(attach.message().await.unwrap().is_some() && forward.message().await.unwrap().is_some());

    let began = Instant::now();
    server.shutdown.trigger();
    let ends = [
        logs.message().await.map(drop),
        exec.message().await.map(drop),
        attach.message().await.map(drop),
        forward.message().await.map(drop),
    ];
    assert_eq!(ends.map(|end| end.unwrap_err().code()), [Code::Unavailable; 4]);
    server.serving.await.unwrap().unwrap();
    assert!(began.elapsed() < GRACE, "the server waited for its client");
}
