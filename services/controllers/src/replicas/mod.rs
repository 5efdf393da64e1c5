//! ReplicaSet and ReplicationController: as many pods of a template as the user asked for.

mod classes;
mod owner;
mod plan;

use std::{collections::HashMap, marker::PhantomData, sync::Arc, time::Duration};

use api_client::{Error, Reflector};
use controller_runtime::{Action, Controller, Key, Watches};
use jiff::Timestamp;
use parking_lot::Mutex;
use proto::k8s::core::v1::Pod;

use crate::{
    adoption,
    ownership::{by_owner, retry_on_quota_change},
    tally::{Tallies, Tally, lowest},
};
use classes::{Loss, PodRules};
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
    const IS_PACED: bool = true;

    fn watches(&self, watches: Watches) -> Watches {
        let watches =
            adoption::watch::<O, Pod>(by_owner::<O>(watches.each::<O>())).aggregate::<Pod, Tallies<PodRules<O>>>();
        retry_on_quota_change::<O>(watches, |owner| owner.status().replicas < owner.replicas())
    }

    fn observe(&self, caches: &Reflector, key: &Key, now: Timestamp) -> Option<Snapshot<O>> {
        let Some(owner) = caches.cache::<O>().get(&key.namespace, &key.name) else {
            self.failures.lock().remove(key);
            Tallies::<PodRules<O>>::forget(caches, key);
            return None;
        };
        let mut pods = adoption::live_orphans(caches, owner.meta(), &owner.selector());
        let (counts, mut names) = read_tally(caches, &owner, now, |tally| {
            (tally.counts(), tally.first(usize::MAX, .., &|class| class.is_stray))
        });
        let surplus = plan::surplus(&*owner, plan::present(&counts, &pods));
        let mut pods_per_node = HashMap::new();
        if surplus > 0 {
            for sibling in owner.siblings(caches) {
                read_tally(caches, &sibling, now, |tally| {
                    count_by_node(&tally.scan(caches, &|class| class.is_live), &mut pods_per_node)
                });
            }
            names.extend(read_tally(caches, &owner, now, |tally| {
                let live = tally.scan(caches, &|class| class.is_live);
                count_by_node(&live, &mut pods_per_node);
                lowest(live.into_iter().map(|(name, loss)| (loss.rank(&pods_per_node, now), name)).collect(), surplus)
            }));
        }
        pods.extend(names.iter().filter_map(|name| caches.cache::<Pod>().get(&key.namespace, name)));
        let failure = self.failures.lock().get(key).cloned();
        Some(Snapshot { owner, counts, pods, pods_per_node, failure, now })
    }

    fn executed(&self, key: &Key, result: Result<(), &Error>) {
        let mut failures = self.failures.lock();
        match result {
            Ok(()) => drop(failures.remove(key)),
            Err(error) if error.is_namespace_terminating() => drop(failures.remove(key)),
            // Not a refusal: the next try does better by itself.
            Err(error) if error.is_conflict() || error.is_outage() => {}
            Err(error) => drop(failures.insert(key.clone(), error.to_string())),
        }
    }

    fn plan(snapshot: &Snapshot<O>) -> Vec<Action> {
        plan(snapshot)
    }

    fn cooldown(Snapshot { owner, .. }: &Snapshot<O>) -> Duration {
        crate::cooldown::for_status(owner.replicas().max(owner.status().replicas))
    }
}

fn read_tally<O: ReplicaOwner, T>(
    caches: &Reflector,
    owner: &Arc<O>,
    now: Timestamp,
    read: impl FnOnce(&Tally<PodRules<O>>) -> T,
) -> T {
    let (key, pods) = (Key::of(&**owner), caches.cache::<Pod>());
    let classify = |rules: &PodRules<O>, name: &Arc<str>| rules.classify(&*pods.get(&key.namespace, name)?, now);
    Tallies::read(caches, &key, PodRules::new(owner), now, &classify, read)
}

fn count_by_node(pods: &[(&Arc<str>, &Loss)], pods_per_node: &mut HashMap<String, usize>) {
    for (_, Loss { node, .. }) in pods.iter().filter(|(_, loss)| !loss.node.is_empty()) {
        if let Some(count) = pods_per_node.get_mut(&**node) {
            *count += 1;
        } else {
            pods_per_node.insert(node.to_string(), 1);
        }
    }
}

#[cfg(test)]
mod tests;
