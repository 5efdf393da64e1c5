//! Cluster DNS, served by every node itself.
//!
//! [`zone`] answers for names of the cluster, from the same watch caches as the service rules. Other names are
//! forwarded to the node's resolvers ([`upstream`]).
//!
//! Pods query the address of the `kube-dns` Service. [`DnsServer`] adds a rule that leads there to this node's
//! server. It therefore works in every proxy mode, and beside other programs on port 53. If the Service has
//! endpoints, such as a CoreDNS of the user's, those are used instead.

mod caches;
mod message;
mod server;
mod slots;
mod upstream;
pub mod zone;

use std::{
    io,
    net::{IpAddr, SocketAddr},
    path::PathBuf,
    sync::Arc,
};

use anyhow::Context as _;
use api_client::Reflector;
use hickory_proto::rr::Name;
use objects::ip_family::Cidrs;
use process_runtime::{
    ports_and_paths,
    shutdown::{Shutdown, Tasks},
};
use tracing::info;

use crate::rules::{Backend, Backends, Frontend, Origin, Protocol, Rule, RuleSet, ServiceKey};
pub use caches::watch;
pub use server::bind_tcp;

const PORT: u16 = 53;

#[derive(Clone, Debug)]
pub struct Options {
    /// The address that pods query, on port 53: that of the `kube-dns` Service.
    pub address: IpAddr,
    /// The address of this node's server, of the same IP family. If the port is in use, another one is chosen, since no client needs to know
    /// it.
    pub listen: SocketAddr,
    /// The cluster domain: "cluster.local".
    pub domain: String,
    /// Configuration file with the node's own resolvers.
    pub resolv_conf: PathBuf,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            address: [10, 96, 0, 10].into(),
            listen: ports_and_paths::DNS.into(),
            domain: ports_and_paths::CLUSTER_DOMAIN.to_owned(),
            resolv_conf: "/etc/resolv.conf".into(),
        }
    }
}

/// The address that pods query, and those of this node's server.
#[derive(Clone, Copy, Debug)]
pub struct DnsServer {
    pub address: IpAddr,
    pub udp: SocketAddr,
    pub tcp: SocketAddr,
}

/// Serves DNS until `shutdown`. The reflector must have been built with [`watch`].
///
/// # Errors
/// Where the domain is invalid, or no port can be bound.
pub fn start(
    options: &Options,
    (services, pods): (Cidrs, Option<Cidrs>),
    reflector: &Reflector,
    tasks: &Tasks,
    shutdown: &Shutdown,
) -> anyhow::Result<DnsServer> {
    let Options { address, listen, .. } = *options;
    let mut domain = Name::from_ascii(options.domain.to_ascii_lowercase())
        .with_context(|| format!("invalid cluster domain {:?}", options.domain))?;
    domain.set_fqdn(true);
    let (tcp, tcp_at) = bind(listen, server::bind_tcp, |listener| listener.local_addr())?;
    // The same port for UDP and TCP if possible: clients repeat a truncated query over TCP.
    let (udp, udp_at) = bind(tcp_at, server::bind_udp, |socket| socket.local_addr())?;
    let own = vec![SocketAddr::new(address, PORT), udp_at];
    let server = Arc::new(server::Server {
        zone: zone::Zone { domain, server: address, services, pods },
        caches: caches::Caches::of(reflector),
        upstream: upstream::Upstream::new(options.resolv_conf.clone(), own, tasks, shutdown),
        forwards: slots::Slots::default(),
    });
    let (udp_server, synced, stop) = (server.clone(), reflector.clone(), shutdown.clone());
    tasks.spawn("dns over udp", async move {
        hold_queries(&synced, &stop).await;
        udp_server.serve_udp(udp, stop).await;
    });
    let (synced, stop) = (reflector.clone(), shutdown.clone());
    tasks.spawn("dns over tcp", async move {
        hold_queries(&synced, &stop).await;
        tokio::select! {
            () = stop.triggered() => {}
            () = server.serve_tcp(tcp) => {}
        }
    });
    info!(%address, listen = %udp_at, domain = options.domain, "serving cluster DNS");
    Ok(DnsServer { address, udp: udp_at, tcp: tcp_at })
}

/// After a restart in place, queries wait in the sockets until the cluster's names are known: these would fail before.
async fn hold_queries(reflector: &Reflector, shutdown: &Shutdown) {
    /// Less than resolvers wait. External names must not depend on the API server for longer.
    const HOLD_MAX: std::time::Duration = std::time::Duration::from_secs(4);
    if crate::handover::has_inherited() {
        tokio::select! {
            () = shutdown.triggered() => {}
            _ = tokio::time::timeout(HOLD_MAX, reflector.synced()) => {}
        }
    }
}

/// Binds the port, or any free one if it is in use.
fn bind<S>(
    wanted: SocketAddr,
    bind: fn(SocketAddr) -> io::Result<S>,
    local_address: fn(&S) -> io::Result<SocketAddr>,
) -> anyhow::Result<(S, SocketAddr)> {
    let any = SocketAddr::new(wanted.ip(), 0);
    let socket = bind(wanted).or_else(|error| match error.kind() {
        io::ErrorKind::AddrInUse => bind(any),
        _ => Err(error),
    });
    let socket = socket.with_context(|| format!("cannot listen on {wanted} for DNS queries"))?;
    let port = local_address(&socket).context("cannot determine the DNS server's port")?.port();
    Ok((socket, SocketAddr::new(wanted.ip(), port)))
}

impl DnsServer {
    /// The Service of cluster DNS.
    pub fn service() -> ServiceKey {
        ServiceKey { namespace: "kube-system".to_owned(), name: "kube-dns".to_owned() }
    }

    /// Adds rules that lead to this node's server, unless the Service has endpoints of its own.
    pub fn add_rules(&self, service: &ServiceKey, rules: &mut RuleSet) {
        if *service != Self::service() {
            return;
        }
        for (protocol, port_name, server) in [(Protocol::Udp, "dns", self.udp), (Protocol::Tcp, "dns-tcp", self.tcp)] {
            let rule =
                rules.entry(Frontend { address: Some(self.address), protocol, port: PORT }).or_insert_with(|| Rule {
                    service: service.clone(),
                    origin: Origin::Allocated,
                    port_name: port_name.to_owned(),
                    backends: Backends::default(),
                    affinity_seconds: None,
                    masquerade: false,
                });
            if rule.backends.is_empty() {
                rule.backends.push(Backend { address: server, is_local: true });
            }
        }
    }
}

#[cfg(test)]
mod tests;
