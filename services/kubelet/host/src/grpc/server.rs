//! One server for connections over TLS, TCP and Unix sockets.

use std::{
    io::{self, IoSlice},
    pin::Pin,
    task::{Context, Poll},
};

use futures::{StreamExt, TryStreamExt, stream::BoxStream};
use http::{Extensions, HeaderMap, Response, header};
use process_runtime::{
    grpc::{ConnectInfo, Connection},
    long_running::grpc_until_shutdown,
    shutdown::Shutdown,
};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::UnixListener,
};
use tokio_stream::wrappers::UnixListenerStream;
use tonic::{
    body::Body,
    service::Routes,
    transport::{Error, Server, server::Connected},
};
use tower::util::MapResponseLayer;

use super::authority;

pub trait Socket: AsyncRead + AsyncWrite + Send + Unpin + 'static {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin + 'static> Socket for S {}

/// An accepted connection.
pub struct Accepted {
    socket: Box<dyn Socket>,
    tls_client: Option<ConnectInfo>,
}

impl Accepted {
    pub fn tls(connection: Connection) -> Self {
        Self { tls_client: Some(connection.info().clone()), socket: Box::new(connection) }
    }

    pub fn plain(socket: impl Socket) -> Self {
        Self { tls_client: None, socket: Box::new(socket) }
    }
}

/// Serves `routes` with the settings of `server` until `shutdown`.
///
/// # Errors
/// The server failed.
pub async fn serve(
    server: Server,
    routes: Routes,
    incoming: BoxStream<'static, io::Result<Accepted>>,
    shutdown: Shutdown,
) -> Result<(), Error> {
    let ending = shutdown.clone();
    // Health watches and followed logs would hold up the end of the kubelet.
    let until_shutdown = move |answer: Response<Body>| match is_grpc(answer.headers()) {
        true => answer.map(|body| grpc_until_shutdown(body, ending.clone())),
        false => answer,
    };
    let router = server.layer(MapResponseLayer::new(until_shutdown)).add_routes(routes);
    router.serve_with_incoming_shutdown(incoming, async move { shutdown.triggered().await }).await
}

/// Serves `routes` on a Unix socket until `shutdown`, whatever [`authority`] clients send.
///
/// # Errors
/// The server failed.
pub async fn serve_unix(routes: Routes, listener: UnixListener, shutdown: Shutdown) -> Result<(), Error> {
    let incoming = UnixListenerStream::new(listener).map_ok(authority::ignored).map_ok(Accepted::plain).boxed();
    serve(Server::builder(), routes, incoming, shutdown).await
}

/// The client that has sent a request; None without TLS.
pub fn tls_client(request: &Extensions) -> Option<&ConnectInfo> {
    request.get::<Option<ConnectInfo>>()?.as_ref()
}

/// Whether these are headers of a gRPC request or response.
pub fn is_grpc(headers: &HeaderMap) -> bool {
    headers.get(header::CONTENT_TYPE).is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"))
}

impl Connected for Accepted {
    type ConnectInfo = Option<ConnectInfo>;

    fn connect_info(&self) -> Option<ConnectInfo> {
        self.tls_client.clone()
    }
}

impl AsyncRead for Accepted {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_read(context, buffer)
    }
}

impl AsyncWrite for Accepted {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write_vectored(context, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(context)
    }
}
