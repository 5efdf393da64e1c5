//! Preemption: which pods to evict so that a pod of higher priority fits a node. Pure; [`evict`] carries it out.

mod budget;
mod candidates;
mod evict;
#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, fmt, sync::Arc};

pub use budget::Budget;
pub use candidates::Candidates;
pub use evict::{Eviction, Evictor, evict};

use crate::{
    cache::{ClusterCache, NodeInfo},
    cycle_state::CycleState,
    prepared::Prepared,
    requirements::{PodInfo, PodRequirements},
    schedule::FitError,
};

const NO_VICTIMS: &str = "No preemption victims found for incoming pod";
const NOT_HELPFUL: &str = "Preemption is not helpful for scheduling";

#[derive(Clone, Debug, PartialEq)]
pub enum Preemption {
    /// The pod fits this node once these pods have left it.
    Evict { node: Arc<str>, victims: Vec<Arc<PodInfo>> },
    /// The pod's profile has no preemption.
    Disabled,
    /// The pod may not evict others, or not yet.
    NotEligible(&'static str),
    /// No eviction would let the pod fit.
    NotHelpful(FitError),
}

impl fmt::Display for Preemption {
    /// What Kubernetes appends to the message of a pod that fits no node.
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Evict { .. } | Self::Disabled => Ok(()),
            Self::NotEligible(reason) => write!(out, " preemption: {reason}"),
            Self::NotHelpful(error) if error.nodes == 0 => Ok(()),
            Self::NotHelpful(error) => write!(out, " preemption: {error}"),
        }
    }
}

/// Selects the node and the victims with the least damage, for a pod that fits no node.
///
/// `offset` rotates the nodes that are considered, since large clusters have more than are compared.
pub fn plan(
    cache: &ClusterCache,
    pod: &PodRequirements,
    error: &FitError,
    budgets: &Arc<[Budget]>,
    offset: usize,
) -> Preemption {
    if !pod.profile.can_preempt {
        return Preemption::Disabled;
    }
    if !pod.may_preempt {
        return Preemption::NotEligible("not eligible due to preemptionPolicy=Never.");
    }
    if waits_for_victims(cache, pod, error) {
        return Preemption::NotEligible("not eligible due to a terminating pod on the nominated node.");
    }
    let mut prepared = cache.prepare(pod);
    // The place that is kept for a pod is free for it, but for no other: what it finds there serves only itself.
    let nominated = cache.nominations.node_of(&pod.key).and_then(|name| cache.node(name));
    nominated.into_iter().for_each(|node| prepared.candidates.forget(node.at));
    let preemption = match prepared.no_victims(cache, pod) {
        Some(error) => Preemption::NotHelpful(error.clone()),
        None => search(cache, pod, &mut prepared, error, budgets, offset),
    };
    nominated.into_iter().for_each(|node| prepared.candidates.forget(node.at));
    if let Preemption::NotHelpful(error) = &preemption {
        prepared.set_no_victims(cache, pod, error);
    }
    cache.keep(pod, prepared);
    preemption
}

fn search(
    cache: &ClusterCache,
    pod: &PodRequirements,
    prepared: &mut Prepared,
    error: &FitError,
    budgets: &Arc<[Budget]>,
    offset: usize,
) -> Preemption {
    let nodes = &error.resolvable;
    let mut reasons = BTreeMap::from([(NOT_HELPFUL.to_owned().into(), error.nodes - nodes.len())]);
    if cache.lowest_priority().is_some_and(|lowest| lowest < pod.priority) {
        let share = nodes.len() * pod.profile.preemption_nodes_percentage / 100;
        let compared_max = share.max(pod.profile.preemption_nodes_min);
        let mut state = CycleState::with(cache, pod, prepared.counts.clone());
        let candidates = &mut prepared.candidates;
        candidates.begin(&state, budgets);
        let (start, mut best) = (offset % nodes.len().max(1), None);
        let (mut compared, mut is_harmless) = (0, false);
        for &at in nodes[start..].iter().chain(&nodes[..start]) {
            let Some(damage) = candidates.damage_on(cache, &mut state, at) else { continue };
            if best.is_none_or(|(least, _)| damage < least) {
                best = Some((damage, at));
            }
            compared += 1;
            is_harmless |= damage.violations == 0;
            if compared >= compared_max && is_harmless {
                break;
            }
        }
        if let Some((_, at)) = best {
            let (node, victims) = (cache.nodes()[at].name.clone(), candidates.victims_on(at));
            return Preemption::Evict { node, victims };
        }
        candidates.add_reasons(&mut reasons);
    } else {
        reasons.insert(NO_VICTIMS.to_owned().into(), nodes.len());
    }
    reasons.retain(|_, count| *count > 0);
    Preemption::NotHelpful(FitError { nodes: error.nodes, reasons, ..FitError::default() })
}

/// Whether pods that were evicted for this one are still ending.
fn waits_for_victims(cache: &ClusterCache, pod: &PodRequirements, error: &FitError) -> bool {
    let nominated = cache.nominations.node_of(&pod.key).and_then(|name| cache.node(name));
    nominated.is_some_and(|node| error.resolvable.contains(&node.at) && has_ending_victims(cache, pod, node))
}

/// Whether pods of lower priority are ending on a node because they were preempted.
pub fn has_ending_victims(cache: &ClusterCache, pod: &PodInfo, node: &NodeInfo) -> bool {
    let is_ending = |other: &Arc<PodInfo>| other.priority < pod.priority && cache.is_preempted(other);
    node.allocated.pods.iter().any(is_ending)
}
