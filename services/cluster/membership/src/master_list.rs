//! The masters that the Endpoints of the `kubernetes` Service list.

use proto::k8s::core::v1::Endpoints;

/// The Service whose endpoints are the masters' API servers.
pub const NAMESPACE: &str = "default";
pub const API_SERVICE: &str = "kubernetes";

/// Host and port of a master's API server.
pub type Master = (String, u16);

/// Configured masters first, then discovered ones. An outdated endpoint list cannot lock a node out this way.
pub(crate) fn merge_masters(given: &[Master], discovered: impl IntoIterator<Item = Master>) -> Vec<Master> {
    let mut known = given.to_vec();
    for master in discovered {
        if !known.contains(&master) {
            known.push(master);
        }
    }
    known
}

pub fn addresses_in(endpoints: &Endpoints) -> Vec<Master> {
    let mut listed = Vec::new();
    for subset in &endpoints.subsets {
        for port in subset.ports.iter().filter_map(|port| u16::try_from(port.port).ok()) {
            listed.extend(subset.addresses.iter().map(|address| (address.ip.clone(), port)));
        }
    }
    listed
}

#[cfg(test)]
mod tests {
    use proto::k8s::core::v1::{EndpointAddress, EndpointPort, EndpointSubset};

    use super::*;

    #[test]
    fn masters_that_the_cluster_lists_come_after_those_that_were_given() {
        let address = |ip: &str| EndpointAddress { ip: ip.into(), ..EndpointAddress::default() };
        let port = |port| EndpointPort { port, ..EndpointPort::default() };
        let subsets = vec![
            EndpointSubset {
                addresses: vec![address("10.0.0.1"), address("10.0.0.2")],
                ports: vec![port(6443)],
                ..EndpointSubset::default()
            },
            EndpointSubset {
                addresses: vec![address("10.0.0.1")],
                ports: vec![port(6543)],
                ..EndpointSubset::default()
            },
        ];
        let listed = Endpoints { subsets, ..Endpoints::default() };
        let server = |host: &str, port| (host.to_owned(), port);
        let given = [server("10.0.0.2", 6443)];
        let expected = [server("10.0.0.2", 6443), server("10.0.0.1", 6443), server("10.0.0.1", 6543)];
        assert_eq!(merge_masters(&given, addresses_in(&listed)), expected);
    }
}
