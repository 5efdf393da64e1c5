//! Computes the routes to the pods of other nodes, for one IP family. Pure.
//!
//! A node in the same subnet is the next hop itself, and packets are sent unencapsulated. Routers between subnets do
//! not know pod addresses, so packets to other nodes are encapsulated in VXLAN. With `always_tunnel` all of them are.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::Arc,
};

use ipnet::IpNet;
use objects::{
    annotation, condition,
    ip_family::{Cidrs, Family},
    label,
};
use proto::{Kind, k8s::core::v1::Node};

/// Bytes that VXLAN adds to a packet: the Ethernet, IP, UDP and VXLAN headers.
pub fn vxlan_overhead(family: Family) -> u32 {
    match family {
        Family::IPv4 => 50,
        Family::IPv6 => 70,
    }
}

/// The kernel disables IPv6 on an interface with a smaller MTU (RFC 8200, section 5).
pub const IPV6_MTU_MIN: u32 = 1280;

/// The MTU for an interface whose packets must fit `path_mtu`.
pub fn interface_mtu(path_mtu: u32, has_ipv6: bool) -> u32 {
    if has_ipv6 { path_mtu.max(IPV6_MTU_MIN) } else { path_mtu }
}

/// The node that the routes are for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalNode {
    pub name: String,
    pub address: IpAddr,
    /// Nodes in this subnet are reached without a router.
    pub subnet: IpNet,
    /// The pod CIDR of the whole cluster, which has the family. Other destinations get no route.
    pub cluster_cidr: IpNet,
    /// Use the tunnel in the local subnet, too.
    pub always_tunnel: bool,
}

impl LocalNode {
    pub fn family(&self) -> Family {
        Family::of_network(self.cluster_cidr)
    }
}

/// How packets reach a node's pods. Both variants hold the node's address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NextHop {
    /// The node is the next hop.
    Direct(IpAddr),
    /// The node is the other end of the VXLAN tunnel.
    Tunnel(IpAddr),
}

/// Next hops by pod CIDR.
pub type Routes = BTreeMap<IpNet, NextHop>;

/// The routes that the `local` node needs.
///
/// A node keeps its route as long as its Node object exists, also while it is not ready: its pods may still run.
/// There are none from or to a node behind NAT, and none to a node that expects WireGuard.
pub fn routes(nodes: &[Arc<Node>], local: &LocalNode) -> Routes {
    if nodes.iter().any(|node| node.meta().name == local.name && is_behind_nat(node)) {
        return Routes::new();
    }
    let others = nodes.iter().filter(|node| node.meta().name != local.name);
    let others =
        others.filter(|node| !is_behind_nat(node) && !node.meta().annotations.contains_key(annotation::WIREGUARD_KEY));
    let family = local.family();
    let found = others.filter_map(|node| Some((pod_cidrs(node)?.of(family)?, address(node, family)?)));
    // Hollow nodes have the address of the machine they run on.
    let remote = found.filter(|(cidr, address)| local.cluster_cidr.contains(cidr) && *address != local.address);
    let next_hop = |address: IpAddr| match local.subnet.contains(&address) && !local.always_tunnel {
        true => NextHop::Direct(address),
        false => NextHop::Tunnel(address),
    };
    remote.map(|(cidr, address)| (cidr, next_hop(address))).collect()
}

/// The pod CIDRs of the nodes that are expected to answer probes: ready nodes with Forestay's kubelet.
pub(super) fn probed(nodes: &[Arc<Node>], family: Family) -> BTreeSet<IpNet> {
    let is_ready = |node: &Node| {
        node.status.as_ref().is_some_and(|status| condition::is_true(&status.conditions, condition::READY))
    };
    let ready = nodes.iter().filter(|node| is_ready(node) && !objects::node::has_stock_kubelet(node));
    ready.filter_map(|node| pod_cidrs(node)?.of(family)).collect()
}

/// The node's pod CIDR, if it has been assigned.
pub fn pod_cidrs(node: &Node) -> Option<Cidrs> {
    let spec = node.spec.as_ref()?;
    Cidrs::of_texts(if spec.pod_cidrs.is_empty() { std::slice::from_ref(&spec.pod_cidr) } else { &spec.pod_cidrs })
}

/// Whether a node accepts no connections. Its address means nothing outside its own network.
pub(super) fn is_behind_nat(node: &Node) -> bool {
    node.meta().labels.contains_key(label::BEHIND_NAT)
}

pub(super) fn address(node: &Node, family: Family) -> Option<IpAddr> {
    let internal = node.status.as_ref()?.addresses.iter().filter(|address| address.r#type == "InternalIP");
    let mut usable = internal.filter_map(|address| address.address.parse::<IpAddr>().ok());
    usable.find(|address| Family::of(*address) == family && !address.is_loopback() && !address.is_unspecified())
}

/// The largest MTU with which pods reach all other pods without fragmentation. `uplink` is the node's own MTU.
pub fn pod_mtu(routes: &Routes, uplink: u32, family: Family) -> u32 {
    let has_tunnel = routes.values().any(|next_hop| matches!(next_hop, NextHop::Tunnel(_)));
    if has_tunnel { uplink.saturating_sub(vxlan_overhead(family)) } else { uplink }
}

/// The changes between two sets of routes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Changes {
    pub removed: Vec<IpNet>,
    /// New and changed routes.
    pub set: Routes,
    /// Tunnel peers to add before their routes ...
    pub peers_added: BTreeSet<IpAddr>,
    /// ... and to remove after them.
    pub peers_removed: BTreeSet<IpAddr>,
}

pub fn diff(old: &Routes, new: &Routes) -> Changes {
    let peers = |routes: &Routes| -> BTreeSet<IpAddr> {
        let peers = routes
            .values()
            .filter_map(|next_hop| if let NextHop::Tunnel(peer) = next_hop { Some(*peer) } else { None });
        peers.collect()
    };
    let (before, after) = (peers(old), peers(new));
    Changes {
        removed: old.keys().filter(|cidr| !new.contains_key(cidr)).copied().collect(),
        set: new
            .iter()
            .filter(|(cidr, next_hop)| old.get(cidr) != Some(next_hop))
            .map(|(cidr, next_hop)| (*cidr, *next_hop))
            .collect(),
        peers_added: after.difference(&before).copied().collect(),
        peers_removed: before.difference(&after).copied().collect(),
    }
}

#[cfg(test)]
mod tests {
    use proto::k8s::core::v1::{NodeAddress, NodeSpec, NodeStatus};

    use super::*;

    fn node(name: &str, address: &str, cidr: &str) -> Arc<Node> {
        let address = NodeAddress { r#type: "InternalIP".into(), address: address.into() };
        let mut node = Node {
            spec: Some(NodeSpec { pod_cidr: cidr.into(), ..NodeSpec::default() }),
            status: Some(NodeStatus { addresses: vec![address], ..NodeStatus::default() }),
            ..Node::default()
        };
        node.meta_mut().name = name.into();
        Arc::new(node)
    }

    fn local() -> LocalNode {
        LocalNode {
            name: "a".into(),
            address: [10, 0, 0, 1].into(),
            subnet: "10.0.0.0/24".parse().unwrap(),
            cluster_cidr: "10.244.0.0/16".parse().unwrap(),
            always_tunnel: false,
        }
    }

    fn of(nodes: &[Arc<Node>]) -> Vec<String> {
        routes(nodes, &local()).into_iter().map(|(cidr, next_hop)| format!("{cidr} {next_hop:?}")).collect()
    }

    #[test]
    fn nodes_in_the_subnet_are_next_hops_and_others_need_the_tunnel() {
        let nodes = [
            node("a", "10.0.0.1", "10.244.0.0/24"),
            node("b", "10.0.0.2", "10.244.1.0/24"),
            node("c", "10.0.1.3", "10.244.2.0/24"),
        ];
        assert_eq!(of(&nodes), ["10.244.1.0/24 Direct(10.0.0.2)", "10.244.2.0/24 Tunnel(10.0.1.3)"]);
    }

    #[test]
    fn always_tunnel_applies_within_the_subnet() {
        let always = LocalNode { always_tunnel: true, ..local() };
        let routes = routes(&[node("b", "10.0.0.2", "10.244.1.0/24")], &always);
        assert_eq!(routes.values().collect::<Vec<_>>(), [&NextHop::Tunnel([10, 0, 0, 2].into())]);
    }

    #[test]
    fn unreachable_nodes_get_no_route() {
        let nodes = [
            node("without-cidr", "10.0.0.2", ""),
            node("without-address", "", "10.244.1.0/24"),
            node("on-loopback", "127.0.0.1", "10.244.2.0/24"),
            node("on-this-machine", "10.0.0.1", "10.244.3.0/24"),
            node("greedy", "10.0.0.3", "0.0.0.0/0"),
        ];
        assert!(of(&nodes).is_empty(), "{:?}", of(&nodes));
    }

    #[test]
    fn nothing_unencrypted_crosses_nat_or_goes_to_a_node_with_wireguard() {
        let other = node("b", "10.0.0.2", "10.244.1.0/24");
        let (mut hidden, mut encrypted) = (Node::clone(&other), Node::clone(&other));
        hidden.meta_mut().labels.insert(label::BEHIND_NAT.into(), "true".into());
        encrypted.meta_mut().annotations.insert(annotation::WIREGUARD_KEY.into(), String::new());
        assert!(of(&[hidden.clone().into(), encrypted.into()]).is_empty());
        hidden.meta_mut().name = "a".into();
        assert!(of(&[hidden.into(), other]).is_empty());
    }

    #[test]
    fn only_what_differs_is_changed() {
        let set = |next_hops: &[(&str, NextHop)]| -> Routes {
            next_hops.iter().map(|(to, next_hop)| (to.parse().unwrap(), *next_hop)).collect()
        };
        let (near, remote) = ([10, 0, 0, 2].into(), [10, 0, 1, 3].into());
        let old = set(&[("10.244.1.0/24", NextHop::Direct(near)), ("10.244.2.0/24", NextHop::Direct(remote))]);
        assert_eq!(diff(&old, &old), Changes::default());
        let new = set(&[("10.244.2.0/24", NextHop::Tunnel(remote))]);
        let there = diff(&old, &new);
        assert_eq!(
            (there.removed.len(), &there.set, &there.peers_added, there.peers_removed.len()),
            (1, &new, &[remote].into(), 0)
        );
        let back = diff(&new, &old);
        assert_eq!(
            (back.removed.len(), &back.set, back.peers_added.len(), &back.peers_removed),
            (0, &old, 0, &[remote].into())
        );
    }

    #[test]
    fn the_pod_mtu_allows_for_the_tunnel() {
        let routes = |nodes: &[Arc<Node>]| routes(nodes, &local());
        let mtu = |routes: &Routes| pod_mtu(routes, 1500, Family::IPv4);
        assert_eq!(mtu(&routes(&[node("b", "10.0.0.2", "10.244.1.0/24")])), 1500);
        assert_eq!(mtu(&routes(&[node("c", "10.0.1.3", "10.244.2.0/24")])), 1450);
    }

    #[test]
    fn each_family_has_routes_of_its_own() {
        let mut both = Node::clone(&node("b", "10.0.0.2", "10.244.1.0/24"));
        both.spec.as_mut().unwrap().pod_cidrs = vec!["10.244.1.0/24".into(), "fd00:244:1::/64".into()];
        let second = NodeAddress { r#type: "InternalIP".into(), address: "fd00:10::2".into() };
        both.status.as_mut().unwrap().addresses.push(second);
        let (nodes, ipv4) = ([Arc::new(both)], local());
        let ipv6 = LocalNode {
            address: "fd00:10::1".parse().unwrap(),
            subnet: "fd00:10::/64".parse().unwrap(),
            cluster_cidr: "fd00:244::/32".parse().unwrap(),
            ..local()
        };
        let of = |local| routes(&nodes, local).into_iter().map(|(to, next_hop)| format!("{to} {next_hop:?}"));
        assert_eq!(of(&ipv4).collect::<Vec<_>>(), ["10.244.1.0/24 Direct(10.0.0.2)"]);
        assert_eq!(of(&ipv6).collect::<Vec<_>>(), ["fd00:244:1::/64 Direct(fd00:10::2)"]);
    }
}
