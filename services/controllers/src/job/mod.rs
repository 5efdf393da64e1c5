//! Job: runs pods until enough of them have succeeded, and counts each of them exactly once.
//!
//! A finalizer keeps every pod until its end has been counted. The Job's status notes the pod, then the finalizer goes,
//! then the note becomes a count. Each plan takes the next of these steps by what is stored, so that a crash between
//! any two writes, or another leader, changes nothing.

mod backoff;
mod end;
mod failure_policy;
mod orphans;
mod plan;
mod pod_counts;
mod pods;

use std::collections::HashMap;

use api_client::Reflector;
use controller_runtime::{Action, Controller, Key, Watches};
use jiff::Timestamp;
use objects::selector::Labels;
use parking_lot::Mutex;
use proto::{
    Kind,
    k8s::{batch::v1::Job, core::v1::Pod},
};

use crate::ownership::{by_owner, claimable_pods, owners};
use backoff::Failures;
pub use orphans::OrphanedJobPods;
pub use plan::{Snapshot, plan};

#[derive(Default)]
pub struct Jobs {
    /// The failures of each Job, by its uid: the pods that tell of them may be gone before their time.
    failures: Mutex<HashMap<Key, (String, Failures)>>,
}

impl Controller for Jobs {
    type Snapshot = Snapshot;
    const NAME: &'static str = "job";

    fn watches(&self, watches: Watches) -> Watches {
        by_owner::<Pod>(watches.each::<Job>()).map::<Pod>(owner_keys)
    }

    fn observe(&self, caches: &Reflector, key: &Key, now: Timestamp) -> Option<Snapshot> {
        let Some(job) = caches.cache::<Job>().get(&key.namespace, &key.name) else {
            self.failures.lock().remove(key);
            return None;
        };
        let pods = claimable_pods(caches, job.meta(), &selector(&job));
        let mut known = self.failures.lock();
        let (uid, failures) = known.entry(key.clone()).or_default();
        if *uid != job.meta().uid {
            (*uid, *failures) = (job.meta().uid.clone(), Failures::default());
        }
        failures.learn(&job, &pods);
        let failures = failures.clone();
        if objects::job::end(&job).is_some() {
            known.remove(key);
        }
        Some(Snapshot { job, pods, failures, now })
    }

    fn plan(snapshot: &Snapshot) -> Vec<Action> {
        plan(snapshot)
    }
}

/// The pods that a Job looks after; none before it has a selector.
fn selector(job: &Job) -> Labels {
    Labels::of(objects::job::spec(job).selector.as_ref()).unwrap_or_else(|_| Labels::nothing())
}

/// The Job of a pod, or those that would adopt it.
fn owner_keys(caches: &Reflector, pod: &Pod) -> Vec<Key> {
    owners(caches, pod.meta(), |job: &Job| {
        objects::job::end(job).is_none() && selector(job).matches(&pod.meta().labels)
    })
}

#[cfg(test)]
mod tests;
