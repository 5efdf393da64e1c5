//! Which changes of an object concern which controller. Pure, and free of allocations, because every pod event runs it.
//!
//! A fingerprint must cover every mutable field that its controller reads. The uid covers the immutable ones.

use std::hash::{BuildHasher, Hash, Hasher};

use objects::{
    meta::controller_of,
    pod::{is_deleting, is_ready, is_terminal, spec, status},
    quota::usage::{overdue_at, resizing_containers},
    resource_claim::extended_claim_name,
};
use proto::{
    Kind, Resource,
    k8s::{
        core::v1::{PersistentVolumeClaim, Pod, Service},
        rbac::v1::ClusterRole,
        resource::v1::ResourceClaim,
    },
};

use super::terms::{HASHER, hash};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Interest {
    Endpoints,
    Disruption,
    Quota,
}

/// A hash of the fields that each [`Interest`] depends on; `None` if it ignores the object.
#[derive(Default, PartialEq)]
pub struct Fingerprints {
    endpoints: Option<u64>,
    disruption: Option<u64>,
    quota: Option<u64>,
}

impl Fingerprints {
    pub(super) fn of(&self, interest: Interest) -> Option<u64> {
        match interest {
            Interest::Endpoints => self.endpoints,
            Interest::Disruption => self.disruption,
            Interest::Quota => self.quota,
        }
    }
}

/// A kind that controllers select.
pub trait Selectable: Resource {
    /// By default, every change is relevant.
    fn fingerprints(&self) -> Fingerprints {
        let version = Some(hash((&self.meta().uid, &self.meta().resource_version)));
        Fingerprints { endpoints: version, disruption: version, quota: version }
    }
}

impl Selectable for ClusterRole {}
impl Selectable for PersistentVolumeClaim {}
impl Selectable for ResourceClaim {}
impl Selectable for Service {}

impl Selectable for Pod {
    fn fingerprints(&self) -> Fingerprints {
        let uid = hash(&self.meta().uid);
        let health = (uid, is_deleting(self), is_ready(self));
        let owner = controller_of(self.meta()).map(|it| (&it.uid, &it.api_version, &it.kind, &it.name));
        Fingerprints {
            endpoints: addresses(self).map(|addresses| hash((health, addresses))),
            disruption: Some(hash((health, owner))),
            quota: Some(usage(self, uid)),
        }
    }
}

fn addresses(pod: &Pod) -> Option<u64> {
    let status = status(pod);
    if is_terminal(pod) || status.pod_ip.is_empty() && status.pod_ips.is_empty() {
        return None;
    }
    let mut hasher = HASHER.build_hasher();
    (&spec(pod).node_name, &status.pod_ip).hash(&mut hasher);
    for address in &status.pod_ips {
        address.ip.hash(&mut hasher);
    }
    Some(hasher.finish())
}

fn usage(pod: &Pod, uid: u64) -> u64 {
    let (spec, mut hasher) = (spec(pod), HASHER.build_hasher());
    (uid, is_terminal(pod), overdue_at(pod), spec.active_deadline_seconds, extended_claim_name(pod)).hash(&mut hasher);
    for status in resizing_containers(pod) {
        let actual = status.resources.iter().flat_map(|it| it.requests.iter().chain(&it.limits));
        for (name, quantity) in actual.chain(&status.allocated_resources) {
            (&status.name, name, &quantity.string).hash(&mut hasher);
        }
    }
    let containers = spec.containers.iter().chain(&spec.init_containers);
    for (name, quantity) in resizing_containers(pod).flat_map(|it| &it.allocated_resources) {
        (name, &quantity.string).hash(&mut hasher);
    }
    let actual = resizing_containers(pod).map(|it| &it.resources);
    for resources in containers.map(|container| &container.resources).chain([&spec.resources]).chain(actual) {
        resources.as_ref().map(|it| (it.requests.len(), it.limits.len())).hash(&mut hasher);
        for (name, quantity) in resources.iter().flat_map(|it| it.requests.iter().chain(&it.limits)) {
            (name, &quantity.string).hash(&mut hasher);
        }
    }
    hasher.finish()
}
