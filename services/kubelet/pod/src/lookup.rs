//! The identity of a pod and its node, and the pod's containers.

use std::{borrow::Cow, net::IpAddr};

use kubelet_runtime::PodKey;
use proto::{
    Kind,
    k8s::core::v1::{Container as ContainerSpec, Pod, PodSpec},
};

/// The node's name and addresses, for the pod's status.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeIdentity {
    pub name: String,
    pub ips: Vec<IpAddr>,
}

pub fn key(pod: &Pod) -> PodKey {
    let meta = pod.meta();
    PodKey { namespace: meta.namespace.clone(), name: meta.name.clone(), uid: meta.uid.clone() }
}

/// Finds a container by name, including init containers and ephemeral ones.
pub fn container<'a>(spec: &'a PodSpec, name: &str) -> Option<Cow<'a, ContainerSpec>> {
    let mut containers = spec.init_containers.iter().chain(&spec.containers);
    let found = containers.find(|container| container.name == name).map(Cow::Borrowed);
    found.or_else(|| ephemeral_containers(spec).find(|container| container.name == name).map(Cow::Owned))
}

/// The containers that were added to the running pod.
pub fn ephemeral_containers(spec: &PodSpec) -> impl Iterator<Item = ContainerSpec> {
    spec.ephemeral_containers.iter().map(objects::pod::ephemeral_container)
}
