//! What holds for every connection to a kubelet.

use std::{io, net::SocketAddr};

use apiserver_request::user::NODE_USER;
use http_client::Stream;
use hyper_util::rt::TokioIo;
use process_runtime::tls::peer_subject;
use rustls::pki_types::CertificateDer;
use tokio_rustls::client::TlsStream;

/// What this server holds for a client that does not read. The memory budget limits the number of such streams.
pub(crate) const STREAM_WINDOW_BYTES: u32 = 512 << 10;
/// Close to the maximum of HTTP/2, so that stalled streams do not block the other streams of a node.
pub(crate) const CONNECTION_WINDOW_BYTES: u32 = 4000 * STREAM_WINDOW_BYTES;

/// Nothing is sent to a server without the certificate of this node.
pub(crate) fn verified<S: Stream + 'static>(
    stream: TlsStream<S>,
    node: &str,
    address: SocketAddr,
) -> io::Result<TokioIo<Box<dyn Stream>>> {
    let certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
    let peer = certificate.and_then(|certificate| peer_subject(certificate)).unwrap_or_default().common_name;
    let user = format!("{NODE_USER}{node}");
    if peer != user && !(peer == node && is_named_by_k3s(node, &certificate.and_then(issuer).unwrap_or_default())) {
        return Err(io::Error::other(format!("the server at {address} identifies itself as {peer:?}, not {user:?}")));
    }
    Ok(TokioIo::new(Box::new(stream)))
}

/// In an imported cluster a kubelet's certificate has the node's bare name. The same authority signs for the masters.
fn is_named_by_k3s(node: &str, issuer: &str) -> bool {
    issuer.starts_with("k3s-server-ca@") && !["kube-apiserver", "k3s", "witness"].contains(&node)
}

fn issuer(certificate: &CertificateDer<'_>) -> Option<String> {
    let (_, certificate) = x509_parser::parse_x509_certificate(certificate).ok()?;
    Some(certificate.issuer().iter_common_name().next()?.as_str().ok()?.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bare_name_counts_only_from_the_authority_of_k3s_and_not_for_a_master() {
        assert!(is_named_by_k3s("w1", "k3s-server-ca@1700000000"));
        assert!(!is_named_by_k3s("w1", "kubernetes"));
        assert!(!is_named_by_k3s("kube-apiserver", "k3s-server-ca@1700000000"));
    }
}
