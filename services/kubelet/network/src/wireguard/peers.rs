//! Computes a node's WireGuard peers from the Node objects. Pure.
//!
//! A node behind NAT has no endpoint: it sends first, and its peers answer to where that came from. Two such nodes cannot
//! reach each other, so both send through the same third one. That relay can read and forge their traffic, so a node
//! must not be able to make itself the relay.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
    sync::Arc,
};

use base64::{Engine, prelude::BASE64_STANDARD};
use ipnet::IpNet;
use objects::{
    annotation, condition,
    ip_family::{Cidrs, Family},
    label,
};
use process_runtime::ports_and_paths;
use proto::{
    Kind,
    k8s::core::v1::{Node, NodeCondition},
};

use crate::routes::{address, is_behind_nat, pod_cidrs};

/// Linux forgets a UDP flow after 30 seconds at the earliest.
pub const KEEPALIVE_SECONDS: u16 = 25;

pub type PublicKey = [u8; 32];
pub type Peers = BTreeMap<PublicKey, Peer>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    pub endpoint: Option<SocketAddr>,
    /// Packets for these go to the peer, and it may send from no others.
    pub allowed_ips: Vec<IpNet>,
    /// 0: no keepalives.
    pub keepalive_seconds: u16,
}

/// The node that the peers are for.
#[derive(Clone, Debug)]
pub struct LocalNode {
    pub name: String,
    /// One of each IP family, the preferred one first.
    pub addresses: Vec<IpAddr>,
    pub cluster_cidr: Cidrs,
    pub is_behind_nat: bool,
}

/// The [`summary`] of each node, and what changed since the last [`Nodes::take_changes`].
#[derive(Default)]
pub struct Nodes {
    keys: BTreeMap<String, Option<PublicKey>>,
    by_key: BTreeMap<Option<PublicKey>, BTreeMap<String, Arc<Node>>>,
    changed: BTreeSet<Option<PublicKey>>,
}

impl Nodes {
    pub fn set(&mut self, name: String, node: Option<&Node>) {
        let old = self.keys.remove(&name).and_then(|key| {
            let mut nodes = self.by_key.remove(&key)?;
            let node = nodes.remove(&name);
            self.by_key.extend((!nodes.is_empty()).then_some((key, nodes)));
            Some((key, node?))
        });
        let new = node.map(|node| (public_key(node), Arc::new(summary(node))));
        if old != new {
            self.changed.extend(old.iter().chain(&new).map(|(key, _)| *key));
        }
        if let Some((key, node)) = new {
            self.keys.insert(name.clone(), key);
            self.by_key.entry(key).or_default().insert(name, node);
        }
    }

    pub fn mark_all(&mut self) {
        self.changed.extend(self.by_key.keys());
    }

    /// Returns the keys whose peers may have changed, and the peers that these keys should have.
    pub fn take_changes(&mut self, local: &LocalNode) -> (Vec<PublicKey>, Peers) {
        if !local.is_behind_nat {
            self.changed.remove(&None);
        } else if !self.changed.is_empty() {
            // Any node can affect the choice of the relay, or its networks.
            self.mark_all();
        }
        let keys = std::mem::take(&mut self.changed);
        let nodes: Vec<_> =
            keys.iter().filter_map(|key| self.by_key.get(key)).flat_map(BTreeMap::values).cloned().collect();
        (keys.into_iter().flatten().collect(), peers(&nodes, local))
    }
}

/// A node without a valid key is no peer, and its pods are not reached. Of nodes with the same key the oldest counts.
pub fn peers(nodes: &[Arc<Node>], local: &LocalNode) -> Peers {
    let mut keyed: Vec<(PublicKey, &Node)> =
        nodes.iter().filter_map(|node| Some((public_key(node)?, &**node))).collect();
    keyed.sort_by_key(|&(_, node)| {
        (node.meta().creation_timestamp.as_ref().map(|time| time.seconds), &node.meta().name)
    });
    let mut seen = BTreeSet::new();
    keyed.retain(|(key, node)| seen.insert(*key) && node.meta().name != local.name);
    let has_named_relays = nodes.iter().any(|node| relay_permission(node) == Some(true));
    let may_relay = |node: &Node| !is_behind_nat(node) && relay_permission(node).unwrap_or(!has_named_relays);
    let relay = keyed.iter().filter(|(_, node)| may_relay(node)).min_by_key(|(_, node)| !is_ready(node));

    let mut peers = Peers::new();
    for owner @ (_, node) in &keyed {
        let next_hop = if local.is_behind_nat && is_behind_nat(node) { relay } else { Some(owner) };
        let Some((key, next_hop)) = next_hop else { continue };
        let peer = peers.entry(*key).or_insert_with(|| Peer {
            endpoint: endpoint(next_hop, local),
            allowed_ips: Vec::new(),
            keepalive_seconds: if local.is_behind_nat { KEEPALIVE_SECONDS } else { 0 },
        });
        let networks = pod_cidrs(node).into_iter().flat_map(|cidrs| cidrs.iter());
        peer.allowed_ips.extend(networks.filter(|pods| local.cluster_cidr.iter().any(|all| all.contains(pods))));
    }
    peers
}

/// A copy of `node` with only the fields that [`peers`] reads. Status reports do not change it.
fn summary(node: &Node) -> Node {
    let pick = |map: &BTreeMap<String, String>, keys: &[&str]| -> BTreeMap<String, String> {
        keys.iter().filter_map(|key| Some(((*key).to_owned(), map.get(*key)?.clone()))).collect()
    };
    let mut summary = Node::default();
    let (meta, copy) = (node.meta(), summary.meta_mut());
    (copy.name, copy.creation_timestamp) = (meta.name.clone(), meta.creation_timestamp);
    copy.labels = pick(&meta.labels, &[label::BEHIND_NAT, label::WIREGUARD_RELAY]);
    copy.annotations = pick(&meta.annotations, &[annotation::WIREGUARD_KEY]);
    let networks = pod_cidrs(node).into_iter().flat_map(|cidrs| cidrs.iter());
    summary.spec.get_or_insert_default().pod_cidrs = networks.map(|network| network.to_string()).collect();
    let status = summary.status.get_or_insert_default();
    status.addresses.extend(node.status.iter().flat_map(|status| &status.addresses).cloned());
    if is_ready(node) {
        status.conditions = vec![NodeCondition {
            r#type: condition::READY.into(),
            status: condition::TRUE.into(),
            ..Default::default()
        }];
    }
    summary
}

fn relay_permission(node: &Node) -> Option<bool> {
    node.meta().labels.get(label::WIREGUARD_RELAY).map(|value| value == "true")
}

pub fn public_key(node: &Node) -> Option<PublicKey> {
    key_in(node, annotation::WIREGUARD_KEY)
}

pub fn key_in(node: &Node, annotation: &str) -> Option<PublicKey> {
    BASE64_STANDARD.decode(node.meta().annotations.get(annotation)?).ok()?.try_into().ok()
}

pub fn endpoint(node: &Node, local: &LocalNode) -> Option<SocketAddr> {
    let address = local.addresses.iter().find_map(|own| address(node, Family::of(*own)))?;
    // Packets for an address of pods would enter the interface again, without end.
    (!is_behind_nat(node) && !local.cluster_cidr.contains(address))
        .then(|| SocketAddr::new(address, ports_and_paths::WIREGUARD))
}

fn is_ready(node: &Node) -> bool {
    let mut conditions = node.status.iter().flat_map(|status| &status.conditions);
    conditions.any(|found| found.r#type == condition::READY && found.status == condition::TRUE)
}

#[cfg(test)]
mod tests {
    use proto::k8s::core::v1::{NodeAddress, NodeSpec, NodeStatus};

    use super::*;

    /// Also checks that summaries have all relevant fields.
    fn peers(nodes: &[Arc<Node>], local: &LocalNode) -> Peers {
        let summaries = Vec::from_iter(nodes.iter().map(|node| Arc::new(summary(node))));
        assert_eq!(super::peers(&summaries, local), super::peers(nodes, local));
        super::peers(&summaries, local)
    }

    /// Nodes from 3 on are behind NAT.
    fn node(number: u8) -> Node {
        let addresses = vec![NodeAddress { r#type: "InternalIP".into(), address: format!("10.0.0.{number}") }];
        let conditions = vec![NodeCondition { r#type: "Ready".into(), status: "True".into(), ..Default::default() }];
        let mut node = Node {
            spec: Some(NodeSpec { pod_cidr: format!("10.244.{number}.0/24"), ..NodeSpec::default() }),
            status: Some(NodeStatus { addresses, conditions, ..NodeStatus::default() }),
            ..Node::default()
        };
        node.meta_mut().name = format!("w{number}");
        node.meta_mut().labels.extend((number >= 3).then(|| (label::BEHIND_NAT.into(), "true".into())));
        with_key(node, BASE64_STANDARD.encode([number; 32]))
    }

    fn with_key(mut node: Node, key: String) -> Node {
        node.meta_mut().annotations.insert(annotation::WIREGUARD_KEY.into(), key);
        node
    }

    fn local(number: u8) -> LocalNode {
        LocalNode {
            name: format!("w{number}"),
            addresses: vec![[10, 0, 0, number].into()],
            cluster_cidr: "10.244.0.0/16".parse().unwrap(),
            is_behind_nat: number >= 3,
        }
    }

    #[test]
    fn changes_visit_only_their_keys_and_equal_a_recount() {
        for local in [1, 3].map(local) {
            let (mut nodes, mut all, mut installed, mut seed) =
                (Nodes::default(), BTreeMap::new(), Peers::new(), test_seeds::seed(1));
            for _ in 0..500 {
                seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                let [number, key, action, ..] = seed.to_be_bytes().map(|byte| byte % 8);
                let mut node = with_key(node(number), BASE64_STANDARD.encode([key; 32]));
                node.meta_mut().annotations.retain(|_, _| key > 0);
                node.meta_mut().labels.extend((action == 1).then(|| (label::WIREGUARD_RELAY.into(), "true".into())));
                nodes.set(format!("w{number}"), (action > 0).then_some(&node));
                all.insert(number, (action > 0).then(|| Arc::new(node)));
                let (keys, wanted) = nodes.take_changes(&local);
                assert!(local.is_behind_nat || keys.len().max(wanted.len()) <= 2);
                installed.retain(|key, _| !keys.contains(key));
                installed.extend(wanted);
                assert_eq!(installed, peers(&Vec::from_iter(all.values().flatten().cloned()), &local));
            }
        }
    }

    fn peers_of<const N: usize>(number: u8, nodes: [Node; N]) -> Vec<String> {
        let peers = peers(&nodes.map(Arc::new), &local(number)).into_values();
        peers.map(|peer| format!("{:?} {:?} {}", peer.endpoint, peer.allowed_ips, peer.keepalive_seconds)).collect()
    }

    #[test]
    fn nothing_is_sent_to_the_address_of_a_node_behind_nat() {
        assert_eq!(
            peers_of(1, [1, 2, 3].map(node)),
            ["Some(10.0.0.2:51845) [10.244.2.0/24] 0", "None [10.244.3.0/24] 0"]
        );
        assert!(peers_of(3, [3, 4].map(node)).is_empty());
    }

    #[test]
    fn nodes_behind_nat_meet_at_the_first_ready_node_and_keep_their_paths_open() {
        let mut nodes = [1, 2, 3, 4].map(node);
        assert_eq!(peers_of(3, nodes.clone())[0], "Some(10.0.0.1:51845) [10.244.1.0/24, 10.244.4.0/24] 25");
        nodes[0].status.as_mut().unwrap().conditions.clear();
        assert_eq!(
            peers_of(4, nodes),
            ["Some(10.0.0.1:51845) [10.244.1.0/24] 25", "Some(10.0.0.2:51845) [10.244.2.0/24, 10.244.3.0/24] 25"]
        );
    }

    #[test]
    fn invalid_and_copied_keys_and_foreign_networks_do_not_count() {
        let mut greedy = node(2);
        greedy.spec.as_mut().unwrap().pod_cidr = "0.0.0.0/0".into();
        let nodes = [greedy, with_key(node(3), BASE64_STANDARD.encode([2; 32])), with_key(node(4), "c2hvcnQ=".into())];
        assert_eq!(peers_of(1, nodes), ["Some(10.0.0.2:51845) [] 0"]);
    }

    #[test]
    fn an_address_of_pods_is_no_endpoint() {
        let mut looping = node(2);
        looping.status.as_mut().unwrap().addresses[0].address = "10.244.2.1".into();
        assert_eq!(peers_of(1, [looping]), ["None [10.244.2.0/24] 0"]);
    }

    /// Admission compares keys as text.
    #[test]
    fn fuzz_a_key_has_one_spelling() {
        fuzzing::fuzz(&[BASE64_STANDARD.encode([251; 32])], &["=", "\n", " ", "-", "_"], |bytes| {
            let text = String::from_utf8_lossy(bytes).into_owned();
            let Some(key) = public_key(&with_key(node(2), text.clone())) else { return false };
            assert_eq!(BASE64_STANDARD.encode(key), text);
            true
        });
    }

    #[test]
    fn only_permitted_nodes_relay() {
        let relay = |nodes| peers_of(3, nodes).iter().position(|peer| peer.contains("10.244.4.0"));
        let labeled = |index: usize, value: &str| {
            let mut nodes = [1, 2, 3, 4].map(node);
            nodes[index].meta_mut().labels.insert(label::WIREGUARD_RELAY.into(), value.into());
            nodes
        };
        assert_eq!([relay(labeled(0, "false")), relay(labeled(1, "true"))], [Some(1), Some(1)]);
        let mut without_key = labeled(1, "true");
        without_key[1].meta_mut().annotations.clear();
        assert_eq!(relay(without_key), None, "no other node replaces a named relay");
    }
}
