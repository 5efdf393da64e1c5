//! Resources: how much of a node is requested with the pod. Which share is best, the profile's strategy says.

use super::{SCORE_MAX, ScoreState, percent};
use crate::{cache::NodeInfo, devices::request::of_class, profile::ScoringStrategy, resources::ResourceName};

pub fn score(state: &ScoreState, node: &NodeInfo) -> i64 {
    let scoring = &state.pod.profile.resource_scoring;
    let (mut sum, mut weights) = (0, 0);
    for (resource, weight) in &scoring.resources {
        let (capacity, used) = capacity_and_use(state, node, resource);
        let own = state.pod.requests.amount(resource);
        // An extended resource counts only for pods that want it.
        if capacity <= 0 || (own == 0 && matches!(resource, ResourceName::Other(_))) {
            continue;
        }
        let requested = match resource {
            ResourceName::Cpu => {
                node.allocated.non_zero_requested.cpu_milli.saturating_add(state.pod.non_zero_requests.cpu_milli)
            }
            ResourceName::Memory => {
                node.allocated.non_zero_requested.memory_bytes.saturating_add(state.pod.non_zero_requests.memory_bytes)
            }
            _ => used.saturating_add(own),
        };
        let score = match &scoring.strategy {
            ScoringStrategy::LeastAllocated => percent(capacity.saturating_sub(requested), capacity),
            ScoringStrategy::MostAllocated => percent(requested, capacity),
            ScoringStrategy::RequestedToCapacityRatio(shape) => at(shape, percent(requested, capacity)),
        };
        // As in Kubernetes, a resource without a score leaves this strategy's average alone.
        if score > 0 || !matches!(scoring.strategy, ScoringStrategy::RequestedToCapacityRatio(_)) {
            sum += score * weight;
            weights += weight;
        }
    }
    match scoring.strategy {
        _ if weights == 0 => 0,
        // Only this strategy rounds to the nearest score.
        ScoringStrategy::RequestedToCapacityRatio(_) => (sum + weights / 2) / weights,
        _ => sum / weights,
    }
}

/// How much a node has of a resource, and how much of that is requested. Where a device class stands for it, its devices are
/// counted. Follows `calculateDRAResourceTotals`.
pub(super) fn capacity_and_use(state: &ScoreState, node: &NodeInfo, resource: &ResourceName) -> (i64, i64) {
    if let (Some((devices, budget)), ResourceName::Other(name)) = (&state.classes, resource)
        && state.pod.requests.amount(resource) > 0
        && let Some(class) = devices.class_on(node, state.pod, name)
    {
        return devices.offer(node).count(of_class(class, &devices.selectors, budget));
    }
    (node.allocatable.amount(resource), node.allocated.requested.amount(resource))
}

/// The value of a function at `x`. It is given by points, and constant before the first and after the last.
fn at(points: &[(i64, i64)], x: i64) -> i64 {
    let next = points.partition_point(|(point, _)| *point < x);
    match (next.checked_sub(1).map(|before| points[before]), points.get(next).copied()) {
        (None, Some((_, score))) | (Some((_, score)), None) => score,
        (Some((from, low)), Some((to, high))) => low + (high - low) * (x - from) / (to - from),
        (None, None) => SCORE_MAX,
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::{
        profile::{Profile, ResourceScoring},
        schedule::{Decision, NodeSample, schedule},
        testing::{cache, node, pod, with_pods},
    };

    #[test]
    fn a_function_is_linear_between_its_points() {
        let points = [(20, 100), (60, 0)];
        let values = [0, 20, 30, 50, 60, 100].map(|x| at(&points, x));
        assert_eq!(values, [100, 100, 75, 25, 0, 0]);
    }

    /// n1 has three of four CPUs requested, n2 one, n3 none.
    fn chosen(strategy: ScoringStrategy) -> String {
        let cpu = |name: &str, cpu: &str| pod(name).requests(&[("cpu", cpu), ("memory", "1Mi")]);
        let cache = with_pods(cache(["n1", "n2", "n3"].map(node)), [("n1", cpu("a", "2800m")), ("n2", cpu("b", "1"))]);
        let profile = Profile {
            resource_scoring: ResourceScoring { strategy, resources: vec![(ResourceName::Cpu, 1)] },
            scores: vec![(crate::plugin::Plugin::NodeResourcesFit, 1)],
            ..Profile::default()
        };
        let mut pod = cpu("c", "200m").requirements();
        pod.profile = Arc::new(profile);
        let Decision::Bind { node, .. } = schedule(&cache, &pod, NodeSample::default()) else {
            panic!("all nodes fit")
        };
        node.to_string()
    }

    #[test]
    fn the_strategy_says_which_share_is_best() {
        assert_eq!(chosen(ScoringStrategy::LeastAllocated), "n3");
        assert_eq!(chosen(ScoringStrategy::MostAllocated), "n1");
        let about_a_third = vec![(0, 0), (30, 100), (60, 0)];
        assert_eq!(chosen(ScoringStrategy::RequestedToCapacityRatio(about_a_third)), "n2");
    }
}
