//! How the pods of a ReplicaSet or ReplicationController are counted and ranked. A slot is a pod.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
};

use api_client::{Aggregate, ObjectName, Reflector};
use jiff::Timestamp;
use objects::{
    annotation,
    meta::is_deleting,
    pod::{is_live, is_ready, is_terminal, spec},
    selector::Labels,
};
use proto::{Kind, k8s::core::v1::Pod};

use super::owner::ReplicaOwner;
use crate::{
    availability::available_at,
    deletion_order::DeletionOrder,
    ownership::{Relation, claims_alike, controller_name, is_pod_of, pod_names, relation},
    tally::{Classified, EveryChange, Rules, Tallies},
};

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Class {
    pub is_stray: bool,
    pub is_live: bool,
    pub is_terminating: bool,
    pub is_fully_labeled: bool,
    pub is_ready: bool,
    pub is_available: bool,
}

pub struct PodRules<O> {
    owner: Arc<O>,
    selector: Labels,
}

impl<O: ReplicaOwner> PodRules<O> {
    pub fn new(owner: &Arc<O>) -> Self {
        Self { owner: owner.clone(), selector: owner.selector() }
    }

    pub fn classify(&self, pod: &Pod, now: Timestamp) -> Option<Classified<Class, Loss>> {
        let (meta, mut class, mut expires_at) = (pod.meta(), Class::default(), None);
        match relation(self.owner.meta(), meta, self.selector.matches(&meta.labels)) {
            _ if !is_pod_of(&*self.owner, pod) => return None,
            Relation::Stray if is_live(pod) => class.is_stray = true,
            Relation::Member if is_live(pod) => {
                let available_at = available_at(pod, self.owner.min_ready_seconds());
                expires_at = available_at.filter(|time| *time > now);
                let mut labels = self.template_labels().into_iter().flatten();
                class.is_live = true;
                class.is_fully_labeled = labels.all(|(name, value)| meta.labels.get(name) == Some(value));
                class.is_ready = is_ready(pod);
                class.is_available = available_at.is_some() && expires_at.is_none();
            }
            Relation::Member if is_deleting(meta) && !is_terminal(pod) => class.is_terminating = true,
            _ => return None,
        }
        Some(Classified { class, detail: Loss::of(pod), expires_at })
    }

    fn template_labels(&self) -> Option<&BTreeMap<String, String>> {
        Some(&self.owner.template()?.metadata.as_ref()?.labels)
    }
}

impl<O: ReplicaOwner> Rules for PodRules<O> {
    type Slot = Arc<str>;
    type Class = Class;
    type Detail = Loss;
    type Index = ();

    fn slots(&self, caches: &Reflector) -> BTreeSet<Arc<str>> {
        pod_names(caches, self.owner.meta())
    }

    fn differences(&self, earlier: &Self) -> Option<Vec<Arc<str>>> {
        let is_same = claims_alike(self.owner.meta(), earlier.owner.meta())
            && self.selector == earlier.selector
            && self.template_labels() == earlier.template_labels()
            && self.owner.min_ready_seconds() == earlier.owner.min_ready_seconds();
        is_same.then(Vec::new)
    }
}

impl<O: ReplicaOwner> Aggregate<Pod> for Tallies<PodRules<O>> {
    type Summary = EveryChange<String>;

    fn summarize(pod: &Pod) -> Option<Self::Summary> {
        controller_name::<O>(pod).map(|owner| EveryChange(owner.to_owned()))
    }

    fn update(&mut self, pod: &ObjectName, before: Option<Self::Summary>, after: Option<Self::Summary>) {
        for EveryChange(owner) in before.into_iter().chain(after) {
            self.mark(&pod.namespace, &owner, pod.name.clone());
        }
    }
}

/// How much is lost by deleting a pod.
pub struct Loss {
    pub node: Box<str>,
    order: DeletionOrder,
    cost: i32,
    /// The start of the uid, as a random tie-break.
    uid: [u8; 8],
}

impl Loss {
    pub fn of(pod: &Pod) -> Self {
        let meta = pod.meta();
        Self {
            node: spec(pod).node_name.as_str().into(),
            order: DeletionOrder::of(pod),
            cost: meta.annotations.get(annotation::POD_DELETION_COST).and_then(|cost| cost.parse().ok()).unwrap_or(0),
            uid: meta.uid.as_bytes().first_chunk().copied().unwrap_or_default(),
        }
    }

    /// The pod with the lowest rank is deleted first.
    ///
    /// The order is: unscheduled, not running, not ready, lower deletion cost, more related pods on its node, ready
    /// for a shorter time, more restarts, younger.
    pub fn rank(&self, pods_per_node: &HashMap<String, usize>, now: Timestamp) -> impl Ord + use<> {
        let neighbors = pods_per_node.get(&*self.node).copied().unwrap_or(0);
        (self.order.progress, self.cost, Reverse(neighbors), self.order.with_rounded_ages(now), self.uid)
    }
}
