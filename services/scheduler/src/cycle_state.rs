//! [`CycleState`]: data that the filters compute once per pod, before they check nodes (Kubernetes' PreFilter).

use std::sync::Arc;

use crate::{
    cache::{ClusterCache, NodeInfo},
    filter::{
        Rules, devices::DeviceState, pod_affinity::PodAffinityCounts, topology_spread::SpreadCounts,
        volume_binding::VolumeState,
    },
    requirements::{PodInfo, PodRequirements},
};

/// What the filters have to know about pods on all nodes. The same for all pods of a template.
#[derive(Clone, Debug, Default)]
pub struct FilterCounts {
    pub affinity: PodAffinityCounts,
    pub spread: SpreadCounts,
}

impl FilterCounts {
    pub fn of(cache: &ClusterCache, pod: &PodRequirements) -> Self {
        Self { affinity: PodAffinityCounts::of(cache, pod), spread: SpreadCounts::of(cache, pod) }
    }

    /// Whether another pod may count here; cheap to tell.
    pub fn depend_on(&self, other: &PodInfo) -> bool {
        !other.affinity.required_anti.is_empty() || self.affinity.has_own_terms() || !self.spread.is_empty()
    }

    /// Adds another pod to a node; removes it if `by` is -1.
    pub fn update(&mut self, cache: &ClusterCache, pod: &PodRequirements, other: &PodInfo, at: usize, by: i64) {
        self.affinity.update(cache, pod, other, at, by);
        self.spread.update(pod, other, at, by);
    }
}

/// A pod with its precomputed data, ready to be checked against nodes.
#[derive(Clone, Debug)]
pub struct CycleState<'a> {
    pub cache: &'a ClusterCache,
    pub pod: &'a PodRequirements,
    pub counts: Arc<FilterCounts>,
    pub volumes: VolumeState<'a>,
    pub devices: DeviceState<'a>,
    /// The rules that this pod is subject to.
    pub rules: Rules,
}

impl<'a> CycleState<'a> {
    pub fn of(cache: &'a ClusterCache, pod: &'a PodRequirements) -> Self {
        let prepared = cache.prepare(pod);
        let state = Self::with(cache, pod, prepared.counts.clone());
        cache.keep(pod, prepared);
        state
    }

    /// With what is known about other pods.
    pub fn with(cache: &'a ClusterCache, pod: &'a PodRequirements, counts: Arc<FilterCounts>) -> Self {
        Self::new(cache, pod, counts, VolumeState::of(cache, pod), DeviceState::of(cache, pod))
    }

    /// Without the rules between pods: enough to say that a node cannot fit.
    pub fn of_pod_alone(cache: &'a ClusterCache, pod: &'a PodRequirements) -> Self {
        Self::new(cache, pod, Arc::default(), VolumeState::default(), DeviceState::default())
    }

    fn new(
        cache: &'a ClusterCache,
        pod: &'a PodRequirements,
        counts: Arc<FilterCounts>,
        volumes: VolumeState<'a>,
        devices: DeviceState<'a>,
    ) -> Self {
        let mut state = Self { cache, pod, counts, volumes, devices, rules: Rules::default() };
        state.rules = Rules::of(&state);
        state
    }

    /// Whether the pod needs volumes or devices. These change apart from the rest.
    pub fn has_claims(&self) -> bool {
        self.pod.has_claims() || self.devices.claims().is_some()
    }

    /// Counts another pod as if it were on the node.
    pub fn add_pod(&mut self, other: &Arc<PodInfo>, node: &NodeInfo) {
        self.update(other, node, 1);
    }

    /// Counts another pod as if it had left the node.
    pub fn remove_pod(&mut self, other: &Arc<PodInfo>, node: &NodeInfo) {
        self.update(other, node, -1);
    }

    fn update(&mut self, other: &PodInfo, node: &NodeInfo, by: i64) {
        if self.counts.depend_on(other) {
            Arc::make_mut(&mut self.counts).update(self.cache, self.pod, other, node.at, by);
            self.rules = Rules::of(self);
        }
        self.volumes.update(other, by);
    }
}
