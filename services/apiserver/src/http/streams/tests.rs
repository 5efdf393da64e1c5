//! Every protocol of `exec`, `attach`, `portforward`, `log` and watches, over connections in memory.

use std::{collections::BTreeMap, sync::Arc};

use apiserver_request::{RequestContext, testing::named};
use axum::Extension;
use bytes::Bytes;
use expect_test::expect;
use futures::{
    SinkExt, StreamExt,
    stream::{self, BoxStream},
};
use http_body_util::Empty;
use hyper::upgrade::Upgraded;
use hyper_util::{rt::TokioIo, service::TowerToHyperService};
use proto::{
    forestay::node::{
        v1 as wire,
        v1::{node_server, stream_request::Input, stream_response::Output as StreamOutput},
    },
    k8s::core::v1::ConfigMap,
};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, DuplexStream};
use tokio_tungstenite::{
    WebSocketStream,
    tungstenite::{ClientRequestBuilder, Message},
};
use tonic::{Request, Response, Status, Streaming};

use super::spdy::tests::Client as SpdyClient;
use crate::tests::{Cluster, stopping::with_kubelet};

type RpcStream<T> = BoxStream<'static, Result<T, Status>>;

/// A kubelet whose commands and ports answer with what they get.
struct Echo;

impl Echo {
    /// "exit" ends a command with the code 3.
    fn session(requests: Request<Streaming<wire::StreamRequest>>) -> RpcStream<wire::StreamResponse> {
        let answer = |request: Result<wire::StreamRequest, Status>| {
            Some(match request.ok()?.input? {
                Input::Start(start) => StreamOutput::Stderr(format!("{:?} ", start.command).into()),
                Input::Stdin(bytes) if &bytes[..] == b"exit" => StreamOutput::ExitCode(3),
                Input::Stdin(bytes) => StreamOutput::Stdout(bytes),
                Input::CloseStdin(_) => StreamOutput::ExitCode(0),
                Input::Resize(size) => StreamOutput::Stdout(format!("{}x{} ", size.width, size.height).into()),
            })
        };
        let answers = requests.into_inner().filter_map(move |request| std::future::ready(answer(request)));
        answers.map(|output| Ok(wire::StreamResponse { output: Some(output) })).boxed()
    }
}

#[tonic::async_trait]
impl node_server::Node for Echo {
    type LogsStream = RpcStream<wire::LogsResponse>;
    type ExecStream = RpcStream<wire::StreamResponse>;
    type AttachStream = RpcStream<wire::StreamResponse>;
    type PortForwardStream = RpcStream<wire::PortForwardResponse>;

    async fn logs(&self, _: Request<wire::LogsRequest>) -> Result<Response<Self::LogsStream>, Status> {
        let chunks = ["one\n", "two\n"].map(|chunk| Ok(wire::LogsResponse { chunk: chunk.into() }));
        Ok(Response::new(stream::iter(chunks).boxed()))
    }

    async fn exec(
        &self,
        requests: Request<Streaming<wire::StreamRequest>>,
    ) -> Result<Response<Self::ExecStream>, Status> {
        Ok(Response::new(Self::session(requests)))
    }

    async fn attach(
        &self,
        requests: Request<Streaming<wire::StreamRequest>>,
    ) -> Result<Response<Self::AttachStream>, Status> {
        Ok(Response::new(Self::session(requests)))
    }

    async fn port_forward(
        &self,
        requests: Request<Streaming<wire::PortForwardRequest>>,
    ) -> Result<Response<Self::PortForwardStream>, Status> {
        let mut requests = requests.into_inner();
        let port = requests.message().await?.unwrap().port;
        if port == 9 {
            return Err(Status::unavailable("connect to port 9 in the pod: refused"));
        }
        let greeting = wire::PortForwardResponse { payload: format!("{port}:").into() };
        let echo = requests
            .take_while(|request| std::future::ready(request.as_ref().is_ok_and(|request| !request.close)))
            .map(|request| Ok(wire::PortForwardResponse { payload: request?.payload }));
        Ok(Response::new(stream::iter([Ok(greeting)]).chain(echo).boxed()))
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

/// A connection to the API server, as an administrator.
fn connect(cluster: &Cluster) -> DuplexStream {
    let (near, far) = tokio::io::duplex(64 << 10);
    let user = Extension(Arc::new(RequestContext::apiserver()));
    let router = crate::http::router(cluster.server.api().clone(), axum::Router::new()).layer(user);
    let http = hyper::server::conn::http1::Builder::new();
    let serving = http.serve_connection(TokioIo::new(far), TowerToHyperService::new(router));
    tokio::spawn(serving.with_upgrades());
    near
}

pub(super) async fn websocket(cluster: &Cluster, path: &str, protocol: &str) -> WebSocketStream<DuplexStream> {
    let uri = format!("ws://api/api/v1/namespaces/default/{path}").parse().unwrap();
    let mut request = ClientRequestBuilder::new(uri);
    if !protocol.is_empty() {
        request = request.with_sub_protocol(protocol);
    }
    tokio_tungstenite::client_async(request, connect(cluster)).await.unwrap().0
}

/// All messages until the server closes the connection.
async fn messages(mut socket: WebSocketStream<DuplexStream>) -> String {
    let mut shown = String::new();
    while let Some(Ok(message)) = socket.next().await {
        shown += &match message {
            Message::Binary(bytes) => format!("{bytes:?}\n"),
            Message::Text(text) => format!("text {text}\n"),
            Message::Close(frame) => format!("close {:?}\n", frame.map(|frame| u16::from(frame.code))),
            other => format!("{other:?}\n"),
        };
    }
    shown
}

pub(super) async fn spdy(cluster: &Cluster, path: &str, protocol: &str) -> SpdyClient<TokioIo<Upgraded>> {
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(connect(cluster))).await.unwrap();
    tokio::spawn(connection.with_upgrades());
    let request = http::Request::post(format!("/api/v1/namespaces/default/{path}"))
        .header("connection", "Upgrade")
        .header("upgrade", "SPDY/3.1")
        .header("x-stream-protocol-version", protocol);
    let response = sender.send_request(request.body(Empty::<Bytes>::new()).unwrap()).await.unwrap();
    assert_eq!(response.status(), 101);
    assert_eq!(response.headers()["x-stream-protocol-version"], protocol);
    SpdyClient::new(TokioIo::new(hyper::upgrade::on(response).await.unwrap()))
}

#[tokio::test]
async fn commands_run_over_every_websocket_protocol() {
    let cluster = with_kubelet(Echo).await;
    let mut shown = String::new();
    for (protocol, sent) in [
        ("v5.channel.k8s.io", vec![Message::binary(b"\0hi".as_slice()), Message::binary(b"\xff\0".as_slice())]),
        ("v4.channel.k8s.io", vec![Message::binary(b"\0exit".as_slice())]),
        ("v4.base64.channel.k8s.io", vec![Message::text("0aGk="), Message::text("0ZXhpdA==")]),
        ("channel.k8s.io", vec![Message::text("\0hi"), Message::binary(b"\0exit".as_slice())]),
        ("base64.channel.k8s.io", vec![Message::text("0ZXhpdA==")]),
        ("", vec![Message::binary(b"\0exit".as_slice())]),
    ] {
        let mut socket = websocket(&cluster, "pods/web/exec?command=cat&stdin=true&stdout=true", protocol).await;
        for message in sent {
            socket.send(message).await.unwrap();
        }
        shown += &format!("{protocol:?}\n{}", messages(socket).await);
    }
    expect![[r#"
        "v5.channel.k8s.io"
        b"\x01"
        b"\x02[\"cat\"] "
        b"\x01hi"
        b"\x03{\"kind\":\"Status\",\"apiVersion\":\"v1\",\"metadata\":{},\"status\":\"Success\"}"
        close Some(1000)
        "v4.channel.k8s.io"
        b"\x01"
        b"\x02[\"cat\"] "
        b"\x03{\"kind\":\"Status\",\"apiVersion\":\"v1\",\"metadata\":{},\"status\":\"Failure\",\"message\":\"command terminated with non-zero exit code: exit status 3\",\"reason\":\"NonZeroExitCode\",\"details\":{\"causes\":[{\"reason\":\"ExitCode\",\"message\":\"3\"}]}}"
        close Some(1000)
        "v4.base64.channel.k8s.io"
        text 1
        text 2WyJjYXQiXSA=
        text 1aGk=
        text 3eyJraW5kIjoiU3RhdHVzIiwiYXBpVmVyc2lvbiI6InYxIiwibWV0YWRhdGEiOnt9LCJzdGF0dXMiOiJGYWlsdXJlIiwibWVzc2FnZSI6ImNvbW1hbmQgdGVybWluYXRlZCB3aXRoIG5vbi16ZXJvIGV4aXQgY29kZTogZXhpdCBzdGF0dXMgMyIsInJlYXNvbiI6Ik5vblplcm9FeGl0Q29kZSIsImRldGFpbHMiOnsiY2F1c2VzIjpbeyJyZWFzb24iOiJFeGl0Q29kZSIsIm1lc3NhZ2UiOiIzIn1dfX0=
        close Some(1000)
        "channel.k8s.io"
        b"\x01"
        b"\x02[\"cat\"] "
        b"\x01hi"
        b"\x03command terminated with non-zero exit code: exit status 3"
        close Some(1000)
        "base64.channel.k8s.io"
        text 1
        text 2WyJjYXQiXSA=
        text 3Y29tbWFuZCB0ZXJtaW5hdGVkIHdpdGggbm9uLXplcm8gZXhpdCBjb2RlOiBleGl0IHN0YXR1cyAz
        close Some(1000)
        ""
        b"\x01"
        b"\x02[\"cat\"] "
        b"\x03command terminated with non-zero exit code: exit status 3"
        close Some(1000)
    "#]].assert_eq(&shown);
}

#[tokio::test]
async fn commands_run_over_every_spdy_protocol() {
    let cluster = with_kubelet(Echo).await;
    let mut shown = String::new();
    for protocol in ["v4.channel.k8s.io", "v3.channel.k8s.io", "v2.channel.k8s.io", "channel.k8s.io"] {
        let path = "pods/web/attach?stdin=true&stdout=true&tty=true";
        let mut client = spdy(&cluster, path, protocol).await;
        let result = client.open(&[("streamtype", "error")]).await;
        let stdin = client.open(&[("streamtype", "stdin")]).await;
        let stdout = client.open(&[("streamtype", "stdout")]).await;
        if matches!(protocol.as_bytes()[1], b'3' | b'4') {
            let sizes = client.open(&[("streamtype", "resize")]).await;
            client.send(sizes, "{\"Width\":80,\"Height\":24}\n").await;
        }
        client.send(stdin, "exit").await;
        let received = client.received(&[result, stdout]).await;
        assert!(client.is_ended().await);
        shown += &format!("{protocol} {:?} {:?}\n", received[&result], received[&stdout]);
    }
    expect![[r#"
        v4.channel.k8s.io "{\"kind\":\"Status\",\"apiVersion\":\"v1\",\"metadata\":{},\"status\":\"Failure\",\"message\":\"command terminated with non-zero exit code: exit status 3\",\"reason\":\"NonZeroExitCode\",\"details\":{\"causes\":[{\"reason\":\"ExitCode\",\"message\":\"3\"}]}}" ""
        v3.channel.k8s.io "command terminated with non-zero exit code: exit status 3" ""
        v2.channel.k8s.io "command terminated with non-zero exit code: exit status 3" ""
        channel.k8s.io "command terminated with non-zero exit code: exit status 3" ""
    "#]].assert_eq(&shown);
}

/// Forwards three connections over one SPDY connection. The second is refused.
async fn forward<C: AsyncRead + AsyncWrite>(mut client: SpdyClient<C>) -> String {
    let mut texts = String::new();
    for (request, port) in [("0", "80"), ("1", "9"), ("2", "443")] {
        let mut headers = vec![("port", port), ("requestid", request), ("streamtype", "error")];
        let errors = client.open(&headers).await;
        client.end(errors).await;
        headers[2].1 = "data";
        let data = client.open(&headers).await;
        client.send(data, "hello").await;
        client.end(data).await;
        let received: BTreeMap<u32, String> = client.received(&[errors, data]).await;
        let error = received[&errors].split("uid").next().unwrap().to_owned();
        texts += &format!("{port} {:?} {error:?}\n", received[&data]);
    }
    texts
}

#[tokio::test]
async fn ports_are_forwarded_over_spdy() {
    let cluster = with_kubelet(Echo).await;
    let client = spdy(&cluster, "pods/web/portforward", "portforward.k8s.io").await;
    let forwarded = expect![[r#"
        80 "80:hello" ""
        9 "" "error forwarding port 9 to pod web, "
        443 "443:hello" ""
    "#]];
    forwarded.assert_eq(&forward(client).await);

    // kubectl 1.31 and newer sends the same in the messages of a WebSocket.
    let socket = websocket(&cluster, "pods/web/portforward", "SPDY/3.1+portforward.k8s.io").await;
    let (near, far) = tokio::io::duplex(1 << 10);
    let (mut to_server, mut from_server) = socket.split();
    let (from_client, mut to_client) = tokio::io::split(far);
    let send = async {
        let mut chunks = tokio_util::io::ReaderStream::new(from_client);
        while let Some(Ok(bytes)) = chunks.next().await {
            to_server.send(Message::Binary(bytes)).await.unwrap();
        }
        to_server.close().await.unwrap();
    };
    let receive = async {
        while let Some(Ok(Message::Binary(bytes))) = from_server.next().await {
            if to_client.write_all(&bytes).await.is_err() {
                return;
            }
        }
    };
    let texts = tokio::join!(forward(SpdyClient::new(near)), send, receive).0;
    forwarded.assert_eq(&texts);
}

#[tokio::test]
async fn ports_are_forwarded_over_the_channels_of_a_websocket() {
    let cluster = with_kubelet(Echo).await;
    let mut shown = String::new();
    for protocol in ["v4.channel.k8s.io", "v4.base64.channel.k8s.io", ""] {
        let mut socket = websocket(&cluster, "pods/web/portforward?ports=80,9", protocol).await;
        let is_text = protocol.contains("base64");
        let hello = if is_text { Message::text("0aGk=") } else { Message::binary(b"\0hi".as_slice()) };
        socket.send(hello).await.unwrap();
        let mut received = Vec::new();
        while received.len() < 7 {
            let message = socket.next().await.unwrap().unwrap().into_data();
            received.push(format!("{:?}\n", message.slice(..message.len().min(12))));
        }
        received.sort();
        shown += &format!("{protocol:?}\n{}", received.concat());
    }
    expect![[r#"
        "v4.channel.k8s.io"
        b"\080:"
        b"\0P\0"
        b"\0hi"
        b"\x01P\0"
        b"\x02\t\0"
        b"\x03\t\0"
        b"\x03error forwa"
        "v4.base64.channel.k8s.io"
        b"0ODA6"
        b"0UAA="
        b"0aGk="
        b"1UAA="
        b"2CQA="
        b"3CQA="
        b"3ZXJyb3IgZm9"
        ""
        b"\080:"
        b"\0P\0"
        b"\0hi"
        b"\x01P\0"
        b"\x02\t\0"
        b"\x03\t\0"
        b"\x03error forwa"
    "#]]
    .assert_eq(&shown);
}

#[tokio::test]
async fn browsers_get_logs_and_watches_as_messages() {
    let cluster = with_kubelet(Echo).await;
    let mut shown = String::new();
    for protocol in ["binary.k8s.io", "base64.binary.k8s.io", ""] {
        let socket = websocket(&cluster, "pods/web/log?container=c", protocol).await;
        shown += &format!("{protocol:?}\n{}", messages(socket).await);
    }
    cluster.create(&named("default", "a", ConfigMap::default())).await.unwrap();
    let path = "configmaps?watch=true&fieldSelector=metadata.name%3Da";
    let event = websocket(&cluster, path, "").await.next().await.unwrap().unwrap().into_text().unwrap();
    shown += event.split(",\"uid").next().unwrap();
    expect![[r#"
        "binary.k8s.io"
        b""
        b"one\n"
        b"two\n"
        close Some(1000)
        "base64.binary.k8s.io"
        text 
        text b25lCg==
        text dHdvCg==
        close Some(1000)
        ""
        b""
        b"one\n"
        b"two\n"
        close Some(1000)
        {"type":"ADDED","object":{"kind":"ConfigMap","apiVersion":"v1","metadata":{"name":"a","namespace":"default""#]]
    .assert_eq(&shown);
}

#[tokio::test]
async fn a_large_message_reaches_the_command_in_pieces_and_ends_a_watch() {
    let cluster = with_kubelet(Echo).await;
    let large = || Message::binary(vec![0; 100 << 10]);
    let mut command =
        websocket(&cluster, "pods/web/exec?command=cat&stdin=true&stdout=true", "v5.channel.k8s.io").await;
    command.send(large()).await.unwrap();
    command.send(Message::binary(b"\xff\0".as_slice())).await.unwrap();
    let echoed = messages(command).await;
    assert_eq!(echoed.lines().filter(|line| line.starts_with(r#"b"\x01\0"#)).count(), 2);

    let mut watch = websocket(&cluster, "secrets?watch=true", "").await;
    // The server may close the connection before all is sent.
    let _ = watch.send(large()).await;
    assert_eq!(messages(watch).await, "");
}
