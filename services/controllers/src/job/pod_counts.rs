//! Counts finished pods exactly once, in three steps: the pod's uid is added to `status.uncountedTerminatedPods`, the
//! pod's finalizer is removed, and the uid is replaced by a higher `succeeded` or `failed`.

use std::collections::{BTreeMap, HashSet};

use objects::{
    job::{
        Indexes,
        conditions::{FAILURE_TARGET, SUCCESS_CRITERIA_MET},
        is_indexed, is_true, spec,
    },
    meta::is_deleting,
    pod::{self, phase},
};
use proto::{
    Kind,
    k8s::{
        batch::v1::{Job, JobSpec, JobStatus},
        core::v1::Pod,
    },
};

use super::{
    backoff::ended_at,
    failure_policy::{Verdict, judge},
    pods::{earlier_failures, has_place, index, is_failed, is_tracked},
};

/// Uids in `uncountedTerminatedPods`; more would make the status too large.
const NOTES_MAX: usize = 500;

/// The stage of a Job, by its stored status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    Running,
    /// It has failed, and its pods are stopped.
    Failing,
    /// It has succeeded, and the pods that are left are stopped.
    Succeeding,
    /// It is being deleted. It gets no new pods, but can still succeed or fail.
    Deleting,
}

/// The counts of a Job's finished pods.
#[derive(Debug)]
pub struct PodCounts<'a> {
    /// The status after this step.
    pub status: JobStatus,
    /// Pods that the stored status has, or that do not count: their finalizers can be removed.
    pub settled: Vec<&'a Pod>,
    /// All succeeded and failed pods, including those that the status does not have yet.
    pub succeeded: i32,
    pub failed: i32,
    pub completed: Indexes,
    pub failed_indexes: Indexes,
    /// The last failed pod of each index that waits for another: it tells the next one how often that index failed.
    pub replaceable: BTreeMap<i32, &'a Pod>,
    /// Whether every pod has been counted.
    pub is_final: bool,
}

impl Stage {
    pub fn of(job: &Job) -> Self {
        match () {
            () if is_true(job, SUCCESS_CRITERIA_MET) => Self::Succeeding,
            () if is_true(job, FAILURE_TARGET) => Self::Failing,
            () if is_deleting(job.meta()) => Self::Deleting,
            () => Self::Running,
        }
    }

    /// Whether a pod that did not succeed has failed. Of those that were stopped at the end, only those of a failed Job
    /// have.
    fn is_failure(self, spec: &JobSpec, pod: &Pod) -> bool {
        match self {
            Self::Running | Self::Deleting => is_failed(spec, pod),
            Self::Failing => pod::phase(pod) == phase::FAILED || is_deleting(pod.meta()),
            Self::Succeeding => pod::phase(pod) == phase::FAILED && !is_deleting(pod.meta()),
        }
    }
}

impl<'a> PodCounts<'a> {
    pub fn of(job: &Job, pods: &[&'a Pod]) -> Self {
        let (spec, stage) = (spec(job), Stage::of(job));
        let mut tracked: Vec<&Pod> = pods.iter().copied().filter(|pod| is_tracked(pod)).collect();
        tracked.sort_by_key(|pod| index(pod));

        let mut status = job.status.clone().unwrap_or_default();
        let noted = count_notes(&mut status, &tracked);
        let stored = Stored::of(spec, &status);
        let completed = stored.completed.union(&tracked.iter().filter_map(|pod| stored.success(spec, pod)).collect());
        let mut pod_counts = Self {
            settled: Vec::new(),
            succeeded: 0,
            failed: 0,
            failed_indexes: failed_indexes(spec, stage, &stored, &completed, &tracked),
            completed,
            replaceable: BTreeMap::new(),
            is_final: true,
            status,
        };
        if stage == Stage::Running && spec.backoff_limit_per_index.is_some() {
            pod_counts.replaceable = pod_counts.replaceable(spec, pods);
        }
        for pod in tracked {
            if noted.contains(&pod.meta().uid) {
                pod_counts.settled.push(pod);
            } else {
                pod_counts.note(spec, stage, &stored, pod);
            }
        }
        pod_counts.sum(spec);
        pod_counts
    }

    /// Adds a finished pod to the status, or to `settled` if it does not count.
    fn note(&mut self, spec: &JobSpec, stage: Stage, stored: &Stored, pod: &'a Pod) {
        let notes = self.status.uncounted_terminated_pods.get_or_insert_default();
        let has_room = notes.succeeded.len() + notes.failed.len() < NOTES_MAX;
        let (uid, place) = (pod.meta().uid.clone(), index(pod).unwrap_or(-1));
        if pod::phase(pod) == phase::SUCCEEDED {
            match (has_place(spec, pod), is_indexed(spec)) {
                (true, false) if has_room => notes.succeeded.push(uid),
                (true, false) => (self.succeeded, self.is_final) = (self.succeeded + 1, false),
                // The index is its own note, and is stored with this plan.
                (true, true) if stored.success(spec, pod).is_some() => self.is_final = false,
                _ => self.settled.push(pod),
            }
        } else if stage.is_failure(spec, pod) {
            let counts = has_place(spec, pod) && judge(spec, pod) != Verdict::Ignore;
            let is_kept = self.replaceable.get(&place).is_some_and(|kept| kept.meta().uid == uid);
            match (counts, is_kept) {
                (true, false) if has_room => notes.failed.push(uid),
                (false, false) => self.settled.push(pod),
                (counts, _) => (self.failed, self.is_final) = (self.failed + i32::from(counts), false),
            }
        } else if stage == Stage::Deleting || stage == Stage::Succeeding && is_deleting(pod.meta()) {
            self.settled.push(pod);
        } else {
            self.is_final = false;
        }
    }

    /// Completes the sums: so far they are of pods that the status has no room for, or that are kept.
    fn sum(&mut self, spec: &JobSpec) {
        let number = |count: usize| i32::try_from(count).unwrap_or(i32::MAX);
        let notes = self.status.uncounted_terminated_pods.clone().unwrap_or_default();
        if is_indexed(spec) {
            self.status.completed_indexes = self.completed.to_string();
            self.status.succeeded = number(self.completed.len());
        }
        self.status.failed_indexes = spec.backoff_limit_per_index.map(|_| self.failed_indexes.to_string());
        self.succeeded += self.status.succeeded + number(notes.succeeded.len());
        self.failed += self.status.failed + number(notes.failed.len());
        self.is_final &= self.settled.is_empty() && notes.succeeded.is_empty() && notes.failed.is_empty();
    }

    /// The last failed pod of each index that neither has ended nor has a running pod.
    fn replaceable(&self, spec: &JobSpec, pods: &[&'a Pod]) -> BTreeMap<i32, &'a Pod> {
        let running: Indexes = pods.iter().filter(|pod| pod::is_live(pod)).filter_map(|pod| index(pod)).collect();
        let age = |pod: &Pod| {
            let (counted, ignored) = earlier_failures(pod);
            (counted.saturating_add(ignored), ended_at(pod))
        };
        let mut last: BTreeMap<i32, &Pod> = BTreeMap::new();
        for pod in pods.iter().copied().filter(|pod| is_tracked(pod) && has_place(spec, pod) && is_failed(spec, pod)) {
            let Some(index) = index(pod) else { continue };
            let is_open = ![&self.completed, &self.failed_indexes, &running].iter().any(|done| done.contains(index));
            if is_open && last.get(&index).is_none_or(|before| age(before) <= age(pod)) {
                last.insert(index, pod);
            }
        }
        last
    }
}

/// The indexes that the stored status has.
struct Stored {
    completed: Indexes,
    failed: Indexes,
}

impl Stored {
    fn of(spec: &JobSpec, status: &JobStatus) -> Self {
        let completions = spec.completions();
        Self {
            completed: Indexes::parse(&status.completed_indexes, completions),
            failed: Indexes::parse(status.failed_indexes(), completions),
        }
    }

    /// The index that a pod completes, where it had not ended before.
    fn success(&self, spec: &JobSpec, pod: &Pod) -> Option<i32> {
        let is_success = is_indexed(spec) && has_place(spec, pod) && pod::phase(pod) == phase::SUCCEEDED;
        index(pod).filter(|index| is_success && !self.completed.contains(*index) && !self.failed.contains(*index))
    }
}

/// Counts the noted pods that have lost their finalizer; the uids of the others.
fn count_notes(status: &mut JobStatus, tracked: &[&Pod]) -> HashSet<String> {
    let tracked: HashSet<&str> = tracked.iter().map(|pod| pod.meta().uid.as_str()).collect();
    let notes = status.uncounted_terminated_pods.get_or_insert_default();
    for (uids, count) in [(&mut notes.succeeded, &mut status.succeeded), (&mut notes.failed, &mut status.failed)] {
        let before = uids.len();
        uids.retain(|uid| tracked.contains(uid.as_str()));
        *count = count.saturating_add(i32::try_from(before - uids.len()).unwrap_or(i32::MAX));
    }
    notes.succeeded.iter().chain(&notes.failed).cloned().collect()
}

/// The indexes that failed for good: as often as they may, or because the policy says so.
fn failed_indexes(spec: &JobSpec, stage: Stage, stored: &Stored, completed: &Indexes, tracked: &[&Pod]) -> Indexes {
    let Some(limit) = spec.backoff_limit_per_index else { return Indexes::default() };
    let is_lost = |pod: &&&Pod| {
        has_place(spec, pod)
            && pod::phase(pod) != phase::SUCCEEDED
            && stage.is_failure(spec, pod)
            // A pod that was stopped because the Job failed does not fail its index.
            && (stage != Stage::Failing || !is_deleting(pod.meta()))
            && match judge(spec, pod) {
                Verdict::Ignore => false,
                Verdict::FailIndex => true,
                Verdict::Count | Verdict::FailJob(_) => earlier_failures(pod).0 >= limit,
            }
    };
    let lost = tracked.iter().filter(is_lost).filter_map(|pod| index(pod));
    stored.failed.union(&lost.filter(|index| !completed.contains(*index)).collect())
}
