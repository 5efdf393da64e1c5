//! DaemonSet: one pod on each node that fits.

mod failures;
mod plan;
mod rollout;

use std::collections::HashMap;

use api_client::Reflector;
use controller_runtime::{Action, Controller, Key, Watches};
use jiff::Timestamp;
use objects::{
    daemon_placement::node_of,
    pod::{phase, phase::FAILED},
};
use parking_lot::Mutex;
use proto::{
    Kind,
    k8s::{
        apps::v1::DaemonSet,
        core::v1::{Node, Pod, ResourceQuota},
    },
};

use crate::{
    ownership::{by_owner, claimable_pods},
    revisions::{self, HasRevisions, owner_keys},
};
use failures::Failures;
pub use plan::{Snapshot, plan};

#[derive(Default)]
pub struct DaemonSets {
    failures: Mutex<HashMap<Key, Failures>>,
}

impl Controller for DaemonSets {
    type Snapshot = Snapshot;
    const NAME: &'static str = "daemonset";

    fn watches(&self, watches: Watches) -> Watches {
        by_owner::<Pod>(revisions::watch::<DaemonSet>(watches.each::<DaemonSet>()))
            .map::<Pod>(owner_keys::<DaemonSet, Pod>)
            .map_changes::<Node>(is_same_place, |caches, _| {
                caches.cache::<DaemonSet>().list().iter().map(|set| Key::of(set.as_ref())).collect()
            })
            // A quota that gave way may let refused pods in.
            .map::<ResourceQuota>(|caches, quota| {
                let sets = caches.cache::<DaemonSet>().list_in(&quota.meta().namespace);
                let status = |set: &DaemonSet| set.status.clone().unwrap_or_default();
                let is_short =
                    |set: &DaemonSet| status(set).current_number_scheduled < status(set).desired_number_scheduled;
                sets.iter().filter(|set| is_short(set)).map(|set| Key::of(set.as_ref())).collect()
            })
    }

    fn observe(&self, caches: &Reflector, key: &Key, now: Timestamp) -> Option<Snapshot> {
        let Some(set) = caches.cache::<DaemonSet>().get(&key.namespace, &key.name) else {
            self.failures.lock().remove(key);
            return None;
        };
        let pods = claimable_pods(caches, set.meta(), &set.selector());
        let mut failures = self.failures.lock();
        let failures = failures.entry(key.clone()).or_default();
        let failed = pods.iter().filter(|pod| phase(pod) == FAILED && !objects::pod::is_deleting(pod));
        let retries = failed
            .filter_map(|pod| {
                let due = failures.due(node_of(pod)?, &pod.meta().uid, set.meta().generation, now);
                Some((pod.meta().uid.clone(), due))
            })
            .collect();
        let revisions = revisions::observe(caches, &*set);
        Some(Snapshot { set, nodes: caches.cache::<Node>().list(), pods, revisions, retries, now })
    }

    fn plan(snapshot: &Snapshot) -> Vec<Action> {
        plan(snapshot)
    }
}

/// Whether pods fit a node as they did before. Nodes report often, and seldom change in this.
fn is_same_place(before: &Node, after: &Node) -> bool {
    let taints = |node: &Node| node.spec.as_ref().map(|spec| spec.taints.clone()).unwrap_or_default();
    before.meta().labels == after.meta().labels && taints(before) == taints(after)
}

#[cfg(test)]
mod tests;
