//! How a Job ends: first it is decided, then its pods are stopped and counted, then it has ended.

use controller_runtime::Action;
use jiff::{SignedDuration, Timestamp};
use objects::{
    condition,
    job::{
        Indexes,
        conditions::{COMPLETE, FAILED, FAILURE_TARGET, SUCCESS_CRITERIA_MET},
        is_indexed, spec,
    },
    reason,
};
use process_runtime::clock::later;
use proto::k8s::{
    batch::v1::{Job, JobCondition, JobSpec, JobStatus},
    core::v1::Pod,
};

use super::{
    classes::Class,
    failure_policy::{Verdict, judge},
    pod_counts::PodCounts,
    pods::is_failed,
};
use crate::{
    tally::Counts,
    time::{api_time, instant},
};

pub fn condition(kind: &str, status: &str, reason: &str, message: &str, now: Timestamp) -> JobCondition {
    JobCondition {
        r#type: kind.to_owned(),
        status: status.to_owned(),
        reason: reason.to_owned(),
        message: message.to_owned(),
        last_probe_time: Some(api_time(now)),
        ..Default::default()
    }
}

/// What ends the Job now, if anything does. A failure comes before a success.
pub fn decide(
    job: &Job,
    counts: &Counts<Class>,
    pod_counts: &PodCounts<'_>,
    pods: &[&Pod],
    now: Timestamp,
) -> Option<JobCondition> {
    let spec = spec(job);
    let failure = |reason: &str, message: &str| Some(condition(FAILURE_TARGET, condition::TRUE, reason, message, now));
    let success =
        |reason: &str, message: &str| Some(condition(SUCCESS_CRITERIA_MET, condition::TRUE, reason, message, now));
    let judged = pods.iter().filter(|pod| is_failed(spec, pod)).map(|pod| judge(spec, pod));
    for verdict in judged {
        if let Verdict::FailJob(message) = verdict {
            return failure(reason::POD_FAILURE_POLICY, &message);
        }
    }
    if pod_counts.failed > spec.backoff_limit.unwrap_or(6) || has_restarted_too_often(spec, counts) {
        return failure(reason::BACKOFF_LIMIT_EXCEEDED, "Job has reached the specified backoff limit");
    }
    if deadline(spec, &pod_counts.status).is_some_and(|deadline| deadline <= now) {
        return failure(reason::DEADLINE_EXCEEDED, "Job was active longer than specified deadline");
    }
    let (failed, completed) = (pod_counts.failed_indexes.len(), pod_counts.completed.len());
    if spec.max_failed_indexes.is_some_and(|max| failed > usize::try_from(max).unwrap_or(0)) {
        return failure(
            reason::MAX_FAILED_INDEXES_EXCEEDED,
            "Job has exceeded the specified maximal number of failed indexes",
        );
    }
    let completions = spec.completions.map(|completions| usize::try_from(completions).unwrap_or(0));
    if failed > 0 && completions.is_some_and(|completions| failed + completed >= completions) {
        return failure(reason::FAILED_INDEXES, "Job has failed indexes");
    }
    if let Some(rule) = enough(spec, &pod_counts.completed) {
        return success("SuccessPolicy", &format!("Matched rules at index {rule}"));
    }
    let has_succeeded = match spec.completions {
        Some(completions) => pod_counts.succeeded >= completions,
        // Each pod of a work queue knows when all work is done.
        None => pod_counts.succeeded > 0,
    };
    if has_succeeded && counts.count(|class| class.is_live) == 0 {
        return success("CompletionsReached", "Reached expected number of succeeded pods");
    }
    None
}

/// When the Job has been active for too long.
pub fn deadline(spec: &JobSpec, status: &JobStatus) -> Option<Timestamp> {
    let seconds = spec.active_deadline_seconds.filter(|_| !spec.suspend())?;
    Some(later(instant(status.start_time.as_ref()?), SignedDuration::from_secs(seconds)))
}

/// Containers that are restarted in their pods use up the limit, too.
fn has_restarted_too_often(spec: &JobSpec, counts: &Counts<Class>) -> bool {
    let template = spec.template.as_ref().and_then(|template| template.spec.as_ref());
    if template.is_none_or(|template| template.restart_policy != "OnFailure") {
        return false;
    }
    let of_class =
        |(class, pods): (&Class, &usize)| class.restarts.saturating_mul(i64::try_from(*pods).unwrap_or(i64::MAX));
    let restarts = counts.classes.iter().map(of_class).fold(0, i64::saturating_add);
    restarts >= i64::from(spec.backoff_limit.unwrap_or(6)).max(1)
}

/// The first rule of the success policy that the completed indexes satisfy.
fn enough(spec: &JobSpec, completed: &Indexes) -> Option<usize> {
    let rules = &spec.success_policy.as_ref().filter(|_| is_indexed(spec) && !completed.is_empty())?.rules;
    rules.iter().position(|rule| {
        let count = rule.succeeded_count.map(|count| usize::try_from(count).unwrap_or(0));
        let Some(named) = &rule.succeeded_indexes else { return count.is_some_and(|count| completed.len() >= count) };
        let named = Indexes::parse(named, spec.completions());
        let done = named.intersection(completed).len();
        !named.is_empty() && (done == named.len() || count.is_some_and(|count| done >= count))
    })
}

/// Ends the Job as it was decided; the events that tell of it.
pub fn finish(job: &Job, status: &mut JobStatus, now: Timestamp) -> Vec<Action> {
    // A suspended Job has no start time, but the API requires one unless there was nothing to run.
    if spec(job).completions != Some(0) {
        status.start_time.get_or_insert(api_time(now));
    }
    let find =
        |kind: &str| condition::find(&status.conditions, kind).filter(|it| it.status == condition::TRUE).cloned();
    if let Some(success) = find(SUCCESS_CRITERIA_MET) {
        let complete = condition(COMPLETE, condition::TRUE, &success.reason, &success.message, now);
        condition::set(&mut status.conditions, complete, api_time(now));
        // Another machine's clock may have been ahead when it started.
        let start = status.start_time.as_ref().map_or(now, instant);
        status.completion_time = Some(api_time(now.max(start)));
        let mut events = vec![Action::event(job, "Normal", "Completed", "Job completed")];
        if spec(job).completions.is_some_and(|completions| status.succeeded > completions) {
            let message = "Too many succeeded pods running after completion count reached";
            events.insert(0, Action::event(job, "Warning", "TooManySucceededPods", message));
        }
        return events;
    }
    let Some(failure) = find(FAILURE_TARGET) else { return Vec::new() };
    let failed = condition(FAILED, condition::TRUE, &failure.reason, &failure.message, now);
    condition::set(&mut status.conditions, failed, api_time(now));
    vec![Action::event(job, "Warning", &failure.reason, failure.message)]
}
