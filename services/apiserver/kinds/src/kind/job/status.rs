//! The rules of a Job's status. Controllers other than ours may write it, and clients rely on how it changes: a Job that has
//! ended stays so, and counters do not go back.
//!
//! A rule holds where an update touches what it is about, so that other changes of a status that breaks it remain possible.

use apiserver_request::Causes;
use objects::{
    condition,
    job::{
        Indexes,
        conditions::{COMPLETE, FAILED, FAILURE_TARGET, SUCCESS_CRITERIA_MET, SUSPENDED},
        end, is_indexed, is_true, spec, status,
    },
};
use proto::k8s::batch::v1::{Job, JobStatus};

pub(super) fn validate(new: &Job, old: &Job, causes: &mut Causes) {
    validate_uncounted(status(new), causes);
    validate_conditions(new, old, causes);
    validate_times(new, old, causes);
    validate_end(new, old, causes);
    validate_indexes(new, old, causes);
    validate_counters(new, old, causes);
}

fn validate_uncounted(status: &JobStatus, causes: &mut Causes) {
    let uncounted = status.uncounted_terminated_pods.clone().unwrap_or_default();
    let mut seen = std::collections::BTreeSet::new();
    for (list, uids) in [("succeeded", &uncounted.succeeded), ("failed", &uncounted.failed)] {
        for (index, uid) in uids.iter().enumerate() {
            let field = format!("status.uncountedTerminatedPods.{list}[{index}]");
            if uid.is_empty() {
                causes.invalid(field, "", "must not be empty");
            } else if !seen.insert(uid) {
                causes.duplicate(field, uid);
            }
        }
    }
}

fn validate_conditions(new: &Job, old: &Job, causes: &mut Causes) {
    let is = |condition: &str| is_true(new, condition);
    let changes = |condition: &str| is_true(old, condition) != is(condition);
    let field = "status.conditions";
    let both = |one: &str, other: &str| format!("cannot set {one} and {other} conditions");
    if is(COMPLETE) && is(FAILED) && (changes(COMPLETE) || changes(FAILED)) {
        // literal: Kubernetes' message
        causes.inconsistent(field, both("Complete=True", "Failed=true"));
    }
    if is(COMPLETE) && is(FAILURE_TARGET) && (changes(COMPLETE) || changes(FAILURE_TARGET)) {
        causes.inconsistent(field, both("Complete=True", "FailureTarget=true"));
    }
    if is(FAILED) && !is(FAILURE_TARGET) && (changes(FAILED) || failed_indexes(new) != failed_indexes(old)) {
        causes.inconsistent(field, "cannot set Failed=True condition without the FailureTarget=true condition");
    }
    if is(COMPLETE) && !is(SUCCESS_CRITERIA_MET) && (changes(COMPLETE) || changes(SUCCESS_CRITERIA_MET)) {
        causes.inconsistent(field, "cannot set Complete=True condition without the SuccessCriteriaMet=true condition");
    }
    if is(SUCCESS_CRITERIA_MET) && is(FAILED) {
        // literal: Kubernetes' message
        causes.inconsistent(field, both("SuccessCriteriaMet=True", "Failed=true"));
    }
    if is(SUCCESS_CRITERIA_MET) && is(FAILURE_TARGET) {
        causes.inconsistent(field, both("SuccessCriteriaMet=True", "FailureTarget=true"));
    }
    for condition in [FAILED, COMPLETE, FAILURE_TARGET] {
        if is_true(old, condition) && !is(condition) {
            causes.inconsistent(field, format!("cannot disable the terminal {condition}=True condition"));
        }
    }
    if is_true(old, SUCCESS_CRITERIA_MET) && !is(SUCCESS_CRITERIA_MET) {
        causes.inconsistent(field, "cannot disable the SuccessCriteriaMet=True condition");
    }
    if is_true(old, COMPLETE) && !is_true(old, SUCCESS_CRITERIA_MET) && is(SUCCESS_CRITERIA_MET) {
        let detail = "cannot set SuccessCriteriaMet=True for Job already has Complete=true conditions";
        causes.inconsistent(field, detail);
    }
}

fn validate_times(new: &Job, old: &Job, causes: &mut Causes) {
    let (now, before) = (status(new), status(old));
    let is_complete = is_true(new, COMPLETE);
    let has_new_start = now.start_time != before.start_time;
    let has_new_completion = now.completion_time != before.completion_time;
    if is_true(old, COMPLETE) != is_complete || has_new_completion {
        if now.completion_time.is_some() && !is_complete {
            let detail = "cannot set completionTime when there is no Complete=True condition";
            causes.inconsistent("status.completionTime", detail);
        }
        if now.completion_time.is_none() && is_complete {
            causes.required("status.completionTime", "completionTime is required for Complete jobs");
        }
    }
    if let (Some(start), Some(completion)) = (now.start_time, now.completion_time)
        && completion.seconds < start.seconds
        && (has_new_start || has_new_completion)
    {
        causes.inconsistent("status.completionTime", "must be equal to or after `startTime`");
    }
    if now.completion_time.is_some() && before.completion_time.is_some() && has_new_completion {
        causes.inconsistent("status.completionTime", "field is immutable");
    }
    let is_resumed = is_true(old, SUSPENDED)
        && now.conditions.iter().any(|condition| condition.r#type == SUSPENDED && condition.status == condition::FALSE);
    if before.start_time.is_some() && has_new_start && !spec(new).suspend() && !is_resumed {
        causes.inconsistent("status.startTime", "field is immutable for unsuspended job once set");
    }
}

/// A Job that has ended has no pods left, and has counted all.
fn validate_end(new: &Job, old: &Job, causes: &mut Causes) {
    let (now, before) = (status(new), status(old));
    if now.ready > Some(now.active) && (now.ready != before.ready || now.active != before.active) {
        causes.invalid_number("status.ready", now.ready().into(), "cannot set more ready pods than active");
    }
    if end(new).is_none() {
        return;
    }
    let is_new = end(old).is_none();
    if now.active > 0 && (is_new || now.active != before.active) {
        causes.invalid_number("status.active", now.active.into(), "active>0 is invalid for finished job");
    }
    let had_nothing_to_do = spec(new).suspend() && spec(new).completions == Some(0);
    if now.start_time.is_none() && (is_new || now.start_time != before.start_time) && !had_nothing_to_do {
        causes.required("status.startTime", "startTime is required for finished job");
    }
    let uncounted = now.uncounted_terminated_pods.clone().unwrap_or_default();
    if !(uncounted.succeeded.is_empty() && uncounted.failed.is_empty())
        && (is_new || now.uncounted_terminated_pods != before.uncounted_terminated_pods)
    {
        causes.inconsistent("status.uncountedTerminatedPods", "must be empty for finished job");
    }
    if now.terminating() > 0 && (is_new || now.terminating != before.terminating) {
        let detail = "terminating>0 is invalid for finished job";
        causes.invalid_number("status.terminating", now.terminating().into(), detail);
    }
}

fn failed_indexes(job: &Job) -> Option<&str> {
    status(job).failed_indexes.as_deref()
}

fn validate_indexes(new: &Job, old: &Job, causes: &mut Causes) {
    let completed = &status(new).completed_indexes;
    let (is_new_completed, is_new_failed) =
        (*completed != status(old).completed_indexes, failed_indexes(new) != failed_indexes(old));
    if is_new_completed && !completed.is_empty() && !is_indexed(spec(new)) {
        let detail = "cannot set non-empty completedIndexes when non-indexed completion mode";
        causes.invalid("status.completedIndexes", completed, detail);
    }
    let failed = failed_indexes(new);
    if let Some(failed) = failed.filter(|_| is_new_failed && spec(new).backoff_limit_per_index.is_none()) {
        let detail = "cannot set non-null failedIndexes when backoffLimitPerIndex is null";
        causes.invalid("status.failedIndexes", failed, detail);
    }
    let Some(completions) = spec(new).completions else { return };
    let lists = [
        ("completedIndexes", is_new_completed, completed.as_str()),
        ("failedIndexes", is_new_failed, failed.unwrap_or("")),
    ];
    for (list, _, text) in lists.into_iter().filter(|(_, is_new, _)| *is_new) {
        if let Err(error) = Indexes::parse_strict(text, completions) {
            causes.invalid(format!("status.{list}"), text, format!("error parsing {list}: {error}"));
        }
    }
    if let Some(failed) = failed.filter(|_| is_new_completed || is_new_failed) {
        let common = Indexes::parse(completed, completions).intersection(&Indexes::parse(failed, completions));
        if let Some(index) = common.first() {
            let detail = format!("failedIndexes and completedIndexes overlap at index: {index}");
            causes.invalid("status.failedIndexes", failed, detail);
        }
    }
}

fn validate_counters(new: &Job, old: &Job, causes: &mut Causes) {
    let (now, before) = (status(new), status(old));
    if now.failed < before.failed {
        causes.invalid_number("status.failed", now.failed.into(), "cannot decrease the failed counter");
    }
    // Where all indexes run at once, the Job may have shrunk.
    let may_shrink = is_indexed(spec(new)) && spec(new).completions == spec(new).parallelism;
    if now.succeeded < before.succeeded && !may_shrink {
        causes.invalid_number("status.succeeded", now.succeeded.into(), "cannot decrease the succeeded counter");
    }
}
