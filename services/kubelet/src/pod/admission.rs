//! Admission of pods to the node: one that names its node itself, or that the scheduler placed on stale information, is
//! refused where it conflicts with the pods that are here. Pure.

use std::{collections::BTreeMap, sync::Arc};

use api_client::events::EventCause;
use kubelet_host::path_name::FileName;
use objects::{
    label,
    node::{is_selected, is_tolerated, untolerated},
    pod::{Qos, is_sidecar, is_terminal, qos, spec, status},
    reason::EVICTED,
    resources::{Amount, Resources, pod_requests},
    taint,
};
use proto::{
    Kind as _,
    k8s::{
        core::v1::{Node, Pod, Taint},
        resource::Quantity,
    },
};

use super::{preemption, runtime_config::with_dots, security::needs_app_armor};
use crate::pressure::{Pressure, Pressures};

/// From this priority on a pod is critical: it is never evicted.
const CRITICAL_PRIORITY: i32 = 2_000_000_000;

/// Sysctls that affect nothing but the pod that sets them.
const SAFE_SYSCTLS: [&str; 12] = [
    "kernel.shm_rmid_forced",
    "net.ipv4.ip_local_port_range",
    "net.ipv4.ip_local_reserved_ports",
    "net.ipv4.ip_unprivileged_port_start",
    "net.ipv4.ping_group_range",
    "net.ipv4.tcp_fin_timeout",
    "net.ipv4.tcp_keepalive_intvl",
    "net.ipv4.tcp_keepalive_probes",
    "net.ipv4.tcp_keepalive_time",
    "net.ipv4.tcp_rmem",
    "net.ipv4.tcp_syncookies",
    "net.ipv4.tcp_wmem",
];

/// Why a pod cannot run on this node, or not any longer; its status in the API says so.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rejection {
    pub reason: String,
    pub message: String,
    /// What its containers get at most to end.
    pub grace_seconds: Option<i64>,
    /// The pod did nothing wrong: its Job does not count it as failed.
    pub is_disruption: bool,
    /// For its Event.
    pub cause: Option<Box<EventCause>>,
}

impl Rejection {
    /// Ends a pod that runs.
    pub fn evicted(message: String, grace_seconds: i64) -> Self {
        Self { reason: EVICTED.to_owned(), message, grace_seconds: Some(grace_seconds), ..Self::default() }
    }
}

/// Rejects a pod that has not started.
pub(super) fn refuse<T>(reason: &str, message: &str) -> Result<T, Rejection> {
    Err(Rejection {
        reason: reason.to_owned(),
        message: format!("Pod was rejected: {message}"),
        ..Rejection::default()
    })
}

pub fn is_critical(pod: &Pod) -> bool {
    spec(pod).priority.unwrap_or(0) >= CRITICAL_PRIORITY
}

/// Rejects pods whose names would lead out of their directories. Container runtimes build paths from these names, too.
///
/// # Errors
/// The pod has to fail with this reason.
pub fn check_names(pod: &Pod) -> Result<(), Rejection> {
    let own = [FileName::parse("namespace", &pod.meta().namespace), FileName::parse("pod name", &pod.meta().name)];
    let containers = objects::pod::containers(pod).map(|container| FileName::container(&container.name));
    let volumes = spec(pod).volumes.iter().map(|volume| FileName::volume(&volume.name));
    let Some(error) = own.into_iter().chain(containers).chain(volumes).find_map(Result::err) else { return Ok(()) };
    let message = format!("Pod was rejected: {error}");
    Err(Rejection { reason: "InvalidName".to_owned(), message, ..Rejection::default() })
}

/// Refuses new pods while the node is short of something. Critical pods are accepted, and with only memory short, those
/// with requests or a toleration.
///
/// # Errors
/// The pod has to fail with this reason.
pub fn check_pressures(pod: &Pod, pressures: &Pressures) -> Result<(), Rejection> {
    let taint =
        Taint { key: taint::MEMORY_PRESSURE.to_owned(), effect: taint::NO_SCHEDULE.to_owned(), ..Taint::default() };
    let is_only_memory = pressures.iter().eq([&Pressure::Memory]);
    let may_use_memory = || qos(spec(pod)) != Qos::BestEffort || is_tolerated(&taint, &spec(pod).tolerations);
    if pressures.is_empty() || is_critical(pod) || (is_only_memory && may_use_memory()) {
        return Ok(());
    }
    let names: Vec<&str> = pressures.iter().map(|pressure| pressure.condition()).collect();
    let message = format!("Pod was rejected: The node had condition: [{}]. ", names.join(" "));
    let cause = Some(Box::new(EventCause::NodeConditions(names.into_iter().map(str::to_owned).collect())));
    Err(Rejection { reason: EVICTED.to_owned(), message, cause, ..Rejection::default() })
}

/// # Errors
/// The pod is for another operating system. Its own `kubernetes.io/os` label counts, too:
/// <https://github.com/kubernetes/kubernetes/blob/v1.36.0/pkg/kubelet/lifecycle/predicate.go>
pub fn check_os(pod: &Pod) -> Result<(), Rejection> {
    if pod.meta().labels.get(label::OS).is_some_and(|os| os != "linux") {
        let message = format!("the pod's label {} must be \"linux\" on this node", label::OS);
        return refuse("PodOSSelectorNodeLabelDoesNotMatch", &message);
    }
    if spec(pod).os.as_ref().is_some_and(|os| os.name != "linux") {
        return refuse("PodOSNotSupported", "Failed to admit pod as the OS field doesn't match node OS");
    }
    Ok(())
}

/// Refuses pods that are for other nodes: those that name their node themselves have not been checked by the scheduler.
///
/// # Errors
/// The pod has to fail with this reason.
pub fn check_placement(pod: &Pod, node: &Node) -> Result<(), Rejection> {
    let (spec, meta) = (spec(pod), node.meta());
    if !is_selected(spec, &meta.name, &meta.labels) {
        let message = "Predicate NodeAffinity failed: node(s) didn't match Pod's node affinity/selector";
        return refuse("NodeAffinity", message);
    }
    Ok(())
}

fn check_taints(pod: &Pod, node: &Node) -> Result<(), Rejection> {
    let taints = node.spec.as_ref().map(|spec| spec.taints.as_slice()).unwrap_or_default();
    if untolerated(taints, &spec(pod).tolerations, &[taint::NO_EXECUTE]).is_some() {
        let message = "Predicate TaintToleration failed: node(s) had taints that the pod didn't tolerate";
        return refuse("TaintToleration", message);
    }
    Ok(())
}

/// # Errors
/// The pod needs `supplementalGroupsPolicy: Strict`, which the node's runtime does not support.
pub fn check_groups_policy(pod: &Pod, node: &Node) -> Result<(), Rejection> {
    let policy = spec(pod).security_context.as_ref().and_then(|context| context.supplemental_groups_policy.as_deref());
    let is_supported = node.status.as_ref().and_then(|status| status.features.as_ref()?.supplemental_groups_policy);
    if policy != Some("Strict") || is_supported == Some(true) {
        return Ok(());
    }
    let message = "the container runtime does not support supplementalGroupsPolicy Strict: upgrade it, or use Merge";
    refuse("SupplementalGroupsPolicyNotSupported", message)
}

/// Refuses pods whose AppArmor profiles the node cannot enforce.
///
/// # Errors
/// The pod has to fail with this reason.
pub fn check_app_armor(pod: &Pod, has_app_armor: bool) -> Result<(), Rejection> {
    if has_app_armor || !needs_app_armor(pod) {
        return Ok(());
    }
    let message = "Pod was rejected: Cannot enforce AppArmor: AppArmor is not enabled on the host".to_owned();
    Err(Rejection { reason: "AppArmor".to_owned(), message, ..Rejection::default() })
}

/// Refuses pods whose volumes must get their SELinux label by an option of the mount.
///
/// # Errors
/// The pod has to fail with this reason.
pub fn check_se_linux(pod: &Pod, has_se_linux: bool) -> Result<(), Rejection> {
    let policy = spec(pod).security_context.as_ref().and_then(|context| context.se_linux_change_policy.as_deref());
    if !has_se_linux || policy != Some("MountOption") {
        return Ok(());
    }
    let message = "Pod was rejected: seLinuxChangePolicy MountOption is not supported: use Recursive".to_owned();
    Err(Rejection { reason: "SELinux".to_owned(), message, ..Rejection::default() })
}

/// Refuses pods that set sysctls which can affect other pods or the node, unless a pattern of `allowed` has them.
///
/// # Errors
/// The pod has to fail with this reason.
pub fn check_sysctls(pod: &Pod, allowed: &[String]) -> Result<(), Rejection> {
    let is_allowed = |name: &str| {
        let name = with_dots(name);
        let matches =
            |pattern: &str| pattern.strip_suffix('*').map_or(pattern == name, |start| name.starts_with(start));
        SAFE_SYSCTLS.contains(&name.as_str()) || allowed.iter().any(|pattern| matches(&with_dots(pattern)))
    };
    let mut sysctls = spec(pod).security_context.iter().flat_map(|context| &context.sysctls);
    let Some(sysctl) = sysctls.find(|sysctl| !is_allowed(&sysctl.name)) else { return Ok(()) };
    let message = format!(
        "Pod was rejected: forbidden sysctl: {:?} not allowlisted. Add it to the node's --allowed-unsafe-sysctls",
        sysctl.name
    );
    Err(Rejection { reason: "SysctlForbidden".to_owned(), message, ..Rejection::default() })
}

/// Checks a new pod against the node and its other pods.
///
/// # Errors
/// The pod has to fail with this reason.
pub fn check<'a>(
    pod: &Pod,
    others: impl Iterator<Item = &'a Pod>,
    allocatable: &BTreeMap<String, Quantity>,
) -> Result<(), Rejection> {
    let others = Vec::from_iter(others.filter(|other| !is_terminal(other)));
    check_requests(pod, &total_requests(others.iter().copied()), allocatable)?;
    check_ports(pod, others.into_iter())
}

/// The pods that a node has accepted, with running totals. [`Admitted::check`] gives the result of [`check`].
#[derive(Default)]
pub struct Admitted {
    pods: BTreeMap<String, Arc<Pod>>,
    with_host_ports: BTreeMap<String, Arc<Pod>>,
    requests: Resources,
}

impl Admitted {
    /// Adds, replaces or removes a pod.
    pub fn set(&mut self, uid: &str, pod: Option<Arc<Pod>>) {
        self.with_host_ports.remove(uid);
        self.requests = self.requests_without(uid);
        self.pods.remove(uid);
        let Some(pod) = pod.filter(|pod| !is_terminal(pod)) else { return };
        self.requests.add(&requests_to_node(&pod));
        if host_ports(&pod).next().is_some() {
            self.with_host_ports.insert(uid.to_owned(), pod.clone());
        }
        self.pods.insert(uid.to_owned(), pod);
    }

    fn requests_without(&self, uid: &str) -> Resources {
        let mut total = self.requests.clone();
        let Some(pod) = self.pods.get(uid) else { return total };
        // A saturated sum cannot be reduced by subtraction.
        if total.0.values().any(|sum| sum.value() == i64::MAX) {
            return total_requests(other_than(&self.pods, uid));
        }
        total.subtract(&requests_to_node(pod));
        total.0.retain(|_, sum| !sum.is_zero());
        total
    }

    /// # Errors
    /// Returns the reason why a pod does not fit in place of its earlier version.
    pub fn check_resize(&self, pod: &Pod, allocatable: &BTreeMap<String, Quantity>) -> Result<(), Rejection> {
        check_requests(pod, &self.requests_without(&pod.meta().uid), allocatable)?;
        check_ports(pod, other_than(&self.with_host_ports, &pod.meta().uid))
    }

    /// # Errors
    /// Returns the reason why a new pod does not fit beside these.
    pub fn check(&self, pod: &Pod, allocatable: &BTreeMap<String, Quantity>) -> Result<(), Rejection> {
        self.check_on(pod, None, allocatable)
    }

    fn check_on(
        &self,
        pod: &Pod,
        node: Option<&Node>,
        allocatable: &BTreeMap<String, Quantity>,
    ) -> Result<(), Rejection> {
        check_requests(pod, &self.requests, allocatable)?;
        self.check_conflicts(pod, node)
    }

    /// The checks that preemption cannot satisfy.
    fn check_conflicts(&self, pod: &Pod, node: Option<&Node>) -> Result<(), Rejection> {
        node.map_or(Ok(()), |node| check_placement(pod, node))?;
        check_ports(pod, self.with_host_ports.values().map(|other| &**other))?;
        node.map_or(Ok(()), |node| check_taints(pod, node))
    }

    /// Returns the pods that must end before a new pod fits. Only critical pods preempt others.
    ///
    /// # Errors
    /// Returns the reason why the pod cannot run on this node.
    pub fn make_room(
        &self,
        pod: &Pod,
        node: Option<&Node>,
        allocatable: &BTreeMap<String, Quantity>,
    ) -> Result<Vec<Arc<Pod>>, Rejection> {
        if !is_critical(pod) {
            return self.check_on(pod, node, allocatable).map(|()| Vec::new());
        }
        self.check_conflicts(pod, node)?;
        let missing = shortage(&requests_to_node(pod), &self.requests, &Resources::of(allocatable));
        preemption::victims(pod, self.pods.values(), &missing)
    }
}

fn other_than<'a>(pods: &'a BTreeMap<String, Arc<Pod>>, uid: &'a str) -> impl Iterator<Item = &'a Pod> {
    pods.iter().filter(move |(other, _)| *other != uid).map(|(_, pod)| &**pod)
}

fn total_requests<'a>(pods: impl Iterator<Item = &'a Pod>) -> Resources {
    let mut total = Resources::default();
    pods.for_each(|pod| total.add(&requests_to_node(pod)));
    total
}

/// The host ports that a pod reserves, as (address, protocol, port). Of the init containers, only sidecars count.
fn host_ports(pod: &Pod) -> impl Iterator<Item = (&str, &str, i32)> {
    let spec = spec(pod);
    let lasting = spec.init_containers.iter().filter(|container| is_sidecar(container)).chain(&spec.containers);
    lasting.flat_map(|container| &container.ports).filter_map(move |port| {
        let number = if port.host_port == 0 && spec.host_network { port.container_port } else { port.host_port };
        let protocol = if port.protocol.is_empty() { "TCP" } else { port.protocol.as_str() };
        (number > 0).then_some((port.host_ip.as_str(), protocol, number))
    })
}

fn check_ports<'a>(pod: &Pod, others: impl Iterator<Item = &'a Pod>) -> Result<(), Rejection> {
    if host_ports(pod).next().is_none() {
        return Ok(());
    }
    for other in others {
        if let Some((_, protocol, port)) =
            host_ports(pod).find(|port| host_ports(other).any(|taken| overlaps(port, &taken)))
        {
            return Err(Rejection {
                reason: "NodePorts".to_owned(),
                message: format!("Pod was rejected: host port {port}/{protocol} is in use on the node"),
                ..Rejection::default()
            });
        }
    }
    Ok(())
}

fn check_requests(pod: &Pod, used: &Resources, allocatable: &BTreeMap<String, Quantity>) -> Result<(), Rejection> {
    let requested = requests_to_node(pod);
    let allocatable = Resources::of(allocatable);
    let missing = shortage(&requested, used, &allocatable);
    let mut names =
        ["pods", "cpu", "memory", "ephemeral-storage"].into_iter().chain(missing.0.keys().map(String::as_str));
    let first = names.find(|name| missing.0.contains_key(*name));
    first.map_or(Ok(()), |name| Err(out_of(name, &requested, used, &allocatable)))
}

/// How much of each requested resource is missing. Extended resources that the node does not list may be cluster-wide.
fn shortage(requested: &Resources, used: &Resources, allocatable: &Resources) -> Resources {
    let mut missing = used.clone();
    missing.add(requested);
    missing.0.retain(|name, needed| {
        let is_limited = allocatable.0.contains_key(name) || name.starts_with("hugepages-");
        is_limited && !requested.get(name).is_zero() && *needed > allocatable.get(name)
    });
    preemption::remaining(&missing, [allocatable])
}

/// What a pod requests, but for the extended resources that it has a ResourceClaim for. Follows `removeMissingExtendedResources`.
pub(super) fn requests_to_node(pod: &Pod) -> Resources {
    let mut requests = pod_requests(pod);
    for mapping in status(pod).extended_resource_claim_status.iter().flat_map(|claim| &claim.request_mappings) {
        requests.0.remove(&mapping.resource_name);
    }
    requests.set("pods", Amount::count(1));
    requests
}

fn out_of(name: &str, requested: &Resources, used: &Resources, allocatable: &Resources) -> Rejection {
    let number = |of: &Resources| if name == "cpu" { of.get(name).milli_value() } else { of.get(name).value() };
    let (requested, used, capacity) = (number(requested), number(used), number(allocatable));
    Rejection {
        reason: format!("OutOf{name}"),
        message: format!(
            "Pod was rejected: Node didn't have enough resource: {name}, requested: {requested}, used: {used}, capacity: {capacity}"
        ),
        ..Rejection::default()
    }
}

/// The same port, on a common address.
fn overlaps(one: &(&str, &str, i32), other: &(&str, &str, i32)) -> bool {
    let is_any = |address: &str| matches!(address, "" | "0.0.0.0" | "::");
    (one.1, one.2) == (other.1, other.2) && (is_any(one.0) || is_any(other.0) || one.0 == other.0)
}

#[cfg(test)]
mod tests {
    use proto::k8s::core::v1::{
        Container, ContainerPort, NodeSpec, PodOs, PodSecurityContext, PodSpec, PodStatus, ResourceRequirements,
        Sysctl, Toleration,
    };

    use super::*;

    fn quantities(pairs: &[(&str, &str)]) -> BTreeMap<String, Quantity> {
        pairs.iter().map(|(name, text)| ((*name).to_owned(), Quantity { string: (*text).to_owned() })).collect()
    }

    fn pod(host_port: i32, host_ip: &str, cpu: &str) -> Pod {
        let port = ContainerPort { container_port: 80, host_port, host_ip: host_ip.into(), ..Default::default() };
        let resources = ResourceRequirements { requests: quantities(&[("cpu", cpu)]), ..Default::default() };
        let container = Container { ports: vec![port], resources: Some(resources), ..Default::default() };
        Pod { spec: Some(PodSpec { containers: vec![container], ..Default::default() }), ..Default::default() }
    }

    #[test]
    fn running_totals_give_the_result_of_a_recount() {
        use rand::{RngExt, SeedableRng, seq::IndexedRandom};

        let (mut random, node) =
            (rand::rngs::StdRng::seed_from_u64(test_seeds::seed(1)), quantities(&[("cpu", "2"), ("pods", "4")]));
        let (mut admitted, mut pods) = (Admitted::default(), BTreeMap::<String, Option<Arc<Pod>>>::new());
        for _ in 0..500 {
            let cpu = ["0", "1m", "300m", "700m", "1", "1e40"].choose(&mut random).unwrap();
            let mut new = pod(random.random_range(-8..3).max(0), "", cpu);
            assert_eq!(admitted.check(&new, &node), check(&new, pods.values().filter_map(Option::as_deref), &node));
            new.meta_mut().uid = "0".into();
            let others = pods.iter().filter(|(uid, _)| *uid != "0").filter_map(|(_, pod)| pod.as_deref());
            assert_eq!(admitted.check_resize(&new, &node), check(&new, others, &node));
            if random.random_ratio(1, 5) {
                new.status = Some(PodStatus { phase: "Failed".into(), ..Default::default() });
            }
            let (uid, new) = (random.random_range(0..5).to_string(), random.random_ratio(3, 4).then(|| Arc::new(new)));
            admitted.set(&uid, new.clone());
            pods.insert(uid, new);
        }
    }

    #[test]
    fn a_resize_needs_only_the_total_of_other_pods() {
        let mut admitted = Admitted::default();
        for uid in ["", "other"] {
            admitted.set(uid, Some(Arc::new(pod(0, "", "1"))));
        }
        admitted.pods.remove("other");
        let fits = |cpu| admitted.check_resize(&pod(0, "", cpu), &quantities(&[("cpu", "3")])).is_ok();
        assert_eq!(["2", "3"].map(fits), [true, false]);
    }

    fn reason(pod: &Pod, others: &[Pod], allocatable: &[(&str, &str)]) -> String {
        check(pod, others.iter(), &quantities(allocatable))
            .map_or_else(|rejection| rejection.reason, |()| String::new())
    }

    #[test]
    fn a_node_in_need_takes_only_pods_that_it_will_not_evict() {
        let best_effort = Pod { spec: Some(PodSpec::default()), ..Default::default() };
        let with_requests = pod(0, "", "1");
        let mut critical = best_effort.clone();
        critical.spec.as_mut().unwrap().priority = Some(2_000_001_000);
        let mut tolerant = best_effort.clone();
        tolerant.spec.as_mut().unwrap().tolerations =
            vec![Toleration { operator: "Exists".into(), ..Default::default() }];
        let accepted = |pressures: &[Pressure]| {
            let pressures = pressures.iter().copied().collect();
            [&best_effort, &with_requests, &critical, &tolerant].map(|pod| check_pressures(pod, &pressures).is_ok())
        };
        assert_eq!(accepted(&[]), [true; 4]);
        assert_eq!(accepted(&[Pressure::Memory]), [false, true, true, true]);
        assert_eq!(accepted(&[Pressure::Disk]), [false, false, true, false]);
        let rejection = check_pressures(&best_effort, &[Pressure::Memory, Pressure::Disk].into()).unwrap_err();
        assert_eq!(rejection.message, "Pod was rejected: The node had condition: [MemoryPressure DiskPressure]. ");
        let conditions = vec!["MemoryPressure".to_owned(), "DiskPressure".to_owned()];
        assert_eq!(rejection.cause.as_deref(), Some(&EventCause::NodeConditions(conditions)));
    }

    #[test]
    fn a_pod_for_another_node_is_refused() {
        let mut node = Node::default();
        node.meta_mut().labels.insert("disk".into(), "fast".into());
        let refused = |change: fn(&mut PodSpec), node: &Node| {
            let mut spec = PodSpec::default();
            change(&mut spec);
            let pod = Pod { spec: Some(spec), ..Default::default() };
            let refused = check_os(&pod).and_then(|()| Admitted::default().check_conflicts(&pod, Some(node))).err();
            refused.map(|rejection| rejection.reason).unwrap_or_default()
        };
        assert_eq!(refused(|spec| _ = spec.node_selector.insert("disk".into(), "fast".into()), &node), "");
        assert_eq!(refused(|spec| _ = spec.node_selector.insert("disk".into(), "slow".into()), &node), "NodeAffinity");
        let windows = |spec: &mut PodSpec| spec.os = Some(PodOs { name: "windows".into() });
        assert_eq!(refused(windows, &node), "PodOSNotSupported");
        let taint = Taint { key: "broken".into(), effect: "NoExecute".into(), ..Taint::default() };
        node.spec = Some(NodeSpec { taints: vec![taint], ..Default::default() });
        assert_eq!(refused(|_| {}, &node), "TaintToleration");
    }

    #[test]
    fn unsafe_sysctls_need_the_permission_of_the_node() {
        let reason = |name: &str, allowed: &[&str]| {
            let sysctls = vec![Sysctl { name: name.into(), value: "1".into() }];
            let security_context = Some(PodSecurityContext { sysctls, ..Default::default() });
            let pod = Pod { spec: Some(PodSpec { security_context, ..Default::default() }), ..Default::default() };
            let allowed: Vec<String> = allowed.iter().map(|&pattern| pattern.into()).collect();
            check_sysctls(&pod, &allowed).err().map(|rejection| rejection.reason).unwrap_or_default()
        };
        assert_eq!(reason("kernel.shm_rmid_forced", &[]), "");
        assert_eq!(reason("net/ipv4/tcp_syncookies", &[]), "");
        for allowed in [&[][..], &[""], &["kernel.msg"], &["net.*"]] {
            assert_eq!(reason("kernel.msgmax", allowed), "SysctlForbidden", "{allowed:?}");
        }
        for allowed in ["kernel.msgmax", "kernel/msg*", "*"] {
            assert_eq!(reason("kernel.msgmax", &["net.*", allowed]), "", "{allowed}");
        }
    }

    #[test]
    fn two_pods_cannot_have_one_host_port() {
        let taken = [pod(8080, "127.0.0.1", "1")];
        assert_eq!(reason(&pod(8080, "", "1"), &taken, &[]), "NodePorts");
        assert_eq!(reason(&pod(8080, "127.0.0.2", "1"), &taken, &[]), "");
        let mut ended = taken;
        ended[0].status = Some(PodStatus { phase: "Failed".into(), ..Default::default() });
        assert_eq!(reason(&pod(8080, "", "1"), &ended, &[]), "");
    }

    #[test]
    fn requests_beyond_what_is_left_are_refused_with_the_numbers() {
        let others = [pod(0, "", "1500m")];
        let node = [("cpu", "2"), ("pods", "2")];
        assert_eq!(reason(&pod(0, "", "500m"), &others, &node), "");
        let rejection = check(&pod(0, "", "600m"), others.iter(), &quantities(&node)).unwrap_err();
        assert_eq!(rejection.reason, "OutOfcpu");
        assert!(
            rejection.message.ends_with("cpu, requested: 600, used: 1500, capacity: 2000"),
            "{}",
            rejection.message
        );
        assert_eq!(reason(&pod(0, "", "0"), &others, &[("cpu", "1"), ("pods", "1")]), "OutOfpods");
    }

    #[test]
    fn a_resource_with_a_claim_needs_no_device_plugin() {
        let (mut wanting, node) = (pod(0, "", "1"), [("example.com/gpu", "0")]);
        let resources = wanting.spec.as_mut().unwrap().containers[0].resources.get_or_insert_default();
        resources.requests = quantities(&[("example.com/gpu", "1")]);
        assert_eq!(reason(&wanting, &[], &node), "OutOfexample.com/gpu");
        let claim = wanting.status.get_or_insert_default().extended_resource_claim_status.get_or_insert_default();
        claim.request_mappings.push(Default::default());
        claim.request_mappings[0].resource_name = "example.com/gpu".into();
        assert_eq!(reason(&wanting, &[], &node), "");
    }

    #[test]
    fn only_nodes_with_se_linux_refuse_to_label_by_mount_options() {
        let is_refused = |policy: &str, has_se_linux| {
            let mut pod = Pod::default();
            let context = pod.spec.get_or_insert_default().security_context.get_or_insert_default();
            context.se_linux_change_policy = Some(policy.to_owned());
            check_se_linux(&pod, has_se_linux).is_err()
        };
        assert!(is_refused("MountOption", true) && !is_refused("MountOption", false) && !is_refused("Recursive", true));
    }

    #[test]
    fn os_label_of_a_pod_must_match_the_node() {
        for (os, is_admitted) in [("linux", true), ("windows", false), ("", false)] {
            let mut pod = Pod::default();
            pod.meta_mut().labels.insert(label::OS.into(), os.into());
            assert_eq!(check_os(&pod).is_ok(), is_admitted, "{os}");
        }
    }

    #[test]
    fn first_missing_resource_is_the_reason() {
        let cases: [(&[&str], &str, &str); 5] = [
            (&["cpu"], "1", "OutOfpods"),
            (&["memory", "cpu"], "9", "OutOfcpu"),
            (&["memory", "ephemeral-storage"], "9", "OutOfmemory"),
            (&["hugepages-16Mi"], "9", "OutOfhugepages-16Mi"),
            (&["example.com/license"], "9", "NodePorts"),
        ];
        for (names, pods, expected) in cases {
            let mut new = pod(8080, "", "0");
            let requests = quantities(&Vec::from_iter(names.iter().map(|name| (*name, "2"))));
            new.spec.as_mut().unwrap().containers[0].resources.as_mut().unwrap().requests = requests;
            let node = [("pods", pods), ("cpu", "1"), ("memory", "1"), ("ephemeral-storage", "1")];
            assert_eq!(reason(&new, &[pod(8080, "", "0")], &node), expected);
        }
    }

    #[test]
    fn strict_groups_need_support_by_the_runtime() {
        for (policy, support, is_admitted) in
            [("Strict", Some(true), true), ("Strict", None, false), ("Merge", None, true)]
        {
            let (mut pod, mut node) = (Pod::default(), Node::default());
            let context = pod.spec.get_or_insert_default().security_context.get_or_insert_default();
            context.supplemental_groups_policy = Some(policy.to_owned());
            node.status.get_or_insert_default().features.get_or_insert_default().supplemental_groups_policy = support;
            assert_eq!(check_groups_policy(&pod, &node).is_ok(), is_admitted);
        }
    }

    #[test]
    fn init_containers_reserve_host_ports_only_as_sidecars() {
        for (policy, expected) in [(None, ""), (Some("Always"), "NodePorts")] {
            let mut new = pod(8080, "", "1");
            let spec = new.spec.as_mut().unwrap();
            spec.init_containers = std::mem::take(&mut spec.containers);
            spec.init_containers[0].restart_policy = policy.map(str::to_owned);
            assert_eq!(reason(&new, &[pod(8080, "", "1")], &[]), expected);
        }
    }
}
