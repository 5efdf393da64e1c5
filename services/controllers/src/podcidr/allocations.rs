//! The addresses that nodes have, and the nodes that lack a pod CIDR. Pure.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use api_client::{Aggregate, ObjectName};
use ipnet::IpNet;
use objects::{
    ip_family::Family,
    meta::{is_deleting, revision},
};
use proto::{Kind, k8s::core::v1::Node};

use crate::address_set::AddressSet;

/// Nodes by revision and name.
pub type NodeQueue = BTreeSet<(u64, Arc<str>)>;

#[derive(Default)]
pub struct Allocations {
    used: AddressSet,
    /// Nodes that are not terminating, by the families in which they have a CIDR.
    pub by_families: BTreeMap<BTreeSet<Family>, NodeQueue>,
}

#[derive(PartialEq)]
pub struct Summary {
    cidrs: BTreeSet<IpNet>,
    /// `None` for a terminating node.
    revision: Option<u64>,
}

/// The node's own networks.
pub fn cidrs(node: &Node) -> impl Iterator<Item = IpNet> {
    let spec = node.spec.iter();
    spec.flat_map(|spec| spec.pod_cidrs.iter().chain([&spec.pod_cidr])).filter_map(|cidr| cidr.parse().ok())
}

impl Aggregate<Node> for Allocations {
    type Summary = Summary;

    fn summarize(node: &Node) -> Option<Summary> {
        let meta = node.meta();
        Some(Summary { cidrs: cidrs(node).collect(), revision: (!is_deleting(meta)).then(|| revision(meta)) })
    }

    fn update(&mut self, name: &ObjectName, before: Option<Summary>, after: Option<Summary>) {
        for (summary, sign) in [(before, -1), (after, 1)] {
            let Some(Summary { cidrs, revision }) = summary else { continue };
            for cidr in &cidrs {
                self.used.add(*cidr, sign);
            }
            let Some(revision) = revision else { continue };
            let nodes = self.by_families.entry(cidrs.into_iter().map(Family::of_network).collect()).or_default();
            if sign > 0 {
                nodes.insert((revision, name.name.clone()));
            } else {
                nodes.remove(&(revision, name.name.clone()));
            }
        }
    }
}

impl Allocations {
    /// The subnets of `range` with this prefix length that overlap no node's CIDR, lowest first.
    pub fn free(&self, range: IpNet, prefix: u8) -> impl Iterator<Item = IpNet> {
        let host_bits = range.max_prefix_len().checked_sub(prefix).filter(|_| prefix >= range.prefix_len());
        let size = host_bits.and_then(|bits| 1_u128.checked_shl(bits.into()));
        let starts = size.into_iter().flat_map(move |size| self.used.free(range.network(), range.broadcast(), size));
        starts.filter_map(move |start| IpNet::new(start, prefix).ok())
    }
}
