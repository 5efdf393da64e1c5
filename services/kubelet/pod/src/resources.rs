//! Resource management: QoS classes, cgroup names, CPU shares and quotas, OOM scores. Pure.

use std::collections::BTreeMap;

use kubelet_host::cgroup::{Limits, QUOTA_PERIOD_US};
use kubelet_runtime::{CgroupDriver, Resources};
use objects::pod::{Qos, is_sidecar, qos, qos_class, spec};
use proto::k8s::{
    core::v1::{Container, Pod, PodSpec, ResourceRequirements},
    resource::Quantity,
};

type ResourceList = BTreeMap<String, Quantity>;

fn limits(resources: Option<&ResourceRequirements>) -> Option<&ResourceList> {
    resources.map(|resources| &resources.limits)
}

fn quantity(list: Option<&ResourceList>, resource: &str) -> Option<i64> {
    let quantity = list?.get(resource)?;
    Some(if resource == "cpu" { quantity.milli() } else { quantity.value() }).filter(|quantity| *quantity > 0)
}

/// The pod's cgroup, in the form that the runtime's cgroup driver expects.
pub fn cgroup_parent(driver: CgroupDriver, root: &str, qos: Qos, uid: &str) -> String {
    cgroup(driver, root, &[qos_levels(qos), &[&format!("pod{uid}")]].concat())
}

/// The cgroup of all pods.
pub fn root_cgroup(driver: CgroupDriver, root: &str) -> String {
    cgroup(driver, root, &[])
}

/// The cgroup of a QoS class. None for guaranteed pods: they are directly in the root cgroup.
pub fn qos_cgroup(driver: CgroupDriver, root: &str, qos: Qos) -> Option<String> {
    let levels = qos_levels(qos);
    (!levels.is_empty()).then(|| cgroup(driver, root, levels))
}

fn qos_levels(qos: Qos) -> &'static [&'static str] {
    match qos {
        Qos::Guaranteed => &[],
        Qos::Burstable => &["burstable"],
        Qos::BestEffort => &["besteffort"],
    }
}

fn cgroup(driver: CgroupDriver, root: &str, levels: &[&str]) -> String {
    let levels = [root].into_iter().chain(levels.iter().copied());
    match driver {
        CgroupDriver::Cgroupfs => format!("/{}", levels.collect::<Vec<_>>().join("/")),
        // In slice names "-" separates levels, so it is replaced within a level.
        CgroupDriver::Systemd => {
            format!("{}.slice", levels.map(|level| level.replace('-', "_")).collect::<Vec<_>>().join("-"))
        }
    }
}

/// CPU shares and limits of the whole pod.
///
/// A resource is limited if the pod or all of its containers have a limit: a container without one may use all of the
/// node.
pub fn pod_limits(pod: &Pod) -> Limits {
    let (requests, whole) = (objects::resources::pod_requests(pod), objects::resources::pod_limits(pod));
    let is_bounded = |resource| {
        let binds = |resources| quantity(limits(resources), resource).is_some();
        binds(spec(pod).resources.as_ref()) || objects::pod::containers(pod).all(|c| binds(c.resources.as_ref()))
    };
    let has_only_overhead = !spec(pod).overhead.is_empty() && qos(spec(pod)) == Qos::BestEffort;
    Limits {
        cpu_shares: if has_only_overhead { SHARES_MIN } else { shares(requests.get("cpu").milli_value()) },
        cpu_quota_us: if is_bounded("cpu") { quota(whole.get("cpu").milli_value()) } else { 0 },
        memory_bytes: if is_bounded("memory") { whole.get("memory").value() } else { 0 },
    }
}

/// The pod's total without its overhead, and the overhead. Unlike in [`pod_limits`], a missing limit counts as zero.
pub fn sandbox_resources(pod: &Pod) -> (Resources, Resources) {
    let convert = |request: i64, limit: i64, memory_bytes: i64| Resources {
        cpu_shares: shares(request),
        cpu_quota_us: if limit > 0 { quota(limit) } else { 0 },
        memory_bytes,
        oom_score_adj: 0,
    };
    let (requests, whole) = (objects::resources::pod_requests(pod), objects::resources::pod_limits(pod));
    let [cpu, memory] = ["cpu", "memory"].map(|name| quantity(Some(&spec(pod).overhead), name).unwrap_or(0));
    let total = convert(
        requests.get("cpu").milli_value().saturating_sub(cpu),
        whole.get("cpu").milli_value().saturating_sub(cpu),
        whole.get("memory").value().saturating_sub(memory).max(0),
    );
    (total, if spec(pod).overhead.is_empty() { Resources::default() } else { convert(cpu, cpu, memory) })
}

/// Bytes of huge pages that the pod may use, by the size of a page, such as "2Mi".
pub fn huge_pages(pod: &Pod) -> BTreeMap<String, i64> {
    let requests = objects::resources::pod_requests(pod).0.into_iter();
    requests.filter_map(|(name, amount)| Some((name.strip_prefix("hugepages-")?.to_owned(), amount.value()))).collect()
}

/// As [`huge_pages`], for one container. Its limits override the pod-level ones.
pub fn container_huge_pages(spec: &PodSpec, container: &Container) -> BTreeMap<String, i64> {
    let limits = spec.resources.iter().chain(&container.resources).flat_map(|resources| &resources.limits);
    limits.filter_map(|(name, amount)| Some((name.strip_prefix("hugepages-")?.to_owned(), amount.value()))).collect()
}

/// CPU shares of all burstable pods together.
pub fn burstable_limits(cpu_milli: i128) -> Limits {
    Limits { cpu_shares: shares(cpu_milli.try_into().unwrap_or(i64::MAX)), ..Limits::default() }
}

/// What a pod adds to the argument of [`burstable_limits`].
pub fn burstable_cpu_milli(pod: &Pod) -> i128 {
    let is_burstable = !objects::pod::is_terminal(pod) && qos(spec(pod)) == Qos::Burstable;
    if is_burstable { objects::resources::pod_requests(pod).get("cpu").milli_value().into() } else { 0 }
}

/// What all pods of a node may use together. Without reserved memory there is no limit of it: that of the machine is
/// enough.
pub fn node_limits(capacity: &ResourceList, reserved: &BTreeMap<String, String>) -> Limits {
    let reserved = |name: &str| reserved.get(name).map(|text| Quantity { string: text.clone() });
    let whole = |name: &str| capacity.get(name);
    let cpu = whole("cpu").map_or(0, Quantity::milli) - reserved("cpu").map_or(0, |reserved| reserved.milli());
    let memory = reserved("memory").map_or(0, |reserved| whole("memory").map_or(0, Quantity::value) - reserved.value());
    Limits { cpu_shares: shares(cpu), cpu_quota_us: 0, memory_bytes: memory.max(0) }
}

/// Best-effort pods get the CPU time that is left.
pub const BEST_EFFORT: Limits = Limits { cpu_shares: SHARES_MIN, cpu_quota_us: 0, memory_bytes: 0 };

fn shares(milli: i64) -> i64 {
    (milli.saturating_mul(1024) / 1000).clamp(SHARES_MIN, SHARES_MAX)
}

fn quota(milli: i64) -> i64 {
    (milli.saturating_mul(QUOTA_PERIOD_US) / 1000).max(QUOTA_MIN_US)
}

const QUOTA_MIN_US: i64 = 1_000;
const SHARES_MIN: i64 = 2;
const SHARES_MAX: i64 = 262_144;

/// CPU shares, limits and OOM score of one container.
pub fn container_resources(spec: &PodSpec, container: &Container, node_memory: i64) -> Resources {
    let resources = container.resources.as_ref();
    // A container without a limit gets that of the pod, where programs that size themselves by their cgroup see it.
    let pod_limits = limits(spec.resources.as_ref());
    let (limits, requests) = (limits(resources), resources.map(|resources| &resources.requests));
    let cpu_limit = quantity(limits, "cpu").or(quantity(pod_limits, "cpu"));
    // Only an absent request defaults to the limit, even to that of the pod:
    // https://github.com/kubernetes/kubernetes/blob/v1.36.0/pkg/kubelet/kuberuntime/kuberuntime_container_linux.go
    let cpu = requests.and_then(|requests| requests.get("cpu")).map(Quantity::milli).or(cpu_limit);
    Resources {
        cpu_shares: cpu.map_or(SHARES_MIN, shares),
        cpu_quota_us: cpu_limit.map_or(0, quota),
        memory_bytes: quantity(limits, "memory").or(quantity(pod_limits, "memory")).unwrap_or(0),
        oom_score_adj: oom_score_adj(spec, container, node_memory),
    }
}

/// The CPU shares with which versions up to 0.4 started a container.
pub fn legacy_cpu_shares(container: &Container) -> i64 {
    let resources = container.resources.as_ref();
    let request = quantity(resources.map(|resources| &resources.requests), "cpu");
    request.or(quantity(limits(resources), "cpu")).map_or(SHARES_MIN, shares)
}

/// The OOM killer starts with best-effort pods, then burstable ones with small requests. Follows `GetContainerOOMScoreAdjust`.
fn oom_score_adj(spec: &PodSpec, container: &Container, node_memory: i64) -> i32 {
    let is_node_critical = spec.priority_class_name == "system-node-critical";
    match if is_node_critical { Qos::Guaranteed } else { qos_class(spec) } {
        Qos::Guaranteed => -997,
        Qos::BestEffort => 1000,
        Qos::Burstable => {
            let share = 1000 * protected_memory(spec, container) / i128::from(node_memory.max(1));
            i32::try_from(1000 - share).unwrap_or(0).clamp(3, 999)
        }
    }
}

/// A container's memory request, and its part of what only the pod requests. A sidecar is not killed before all that it serves.
fn protected_memory(spec: &PodSpec, container: &Container) -> i128 {
    let requested = |resources: Option<&ResourceRequirements>| {
        quantity(resources.map(|resources| &resources.requests), "memory").map(i128::from)
    };
    let of = |container: &Container| requested(container.resources.as_ref()).unwrap_or(0);
    let part = requested(spec.resources.as_ref()).map_or(0, |whole| {
        // An init container runs beside the sidecars before it.
        let add = |later: i128, init: &Container| if is_sidecar(init) { later + of(init) } else { later.max(of(init)) };
        let of_containers = spec.init_containers.iter().rfold(spec.containers.iter().map(of).sum(), add);
        let count = i128::try_from(spec.init_containers.len() + spec.containers.len()).unwrap_or(1);
        (whole - of_containers) / count.max(1)
    });
    let served = is_sidecar(container).then(|| spec.containers.iter().map(of).min()).flatten();
    of(container).max(served.unwrap_or(0)) + part
}

#[cfg(test)]
mod tests {
    use proto::k8s::core::v1::ResourceRequirements;

    use super::*;

    fn list(entries: &[(&str, &str)]) -> ResourceList {
        entries.iter().map(|(k, v)| ((*k).to_owned(), Quantity { string: (*v).to_owned() })).collect()
    }

    fn pod(requests: &[(&str, &str)], limits: &[(&str, &str)]) -> PodSpec {
        let resources = ResourceRequirements { requests: list(requests), limits: list(limits), ..Default::default() };
        PodSpec {
            containers: vec![Container { resources: Some(resources), ..Default::default() }],
            ..Default::default()
        }
    }

    #[test]
    fn cgroup_parents_have_the_form_of_their_driver() {
        let parent = |driver, qos| cgroup_parent(driver, "kubepods", qos, "1-2");
        assert_eq!(parent(CgroupDriver::Cgroupfs, Qos::Burstable), "/kubepods/burstable/pod1-2");
        assert_eq!(parent(CgroupDriver::Cgroupfs, Qos::Guaranteed), "/kubepods/pod1-2");
        assert_eq!(parent(CgroupDriver::Systemd, Qos::BestEffort), "kubepods-besteffort-pod1_2.slice");
        assert_eq!(root_cgroup(CgroupDriver::Systemd, "my-pods"), "my_pods.slice");
        assert_eq!(root_cgroup(CgroupDriver::Cgroupfs, "my-pods"), "/my-pods");
    }

    #[test]
    fn a_pod_is_limited_only_if_all_its_containers_are() {
        let spec = |more: Option<Container>| {
            let mut spec = pod(&[("cpu", "250m")], &[("cpu", "500m"), ("memory", "64Mi")]);
            spec.containers.extend(more);
            Pod { spec: Some(spec), ..Default::default() }
        };
        let bounded = Limits { cpu_shares: 256, cpu_quota_us: 50_000, memory_bytes: 64 << 20 };
        assert_eq!(pod_limits(&spec(None)), bounded);
        let free = Limits { cpu_shares: 256, ..Limits::default() };
        assert_eq!(pod_limits(&spec(Some(Container::default()))), free);
        assert_eq!(pod_limits(&Pod::default()).cpu_shares, 2);
        let mut whole = spec(Some(Container::default()));
        whole.spec.as_mut().unwrap().resources =
            pod(&[], &[("cpu", "1"), ("memory", "128Mi")]).containers.remove(0).resources;
        let bounded = Limits { cpu_shares: 1024, cpu_quota_us: 100_000, memory_bytes: 128 << 20 };
        assert_eq!(pod_limits(&whole), bounded, "the pod says itself what it may use");
    }

    #[test]
    fn the_burstable_cgroup_gets_the_sum_of_requests() {
        let one = Pod { spec: Some(pod(&[("cpu", "500m")], &[])), ..Default::default() };
        let guaranteed = [("cpu", "2"), ("memory", "1Gi")];
        let other = Pod { spec: Some(pod(&guaranteed, &guaranteed)), ..Default::default() };
        let mut over = one.clone();
        over.status.get_or_insert_default().phase = "Succeeded".into();
        assert_eq!(
            burstable_limits([&one, &one, &other, &over].into_iter().map(burstable_cpu_milli).sum()).cpu_shares,
            1024
        );
        let class = |qos| qos_cgroup(CgroupDriver::Systemd, "kubepods", qos);
        assert_eq!(class(Qos::Burstable).as_deref(), Some("kubepods-burstable.slice"));
        assert_eq!(class(Qos::Guaranteed), None);
    }

    /// The sum overflowed, and the pod with the largest request got the smallest weight.
    #[test]
    fn huge_cpu_requests_do_not_overflow() {
        let greedy = [("cpu", "9e15")];
        let one = Pod { spec: Some(pod(&greedy, &greedy)), ..Default::default() };
        let burstable = Pod { spec: Some(pod(&greedy, &[])), ..Default::default() };
        assert_eq!(pod_limits(&one).cpu_shares, SHARES_MAX);
        assert!(pod_limits(&one).cpu_quota_us > i64::MAX / 2000);
        assert_eq!(
            burstable_limits([&burstable, &burstable].into_iter().map(burstable_cpu_milli).sum()).cpu_shares,
            SHARES_MAX
        );
    }

    #[test]
    fn oom_scores_count_served_containers_requests_of_the_pod_and_its_priority() {
        let mut spec = pod(&[("memory", "1Gi")], &[]);
        spec.init_containers.push(Container { restart_policy: Some("Always".into()), ..Default::default() });
        let scores =
            |spec: &PodSpec| [&spec.init_containers[0], &spec.containers[0]].map(|c| oom_score_adj(spec, c, 4 << 30));
        assert_eq!(scores(&spec), [750, 750]);
        spec.resources = pod(&[("memory", "3Gi")], &[]).containers.remove(0).resources;
        assert_eq!(scores(&spec), [500, 500]);
        spec.priority_class_name = "system-node-critical".into();
        assert_eq!(scores(&spec), [-997, -997]);
    }

    #[test]
    fn requests_become_shares_and_limits_quotas() {
        let spec = pod(&[("cpu", "250m"), ("memory", "1Gi")], &[("cpu", "500m"), ("memory", "2Gi")]);
        let resources = container_resources(&spec, &spec.containers[0], 4 << 30);
        let expected = Resources { cpu_shares: 256, cpu_quota_us: 50_000, memory_bytes: 2 << 30, oom_score_adj: 750 };
        assert_eq!(resources, expected);
    }

    #[test]
    fn zero_cpu_request_gets_minimal_shares_and_a_burstable_oom_score() {
        let spec = pod(&[("cpu", "0"), ("memory", "1Gi")], &[("cpu", "1"), ("memory", "1Gi")]);
        let resources = container_resources(&spec, &spec.containers[0], 4 << 30);
        assert_eq!((resources.cpu_shares, resources.oom_score_adj), (2, 750));
    }

    #[test]
    fn pod_level_limits_are_the_defaults_of_containers() {
        let mut spec = pod(&[], &[("hugepages-2Mi", "2Mi")]);
        spec.resources = pod(&[], &[("cpu", "2"), ("hugepages-2Mi", "8Mi"), ("hugepages-1Gi", "1Gi")])
            .containers
            .remove(0)
            .resources;
        assert_eq!(container_resources(&spec, &spec.containers[0], 1).cpu_shares, 2048);
        let pages = container_huge_pages(&spec, &spec.containers[0]);
        assert_eq!((pages["2Mi"], pages["1Gi"]), (2 << 20, 1 << 30));
    }

    #[test]
    fn overhead_gives_a_best_effort_pod_no_shares() {
        let spec = PodSpec { overhead: list(&[("cpu", "1")]), ..pod(&[], &[]) };
        assert_eq!(pod_limits(&Pod { spec: Some(spec), ..Default::default() }), BEST_EFFORT);
    }

    #[test]
    fn sandbox_resources_exclude_the_overhead() {
        let spec = PodSpec {
            overhead: list(&[("cpu", "250m"), ("memory", "1Mi")]),
            ..pod(&[("cpu", "1")], &[("memory", "1Gi")])
        };
        let (total, overhead) = sandbox_resources(&Pod { spec: Some(spec), ..Default::default() });
        let amounts = [total, overhead].map(|it| (it.cpu_shares, it.cpu_quota_us, it.memory_bytes));
        assert_eq!(amounts, [(1024, 0, 1 << 30), (256, 25_000, 1 << 20)]);
    }
}
