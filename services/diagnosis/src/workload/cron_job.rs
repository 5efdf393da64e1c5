//! CronJobs.

use std::{cmp::Reverse, sync::Arc};

use api_client::events::WARNING;
use jiff::Timestamp;
use model::table::span;
use objects::{
    cron::{Schedule, time_zone},
    meta::is_controlled_by,
    reason,
};
use proto::{
    Kind,
    k8s::batch::v1::{CronJob, CronJobSpec, Job},
};
use shell_command::command;

use super::job;
use crate::{
    remedies::argument,
    report::ObjectRef,
    snapshot::Snapshot,
    steps::{Cause, Steps, quoted},
};

const NEVER: &str = "never";

pub fn explain(snapshot: &Snapshot, cron: &CronJob, steps: &mut Steps) -> Option<Cause> {
    let (object, spec) = (ObjectRef::of(cron), cron.spec.clone().unwrap_or_default());
    let status = cron.status.clone().unwrap_or_default();
    if spec.suspend == Some(true) {
        steps.ok(object.clone(), "is suspended");
        let patch = r#"{"spec":{"suspend":false}}"#;
        return Some(
            Cause::normal(format!("{object} is not starting Jobs because it is suspended."))
                .run("Resume it", command!("stay patch {} -p {}", argument(&object), patch)),
        );
    }
    let next = match next_run(&spec, snapshot.now) {
        Ok(next) => next,
        Err(error) => {
            steps.problem(object.clone(), format!("has an invalid schedule {:?}", spec.schedule));
            return Some(
                Cause::new(format!("{object} is not starting Jobs: {}.", quoted(&error)))
                    .run("Correct spec.schedule or spec.timeZone", command!("stay edit {}", argument(&object))),
            );
        }
    };
    let jobs = snapshot.list::<Job>(&object.namespace).unwrap_or_default();
    let mut jobs: Vec<&Arc<Job>> =
        jobs.into_iter().filter(|job| is_controlled_by(job.meta(), &cron.meta().uid)).collect();
    jobs.sort_by_key(|job| Reverse(job.meta().creation_timestamp.as_ref().map(|time| time.seconds)));
    let events = snapshot.events(CronJob::KIND, &object.namespace, &object.name, &cron.meta().uid);
    let is_blocked = events.first().is_some_and(|event| event.reason == reason::JOB_ALREADY_ACTIVE);
    let is_active = |job: &&&Arc<Job>| status.active.iter().any(|active| active.name == job.meta().name);
    if let Some(active) = jobs.iter().find(is_active).filter(|_| is_blocked) {
        let running = ObjectRef::of(&***active);
        steps.problem(object.clone(), format!("is waiting for {running}: its concurrencyPolicy is Forbid"));
        let cause = job::explain(snapshot, active, steps)?;
        let sentence =
            format!("{object} will not start a new Job until {running} has finished (concurrencyPolicy Forbid).");
        return Some(Cause { is_normal: false, ..cause.after(sentence) });
    }
    match jobs.first() {
        Some(last) => {
            let mut found = steps.clone();
            found.problem(object.clone(), format!("will next run {next}; its latest Job is {}", last.meta().name));
            if let Some(cause) = job::explain(snapshot, last, &mut found).filter(|cause| !cause.is_normal) {
                *steps = found;
                return Some(cause);
            }
        }
        None => {
            if let Some(warning) = events.iter().find(|event| event.r#type == WARNING) {
                steps.problem(object.clone(), format!("has not started a Job; it will next run {next}"));
                steps.evidence(&warning.message);
                return Some(
                    Cause::new(format!("{object} has not started a Job: {}.", quoted(&warning.message)))
                        .run("Fix the reported problem", command!("stay edit {}", argument(&object))),
                );
            }
        }
    }
    if next == NEVER {
        steps.warn(format!("{object} will never run: no date matches its schedule {:?}.", spec.schedule));
    }
    steps.ok(object, format!("will next run {next}"));
    None
}

/// "in 5m"
fn next_run(spec: &CronJobSpec, now: i64) -> Result<String, String> {
    let zone = spec.time_zone.as_deref().map(time_zone).transpose();
    let zone = zone.map_err(|error| format!("the time zone {:?} is not valid: {error}", spec.time_zone()))?;
    let schedule = Schedule::parse(&spec.schedule);
    let schedule = schedule.map_err(|error| format!("the schedule {:?} is not valid: {error}", spec.schedule))?;
    let schedule = if let Some(zone) = zone { schedule.in_zone(zone) } else { schedule };
    let next = Timestamp::from_second(now).ok().and_then(|now| schedule.next(now));
    Ok(next.map_or_else(|| NEVER.to_owned(), |next| format!("in {}", span(next.as_second() - now))))
}
