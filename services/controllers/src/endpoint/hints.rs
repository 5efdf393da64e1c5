//! The zones of endpoints, and their hints: which zones and nodes should send to them. Pure.

use std::{collections::BTreeMap, sync::Arc};

use api_client::{
    Aggregate, ObjectName,
    events::{NORMAL, WARNING},
};
use controller_runtime::Action;
use objects::{annotation, condition, label, resources::Amount};
use proto::{
    Kind,
    k8s::{
        core::v1::{Node, Service},
        discovery::v1::{Endpoint, EndpointHints, ForNode, ForZone},
    },
};

use super::backend::spec_of;

/// The first of these annotations that a Service has counts.
const TOPOLOGY_MODE: [&str; 2] = [annotation::TOPOLOGY_AWARE_HINTS, annotation::TOPOLOGY_MODE];
const CONTROL_PLANE: [&str; 2] = [label::CONTROL_PLANE_ROLE, label::MASTER_ROLE];
/// The most load that hints may put on an endpoint, as a multiple of its even share.
const LOAD_MAX: f64 = 1.2;

/// What the slices of one Service need to know of nodes.
#[derive(Clone, Debug, Default)]
pub struct Topology {
    /// By the name of a node with endpoints.
    pub zones: BTreeMap<String, String>,
    /// Each zone's part of the cluster's CPU; only for a Service that [`is_balanced`].
    pub shares: BTreeMap<String, f64>,
}

pub fn zone_of(node: &Node) -> Option<&String> {
    node.meta().labels.get(label::ZONE).filter(|zone| !zone.is_empty())
}

/// The allocatable millicores of a node whose pods count as clients; `None` for others.
pub fn cpu_of(node: &Node) -> Option<i64> {
    let is_worker = !CONTROL_PLANE.iter().any(|label| node.meta().labels.contains_key(*label));
    let status =
        node.status.as_ref().filter(|status| is_worker && condition::is_true(&status.conditions, condition::READY))?;
    Some(status.allocatable.get("cpu").and_then(Amount::of).map_or(0, |cpu| cpu.milli_value()))
}

/// Whether a Service asks for endpoints in proportion to the CPU of each zone (KEP-2433).
pub fn is_balanced(service: &Service) -> bool {
    let mode = TOPOLOGY_MODE.iter().find_map(|name| service.meta().annotations.get(*name));
    mode.is_some_and(|mode| mode == "Auto" || mode == "auto")
}

/// The zone of each node, and the CPU of each zone.
#[derive(Debug, Default, PartialEq)]
pub struct Zones {
    by_node: BTreeMap<Arc<str>, String>,
    millicores: BTreeMap<String, i128>,
    /// The number of nodes that count as clients but report no zone or no CPU.
    incomplete: i128,
}

impl Aggregate<Node> for Zones {
    type Summary = (Option<String>, Option<i64>);

    fn summarize(node: &Node) -> Option<Self::Summary> {
        Some((zone_of(node).cloned(), cpu_of(node)))
    }

    fn update(&mut self, name: &ObjectName, before: Option<Self::Summary>, after: Option<Self::Summary>) {
        self.by_node.remove(&name.name);
        if let Some((Some(zone), _)) = &after {
            self.by_node.insert(name.name.clone(), zone.clone());
        }
        for (summary, sign) in [(before, -1), (after, 1)] {
            match summary {
                Some((Some(zone), Some(cpu @ 1..))) => {
                    *self.millicores.entry(zone).or_default() += sign * i128::from(cpu)
                }
                Some((_, Some(_))) => self.incomplete += sign,
                _ => {}
            }
        }
        self.millicores.retain(|_, cpu| *cpu > 0);
    }
}

impl Zones {
    /// The topology for a Service with endpoints on these nodes.
    pub fn topology<'a>(&self, service: Option<&Service>, nodes: impl Iterator<Item = &'a str>) -> Topology {
        let zones = nodes.filter_map(|node| self.by_node.get(node).map(|zone| (node.to_owned(), zone.clone())));
        let shares = if service.is_some_and(is_balanced) { self.shares() } else { BTreeMap::new() };
        Topology { zones: zones.collect(), shares }
    }

    /// Each zone's part of the cluster's CPU; empty if a node does not tell its zone or CPU. Follows `TopologyCache.SetNodes`.
    fn shares(&self) -> BTreeMap<String, f64> {
        let total: i128 = self.millicores.values().sum();
        let zones = self.millicores.iter().filter(|_| self.incomplete == 0);
        zones.map(|(zone, cpu)| (zone.clone(), *cpu as f64 / total as f64)).collect()
    }
}

/// Gives the endpoints of one IP family their zones, and the ready ones their hints. Follows `ReconcileHints`.
pub fn add(service: &Service, topology: &Topology, mut endpoints: Vec<&mut Endpoint>) {
    for endpoint in &mut endpoints {
        endpoint.zone = endpoint.node_name.as_ref().and_then(|node| topology.zones.get(node)).cloned();
    }
    endpoints.retain(|endpoint| endpoint.conditions.is_some_and(|conditions| conditions.ready == Some(true)));
    if is_balanced(service) {
        let own: Option<Vec<String>> = endpoints.iter().map(|endpoint| endpoint.zone.clone()).collect();
        let served = own.and_then(|own| balance(own, &topology.shares)).unwrap_or_default();
        for (endpoint, zone) in endpoints.into_iter().zip(served) {
            endpoint.hints = hints(Some(zone), None);
        }
        return;
    }
    let prefers_node = match spec_of(service).traffic_distribution.as_deref() {
        Some("PreferSameNode") => true,
        Some("PreferSameZone" | "PreferClose") => false,
        _ => return,
    };
    for endpoint in endpoints {
        endpoint.hints = hints(endpoint.zone.clone(), endpoint.node_name.clone().filter(|_| prefers_node));
    }
}

/// The event that tells whether the topology mode has taken effect.
pub fn event(service: &Service, is_mode_changed: bool, had_hints: bool, has_hints: bool) -> Option<Action> {
    let disabled = |why: &str| {
        Action::event(service, WARNING, "TopologyAwareHintsDisabled", format!("Topology-aware routing is off: {why}"))
    };
    if !is_balanced(service) {
        return (is_mode_changed && had_hints).then(|| disabled("the topology mode is no longer Auto"));
    }
    if !is_mode_changed && had_hints == has_hints {
        return None;
    }
    Some(if has_hints {
        Action::event(service, NORMAL, "TopologyAwareHintsEnabled", "Topology-aware routing is on")
    } else {
        disabled(
            "it needs a zone label on every node, at least two zones, and enough ready endpoints for each zone's share of the CPU",
        )
    })
}

fn hints(zone: Option<String>, node: Option<String>) -> Option<EndpointHints> {
    (zone.is_some() || node.is_some()).then(|| EndpointHints {
        for_zones: zone.map(|name| ForZone { name }).into_iter().collect(),
        for_nodes: node.map(|name| ForNode { name }).into_iter().collect(),
    })
}

/// The zone that each endpoint serves, given its own: zones with too many lend to those with too few. `None` if there are too
/// few endpoints to keep the load of each within [`LOAD_MAX`]. Follows `TopologyCache.AddHints`.
fn balance(mut zones: Vec<String>, shares: &BTreeMap<String, f64>) -> Option<Vec<String>> {
    let count = zones.len() as f64;
    let minimum = |share: f64| (share * count * (1.0 / LOAD_MAX)).ceil();
    let needed: f64 = shares.values().copied().map(minimum).sum();
    if shares.len() < 2 || needed > count {
        return None;
    }
    let surplus = |(zone, share): (&String, &f64)| {
        let present = zones.iter().filter(|own| *own == zone).count() as f64;
        (zone.clone(), present - (share * count).max(minimum(*share)))
    };
    let mut surplus: Vec<(String, f64)> = shares.iter().map(surplus).collect();
    loop {
        surplus.sort_by(|one, other| one.1.total_cmp(&other.1));
        let [(poorest, lack), .., (richest, excess)] = surplus.as_mut_slice() else { return Some(zones) };
        // Less than this is a matter of rounding.
        if excess.min(-*lack) < 0.5 || excess.max(-*lack) < 1.0 {
            return Some(zones);
        }
        zones.iter_mut().find(|zone| **zone == *richest)?.clone_from(poorest);
        *excess -= 1.0;
        *lack += 1.0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{labels, named};

    #[test]
    fn deprecated_annotation_takes_precedence() {
        for (old, new, expected) in [("auto", "Disabled", true), ("Disabled", "Auto", false), ("AUTO", "Auto", false)] {
            let mut service: Service = named("web");
            service.meta_mut().annotations =
                labels(&[(annotation::TOPOLOGY_AWARE_HINTS, old), (annotation::TOPOLOGY_MODE, new)]);
            assert_eq!(is_balanced(&service), expected, "{old}");
        }
    }

    #[test]
    fn empty_label_is_no_zone() {
        let mut node: Node = named("n1");
        node.meta_mut().labels = labels(&[(label::ZONE, "")]);
        assert_eq!(zone_of(&node), None);
    }
}
