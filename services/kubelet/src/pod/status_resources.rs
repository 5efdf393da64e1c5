//! The resources in a pod's status: what its containers have, and what that comes to. Pure.

use std::{borrow::Cow, collections::BTreeMap};

use objects::resources::{Amount, Resources, pod_limits, pod_requests};
use proto::k8s::{
    core::v1::{Container, ContainerStatus, Pod, PodStatus, ResourceRequirements},
    resource::Quantity,
};

use super::{resources, snapshot::spec};

/// What the pod has as a whole. While it runs, that is what its cgroup has: CPU and memory, and a limit only if nothing
/// in the pod is without one.
pub fn of_pod(pod: &Pod, status: &PodStatus, is_running: bool) -> ResourceRequirements {
    let pod = with_reported_resources(pod, status);
    let (requests, limits) = (pod_requests(&pod), pod_limits(&pod));
    let mut total = spec(&pod).resources.clone().unwrap_or_default();
    if !is_running {
        return ResourceRequirements { requests: requests.quantities(), limits: limits.quantities(), ..total };
    }
    let cgroup = resources::pod_limits(&pod);
    for (name, is_limited) in [("cpu", cgroup.cpu_quota_us > 0), ("memory", cgroup.memory_bytes > 0)] {
        let entry = |all: &Resources| (!all.get(name).is_zero()).then(|| (name.to_owned(), all.get(name).quantity()));
        total.requests.extend(entry(&requests));
        total.limits.extend(entry(&limits).filter(|_| is_limited));
    }
    total
}

/// Sets the amounts of a pod's `resources` to those that its status was computed from.
pub fn restore_pod_level(whole: &mut ResourceRequirements, overhead: &BTreeMap<String, Quantity>, status: &PodStatus) {
    let Some(reported) = &status.resources else { return };
    // Kubelets that did not report allocated resources did not add the overhead, either.
    let overhead = if status.allocated_resources.is_empty() { Resources::default() } else { Resources::of(overhead) };
    for (own, reported) in [(&mut whole.requests, &reported.requests), (&mut whole.limits, &reported.limits)] {
        let mut amounts = Resources::of(reported);
        amounts.subtract(&overhead);
        own.retain(|name, _| reported.contains_key(name));
        for (name, quantity) in own {
            if Amount::of(quantity).map(|amount| amount.milli_value()) != Some(amounts.get(name).milli_value()) {
                *quantity = amounts.get(name).quantity();
            }
        }
    }
}

/// Until a resize is complete, containers have other resources than the spec says.
fn with_reported_resources<'a>(pod: &'a Pod, status: &PodStatus) -> Cow<'a, Pod> {
    let reported = || status.init_container_statuses.iter().chain(&status.container_statuses);
    let differs = |(container, status): (&Container, &ContainerStatus)| {
        container.resources.is_some() && status.resources.is_some() && container.resources != status.resources
    };
    if !spec(pod).init_containers.iter().chain(&spec(pod).containers).zip(reported()).any(differs) {
        return Cow::Borrowed(pod);
    }
    let mut pod = pod.clone();
    let spec = pod.spec.get_or_insert_default();
    for (container, status) in spec.init_containers.iter_mut().chain(&mut spec.containers).zip(reported()) {
        container.resources.clone_from(&status.resources);
    }
    Cow::Owned(pod)
}
