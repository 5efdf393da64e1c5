//! Which pod is evicted first, and what its status says. Pure.

use std::{cmp::Reverse, sync::Arc};

use files::disk_use::FileUse;
use objects::{
    pod::{container, spec},
    resources::{Amount, pod_requests},
};
use proto::{Kind, k8s::core::v1::Pod};

use super::{
    decision::Observations,
    threshold::{Signal, Threshold},
};

/// A pod, and what it uses.
#[derive(Clone, Debug, Default)]
pub struct Candidate {
    pub pod: Arc<Pod>,
    pub memory_bytes: u64,
    pub processes: u64,
    pub disk: FileUse,
}

/// Puts the pods to evict first in front: those that use more than they requested, then those of lower priority, then
/// those that use most beyond their request.
pub fn rank(candidates: &mut [Candidate], signal: Signal) {
    let priority = |candidate: &Candidate| spec(&candidate.pod).priority.unwrap_or(0);
    let beyond = |candidate: &Candidate, resource: &str, used: u64| {
        let requested = pod_requests(&candidate.pod).get(resource).value();
        i64::try_from(used).unwrap_or(i64::MAX).saturating_sub(requested)
    };
    candidates.sort_by_cached_key(|candidate| {
        let beyond = match signal.resource() {
            "memory" => beyond(candidate, "memory", candidate.memory_bytes),
            "ephemeral-storage" => beyond(candidate, "ephemeral-storage", candidate.disk.bytes),
            "inodes" => i64::try_from(candidate.disk.inodes).unwrap_or(i64::MAX),
            _ => return (false, priority(candidate), Reverse(i64::try_from(candidate.processes).unwrap_or(i64::MAX))),
        };
        (beyond <= 0, priority(candidate), Reverse(beyond))
    });
}

/// The pod's own memory request, if it has one and is evicted for memory.
fn pod_level_request(pod: &Pod, resource: &str) -> Option<Amount> {
    Amount::of(spec(pod).resources.as_ref()?.requests.get(resource)?).filter(|_| resource == "memory")
}

/// The name, usage and request of each container that uses more than it requests.
fn above_request<'a>(pod: &Pod, resource: &str, uses: &'a [(String, u64)]) -> Vec<(&'a str, Amount, Amount)> {
    let above = uses.iter().filter_map(|(name, used)| {
        let resources = container(pod, name)?.resources.as_ref();
        let request = resources.and_then(|resources| Amount::of(resources.requests.get(resource)?)).unwrap_or_default();
        let used = Amount::bytes(*used);
        (used > request).then_some((name.as_str(), used, request))
    });
    above.collect()
}

/// Why a pod is evicted, in the words of Kubernetes. `uses` has the memory or disk that its containers use, in bytes.
pub fn message(victim: &Candidate, threshold: &Threshold, observed: &Observations, uses: &[(String, u64)]) -> String {
    let (pod, resource) = (&*victim.pod, threshold.signal.resource());
    let mut message = format!("The node was low on resource: {resource}. ");
    let in_bytes = matches!(resource, "memory" | "ephemeral-storage");
    let amount = |value: u64| match in_bytes {
        true => Amount::bytes(value),
        false => Amount::count(i64::try_from(value).unwrap_or(i64::MAX)),
    };
    if let Some(observation) = observed.get(&threshold.signal) {
        let (wanted, available) = (threshold.level.of(observation.capacity), observation.available);
        message += &format!("Threshold quantity: {}, available: {}. ", amount(wanted), amount(available));
    }
    let mut add = |kind: &str, name: &str, used: Amount, request: Amount| {
        message +=
            &format!("{kind} {name} was using {used}, request is {request}, has larger consumption of {resource}. ");
    };
    if let Some(request) = pod_level_request(pod, resource) {
        add("Pod", &pod.meta().name, Amount::bytes(victim.memory_bytes), request);
    }
    for (name, used, request) in above_request(pod, resource, uses) {
        add("Container", name, used, request);
    }
    message
}

/// The annotations of the eviction's Event, which exporters read.
pub fn annotations(victim: &Candidate, resource: &str, uses: &[(String, u64)]) -> Vec<(String, String)> {
    let above = above_request(&victim.pod, resource, uses).into_iter();
    let (names, amounts): (Vec<&str>, Vec<String>) = above.map(|(name, used, _)| (name, used.to_string())).unzip();
    let mut all = vec![
        ("starved_resource", resource.to_owned()),
        ("offending_containers", names.join(",")),
        ("offending_containers_usage", amounts.join(",")),
    ];
    if pod_level_request(&victim.pod, resource).is_some() {
        all.push(("offending_pod", victim.pod.meta().name.clone()));
        all.push(("offending_pod_usage", Amount::bytes(victim.memory_bytes).to_string()));
    }
    all.into_iter().map(|(key, value)| (key.to_owned(), value)).collect()
}

#[cfg(test)]
mod tests {
    use proto::k8s::{
        core::v1::{Container, PodSpec, ResourceRequirements},
        resource::Quantity,
    };

    use super::*;
    use crate::eviction::{decision::Observation, threshold::defaults};

    /// A pod that requests and uses so many MiB of memory and disk.
    fn candidate(name: &str, priority: i32, requested: u64, used: u64) -> Candidate {
        let quantity = Quantity { string: format!("{requested}Mi") };
        let requests = [("memory".to_owned(), quantity.clone()), ("ephemeral-storage".to_owned(), quantity)].into();
        let resources = Some(ResourceRequirements { requests, ..Default::default() });
        let container = Container { name: "c".into(), resources, ..Default::default() };
        let spec = PodSpec { containers: vec![container], priority: Some(priority), ..Default::default() };
        let mut pod = Pod { spec: Some(spec), ..Default::default() };
        pod.meta_mut().name = name.into();
        let disk = FileUse { bytes: used << 20, inodes: 1000 - used };
        Candidate { pod: Arc::new(pod), memory_bytes: used << 20, processes: used, disk }
    }

    fn ranked(signal: Signal) -> String {
        let mut candidates = [
            candidate("modest", 0, 100, 100),
            candidate("greedy", 0, 100, 500),
            candidate("important", 7, 0, 900),
            candidate("small", 0, 0, 50),
        ];
        rank(&mut candidates, signal);
        candidates.map(|candidate| candidate.pod.meta().name.clone()).join(" ")
    }

    #[test]
    fn pods_above_their_requests_go_first_then_those_of_low_priority() {
        assert_eq!(ranked(Signal::MemoryAvailable), "greedy small important modest");
        assert_eq!(ranked(Signal::NodeFsAvailable), "greedy small important modest");
        assert_eq!(ranked(Signal::NodeFsInodesFree), "small modest greedy important");
        assert_eq!(ranked(Signal::PidAvailable), "greedy modest small important");
    }

    #[test]
    fn the_message_names_containers_above_their_request() {
        let threshold = defaults()[0];
        let observed = [(Signal::MemoryAvailable, Observation { available: 50 << 20, capacity: 1 << 30 })].into();
        let pod = candidate("web", 0, 100, 500);
        let uses = [("c".to_owned(), 500 << 20), ("small".to_owned(), 0)];
        let values = Vec::from_iter(annotations(&pod, "memory", &uses).into_iter().map(|(_, value)| value));
        assert_eq!(values, ["memory", "c", "500Mi"]);
        assert_eq!(
            message(&pod, &threshold, &observed, &uses),
            "The node was low on resource: memory. Threshold quantity: 100Mi, available: 50Mi. Container c was using 500Mi, \
             request is 100Mi, has larger consumption of memory. "
        );
    }

    #[test]
    fn message_names_a_pod_level_request() {
        let mut victim = candidate("web", 0, 100, 500);
        let spec = Arc::make_mut(&mut victim.pod).spec.as_mut().unwrap();
        spec.resources = spec.containers[0].resources.take();
        assert!(
            message(&victim, &defaults()[0], &Observations::new(), &[])
                .contains("Pod web was using 500Mi, request is 100Mi")
        );
    }
}
