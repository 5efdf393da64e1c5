//! The roles of a node, which `forestay node` and `forestay up` both run.

use std::net::SocketAddr;

use forestay_config::{
    roles::Role,
    settings::{ProxyChoice, RuntimeChoice, Settings},
};
use process_runtime::ports_and_paths;
use tokio::net::TcpListener;
use tracing::warn;

/// The roles of a node.
pub fn roles(settings: &Settings) -> Vec<Role> {
    let mut roles = Vec::new();
    if settings.runtime != RuntimeChoice::None {
        roles.push(Role::Kubelet);
    }
    if settings.proxy_mode != ProxyChoice::None {
        roles.push(Role::Proxy);
    }
    roles.extend(settings.hollow_names().into_iter().map(Role::HollowKubelet));
    roles
}

/// Binds the API proxy's second listener, for pods. They cannot reach the node's loopback, so it uses the address of
/// the node's DNS server.
pub(crate) fn bind_pod_api_proxy(settings: &Settings, roles: &[Role]) -> Option<(TcpListener, SocketAddr)> {
    let has_proxy = roles.contains(&Role::Proxy) && settings.proxy_mode != ProxyChoice::Recording;
    let dns = settings.own_dns().filter(|_| has_proxy)?;
    let address = SocketAddr::new(ports_and_paths::dns(dns.is_ipv6()).ip(), settings.ports.failover_port);
    match proxy::dns::bind_tcp(address) {
        Ok(listener) => Some((listener, address)),
        Err(error) => {
            warn!(%address, %error, "cannot bind the API proxy for pods: they will connect to the masters directly, and failover will take longer");
            None
        }
    }
}
