//! Which nodes may announce an address, and in which order. Pure: all nodes come to the same result.

use std::{collections::BTreeSet, net::IpAddr, sync::Arc};

use api_client::{Entry, Error};
use objects::{condition, meta::is_deleting};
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
    rules::{Condition, condition as condition_of},
};

/// Kubernetes' label of nodes that load balancers must not use.
const EXCLUDED_LABEL: &str = "node.kubernetes.io/exclude-from-external-load-balancers";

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
            is_ready: condition::is_true(conditions, "Ready"),
            is_excluded: meta.labels.contains_key(EXCLUDED_LABEL)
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

/// The nodes that may announce an address, best first. Each address has an order of its own, so that they spread over
/// the nodes, and a node that comes or goes moves only its own.
///
/// `endpoints` are the nodes with endpoints, where only those can serve the address. If no node is ready, the fault is
/// more likely the control plane's than that of all nodes.
pub fn candidates(address: IpAddr, nodes: &[Arc<NodeSummary>], endpoints: Option<&BTreeSet<String>>) -> Vec<String> {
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

/// The nodes that can serve a Service from outside; `None`: all.
pub fn endpoint_nodes(service: &Service, slices: &[Arc<EndpointSlice>]) -> Option<BTreeSet<String>> {
    let is_local = service.spec.as_ref().is_some_and(|spec| spec.external_traffic_policy == "Local");
    let in_condition = |wanted: Condition| -> BTreeSet<String> {
        let endpoints = slices.iter().flat_map(|slice| &slice.endpoints);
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
    use std::collections::BTreeMap;

    use proto::k8s::{
        core::v1::{NodeCondition, NodeStatus, ServiceSpec},
        discovery::v1::{Endpoint, EndpointConditions},
    };

    use super::*;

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
        excluded.meta_mut().labels.insert(EXCLUDED_LABEL.to_owned(), String::new());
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
