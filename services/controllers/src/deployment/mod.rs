//! Deployment: replaces the pods of one template by those of the next, a ReplicaSet for each.

mod plan;
mod revision;
mod rollout;
mod size;
mod status;

use std::collections::HashMap;

use api_client::{Error, Reflector};
use controller_runtime::{Action, Controller, Key, Watches};
use jiff::Timestamp;
use objects::meta::controller_of;
use parking_lot::Mutex;
use proto::{
    Kind,
    k8s::{
        apps::v1::{Deployment, ReplicaSet},
        core::v1::Pod,
    },
};

use crate::ownership::{BY_CONTROLLER, ORPHANS, by_owner, owners};
pub use plan::{Snapshot, plan};

#[derive(Default)]
pub struct Deployments {
    /// Why the last plan of each could not be done.
    failures: Mutex<HashMap<Key, String>>,
}

impl Controller for Deployments {
    type Snapshot = Snapshot;
    const NAME: &'static str = "deployment";

    fn watches(&self, watches: Watches) -> Watches {
        by_owner::<Pod>(by_owner::<ReplicaSet>(watches.each::<Deployment>()))
            .map::<ReplicaSet>(|caches, set| owners(caches, set.meta(), |_: &Deployment| true))
            // The last pod of an old template is what `Recreate` waits for.
            .map::<Pod>(|caches, pod| {
                let Some(owner) = controller_of(pod.meta()).filter(|owner| owner.kind == ReplicaSet::KIND) else {
                    return Vec::new();
                };
                let set = caches.cache::<ReplicaSet>().get(&pod.meta().namespace, &owner.name);
                let deployment = set.as_ref().and_then(|set| controller_of(set.meta()));
                deployment
                    .map(|owner| Key::new(&pod.meta().namespace, &owner.name))
                    .filter(|key| {
                        let deployment = caches.cache::<Deployment>().get(&key.namespace, &key.name);
                        deployment.is_some_and(|deployment| size::is_recreate(&deployment))
                    })
                    .into_iter()
                    .collect()
            })
    }

    fn observe(&self, caches: &Reflector, key: &Key, now: Timestamp) -> Option<Snapshot> {
        let Some(deployment) = caches.cache::<Deployment>().get(&key.namespace, &key.name) else {
            self.failures.lock().remove(key);
            return None;
        };
        let sets = caches.cache::<ReplicaSet>();
        let owned = sets.by_index(BY_CONTROLLER, &deployment.meta().uid);
        let orphans = sets.by_index(ORPHANS, &key.namespace);
        let replica_sets =
            owned.into_iter().filter(|set| set.meta().namespace == key.namespace).chain(orphans).collect();
        let pods = if size::is_recreate(&deployment) {
            let owned = sets.by_index(BY_CONTROLLER, &deployment.meta().uid);
            let pods = caches.cache::<Pod>();
            owned.iter().flat_map(|set| pods.by_index(BY_CONTROLLER, &set.meta().uid)).collect()
        } else {
            Vec::new()
        };
        let same_name = sets.get(&key.namespace, &revision::name_of_new_set(&deployment));
        let failure = self.failures.lock().get(key).cloned();
        Some(Snapshot { deployment, replica_sets, pods, same_name, failure, now })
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

    fn plan(snapshot: &Snapshot) -> Vec<Action> {
        plan(snapshot)
    }
}

#[cfg(test)]
mod tests;
