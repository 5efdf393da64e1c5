//! Backoff for failed pods of a Job: 10 s after the first failure, twice as long after each further one.

use std::{cmp::Reverse, collections::BTreeMap, sync::Arc};

use jiff::{SignedDuration, Timestamp};
use objects::{
    condition,
    pod::{self, is_sidecar, phase},
};
use process_runtime::clock::later;
use proto::{
    Kind,
    k8s::{
        batch::v1::Job,
        core::v1::{ContainerStatus, Pod},
    },
};

use super::pods::{earlier_failures, has_place, is_failed, is_tracked};
use crate::time::instant;

const SHORTEST: i64 = 10;
const LONGEST: i64 = 600;
/// More failures than these do not make the wait longer.
const FAILURES_MAX: usize = 8;

/// A Job's failed pods since the last one that succeeded, by uid, with the time of their end.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Failures {
    pods: BTreeMap<String, Timestamp>,
    last_success: Option<Timestamp>,
}

impl Failures {
    /// Records the results of pods, except for untracked terminating ones and those without a valid index.
    pub fn learn(&mut self, job: &Job, pods: &[Arc<Pod>]) {
        let spec = objects::job::spec(job);
        let counted = pods.iter().filter(|pod| has_place(spec, pod) && (is_tracked(pod) || !pod::is_deleting(pod)));
        for pod in counted.clone().filter(|pod| is_failed(spec, pod)) {
            self.pods.entry(pod.meta().uid.clone()).or_insert_with(|| ended_at(pod));
        }
        let successes = counted.filter(|pod| pod::phase(pod) == phase::SUCCEEDED);
        self.last_success = successes.map(|pod| ended_at(pod)).max().max(self.last_success);
        if let Some(success) = self.last_success {
            self.pods.retain(|_, failure| *failure > success);
        }
        if self.pods.len() > FAILURES_MAX {
            let mut failures: Vec<_> = std::mem::take(&mut self.pods).into_iter().collect();
            failures.sort_by_key(|(_, time)| Reverse(*time));
            failures.truncate(FAILURES_MAX);
            self.pods.extend(failures);
        }
    }

    /// When the next pod may be made; none where it need not wait.
    pub fn retry_at(&self) -> Option<Timestamp> {
        retry_at(self.pods.len(), *self.pods.values().max()?)
    }
}

/// When the pod of an index may be replaced.
pub fn replace_at(failed: &Pod) -> Option<Timestamp> {
    let (counted, ignored) = earlier_failures(failed);
    let failures = counted.saturating_add(ignored).saturating_add(1);
    retry_at(usize::try_from(failures).unwrap_or(1), ended_at(failed))
}

fn retry_at(failures: usize, last: Timestamp) -> Option<Timestamp> {
    let doublings = u32::try_from(failures.checked_sub(1)?.min(FAILURES_MAX)).unwrap_or(0);
    let seconds = (SHORTEST << doublings).min(LONGEST);
    Some(later(last, SignedDuration::from_secs(seconds)))
}

/// When the last container ended, else when the pod was no longer ready, was deleted, or was made.
pub fn ended_at(pod: &Pod) -> Timestamp {
    let (meta, status) = (pod.meta(), pod::status(pod));
    let sidecars = pod::spec(pod).init_containers.iter().filter(|container| is_sidecar(container));
    let is_sidecar = |name: &str| sidecars.clone().any(|container| container.name == name);
    let sidecars = status.init_container_statuses.iter().filter(|container| is_sidecar(&container.name));
    let finished = |container: &ContainerStatus| container.state.as_ref()?.terminated.as_ref()?.finished_at;
    let ends: Option<Vec<_>> = status.container_statuses.iter().chain(sidecars).map(finished).collect();
    let last_end = ends.and_then(|ends| ends.into_iter().max_by_key(|time| time.seconds));
    let unready =
        || condition::find(&status.conditions, condition::READY).filter(|ready| ready.status == condition::FALSE);
    let deleted = || {
        let grace = SignedDuration::from_secs(meta.deletion_grace_period_seconds.unwrap_or(0));
        meta.deletion_timestamp.as_ref().map(|time| instant(time).checked_sub(grace).unwrap_or(Timestamp::MIN))
    };
    last_end
        .or_else(|| unready().and_then(|ready| ready.last_transition_time))
        .map(|time| instant(&time))
        .or_else(deleted)
        .or_else(|| meta.creation_timestamp.as_ref().map(instant))
        .unwrap_or(Timestamp::MIN)
}
