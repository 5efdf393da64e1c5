//! Job: runs pods until enough of them have succeeded, and counts each of them exactly once.
//!
//! A finalizer keeps every pod until its end has been counted. The Job's status notes the pod, then the finalizer goes,
//! then the note becomes a count. Each plan takes the next of these steps by what is stored, so that a crash between
//! any two writes, or another leader, changes nothing.

mod backoff;
mod classes;
mod end;
mod failure_policy;
mod orphans;
mod plan;
mod pod_counts;
mod pods;

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use api_client::Reflector;
use controller_runtime::{Action, Controller, Key, Watches};
use jiff::Timestamp;
use objects::job::spec;
use parking_lot::Mutex;
use proto::{
    Kind,
    k8s::{batch::v1::Job, core::v1::Pod},
};

use crate::{
    adoption::{self, Adopter},
    ownership::is_pod_of,
    tally::{Tallies, Tally},
};
use backoff::Failures;
use classes::{PodRules, Waiting, actionable};
pub use orphans::OrphanedJobPods;
pub use plan::{Snapshot, plan};
use pod_counts::{PodCounts, Stage};

/// The index of tracked pods by their uid.
const TRACKED_BY_UID: &str = "tracked by uid";

#[derive(Default)]
pub struct Jobs {
    /// The failures of each Job, by its uid: the pods that tell of them may be gone before their time.
    failures: Mutex<HashMap<Key, (String, Failures)>>,
}

impl Controller for Jobs {
    type Snapshot = Snapshot;
    const NAME: &'static str = "job";
    const IS_PACED: bool = true;

    fn watches(&self, watches: Watches) -> Watches {
        adoption::watch::<Job, Pod>(watches.each::<Job>())
            .aggregate::<Pod, Tallies<PodRules>>()
            .index::<Pod>(TRACKED_BY_UID, |pod| {
                pods::is_tracked(pod).then(|| pod.meta().uid.clone()).into_iter().collect()
            })
    }

    fn observe(&self, caches: &Reflector, key: &Key, now: Timestamp) -> Option<Snapshot> {
        let job = match caches.cache::<Job>().get(&key.namespace, &key.name) {
            Some(job) if objects::job::end(&job).is_none() && !plan::is_managed_elsewhere(&job) => job,
            inactive => {
                self.failures.lock().remove(key);
                Tallies::<PodRules>::forget(caches, key);
                let (counts, held, pods, waiting, failures) = Default::default();
                return inactive.map(|job| Snapshot { job, counts, held, pods, waiting, failures, now });
            }
        };
        let classify = |rules: &PodRules, name: &Arc<str>| {
            let pod = caches.cache::<Pod>().get(&key.namespace, name).filter(|pod| is_pod_of(&*job, pod))?;
            self.with_failures(&job, |failures| failures.learn(&job, std::slice::from_ref(&pod)));
            rules.classify(&pod, now)
        };
        let (counts, held, waiting, mut pods) =
            Tallies::read(caches, key, PodRules::new(&job), now, &classify, |tally| {
                let pods = needed_pods(caches, &job, tally);
                (tally.counts(), tally.index.held.indexes.clone(), Waiting::except(&pods, spec(&job), tally), pods)
            });
        pods.extend(adoption::orphans::<Pod>(caches, job.meta(), &job.selector()));
        let failures = self.with_failures(&job, |failures| failures.clone());
        Some(Snapshot { job, counts, held, pods, waiting, failures, now })
    }

    fn plan(snapshot: &Snapshot) -> Vec<Action> {
        plan(snapshot)
    }
}

impl Jobs {
    fn with_failures<T>(&self, job: &Job, access: impl FnOnce(&mut Failures) -> T) -> T {
        let mut known = self.failures.lock();
        let (uid, failures) = known.entry(Key::of(job)).or_default();
        if *uid != job.meta().uid {
            (*uid, *failures) = (job.meta().uid.clone(), Failures::default());
        }
        access(failures)
    }
}

/// The pods of a Job that its next plan depends on, ordered by name.
fn needed_pods(caches: &Reflector, job: &Job, tally: &Tally<PodRules>) -> Vec<Arc<Pod>> {
    let (cache, stage) = (caches.cache::<Pod>(), Stage::of(job));
    let load = |name: Arc<str>| {
        cache.get(&job.meta().namespace, &name).filter(|pod| is_pod_of(job, pod)).map(|pod| (name, pod))
    };
    let mut names = actionable(tally, stage);
    // A noted pod that is missing from the snapshot is taken to have lost its finalizer.
    if let Some(notes) = job.status.as_ref().and_then(|status| status.uncounted_terminated_pods.as_ref()) {
        let uids = notes.succeeded.iter().chain(&notes.failed);
        names.extend(uids.flat_map(|uid| cache.names_by_index(TRACKED_BY_UID, uid, usize::MAX)).map(|pod| pod.name));
    }
    let (held, waiting) = (&tally.index.held, &tally.index.waiting);
    if !waiting.indexes.is_empty() {
        // A failed pod stops waiting once its index has ended or has another pod.
        let stored = PodCounts::of(job, &[]);
        names.extend(waiting.among(&stored.completed.union(&stored.failed_indexes).union(&held.indexes)));
    }
    let mut needed: BTreeMap<Arc<str>, Arc<Pod>> = names.into_iter().filter_map(load).collect();
    if stage == Stage::Running {
        let loaded: Vec<&Pod> = needed.values().map(|pod| &**pod).collect();
        // A failed pod may keep its finalizer until another pod has its index.
        let indexes = loaded.iter().filter_map(|pod| pods::index(pod));
        let mut more: Vec<Arc<str>> =
            indexes.flat_map(|index| held.of(index).iter().chain(waiting.of(index))).cloned().collect();
        let excess = plan::excess(spec(job), &tally.counts(), &PodCounts::of(job, &loaded));
        more.extend(tally.index.by_loss.iter().take(excess).map(|(_, name)| name.clone()));
        needed.extend(more.into_iter().filter_map(load));
    }
    needed.into_values().collect()
}

#[cfg(test)]
mod tests;
