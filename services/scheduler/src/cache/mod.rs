//! The scheduler's cache: nodes, the pods on them, and indices of these for rules between pods.
//!
//! A pod counts towards its node as soon as it is assumed there, before the API shows the binding. Each change of a pod
//! updates the indices, so that no rule has to look at all pods. No I/O, no clock.

mod assigned;
mod changes;
mod csi;
mod devices;
mod node;
mod node_counts;
mod nominations;
mod templates;
mod topology;
mod volumes;

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    sync::{Arc, OnceLock},
    time::{Duration, Instant},
};

use proto::{
    Kind,
    k8s::{core::v1::Node, resource::v1::DeviceClass},
};

pub use changes::{Change, ChangeLog};
pub use csi::CsiVolume;
pub use devices::{DeviceBinding, DeviceCache, allocation_of};
pub use node::{Allocated, NodeInfo};
pub use node_counts::{AlikePods, Amounts, NodeCounts};
pub use nominations::Nominations;
pub use topology::{DomainCounts, Topology};
pub use volumes::{ClaimBinding, ClaimVolume, VolumeCache, claim_key};

use crate::{
    affinity::{NamespaceLabels, Namespaces},
    plugin::Plugin,
    prepared::{ClusterState, Prepared, PreparedPods},
    requirements::{PodInfo, PodKey, PodRequirements},
    resources::CpuMemory,
    verdicts::Verdicts,
};
use assigned::AssignedPod;
use node::NodeChange;
use node_counts::PodsByNamespace;

/// How a pod that the API shows on a node differs from what the cache had.
#[derive(Clone, Debug, PartialEq)]
pub enum Observed {
    Unchanged,
    Added,
    /// It was this before, on this node.
    Replaced(Arc<PodInfo>, Arc<str>),
}

/// Two renewals of a node's Lease.
const MEASURED_WITHIN: Duration = Duration::from_secs(20);

/// Nodes, and the pods assigned to them.
#[derive(Clone, Debug, Default)]
pub struct ClusterCache {
    nodes: Vec<NodeInfo>,
    index: HashMap<Arc<str>, usize>,
    node_names: OnceLock<Arc<[Arc<str>]>>,
    pods: HashSet<AssignedPod>,
    /// Allocations on nodes that the API does not show yet, or no longer. These pods are in no index.
    missing_nodes: HashMap<Arc<str>, Allocated>,
    measured_usage: HashMap<Arc<str>, CpuMemory>,
    unmeasured_expired_at: Option<Instant>,
    templates: templates::Templates,
    topologies: topology::Topologies,
    /// Number of pods on each node, by namespace.
    pods_by_namespace: PodsByNamespace,
    /// Those with a required anti-affinity, by the namespaces that it concerns.
    required_anti_affinity: PodsByNamespace,
    /// Those that attract or repel others, by the namespaces of these.
    attractions: PodsByNamespace,
    /// Number of pods by priority.
    priorities: BTreeMap<i32, usize>,
    images: NodeCounts<String>,
    namespaces: NamespaceLabels,
    /// Selectors of Services by namespace and name.
    services: HashMap<Arc<str>, BTreeMap<String, BTreeMap<String, String>>>,
    pub nominations: Nominations,
    /// Of the last attempt of each pod that waits for a node.
    pub verdicts: HashMap<PodKey, Arc<Verdicts>>,
    pub volumes: VolumeCache,
    pub devices: DeviceCache,
    /// uids of pods that are being evicted, before the API shows it.
    evicting: HashSet<String>,
    changes: ChangeLog<Change>,
    /// Rises with each change that no log of pods and nodes can express: positions of nodes, their labels, those of
    /// namespaces, Services, device classes.
    epoch: u64,
    prepared: PreparedPods,
}

/// What the API shows of a node.
impl ClusterCache {
    /// All nodes. The order is stable until a node is added or removed.
    pub fn nodes(&self) -> &[NodeInfo] {
        &self.nodes
    }

    /// Their names, in the same order.
    pub fn node_names(&self) -> Arc<[Arc<str>]> {
        self.node_names.get_or_init(|| self.nodes.iter().map(|node| node.name.clone()).collect()).clone()
    }

    /// The only nodes that a pod can fit, if its node affinity names them.
    pub fn named_nodes(&self, pod: &PodRequirements) -> Option<Vec<&NodeInfo>> {
        let names = pod.node_names.as_ref().filter(|_| pod.profile.filters.contains(Plugin::NodeAffinity))?;
        Some(names.iter().filter_map(|name| self.node(name)).collect())
    }

    pub fn node(&self, name: &str) -> Option<&NodeInfo> {
        self.index.get(name).map(|&at| &self.nodes[at])
    }

    /// Adds or updates a node. Returns whether pods that were unschedulable may fit now.
    pub fn observe_node(&mut self, node: &Node) -> bool {
        let name = node.meta().name.as_str();
        if let Some(&at) = self.index.get(name) {
            let before = &mut self.nodes[at];
            let now = NodeInfo::of(node, at, std::mem::take(&mut before.allocated), before.measured_usage);
            let before = std::mem::replace(&mut self.nodes[at], now);
            if self.nodes[at].images != before.images {
                index_images(&mut self.images, &before, -1);
                index_images(&mut self.images, &self.nodes[at], 1);
            }
            let change = self.nodes[at].change_since(&before);
            match change {
                NodeChange::None => {}
                NodeChange::Capacity => self.changes.push(Change { at, pod: None }),
                NodeChange::Properties => self.start_epoch(),
            }
            return change != NodeChange::None;
        }
        let (at, allocated) = (self.nodes.len(), self.missing_nodes.remove(name).unwrap_or_default());
        let info = NodeInfo::of(node, at, allocated, self.measured_usage.get(name).copied());
        self.index.insert(info.name.clone(), at);
        self.nodes.push(info);
        self.node_names.take();
        self.index_node(at, 1);
        self.start_epoch();
        true
    }

    /// Removes a node. Its allocations are kept in case it is added again.
    pub fn remove_node(&mut self, name: &str) {
        let Some(at) = self.index.remove(name) else { return };
        self.index_node(at, -1);
        let last = self.nodes.len() - 1;
        if at != last {
            self.index_node(last, -1);
        }
        let removed = self.nodes.swap_remove(at);
        self.node_names.take();
        if let Some(moved) = self.nodes.get_mut(at) {
            moved.at = at;
            self.index.insert(moved.name.clone(), at);
            self.index_node(at, 1);
        }
        self.start_epoch();
        if !removed.allocated.pods.is_empty() {
            self.missing_nodes.insert(removed.name, removed.allocated);
        }
    }

    /// Adds, updates or removes a device class. It decides which nodes lack an extended resource.
    pub fn observe_device_class(&mut self, name: &str, class: Option<Arc<DeviceClass>>) {
        self.devices.observe_class(name, class);
        self.epoch += 1;
    }

    /// What was worked out from labels and positions of nodes no longer holds.
    fn start_epoch(&mut self) {
        self.epoch += 1;
        self.topologies.clear();
    }

    /// A kubelet reports its usage only when that changes much. So pods count as measured after a while without a report, too.
    /// To be called before pods are added.
    pub fn expire_unmeasured(&mut self, now: Instant) {
        let elapsed = now.saturating_duration_since(*self.unmeasured_expired_at.get_or_insert(now));
        if elapsed < MEASURED_WITHIN {
            return;
        }
        self.unmeasured_expired_at = Some(now);
        for NodeInfo { allocated, .. } in &mut self.nodes {
            let recent = if elapsed < 2 * MEASURED_WITHIN { allocated.unmeasured[0] } else { CpuMemory::default() };
            allocated.unmeasured = [CpuMemory::default(), recent];
        }
    }

    /// Updates a node's measured usage.
    pub fn observe_usage(&mut self, name: &str, usage: Option<CpuMemory>) {
        match usage {
            Some(usage) => self.measured_usage.insert(name.into(), usage),
            None => self.measured_usage.remove(name),
        };
        if let Some(&at) = self.index.get(name) {
            let node = &mut self.nodes[at];
            if node.measured_usage != usage {
                node.allocated.unmeasured = [CpuMemory::default(), node.allocated.unmeasured[0]];
            }
            node.measured_usage = usage;
        }
    }
}

/// Pods on nodes.
impl ClusterCache {
    /// The pod with a template that all alike pods share. What is worked out for one of them then serves the others.
    pub fn share_template(&mut self, pod: PodRequirements) -> PodRequirements {
        self.templates.share_requirements(pod)
    }

    /// Like [`PodInfo::of`], but reuses the template of an equal pod.
    pub(crate) fn pod_info(&mut self, key: &PodKey, pod: &proto::k8s::core::v1::Pod) -> Arc<PodInfo> {
        Arc::new(PodInfo::with_template(pod, key.name.clone(), self.templates.of(pod)))
    }

    /// Counts a pod that the API shows on `node`.
    pub fn observe_assigned_pod(&mut self, pod: &Arc<PodInfo>, node: &str) -> Observed {
        self.nominations.remove(&pod.key);
        let pod = self.templates.share(pod);
        if let Some(before) = self.pods.get(&pod.key).cloned()
            && *before.node == *node
            && takes_the_same(&before.info, &pod)
        {
            if before.info == pod {
                self.pods.replace(AssignedPod { is_assumed: false, ..before });
                return Observed::Unchanged;
            }
            self.pods.replace(AssignedPod { info: pod.clone(), node: before.node, is_assumed: false });
            let before = before.info;
            if let Some(&at) = self.index.get(node) {
                self.nodes[at].allocated.replace(&before, &pod);
                self.changes.push(Change { at, pod: None });
            } else if let Some(allocated) = self.missing_nodes.get_mut(node) {
                allocated.replace(&before, &pod);
            }
            return Observed::Replaced(before, node.into());
        }
        let before = self.remove_pod(&pod.key);
        self.add_pod(&pod, node, false);
        if before.as_ref().is_none_or(|(_, before)| **before != *node) {
            self.add_unmeasured(&pod, node);
        }
        before.map_or(Observed::Added, |(info, node)| Observed::Replaced(info, node))
    }

    /// Counts a pod towards the node that it was just scheduled to.
    pub fn assume(&mut self, pod: &Arc<PodInfo>, node: &str) {
        let pod = self.templates.share(pod);
        self.remove_pod(&pod.key);
        self.nominations.remove(&pod.key);
        self.add_pod(&pod, node, true);
        self.add_unmeasured(&pod, node);
    }

    /// Removes a pod that is still only assumed. Returns its node.
    pub fn forget(&mut self, key: &PodKey, uid: &str) -> Option<Arc<str>> {
        if self.is_assumed(key, uid) { self.remove_pod(key).map(|(_, node)| node) } else { None }
    }

    pub fn is_assumed(&self, key: &PodKey, uid: &str) -> bool {
        self.pods.get(key).is_some_and(|pod| pod.is_assumed && pod.info.uid == uid)
    }

    /// Stops counting a pod that has terminated or was deleted. Returns it with its node.
    pub fn remove_pod(&mut self, key: &PodKey) -> Option<(Arc<PodInfo>, Arc<str>)> {
        let AssignedPod { info, node, .. } = self.pods.take(key)?;
        self.volumes.remove_pod(&info);
        if let Some(&at) = self.index.get(&node) {
            self.nodes[at].allocated.subtract(&info);
            self.index_pod(&info, at, -1);
            self.changes.push(Change { at, pod: Some((info.clone(), -1)) });
        } else if let Some(allocated) = self.missing_nodes.get_mut(&node) {
            allocated.subtract(&info);
            if allocated.pods.is_empty() {
                self.missing_nodes.remove(&node);
            }
        }
        Some((info, node))
    }

    /// Whether the pod is on a node.
    pub fn has_pod(&self, key: &PodKey) -> bool {
        self.pods.contains(key)
    }

    fn add_pod(&mut self, pod: &Arc<PodInfo>, node: &str, is_assumed: bool) {
        let node = self.index.get_key_value(node).map_or_else(|| node.into(), |(name, _)| name.clone());
        self.volumes.add_pod(pod);
        if let Some(&at) = self.index.get(&node) {
            self.nodes[at].allocated.add(pod);
            self.index_pod(pod, at, 1);
            self.changes.push(Change { at, pod: Some((pod.clone(), 1)) });
        } else {
            self.missing_nodes.entry(node.clone()).or_default().add(pod);
        }
        self.pods.replace(AssignedPod { info: pod.clone(), node, is_assumed });
    }

    fn add_unmeasured(&mut self, pod: &PodInfo, node: &str) {
        if let Some(&at) = self.index.get(node) {
            self.nodes[at].allocated.unmeasured[0].add(pod.non_zero_requests);
        }
    }

    /// Notes that a pod is being evicted, until the API shows it; or that its eviction has failed.
    pub fn mark_evicting(&mut self, uid: &str, is_evicting: bool) {
        if is_evicting {
            self.evicting.insert(uid.to_owned());
        } else {
            self.evicting.remove(uid);
        }
    }

    /// Whether a pod ends because it was preempted.
    pub fn is_preempted(&self, pod: &PodInfo) -> bool {
        pod.is_preempted || self.evicting.contains(&pod.uid)
    }
}

/// Indices.
impl ClusterCache {
    /// The domains of the nodes for a topology key.
    pub fn topology(&self, key: &str) -> Arc<Topology> {
        self.topologies.get(key, &self.nodes)
    }

    /// The pods of these namespaces, and how many are on each node.
    pub fn pods_in<'a>(&'a self, namespaces: &'a Namespaces) -> impl Iterator<Item = (&'a AlikePods, &'a Amounts)> {
        self.pods_by_namespace.within(namespaces)
    }

    /// The pods of a namespace, and how many are on each node.
    pub fn pods_of(&self, namespace: &str) -> impl Iterator<Item = (&AlikePods, &Amounts)> {
        self.pods_by_namespace.of(namespace)
    }

    /// The pods with a required anti-affinity that may concern those of a namespace.
    pub fn required_anti_affinity(&self, namespace: &str) -> impl Iterator<Item = (&AlikePods, &Amounts)> {
        self.required_anti_affinity.of(namespace)
    }

    /// The pods that may attract or repel those of a namespace.
    pub fn attractions(&self, namespace: &str) -> impl Iterator<Item = (&AlikePods, &Amounts)> {
        self.attractions.of(namespace)
    }

    /// Sizes of an image by node; `None` if no node has it.
    pub fn image(&self, name: &str) -> Option<&Amounts> {
        self.images.get(name)
    }

    fn index_node(&mut self, at: usize, by: isize) {
        index_images(&mut self.images, &self.nodes[at], by as i64);
        for pod in self.nodes[at].allocated.pods.clone() {
            self.index_pod(&pod, at, by);
        }
    }

    /// The lowest priority of a pod on a node.
    pub fn lowest_priority(&self) -> Option<i32> {
        self.priorities.keys().next().copied()
    }

    /// Adds a pod to the indices; removes it if `by` is -1.
    fn index_pod(&mut self, pod: &Arc<PodInfo>, at: usize, by: isize) {
        let of_priority = self.priorities.entry(pod.priority).or_default();
        *of_priority = of_priority.saturating_add_signed(by);
        if *of_priority == 0 {
            self.priorities.remove(&pod.priority);
        }
        let by = by as i64;
        let alike = AlikePods { template: pod.template.clone(), is_terminating: pod.is_terminating };
        self.pods_by_namespace.add_in(&pod.namespace, &alike, at, by);
        let affinity = &pod.affinity;
        if !affinity.required_anti.is_empty() {
            self.required_anti_affinity.add(&affinity.anti_namespaces, &alike, at, by);
        }
        if !affinity.attractions.is_empty() {
            self.attractions.add(&affinity.attracted_namespaces, &alike, at, by);
        }
    }
}

/// What was worked out for pods like the next one.
impl ClusterCache {
    /// Takes what is known for pods with this template and profile, up to date. [`Self::keep`] takes it back.
    pub fn prepare(&self, pod: &PodRequirements) -> Prepared {
        let state = self.state();
        if let Some(mut prepared) = self.prepared.take(pod)
            && prepared.state.epoch == state.epoch
            && let Some(changes) = self.changes.since(prepared.state.changes)
            && let Some(nominated) = self.nominations.changes().since(prepared.state.nominations)
        {
            prepared.follow(self, pod, changes);
            for node in nominated.filter_map(|name| self.node(name)) {
                prepared.candidates.forget(node.at);
                prepared.verdicts.forget(node.at);
            }
            prepared.state = state;
            return prepared;
        }
        Prepared::new(self, pod, state)
    }

    pub fn keep(&self, pod: &PodRequirements, prepared: Prepared) {
        self.prepared.keep(pod, prepared);
    }

    fn state(&self) -> ClusterState {
        let (changes, nominations) = (self.changes.end(), self.nominations.changes().end());
        ClusterState { epoch: self.epoch, changes, nominations }
    }
}

/// Whether a pod counts in every index as it did before. It may have started meanwhile.
fn takes_the_same(before: &PodInfo, pod: &PodInfo) -> bool {
    Arc::ptr_eq(&before.template, &pod.template)
        && before.uid == pod.uid
        && before.claims == pod.claims
        && before.is_terminating == pod.is_terminating
}

fn index_images(images: &mut NodeCounts<String>, node: &NodeInfo, by: i64) {
    for (name, size) in &*node.images {
        images.add(name, node.at, size * by);
    }
}

/// Namespaces and Services.
impl ClusterCache {
    pub fn namespaces(&self) -> &NamespaceLabels {
        &self.namespaces
    }

    /// Updates a namespace's labels; `None` if it was deleted. Returns whether they have changed.
    pub fn observe_namespace(&mut self, name: &str, labels: Option<&BTreeMap<String, String>>) -> bool {
        let before = match labels {
            Some(labels) => self.namespaces.insert(name.into(), labels.clone()),
            None => self.namespaces.remove(name),
        };
        let has_changed = before.as_ref() != labels;
        self.epoch += u64::from(has_changed);
        has_changed
    }

    /// Updates a Service's selector; `None` if it has none or was deleted.
    pub fn observe_service(&mut self, namespace: &str, name: &str, selector: Option<&BTreeMap<String, String>>) {
        let before = self.services.get(namespace).and_then(|services| services.get(name));
        if before == selector.filter(|selector| !selector.is_empty()) {
            return;
        }
        self.epoch += 1;
        match selector.filter(|selector| !selector.is_empty()) {
            Some(selector) => {
                self.services.entry(namespace.into()).or_default().insert(name.to_owned(), selector.clone());
            }
            None => {
                if let Some(services) = self.services.get_mut(namespace) {
                    services.remove(name);
                    if services.is_empty() {
                        self.services.remove(namespace);
                    }
                }
            }
        }
    }

    /// The labels by which the pod's Services select pods.
    pub fn service_labels(&self, pod: &PodInfo) -> BTreeMap<&str, &str> {
        let services = self.services.get(&pod.key.namespace).into_iter().flat_map(BTreeMap::values);
        let own = services.filter(|selector| selector.iter().all(|(key, value)| pod.labels.get(key) == Some(value)));
        own.flatten().map(|(key, value)| (key.as_str(), value.as_str())).collect()
    }
}
