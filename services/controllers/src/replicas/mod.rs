//! ReplicaSet and ReplicationController: as many pods of a template as the user asked for.

mod owner;
mod plan;

use std::{
    collections::{HashMap, HashSet},
    marker::PhantomData,
};

use api_client::{Error, Reflector};
use controller_runtime::{Action, Controller, Key, Watches};
use jiff::Timestamp;
use parking_lot::Mutex;
use proto::{
    Kind,
    k8s::core::v1::{Pod, ResourceQuota},
};

use crate::ownership::{BY_CONTROLLER, by_owner, claimable_pods, owners};
pub use owner::ReplicaOwner;
pub use plan::{Snapshot, plan};

/// Looks after all objects of one kind of [`ReplicaOwner`].
pub struct Replicas<O> {
    /// Why the last plan of each could not be done.
    failures: Mutex<HashMap<Key, String>>,
    kind: PhantomData<fn() -> O>,
}

impl<O> Default for Replicas<O> {
    fn default() -> Self {
        Self { failures: Mutex::default(), kind: PhantomData }
    }
}

impl<O: ReplicaOwner> Controller for Replicas<O> {
    type Snapshot = Snapshot<O>;
    const NAME: &'static str = O::CONTROLLER;

    fn watches(&self, watches: Watches) -> Watches {
        by_owner::<Pod>(watches.each::<O>())
            .map::<Pod>(owner_keys::<O>)
            // A quota that gave way may let refused pods in.
            .map::<ResourceQuota>(|caches, quota| {
                let owners = caches.cache::<O>().list_in(&quota.meta().namespace);
                let is_short = |owner: &O| owner.status().replicas < owner.replicas();
                owners.iter().filter(|owner| is_short(owner)).map(|owner| Key::of(owner.as_ref())).collect()
            })
    }

    fn observe(&self, caches: &Reflector, key: &Key, now: Timestamp) -> Option<Snapshot<O>> {
        let Some(owner) = caches.cache::<O>().get(&key.namespace, &key.name) else {
            self.failures.lock().remove(key);
            return None;
        };
        let (pods, all) = (caches.cache::<Pod>(), claimable_pods(caches, owner.meta(), &owner.selector()));
        // Only who has too many asks which go first.
        let mut pods_per_node = HashMap::new();
        if all.len() > usize::try_from(owner.replicas()).unwrap_or(0) {
            let related: HashSet<String> = owner.related(caches).into_iter().collect();
            for pod in related.iter().flat_map(|uid| pods.by_index(BY_CONTROLLER, uid)) {
                if objects::pod::is_live(&pod) && objects::pod::is_scheduled(&pod) {
                    *pods_per_node.entry(objects::pod::spec(&pod).node_name.clone()).or_default() += 1;
                }
            }
        }
        let failure = self.failures.lock().get(key).cloned();
        Some(Snapshot { owner, pods: all, pods_per_node, failure, now })
    }

    fn executed(&self, key: &Key, result: Result<(), &Error>) {
        let mut failures = self.failures.lock();
        match result {
            Ok(()) => drop(failures.remove(key)),
            // Not a refusal: the next try does better by itself.
            Err(error) if error.is_conflict() || error.is_transient() => {}
            Err(error) => drop(failures.insert(key.clone(), error.to_string())),
        }
    }

    fn plan(snapshot: &Snapshot<O>) -> Vec<Action> {
        plan(snapshot)
    }
}

/// The controller of a pod, or those that would adopt it.
fn owner_keys<O: ReplicaOwner>(caches: &Reflector, pod: &Pod) -> Vec<Key> {
    owners(caches, pod.meta(), |owner: &O| owner.selector().matches(&pod.meta().labels))
}

#[cfg(test)]
mod tests;
