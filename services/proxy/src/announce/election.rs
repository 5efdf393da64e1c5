//! Which nodes may announce an address, and in which order. Pure: all nodes come to the same result.

use std::{
    cmp::Ordering,
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::Arc,
};

use api_client::{Entry, Error};
use objects::{condition, label, meta::is_deleting};
use proto::{
    Kind, Object,
    k8s::{
        core::v1::{Node, Service},
        discovery::v1::EndpointSlice,
        meta::v1::ObjectMeta,
    },
};
use sha2::{Digest, Sha256};

use crate::{
    health::AUTOSCALER_TAINT,
    rules::{Condition, condition as condition_of, reachable_endpoints},
};

/// What the election needs to know of a node. Each node watches all of them: whole ones would take much memory.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct NodeSummary {
    meta: ObjectMeta,
    is_ready: bool,
    /// Whether somebody wants no external traffic there, or the node is about to go.
    is_excluded: bool,
}

impl NodeSummary {
    pub fn of(node: &Node) -> Self {
        let meta = Kind::meta(node);
        let conditions = node.status.as_ref().map(|status| status.conditions.as_slice()).unwrap_or_default();
        let taints = node.spec.as_ref().map(|spec| spec.taints.as_slice()).unwrap_or_default();
        Self {
            meta: ObjectMeta { name: meta.name.clone(), ..ObjectMeta::default() },
            is_ready: condition::is_true(conditions, condition::READY),
            is_excluded: meta.labels.contains_key(label::EXCLUDE_FROM_EXTERNAL_LOAD_BALANCERS)
                || is_deleting(meta)
                || taints.iter().any(|taint| taint.key == AUTOSCALER_TAINT),
        }
    }
}

impl Entry for NodeSummary {
    fn read(object: &Object) -> Result<Self, Error> {
        Ok(Self::of(&object.decode_as()?))
    }

    fn meta(&self) -> &ObjectMeta {
        &self.meta
    }
}

/// One node's place among the candidates for an address. Each address has an order of its own, so that they spread over
/// the nodes, and a node that comes or goes moves only its own.
///
/// If no node is ready, the fault is more likely the control plane's than that of all nodes.
pub struct Standing {
    address: IpAddr,
    own: [u8; 32],
    /// The nodes with endpoints, if only those can serve the address.
    pub endpoints: Option<BTreeSet<String>>,
    /// The number of candidates before this node, at its place, and after it.
    ready: [usize; 3],
    unready: [usize; 3],
}

impl Standing {
    pub fn new(
        address: IpAddr,
        name: &str,
        endpoints: Option<BTreeSet<String>>,
        nodes: &BTreeMap<String, Arc<NodeSummary>>,
    ) -> Self {
        let candidates: Vec<_> = match &endpoints {
            Some(names) => names.iter().filter_map(|name| nodes.get(name)).collect(),
            None => nodes.values().collect(),
        };
        let mut standing = Self { address, own: position(address, name), endpoints, ready: [0; 3], unready: [0; 3] };
        for node in candidates {
            standing.replace(None, Some(node));
        }
        standing
    }

    /// Accounts for the change of one node.
    pub fn replace(&mut self, old: Option<&NodeSummary>, new: Option<&NodeSummary>) {
        for (node, step) in [(old, -1), (new, 1)] {
            let Some(NodeSummary { meta, is_ready, is_excluded: false }) = node else { continue };
            if self.endpoints.as_ref().is_none_or(|endpoints| endpoints.contains(&meta.name)) {
                let [before, own, after] = if *is_ready { &mut self.ready } else { &mut self.unready };
                let count = match position(self.address, &meta.name).cmp(&self.own) {
                    Ordering::Less => before,
                    Ordering::Equal => own,
                    Ordering::Greater => after,
                };
                *count = count.saturating_add_signed(step);
            }
        }
    }

    /// This node's rank if it is a candidate, and whether there are other candidates.
    pub fn rank(&self) -> (Option<usize>, bool) {
        let [before, own, after] = if self.ready == [0; 3] { self.unready } else { self.ready };
        ((own > 0).then_some(before), before + after > 0)
    }
}

fn position(address: IpAddr, node: &str) -> [u8; 32] {
    Sha256::digest(format!("{address} {node}")).into()
}

/// The nodes that can serve a Service from outside; `None`: all.
pub fn endpoint_nodes(service: &Service, slices: &[Arc<EndpointSlice>]) -> Option<BTreeSet<String>> {
    let is_local = service.spec.as_ref().is_some_and(|spec| spec.external_traffic_policy == "Local");
    let in_condition = |wanted: Condition| -> BTreeSet<String> {
        let endpoints = slices.iter().flat_map(|slice| reachable_endpoints(slice));
        let chosen = endpoints.filter(|endpoint| condition_of(endpoint) == Some(wanted));
        chosen.filter_map(|endpoint| endpoint.node_name.clone()).collect()
    };
    is_local.then(|| {
        let ready = in_condition(Condition::Ready);
        if ready.is_empty() { in_condition(Condition::Terminating) } else { ready }
    })
}

#[cfg(test)]
mod tests {
    use proto::k8s::{
        core::v1::{NodeCondition, NodeStatus, ServiceSpec},
        discovery::v1::{Endpoint, EndpointConditions},
    };

    use super::*;

    /// The reference: all candidates, best first.
    fn candidates(address: IpAddr, nodes: &[Arc<NodeSummary>], endpoints: Option<&BTreeSet<String>>) -> Vec<String> {
        let may_serve = |node: &&Arc<NodeSummary>| {
            !node.is_excluded && endpoints.is_none_or(|endpoints| endpoints.contains(&node.meta.name))
        };
        let mut candidates: Vec<_> = nodes.iter().filter(may_serve).collect();
        if candidates.iter().any(|node| node.is_ready) {
            candidates.retain(|node| node.is_ready);
        }
        let mut names: Vec<String> = candidates.into_iter().map(|node| node.meta.name.clone()).collect();
        names.sort_by_cached_key(|name| {
            let digest: [u8; 32] = Sha256::digest(format!("{address} {name}")).into();
            (digest, name.clone())
        });
        names
    }

    #[test]
    fn standing_follows_random_changes_of_nodes() {
        use rand::{RngExt, SeedableRng};

        let (mut random, address) =
            (rand::rngs::StdRng::seed_from_u64(test_seeds::seed(1)), IpAddr::from([192, 0, 2, 1]));
        for (own, endpoints) in [("n0", None), ("n1", None), ("n2", Some(["n1", "n2"].map(String::from).into()))] {
            let mut nodes = BTreeMap::<String, Arc<NodeSummary>>::new();
            let mut standing = Standing::new(address, own, endpoints, &nodes);
            for _ in 0..200 {
                let name = format!("n{}", random.random_range(0..4));
                let new = NodeSummary {
                    is_excluded: random.random_ratio(1, 5),
                    ..NodeSummary::of(&node(&name, random.random()))
                };
                let new = random.random_ratio(4, 5).then(|| Arc::new(new));
                standing.replace(nodes.remove(&name).as_deref(), new.as_deref());
                nodes.extend(new.map(|new| (name, new)));
                let ranked = candidates(address, &Vec::from_iter(nodes.values().cloned()), standing.endpoints.as_ref());
                let expected = (ranked.iter().position(|name| name == own), ranked.iter().any(|name| name != own));
                assert_eq!(standing.rank(), expected);
                assert_eq!(Standing::new(address, own, standing.endpoints.clone(), &nodes).rank(), expected);
            }
        }
    }

    fn node(name: &str, is_ready: bool) -> Node {
        let condition = NodeCondition {
            r#type: "Ready".to_owned(),
            status: if is_ready { "True" } else { "Unknown" }.to_owned(),
            ..NodeCondition::default()
        };
        let mut node = Node {
            status: Some(NodeStatus { conditions: vec![condition], ..NodeStatus::default() }),
            ..Node::default()
        };
        node.meta_mut().name = name.to_owned();
        node
    }

    fn summaries(nodes: impl IntoIterator<Item = Node>) -> Vec<Arc<NodeSummary>> {
        nodes.into_iter().map(|node| Arc::new(NodeSummary::of(&node))).collect()
    }

    fn sorted(mut names: Vec<String>) -> Vec<String> {
        names.sort();
        names
    }

    #[test]
    fn ready_nodes_are_candidates_unless_they_are_excluded() {
        let address = [192, 0, 2, 7].into();
        let mut excluded = node("excluded", true);
        excluded.meta_mut().labels.insert(label::EXCLUDE_FROM_EXTERNAL_LOAD_BALANCERS.to_owned(), String::new());
        let nodes = summaries([node("a", true), node("b", true), node("lost", false), excluded.clone()]);
        assert_eq!(sorted(candidates(address, &nodes, None)), ["a", "b"]);
        assert_eq!(candidates(address, &nodes, Some(&["b".to_owned(), "excluded".to_owned()].into())), ["b"]);
        assert!(candidates(address, &nodes, Some(&BTreeSet::new())).is_empty());
        // The API has lost touch with all of them.
        let lost = summaries([node("a", false), node("b", false), excluded]);
        assert_eq!(sorted(candidates(address, &lost, None)), ["a", "b"]);
    }

    #[test]
    fn addresses_spread_over_the_nodes_and_move_only_from_one_that_goes() {
        let names = ["a", "b", "c", "d", "e"];
        let all = summaries(names.map(|name| node(name, true)));
        let holder = |nodes: &[Arc<NodeSummary>], last| candidates([192, 0, 2, last].into(), nodes, None)[0].clone();
        let mut counts = BTreeMap::<String, usize>::new();
        (0..=255).for_each(|last| *counts.entry(holder(&all, last)).or_default() += 1);
        assert!(counts.len() == 5 && counts.values().all(|count| (25..80).contains(count)), "{counts:?}");
        for last in 0..=255 {
            let before = holder(&all, last);
            assert!(before == "e" || holder(&all[..4], last) == before);
        }
    }

    #[test]
    fn with_a_local_policy_only_nodes_with_endpoints_can_serve() {
        let endpoint = |node: &str, ready: bool| Endpoint {
            conditions: Some(EndpointConditions { ready: Some(ready), serving: Some(true), terminating: Some(!ready) }),
            node_name: Some(node.to_owned()),
            ..Endpoint::default()
        };
        let of_policy = |policy: &str| Service {
            spec: Some(ServiceSpec { external_traffic_policy: policy.to_owned(), ..ServiceSpec::default() }),
            ..Service::default()
        };
        let serving = |policy: &str, endpoints: Vec<Endpoint>| {
            let slice = Arc::new(EndpointSlice { endpoints, ..EndpointSlice::default() });
            endpoint_nodes(&of_policy(policy), &[slice]).map(|nodes| nodes.into_iter().collect::<Vec<_>>().join(" "))
        };
        let both = || vec![endpoint("a", true), endpoint("b", false)];
        assert_eq!(serving("Cluster", both()), None);
        assert_eq!(serving("Local", both()).as_deref(), Some("a"));
        assert_eq!(serving("Local", vec![endpoint("b", false)]).as_deref(), Some("b"), "it serves until it has ended");
    }
}
