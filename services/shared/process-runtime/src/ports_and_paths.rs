//! Default ports, and the layout of `--data-dir`.
//!
//! All ports are listed here, so that conflicts are reported at startup.

use std::{
    collections::HashMap,
    fmt,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV4, SocketAddrV6, TcpListener},
    path::PathBuf,
};

/// A port: who listens on it, its flag, and its default.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Port {
    pub name: &'static str,
    pub flag: &'static str,
    pub default: u16,
}

pub const API: Port = Port { name: "apiserver (gRPC and REST)", flag: "--api-port", default: 6443 };
pub const STORE_CLIENT: Port = Port { name: "raft-store clients", flag: "--store-port", default: 2379 };
pub const STORE_PEER: Port = Port { name: "raft-store members", flag: "--store-peer-port", default: 2380 };
pub const KUBELET: Port = Port { name: "kubelet", flag: "--kubelet-port", default: 10250 };
pub const PROXY: Port = Port { name: "proxy", flag: "--proxy-port", default: 10249 };
/// The default of kube-proxy, which load balancers expect.
pub const PROXY_HEALTH: Port = Port { name: "proxy's health", flag: "--proxy-health-port", default: 10256 };
pub const CONTROLLERS: Port = Port { name: "controllers", flag: "--controllers-port", default: 10257 };
pub const SCHEDULER: Port = Port { name: "scheduler", flag: "--scheduler-port", default: 10259 };
pub const API_PROXY: Port = Port { name: "node's API proxy", flag: "--failover-port", default: 6444 };

/// Every port of a machine that runs all roles.
pub const PORTS: [Port; 9] =
    [API, API_PROXY, STORE_CLIENT, STORE_PEER, KUBELET, PROXY, PROXY_HEALTH, CONTROLLERS, SCHEDULER];

/// Listen address of each node's DNS server. Pods use the cluster's DNS address, which Service rules redirect here. The
/// address is link-local, so that other machines cannot use the server, and the port is not 53, which another DNS
/// server may use. If this port is in use as well, the server takes any free one.
pub const DNS: SocketAddrV4 = SocketAddrV4::new(Ipv4Addr::new(169, 254, 1, 53), 10053);
/// The same for a cluster whose DNS has an IPv6 address. Link-local ones of IPv6 belong to an interface: this one is unique
/// local, and routers have no way to it.
const DNS_IPV6: SocketAddrV6 = SocketAddrV6::new(Ipv6Addr::new(0xfd66, 0x7374, 0x6179, 0, 0, 0, 0, 0x53), 10053, 0, 0);

/// The listen address of each node's DNS server in one IP family.
pub fn dns(is_ipv6: bool) -> SocketAddr {
    if is_ipv6 { DNS_IPV6.into() } else { DNS.into() }
}

/// UDP port of VXLAN between nodes: Linux's default, which other pod networks use as well, not IANA's 4789.
pub const POD_TUNNEL: u16 = 8472;
/// UDP port of WireGuard between nodes. Not the usual 51820, which a VPN of the machine may have.
pub const WIREGUARD: u16 = 51845;
/// UDP port of WireGuard between the copies of replicated volumes.
pub const REPLICATION: u16 = 51846;
/// Default of `--cluster-domain`.
pub const CLUSTER_DOMAIN: &str = "cluster.local";
/// The cluster's DNS address is the tenth of the service range, as with kubeadm: 10.96.0.10.
pub const CLUSTER_DNS_NTH: usize = 10;

/// Why a port cannot be used.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub enum PortConflict {
    #[error("{0} and {1} are both configured for port {2}: choose another with {3} or {4}")]
    Duplicate(&'static str, &'static str, u16, &'static str, &'static str),
    #[error(
        "port {port} for the {owner} is in use ({reason}): stop the program that is using it, or choose another with {flag}"
    )]
    InUse { owner: &'static str, port: u16, flag: &'static str, reason: String },
}

/// Checks that no port is configured twice, except for 0, which means any free port.
///
/// # Errors
/// Names both owners and their flags.
pub fn check_distinct(chosen: &[(Port, u16)]) -> Result<(), PortConflict> {
    let mut owners: HashMap<u16, Port> = HashMap::new();
    for &(port, number) in chosen.iter().filter(|(_, number)| *number != 0) {
        if let Some(first) = owners.insert(number, port) {
            return Err(PortConflict::Duplicate(first.name, port.name, number, first.flag, port.flag));
        }
    }
    Ok(())
}

/// Checks that a port is free.
///
/// # Errors
/// Names the owner, the port, the reason and the flag to choose another port with.
pub fn check_free(port: Port, address: IpAddr, number: u16) -> Result<(), PortConflict> {
    TcpListener::bind(SocketAddr::new(address, number)).map(drop).map_err(|error| PortConflict::InUse {
        owner: port.name,
        port: number,
        flag: port.flag,
        reason: error.to_string(),
    })
}

/// Default of `--data-dir`.
pub const DATA_DIR: &str = "/var/lib/forestay";

/// The files and directories below `--data-dir`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Directories {
    pub root: PathBuf,
}

impl Directories {
    pub fn below(root: impl Into<PathBuf>) -> Self {
        Self { root: root.into() }
    }

    /// Certificate authorities and certificates.
    pub fn pki(&self) -> PathBuf {
        self.root.join("pki")
    }

    /// The store's log and state. Only the store opens files here.
    pub fn store(&self) -> PathBuf {
        self.root.join("store")
    }

    /// Pod volumes, logs and sandboxes of the kubelet.
    pub fn kubelet(&self) -> PathBuf {
        self.root.join("kubelet")
    }

    /// Kernel settings that the proxy changed, so that they can be restored.
    pub fn proxy(&self) -> PathBuf {
        self.root.join("proxy")
    }

    /// Control sockets and logs of the Gateways' proxies.
    pub fn gateways(&self) -> PathBuf {
        self.root.join("gateways")
    }

    /// The administrator's kubeconfig.
    pub fn admin_kubeconfig(&self) -> PathBuf {
        self.root.join("admin.kubeconfig")
    }

    /// Data directory of a further master on the same machine (`forestay up --masters`).
    pub fn master(&self, name: &str) -> Self {
        Self::below(self.root.join("masters").join(name))
    }

    /// Data directory of a further node on the same machine (`forestay up --nodes`).
    pub fn node(&self, name: &str) -> Self {
        Self::below(self.root.join("nodes").join(name))
    }

    /// Data directory of the node on a machine that is also a master.
    pub fn node_beside_master(&self) -> Self {
        Self::below(self.root.join("node"))
    }

    /// This master's name, and the store addresses of the other masters.
    pub fn known_stores(&self) -> PathBuf {
        self.root.join("known-stores")
    }

    /// The masters that this node knows, for its next start.
    pub fn known_masters(&self) -> PathBuf {
        self.root.join("known-masters")
    }

    /// The flags that this machine got from the cluster when it joined, one per line.
    pub fn cluster_flags(&self) -> PathBuf {
        self.root.join("cluster-flags")
    }

    /// Exists if this master joined a cluster, and is missing if it created the cluster.
    pub fn joined(&self) -> PathBuf {
        self.root.join("joined")
    }

    /// Locked while a process uses this directory.
    pub fn lock(&self) -> PathBuf {
        self.root.join("lock")
    }
}

impl fmt::Display for Directories {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.root.display().fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_ports_are_distinct() {
        assert_eq!(check_distinct(&PORTS.map(|port| (port, port.default))), Ok(()));
    }

    #[test]
    fn a_duplicate_port_names_both_owners_and_flags() {
        let error = check_distinct(&[(API, 7000), (KUBELET, 7000)]).unwrap_err().to_string();
        assert!(error.contains("7000") && error.contains("--api-port") && error.contains("--kubelet-port"), "{error}");
    }

    #[test]
    fn a_port_in_use_names_its_flag() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let error = check_free(API, address.ip(), address.port()).unwrap_err().to_string();
        assert!(error.contains("--api-port"), "{error}");
    }
}
