//! Input that a client sent before it disconnected reaches the kubelet, in every protocol.

use std::time::Duration;

use apiserver_request::RequestContext;
use futures::{
    SinkExt, Stream, StreamExt,
    stream::{self, BoxStream},
};
use proto::forestay::node::v1::{
    self as wire, node_client::NodeClient, node_server, stream_request::Input, stream_response::Output,
};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite},
    sync::mpsc,
};
use tokio_tungstenite::tungstenite::Message;
use tonic::{Request, Response, Status, Streaming};

use super::{
    spdy::tests::Client as SpdyClient,
    tests::{spdy, websocket},
};
use crate::tests::{Cluster, stopping::with_kubelet};

/// More one-byte messages than the server's queues hold.
const MESSAGES: usize = 40;
/// Per input message. Together they exceed the HTTP/2 window, so input stalls unless the output is read.
const OUTPUT_BYTES: usize = 128 << 10;

type RpcStream<T> = BoxStream<'static, Result<T, Status>>;
type RpcResult<T> = Result<Response<T>, Status>;

/// A kubelet that reads input only while its output is read, and reports the size of each complete input.
struct Counter(mpsc::UnboundedSender<usize>);

impl Counter {
    fn count<T: Clone + Send + 'static>(
        &self,
        sizes: impl Stream<Item = usize> + Send + 'static,
        output: T,
    ) -> RpcStream<T> {
        let state = (sizes.boxed(), 0, self.0.clone());
        let steps = stream::unfold(state, |(mut sizes, total, totals)| async move {
            let Some(size) = sizes.next().await else {
                totals.send(total).unwrap();
                return None;
            };
            Some(((), (sizes, total + size, totals)))
        });
        steps.map(move |()| Ok(output.clone())).boxed()
    }
}

#[tonic::async_trait]
impl node_server::Node for Counter {
    type LogsStream = RpcStream<wire::LogsResponse>;
    type ExecStream = RpcStream<wire::StreamResponse>;
    type AttachStream = RpcStream<wire::StreamResponse>;
    type PortForwardStream = RpcStream<wire::PortForwardResponse>;

    async fn exec(&self, requests: Request<Streaming<wire::StreamRequest>>) -> RpcResult<Self::ExecStream> {
        let sizes = requests.into_inner().map(|request| match request.unwrap().input {
            Some(Input::Stdin(bytes)) => bytes.len(),
            _ => 0,
        });
        let output = Some(Output::Stdout(vec![0; OUTPUT_BYTES].into()));
        Ok(Response::new(self.count(sizes, wire::StreamResponse { output })))
    }

    async fn attach(&self, requests: Request<Streaming<wire::StreamRequest>>) -> RpcResult<Self::AttachStream> {
        self.exec(requests).await
    }

    async fn port_forward(
        &self,
        requests: Request<Streaming<wire::PortForwardRequest>>,
    ) -> RpcResult<Self::PortForwardStream> {
        let sizes = requests.into_inner().map(|request| request.unwrap().payload.len());
        Ok(Response::new(self.count(sizes, wire::PortForwardResponse { payload: vec![0; OUTPUT_BYTES].into() })))
    }

    async fn logs(&self, _: Request<wire::LogsRequest>) -> RpcResult<Self::LogsStream> {
        Err(Status::unimplemented("logs"))
    }

    async fn stats(&self, _: Request<wire::StatsRequest>) -> RpcResult<wire::StatsResponse> {
        Err(Status::unimplemented("stats"))
    }

    async fn import_image(
        &self,
        _: Request<Streaming<wire::ImportImageRequest>>,
    ) -> RpcResult<wire::ImportImageResponse> {
        Err(Status::unimplemented("images"))
    }
}

/// Runs a client that sends [`MESSAGES`] bytes and disconnects.
async fn assert_delivered(client: impl AsyncFnOnce(&Cluster)) {
    let (sender, mut totals) = mpsc::unbounded_channel();
    let cluster = with_kubelet(Counter(sender)).await;
    client(&cluster).await;
    assert_eq!(tokio::time::timeout(Duration::from_secs(30), totals.recv()).await, Ok(Some(MESSAGES)));
}

#[tokio::test]
async fn websocket_input_is_delivered_after_a_disconnect() {
    for path in ["exec?command=cat&stdin=true&stdout=true", "attach?stdin=true&stdout=true", "portforward?ports=80"] {
        assert_delivered(async |cluster| {
            let mut socket = websocket(cluster, &format!("pods/web/{path}"), "v4.channel.k8s.io").await;
            for _ in 0..MESSAGES {
                socket.feed(Message::binary(b"\0x".as_slice())).await.unwrap();
            }
            socket.close(None).await.unwrap();
        })
        .await;
    }
}

/// Opens the streams, and sends on the last one.
async fn send_over_spdy(mut client: SpdyClient<impl AsyncRead + AsyncWrite>, streams: &[&str]) {
    let mut last = 0;
    for name in streams {
        last = client.open(&[("streamtype", name), ("port", "80"), ("requestid", "0")]).await;
    }
    for _ in 0..MESSAGES {
        client.send(last, "x").await;
    }
}

#[tokio::test]
async fn spdy_input_is_delivered_after_a_disconnect() {
    for (path, protocol, streams) in [
        ("pods/web/exec?command=cat&stdin=true&stdout=true", "v4.channel.k8s.io", &["error", "stdout", "stdin"][..]),
        ("pods/web/portforward", "portforward.k8s.io", &["error", "data"]),
    ] {
        assert_delivered(async |cluster| send_over_spdy(spdy(cluster, path, protocol).await, streams).await).await;
    }
}

#[tokio::test]
async fn tunneled_spdy_input_is_delivered_after_a_disconnect() {
    assert_delivered(async |cluster| {
        let ((near, mut far), mut frames) = (tokio::io::duplex(64 << 10), Vec::new());
        send_over_spdy(SpdyClient::new(near), &["error", "data"]).await;
        far.read_to_end(&mut frames).await.unwrap();
        let mut socket = websocket(cluster, "pods/web/portforward", "SPDY/3.1+portforward.k8s.io").await;
        socket.send(Message::binary(frames)).await.unwrap();
    })
    .await;
}

#[tokio::test]
async fn grpc_input_is_delivered_after_a_cancellation() {
    assert_delivered(async |cluster| {
        let target = Some(wire::Container { namespace: "default".into(), pod: "web".into(), ..Default::default() });
        let start = wire::StreamStart { target, command: vec!["cat".into()], stdin: true, ..Default::default() };
        let inputs = std::iter::once(Input::Start(start)).chain(vec![Input::Stdin("x".into()); MESSAGES]);
        let requests: Vec<_> = inputs.map(|input| wire::StreamRequest { input: Some(input) }).collect();
        let mut client = NodeClient::new(cluster.server.channel_as(RequestContext::apiserver()));
        drop(client.exec(stream::iter(requests)).await.unwrap());
    })
    .await;
}
