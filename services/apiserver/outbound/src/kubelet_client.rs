//! gRPC clients for kubelets: one channel per node, shared by all requests.
//!
//! A node reports its own address, so that is not trusted: the server there must have this node's certificate.

use std::{
    collections::HashMap,
    io,
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use apiserver_request::{
    status_error::{Result, StatusError},
    user::NODE_USER,
};
use parking_lot::Mutex;
use process_runtime::tls::{self, ClientTls, Connector, peer_subject};
use proto::{forestay::node::v1::node_client::NodeClient, k8s::core::v1::Node};
use tonic::transport::{Channel, Endpoint};
use tower::ServiceExt;

use crate::address::{not_allowed, reachable};

/// Largest message of a kubelet's streams.
const MESSAGE_BYTES_MAX: usize = 64 << 20;
/// Interval and timeout of HTTP/2 pings.
const KEEP_ALIVE: Duration = Duration::from_secs(10);

/// Open channels to kubelets.
pub struct KubeletClients {
    tls: Option<ClientTls>,
    /// The address that this API server advertises.
    own: Option<SocketAddr>,
    /// By the name of the node.
    channels: Mutex<HashMap<String, (SocketAddr, Channel)>>,
}

impl KubeletClients {
    /// Without a client certificate no kubelet can be reached.
    pub fn new(tls: Option<ClientTls>, own: Option<(IpAddr, u16)>) -> Self {
        Self { tls, own: own.map(SocketAddr::from), channels: Mutex::default() }
    }

    /// The client for the kubelet of a node, at the address in the node's status.
    ///
    /// # Errors
    /// As [`KubeletClients::address`], and 503 if this server has no client certificate.
    pub fn client(&self, name: &str, node: &Node) -> Result<NodeClient<Channel>> {
        Ok(NodeClient::new(self.channel(name, node)?).max_decoding_message_size(MESSAGE_BYTES_MAX))
    }

    /// The channel to the kubelet of a node, which also carries plain HTTP requests.
    ///
    /// # Errors
    /// As [`KubeletClients::client`].
    pub fn channel(&self, name: &str, node: &Node) -> Result<Channel> {
        let address = self.address(name, node)?;
        let tls = self.tls.as_ref().ok_or_else(|| {
            StatusError::unavailable("this apiserver was started without a client certificate for kubelets")
        })?;
        let mut channels = self.channels.lock();
        if let Some((_, channel)) = channels.get(name).filter(|(known, _)| *known == address) {
            return Ok(channel.clone());
        }
        let channel = channel_to(name, address, tls)
            .map_err(|error| StatusError::unavailable(format!("reach node {name:?} at {address}: {error}")))?;
        channels.insert(name.to_owned(), (address, channel.clone()));
        Ok(channel)
    }

    /// Where the kubelet of a node listens.
    ///
    /// # Errors
    /// 503 if the node reports no address, 400 for one that no kubelet of this cluster can have.
    pub fn address(&self, name: &str, node: &Node) -> Result<SocketAddr> {
        let (host, port) = endpoint(name, node)?;
        let address = SocketAddr::new(host.parse::<IpAddr>().map_err(|_| not_allowed())?.to_canonical(), port);
        is_allowed(address, self.own).then_some(address).ok_or_else(not_allowed)
    }
}

/// Loopback is this master, not the node, unless the whole cluster is on loopback.
fn is_allowed(kubelet: SocketAddr, own: Option<SocketAddr>) -> bool {
    if kubelet.ip().is_loopback() {
        return own.is_none_or(|own| own.ip().is_loopback() && own.port() != kubelet.port());
    }
    own != Some(kubelet) && reachable(&kubelet.ip().to_string()).is_ok()
}

/// A channel that sends nothing to a server without the certificate of this node.
fn channel_to(node: &str, address: SocketAddr, tls: &ClientTls) -> Result<Channel, tls::Error> {
    let url = format!("https://{address}");
    let (connector, user) = (Connector::new(std::slice::from_ref(&url), tls)?, format!("{NODE_USER}{node}"));
    let connect = tower::service_fn(move |uri: http::Uri| {
        let (connecting, user) = (connector.clone().oneshot(uri), user.clone());
        async move {
            let stream = connecting.await?;
            let certificate = stream.inner().get_ref().1.peer_certificates().and_then(<[_]>::first);
            let peer = certificate.and_then(|certificate| peer_subject(certificate)).unwrap_or_default().common_name;
            if peer != user {
                return Err(io::Error::other(format!("the server at {address} is {peer:?}, not {user:?}")));
            }
            Ok(stream)
        }
    });
    let endpoint = Endpoint::from_shared(url.clone()).map_err(|_| tls::Error::Address { address: url })?;
    let endpoint = endpoint
        .http2_keep_alive_interval(KEEP_ALIVE)
        .keep_alive_timeout(KEEP_ALIVE)
        .keep_alive_while_idle(true)
        .initial_stream_window_size(1 << 20)
        .initial_connection_window_size(4 << 20);
    Ok(endpoint.connect_with_connector_lazy(connect))
}

/// The InternalIP of a node, and the port of its kubelet.
///
/// # Errors
/// 503 if the node does not report them.
pub fn endpoint<'a>(name: &str, node: &'a Node) -> Result<(&'a str, u16)> {
    let reported = || {
        let status = node.status.as_ref()?;
        let port = status.daemon_endpoints.as_ref()?.kubelet_endpoint.as_ref()?.port;
        let host = &status.addresses.iter().find(|address| address.r#type == "InternalIP")?.address;
        Some((host.as_str(), u16::try_from(port).ok().filter(|port| *port > 0)?))
    };
    reported().ok_or_else(|| {
        StatusError::unavailable(format!(
            "node {name:?} has no InternalIP or kubelet port in its status: is its kubelet running?"
        ))
    })
}

/// Converts an error of a kubelet into an API error.
pub fn kubelet_error(node: &str, status: tonic::Status) -> StatusError {
    use tonic::Code;
    match status.code() {
        Code::NotFound => StatusError::new(404, "NotFound", status.message()),
        Code::InvalidArgument | Code::FailedPrecondition => StatusError::bad_request(status.message()),
        Code::Unavailable => StatusError::unavailable(format!("node {node:?} does not answer: {}", status.message())),
        Code::Unimplemented => StatusError::new(405, "MethodNotAllowed", status.message()),
        _ => StatusError::internal(format!("node {node:?}: {}", status.message())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_kubelet_is_on_loopback_only_if_the_master_is_and_never_at_its_port() {
        let allowed = |own: &str| {
            let kubelets = ["10.0.0.7:10250", "10.0.0.1:10250", "10.0.0.1:6443", "127.0.0.2:10250", "127.0.0.2:6443"];
            kubelets.map(|kubelet| is_allowed(kubelet.parse().unwrap(), own.parse().ok()))
        };
        assert_eq!(allowed("10.0.0.1:6443"), [true, true, false, false, false]);
        assert_eq!(allowed("127.0.0.1:6443"), [true, true, true, true, false]);
        for never in ["169.254.0.7:10250", "[fe80::7]:10250", "0.0.0.0:10250"] {
            assert!(!is_allowed(never.parse().unwrap(), None), "{never}");
        }
    }
}
