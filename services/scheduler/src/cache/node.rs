//! A node as filters and scores see it, with what its pods take.

use std::{collections::BTreeMap, sync::Arc};

use proto::{
    Kind,
    k8s::{
        core::v1::{Node, Taint},
        resource::Quantity,
    },
};

use crate::{
    requirements::{HostPort, PodInfo},
    resources::{CpuMemory, PODS, Resources},
};

/// The pods of one node, and the resources allocated to them.
#[derive(Clone, Debug, Default)]
pub struct Allocated {
    /// The most important first: see [`PodInfo::importance`].
    pub pods: Vec<Arc<PodInfo>>,
    pub requested: Resources,
    /// For scoring: containers without a request count with a default one.
    pub non_zero_requested: CpuMemory,
    pub host_ports: Vec<HostPort>,
    /// Requests of pods that were added since the last measurement, and since the one before: it does not show them yet.
    pub(super) unmeasured: [CpuMemory; 2],
}

impl Allocated {
    pub fn add(&mut self, pod: &Arc<PodInfo>) {
        self.insert(pod);
        self.requested.add(&pod.requests);
        self.non_zero_requested.add(pod.non_zero_requests);
        self.host_ports.extend(pod.host_ports.iter().cloned());
    }

    /// Subtracts a pod that was added.
    pub fn subtract(&mut self, pod: &Arc<PodInfo>) {
        if let Some(at) = self.pods.iter().position(|present| Arc::ptr_eq(present, pod)) {
            self.pods.remove(at);
        }
        self.requested.subtract(&pod.requests);
        self.non_zero_requested.subtract(pod.non_zero_requests);
        for port in &pod.host_ports {
            if let Some(at) = self.host_ports.iter().position(|used| used == port) {
                self.host_ports.swap_remove(at);
            }
        }
    }

    /// Puts a pod in the place of one that takes the same.
    pub(super) fn replace(&mut self, before: &Arc<PodInfo>, pod: &Arc<PodInfo>) {
        self.pods.retain(|present| !Arc::ptr_eq(present, before));
        self.insert(pod);
    }

    fn insert(&mut self, pod: &Arc<PodInfo>) {
        let importance = pod.importance();
        self.pods.insert(self.pods.partition_point(|present| present.importance() <= importance), pod.clone());
    }

    /// The pods of lower priority.
    pub fn pods_below(&self, priority: i32) -> &[Arc<PodInfo>] {
        &self.pods[self.pods.partition_point(|pod| pod.priority >= priority)..]
    }

    /// Requests of pods that the measured usage does not include yet.
    pub fn unmeasured(&self) -> CpuMemory {
        let mut sum = self.unmeasured[0];
        sum.add(self.unmeasured[1]);
        sum
    }
}

#[derive(Clone, Debug)]
pub struct NodeInfo {
    /// Position among the nodes of the cache.
    pub at: usize,
    pub name: Arc<str>,
    pub labels: Arc<BTreeMap<String, String>>,
    pub taints: Arc<[Taint]>,
    pub unschedulable: bool,
    pub allocatable: Resources,
    pub pods_max: i64,
    /// Whether its kubelet would start a pod without the devices that are claimed for its extended resources.
    pub ignores_extended_claims: bool,
    /// Such a kubelet makes no folders for built-in claims.
    pub has_stock_kubelet: bool,
    pub volume_support: Option<Arc<objects::volume::NodeSupport>>,
    pub allocated: Allocated,
    /// `None` until the node's kubelet has reported it.
    pub measured_usage: Option<CpuMemory>,
    /// Sizes of the images on the node, in bytes.
    pub images: Arc<BTreeMap<String, i64>>,
}

/// What has changed about a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NodeChange {
    /// Nothing that filters depend on.
    None,
    Capacity,
    /// Labels or taints, by which rules between pods group nodes.
    Properties,
}

impl NodeInfo {
    pub(super) fn of(node: &Node, at: usize, allocated: Allocated, measured_usage: Option<CpuMemory>) -> Self {
        let spec = node.spec.clone().unwrap_or_default();
        let allocatable = node.status.as_ref().map(|status| {
            // Without `allocatable`, all of the capacity is.
            if status.allocatable.is_empty() { &status.capacity } else { &status.allocatable }
        });
        let images = node.status.iter().flat_map(|status| &status.images);
        let images = images.flat_map(|image| image.names.iter().map(|name| (name.clone(), image.size_bytes)));
        Self {
            at,
            name: node.meta().name.as_str().into(),
            labels: Arc::new(node.meta().labels.clone()),
            taints: spec.taints.into(),
            unschedulable: spec.unschedulable,
            allocatable: allocatable.map(Resources::of).unwrap_or_default(),
            pods_max: allocatable.and_then(|list| list.get(PODS)).map(Quantity::value).unwrap_or_default(),
            ignores_extended_claims: is_before_0_3(node),
            has_stock_kubelet: objects::node::has_stock_kubelet(node),
            volume_support: objects::volume::NodeSupport::of(node).map(Arc::new),
            allocated,
            measured_usage,
            images: Arc::new(images.collect()),
        }
    }

    pub(super) fn change_since(&self, before: &Self) -> NodeChange {
        let has_same_taints = || {
            let what = |taint: &Taint| (taint.key.clone(), taint.value.clone(), taint.effect.clone());
            self.taints.iter().map(what).eq(before.taints.iter().map(what))
        };
        if self.labels != before.labels || self.unschedulable != before.unschedulable || !has_same_taints() {
            NodeChange::Properties
        } else if self.allocatable != before.allocatable
            || self.pods_max != before.pods_max
            || self.ignores_extended_claims != before.ignores_extended_claims
            || self.has_stock_kubelet != before.has_stock_kubelet
            || self.volume_support != before.volume_support
        {
            NodeChange::Capacity
        } else {
            NodeChange::None
        }
    }
}

/// Whether the node has a kubelet of Forestay 0.1 or 0.2. They report no version of their own, or 0.1.0.
fn is_before_0_3(node: &Node) -> bool {
    let info = node.status.as_ref().and_then(|status| status.node_info.as_ref());
    info.is_some_and(|info| matches!(info.kubelet_version.as_str(), "v1.36.0+forestay" | "v1.36.0+forestay.0.1.0"))
}
