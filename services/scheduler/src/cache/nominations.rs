//! Nominations: nodes that have resources reserved for a pod, until the pods evicted for it have terminated.

use std::{collections::HashMap, sync::Arc};

use super::ChangeLog;
use crate::requirements::{PodInfo, PodKey};

#[derive(Clone, Debug, Default)]
pub struct Nominations {
    nodes: HashMap<Arc<str>, Vec<Arc<PodInfo>>>,
    by_pod: HashMap<PodKey, Nomination>,
    /// Nodes on which nominations have ended.
    released: Vec<Arc<str>>,
    /// Nodes whose nominated pods have changed.
    changes: ChangeLog<Arc<str>>,
}

#[derive(Clone, Debug, Default)]
struct Nomination {
    node: Option<Arc<str>>,
    /// The pod's `nominatedNodeName` in the API, which follows ours, and which others can set.
    in_api: String,
}

impl Nominations {
    /// Nominates a pod to a node, instead of any earlier one.
    pub fn nominate(&mut self, pod: &Arc<PodInfo>, node: &str) {
        let node: Arc<str> = node.into();
        self.changes.push(node.clone());
        if self.node_of(&pod.key) == Some(&node) {
            let nominated = self.nodes.get_mut(&node).into_iter().flatten();
            nominated.filter(|nominated| nominated.key == pod.key).for_each(|nominated| *nominated = pod.clone());
            return;
        }
        self.clear(&pod.key);
        self.nodes.entry(node.clone()).or_default().push(pod.clone());
        self.by_pod.entry(pod.key.clone()).or_default().node = Some(node);
    }

    /// Follows a change of `nominatedNodeName` in the API. An unchanged value is ignored: it may be older than ours.
    /// Returns whether somebody else has nominated the pod to another node.
    pub fn observe(&mut self, pod: &Arc<PodInfo>, in_api: &str) -> bool {
        let known = self.by_pod.get(&pod.key).map_or("", |nomination| nomination.in_api.as_str());
        if known == in_api {
            return false;
        }
        let before = self.node_of(&pod.key).cloned();
        if in_api.is_empty() {
            self.clear(&pod.key);
        } else {
            self.nominate(pod, in_api);
        }
        self.by_pod.entry(pod.key.clone()).or_default().in_api = in_api.to_owned();
        !in_api.is_empty() && before.as_deref() != Some(in_api)
    }

    /// Ends a nomination.
    pub fn clear(&mut self, pod: &PodKey) {
        let Some(node) = self.by_pod.get_mut(pod).and_then(|nomination| nomination.node.take()) else { return };
        if let Some(pods) = self.nodes.get_mut(&node) {
            pods.retain(|nominated| nominated.key != *pod);
            if pods.is_empty() {
                self.nodes.remove(&node);
            }
        }
        self.changes.push(node.clone());
        self.released.push(node);
    }

    /// The nodes whose nominated pods have changed.
    pub fn changes(&self) -> &ChangeLog<Arc<str>> {
        &self.changes
    }

    /// The nodes on which nominations have ended since the last call: others may fit there.
    pub fn take_released(&mut self) -> Vec<Arc<str>> {
        std::mem::take(&mut self.released)
    }

    /// Forgets a pod that has a node or was deleted.
    pub fn remove(&mut self, pod: &PodKey) {
        if !self.by_pod.is_empty() {
            self.clear(pod);
            self.by_pod.remove(pod);
        }
    }

    pub fn node_of(&self, pod: &PodKey) -> Option<&Arc<str>> {
        self.by_pod.get(pod)?.node.as_ref()
    }

    /// All nominated pods.
    pub fn all(&self) -> impl Iterator<Item = &Arc<PodInfo>> {
        self.nodes.values().flatten()
    }

    /// The pods nominated to a node.
    pub fn on(&self, node: &str) -> &[Arc<PodInfo>] {
        if self.nodes.is_empty() { &[] } else { self.nodes.get(node).map_or(&[], Vec::as_slice) }
    }
}
