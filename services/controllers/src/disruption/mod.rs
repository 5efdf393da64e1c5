//! PodDisruptionBudget status: how many pods are healthy, and how many may be evicted.
//!
//! An eviction counts itself on the budget, in the transaction that deletes the pod. Every write here carries the budget's
//! revision, so that an eviction between counting and writing makes this controller count again.

mod covered;
mod overlaps;
mod plan;
mod sizes;

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
    time::Duration,
};

use api_client::{Client, Error, Reflector, Target, events::EventRecord, target_of};
use controller_runtime::{Action, Controller, Key, Watches};
use jiff::Timestamp;
use objects::{disruption::selector, meta::controller_of, selector::Labels};
use parking_lot::Mutex;
use proto::{
    Kind,
    forestay::api::v1::View,
    k8s::{
        apps::v1::{Deployment, ReplicaSet, StatefulSet},
        autoscaling::v1,
        core::v1::{Pod, ReplicationController},
        policy::v1::PodDisruptionBudget,
    },
};

use self::{
    covered::{CoveredPods, Owner},
    plan::needs_scales,
    sizes::{Dependencies, SizeChanges, Sizes, Workload},
};
use crate::{
    catalog::Catalog,
    selection::{Feed, Interest, SelectorIndex},
};
pub use plan::{Scale, Snapshot, plan};

pub struct DisruptionBudgets {
    client: Client,
    catalog: Arc<Catalog>,
    pods: Feed<Pod>,
    states: Mutex<HashMap<Key, State>>,
    selectors: Mutex<SelectorIndex<Key>>,
}

/// What is known about one budget.
#[derive(Default)]
struct State {
    selector: Labels,
    pods: CoveredPods,
    needs_scales: bool,
    /// Empty unless `needs_scales`.
    sizes: Sizes,
    /// The sizes of owners that are not watched here, such as custom resources.
    fetched: BTreeMap<Arc<Owner>, Scale>,
    /// Events that have not been recorded yet.
    warnings: Vec<EventRecord>,
}

impl DisruptionBudgets {
    pub fn new(client: Client, catalog: Arc<Catalog>) -> Self {
        let pods = Feed::new(Interest::Disruption);
        Self { client, catalog, pods, states: Mutex::default(), selectors: Mutex::default() }
    }

    /// Brings the state of a budget to the caches' revision and reads it. Returns `None` if the budget does not exist.
    fn read<T>(
        &self,
        caches: &Reflector,
        key: &Key,
        read: impl FnOnce(Arc<PodDisruptionBudget>, &State) -> T,
    ) -> Option<T> {
        let _revision = caches.read_lock();
        let mut states = self.states.lock();
        let mut selectors = self.selectors.lock();
        let known = states.remove(key);
        let Some(budget) = caches.cache::<PodDisruptionBudget>().get(&key.namespace, &key.name) else {
            self.pods.unsubscribe(caches, key);
            selectors.remove(key);
            Dependencies::with(caches, |all| all.forget(key));
            return None;
        };
        let (selector, needs_scales) = (selector(&budget), needs_scales(&budget));
        let known = known.filter(|known| known.selector == selector && known.needs_scales == needs_scales);
        let (changes, mut state) = if let Some(known) = known {
            (self.pods.changes(caches, key), known)
        } else {
            Dependencies::with(caches, |all| all.forget(key));
            selectors.insert(key.clone(), &key.namespace, &selector);
            (self.pods.subscribe(caches, key, selector.clone()), State { selector, needs_scales, ..State::default() })
        };
        let mut owners = Dependencies::with(caches, |all| all.take_changed(key));
        for (name, pod) in changes {
            let before = state.pods.owner_of(&name);
            let pod = pod.map(|pod| pod.load());
            state.pods.set(name.clone(), pod.as_deref());
            state.warnings.extend(pod.and_then(|pod| overlaps::warning(caches, &selectors, key, &pod)));
            let after = state.pods.owner_of(&name);
            if needs_scales && before != after {
                owners.extend(before.into_iter().chain(after));
            }
        }
        for owner in owners {
            let mut workloads = Vec::new();
            state.sizes.remove(&owner);
            if state.pods.first_of(&owner).is_some() {
                state.sizes.insert(owner.clone(), watched_scale(caches, &key.namespace, &owner, &mut workloads));
            }
            Dependencies::with(caches, |all| all.set(key, &owner, workloads));
        }
        Some(read(budget, states.entry(key.clone()).or_insert(state)))
    }

    /// Enqueues the budgets that depend on a workload when its size or its owner changes.
    fn scaled<K: Workload>(watches: Watches) -> Watches {
        let is_same = |before: &K, after: &K| {
            let (old, new) = (before.meta(), after.meta());
            before.replicas() == after.replicas() && old.uid == new.uid && old.owner_references == new.owner_references
        };
        watches.aggregate::<K, SizeChanges>().map_changes::<K>(is_same, |caches, workload| {
            Dependencies::with(caches, |all| all.budgets_of(&Key::of(workload)))
        })
    }

    /// The size of an owner of any kind that has the scale subresource.
    async fn fetch_scale(&self, namespace: &str, owner: &Owner) -> Scale {
        let Owner { api_version, kind, name, uid } = owner;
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
        let watches = self.pods.watch(watches).each::<PodDisruptionBudget>();
        let watches = Self::scaled::<ReplicationController>(watches);
        let watches = Self::scaled::<ReplicaSet>(watches);
        let watches = Self::scaled::<Deployment>(watches);
        Self::scaled::<StatefulSet>(watches)
    }

    async fn fetch(&self, caches: &Reflector, key: &Key, _: Timestamp) {
        let unwatched = self.read(caches, key, |_, state| -> Vec<Arc<Owner>> {
            state.sizes.uncounted.iter().filter(|(_, scale)| scale.is_none()).map(|(owner, _)| owner.clone()).collect()
        });
        let mut fetched = BTreeMap::new();
        for owner in unwatched.unwrap_or_default() {
            let scale = self.fetch_scale(&key.namespace, &owner).await;
            fetched.insert(owner, scale);
        }
        if let Some(state) = self.states.lock().get_mut(key) {
            state.fetched = fetched;
        }
    }

    fn observe(&self, caches: &Reflector, key: &Key, now: Timestamp) -> Option<Snapshot> {
        self.read(caches, key, |budget, state| {
            let mut scales = BTreeMap::new();
            caches.count_reads(state.sizes.uncounted.len());
            for (owner, scale) in &state.sizes.uncounted {
                let scale = scale.as_ref().or_else(|| state.fetched.get(owner)).cloned().unwrap_or(Scale::Missing);
                if !state.sizes.includes(&scale) {
                    scales.extend(state.pods.first_of(owner).map(|pod| (pod.clone(), scale)));
                }
            }
            let disrupted = budget.status.iter().flat_map(|status| status.disrupted_pods.keys());
            let covered = disrupted.filter(|name| state.pods.contains(name));
            let evicted = covered.filter_map(|name| caches.cache::<Pod>().get(&key.namespace, name)).collect();
            Snapshot {
                budget,
                pods: state.pods.counts(),
                evicted,
                replicas: state.sizes.total(),
                scales,
                warnings: state.warnings.clone(),
                now,
            }
        })
    }

    fn plan(snapshot: &Snapshot) -> Vec<Action> {
        snapshot.warnings.iter().cloned().map(Action::Event).chain(plan(snapshot)).collect()
    }

    fn remember(&self, key: &Key, snapshot: &Snapshot, _: Result<(), &Error>) {
        if let Some(state) = self.states.lock().get_mut(key) {
            let recorded = snapshot.warnings.len().min(state.warnings.len());
            state.warnings.drain(..recorded);
        }
    }

    fn cooldown(snapshot: &Snapshot) -> Duration {
        crate::cooldown::for_status(snapshot.pods.total)
    }
}

/// How many pods the controller of a pod wants, if its kind is watched here. The ReplicaSet of a Deployment counts as that
/// Deployment while it exists. Adds the names that the result depends on to `workloads`.
fn watched_scale(caches: &Reflector, namespace: &str, owner: &Owner, workloads: &mut Vec<Key>) -> Option<Scale> {
    workloads.push(Key::new(namespace, &owner.name));
    let group = owner.api_version.split_once('/').map_or("", |(group, _)| group);
    let found = match (group, owner.kind.as_str()) {
        ("", "ReplicationController") => replicas::<ReplicationController>(caches, namespace, owner),
        ("apps", "StatefulSet") => replicas::<StatefulSet>(caches, namespace, owner),
        ("apps" | "extensions", "ReplicaSet") => {
            let set =
                caches.cache::<ReplicaSet>().get(namespace, &owner.name).filter(|set| set.meta().uid == owner.uid);
            let deployment = set.as_ref().and_then(|set| controller_of(set.meta()));
            let size = deployment.filter(|owner| owner.kind == "Deployment").and_then(|deployment| {
                workloads.push(Key::new(namespace, &deployment.name));
                replicas::<Deployment>(caches, namespace, &deployment.into())
            });
            size.or_else(|| replicas::<ReplicaSet>(caches, namespace, owner))
        }
        _ => return None,
    };
    Some(found.map_or(Scale::Missing, |(uid, replicas)| Scale::Of { uid, replicas }))
}

/// Uid and size of the owner, if it is still the same object.
fn replicas<K: Workload>(caches: &Reflector, namespace: &str, owner: &Owner) -> Option<(String, i32)> {
    let found = caches.cache::<K>().get(namespace, &owner.name)?;
    (found.meta().uid == owner.uid).then(|| (owner.uid.clone(), found.replicas()))
}

#[cfg(test)]
mod tests;
