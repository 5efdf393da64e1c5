//! PodDisruptionBudget status: how many pods are healthy, and how many may be evicted.
//!
//! An eviction counts itself on the budget, in the transaction that deletes the pod. Every write here carries the budget's
//! revision, so that an eviction between counting and writing makes this controller count again.

mod plan;

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use api_client::{Client, Reflector, Target, target_of};
use controller_runtime::{Action, Controller, Key, Watches};
use jiff::Timestamp;
use objects::{disruption::covers, meta::controller_of};
use parking_lot::Mutex;
use proto::{
    Kind, Resource,
    forestay::api::v1::View,
    k8s::{
        apps::v1::{Deployment, ReplicaSet, StatefulSet},
        autoscaling::v1,
        core::v1::{Pod, ReplicationController},
        meta::v1::OwnerReference,
        policy::v1::PodDisruptionBudget,
    },
};

use crate::catalog::Catalog;
pub use plan::{Scale, Snapshot, plan};

pub struct DisruptionBudgets {
    client: Client,
    catalog: Arc<Catalog>,
    /// The sizes of owners that are not watched here, such as custom resources: by budget, then by uid.
    scales: Mutex<HashMap<Key, BTreeMap<String, Scale>>>,
}

impl DisruptionBudgets {
    pub fn new(client: Client, catalog: Arc<Catalog>) -> Self {
        Self { client, catalog, scales: Mutex::default() }
    }

    /// The size of an owner of any kind that has the scale subresource.
    async fn fetch_scale(&self, namespace: &str, owner: &OwnerReference) -> Scale {
        let OwnerReference { api_version, kind, name, uid, .. } = owner;
        let Some(resource) = self.catalog.of_kind(api_version, kind) else {
            return Scale::Failed(format!("no matches for kind {kind:?} in version {api_version:?}"));
        };
        if !resource.subresources.iter().any(|part| part.name == "scale") {
            let group = if resource.group.is_empty() { String::new() } else { format!(".{}", resource.group) };
            return Scale::None { resource: format!("{}{group}", resource.plural) };
        }
        let target = Target { subresource: "scale".to_owned(), ..target_of(&resource, namespace, name) };
        let scale = match self.client.get_object(target, View::Full).await {
            Ok(scale) => scale.decode_as::<v1::Scale>().map_err(|error| error.to_string()),
            Err(error) if error.is_not_found() => return Scale::Missing,
            Err(error) => Err(error.to_string()),
        };
        match scale {
            Ok(scale) if scale.meta().uid != *uid => Scale::Missing,
            Ok(scale) => Scale::Of { uid: uid.clone(), replicas: scale.spec.map_or(0, |spec| spec.replicas) },
            Err(error) => Scale::Failed(error),
        }
    }
}

impl Controller for DisruptionBudgets {
    type Snapshot = Snapshot;
    const NAME: &'static str = "disruption";

    fn watches(&self, watches: Watches) -> Watches {
        let watches = watches.each::<PodDisruptionBudget>().map::<Pod>(|caches, pod| {
            let budgets = caches.cache::<PodDisruptionBudget>().list_in(&pod.meta().namespace);
            budgets.iter().filter(|budget| covers(budget, pod)).map(|budget| Key::of(budget.as_ref())).collect()
        });
        let watches = scaled::<ReplicationController>(watches, |owner| owner.spec.as_ref()?.replicas);
        let watches = scaled::<ReplicaSet>(watches, |owner| owner.spec.as_ref()?.replicas);
        let watches = scaled::<Deployment>(watches, |owner| owner.spec.as_ref()?.replicas);
        scaled::<StatefulSet>(watches, |owner| owner.spec.as_ref()?.replicas)
    }

    async fn fetch(&self, caches: &Reflector, key: &Key, _: Timestamp) {
        let Some(budget) = caches.cache::<PodDisruptionBudget>().get(&key.namespace, &key.name) else {
            self.scales.lock().remove(key);
            return;
        };
        let mut scales = BTreeMap::new();
        for pod in covered(caches, &budget) {
            let Some(owner) = controller_of(pod.meta()).filter(|owner| !scales.contains_key(&owner.uid)) else {
                continue;
            };
            if watched_scale(caches, &key.namespace, owner).is_none() {
                scales.insert(owner.uid.clone(), self.fetch_scale(&key.namespace, owner).await);
            }
        }
        self.scales.lock().insert(key.clone(), scales);
    }

    fn observe(&self, caches: &Reflector, key: &Key, now: Timestamp) -> Option<Snapshot> {
        let budget = caches.cache::<PodDisruptionBudget>().get(&key.namespace, &key.name)?;
        let pods = covered(caches, &budget);
        let mut scales = self.scales.lock().get(key).cloned().unwrap_or_default();
        for owner in pods.iter().filter_map(|pod| controller_of(pod.meta())) {
            if let Some(scale) = watched_scale(caches, &key.namespace, owner) {
                scales.insert(owner.uid.clone(), scale);
            }
        }
        Some(Snapshot { budget, pods, scales, now })
    }

    fn plan(snapshot: &Snapshot) -> Vec<Action> {
        plan(snapshot)
    }
}

/// Looks again at the budgets of a workload's namespace when its size or its owner changes.
fn scaled<K: Resource>(watches: Watches, replicas: fn(&K) -> Option<i32>) -> Watches {
    let is_same = move |before: &K, after: &K| {
        replicas(before) == replicas(after) && before.meta().owner_references == after.meta().owner_references
    };
    watches.map_changes::<K>(is_same, |caches, owner| {
        let budgets = caches.cache::<PodDisruptionBudget>().list_in(&owner.meta().namespace);
        budgets.iter().map(|budget| Key::of(budget.as_ref())).collect()
    })
}

/// The pods that a budget covers.
fn covered(caches: &Reflector, budget: &PodDisruptionBudget) -> Vec<Arc<Pod>> {
    let selector = objects::disruption::selector(budget);
    caches.cache::<Pod>().select_in(&budget.meta().namespace, |labels| selector.matches(labels))
}

/// How many pods the controller of a pod wants, if its kind is watched here. The ReplicaSet of a Deployment counts as that
/// Deployment.
fn watched_scale(caches: &Reflector, namespace: &str, owner: &OwnerReference) -> Option<Scale> {
    let group = owner.api_version.split_once('/').map_or("", |(group, _)| group);
    let found = match (group, owner.kind.as_str()) {
        ("", "ReplicationController") => {
            replicas::<ReplicationController>(caches, namespace, owner, |it| it.spec.as_ref()?.replicas)
        }
        ("apps", "StatefulSet") => replicas::<StatefulSet>(caches, namespace, owner, |it| it.spec.as_ref()?.replicas),
        ("apps", "ReplicaSet") => {
            let set = caches.cache::<ReplicaSet>().get(namespace, &owner.name);
            let deployment = set.as_ref().and_then(|set| controller_of(set.meta()));
            match deployment.filter(|owner| owner.kind == "Deployment") {
                Some(deployment) => {
                    replicas::<Deployment>(caches, namespace, deployment, |it| it.spec.as_ref()?.replicas)
                }
                None => replicas::<ReplicaSet>(caches, namespace, owner, |it| it.spec.as_ref()?.replicas),
            }
        }
        _ => return None,
    };
    Some(found.map_or(Scale::Missing, |(uid, replicas)| Scale::Of { uid, replicas }))
}

/// Uid and size of the owner, if it is still the same object.
fn replicas<K: Resource>(
    caches: &Reflector,
    namespace: &str,
    owner: &OwnerReference,
    read: fn(&K) -> Option<i32>,
) -> Option<(String, i32)> {
    let found = caches.cache::<K>().get(namespace, &owner.name)?;
    (found.meta().uid == owner.uid).then(|| (owner.uid.clone(), read(&found).unwrap_or(1)))
}

#[cfg(test)]
mod tests;
