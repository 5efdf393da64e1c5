//! What holds for every connection to a kubelet.

use std::{io, net::SocketAddr};

use apiserver_request::user::NODE_USER;
use hyper_util::rt::TokioIo;
use process_runtime::tls::peer_subject;
use tokio_rustls::client::TlsStream;

use crate::stream::Stream;

/// What this server holds for a client that does not read. The other streams of a node go on until 256 clients do so.
pub(crate) const STREAM_WINDOW_BYTES: u32 = 512 << 10;
pub(crate) const CONNECTION_WINDOW_BYTES: u32 = 256 * STREAM_WINDOW_BYTES;

/// Nothing is sent to a server without the certificate of this node.
pub(crate) fn verified<S: Stream + 'static>(
    stream: TlsStream<S>,
    node: &str,
    address: SocketAddr,
) -> io::Result<TokioIo<Box<dyn Stream>>> {
    let certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
    let peer = certificate.and_then(|certificate| peer_subject(certificate)).unwrap_or_default().common_name;
    let user = format!("{NODE_USER}{node}");
    if peer != user {
        return Err(io::Error::other(format!("the server at {address} is {peer:?}, not {user:?}")));
    }
    Ok(TokioIo::new(Box::new(stream)))
}
