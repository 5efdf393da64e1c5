//! gRPC clients for kubelets: one channel per node, shared by all requests.
//!
//! A node reports its own address, so that is not trusted: the server there must have this node's certificate.

use std::{
    collections::HashMap,
    io,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use apiserver_request::status_error::{Result, StatusError};
use http_client::Stream;
use hyper_util::rt::TokioIo;
use objects::{label, node::has_stock_kubelet};
use parking_lot::Mutex;
use process_runtime::tls::{self, ClientTls, Connector};
use proto::{Kind, forestay::node::v1::node_client::NodeClient, k8s::core::v1::Node};
use rustls::pki_types::ServerName;
use tokio::sync::watch;
use tokio_rustls::TlsConnector;
use tonic::transport::{Channel, Endpoint};
use tower::ServiceExt;

use crate::{
    address::{not_allowed, reachable},
    kubelet_connection::{CONNECTION_WINDOW_BYTES, STREAM_WINDOW_BYTES, verified},
    stock_kubelet,
    tunnels::{self, Tunnels},
};

/// Largest message of a kubelet's streams.
const MESSAGE_BYTES_MAX: usize = 64 << 20;
/// Interval and timeout of HTTP/2 pings.
const KEEP_ALIVE: Duration = Duration::from_secs(10);
/// Of TLS through a tunnel.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// Open channels to kubelets.
pub struct KubeletClients {
    tls: Option<ClientTls>,
    /// The address that this API server advertises.
    own: watch::Receiver<Option<SocketAddr>>,
    /// By the name of the node.
    channels: Mutex<HashMap<String, (Way, Channel)>>,
    tunnels: Arc<Tunnels>,
}

/// How a kubelet is reached.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Way {
    Direct(SocketAddr),
    Tunnel,
    /// It is Kubernetes' own.
    Stock(SocketAddr),
}

impl KubeletClients {
    /// Without a client certificate no kubelet can be reached.
    pub fn new(tls: Option<ClientTls>, own: watch::Receiver<Option<SocketAddr>>) -> Self {
        Self { tls, own, channels: Mutex::default(), tunnels: Arc::default() }
    }

    /// Where nodes behind NAT offer their connections.
    pub fn tunnels(&self) -> Arc<Tunnels> {
        self.tunnels.clone()
    }

    /// The client for the kubelet of a node, at the address in the node's status or through its tunnel.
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
            StatusError::unavailable("this API server was started without a client certificate for kubelets")
        })?;
        let way = match (is_behind_nat(node), has_stock_kubelet(node)) {
            (true, _) => Way::Tunnel,
            (false, true) => Way::Stock(address),
            (false, false) => Way::Direct(address),
        };
        let mut known = self.channels.lock();
        if let Some((_, channel)) = known.get(name).filter(|(known, _)| *known == way) {
            return Ok(channel.clone());
        }
        let channel = self
            .open(name, address, way, tls)
            .map_err(|error| StatusError::unavailable(format!("cannot reach node {name:?} at {address}: {error}")))?;
        known.insert(name.to_owned(), (way, channel.clone()));
        Ok(channel)
    }

    fn open(&self, name: &str, address: SocketAddr, way: Way, tls: &ClientTls) -> Result<Channel, tls::Error> {
        let dialer = match way {
            Way::Stock(_) => return stock_kubelet::channel(name, address, tls),
            Way::Direct(_) => Dialer::Direct(Connector::new(&[format!("https://{address}")], tls)?),
            Way::Tunnel => {
                Dialer::Tunnel(self.tunnels(), tls::client_config(&tls.ca_pem, tls.identity.as_ref())?.into())
            }
        };
        channel_to(name, address, dialer)
    }

    /// Where the kubelet of a node listens.
    ///
    /// # Errors
    /// 503 if the node reports no address, 400 for one that no kubelet of this cluster can have.
    pub fn address(&self, name: &str, node: &Node) -> Result<SocketAddr> {
        let (host, port) = endpoint(name, node)?;
        let address = SocketAddr::new(host.parse::<IpAddr>().map_err(|_| not_allowed())?.to_canonical(), port);
        (is_behind_nat(node) || is_allowed(address, *self.own.borrow())).then_some(address).ok_or_else(not_allowed)
    }
}

/// Loopback is this master, not the node, unless the whole cluster is on loopback.
fn is_allowed(kubelet: SocketAddr, own: Option<SocketAddr>) -> bool {
    if kubelet.ip().is_loopback() {
        return own.is_none_or(|own| own.ip().is_loopback() && own.port() != kubelet.port());
    }
    own != Some(kubelet) && reachable(&kubelet.ip().to_string()).is_ok()
}

/// Whether a node accepts no connections. Its address means nothing outside its own network.
pub fn is_behind_nat(node: &Node) -> bool {
    node.meta().labels.contains_key(label::BEHIND_NAT)
}

/// Opens connections to the kubelet of one node.
#[derive(Clone)]
enum Dialer {
    Direct(Connector),
    Tunnel(Arc<Tunnels>, TlsConnector),
}

impl Dialer {
    async fn connect(self, node: String, address: SocketAddr, uri: http::Uri) -> io::Result<TokioIo<Box<dyn Stream>>> {
        match self {
            Self::Direct(connector) => verified(connector.oneshot(uri).await?.into_inner(), &node, address),
            Self::Tunnel(tunnels, tls) => {
                let name = ServerName::try_from(tunnels::SERVER_NAME).map_err(io::Error::other)?;
                let tunnel = tunnels.connect(&node).await?;
                let stream = tokio::time::timeout(HANDSHAKE_TIMEOUT, tls.connect(name, tunnel)).await??;
                verified(stream, &node, address)
            }
        }
    }
}

/// Through a tunnel, the address only names the server.
fn channel_to(node: &str, address: SocketAddr, dialer: Dialer) -> Result<Channel, tls::Error> {
    let (url, node) = (format!("https://{address}"), node.to_owned());
    let connect = tower::service_fn(move |uri: http::Uri| dialer.clone().connect(node.clone(), address, uri));
    let endpoint = Endpoint::from_shared(url.clone()).map_err(|_| tls::Error::Address { address: url })?;
    let endpoint = endpoint
        .http2_keep_alive_interval(KEEP_ALIVE)
        .keep_alive_timeout(KEEP_ALIVE)
        .keep_alive_while_idle(true)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES);
    Ok(endpoint.connect_with_connector_lazy(connect))
}

/// The InternalIP of a node, and the port of its kubelet.
///
/// # Errors
/// 503 if the node does not report them.
pub fn endpoint<'a>(name: &str, node: &'a Node) -> Result<(&'a str, u16)> {
    let reported = || {
        let host = &node.status.as_ref()?.addresses.iter().find(|address| address.r#type == "InternalIP")?.address;
        Some((host.as_str(), objects::node::kubelet_port(node)?))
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
        Code::Unavailable => StatusError::unavailable(format!("node {node:?} is not responding: {}", status.message())),
        Code::ResourceExhausted => StatusError::too_many_requests(format!("node {node:?}: {}", status.message()), 1),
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
