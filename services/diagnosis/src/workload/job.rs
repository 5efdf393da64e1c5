//! Jobs.

use std::sync::Arc;

use objects::{
    condition::{self, find},
    job::conditions::{COMPLETE, FAILED, FAILURE_TARGET},
    meta::is_controlled_by,
    pod::{is_deleting, is_ready, is_terminal, phase},
    reason,
};
use proto::{
    Kind,
    k8s::{batch::v1::Job, core::v1::Pod},
};
use shell_command::command;

use super::{hidden_problem, pods_of, unready};
use crate::{
    container::past,
    pod,
    refusal::{self, FailedCreate},
    remedies::argument,
    report::ObjectRef,
    snapshot::Snapshot,
    steps::{Cause, Steps, counted, quoted},
};

/// Without a `backoffLimit`.
const BACKOFF_LIMIT: i32 = 6;

pub fn explain(snapshot: &Snapshot, job: &Job, steps: &mut Steps) -> Option<Cause> {
    let (object, spec, status) = (ObjectRef::of(job), objects::job::spec(job), objects::job::status(job));
    let is = |kind: &str| find(&status.conditions, kind).filter(|condition| condition.status == condition::TRUE);
    if is(COMPLETE).is_some() {
        steps.ok(object, "is complete");
        return None;
    }
    if let Some(failed) = is(FAILED).or_else(|| is(FAILURE_TARGET)) {
        steps.problem(object, format!("has failed: {}; {} failed", failed.reason, counted(status.failed, "pod")));
        steps.evidence(&failed.message);
        return Some(ended(snapshot, job, &failed.reason, &failed.message, steps));
    }
    if spec.suspend() {
        steps.ok(object.clone(), "is suspended");
        let patch = r#"{"spec":{"suspend":false}}"#;
        return Some(
            Cause::normal(format!("{object} is not running because it is suspended."))
                .run("Resume it", command!("stay patch {} -p {}", argument(&object), patch)),
        );
    }
    let wanted = spec.completions.map_or_else(|| "any".to_owned(), |completions| completions.to_string());
    let finding = format!("{} of {wanted} completions, {} failed", status.succeeded, counted(status.failed, "pod"));
    steps.problem(object.clone(), finding);
    let Some(pods) = pods_of(snapshot, job) else { return Some(Cause::unreadable(&object, "pods")) };
    let live: Vec<&Arc<Pod>> = pods.iter().copied().filter(|pod| !is_terminal(pod)).collect();
    if live.is_empty()
        && let Some(failed) =
            FailedCreate::last(snapshot, job, job.spec.as_ref().and_then(|spec| spec.template.as_ref()))
    {
        return Some(refusal::explain(snapshot, &object, &failed, steps));
    }
    if let Some(cause) =
        steps.attempt(|steps| unready(snapshot, &live, steps).or_else(|| hidden_problem(snapshot, &live, steps)))
    {
        return Some(cause);
    }
    match latest_failed(&pods).filter(|_| !live.iter().any(|pod| is_ready(pod))) {
        Some(latest) => {
            let cause = pod::explain(snapshot, latest, steps)?;
            Some(cause.followed_by(format!("{object} will retry after a delay.")))
        }
        None if spec.parallelism == Some(0) => Some(
            Cause::new(format!("{object} is not starting pods because its parallelism is 0."))
                .advise("Raise spec.parallelism"),
        ),
        None => unready(snapshot, &live, steps).or_else(|| Some(Cause::normal(format!("{object} is running.")))),
    }
}

fn latest_failed<'a>(pods: &[&'a Arc<Pod>]) -> Option<&'a Arc<Pod>> {
    let failed = pods.iter().copied().filter(|pod| objects::pod::phase(pod) == phase::FAILED);
    failed.max_by_key(|pod| pod.meta().creation_timestamp.as_ref().map(|time| time.seconds))
}

/// The Job has given up: the last pod that failed says why.
fn ended(snapshot: &Snapshot, job: &Job, reason: &str, message: &str, steps: &mut Steps) -> Cause {
    let object = ObjectRef::of(job);
    let limit = objects::job::spec(job).backoff_limit.unwrap_or(BACKOFF_LIMIT);
    let rule = match reason {
        reason::BACKOFF_LIMIT_EXCEEDED => format!("{object} has failed: it reached its backoffLimit of {limit}."),
        reason::DEADLINE_EXCEEDED => {
            format!("{object} was terminated because it ran longer than its activeDeadlineSeconds.")
        }
        reason::POD_FAILURE_POLICY => {
            format!("{object} has failed because of its podFailurePolicy: {}.", quoted(message))
        }
        reason::FAILED_INDEXES | reason::MAX_FAILED_INDEXES_EXCEEDED => {
            format!("{object} has failed because too many of its indexes have failed.")
        }
        reason => format!("{object} has failed: {reason}."),
    };
    let again = ("Then run the Job again", "stay replace --force -f FILE");
    let pods = pods_of(snapshot, job).unwrap_or_default();
    let failure = latest_failed(&pods)
        .filter(|pod| !is_deleting(pod))
        .and_then(|pod| pod::explain(snapshot, pod, steps))
        .or_else(|| {
            let ending = pods.iter().map(|pod| Pod::clone(pod));
            let all = snapshot.deleted_pods(&object).iter().map(past::last_state).chain(ending);
            all.filter(|pod| is_controlled_by(pod.meta(), &job.meta().uid))
                .find_map(|pod| past::failure(snapshot, &pod, steps))
        });
    match failure {
        Some(cause) => {
            // Not to be deleted: its log is all that is left.
            let remedies = cause.remedies.iter().filter(|remedy| !remedy.command().starts_with("stay delete")).cloned();
            let remedies = remedies.collect();
            Cause { remedies, ..cause }.after(rule).run(again.0, again.1)
        }
        None if reason == reason::DEADLINE_EXCEEDED => {
            Cause::new(rule).advise("Raise spec.activeDeadlineSeconds in its manifest").run(again.0, again.1)
        }
        None => Cause::new(format!("{rule} Its pods and their logs have been deleted.")).run(again.0, again.1),
    }
}
