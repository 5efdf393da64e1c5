//! What a CronJob does about its Jobs. Pure.

use std::sync::Arc;

use api_client::events::reference;
use controller_runtime::Action;
use jiff::Timestamp;
use objects::{
    job::{conditions::COMPLETE, end},
    meta::{controlled_by, is_controlled_by, is_deleting},
    reason,
};
use proto::{
    Kind,
    k8s::{
        batch::v1::{CronJob, CronJobSpec, CronJobStatus, Job},
        core::v1::ObjectReference,
        meta::v1::Time,
    },
};

use super::schedule::{InvalidSchedule, ScheduleTimes, UNKNOWN_TIME_ZONE, local_time, name_at};
use crate::time::{api_time, instant};

const SCHEDULED_AT: &str = "batch.kubernetes.io/cronjob-scheduled-timestamp";

#[derive(Debug, Clone)]
pub struct Snapshot {
    pub cron: Arc<CronJob>,
    /// The Jobs it controls, and active ones that were orphaned.
    pub jobs: Vec<Arc<Job>>,
    pub times: Result<ScheduleTimes, InvalidSchedule>,
    /// Whether the Job that is due exists already.
    pub is_started: bool,
}

/// Steps from what is to what is wanted; empty once they agree.
pub fn plan(snapshot: &Snapshot) -> Vec<Action> {
    let Snapshot { cron, jobs, times, .. } = snapshot;
    let spec = cron.spec.clone().unwrap_or_default();
    let (mut status, mut actions) = follow(cron, jobs);
    // Until the stored status has its time, only the Job itself keeps that time from being started again.
    if status.last_schedule_time == cron.status.as_ref().and_then(|stored| stored.last_schedule_time) {
        actions.extend(surplus(cron, &spec, jobs).iter().map(|job| delete(cron, job)));
    }
    if !is_deleting(cron.meta()) && (!spec.suspend() || matches!(times, Err((UNKNOWN_TIME_ZONE, _)))) {
        match times {
            Ok(times) => actions.extend(begin(snapshot, &spec, times, &mut status)),
            Err((reason, message)) => actions.push(Action::event(&**cron, "Warning", reason, message)),
        }
    }
    let updated = CronJob { status: Some(status), ..CronJob::clone(cron) };
    if updated.status != cron.status && !(cron.status.is_none() && updated.status == Some(CronJobStatus::default())) {
        let status = updated.status.clone().unwrap_or_default();
        let names: Vec<&str> = status.active.iter().map(|job| job.name.as_str()).collect();
        let last = status.last_schedule_time.map(|time| format!(" last={}", instant(&time))).unwrap_or_default();
        actions.push(Action::update_status(&updated).remark(format!("active=[{}]{last}", names.join(","))));
    }
    actions
}

/// The status after the present states of the Jobs, and events about changes.
fn follow(cron: &CronJob, jobs: &[Arc<Job>]) -> (CronJobStatus, Vec<Action>) {
    let mut status = cron.status.clone().unwrap_or_default();
    let mut events = Vec::new();
    let mut tell = |r#type, reason, message: String| events.push(Action::event(cron, r#type, reason, message));
    for job in jobs {
        let name = &job.meta().name;
        let is_active = status.active.iter().any(|active| active.uid == job.meta().uid);
        let scheduled = scheduled_at(cron, job);
        if let Some(time) = scheduled.filter(|time| status.last_schedule_time.is_none_or(|last| instant(&last) < *time))
        {
            status.last_schedule_time = Some(api_time(time));
        }
        match end(job) {
            None if is_active || is_deleting(job.meta()) => {}
            None if scheduled.is_some() => status.active.push(reference(&**job)),
            None => {
                let message = format!("Saw a job that the controller did not create or forgot: {name}");
                tell("Warning", "UnexpectedJob", message);
            }
            Some(end) => {
                if is_active {
                    status.active.retain(|active| active.uid != job.meta().uid);
                    tell("Normal", "SawCompletedJob", format!("Saw completed job: {name}, condition: {}", end.r#type));
                }
                let completed = job.status.as_ref().and_then(|status| status.completion_time);
                let is_later = |time: &Time| status.last_successful_time.is_none_or(|last| last.seconds < time.seconds);
                if let Some(time) = completed.filter(|time| end.r#type == COMPLETE && is_later(time)) {
                    status.last_successful_time = Some(time);
                }
            }
        }
    }
    let is_present = |active: &ObjectReference| jobs.iter().any(|job| job.meta().uid == active.uid);
    for missing in status.active.iter().filter(|active| !is_present(active)) {
        tell("Normal", "MissingJob", format!("Active job went missing: {}", missing.name));
    }
    status.active.retain(is_present);
    (status, events)
}

/// The scheduled time of this Job; `None` if a user created it.
fn scheduled_at(cron: &CronJob, job: &Job) -> Option<Timestamp> {
    let time: Timestamp = job.meta().annotations.get(SCHEDULED_AT)?.parse().ok()?;
    (job.meta().name == name_at(cron, time)).then_some(time)
}

/// Ended Jobs beyond those that are kept, the oldest first.
fn surplus<'a>(cron: &CronJob, spec: &CronJobSpec, jobs: &'a [Arc<Job>]) -> Vec<&'a Job> {
    let mut surplus = Vec::new();
    let limits = [(true, spec.successful_jobs_history_limit), (false, spec.failed_jobs_history_limit)];
    for (is_success, limit) in limits {
        let Some(limit) = limit.map(|limit| usize::try_from(limit).unwrap_or(0)) else { continue };
        let is_such = |job: &&Job| end(job).is_some_and(|end| (end.r#type == COMPLETE) == is_success);
        let mut ended: Vec<&Job> = jobs.iter().map(|job| &**job).filter(is_such).collect();
        ended.retain(|job| is_controlled_by(job.meta(), &cron.meta().uid));
        ended.sort_by_cached_key(|job| {
            let started = job.status.as_ref().and_then(|status| status.start_time).map(|time| time.seconds);
            (started.is_none(), started, job.meta().name.clone())
        });
        let excess = ended.len().saturating_sub(limit);
        surplus.extend(ended.into_iter().take(excess).filter(|job| !is_deleting(job.meta())));
    }
    surplus
}

fn delete(cron: &CronJob, job: &Job) -> Action {
    let mut action =
        Action::delete(job).with_event(cron, ("SuccessfulDelete", "Deleted job "), ("FailedDelete", "Deleted job: "));
    if let Action::Delete(deletion) = &mut action {
        // By default, pods of a deleted Job are orphaned.
        deletion.options.propagation_policy = Some("Background".to_owned());
    }
    action
}

/// Starts the Job that is due, if the concurrency policy allows it.
fn begin(snapshot: &Snapshot, spec: &CronJobSpec, times: &ScheduleTimes, status: &mut CronJobStatus) -> Vec<Action> {
    let Snapshot { cron, jobs, is_started, .. } = snapshot;
    let mut actions: Vec<Action> = times.next.map(Action::WakeAt).into_iter().collect();
    let mut tell = |r#type, reason, message: &str| actions.push(Action::event(&**cron, r#type, reason, message));
    if spec.schedule.contains("TZ") {
        let message = format!(
            "CRON_TZ or TZ used in schedule {:?} is not officially supported, see \
             https://kubernetes.io/docs/concepts/workloads/controllers/cron-jobs/ for more details",
            spec.schedule
        );
        tell("Warning", "UnsupportedSchedule", &message);
    }
    let last = status.last_schedule_time.as_ref().map(instant);
    let Some(due) = times.due.filter(|due| !is_started && last.is_none_or(|last| last < *due)) else {
        return actions;
    };
    if times.has_missed_many {
        let message = "too many missed start times. Set or decrease .spec.startingDeadlineSeconds or check clock skew";
        tell("Warning", "TooManyMissedTimes", message);
    }
    let is_active = |job: &&Arc<Job>| status.active.iter().any(|active| active.uid == job.meta().uid);
    let running: Vec<&Arc<Job>> = jobs.iter().filter(is_active).filter(|job| !is_deleting(job.meta())).collect();
    match spec.concurrency_policy.as_str() {
        "Forbid" if !status.active.is_empty() => {
            let message = "Not starting job because prior execution is running and concurrency policy is Forbid";
            tell("Normal", reason::JOB_ALREADY_ACTIVE, message);
        }
        // The next one starts once they are gone.
        "Replace" if !running.is_empty() => {
            actions.extend(running.iter().map(|job| delete(cron, job)));
            let replaced: Vec<String> = running.iter().map(|job| job.meta().uid.clone()).collect();
            status.active.retain(|active| !replaced.contains(&active.uid));
        }
        _ => actions.push(create(cron, spec, due)),
    }
    actions
}

fn create(cron: &CronJob, spec: &CronJobSpec, due: Timestamp) -> Action {
    let template = spec.job_template.clone().unwrap_or_default();
    let mut job = Job { spec: template.spec, ..Default::default() };
    let (meta, template) = (job.meta_mut(), template.metadata.unwrap_or_default());
    meta.name = name_at(cron, due);
    meta.namespace.clone_from(&cron.meta().namespace);
    (meta.labels, meta.annotations) = (template.labels, template.annotations);
    meta.annotations.insert(SCHEDULED_AT.to_owned(), local_time(cron, due));
    meta.owner_references = vec![controlled_by(cron)];
    Action::create(&job).with_event(
        cron,
        ("SuccessfulCreate", "Created job "),
        (reason::FAILED_CREATE, "Error creating job: "),
    )
}
