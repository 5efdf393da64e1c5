//! The subsets of an Endpoints object: their canonical form and their size limit. Pure.

use std::collections::BTreeMap;

use proto::k8s::core::v1::{EndpointAddress, EndpointSubset};

use super::backend::Port;

/// Addresses in an Endpoints object; further ones are only in slices.
const ADDRESSES_MAX: usize = 1000;
/// Repacking can copy each address for each port, so subsets with more such pairs stay as they are.
const PAIRS_MAX: usize = 100_000;

/// The readiness of addresses, by their IP and their target's uid.
type Readiness<'a> = BTreeMap<(&'a str, &'a str), bool>;

/// All addresses, each with its readiness.
pub fn addresses(subset: &EndpointSubset) -> impl Iterator<Item = (&EndpointAddress, bool)> {
    let ready = subset.addresses.iter().map(|address| (address, true));
    ready.chain(subset.not_ready_addresses.iter().map(|address| (address, false)))
}

pub fn push(subset: &mut EndpointSubset, address: EndpointAddress, is_ready: bool) {
    if is_ready { subset.addresses.push(address) } else { subset.not_ready_addresses.push(address) }
}

fn size(subset: &EndpointSubset) -> usize {
    subset.addresses.len() + subset.not_ready_addresses.len()
}

/// Lists each port once, with all its addresses. Ports with the same addresses share a subset. An address that is listed as
/// both ready and not ready is not ready: <https://github.com/kubernetes/kubernetes/blob/v1.36.0/pkg/api/v1/endpoints/util.go>
pub fn repack(subsets: &[EndpointSubset]) -> Vec<EndpointSubset> {
    if subsets.iter().map(|subset| size(subset) * subset.ports.len()).sum::<usize>() > PAIRS_MAX {
        return subsets.to_vec();
    }
    let mut known: BTreeMap<(&str, &str), &EndpointAddress> = BTreeMap::new();
    let mut by_port: BTreeMap<Option<Port>, Readiness> = BTreeMap::new();
    for subset in subsets {
        let ports = subset.ports.iter().map(|port| Some(Port::of(port)));
        for port in ports.chain(subset.ports.is_empty().then_some(None)) {
            let readiness = by_port.entry(port).or_default();
            for (address, is_ready) in addresses(subset) {
                let key = (address.ip.as_str(), address.target_ref.as_ref().map_or("", |target| target.uid.as_str()));
                known.entry(key).or_insert(address);
                *readiness.entry(key).or_insert(true) &= is_ready;
            }
        }
    }
    let mut packed: BTreeMap<Readiness, EndpointSubset> = BTreeMap::new();
    for (port, readiness) in by_port {
        packed.entry(readiness).or_default().ports.extend(port.as_ref().map(Port::for_endpoints));
    }
    for (readiness, subset) in &mut packed {
        for (key, is_ready) in readiness {
            push(subset, known[key].clone(), *is_ready);
        }
    }
    packed.into_values().collect()
}

/// Enforces [`ADDRESSES_MAX`]: ready addresses are kept first, and each subset keeps its share. Returns whether any were removed.
pub fn truncate(subsets: &mut Vec<EndpointSubset>) -> bool {
    if subsets.iter().map(size).sum::<usize>() <= ADDRESSES_MAX {
        return false;
    }
    let room = share(subsets.iter_mut().map(|subset| &mut subset.addresses).collect(), ADDRESSES_MAX);
    share(subsets.iter_mut().map(|subset| &mut subset.not_ready_addresses).collect(), room);
    subsets.retain(|subset| size(subset) > 0);
    true
}

/// Shortens the lists in proportion until they fit. Returns the room that is left.
fn share(lists: Vec<&mut Vec<EndpointAddress>>, room: usize) -> usize {
    let total = lists.iter().map(|list| list.len()).sum::<usize>().max(1);
    let mut left = room;
    for list in lists {
        let kept = (list.len() * room).div_ceil(total).min(left);
        list.truncate(kept);
        left -= list.len();
    }
    left
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use proto::k8s::core::v1::EndpointPort;

    use super::*;

    fn subset(ports: &[i32], ready: Range<u32>, not_ready: Range<u32>) -> EndpointSubset {
        let address = |host: u32| EndpointAddress { ip: format!("fd00::{host}"), ..Default::default() };
        let port = |port: &i32| EndpointPort { port: *port, protocol: "TCP".into(), ..Default::default() };
        EndpointSubset {
            addresses: ready.map(address).collect(),
            not_ready_addresses: not_ready.map(address).collect(),
            ports: ports.iter().map(port).collect(),
        }
    }

    #[test]
    fn repacking_lists_each_port_and_address_once() {
        let ready = |ports: &[i32], hosts: Range<u32>| subset(ports, hosts, 0..0);
        assert_eq!(repack(&[ready(&[80], 1..3), ready(&[81], 1..3)]), [ready(&[80, 81], 1..3)]);
        assert_eq!(repack(&[ready(&[80], 1..2), ready(&[80, 81], 2..3)]), [ready(&[80], 1..3), ready(&[81], 2..3)]);
        assert_eq!(repack(&[subset(&[], 1..3, 2..3), ready(&[], 1..3)]), [subset(&[], 1..2, 2..3)]);
    }

    #[test]
    fn truncation_prefers_ready_addresses_and_keeps_each_subsets_share() {
        for (before, after, is_truncated) in [
            ([(600, 100), (200, 100)], [(600, 100), (200, 100)], false),
            ([(100, 900), (700, 300)], [(100, 150), (700, 50)], true),
            ([(1500, 5), (500, 5)], [(750, 0), (250, 0)], true),
        ] {
            let build = |(ready, not_ready): (u32, u32)| subset(&[80], 0..ready, 0..not_ready);
            let mut subsets = Vec::from(before.map(build));
            assert_eq!(truncate(&mut subsets), is_truncated);
            assert_eq!(subsets, after.map(build));
        }
    }
}
