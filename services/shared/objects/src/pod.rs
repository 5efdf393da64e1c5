//! Properties of pods: phase, readiness, containers, QoS class, ports.

pub mod defaults;

use prost::Message;
use proto::k8s::{
    core::v1::{Container, ContainerStatus, EphemeralContainer, Pod, PodSpec, PodStatus, ResourceRequirements},
    intstr::IntOrString,
};

use crate::{annotation, condition, resources};

pub use crate::phase::pod as phase;

/// The values of `status.qosClass`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Qos {
    Guaranteed,
    Burstable,
    BestEffort,
}

impl Qos {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Guaranteed => "Guaranteed",
            Self::Burstable => "Burstable",
            Self::BestEffort => "BestEffort",
        }
    }
}

/// The pod's spec; an empty one if it has none.
pub fn spec(pod: &Pod) -> &PodSpec {
    static EMPTY: std::sync::LazyLock<PodSpec> = std::sync::LazyLock::new(PodSpec::default);
    pod.spec.as_ref().unwrap_or(&EMPTY)
}

/// The pod's status; an empty one if it has none.
pub fn status(pod: &Pod) -> &PodStatus {
    static EMPTY: std::sync::LazyLock<PodStatus> = std::sync::LazyLock::new(PodStatus::default);
    pod.status.as_ref().unwrap_or(&EMPTY)
}

pub fn phase(pod: &Pod) -> &str {
    match status(pod).phase.as_str() {
        "" => phase::PENDING,
        phase => phase,
    }
}

/// Whether the condition `Ready` is true.
pub fn is_ready(pod: &Pod) -> bool {
    condition::is_true(&status(pod).conditions, condition::READY)
}

/// Whether the phase is Succeeded or Failed: no container will run again.
pub fn is_terminal(pod: &Pod) -> bool {
    matches!(phase(pod), phase::SUCCEEDED | phase::FAILED)
}

pub fn is_deleting(pod: &Pod) -> bool {
    pod.metadata.as_ref().is_some_and(crate::meta::is_deleting)
}

/// Whether the pod counts as a replica: it is neither terminal nor terminating.
pub fn is_live(pod: &Pod) -> bool {
    !is_terminal(pod) && !is_deleting(pod)
}

pub fn is_scheduled(pod: &Pod) -> bool {
    !spec(pod).node_name.is_empty()
}

/// Whether an init container is a sidecar, which runs as long as the pod.
pub fn is_sidecar(container: &Container) -> bool {
    container.restart_policy.as_deref() == Some("Always")
}

/// All containers in the order in which they start: init containers first.
pub fn containers(pod: &Pod) -> impl Iterator<Item = &Container> {
    spec(pod).init_containers.iter().chain(&spec(pod).containers)
}

pub fn container<'a>(pod: &'a Pod, name: &str) -> Option<&'a Container> {
    containers(pod).find(|container| container.name == name)
}

/// An ephemeral container as a container: both have the same fields.
pub fn ephemeral_container(container: &EphemeralContainer) -> Container {
    let common = container.ephemeral_container_common.as_ref().map(Message::encode_to_vec).unwrap_or_default();
    Container::decode(common.as_slice()).unwrap_or_default()
}

/// The names of all containers, also of ephemeral ones.
pub fn container_names(pod: &Pod) -> impl Iterator<Item = &str> {
    let ephemeral = spec(pod).ephemeral_containers.iter().flat_map(|container| &container.ephemeral_container_common);
    containers(pod).map(|container| container.name.as_str()).chain(ephemeral.map(|common| common.name.as_str()))
}

/// The default container of `logs` and `exec`: the annotated one, else the first.
pub fn default_container(pod: &Pod) -> Option<&Container> {
    let annotated = pod.metadata.as_ref().and_then(|meta| meta.annotations.get(annotation::DEFAULT_CONTAINER));
    annotated.and_then(|name| container(pod, name)).or_else(|| spec(pod).containers.first())
}

pub fn container_status<'a>(pod: &'a Pod, name: &str) -> Option<&'a ContainerStatus> {
    let status = status(pod);
    status.container_statuses.iter().chain(&status.init_container_statuses).find(|status| status.name == name)
}

/// The QoS class, from the requests and limits of the pod or, without those, of its containers.
///
/// <https://kubernetes.io/docs/concepts/workloads/pods/pod-qos/>: only cpu and memory count; a missing request is equal to
/// the limit.
pub fn qos(spec: &PodSpec) -> Qos {
    let containers = || spec.init_containers.iter().chain(&spec.containers);
    let requirements: Vec<Option<&ResourceRequirements>> = match &spec.resources {
        Some(whole) if !whole.requests.is_empty() || !whole.limits.is_empty() => vec![Some(whole)],
        _ => containers().map(|container| container.resources.as_ref()).collect(),
    };
    let amount = |requirements: Option<&ResourceRequirements>, is_limit: bool, name: &str| {
        let requirements = requirements?;
        let list = if is_limit { &requirements.limits } else { &requirements.requests };
        list.get(name).and_then(resources::Amount::of).filter(|amount| !amount.is_zero())
    };
    let (mut is_any, mut is_guaranteed) = (false, !requirements.is_empty());
    for one in requirements {
        for name in ["cpu", "memory"] {
            let (request, limit) = (amount(one, false, name), amount(one, true, name));
            is_any |= request.is_some() || limit.is_some();
            is_guaranteed &= limit.is_some_and(|limit| request.is_none_or(|request| request == limit));
        }
    }
    match (is_any, is_guaranteed) {
        (false, _) => Qos::BestEffort,
        (true, true) => Qos::Guaranteed,
        (true, false) => Qos::Burstable,
    }
}

/// The class in a pod's status. Unlike [`qos`], which selects the cgroup, it treats a zero request as less than its limit.
pub fn qos_class(spec: &PodSpec) -> Qos {
    let is_zero = |own: &ResourceRequirements| {
        let mut requests = ["cpu", "memory"].into_iter().filter_map(|name| own.requests.get(name));
        requests.any(|request| request.amount().is_zero())
    };
    let has_zero = match spec.resources.as_ref().filter(|whole| !whole.limits.is_empty()) {
        Some(whole) => is_zero(whole),
        None => spec.init_containers.iter().chain(&spec.containers).flat_map(|it| &it.resources).any(is_zero),
    };
    match qos(spec) {
        Qos::Guaranteed if has_zero => Qos::Burstable,
        class => class,
    }
}

/// Resolves the target port of a Service or probe; a name is looked up in the pod's containers.
pub fn port_number(pod: &Pod, port: &IntOrString, protocol: &str) -> Option<i32> {
    if port.r#type == 0 {
        return (port.int_val > 0).then_some(port.int_val);
    }
    let is_named = |found: &str| found == protocol || (found.is_empty() && protocol == "TCP");
    spec(pod)
        .containers
        .iter()
        .chain(spec(pod).init_containers.iter().filter(|container| is_sidecar(container)))
        .flat_map(|container| &container.ports)
        .find(|candidate| candidate.name == port.str_val && is_named(&candidate.protocol))
        .map(|found| found.container_port)
}

/// The pod's host ports, as (host address, protocol, port). The address "" means all addresses.
pub fn host_ports(pod: &Pod) -> impl Iterator<Item = (&str, &str, i32)> {
    let is_host = spec(pod).host_network;
    containers(pod).flat_map(|container| &container.ports).filter_map(move |port| {
        let number = if port.host_port == 0 && is_host { port.container_port } else { port.host_port };
        let protocol = if port.protocol.is_empty() { "TCP" } else { port.protocol.as_str() };
        (number > 0).then_some((port.host_ip.as_str(), protocol, number))
    })
}

#[cfg(test)]
mod tests {
    use proto::k8s::{core::v1::ContainerPort, resource::Quantity};

    use super::*;

    fn pod(containers: Vec<Container>) -> Pod {
        Pod { spec: Some(PodSpec { containers, ..Default::default() }), ..Default::default() }
    }

    #[test]
    fn an_ephemeral_container_has_the_fields_of_a_container() {
        let common = proto::k8s::core::v1::EphemeralContainerCommon {
            name: "debug".into(),
            image: "busybox".into(),
            command: vec!["sh".into()],
            image_pull_policy: "Always".into(),
            stdin: true,
            tty: true,
            ..Default::default()
        };
        let ephemeral = EphemeralContainer { ephemeral_container_common: Some(common), ..Default::default() };
        let expected = Container {
            name: "debug".into(),
            image: "busybox".into(),
            command: vec!["sh".into()],
            image_pull_policy: "Always".into(),
            stdin: true,
            tty: true,
            ..Default::default()
        };
        assert_eq!(ephemeral_container(&ephemeral), expected);
        let mut pod = pod(vec![Container { name: "web".into(), ..Default::default() }]);
        pod.spec.as_mut().unwrap().ephemeral_containers.push(ephemeral);
        assert_eq!(container_names(&pod).collect::<Vec<_>>(), ["web", "debug"]);
    }

    fn with(requests: &[(&str, &str)], limits: &[(&str, &str)]) -> Container {
        let list = |pairs: &[(&str, &str)]| {
            let quantity = |text: &str| Quantity { string: text.to_owned() };
            pairs.iter().map(|(name, text)| ((*name).to_owned(), quantity(text))).collect()
        };
        Container {
            resources: Some(ResourceRequirements {
                requests: list(requests),
                limits: list(limits),
                ..Default::default()
            }),
            ..Default::default()
        }
    }

    #[test]
    fn qos_follows_requests_and_limits() {
        let both = [("cpu", "1"), ("memory", "1Gi")];
        assert_eq!(qos(spec(&pod(vec![with(&[], &[])]))), Qos::BestEffort);
        assert_eq!(qos(spec(&pod(vec![with(&both, &both)]))), Qos::Guaranteed);
        assert_eq!(qos(spec(&pod(vec![with(&[], &both)]))), Qos::Guaranteed);
        assert_eq!(qos(spec(&pod(vec![with(&[("cpu", "500m")], &both)]))), Qos::Burstable);
        assert_eq!(qos(spec(&pod(vec![with(&both, &both), with(&[], &[])]))), Qos::Burstable);
        assert_eq!(qos(spec(&pod(vec![with(&[("cpu", "1000m"), ("memory", "1024Mi")], &both)]))), Qos::Guaranteed);
        assert_eq!(qos(spec(&pod(vec![with(&[("example.com/gpu", "1")], &[])]))), Qos::BestEffort);
    }

    #[test]
    fn a_named_port_is_looked_up_in_the_containers() {
        let port = ContainerPort { name: "http".into(), container_port: 8080, ..Default::default() };
        let pod = pod(vec![Container { ports: vec![port], ..Default::default() }]);
        let named = |name: &str| IntOrString { r#type: 1, str_val: name.into(), ..Default::default() };
        assert_eq!(port_number(&pod, &named("http"), "TCP"), Some(8080));
        let (mut meshed, mut sidecar) = (pod.clone(), spec(&pod).containers[0].clone());
        (sidecar.restart_policy, sidecar.ports[0].container_port) = (Some("Always".into()), 15000);
        meshed.spec.get_or_insert_default().init_containers.push(sidecar);
        assert_eq!(port_number(&meshed, &named("http"), "TCP"), Some(8080), "main containers come first");
        assert_eq!(port_number(&pod, &named("http"), "UDP"), None);
        assert_eq!(port_number(&pod, &named("dns"), "TCP"), None);
        assert_eq!(port_number(&pod, &IntOrString { int_val: 81, ..Default::default() }, "TCP"), Some(81));
    }

    #[test]
    fn a_pod_without_a_phase_is_pending() {
        assert_eq!(phase(&Pod::default()), "Pending");
        assert!(is_live(&Pod::default()));
    }
}
