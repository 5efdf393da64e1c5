//! CronJob: starts a Job of its template whenever its schedule says so.

mod edits;
mod plan;
mod schedule;

use std::sync::Arc;

use api_client::Reflector;
use controller_runtime::{Action, Controller, Key, Watches};
use jiff::Timestamp;
use objects::meta::controller_of;
use parking_lot::Mutex;
use proto::{
    Kind,
    k8s::batch::v1::{CronJob, Job},
};

use crate::ownership::{BY_CONTROLLER, by_owner};
use edits::ScheduleEdits;
pub use plan::{Snapshot, plan};

#[derive(Default)]
pub struct CronJobs {
    edits: Mutex<ScheduleEdits>,
}

impl Controller for CronJobs {
    type Snapshot = Snapshot;
    const NAME: &'static str = "cronjob";

    fn watches(&self, watches: Watches) -> Watches {
        by_owner::<Job>(watches.each::<CronJob>()).map_changes::<Job>(differs_only_in_progress, |caches, job| {
            let owner = controller_of(job.meta()).filter(|owner| owner.kind == CronJob::KIND);
            let namespace = &job.meta().namespace;
            let former_owner = || {
                let (name, _) = job.meta().name.rsplit_once('-')?;
                caches.cache::<CronJob>().contains(namespace, name).then(|| Key::new(namespace, name))
            };
            owner.map(|owner| Key::new(namespace, &owner.name)).or_else(former_owner).into_iter().collect()
        })
    }

    fn observe(&self, caches: &Reflector, key: &Key, now: Timestamp) -> Option<Snapshot> {
        let Some(cron) = caches.cache::<CronJob>().get(&key.namespace, &key.name) else {
            self.edits.lock().forget(key);
            return None;
        };
        let all = caches.cache::<Job>();
        let mut jobs: Vec<Arc<Job>> = all.by_index(BY_CONTROLLER, &cron.meta().uid);
        jobs.retain(|job| job.meta().namespace == key.namespace);
        // An orphaned Job still counts for the concurrency policy.
        for active in cron.status.iter().flat_map(|status| &status.active) {
            if jobs.iter().all(|job| job.meta().uid != active.uid) {
                jobs.extend(all.get(&key.namespace, &active.name).filter(|job| job.meta().uid == active.uid));
            }
        }
        let since = self.edits.lock().effective_since(&cron, now);
        let mut times = schedule::times(&cron, now);
        if let Ok(times) = &mut times {
            times.due = times.due.filter(|due| *due >= since);
        }
        let name = times.as_ref().ok().and_then(|times| Some(schedule::name_at(&cron, times.due?)));
        let is_started = name.is_some_and(|name| all.get(&key.namespace, &name).is_some());
        Some(Snapshot { cron, jobs, times, is_started })
    }

    fn plan(snapshot: &Snapshot) -> Vec<Action> {
        plan(snapshot)
    }
}

/// Whether a running Job changed in nothing that its CronJob reads. Most updates only count pods.
fn differs_only_in_progress(before: &Job, after: &Job) -> bool {
    let (old, new) = (before.meta(), after.meta());
    objects::job::end(before).is_none()
        && objects::job::end(after).is_none()
        && old.uid == new.uid
        && old.annotations == new.annotations
        && old.owner_references == new.owner_references
        && old.deletion_timestamp == new.deletion_timestamp
}

#[cfg(test)]
mod tests;
