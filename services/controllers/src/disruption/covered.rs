//! Running totals of the pods that a budget covers. Pure.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use objects::{
    meta::controller_of,
    pod::{is_deleting, is_ready},
};
use proto::{
    Kind,
    k8s::{core::v1::Pod, meta::v1::OwnerReference},
};

#[derive(Clone, Copy, Debug, Default)]
pub struct PodCounts {
    pub total: usize,
    /// Ready and not terminating.
    pub healthy: usize,
    /// Without a controller.
    pub unmanaged: usize,
}

/// The controller of a pod.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Owner {
    pub api_version: String,
    pub kind: String,
    pub name: String,
    pub uid: String,
}

#[derive(Default)]
pub struct CoveredPods {
    counts: PodCounts,
    pods: BTreeMap<Arc<str>, CoveredPod>,
    by_owner: BTreeMap<Arc<Owner>, BTreeSet<Arc<str>>>,
}

struct CoveredPod {
    is_healthy: bool,
    owner: Option<Arc<Owner>>,
}

impl From<&OwnerReference> for Owner {
    fn from(reference: &OwnerReference) -> Self {
        let OwnerReference { api_version, kind, name, uid, .. } = reference.clone();
        Self { api_version, kind, name, uid }
    }
}

impl CoveredPods {
    /// Replaces the state of a pod; `None` if it is not covered.
    pub fn set(&mut self, name: Arc<str>, pod: Option<&Pod>) {
        if let Some(CoveredPod { is_healthy, owner }) = self.pods.remove(&name) {
            self.counts.total -= 1;
            self.counts.healthy -= usize::from(is_healthy);
            self.counts.unmanaged -= usize::from(owner.is_none());
            if let Some(owner) = owner
                && self.by_owner.get_mut(&owner).is_some_and(|names| names.remove(&name) && names.is_empty())
            {
                self.by_owner.remove(&owner);
            }
        }
        let Some(pod) = pod else { return };
        let owner = controller_of(pod.meta()).map(|reference| {
            let entry = self.by_owner.entry(Arc::new(reference.into()));
            let shared = entry.key().clone();
            entry.or_default().insert(name.clone());
            shared
        });
        let is_healthy = is_ready(pod) && !is_deleting(pod);
        self.counts.total += 1;
        self.counts.healthy += usize::from(is_healthy);
        self.counts.unmanaged += usize::from(owner.is_none());
        self.pods.insert(name, CoveredPod { is_healthy, owner });
    }

    pub fn counts(&self) -> PodCounts {
        self.counts
    }

    pub fn contains(&self, name: &str) -> bool {
        self.pods.contains_key(name)
    }

    pub fn owner_of(&self, name: &str) -> Option<Arc<Owner>> {
        self.pods.get(name)?.owner.clone()
    }

    /// The name of a controller's first pod.
    pub fn first_of(&self, owner: &Owner) -> Option<&Arc<str>> {
        self.by_owner.get(owner)?.first()
    }
}
