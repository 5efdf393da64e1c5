//! Filters: which nodes are feasible for a pod. One file per rule, each a pure function of node and pod.
//!
//! What a rule needs from the rest of the cluster is worked out once per pod, in [`CycleState`].
//!
//! To add a rule, add a file here and a line to [`FILTERS`].

mod code;
pub mod devices;
mod host_ports;
pub mod node_affinity;
pub mod pod_affinity;
mod refusals;
pub mod resources;
pub mod taints;
pub mod topology_spread;
mod unschedulable;
pub mod volume_binding;
mod volume_limits;
mod volume_restrictions;
mod volume_zone;

use std::{collections::BTreeMap, fmt, sync::Arc};

pub use code::CodedReason;
pub use refusals::Refusals;

use crate::{
    cache::{ClusterCache, NodeInfo},
    cycle_state::CycleState,
    plugin::Plugin,
    requirements::PodInfo,
};

/// Why a node does not fit a pod, in Kubernetes' words where it has the rule.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Reason<'a> {
    Unschedulable,
    Taint {
        key: &'a str,
        value: &'a str,
    },
    NodeAffinity,
    /// The pod's node affinity names other nodes.
    NotNamed,
    /// What the profile requires of all nodes.
    AddedAffinity,
    HostPorts,
    TooManyPods,
    Insufficient {
        resource: &'a str,
        /// Whether the request is more than the whole node has.
        exceeds_node: bool,
    },
    PodAffinity,
    PodAntiAffinity,
    ExistingPodAntiAffinity,
    TopologySpread,
    MissingTopologyLabel,
    /// The pod cannot use a claim on any node.
    Claim(String),
    ClaimInUse,
    DiskConflict,
    TooManyVolumes,
    LostVolume,
    VolumeNodeAffinity,
    VolumeZone,
    /// No volume for a claim that waits for its first consumer.
    NoVolume,
    NotEnoughStorage,
    /// The pod cannot use a ResourceClaim on any node.
    ResourceClaim(String),
    /// A ResourceClaim has devices that the node cannot use.
    DevicesElsewhere,
    NotEnoughDevices,
    InvalidPools,
    /// Something is wrong with a claim, class or device: the pod gets no node until it is corrected.
    DeviceFault(String),
    /// The node fits without the pods that are nominated to it; with them it does not, for this reason.
    BesideNominated(String),
}

impl Reason<'_> {
    /// The rule's plugin in kube-scheduler.
    pub fn plugin(&self) -> &'static str {
        let plugin = match self {
            Self::Unschedulable => Plugin::NodeUnschedulable,
            Self::Taint { .. } => Plugin::TaintToleration,
            Self::NodeAffinity | Self::NotNamed | Self::AddedAffinity => Plugin::NodeAffinity,
            Self::HostPorts => Plugin::NodePorts,
            Self::TooManyPods | Self::Insufficient { .. } => Plugin::NodeResourcesFit,
            Self::PodAffinity | Self::PodAntiAffinity | Self::ExistingPodAntiAffinity => Plugin::InterPodAffinity,
            Self::TopologySpread | Self::MissingTopologyLabel => Plugin::PodTopologySpread,
            Self::ClaimInUse | Self::DiskConflict => Plugin::VolumeRestrictions,
            Self::TooManyVolumes => Plugin::NodeVolumeLimits,
            Self::VolumeZone => Plugin::VolumeZone,
            Self::Claim(_) | Self::LostVolume | Self::VolumeNodeAffinity | Self::NoVolume | Self::NotEnoughStorage => {
                Plugin::VolumeBinding
            }
            Self::ResourceClaim(_)
            | Self::DevicesElsewhere
            | Self::NotEnoughDevices
            | Self::InvalidPools
            | Self::DeviceFault(_) => Plugin::DynamicResources,
            Self::BesideNominated(_) => Plugin::DefaultPreemption,
        };
        plugin.name()
    }

    /// Whether the node may fit once pods have left it.
    pub fn is_resolvable(&self) -> bool {
        match self {
            Self::Unschedulable
            | Self::Taint { .. }
            | Self::NodeAffinity
            | Self::NotNamed
            | Self::AddedAffinity
            | Self::PodAffinity
            | Self::MissingTopologyLabel
            | Self::Claim(_)
            | Self::LostVolume
            | Self::VolumeNodeAffinity
            | Self::VolumeZone
            | Self::NoVolume
            | Self::NotEnoughStorage
            | Self::ResourceClaim(_)
            | Self::DevicesElsewhere
            | Self::NotEnoughDevices
            | Self::InvalidPools
            | Self::DeviceFault(_) => false,
            Self::Insufficient { exceeds_node, .. } => !exceeds_node,
            Self::HostPorts
            | Self::TooManyPods
            | Self::PodAntiAffinity
            | Self::ExistingPodAntiAffinity
            | Self::TopologySpread
            | Self::ClaimInUse
            | Self::DiskConflict
            | Self::TooManyVolumes
            | Self::BesideNominated(_) => true,
        }
    }
}

impl fmt::Display for Reason<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Self::Taint { key, value } => return write!(out, "node(s) had untolerated taint {{{key}: {value}}}"),
            Self::Insufficient { resource, .. } => return write!(out, "Insufficient {resource}"),
            Self::BesideNominated(reason)
            | Self::Claim(reason)
            | Self::ResourceClaim(reason)
            | Self::DeviceFault(reason) => reason,
            Self::Unschedulable => "node(s) were unschedulable",
            Self::NodeAffinity => "node(s) didn't match Pod's node affinity/selector",
            Self::NotNamed => "node(s) didn't satisfy plugin(s) [NodeAffinity]",
            Self::AddedAffinity => "node(s) didn't match scheduler-enforced node affinity",
            Self::HostPorts => "node(s) didn't have free ports for the requested pod ports",
            Self::TooManyPods => "Too many pods",
            Self::PodAffinity => "node(s) didn't match pod affinity rules",
            Self::PodAntiAffinity => "node(s) didn't match pod anti-affinity rules",
            Self::ExistingPodAntiAffinity => "node(s) didn't satisfy existing pods anti-affinity rules",
            Self::TopologySpread => "node(s) didn't match pod topology spread constraints",
            Self::MissingTopologyLabel => {
                "node(s) didn't match pod topology spread constraints (missing required label)"
            }
            Self::ClaimInUse => {
                "node(s) unavailable due to PersistentVolumeClaim with ReadWriteOncePod access mode already in-use by \
                 another pod"
            }
            Self::LostVolume => "node(s) unavailable due to one or more pvc(s) bound to non-existent pv(s)",
            Self::VolumeNodeAffinity => "node(s) didn't match PersistentVolume's node affinity",
            Self::NoVolume => "node(s) didn't find available persistent volumes to bind",
            Self::NotEnoughStorage => "node(s) did not have enough free storage",
            Self::DevicesElsewhere => "resourceclaim not available on the node",
            Self::NotEnoughDevices => "cannot allocate all claims",
            Self::InvalidPools => "invalid resource pools were encountered",
            Self::DiskConflict => "node(s) had no available disk",
            Self::TooManyVolumes => "node(s) exceed max volume count",
            Self::VolumeZone => "node(s) had no available volume zone",
        })
    }
}

/// Counts reasons by their text and code.
pub fn count(reasons: &[Reason]) -> BTreeMap<CodedReason, usize> {
    let mut counts: BTreeMap<&Reason, usize> = BTreeMap::new();
    // Neighbours often have the same reason.
    for alike in reasons.chunk_by(|a, b| a == b) {
        *counts.entry(&alike[0]).or_default() += alike.len();
    }
    let mut texts = BTreeMap::new();
    for (reason, count) in counts {
        *texts.entry(reason.clone().into()).or_default() += count;
    }
    texts
}

/// Adds the reasons why the node does not fit; none if it does.
type Filter = for<'a> fn(&CycleState<'a>, &'a NodeInfo, &mut Vec<Reason<'a>>);

struct Rule {
    plugin: Plugin,
    check: Filter,
    /// Whether a pod can be refused by this rule at all.
    applies: fn(&CycleState) -> bool,
}

fn always(_: &CycleState) -> bool {
    true
}

/// Number of rules at the beginning that look at one node and the pod's template alone.
const LOCAL_RULES: usize = 5;
/// Number of rules at the beginning that depend only on the template and the node's name, labels, taints and cordon.
const STATIC_RULES: usize = 3;

/// In this order. The reasons are those of the first filter that the node does not pass.
const FILTERS: [Rule; 12] = [
    Rule { plugin: Plugin::NodeUnschedulable, check: unschedulable::check, applies: always },
    Rule { plugin: Plugin::TaintToleration, check: taints::check, applies: always },
    Rule { plugin: Plugin::NodeAffinity, check: node_affinity::check, applies: node_affinity::applies },
    Rule { plugin: Plugin::NodePorts, check: host_ports::check, applies: host_ports::applies },
    Rule { plugin: Plugin::NodeResourcesFit, check: resources::check, applies: always },
    Rule {
        plugin: Plugin::VolumeRestrictions,
        check: volume_restrictions::check,
        applies: volume_restrictions::applies,
    },
    Rule { plugin: Plugin::NodeVolumeLimits, check: volume_limits::check, applies: volume_limits::applies },
    Rule { plugin: Plugin::VolumeBinding, check: volume_binding::check, applies: volume_binding::applies },
    Rule { plugin: Plugin::VolumeZone, check: volume_zone::check, applies: volume_zone::applies },
    Rule { plugin: Plugin::PodTopologySpread, check: topology_spread::check, applies: topology_spread::applies },
    Rule { plugin: Plugin::InterPodAffinity, check: pod_affinity::check, applies: pod_affinity::applies },
    // Last, since it takes the most time.
    Rule { plugin: Plugin::DynamicResources, check: devices::check, applies: devices::applies },
];

/// The rules that a pod is subject to: those of its profile that can refuse it.
#[derive(Clone, Copy, Debug, Default)]
pub struct Rules(u16);

impl Rules {
    pub fn of(state: &CycleState) -> Self {
        let mut rules = 0;
        for (at, rule) in FILTERS.iter().enumerate() {
            if state.pod.profile.filters.contains(rule.plugin) && (rule.applies)(state) {
                rules |= 1 << at;
            }
        }
        Self(rules)
    }

    /// Whether each of them looks at one node and the pod's template alone.
    pub fn look_at_one_node(self) -> bool {
        self.0 >> LOCAL_RULES == 0
    }

    fn iter(self) -> impl Iterator<Item = usize> {
        (0..FILTERS.len()).filter(move |at| self.0 & (1 << at) != 0)
    }
}

/// What a node says to a pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    Fits,
    /// By a rule that looks at the node and the pod's template alone: it refuses all pods like this one.
    RefusesTemplate,
    Refuses,
}

/// Holds the pod against a node. Adds the reasons if it does not fit.
///
/// `is_eligible` skips the rules on labels and taints, for a node that is known to pass them.
pub fn check<'a>(
    state: &CycleState<'a>,
    node: &'a NodeInfo,
    is_eligible: bool,
    reasons: &mut Vec<Reason<'a>>,
) -> Outcome {
    let before = reasons.len();
    for at in state.rules.iter().filter(|at| !is_eligible || *at >= STATIC_RULES) {
        (FILTERS[at].check)(state, node, reasons);
        if reasons.len() > before {
            return if at < LOCAL_RULES { Outcome::RefusesTemplate } else { Outcome::Refuses };
        }
    }
    Outcome::Fits
}

/// Whether `node` fits the pod. Adds the reasons if it does not.
pub fn fits<'a>(state: &CycleState<'a>, node: &'a NodeInfo, reasons: &mut Vec<Reason<'a>>) -> bool {
    check(state, node, false, reasons) == Outcome::Fits
}

/// Why `node` does not fit the pod, by all filters; empty if it does.
pub fn all_reasons<'a>(state: &CycleState<'a>, node: &'a NodeInfo) -> Vec<Reason<'a>> {
    let mut reasons = Vec::new();
    state.rules.iter().for_each(|at| (FILTERS[at].check)(state, node, &mut reasons));
    reasons
}

/// Whether `node` fits the pod now, and also once the pods that are nominated to it are there.
pub fn fits_beside_nominated<'a>(
    cache: &ClusterCache,
    state: &CycleState<'a>,
    node: &'a NodeInfo,
    reasons: &mut Vec<Reason<'a>>,
) -> bool {
    fits(state, node, reasons) && fits_with_nominated(cache, state, node, reasons)
}

/// The pods that are nominated to a node and have a claim to their place: those of at least this pod's priority.
pub fn nominated<'a>(
    cache: &'a ClusterCache,
    pod: &PodInfo,
    node: &NodeInfo,
) -> impl Iterator<Item = &'a Arc<PodInfo>> {
    let has_claim = move |other: &&Arc<PodInfo>| other.priority >= pod.priority && other.uid != pod.uid;
    cache.nominations.on(&node.name).iter().filter(has_claim)
}

/// Whether a node that fits the pod now also does once the pods that are nominated to it are there.
pub fn fits_with_nominated<'a>(
    cache: &ClusterCache,
    state: &CycleState<'a>,
    node: &'a NodeInfo,
    reasons: &mut Vec<Reason<'a>>,
) -> bool {
    let mut nominated = nominated(cache, state.pod, node).peekable();
    if nominated.peek().is_none() {
        return true;
    }
    let (mut state, mut full) = (state.clone(), node.clone());
    for other in nominated {
        full.allocated.add(other);
        state.add_pod(other, node);
    }
    let mut found = Vec::new();
    let fits = fits(&state, &full, &mut found);
    reasons.extend(found.iter().map(|reason| Reason::BesideNominated(reason.to_string())));
    fits
}
