//! Preferred topology spread: prefers domains with fewer matching pods.
//!
//! Pods without constraints are spread by those of their profile: by default over hosts and zones, from the other pods of
//! their Services and of the workload that replicates them.

use std::{collections::BTreeSet, sync::Arc};

use objects::label;

use super::ScoreState;
use crate::{
    cache::{ClusterCache, DomainCounts, NodeInfo, Topology},
    filter::topology_spread::includes,
    profile::DefaultSpread,
    requirements::{PodInfo, PodRequirements},
    spread::{Spread, SpreadConstraint},
};

/// The constraints of a pod, with the number of matching pods in each domain.
#[derive(Clone, Debug, Default)]
pub struct PreferredSpread {
    constraints: Vec<ConstraintCounts>,
    /// Whether nodes without one of the labels get the lowest score.
    needs_labels: bool,
}

#[derive(Clone, Debug)]
struct ConstraintCounts {
    constraint: Arc<SpreadConstraint>,
    pods: DomainCounts,
    /// Whether a node's pods count, by position; all do if there is none.
    is_counted: Option<Arc<[bool]>>,
}

impl PreferredSpread {
    pub fn of(cache: &ClusterCache, pod: &PodRequirements) -> Self {
        let defaults;
        let (constraints, needs_labels) = if pod.spread.is_empty() {
            defaults = Spread::default_for(cache, pod).preferred;
            (&defaults, pod.profile.default_spread != DefaultSpread::System)
        } else {
            (&pod.spread.preferred, true)
        };
        let topologies: Vec<_> =
            constraints.iter().map(|constraint| cache.topology(&constraint.topology_key)).collect();
        let has_labels =
            |node: &NodeInfo| !needs_labels || topologies.iter().all(|topology| topology.domain(node.at).is_some());
        let counts = |(constraint, topology): (&Arc<SpreadConstraint>, &Arc<Topology>)| {
            // Pods of one host count whatever the pod may use.
            let is_host = constraint.topology_key == label::HOSTNAME;
            let is_counted = |node: &NodeInfo| has_labels(node) && includes(constraint, pod, node);
            let is_counted = (!is_host).then(|| cache.nodes().iter().map(is_counted).collect());
            ConstraintCounts::of(cache, pod, constraint.clone(), topology.clone(), is_counted)
        };
        Self { constraints: constraints.iter().zip(&topologies).map(counts).collect(), needs_labels }
    }

    pub fn is_empty(&self) -> bool {
        self.constraints.is_empty()
    }

    /// Adds another pod to a node; removes it if `by` is -1.
    pub fn update(&mut self, pod: &PodRequirements, other: &PodInfo, at: usize, by: i64) {
        if other.namespace != pod.namespace {
            return;
        }
        for counts in &mut self.constraints {
            if counts.is_counted(at) && counts.constraint.counts(other, other.is_terminating) {
                counts.pods.add(at, by);
            }
        }
    }

    /// Kubernetes' factors that keep topologies of few domains from outweighing those of many.
    pub fn weights(&self, nodes: &[&NodeInfo]) -> Vec<f64> {
        let is_scored = |node: &&&NodeInfo| {
            !self.needs_labels || self.constraints.iter().all(|counts| counts.pods.domain(node.at).is_some())
        };
        let weight = |counts: &ConstraintCounts| {
            let scored = nodes.iter().filter(is_scored);
            let domains = match counts.constraint.topology_key.as_str() {
                label::HOSTNAME => scored.count(),
                _ => scored.filter_map(|node| counts.pods.domain(node.at)).collect::<BTreeSet<_>>().len(),
            };
            (domains as f64 + 2.0).ln()
        };
        self.constraints.iter().map(weight).collect()
    }
}

impl ConstraintCounts {
    fn of(
        cache: &ClusterCache,
        pod: &PodRequirements,
        constraint: Arc<SpreadConstraint>,
        topology: Arc<Topology>,
        is_counted: Option<Arc<[bool]>>,
    ) -> Self {
        let mut counts = Self { constraint, pods: DomainCounts::new(topology), is_counted };
        for (alike, nodes) in cache.pods_of(&pod.namespace) {
            if counts.constraint.counts(&alike.template, alike.is_terminating) {
                for (at, amount) in nodes {
                    if counts.is_counted(*at) {
                        counts.pods.add(*at, *amount);
                    }
                }
            }
        }
        counts
    }

    fn is_counted(&self, at: usize) -> bool {
        self.is_counted.as_ref().is_none_or(|nodes| nodes.get(at).copied().unwrap_or_default())
    }
}

/// How crowded the node's domains are; negative if the node lacks a label that it needs.
pub fn crowding(state: &ScoreState, node: &NodeInfo) -> i64 {
    let spread = &state.counts.spread;
    let mut sum = 0.0;
    for (counts, weight) in spread.constraints.iter().zip(&state.spread_weights) {
        match counts.pods.get(node.at) {
            Some(pods) => sum += pods as f64 * weight + (counts.constraint.max_skew - 1) as f64,
            None if spread.needs_labels => return -1,
            None => {}
        }
    }
    sum.round() as i64
}
