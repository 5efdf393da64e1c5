//! No index of a Job and no time of a CronJob runs twice, parallelism is kept, and no pod is counted twice.

use std::collections::{BTreeMap, BTreeSet};

use objects::{
    job::{self, COMPLETION_INDEX, Indexes},
    meta::controller_of,
    pod::{self, phase},
};
use proto::{
    Kind,
    k8s::{
        batch::v1::{CronJob, Job},
        core::v1::Pod,
    },
};

use super::step::{Step, Verdict, count, dependents, owner, require};
use crate::history::State;

#[derive(Default)]
pub(super) struct Jobs {
    /// By the uid of their owner.
    ended: BTreeMap<String, EndedPods>,
    /// The uid of a CronJob and the name of its Job, which stands for the scheduled time.
    started: BTreeSet<(String, String)>,
}

/// Uids. A pod that succeeds after its deletion is in both.
#[derive(Default)]
struct EndedPods {
    succeeded: BTreeSet<String>,
    failed: BTreeSet<String>,
}

impl Jobs {
    pub fn check(&mut self, step: Step<'_>) -> Verdict {
        step.created::<Pod>().try_for_each(|pod| has_place(step.state, pod))?;
        step.written::<Pod>().for_each(|pod| self.record(pod));
        for job in step.written::<Job>() {
            let (status, ended) = (job::status(job), self.ended.entry(job.meta().uid.clone()).or_default());
            let (succeeded, failed) = (count(ended.succeeded.iter()), count(ended.failed.iter()));
            let is_true = status.succeeded <= succeeded && status.failed <= failed;
            require!(is_true, "job count", job, "counts more than its {succeeded} succeeded and {failed} failed pods");
        }
        for job in step.created::<Job>() {
            let Some(cron) = owner::<CronJob>(step.state, job) else { continue };
            let is_first = self.started.insert((cron.meta().uid.clone(), job.meta().name.clone()));
            require!(is_first, "schedule", job, "is started a second time");
            let running = count(dependents::<Job>(step.state, cron).into_iter().filter(|job| job::end(job).is_none()));
            let may_overlap = cron.spec.as_ref().is_some_and(|spec| spec.concurrency_policy == "Allow");
            require!(may_overlap || running <= 1, "schedule", cron, "runs {running} Jobs at once");
        }
        Ok(())
    }

    fn record(&mut self, pod: &Pod) {
        let Some(owner) = controller_of(pod.meta()).filter(|_| !pod::is_live(pod)) else { return };
        let ended = self.ended.entry(owner.uid.clone()).or_default();
        let uids = if pod::phase(pod) == phase::SUCCEEDED { &mut ended.succeeded } else { &mut ended.failed };
        uids.insert(pod.meta().uid.clone());
    }
}

fn has_place(state: &State, created: &Pod) -> Verdict {
    let Some(job) = owner::<Job>(state, created) else { return Ok(()) };
    let (spec, pods) = (job::spec(job), dependents::<Pod>(state, job));
    // By the other policy, a pod gives up its place when it begins to terminate.
    let awaits_end = spec.pod_replacement_policy() == "Failed";
    let holds_place = |pod: &Pod| pod::is_live(pod) || awaits_end && pod::is_scheduled(pod) && !pod::is_terminal(pod);
    if let Some(own) = index(created) {
        let has_succeeded = |pod: &Pod| {
            pod::phase(pod) == phase::SUCCEEDED && !pod::is_deleting(pod) && !pod.meta().finalizers.is_empty()
        };
        let holders =
            count(pods.iter().filter(|pod| index(pod) == Some(own) && (holds_place(pod) || has_succeeded(pod))));
        require!(holders <= 1, "job index", job, "has {holders} pods for index {own}");
        let completed = Indexes::parse(&job::status(job).completed_indexes, spec.completions());
        require!(!completed.contains(own), "job index", job, "runs the completed index {own} again");
    }
    let active = count(pods.iter().filter(|pod| holds_place(pod)));
    require!(active <= spec.parallelism(), "parallelism", job, "has {active} pods at once");
    Ok(())
}

fn index(pod: &Pod) -> Option<i32> {
    pod.meta().annotations.get(COMPLETION_INDEX)?.parse().ok()
}
