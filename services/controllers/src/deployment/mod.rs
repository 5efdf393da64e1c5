//! Deployment: replaces the pods of one template by those of the next, a ReplicaSet for each.

mod plan;
mod revision;
mod rollback;
mod rollout;
mod size;
mod status;

use std::collections::HashMap;

use api_client::{Error, Reflector};
use controller_runtime::{Action, Controller, Key, Watches};
use jiff::Timestamp;
use objects::{meta::controller_of, pod::is_terminal};
use parking_lot::Mutex;
use proto::{
    Kind,
    k8s::{
        apps::v1::{Deployment, ReplicaSet},
        core::v1::Pod,
    },
};

use crate::{
    adoption::{self, Adopter},
    ownership::{BY_CONTROLLER, by_owner, controller_name, controller_uid},
};
pub use plan::{Snapshot, plan};

/// The index of the finished pods of ReplicaSets, by the uid of the ReplicaSet.
const FINISHED_BY_SET: &str = "finished by replicaset";

#[derive(Default)]
pub struct Deployments {
    /// Why the last plan of each could not be done.
    failures: Mutex<HashMap<Key, String>>,
}

impl Controller for Deployments {
    type Snapshot = Snapshot;
    const NAME: &'static str = "deployment";

    fn watches(&self, watches: Watches) -> Watches {
        let is_same = |before: &Pod, after: &Pod| {
            is_terminal(before) == is_terminal(after) && controller_of(before.meta()) == controller_of(after.meta())
        };
        by_owner::<Pod>(adoption::watch::<Deployment, ReplicaSet>(watches.each::<Deployment>()))
            .index::<Pod>(FINISHED_BY_SET, |pod| {
                let is_indexed = is_terminal(pod) && controller_name::<ReplicaSet>(pod).is_some();
                if is_indexed { controller_uid(pod.meta()) } else { Vec::new() }
            })
            // The last pod of an old template is what `Recreate` waits for.
            .map_changes::<Pod>(is_same, |caches, pod| {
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
        let mut replica_sets = sets.by_index(BY_CONTROLLER, &deployment.meta().uid);
        replica_sets.retain(|set| set.meta().namespace == key.namespace);
        let mut running = Vec::new();
        if size::is_recreate(&deployment) {
            let pods = caches.cache::<Pod>();
            running.extend(replica_sets.iter().map(|set| set.meta().uid.clone()));
            running.retain(|uid: &String| {
                pods.count_by_index(BY_CONTROLLER, uid) > pods.count_by_index(FINISHED_BY_SET, uid)
            });
        }
        replica_sets.extend(adoption::orphans::<ReplicaSet>(caches, deployment.meta(), &deployment.selector()));
        let same_name = sets.get(&key.namespace, &revision::name_of_new_set(&deployment));
        let failure = self.failures.lock().get(key).cloned();
        Some(Snapshot { deployment, replica_sets, running, same_name, failure, now })
    }

    fn executed(&self, key: &Key, result: Result<(), &Error>) {
        let mut failures = self.failures.lock();
        match result {
            Ok(()) => drop(failures.remove(key)),
            // Not a refusal: the next try does better by itself.
            Err(error) if error.is_conflict() || error.is_outage() || error.is_namespace_terminating() => {}
            Err(error) => drop(failures.insert(key.clone(), error.to_string())),
        }
    }

    fn plan(snapshot: &Snapshot) -> Vec<Action> {
        plan(snapshot)
    }
}

#[cfg(test)]
mod tests;
