//! Jobs and CronJobs.

use model::table::span;
use objects::condition;
use proto::{
    Kind as _,
    k8s::batch::v1::{CronJob, Job, JobSpec},
};

use super::{controlled_by, head, head_and_labels, labels, or, pod, selector, timestamp};
use crate::output::description::Description;

const INDEXES_SHOWN: usize = 50;

pub fn job(description: &mut Description, job: &Job) {
    let meta = job.metadata.clone().unwrap_or_default();
    let (spec, status) = (objects::job::spec(job), objects::job::status(job));
    head(description, &meta);
    description.field(0, "Selector", selector(spec.selector.as_ref()));
    labels(description, &meta);
    controlled_by(description, &meta);
    description.field(0, "Parallelism", spec.parallelism.unwrap_or(1).to_string());
    description.field(0, "Completions", number(spec.completions));
    description.field_if(0, "Completion Mode", spec.completion_mode.as_deref().unwrap_or_default());
    for (name, value) in [
        ("Suspend", spec.suspend.map(|suspend| suspend.to_string())),
        ("Backoff Limit", spec.backoff_limit.map(|limit| limit.to_string())),
        ("TTL Seconds After Finished", spec.ttl_seconds_after_finished.map(|seconds| seconds.to_string())),
        ("Start Time", status.start_time.as_ref().map(|time| timestamp(Some(time)))),
        ("Completed At", status.completion_time.as_ref().map(|time| timestamp(Some(time)))),
    ] {
        if let Some(value) = value {
            description.field(0, name, value);
        }
    }
    if let (Some(start), Some(end)) = (&status.start_time, &status.completion_time) {
        description.field(0, "Duration", span(end.seconds - start.seconds));
    }
    if let Some(seconds) = spec.active_deadline_seconds {
        description.field(0, "Active Deadline Seconds", format!("{seconds}s"));
    }
    let ready = status.ready.map(|ready| format!(" ({ready} Ready)")).unwrap_or_default();
    let counts = format!("{} Active{ready} / {} Succeeded / {} Failed", status.active, status.succeeded, status.failed);
    description.field(0, "Pods Statuses", counts);
    if objects::job::is_indexed(spec) {
        description.field(0, "Completed Indexes", indexes(&status.completed_indexes));
    }
    pod::template(description, &spec.template.clone().unwrap_or_default());
}

/// The beginning of a long list: `1-3,5,7...`
fn indexes(all: &str) -> String {
    let rest = all.get(INDEXES_SHOWN..).and_then(|rest| rest.find(','));
    rest.map_or_else(|| or(all, "<none>").to_owned(), |comma| format!("{}...", &all[..=INDEXES_SHOWN + comma]))
}

fn number(number: Option<i32>) -> String {
    number.map_or_else(|| "<unset>".to_owned(), |number| number.to_string())
}

pub fn cron_job(description: &mut Description, job: &CronJob) {
    let (spec, status) = (job.spec.clone().unwrap_or_default(), job.status.clone().unwrap_or_default());
    head_and_labels(description, job.meta());
    description.field(0, "Schedule", &spec.schedule);
    description.field(0, "Concurrency Policy", or(&spec.concurrency_policy, "Allow"));
    description.field(0, "Suspend", if spec.suspend == Some(true) { condition::TRUE } else { condition::FALSE });
    description.field(0, "Time Zone", spec.time_zone.as_deref().unwrap_or("<unset>"));
    description.field(0, "Successful Job History Limit", number(spec.successful_jobs_history_limit));
    description.field(0, "Failed Job History Limit", number(spec.failed_jobs_history_limit));
    let deadline = spec.starting_deadline_seconds.map(|seconds| format!("{seconds}s"));
    description.field(0, "Starting Deadline Seconds", deadline.unwrap_or_else(|| "<unset>".to_owned()));
    job_template(description, &spec.job_template.unwrap_or_default().spec.unwrap_or_default());
    description.field(0, "Last Schedule Time", timestamp(status.last_schedule_time.as_ref()));
    let active: Vec<&str> = status.active.iter().map(|job| job.name.as_str()).collect();
    description.field(0, "Active Jobs", or(&active.join(", "), "<none>"));
}

fn job_template(description: &mut Description, spec: &JobSpec) {
    let chosen = spec.selector.as_ref().map(|wanted| selector(Some(wanted)));
    description.field(0, "Selector", chosen.unwrap_or_else(|| "<unset>".to_owned()));
    description.field(0, "Parallelism", number(spec.parallelism));
    description.field(0, "Completions", number(spec.completions));
    if let Some(seconds) = spec.active_deadline_seconds {
        description.field(0, "Active Deadline Seconds", format!("{seconds}s"));
    }
    pod::template(description, &spec.template.clone().unwrap_or_default());
}
