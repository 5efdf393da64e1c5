//! Configuration of the pod network.

use std::path::PathBuf;

use objects::ip_family::Cidrs;

pub const WIREGUARD_INTERFACE: &str = "fswireguard";

/// Settings of the pod network.
#[derive(Clone, Debug)]
pub struct Config {
    /// The pod CIDR of the whole cluster.
    pub cluster_cidr: Cidrs,
    /// The Service CIDR, if known. Host ports do not apply to its addresses.
    pub service_cidr: Option<Cidrs>,
    /// Use the VXLAN tunnel between all nodes, also within one subnet.
    pub always_tunnel: bool,
    /// The pods' MTU. None: derived from the uplink and the routes to other nodes.
    pub mtu: Option<u32>,
    /// Directory that records whether IP forwarding was off before the kubelet enabled it.
    pub state_dir: PathBuf,
}
