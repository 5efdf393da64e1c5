//! What a Job does about its pods. Pure.

use std::{collections::BTreeMap, sync::Arc};

use controller_runtime::Action;
use jiff::{SignedDuration, Timestamp};
use objects::{
    condition,
    job::{Indexes, TRACKING_FINALIZER, conditions::SUSPENDED, is_indexed, spec},
    meta::{add_finalizer, is_controlled_by, is_deleting, remove_finalizer},
    pod::is_live,
};
use process_runtime::clock::later;
use proto::{
    Kind,
    k8s::{
        batch::v1::{Job, JobCondition, JobSpec, JobStatus},
        core::v1::Pod,
    },
};

use super::{
    backoff::{Failures, replace_at},
    classes::{Class, Waiting},
    end::{condition, deadline, decide, finish},
    pod_counts::{PodCounts, Stage},
    pods::{self, is_tracked},
};
use crate::{
    adoption::Adopter,
    deletion_order::DeletionOrder,
    ownership::{ClaimedObjects, adopt, claim, delete_pod, release},
    tally::Counts,
    time::{api_time, instant},
};

/// Pods created or taken back by one plan: what follows is planned on what has become of these.
const BURST: usize = 500;
const MANAGER: &str = "kubernetes.io/job-controller";

#[derive(Debug, Clone)]
pub struct Snapshot {
    pub job: Arc<Job>,
    /// The totals of all pods that it controls.
    pub counts: Counts<Class>,
    /// The completion indexes that have a running pod.
    pub held: Indexes,
    /// At least the pods to count, stop, adopt or release, and those that share an index with them.
    pub pods: Vec<Arc<Pod>>,
    pub waiting: Waiting,
    /// Its failures since its last success.
    pub failures: Failures,
    pub now: Timestamp,
}

/// Whether another controller looks after the Job.
pub fn is_managed_elsewhere(job: &Job) -> bool {
    spec(job).managed_by.as_deref().is_some_and(|manager| manager != MANAGER)
}

/// Steps from what is to what is wanted; empty once they agree.
pub fn plan(snapshot: &Snapshot) -> Vec<Action> {
    let Snapshot { job, counts, pods, now, .. } = snapshot;
    if let Some(end) = objects::job::end(job) {
        return expire(job, end, *now);
    }
    // Without a selector it waits for its defaults.
    if is_managed_elsewhere(job) || spec(job).selector.is_none() {
        return Vec::new();
    }
    let template = spec(job).template.as_ref().and_then(|template| template.spec.as_ref());
    if !template.is_some_and(|pod| matches!(pod.restart_policy.as_str(), "OnFailure" | "Never")) {
        // It was stored before the API refused it.
        let message =
            "The Job's pods would never finish: delete the Job and recreate it with restartPolicy OnFailure or Never";
        return vec![Action::event(&**job, "Warning", "InvalidRestartPolicy", message)];
    }
    let members = match claim_pods(job, pods) {
        Ok(members) => members,
        // Those that are adopted may be counted, too.
        Err(actions) => return actions,
    };
    let pods: Vec<&Pod> = members.iter().map(|pod| &**pod).collect();
    let (stage, mut pod_counts) = (Stage::of(job), PodCounts::of(job, &pods));
    pod_counts.failed += snapshot.waiting.failures;
    if !spec(job).suspend() {
        pod_counts.status.start_time.get_or_insert(api_time(*now));
    }
    let mut actions: Vec<Action> = pod_counts.settled.iter().map(|pod| pods::untrack(pod)).collect();
    pod_counts.status.active = counts.count_i32(|class| class.is_live);
    pod_counts.status.ready = Some(counts.count_i32(|class| class.is_ready));
    pod_counts.status.terminating = Some(counts.count_i32(|class| class.is_terminating));
    match stage {
        Stage::Running | Stage::Deleting => match decide(job, counts, &pod_counts, &pods, *now) {
            // Its pods are stopped once this is stored.
            Some(decision) => {
                condition::set(&mut pod_counts.status.conditions, decision, api_time(*now));
            }
            None => {
                if stage == Stage::Running {
                    actions.extend(manage(snapshot, &pod_counts, &pods));
                    // After one success, stopping the other pods of a work queue completes it.
                    let completes = spec(job).suspend() && spec(job).completions.is_none() && pod_counts.succeeded > 0;
                    if !completes {
                        actions.extend(suspend_or_resume(job, &mut pod_counts.status, *now));
                    }
                }
                actions.extend(deadline(spec(job), &pod_counts.status).map(Action::WakeAt));
            }
        },
        Stage::Failing | Stage::Succeeding => {
            actions.extend(pods.iter().filter(|pod| is_live(pod)).map(|pod| delete_pod(&**job, pod)));
            if pod_counts.is_final && pod_counts.status.active == 0 && pod_counts.status.terminating == Some(0) {
                actions.extend(finish(job, &mut pod_counts.status, *now));
            }
        }
    }
    actions.extend(report(job, pod_counts.status));
    actions
}

/// The Job's pods, or the writes that adopt and release others.
fn claim_pods(job: &Job, pods: &[Arc<Pod>]) -> Result<Vec<Arc<Pod>>, Vec<Action>> {
    let selector = job.selector();
    let ClaimedObjects { members, adoptable, strays } = claim(job, pods, |labels| selector.matches(labels));
    let changed = |pod: &Arc<Pod>, change: fn(&mut proto::k8s::meta::v1::ObjectMeta, &str) -> bool| {
        let mut pod = Pod::clone(pod);
        change(pod.meta_mut(), TRACKING_FINALIZER);
        pod
    };
    let mut actions: Vec<Action> = strays.iter().map(|pod| release(job, &changed(pod, remove_finalizer))).collect();
    actions.extend(adoptable.iter().map(|pod| adopt(job, &changed(pod, add_finalizer))));
    // A stray is not released while the Job is being deleted, but loses its finalizer.
    let is_held = |pod: &&Arc<Pod>| {
        let is_stray = is_controlled_by(pod.meta(), &job.meta().uid) && !selector.matches(&pod.meta().labels);
        is_stray && is_deleting(job.meta()) && is_tracked(pod)
    };
    actions.extend(pods.iter().filter(is_held).map(|pod| pods::untrack(pod)));
    if actions.is_empty() { Ok(members) } else { Err(actions) }
}

/// Deletes a Job that ended long enough ago, and its pods before it.
fn expire(job: &Job, end: &JobCondition, now: Timestamp) -> Vec<Action> {
    let (Some(seconds), Some(time)) = (spec(job).ttl_seconds_after_finished, &end.last_transition_time) else {
        return Vec::new();
    };
    let expiry = later(instant(time), SignedDuration::from_secs(seconds.into()));
    if is_deleting(job.meta()) {
        return Vec::new();
    }
    if expiry > now {
        return vec![Action::WakeAt(expiry)];
    }
    let mut action = Action::delete(job);
    if let Action::Delete(deletion) = &mut action {
        deletion.options.propagation_policy = Some("Foreground".to_owned());
    }
    vec![action]
}

/// Makes missing pods, and takes surplus ones back.
///
/// A pod that is taken back loses its finalizer first, then it is deleted: so its end is never taken for a failure.
fn manage(snapshot: &Snapshot, pod_counts: &PodCounts<'_>, pods: &[&Pod]) -> Vec<Action> {
    let Snapshot { job, counts, held, waiting, failures, now, .. } = snapshot;
    let spec = spec(job);
    let (active, taken_back): (Vec<&Pod>, Vec<&Pod>) =
        pods.iter().copied().filter(|pod| is_live(pod)).partition(|pod| !pods::is_surplus(pod));
    let mut actions: Vec<Action> = taken_back.iter().map(|pod| delete_pod(&**job, pod)).collect();
    let surplus = surplus(spec, &active, excess(spec, counts, pod_counts));
    if spec.suspend() || !surplus.is_empty() {
        actions.extend(surplus.into_iter().take(BURST).map(pods::mark_surplus));
        return actions;
    }
    let occupied = counts.count(|class| class.is_live || (class.is_terminating && objects::job::awaits_the_end(spec)));
    let missing =
        wanted(spec, pod_counts.succeeded, counts.count(Class::is_active)).saturating_sub(occupied).min(BURST);
    if missing == 0 {
        return actions;
    }
    let retry_at = failures.retry_at().filter(|time| spec.backoff_limit_per_index.is_none() && time > now);
    if let Some(time) = retry_at {
        actions.push(Action::WakeAt(time));
    } else if is_indexed(spec) {
        let taken = pod_counts.completed.union(&pod_counts.failed_indexes).union(held);
        for index in taken.missing().take_while(|index| *index < spec.completions()).take(missing) {
            let failed = pod_counts.replaceable.get(&index).copied();
            let backoff_end = failed.and_then(replace_at).filter(|time| time > now);
            let is_waiting = backoff_end.is_some() || waiting.indexes.contains(index);
            // The first class expires with the earliest backoff, including those of omitted pods.
            actions.push(match backoff_end.into_iter().chain(counts.expires_at).min().filter(|_| is_waiting) {
                Some(time) => Action::WakeAt(time),
                None => pods::create(job, Some(index), failed),
            });
        }
    } else {
        actions.extend(std::iter::repeat_n(pods::create(job, None, None), missing));
    }
    actions
}

/// How many active pods the next plan takes back because there are too many.
pub fn excess(spec: &JobSpec, counts: &Counts<Class>, pod_counts: &PodCounts<'_>) -> usize {
    let active = counts.count(Class::is_active);
    let wanted = if spec.suspend() { 0 } else { wanted(spec, pod_counts.succeeded, active) };
    active.saturating_sub(wanted).min(BURST)
}

/// How many pods should run.
fn wanted(spec: &JobSpec, succeeded: i32, active: usize) -> usize {
    let parallelism = spec.parallelism.unwrap_or(1);
    let wanted = match spec.completions {
        Some(completions) => completions.saturating_sub(succeeded).min(parallelism),
        // Once a pod has found the work done, the others come to their end.
        None if succeeded > 0 => return active,
        None => parallelism,
    };
    usize::try_from(wanted).unwrap_or(0)
}

/// The pods that are too many: those without an index of their own, then those that lose least.
fn surplus<'a>(spec: &JobSpec, active: &[&'a Pod], excess: usize) -> Vec<&'a Pod> {
    let mut active = active.to_vec();
    active.sort_by_cached_key(|pod| (DeletionOrder::of(pod), pod.meta().name.clone()));
    let (mut surplus, mut kept) = (Vec::new(), active);
    if is_indexed(spec) {
        // Of two with one index, the later in order is kept.
        let last: BTreeMap<i32, &str> =
            kept.iter().copied().filter_map(|pod| Some((pods::index(pod)?, pod.meta().uid.as_str()))).collect();
        let has_index = |pod: &&Pod| {
            let own = pods::index(pod).and_then(|index| last.get(&index));
            pods::has_place(spec, pod) && own.is_some_and(|uid| *uid == pod.meta().uid)
        };
        (kept, surplus) = kept.iter().copied().partition(has_index);
    }
    let excess = excess.saturating_sub(surplus.len());
    surplus.extend(kept.into_iter().take(excess));
    surplus
}

/// Keeps the condition that says whether the Job is suspended. The time that it is active begins anew when it is
/// resumed.
fn suspend_or_resume(job: &Job, status: &mut JobStatus, now: Timestamp) -> Option<Action> {
    let present = status.conditions.iter_mut().find(|it| it.r#type == SUSPENDED);
    let (state, reason, event, message) = match spec(job).suspend() {
        true => (condition::TRUE, "JobSuspended", "Suspended", "Job suspended"),
        false if present.is_some() => (condition::FALSE, "JobResumed", "Resumed", "Job resumed"),
        false => return None,
    };
    let mut changed = condition(SUSPENDED, state, reason, message, now);
    changed.last_transition_time = Some(api_time(now));
    match present {
        Some(it) if it.status == state && it.reason == reason && it.message == message => return None,
        Some(it) => *it = changed,
        None => status.conditions.push(changed),
    }
    status.start_time = (!spec(job).suspend()).then(|| api_time(now));
    Some(Action::event(job, "Normal", event, message))
}

/// The status, where it is not what is stored.
fn report(job: &Job, status: JobStatus) -> Option<Action> {
    let notes = status.uncounted_terminated_pods.clone().unwrap_or_default();
    let mut remark = format!("active={} succeeded={} failed={}", status.active, status.succeeded, status.failed);
    if status.terminating() > 0 {
        remark += &format!(" terminating={}", status.terminating());
    }
    for (name, indexes) in [("indexes", status.completed_indexes.as_str()), ("failed indexes", status.failed_indexes())]
    {
        if !indexes.is_empty() {
            remark += &format!(" {name} {indexes}");
        }
    }
    for (name, uids) in [("succeeded", notes.succeeded), ("failed", notes.failed)] {
        if !uids.is_empty() {
            remark += &format!(" uncounted {name}: {}", uids.join(","));
        }
    }
    for condition in status.conditions.iter().filter(|condition| condition.status == condition::TRUE) {
        remark += &format!(" {}", condition.r#type);
    }
    let updated = Job { status: Some(status), ..job.clone() };
    (updated != *job).then(|| Action::update_status(&updated).remark(remark))
}
