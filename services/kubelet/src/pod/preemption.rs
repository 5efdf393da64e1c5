//! Selects the pods that a node ends to admit a critical pod. Pure.
//!
//! Unlike in the scheduler, the QoS class decides, and priority only matters among critical pods:
//! <https://github.com/kubernetes/kubernetes/blob/v1.36.0/pkg/kubelet/preemption/preemption.go>

use std::sync::Arc;

use objects::{
    annotation::CONFIG_SOURCE,
    pod::{Qos, qos_class, spec},
    resources::{Amount, Resources},
};
use proto::{Kind as _, k8s::core::v1::Pod};

use super::admission::{Rejection, is_critical, refuse, requests_to_node};

/// The status of a preempted pod, which gets its whole grace period.
pub fn rejection(victim: &Pod) -> Rejection {
    let grace_seconds = spec(victim).termination_grace_period_seconds.unwrap_or(30);
    let evicted = Rejection::evicted("Preempted in order to admit critical pod".to_owned(), grace_seconds);
    Rejection { reason: "Preempting".to_owned(), is_disruption: true, ..evicted }
}

/// Pods that together free `missing`. A QoS class only gives what the lower classes cannot.
pub(super) fn victims<'a>(
    pod: &Pod,
    others: impl Iterator<Item = &'a Arc<Pod>>,
    missing: &Resources,
) -> Result<Vec<Arc<Pod>>, Rejection> {
    let mut victims = Vec::new();
    if missing.0.is_empty() {
        return Ok(victims);
    }
    let mut candidates: Vec<(&Arc<Pod>, Resources)> =
        others.filter(|other| may_preempt(pod, other)).map(|other| (other, requests_to_node(other))).collect();
    let mut missing = missing.clone();
    for class in [Qos::Guaranteed, Qos::Burstable, Qos::BestEffort] {
        let (mut own, lower): (Vec<_>, Vec<_>) =
            candidates.into_iter().partition(|(other, _)| qos_class(spec(other)) == class);
        own.sort_by_key(|(_, requests)| (requests.get("memory"), requests.get("cpu")));
        let mut share = remaining(&missing, lower.iter().map(|(_, requests)| requests));
        while let Some(name) = share.0.keys().next() {
            let gaps = own.iter().map(|(_, requests)| gap(&share, requests)).enumerate();
            let Some((closest, _)) = gaps.min_by(|one, other| one.1.total_cmp(&other.1)) else {
                let message = format!("preempting other pods cannot free enough {name}: lower the pod's requests");
                return refuse("UnexpectedAdmissionError", &message);
            };
            let (victim, freed) = own.remove(closest);
            share = remaining(&share, [&freed]);
            missing = remaining(&missing, [&freed]);
            victims.push(Arc::clone(victim));
        }
        candidates = lower;
    }
    Ok(victims)
}

/// The priority of a static pod is set by the node, so it does not outrank other critical pods.
fn may_preempt(pod: &Pod, other: &Pod) -> bool {
    let is_static = pod.meta().annotations.contains_key(CONFIG_SOURCE);
    !is_critical(other) || (!is_static && spec(pod).priority > spec(other).priority)
}

/// The part of `missing` that `freed` does not cover.
pub(super) fn remaining<'a>(missing: &Resources, freed: impl IntoIterator<Item = &'a Resources>) -> Resources {
    let mut rest = missing.clone();
    for resources in freed {
        rest.subtract(resources);
        rest.0.retain(|_, amount| *amount > Amount::default());
    }
    rest
}

/// Zero if `freed` covers everything, and at most one per missing resource.
fn gap(missing: &Resources, freed: &Resources) -> f64 {
    remaining(missing, [freed]).0.iter().map(|(name, rest)| rest.ratio_to(missing.get(name)).powi(2)).sum()
}

#[cfg(test)]
mod tests {
    use proto::k8s::core::v1::{Container, PodSpec, ResourceRequirements};

    use super::*;

    fn amounts(names: &[&str], count: i64) -> Resources {
        Resources(names.iter().map(|name| ((*name).to_owned(), Amount::count(count))).collect())
    }

    fn pod(name: &str, class: Qos, size: i64, priority: i32) -> Arc<Pod> {
        let requests = amounts(&["cpu", "memory"], size).quantities();
        let limits = if class == Qos::Guaranteed { requests.clone() } else { Default::default() };
        let resources =
            (class != Qos::BestEffort).then(|| ResourceRequirements { requests, limits, ..Default::default() });
        let containers = vec![Container { resources, ..Default::default() }];
        let spec = Some(PodSpec { containers, priority: Some(priority), ..Default::default() });
        let mut pod = Pod { spec, ..Default::default() };
        pod.meta_mut().name = name.into();
        Arc::new(pod)
    }

    #[test]
    fn victims_are_the_fewest_and_smallest_pods_of_the_lowest_class() {
        let others = [
            pod("db", Qos::Guaranteed, 8, 0),
            pod("web", Qos::Burstable, 4, 0),
            pod("cache", Qos::Burstable, 2, 1000),
            pod("batch", Qos::BestEffort, 0, 0),
            pod("dns", Qos::Burstable, 20, 2_000_000_000),
        ];
        for (resource, count, rank, expected) in [
            ("pods", 1, 0, "batch"),
            ("cpu", 1, 0, "cache"),
            ("cpu", 3, 0, "web"),
            ("cpu", 6, 0, "web cache"),
            ("cpu", 7, 0, "db"),
            ("memory", 9, 0, "db cache"),
            ("cpu", 15, 0, "UnexpectedAdmissionError"),
            ("cpu", 15, 1000, "dns"),
        ] {
            let critical = pod("agent", Qos::Burstable, 1, 2_000_000_000 + rank);
            let found = match victims(&critical, others.iter(), &amounts(&[resource], count)) {
                Ok(pods) => Vec::from_iter(pods.iter().map(|pod| pod.meta().name.as_str())).join(" "),
                Err(rejection) => rejection.reason,
            };
            assert_eq!(found, expected, "{count} {resource}");
        }
    }
}
