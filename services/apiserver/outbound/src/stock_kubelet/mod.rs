//! Kubernetes' own kubelet as a server of `forestay.node.v1.Node` (docs/design/0037).
//!
//! The service runs in this process, behind a channel in memory, and makes the kubelet's HTTPS requests. So no caller tells the two
//! kinds of kubelets apart.

mod paths;
mod sessions;
mod summary;

use std::{io, net::SocketAddr, sync::Arc, time::Duration};

use axum::{body::Body, response::IntoResponse};
use futures::{StreamExt, stream};
use http::{StatusCode, header};
use http_body_util::{BodyExt, Limited};
use http_client::Stream;
use hyper_util::rt::TokioIo;
use process_runtime::tls::{self, ClientTls};
use proto::forestay::node::v1::{
    self as wire, StreamRequest, StreamResponse,
    node_server::{Node, NodeServer},
    stream_request::Input,
};
use socket2::{SockRef, TcpKeepalive};
use spdy::{
    client::{self, Target},
    command::Streams,
};
use tokio::{net::TcpStream, time::timeout};
use tokio_rustls::TlsConnector;
use tonic::{
    Request, Response, Status, Streaming,
    service::Routes,
    transport::{Channel, Endpoint, Server},
};

use self::sessions::Responses;
use crate::kubelet_connection::{CONNECTION_WINDOW_BYTES, STREAM_WINDOW_BYTES, verified};

/// Until a session's streams are open.
const OPEN_TIMEOUT: Duration = Duration::from_secs(30);
/// With the TLS handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Of silence on a session's connection before TCP asks, and between its questions.
const KEEP_ALIVE: Duration = Duration::from_secs(10);
const PIPE_BYTES: usize = 64 << 10;
/// As in kube-apiserver.
const REFUSAL_BYTES_MAX: usize = 50_000;
const SUMMARY_BYTES_MAX: usize = 4 << 20;

#[derive(Clone)]
struct StockKubelet {
    node: String,
    address: SocketAddr,
    tls: TlsConnector,
}

/// It also carries plain HTTP requests to the kubelet.
pub fn channel(node: &str, address: SocketAddr, tls: &ClientTls) -> Result<Channel, tls::Error> {
    let mut config = Arc::unwrap_or_clone(tls::client_config(&tls.ca_pem, tls.identity.as_ref())?);
    // Not every kubelet offers HTTP/2.
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    let kubelet = StockKubelet { node: node.to_owned(), address, tls: Arc::new(config).into() };
    let connect = tower::service_fn(move |_: http::Uri| {
        let (near, far) = tokio::io::duplex(PIPE_BYTES);
        let mut server = Server::builder()
            .max_concurrent_streams(u32::MAX)
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES);
        // The server ends when it has accepted this connection, which it serves until the channel is dropped.
        let incoming = stream::iter([io::Result::Ok(far)]);
        let (routes, kubelet) = (Routes::new(NodeServer::new(kubelet.clone())).into_axum_router(), kubelet.clone());
        let routes = routes.fallback(move |request: http::Request<Body>| kubelet.pass_on(request));
        tokio::spawn(server.add_routes(routes.into()).serve_with_incoming(incoming));
        std::future::ready(io::Result::Ok(TokioIo::new(near)))
    });
    let endpoint = Endpoint::from_static("http://kubelet")
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES);
    Ok(endpoint.connect_with_connector_lazy(connect))
}

/// For a failed handshake: without a certificate a kubelet ends it with an internal error, and by default it signs its own.
fn with_remedy(error: io::Error) -> io::Error {
    // That is how rustls reports them.
    if error.kind() != io::ErrorKind::InvalidData {
        return error;
    }
    io::Error::other(format!(
        "{error}: Kubernetes' kubelet requires `serverTLSBootstrap: true`, and its serving certificate request must be approved (`kubectl get csr`)"
    ))
}

fn refusal(status: StatusCode, message: String) -> Status {
    match status {
        StatusCode::BAD_REQUEST | StatusCode::UNPROCESSABLE_ENTITY => Status::invalid_argument(message),
        StatusCode::NOT_FOUND => Status::not_found(message),
        StatusCode::METHOD_NOT_ALLOWED => Status::unimplemented(message),
        StatusCode::UNAUTHORIZED => Status::internal(
            "the kubelet rejected the API server's certificate: set authentication.x509.clientCAFile to the cluster's \
             ca.crt",
        ),
        _ => Status::internal(message),
    }
}

fn unreachable(error: impl Into<anyhow::Error>) -> Status {
    Status::unavailable(error.into().root_cause().to_string())
}

impl StockKubelet {
    async fn send(&self, mut request: http::Request<Body>) -> anyhow::Result<http::Response<Body>> {
        let connection = timeout(CONNECT_TIMEOUT, self.connect()).await??;
        let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(connection)).await?;
        // It ends with the response, or when that is dropped.
        tokio::spawn(connection);
        *request.uri_mut() = request.uri().path_and_query().cloned().map(Into::into).unwrap_or_default();
        *request.version_mut() = http::Version::HTTP_11;
        request.headers_mut().insert(header::HOST, self.address.to_string().parse()?);
        Ok(sender.send_request(request).await?.map(Body::new))
    }

    /// For `nodes/proxy`.
    async fn pass_on(self, request: http::Request<Body>) -> http::Response<Body> {
        self.send(request).await.unwrap_or_else(|error| {
            let status = serde_json::json!({
                "kind": "Status", "apiVersion": "v1", "status": "Failure", "reason": "ServiceUnavailable", "code": 503,
                "message": format!("error trying to reach service: {error:#}"),
            });
            (StatusCode::SERVICE_UNAVAILABLE, [(header::CONTENT_TYPE, "application/json")], status.to_string())
                .into_response()
        })
    }

    async fn get(&self, path: &str) -> Result<Body, Status> {
        let request = http::Request::get(path)
            .body(Body::empty())
            .map_err(|error| Status::invalid_argument(error.to_string()))?;
        let (head, body) = self.send(request).await.map_err(unreachable)?.into_parts();
        if head.status.is_success() {
            return Ok(body);
        }
        let text = Limited::new(body, REFUSAL_BYTES_MAX).collect().await.unwrap_or_default().to_bytes();
        Err(refusal(head.status, String::from_utf8_lossy(&text).into_owned()))
    }

    /// A connection for one request or session. It has no timeout for unacknowledged data: a command may leave its input unread.
    async fn connect(&self) -> io::Result<Box<dyn Stream>> {
        let stream = TcpStream::connect(self.address).await?;
        stream.set_nodelay(true)?;
        SockRef::from(&stream)
            .set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEP_ALIVE).with_interval(KEEP_ALIVE))?;
        let stream = self.tls.connect(self.address.ip().into(), stream).await.map_err(with_remedy)?;
        verified(stream, &self.node, self.address).map(TokioIo::into_inner)
    }

    async fn run_command(
        &self,
        root: &str,
        mut requests: Streaming<StreamRequest>,
    ) -> Result<Response<Responses<StreamResponse>>, Status> {
        let Some(Input::Start(start)) = requests.message().await?.and_then(|request| request.input) else {
            return Err(Status::invalid_argument("the first request must contain `start`"));
        };
        let is_silent = !start.stdin && !start.stdout && !start.stderr;
        // A terminal has no separate errors.
        let (stdout, stderr) = (start.stdout || is_silent || start.tty, (start.stderr || is_silent) && !start.tty);
        let streams = Streams { stdin: start.stdin, stdout, stderr, tty: start.tty };
        let (authority, path) = (
            self.address.to_string(),
            paths::command(root, &start.target.unwrap_or_default(), streams, &start.command),
        );
        let target = Target { authority: &authority, path: &path };
        let session = opened(async { spdy::command::open(self.connect().await?, target, streams).await }).await?;
        Ok(Response::new(sessions::of_command(session, requests, streams)))
    }
}

async fn opened<T>(opening: impl Future<Output = Result<T, client::Error>>) -> Result<T, Status> {
    timeout(OPEN_TIMEOUT, opening).await.map_err(unreachable)?.map_err(|error| match error {
        client::Error::Refused { status, message } => refusal(status, message),
        client::Error::Io(error) => unreachable(error),
    })
}

#[tonic::async_trait]
impl Node for StockKubelet {
    type LogsStream = Responses<wire::LogsResponse>;
    type ExecStream = Responses<StreamResponse>;
    type AttachStream = Responses<StreamResponse>;
    type PortForwardStream = Responses<wire::PortForwardResponse>;

    async fn logs(&self, request: Request<wire::LogsRequest>) -> Result<Response<Self::LogsStream>, Status> {
        let chunks = self.get(&paths::logs(request.get_ref())).await?.into_data_stream();
        Ok(Response::new(chunks.map(|chunk| Ok(wire::LogsResponse { chunk: chunk.map_err(unreachable)? })).boxed()))
    }

    async fn exec(&self, request: Request<Streaming<StreamRequest>>) -> Result<Response<Self::ExecStream>, Status> {
        self.run_command("exec", request.into_inner()).await
    }

    async fn attach(&self, request: Request<Streaming<StreamRequest>>) -> Result<Response<Self::AttachStream>, Status> {
        self.run_command("attach", request.into_inner()).await
    }

    async fn port_forward(
        &self,
        request: Request<Streaming<wire::PortForwardRequest>>,
    ) -> Result<Response<Self::PortForwardStream>, Status> {
        let mut requests = request.into_inner();
        let first = requests.message().await?.unwrap_or_default();
        if first.at_pod_ip {
            return Err(Status::unimplemented("at_pod_ip: Kubernetes' kubelet connects only to a pod's localhost"));
        }
        let port = u16::try_from(first.port).ok().filter(|port| *port > 0);
        let port =
            port.ok_or_else(|| Status::invalid_argument(format!("port: {} is not between 1 and 65535", first.port)))?;
        let (authority, path) =
            (self.address.to_string(), paths::port_forward(&first.target.clone().unwrap_or_default()));
        let target = Target { authority: &authority, path: &path };
        let session = opened(async { spdy::port_forward::open(self.connect().await?, target, port).await }).await?;
        Ok(Response::new(sessions::of_port(session, first, requests)))
    }

    async fn stats(&self, _: Request<wire::StatsRequest>) -> Result<Response<wire::StatsResponse>, Status> {
        let unreadable = |error: &dyn std::fmt::Display| {
            Status::internal(format!("cannot read the kubelet's stats summary: {error}"))
        };
        let json = Limited::new(self.get(paths::SUMMARY).await?, SUMMARY_BYTES_MAX).collect().await;
        let json = json.map_err(|error| unreadable(&error))?.to_bytes();
        summary::read(&json).map(Response::new).map_err(|error| unreadable(&error))
    }

    async fn import_image(
        &self,
        _: Request<Streaming<wire::ImportImageRequest>>,
    ) -> Result<Response<wire::ImportImageResponse>, Status> {
        Err(Status::unimplemented("Kubernetes' kubelet cannot import images: use `ctr` on its machine"))
    }
}
