//! No disruption budget, quota or node's capacity is exceeded.

use std::collections::BTreeMap;

use objects::{
    condition,
    disruption::covers,
    pod,
    resources::{Resources, pod_requests},
};
use proto::{
    Kind,
    k8s::{
        core::v1::{Node, Pod, ResourceQuota, Secret},
        policy::v1::PodDisruptionBudget,
    },
};

use super::step::{Step, Verdict, count, in_namespace, require};
use crate::history::State;

/// How many healthy pods an eviction may assume, by the uid of their budget.
///
/// A pod that fails counts until the controller has seen that; an evicted one stops counting at once.
#[derive(Default)]
pub(super) struct Disruptions(BTreeMap<String, Healthy>);

#[derive(Default)]
struct Healthy {
    /// The most that the budget's stored status can rest on.
    counted: i32,
    /// The most since that was written, which the next status can rest on.
    since: i32,
}

impl Disruptions {
    pub fn check(&mut self, step: Step<'_>) -> Verdict {
        for budget in step.state.all::<PodDisruptionBudget>() {
            let is_written = step.written::<PodDisruptionBudget>().any(|it| it.meta().uid == budget.meta().uid);
            let is_evicted = step.changes::<Pod>().any(|(before, after)| {
                before.is_some_and(|pod| is_healthy(pod) && covers(budget, pod)) && after.is_some_and(is_evicted)
            });
            let (healthy, now) =
                (self.0.entry(budget.meta().uid.clone()).or_default(), healthy_pods(step.state, budget));
            if is_evicted {
                *healthy = Healthy { counted: healthy.counted - 1, since: now };
                let min =
                    budget.spec.as_ref().and_then(|spec| spec.min_available.as_ref()).map_or(0, |min| min.int_val);
                require!(
                    healthy.counted.max(now) >= min,
                    "disruption budget",
                    budget,
                    "is left with {now} of {min} pods"
                );
            } else if is_written {
                *healthy = Healthy { counted: healthy.since, since: now };
            } else {
                healthy.since = healthy.since.max(now);
            }
        }
        Ok(())
    }
}

pub(super) fn is_healthy(pod: &Pod) -> bool {
    pod::is_live(pod) && pod::is_ready(pod)
}

pub(super) fn healthy_pods(state: &State, budget: &PodDisruptionBudget) -> i32 {
    count(state.all::<Pod>().filter(|pod| is_healthy(pod) && covers(budget, pod)))
}

fn is_evicted(pod: &Pod) -> bool {
    let mark = condition::find(&pod::status(pod).conditions, condition::DISRUPTION_TARGET);
    pod::is_deleting(pod) && mark.is_some_and(|mark| mark.reason == "EvictionByEvictionAPI")
}

pub(super) fn quotas(step: Step<'_>) -> Verdict {
    if step.transaction.changes.iter().all(|change| change.before.is_some()) {
        return Ok(());
    }
    for quota in step.state.all::<ResourceQuota>() {
        let hard = quota.spec.as_ref().map(|spec| Resources::of(&spec.hard)).unwrap_or_default();
        for (resource, used) in usage(step.state, quota) {
            require!(i64::from(used) <= hard.get(resource).value(), "quota", quota, "is exceeded by {used} {resource}");
        }
    }
    Ok(())
}

/// Without terminating pods, which stop counting by a clock that may jump.
pub(super) fn usage(state: &State, quota: &ResourceQuota) -> [(&'static str, i32); 2] {
    let namespace = &quota.meta().namespace;
    let pods = count(in_namespace::<Pod>(state, namespace).filter(|pod| pod::is_live(pod)));
    [("pods", pods), ("secrets", count(in_namespace::<Secret>(state, namespace)))]
}

pub(super) fn node_capacity(step: Step<'_>) -> Verdict {
    for (before, after) in step.changes::<Pod>() {
        let Some(bound) = after.filter(|_| !before.is_some_and(pod::is_scheduled)) else { continue };
        let name = &pod::spec(bound).node_name;
        let Some(node) = step.state.get::<Node>("", name).and_then(|node| node.status.as_ref()) else { continue };
        let mut requested = Resources::default();
        for pod in step.state.all::<Pod>().filter(|pod| pod::spec(pod).node_name == *name && !pod::is_terminal(pod)) {
            requested.add(&pod_requests(pod));
        }
        require!(requested.fits(&Resources::of(&node.allocatable)), "node capacity", bound, "does not fit on {name}");
    }
    Ok(())
}
