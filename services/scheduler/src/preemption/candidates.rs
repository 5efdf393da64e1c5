//! [`Candidates`]: the nodes on which evictions would let a pod fit, with the victims there.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use super::{Budget, NO_VICTIMS, budget};
use crate::{
    cache::{ClusterCache, NodeInfo},
    cycle_state::CycleState,
    filter::{self, Reason, Refusals},
    plugin::Plugin,
    requirements::{PodInfo, PodRequirements},
};

/// What evictions would do on each node for the pods of a template.
///
/// Where only rules decide that look at one node, this serves the next pods, too: it holds until something about that node
/// changes.
#[derive(Clone, Debug, Default)]
pub struct Candidates {
    /// By the node's position.
    found: HashMap<usize, Candidate>,
    /// Nodes on which evictions do not help.
    refusals: Refusals,
    /// The budgets that were respected.
    budgets: Arc<[Budget]>,
    is_kept: bool,
}

impl Candidates {
    /// Forgets what does not hold for the next pod.
    pub(super) fn begin(&mut self, state: &CycleState, budgets: &Arc<[Budget]>) {
        let is_kept = state.rules.look_at_one_node();
        if !(is_kept && self.is_kept && Arc::ptr_eq(&self.budgets, budgets)) {
            *self = Self { budgets: budgets.clone(), is_kept, ..Self::default() };
        }
    }

    /// The node, its pods or those nominated to it have changed.
    pub fn forget(&mut self, node: usize) {
        self.found.remove(&node);
        self.refusals.forget(node);
    }

    /// The damage of the evictions on a node; `None` if they do not help.
    pub(super) fn damage_on<'a>(
        &mut self,
        cache: &'a ClusterCache,
        state: &mut CycleState<'a>,
        node: usize,
    ) -> Option<Damage> {
        if self.refusals.is_refused(node) {
            return None;
        }
        if let Some(known) = self.found.get(&node) {
            return Some(known.damage);
        }
        match Candidate::on(cache, state, &cache.nodes()[node], &self.budgets) {
            Ok(candidate) => Some(self.found.entry(node).or_insert(candidate).damage),
            Err(reasons) => {
                self.refusals.note(node, cache.nodes().len(), &reasons, false);
                None
            }
        }
    }

    /// The pods to evict from a node, the most important first.
    pub(super) fn victims_on(&self, node: usize) -> Vec<Arc<PodInfo>> {
        self.found.get(&node).map(|candidate| candidate.victims.clone()).unwrap_or_default()
    }

    /// Adds the number of nodes by the reason why evictions do not help there.
    pub(super) fn add_reasons(&self, reasons: &mut BTreeMap<filter::CodedReason, usize>) {
        self.refusals.add_to(reasons, &mut Vec::new());
    }
}

/// What evictions would do to others. The least is best, by the first field that differs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Damage {
    /// Victims whose eviction violates a budget.
    pub(super) violations: usize,
    highest_priority: i32,
    priorities: i64,
    victims: usize,
    /// When the first of the most important victims has started: the later the better.
    started: Reverse<i64>,
}

impl Damage {
    fn of(victims: &[Arc<PodInfo>], violations: usize) -> Self {
        let highest_priority = victims.iter().map(|victim| victim.priority).max().unwrap_or(i32::MIN);
        // Shifted, so that several victims of negative priority do not count less than one.
        let priorities = victims.iter().map(|victim| i64::from(victim.priority) + i64::from(i32::MAX) + 1).sum();
        // A pod that has not started yet counts as the last one.
        let started = victims.iter().filter(|victim| victim.priority == highest_priority);
        let started = started.map(|victim| victim.started_at.unwrap_or(i64::MAX)).min().unwrap_or(i64::MAX);
        Self { violations, highest_priority, priorities, victims: victims.len(), started: Reverse(started) }
    }
}

/// A node on which the pod would fit, without the victims.
#[derive(Clone, Debug)]
struct Candidate {
    /// The most important first.
    victims: Vec<Arc<PodInfo>>,
    damage: Damage,
}

impl Candidate {
    /// The smallest set of victims on a node, or why even evicting all pods of lower priority does not help.
    ///
    /// As in Kubernetes: all are removed, then as many as possible are put back, first those protected by a budget, and
    /// the most important of each first.
    fn on<'a>(
        cache: &'a ClusterCache,
        state: &mut CycleState<'a>,
        node: &NodeInfo,
        budgets: &[Budget],
    ) -> Result<Self, Vec<String>> {
        let lower = node.allocated.pods_below(state.pod.priority);
        if lower.is_empty() {
            return Err(vec![NO_VICTIMS.to_owned()]);
        }
        let missing = shortages(cache, state.pod, node, lower);
        if !missing.is_empty() {
            return Err(missing);
        }
        let (mut left, mut unfit) = (node.clone(), Vec::new());
        for other in lower {
            left.allocated.subtract(other);
            state.remove_pod(other, node);
        }
        if !filter::fits_beside_nominated(cache, state, &left, &mut unfit) {
            let unfit = unfit.iter().map(Reason::to_string).collect();
            lower.iter().for_each(|other| state.add_pod(other, node));
            return Err(unfit);
        }
        let (protected, others) = budget::split(lower, budgets);
        let (mut victims, mut violations) = (Vec::new(), 0);
        for (other, is_protected) in protected.iter().map(|it| (it, true)).chain(others.iter().map(|it| (it, false))) {
            left.allocated.add(other);
            state.add_pod(other, node);
            if !filter::fits_beside_nominated(cache, state, &left, &mut Vec::new()) {
                left.allocated.subtract(other);
                state.remove_pod(other, node);
                victims.push(other.clone());
                violations += usize::from(is_protected);
            }
        }
        victims.iter().for_each(|victim| state.add_pod(victim, node));
        victims.sort_by_key(|victim| victim.importance());
        Ok(Self { damage: Damage::of(&victims, violations), victims })
    }
}

/// What a node has too little of even without the pods of lower priority. Most nodes that do not help are told by this.
fn shortages(cache: &ClusterCache, pod: &PodRequirements, node: &NodeInfo, lower: &[Arc<PodInfo>]) -> Vec<String> {
    if !pod.profile.filters.contains(Plugin::NodeResourcesFit) {
        return Vec::new();
    }
    let mut requested = node.allocated.requested.clone();
    let mut pods = node.allocated.pods.len() - lower.len();
    lower.iter().for_each(|other| requested.subtract(&other.requests));
    for nominated in filter::nominated(cache, pod, node) {
        requested.add(&nominated.requests);
        pods += 1;
    }
    filter::resources::shortages(cache, pod, node, pods, &requested).map(|reason| reason.to_string()).collect()
}
