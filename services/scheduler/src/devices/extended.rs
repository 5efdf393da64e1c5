//! Extended resources that device classes stand for (KEP-5004): the claim that a pod needs for them.

use objects::{
    meta::generated_name,
    pod::is_sidecar,
    resource_claim::{EXTENDED_ANNOTATION, FINALIZER},
};
use proto::{
    Kind,
    k8s::{
        core::v1::{Container, ContainerExtendedResourceRequest, Pod, PodSpec},
        meta::v1::{ObjectMeta, OwnerReference},
        resource::v1::{DeviceClaim, DeviceRequest, ExactDeviceRequest, ResourceClaim, ResourceClaimSpec},
    },
};

use crate::requirements::PodInfo;

/// What one container requests of one extended resource.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExtendedRequest {
    pub resource: String,
    container: String,
    /// Of the container, among init containers and containers.
    position: usize,
    /// Of the resource, among all that the container requests.
    nth: usize,
    count: i64,
    /// Whether the container ends before the next one starts.
    is_init: bool,
}

impl ExtendedRequest {
    /// Those of all containers of a pod, by resource and then in the order of the containers.
    pub fn all_of(spec: &PodSpec) -> Vec<Self> {
        let init = spec.init_containers.iter().map(|container| (container, !is_sidecar(container)));
        let containers = init.chain(spec.containers.iter().map(|container| (container, false)));
        let mut all = Vec::new();
        for (position, (Container { name, resources, .. }, is_init)) in containers.enumerate() {
            for (nth, (resource, amount)) in resources.iter().flat_map(|resources| &resources.requests).enumerate() {
                if resource.contains('/') && amount.value() > 0 {
                    let (resource, container) = (resource.clone(), name.clone());
                    all.push(Self { resource, container, position, nth, count: amount.value(), is_init });
                }
            }
        }
        all.sort_by(|one, other| one.resource.cmp(&other.resource));
        all
    }

    /// What the claim calls it. Drivers see this name.
    fn name(&self) -> String {
        format!("container-{}-request-{}", self.position, self.nth)
    }
}

/// The claim for those extended resources of a pod that a node has no device plugin for.
#[derive(Clone, Debug, PartialEq)]
pub struct ExtendedClaim {
    /// As it is to be created.
    pub claim: ResourceClaim,
    /// Which containers get the devices of which requests.
    pub mappings: Vec<ContainerExtendedResourceRequest>,
}

impl ExtendedClaim {
    /// A name for the claim of a pod.
    pub fn name(pod: &PodInfo, suffix: &str) -> String {
        generated_name(&format!("{}-extended-resources-", pod.key.name), suffix)
    }

    /// The claim for the resources that have a class; `None` if none has.
    pub fn of<'a>(pod: &PodInfo, name: &str, class_of: impl Fn(&str) -> Option<&'a str>) -> Option<Self> {
        let mut parts = Parts::default();
        for of_resource in pod.extended_requests.chunk_by(|one, other| one.resource == other.resource) {
            if let Some(class) = class_of(&of_resource[0].resource) {
                parts.add(of_resource, class);
            }
        }
        let Parts { mut requests, mappings } = parts;
        if requests.is_empty() {
            return None;
        }
        requests.sort_by(|one, other| one.name.cmp(&other.name));
        let owner = OwnerReference {
            api_version: "v1".to_owned(),
            kind: Pod::KIND.to_owned(),
            name: pod.key.name.to_string(),
            uid: pod.uid.clone(),
            controller: Some(true),
            block_owner_deletion: None,
        };
        let metadata = ObjectMeta {
            namespace: pod.key.namespace.to_string(),
            name: name.to_owned(),
            annotations: [(EXTENDED_ANNOTATION.to_owned(), "true".to_owned())].into(),
            owner_references: vec![owner],
            finalizers: vec![FINALIZER.to_owned()],
            ..Default::default()
        };
        let spec = ResourceClaimSpec { devices: Some(DeviceClaim { requests, ..Default::default() }) };
        Some(Self { claim: ResourceClaim { metadata: Some(metadata), spec: Some(spec), status: None }, mappings })
    }
}

#[derive(Default)]
struct Parts {
    requests: Vec<DeviceRequest>,
    mappings: Vec<ContainerExtendedResourceRequest>,
}

impl Parts {
    /// Adds what containers request of one resource. Each container that keeps running has devices of its own. An init container
    /// borrows those of the ones that start after it; for what is still missing, all init containers share one request.
    /// Follows `createRequestsAndMappings`.
    fn add(&mut self, all: &[ExtendedRequest], class: &str) {
        let lasting = || all.iter().filter(|wanted| !wanted.is_init);
        let later = |position: usize| lasting().filter(move |lender| lender.position > position);
        let missing = |init: &ExtendedRequest| {
            later(init.position).fold(init.count, |missing, lender| missing.saturating_sub(lender.count))
        };
        for wanted in lasting() {
            self.request(wanted, class, wanted.count);
            self.map(wanted, wanted);
        }
        let inits = || all.iter().filter(|wanted| wanted.is_init);
        // The first of those that miss the most.
        let shared = inits().rev().filter(|init| missing(init) > 0).max_by_key(|init| missing(init));
        if let Some(shared) = shared {
            self.request(shared, class, missing(shared));
        }
        for init in inits() {
            let mut needed = init.count;
            for lender in later(init.position).chain(shared) {
                if needed > 0 {
                    self.map(init, lender);
                    needed -= lender.count;
                }
            }
        }
    }

    fn request(&mut self, wanted: &ExtendedRequest, class: &str, count: i64) {
        let exactly = ExactDeviceRequest {
            device_class_name: class.to_owned(),
            allocation_mode: "ExactCount".to_owned(),
            count,
            ..Default::default()
        };
        self.requests.push(DeviceRequest { name: wanted.name(), exactly: Some(exactly), ..Default::default() });
    }

    /// A container gets the devices that were requested for `owner`.
    fn map(&mut self, wanted: &ExtendedRequest, owner: &ExtendedRequest) {
        self.mappings.push(ContainerExtendedResourceRequest {
            container_name: wanted.container.clone(),
            resource_name: wanted.resource.clone(),
            request_name: owner.name(),
        });
    }
}
