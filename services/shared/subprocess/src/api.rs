//! Lets a child use one of its parent's gRPC channels, so that it needs no credentials.

use std::{
    io,
    os::{fd::AsFd as _, unix::net},
};

use hyper::{Request, Uri, body::Incoming, server::conn::http2, service::service_fn};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::net::UnixStream;
use tonic::{
    body::Body,
    transport::{Channel, Endpoint},
};
use tower::ServiceExt as _;

/// Bytes of each response that wait in the parent for the child to read them.
const SEND_BUFFER_BYTES: usize = 64 << 10;

/// Forwards the child's calls until it exits.
pub async fn forward(socket: UnixStream, channel: Channel) {
    let service = service_fn(move |request: Request<Incoming>| channel.clone().oneshot(request.map(Body::new)));
    let mut server = http2::Builder::new(TokioExecutor::new());
    // The child reports its own failed calls.
    let _ = server.max_send_buf_size(SEND_BUFFER_BYTES).serve_connection(TokioIo::new(socket), service).await;
}

/// In a child, the channel that its job was given. Call this only once.
pub fn channel_to_parent() -> Channel {
    Endpoint::from_static("http://parent.invalid").connect_with_connector_lazy(tower::service_fn(|_: Uri| async {
        let socket = net::UnixStream::from(io::stdout().as_fd().try_clone_to_owned()?);
        socket.set_nonblocking(true)?;
        UnixStream::from_std(socket).map(TokioIo::new)
    }))
}
