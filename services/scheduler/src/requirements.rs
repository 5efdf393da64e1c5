//! What a pod requires of its node, read from the pod once per change.
//!
//! Pods that were made from one template differ in little more than their names. What they share is a [`PodTemplate`], of
//! which the cache keeps one copy: alike are the pods that have the same one.

use std::{
    cmp::Reverse,
    collections::BTreeMap,
    fmt,
    hash::{DefaultHasher, Hash, Hasher},
    ops::Deref,
    sync::Arc,
};

use objects::{
    condition,
    node::NAME_FIELD,
    reason,
    resource_claim::PodClaim,
    volume::{ClaimUse, claims_of},
};
use prost::Message;
use proto::{
    Kind,
    k8s::core::v1::{
        Affinity, NodeSelector, NodeSelectorTerm, Pod, PodCondition, PodSpec, PreferredSchedulingTerm, Toleration,
    },
};

use crate::{
    affinity::PodAffinity,
    devices::extended::ExtendedRequest,
    disks::{Disk, disks_of},
    profile::Profile,
    resources::{self, CpuMemory, PodRequests, Resources},
    spread::Spread,
};

/// A pod's namespace and name.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct PodKey {
    pub namespace: Arc<str>,
    pub name: Arc<str>,
}

impl PodKey {
    pub fn new(namespace: &str, name: &str) -> Self {
        Self { namespace: namespace.into(), name: name.into() }
    }
}

impl fmt::Display for PodKey {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}/{}", self.namespace, self.name)
    }
}

/// A `hostPort` of a container.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct HostPort {
    pub protocol: String,
    pub port: i32,
    /// Empty: all addresses of the node.
    pub address: String,
}

impl HostPort {
    pub fn conflicts_with(&self, other: &Self) -> bool {
        let same_address = self.address == other.address || self.address.is_empty() || other.address.is_empty();
        self.port == other.port && self.protocol == other.protocol && same_address
    }
}

/// What scheduling depends on, but for what each pod has for itself.
#[derive(Clone, Debug, PartialEq)]
pub struct PodTemplate {
    /// Of everything below: different templates are told apart by it at once.
    hash: u64,
    pub namespace: Arc<str>,
    pub labels: BTreeMap<String, String>,
    pub priority: i32,
    pub requests: Resources,
    /// For scoring: containers without a request count with a default one.
    pub non_zero_requests: CpuMemory,
    /// What each container requests of extended resources. Device classes may stand for these.
    pub extended_requests: Vec<ExtendedRequest>,
    pub host_ports: Vec<HostPort>,
    pub disks: Vec<Disk>,
    pub affinity: PodAffinity,
    /// The uid of the ReplicaSet, ReplicationController or StatefulSet that controls the pod.
    pub replicated_by: Option<String>,
    /// False for `preemptionPolicy: Never`.
    pub may_preempt: bool,
    pub node_selector: BTreeMap<String, String>,
    pub required_affinity: Option<NodeSelector>,
    pub preferred_affinity: Vec<PreferredSchedulingTerm>,
    /// The only nodes that the required affinity can match, where it names them.
    pub node_names: Option<Vec<String>>,
    pub tolerations: Vec<Toleration>,
    pub spread: Spread,
    /// Images of all containers, with a tag or digest.
    pub images: Vec<String>,
    /// Images of image volumes, in the same form.
    pub volume_images: Vec<String>,
}

impl Eq for PodTemplate {}

impl Hash for PodTemplate {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_u64(self.hash);
    }
}

impl PodTemplate {
    pub fn of(pod: &Pod) -> Self {
        Self::with_affinity(pod, objects::pod::spec(pod).affinity.as_ref())
    }

    /// The template that the pod would have with this affinity.
    pub(crate) fn with_affinity(pod: &Pod, affinity: Option<&Affinity>) -> Self {
        let (spec, meta) = (objects::pod::spec(pod), pod.meta());
        let namespace: Arc<str> = meta.namespace.as_str().into();
        let node_affinity = affinity.and_then(|affinity| affinity.node_affinity.clone());
        let node_affinity = node_affinity.unwrap_or_default();
        let containers = spec.init_containers.iter().chain(&spec.containers);
        let PodRequests { amounts, non_zero } = resources::pod_requests(pod);
        let mut template = Self {
            hash: 0,
            affinity: PodAffinity::of(affinity, &namespace, &meta.labels),
            namespace,
            labels: meta.labels.clone(),
            priority: spec.priority.unwrap_or_default(),
            requests: amounts,
            non_zero_requests: non_zero,
            extended_requests: ExtendedRequest::all_of(spec),
            host_ports: host_ports(spec),
            disks: disks_of(spec),
            replicated_by: replicated_by(pod).cloned(),
            may_preempt: spec.preemption_policy.as_deref() != Some("Never"),
            node_selector: spec.node_selector.clone(),
            node_names: node_affinity
                .required_during_scheduling_ignored_during_execution
                .as_ref()
                .and_then(|required| node_names(&required.node_selector_terms)),
            required_affinity: node_affinity.required_during_scheduling_ignored_during_execution,
            preferred_affinity: node_affinity.preferred_during_scheduling_ignored_during_execution,
            tolerations: spec.tolerations.clone(),
            spread: Spread::of(&spec.topology_spread_constraints, &meta.labels),
            images: containers.map(|container| tagged(&container.image)).collect(),
            volume_images: volume_images_of(spec),
        };
        template.hash = template.hash_of(spec, affinity);
        template
    }

    /// Whether this is the pod's template. Affinities and spread constraints are not compared.
    pub(crate) fn describes(&self, pod: &Pod) -> bool {
        let Self {
            hash: _,
            namespace,
            labels,
            priority,
            requests,
            non_zero_requests,
            extended_requests,
            host_ports: ports,
            disks,
            affinity: _,
            replicated_by: owner,
            may_preempt,
            node_selector,
            required_affinity: _,
            preferred_affinity: _,
            node_names: _,
            tolerations,
            spread: _,
            images,
            volume_images,
        } = self;
        let (spec, meta) = (objects::pod::spec(pod), pod.meta());
        let has_requests = || {
            let PodRequests { amounts, non_zero } = resources::pod_requests(pod);
            *requests == amounts && *non_zero_requests == non_zero
        };
        let containers = spec.init_containers.iter().chain(&spec.containers);
        owner.as_ref() == replicated_by(pod)
            && **namespace == *meta.namespace
            && *labels == meta.labels
            && *priority == spec.priority.unwrap_or_default()
            && *may_preempt == (spec.preemption_policy.as_deref() != Some("Never"))
            && *node_selector == spec.node_selector
            && *tolerations == spec.tolerations
            && images.len() == containers.clone().count()
            && containers
                .zip(images)
                .all(|(container, image)| *image == container.image || *image == tagged(&container.image))
            && *volume_images == volume_images_of(spec)
            && *ports == host_ports(spec)
            && *disks == disks_of(spec)
            && *extended_requests == ExtendedRequest::all_of(spec)
            && has_requests()
    }

    fn hash_of(&self, spec: &PodSpec, affinity: Option<&Affinity>) -> u64 {
        let mut hasher = DefaultHasher::new();
        (&self.namespace, &self.labels, self.priority, &self.requests, &self.replicated_by).hash(&mut hasher);
        (&self.host_ports, &self.disks, &self.node_selector, &self.images, self.may_preempt).hash(&mut hasher);
        self.volume_images.hash(&mut hasher);
        affinity.iter().for_each(|affinity| affinity.encode_to_vec().hash(&mut hasher));
        spec.tolerations.iter().for_each(|toleration| toleration.encode_to_vec().hash(&mut hasher));
        let constraints = &spec.topology_spread_constraints;
        constraints.iter().for_each(|constraint| constraint.encode_to_vec().hash(&mut hasher));
        hasher.finish()
    }
}

/// A ResourceClaim that a pod uses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResourceClaimUse {
    /// `None` until it is made and the pod's status names it.
    pub claim: Option<String>,
    /// Whether it is made for this pod alone.
    pub is_own: bool,
}

/// What counts of a pod that is on a node: it takes resources there, and the rules of other pods may concern it.
///
/// Dereferences to its [`PodTemplate`].
#[derive(Clone, Debug, PartialEq)]
pub struct PodInfo {
    pub key: PodKey,
    pub uid: String,
    pub claims: Vec<ClaimUse>,
    pub resource_claims: Vec<ResourceClaimUse>,
    pub is_terminating: bool,
    /// Whether it is terminating because a scheduler preempted it.
    pub is_preempted: bool,
    /// Seconds since 1970; `None` until its kubelet has started it.
    pub started_at: Option<i64>,
    pub template: Arc<PodTemplate>,
}

impl Deref for PodInfo {
    type Target = PodTemplate;

    fn deref(&self) -> &PodTemplate {
        &self.template
    }
}

impl PodInfo {
    pub fn of(pod: &Pod) -> Self {
        Self::with_template(pod, pod.meta().name.as_str().into(), Arc::new(PodTemplate::of(pod)))
    }

    pub(crate) fn with_template(pod: &Pod, name: Arc<str>, template: Arc<PodTemplate>) -> Self {
        let (status, meta) = (objects::pod::status(pod), pod.meta());
        let is_terminating = objects::pod::is_deleting(pod);
        let is_preempted = |condition: &PodCondition| {
            condition.r#type == condition::DISRUPTION_TARGET
                && condition.status == condition::TRUE
                && condition.reason == reason::PREEMPTION_BY_SCHEDULER
        };
        Self {
            key: PodKey { namespace: template.namespace.clone(), name },
            uid: meta.uid.clone(),
            claims: claims_of(pod),
            resource_claims: resource_claims(pod),
            is_terminating,
            is_preempted: is_terminating && status.conditions.iter().any(is_preempted),
            started_at: status.start_time.as_ref().map(|time| time.seconds),
            template,
        }
    }

    /// Whether it uses claims to volumes or devices. These change apart from the rest, and each pod has its own.
    pub fn has_claims(&self) -> bool {
        !(self.claims.is_empty() && self.resource_claims.is_empty())
    }

    /// Whether some of its ResourceClaims are still to be made.
    pub fn waits_for_claims(&self) -> bool {
        self.resource_claims.iter().any(|used| used.claim.is_none())
    }

    /// Sorts the most important pod first: by priority, then the one that started first. A pod that has not started yet
    /// counts as the last one.
    pub fn importance(&self) -> (Reverse<i32>, i64) {
        (Reverse(self.priority), self.started_at.unwrap_or(i64::MAX))
    }
}

/// A pod to schedule, with the profile that decides about it.
///
/// Dereferences to the [`PodInfo`], which the cache keeps once the pod has a node.
#[derive(Clone, Debug, PartialEq)]
pub struct PodRequirements {
    pub info: Arc<PodInfo>,
    pub profile: Arc<Profile>,
}

impl Deref for PodRequirements {
    type Target = Arc<PodInfo>;

    fn deref(&self) -> &Arc<PodInfo> {
        &self.info
    }
}

impl PodRequirements {
    /// With the default profile.
    pub fn of(pod: &Pod) -> Self {
        Self { info: Arc::new(PodInfo::of(pod)), profile: Profile::shared_default().clone() }
    }
}

fn replicated_by(pod: &Pod) -> Option<&String> {
    let owner = objects::meta::controller_of(pod.meta())?;
    matches!(owner.kind.as_str(), "ReplicaSet" | "ReplicationController" | "StatefulSet").then_some(&owner.uid)
}

fn resource_claims(pod: &Pod) -> Vec<ResourceClaimUse> {
    let mut uses = Vec::new();
    for entry in &objects::pod::spec(pod).resource_claims {
        let used = match PodClaim::of(pod, entry) {
            PodClaim::Shared(name) => ResourceClaimUse { claim: Some(name.to_owned()), is_own: false },
            PodClaim::Own(name) => ResourceClaimUse { claim: Some(name.to_owned()), is_own: true },
            PodClaim::Missing => ResourceClaimUse { claim: None, is_own: true },
            PodClaim::NotNeeded => continue,
        };
        if !uses.contains(&used) {
            uses.push(used);
        }
    }
    uses
}

/// An image's name as nodes report it: without tag and digest it is the tag `latest`.
pub fn tagged(image: &str) -> String {
    let name = image.rsplit('/').next().unwrap_or(image);
    if name.contains([':', '@']) { image.to_owned() } else { format!("{image}:latest") }
}

fn volume_images_of(spec: &PodSpec) -> Vec<String> {
    let sources = spec.volumes.iter().filter_map(|volume| volume.volume_source.as_ref()?.image.as_ref());
    sources.map(|source| tagged(&source.reference)).collect()
}

fn host_ports(spec: &PodSpec) -> Vec<HostPort> {
    let sidecars = spec.init_containers.iter().filter(|container| objects::pod::is_sidecar(container));
    spec.containers
        .iter()
        .chain(sidecars)
        .flat_map(|container| &container.ports)
        .filter(|port| port.host_port > 0)
        .map(|port| HostPort {
            protocol: if port.protocol.is_empty() { "TCP".to_owned() } else { port.protocol.clone() },
            port: port.host_port,
            address: if port.host_ip == "0.0.0.0" || port.host_ip == "::" {
                String::new()
            } else {
                port.host_ip.clone()
            },
        })
        .collect()
}

/// The nodes that the terms name, if each of them names some: those of a DaemonSet's pods name one.
fn node_names(terms: &[NodeSelectorTerm]) -> Option<Vec<String>> {
    let mut names = Vec::new();
    for term in terms {
        let named = term.match_fields.iter().find(|field| field.key == NAME_FIELD && field.operator == "In")?;
        names.extend(named.values.iter().cloned());
    }
    names.sort();
    names.dedup();
    Some(names).filter(|_| !terms.is_empty())
}
