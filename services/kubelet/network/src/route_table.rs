//! The routes of one IP family. A change of one node touches only that node's routes. Pure.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    net::IpAddr,
    sync::Arc,
    time::Instant,
};

use ipnet::IpNet;
use proto::{Kind, k8s::core::v1::Node};

use crate::{
    fallback::{Fallback, direct_address, tunnel_address},
    routes::{self, Changes, LocalNode, NextHop, Routes},
};

pub struct RouteTable {
    local: LocalNode,
    /// A node behind NAT has no routes.
    is_behind_nat: bool,
    cidrs: HashMap<String, IpNet>,
    /// By pod CIDR and node name: the next hop, and whether it is probed. Among nodes with one CIDR, the last name wins.
    nodes: BTreeMap<(IpNet, String), (NextHop, bool)>,
    installed: Routes,
    /// The number of installed routes to each tunnel peer.
    tunnel_peers: BTreeMap<IpAddr, usize>,
    outdated: BTreeSet<IpNet>,
}

impl RouteTable {
    pub fn new(local: LocalNode, nodes: &[Arc<Node>], installed: Routes, fallback: &Fallback) -> Self {
        let mut table = Self {
            local,
            is_behind_nat: false,
            cidrs: HashMap::new(),
            nodes: BTreeMap::new(),
            outdated: installed.keys().copied().chain(fallback.cidrs()).collect(),
            installed,
            tunnel_peers: BTreeMap::new(),
        };
        for peer in table.installed.values().copied().filter_map(tunnel_peer) {
            *table.tunnel_peers.entry(peer).or_default() += 1;
        }
        for node in nodes {
            table.set_node(&node.meta().name, Some(node));
        }
        table
    }

    pub fn has_tunnel(&self) -> bool {
        !self.tunnel_peers.is_empty()
    }

    pub fn installed(&self) -> &Routes {
        &self.installed
    }

    /// Must be called when the path to these pods has changed.
    pub fn invalidate(&mut self, pods: IpNet) {
        self.outdated.insert(pods);
    }

    pub fn set_node(&mut self, name: &str, node: Option<&Node>) {
        if name == self.local.name && node.is_some_and(routes::is_behind_nat) != self.is_behind_nat {
            self.is_behind_nat = !self.is_behind_nat;
            self.outdated.extend(self.cidrs.values());
        }
        if let Some((name, pods)) = self.cidrs.remove_entry(name) {
            self.nodes.remove(&(pods, name));
            self.outdated.insert(pods);
        }
        if let Some(node) = node
            && let Some((pods, next_hop)) = routes::route(node, &self.local)
        {
            self.cidrs.insert(name.to_owned(), pods);
            self.nodes.insert((pods, name.to_owned()), (next_hop, routes::is_probed(node)));
            self.outdated.insert(pods);
        }
    }

    /// Returns what the kernel must change, and counts it as installed.
    pub fn take_changes(&mut self, fallback: &mut Fallback, now: Instant) -> Changes {
        let (mut destinations, mut wanted) = (BTreeSet::new(), Routes::new());
        for pods in std::mem::take(&mut self.outdated) {
            let nodes = self.nodes.range((pods, String::new())..).take_while(|((cidr, _), _)| *cidr == pods);
            let planned = nodes.last().map(|(_, planned)| *planned).filter(|_| !self.is_behind_nat);
            wanted.extend(fallback.routes(pods, planned, &self.installed, now));
            destinations.extend([pods, direct_address(pods).into(), tunnel_address(pods).into()]);
        }
        let (mut changes, mut released) = (Changes::default(), Vec::new());
        for to in destinations {
            let (old, new) = (self.installed.remove(&to), wanted.get(&to).copied());
            self.installed.extend(new.map(|next_hop| (to, next_hop)));
            match new {
                _ if old == new => continue,
                Some(next_hop) => changes.set.extend([(to, next_hop)]),
                None => changes.removed.push(to),
            }
            released.extend(old.and_then(tunnel_peer));
            if let Some(peer) = new.and_then(tunnel_peer) {
                let count = self.tunnel_peers.entry(peer).or_default();
                changes.peers_added.extend((*count == 0).then_some(peer));
                *count += 1;
            }
        }
        for peer in released {
            match self.tunnel_peers.remove(&peer) {
                Some(count @ 2..) => self.tunnel_peers.extend([(peer, count - 1)]),
                _ => changes.peers_removed.extend([peer]),
            }
        }
        changes
    }
}

fn tunnel_peer(next_hop: NextHop) -> Option<IpAddr> {
    if let NextHop::Tunnel(peer) = next_hop { Some(peer) } else { None }
}

#[cfg(test)]
mod tests {
    use objects::{annotation, ip_family::Family, label};
    use proto::k8s::core::v1::{NodeAddress, NodeSpec, NodeStatus};
    use rand::{RngExt, SeedableRng, rngs::StdRng};

    use super::*;
    use crate::fallback::{Answers, Peer};

    fn routes(nodes: &[Arc<Node>], local: &LocalNode) -> Routes {
        let mut fallback = Fallback::default();
        RouteTable::new(local.clone(), nodes, Routes::new(), &fallback).take_changes(&mut fallback, Instant::now()).set
    }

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
    fn random_changes_leave_the_kernel_with_the_routes_of_a_full_computation() {
        let (mut random, now, mut fallback) =
            (StdRng::seed_from_u64(test_seeds::seed(1)), Instant::now(), Fallback::default());
        let mut table = RouteTable::new(local(), &[], Routes::new(), &fallback);
        let (mut nodes, mut kernel, mut peers) = (BTreeMap::new(), Routes::new(), BTreeSet::new());
        for _ in 0..2000 {
            let name = ["a", "b", "c", "d", "e"][random.random_range(0..5)];
            let address = format!("10.0.{}.{}", random.random_range(0..2), random.random_range(2..4));
            let mut new = node(name, &address, &format!("10.244.{}.0/24", random.random_range(0..4)));
            if random.random_ratio(1, 8) {
                Arc::make_mut(&mut new).meta_mut().labels.insert(label::BEHIND_NAT.into(), "true".into());
            }
            let new = random.random_ratio(4, 5).then_some(new);
            table.set_node(name, new.as_deref());
            nodes.insert(name, new);
            for pods in Vec::from_iter(fallback.cidrs()) {
                let answers = Answers { node: true, direct: random.random_ratio(1, 5), tunnel: random.random() };
                if fallback.record(Peer { pods, address: [10, 0, 0, 2].into() }, answers, now).is_some() {
                    table.invalidate(pods);
                }
            }

            let changes = table.take_changes(&mut fallback, now);
            assert!(changes.set.into_iter().all(|(to, next_hop)| kernel.insert(to, next_hop) != Some(next_hop)));
            assert!(changes.removed.iter().all(|to| kernel.remove(to).is_some()));
            assert!(changes.peers_added.into_iter().all(|peer| peers.insert(peer)));
            assert!(changes.peers_removed.iter().all(|peer| peers.remove(peer)));
            assert_eq!(peers, BTreeSet::from_iter(kernel.values().copied().filter_map(tunnel_peer)));
            assert_eq!(
                routes::pod_mtu(table.has_tunnel(), 1500, Family::IPv4),
                if peers.is_empty() { 1500 } else { 1450 }
            );
            let all = Vec::from_iter(nodes.values().flatten().cloned());
            let mut full = RouteTable::new(local(), &all, kernel.clone(), &fallback);
            assert_eq!(full.take_changes(&mut fallback, now), Changes::default());
        }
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
