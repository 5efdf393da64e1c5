//! Keeps Services from capturing this machine's connections to the control plane. A node that cannot reach a master would
//! never learn that the Service was corrected.

use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddr},
};

use nix::ifaddrs::getifaddrs;
use tokio::sync::watch;

use crate::rules::{Frontend, Protocol};

/// The TCP endpoints of masters and the witness, and the virtual address of the API.
pub type ControlPlane = watch::Receiver<BTreeSet<SocketAddr>>;

/// The frontends that no Service may have.
#[derive(Debug, Default)]
pub struct Reserved {
    frontends: BTreeSet<Frontend>,
    /// Addresses that are reserved with all of their ports.
    addresses: BTreeSet<IpAddr>,
}

impl Reserved {
    /// `own` has the addresses of this machine. Other ports of a master stay usable, because masters are often nodes whose
    /// addresses serve as external IPs. IPVS cannot allow that for another machine, because it routes the whole address locally.
    pub fn new(endpoints: &BTreeSet<SocketAddr>, own: &BTreeSet<IpAddr>, is_ipvs: bool) -> Self {
        let mut reserved = Self::default();
        for endpoint in endpoints {
            let frontend = Frontend { address: Some(endpoint.ip()), protocol: Protocol::Tcp, port: endpoint.port() };
            reserved.frontends.insert(frontend);
            if own.contains(&endpoint.ip()) {
                // A node port applies to every address of this machine.
                reserved.frontends.insert(Frontend { address: None, ..frontend });
            } else if is_ipvs {
                reserved.addresses.insert(endpoint.ip());
            }
        }
        reserved
    }

    pub fn contains(&self, frontend: &Frontend) -> bool {
        self.frontends.contains(frontend) || frontend.address.is_some_and(|address| self.addresses.contains(&address))
    }
}

pub fn has_address(control_plane: &ControlPlane, address: IpAddr) -> bool {
    control_plane.borrow().iter().any(|endpoint| endpoint.ip() == address)
}

/// The addresses of this machine's interfaces.
pub fn own_addresses() -> BTreeSet<IpAddr> {
    let addresses = getifaddrs().into_iter().flatten().filter_map(|interface| {
        let address = interface.address?;
        address
            .as_sockaddr_in()
            .map(|v4| IpAddr::from(v4.ip()))
            .or_else(|| Some(address.as_sockaddr_in6()?.ip().into()))
    });
    addresses.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_frontends_that_capture_control_plane_traffic_are_reserved() {
        let endpoints = ["10.0.0.1:30443", "10.0.0.2:6443"].map(|endpoint| endpoint.parse().unwrap()).into();
        let own = [IpAddr::from([10, 0, 0, 1])].into();
        for (host, port, expected) in [
            (Some(1), 30443, [true, true]),
            (None, 30443, [true, true]),
            (Some(1), 80, [false, false]),
            (Some(2), 6443, [true, true]),
            (Some(2), 80, [false, true]),
            (Some(3), 6443, [false, false]),
        ] {
            let address = host.map(|host: u8| IpAddr::from([10, 0, 0, host]));
            let frontend = Frontend { address, protocol: Protocol::Tcp, port };
            let found = [false, true].map(|is_ipvs| Reserved::new(&endpoints, &own, is_ipvs).contains(&frontend));
            assert_eq!(found, expected, "{frontend}");
        }
    }
}
