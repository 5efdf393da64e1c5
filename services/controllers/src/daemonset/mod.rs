//! DaemonSet: one pod on each node that fits.

mod classes;
mod failures;
mod plan;
mod rollout;
mod update;

use std::{
    collections::{BTreeSet, HashMap},
    ops::ControlFlow,
    sync::Arc,
    time::Duration,
};

use api_client::Reflector;
use controller_runtime::{Action, Controller, Key, Watches};
use jiff::Timestamp;
use objects::{
    daemon_placement::node_of,
    meta::{controller_of, is_deleting},
    pod::{phase, phase::FAILED},
};
use parking_lot::Mutex;
use proto::{
    Kind,
    k8s::{
        apps::v1::DaemonSet,
        core::v1::{Node, Pod},
    },
};

use crate::{
    adoption::{self, Adopter},
    ownership::{is_pod_of, retry_on_quota_change},
    revisions,
    tally::{Counts, Tallies},
};
use classes::{NodeRules, actionable, placement, slot_of};
use failures::Failures;
pub use plan::{Snapshot, plan};
use update::Allowance;

/// The index of pods by the uid of their DaemonSet and by their node.
const BY_SET_AND_NODE: &str = "daemonset and node";

#[derive(Default)]
pub struct DaemonSets {
    failures: Mutex<HashMap<Key, Failures>>,
}

impl Controller for DaemonSets {
    type Snapshot = Snapshot;
    const NAME: &'static str = "daemonset";
    const IS_PACED: bool = true;

    fn watches(&self, watches: Watches) -> Watches {
        let watches = adoption::watch::<DaemonSet, Pod>(revisions::watch::<DaemonSet>(watches.each::<DaemonSet>()))
            .aggregate::<Pod, Tallies<NodeRules>>()
            .aggregate::<Node, Tallies<NodeRules>>()
            .index::<Pod>(BY_SET_AND_NODE, |pod| {
                let set = controller_of(pod.meta()).filter(|owner| owner.kind == DaemonSet::KIND);
                set.map(|set| format!("{}/{}", set.uid, slot_of(pod))).into_iter().collect()
            })
            .on::<Node>(|caches, before, after| {
                if before.map(placement) == after.map(placement) {
                    return Vec::new();
                }
                caches.cache::<DaemonSet>().list().iter().map(|set| Key::of(set.as_ref())).collect()
            });
        retry_on_quota_change::<DaemonSet>(watches, |set| {
            set.status.as_ref().is_some_and(|status| status.current_number_scheduled < status.desired_number_scheduled)
        })
    }

    fn observe(&self, caches: &Reflector, key: &Key, now: Timestamp) -> Option<Snapshot> {
        let Some(set) =
            caches.cache::<DaemonSet>().get(&key.namespace, &key.name).filter(|set| !is_deleting(set.meta()))
        else {
            self.failures.lock().remove(key);
            Tallies::<NodeRules>::forget(caches, key);
            return None;
        };
        let (all_nodes, all_pods) = (caches.cache::<Node>(), caches.cache::<Pod>());
        let pods_on = |node: &str| {
            let mut pods = all_pods.by_index(BY_SET_AND_NODE, &format!("{}/{node}", set.meta().uid));
            pods.retain(|pod| is_pod_of(&*set, pod));
            pods
        };
        let classify = |rules: &NodeRules, node: &Arc<str>| {
            let pods = pods_on(node);
            rules.classify(all_nodes.get("", node).as_deref(), &pods, &self.retries(&set, &pods, now), now)
        };
        let history = revisions::history(&*set, &revisions::observe(caches, &*set));
        let (names, counts) = if let ControlFlow::Continue(history) = &history {
            Tallies::read(caches, key, NodeRules::new(&set, plan::hash_of(&history.present)), now, &classify, |tally| {
                let counts = tally.counts();
                (actionable(tally, Allowance::of(&set, &counts)), counts)
            })
        } else {
            (BTreeSet::new(), Counts::default())
        };
        let nodes = names.iter().filter_map(|name| all_nodes.get("", name)).collect();
        let mut pods: Vec<Arc<Pod>> = names.iter().flat_map(|name| pods_on(name)).collect();
        let retries = self.retries(&set, &pods, now);
        pods.extend(adoption::orphans::<Pod>(caches, set.meta(), &set.selector()));
        Some(Snapshot { set, counts, nodes, pods, history, retries, now })
    }

    fn plan(snapshot: &Snapshot) -> Vec<Action> {
        plan(snapshot)
    }

    fn cooldown(snapshot: &Snapshot) -> Duration {
        crate::cooldown::for_status(snapshot.set.status.as_ref().map_or(0, |status| status.desired_number_scheduled))
    }
}

impl DaemonSets {
    /// When each failed pod may be replaced, by its uid.
    fn retries(&self, set: &DaemonSet, pods: &[Arc<Pod>], now: Timestamp) -> HashMap<String, Timestamp> {
        let failed = pods.iter().filter(|pod| phase(pod) == FAILED && !is_deleting(pod.meta()));
        let retries = failed.filter_map(|pod| {
            let (node, uid) = (node_of(pod)?, &pod.meta().uid);
            let due = self.failures.lock().entry(Key::of(set)).or_default().due(node, uid, set.meta().generation, now);
            Some((uid.clone(), due))
        });
        retries.collect()
    }
}

#[cfg(test)]
mod tests;
