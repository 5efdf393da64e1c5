//! CronJobs: Jobs of a template, started by a schedule.

use apiserver_request::Causes;
use objects::cron;
use proto::{
    Kind,
    k8s::batch::v1::{CronJob, CronJobSpec},
};

use super::{job, workload};
use crate::Strategy;

/// The names of its Jobs are longer by 11 letters, and the pods' labels have 63 at most.
const NAME_MAX: usize = 52;
const ZONE_PART_MAX: usize = 14;
/// For schedules that were stored before this was refused.
const ZONE_IN_SCHEDULE: &str = "cannot use TZ or CRON_TZ in spec.spec.schedule, use timeZone instead, see \
                                https://kubernetes.io/docs/concepts/workloads/controllers/cron-jobs/ for more details";

pub(super) struct CronJobs;

impl Strategy for CronJobs {
    type Object = CronJob;

    fn set_defaults(&self, cron: &mut CronJob) {
        let spec = cron.spec.get_or_insert_default();
        if spec.concurrency_policy.is_empty() {
            spec.concurrency_policy = "Allow".to_owned();
        }
        spec.suspend.get_or_insert(false);
        spec.successful_jobs_history_limit.get_or_insert(3);
        spec.failed_jobs_history_limit.get_or_insert(1);
        job::default_template(spec.job_template.get_or_insert_default().spec.get_or_insert_default());
    }

    fn prepare_update(&self, new: &mut CronJob, old: &CronJob) {
        workload::prepare_update(new, old);
    }

    fn validate(&self, cron: &CronJob, causes: &mut Causes) {
        validate_spec(&cron.spec.clone().unwrap_or_default(), None, causes);
        if cron.meta().name.len() > NAME_MAX {
            let detail = format!("must be no more than {NAME_MAX} characters");
            causes.invalid("metadata.name", &cron.meta().name, detail);
        }
    }

    fn validate_update(&self, new: &CronJob, old: &CronJob, causes: &mut Causes) {
        let old = old.spec.clone().unwrap_or_default();
        validate_spec(&new.spec.clone().unwrap_or_default(), Some(&old), causes);
    }

    fn warnings(&self, new: &CronJob, old: Option<&CronJob>) -> Vec<String> {
        let mut warnings = workload::warnings(new, old);
        let Some(spec) = &new.spec else { return warnings };
        let job = spec.job_template.as_ref().and_then(|template| template.spec.as_ref());
        let job = job.filter(|_| workload::is_new_generation(new, old));
        warnings.extend(job.and_then(|job| job::spec_warning(job, "spec.jobTemplate.spec")));
        if spec.schedule.contains("TZ") {
            warnings.push(ZONE_IN_SCHEDULE.to_owned());
        }
        warnings
    }
}

fn validate_spec(spec: &CronJobSpec, old: Option<&CronJobSpec>, causes: &mut Causes) {
    validate_schedule(spec, old, causes);
    if old.is_none_or(|old| old.time_zone != spec.time_zone)
        && let Some(zone) = &spec.time_zone
    {
        validate_time_zone(zone, causes);
    }
    let template = spec.job_template.clone().unwrap_or_default().spec.unwrap_or_default();
    job::validate_spec(&template, "spec.jobTemplate.spec", causes);
    if template.selector.is_some() {
        causes.inconsistent("spec.jobTemplate.spec.selector", "`selector` will be auto-generated");
    }
    if template.manual_selector() {
        causes.not_supported_json("spec.jobTemplate.spec.manualSelector", true, &["nil", "false"]);
    }
}

fn validate_schedule(spec: &CronJobSpec, old: Option<&CronJobSpec>, causes: &mut Causes) {
    let (field, schedule) = ("spec.schedule", &spec.schedule);
    if schedule.is_empty() {
        causes.required(field, "");
        return;
    }
    if let Err(error) = cron::Schedule::parse(schedule) {
        causes.invalid(field, schedule, error);
    }
    // Schedules with a time zone of their own were never supported, but were stored.
    let had_zone = old.is_some_and(|old| old.schedule.contains("TZ"));
    match schedule.contains("TZ") {
        true if !had_zone => {
            causes.invalid(field, schedule, "cannot use TZ or CRON_TZ in schedule, use timeZone field instead");
        }
        true if spec.time_zone.is_some() => {
            causes.invalid(field, schedule, "cannot use both timeZone field and TZ or CRON_TZ in schedule");
        }
        _ => {}
    }
}

fn validate_time_zone(zone: &str, causes: &mut Causes) {
    let field = "spec.timeZone";
    if zone.is_empty() {
        causes.invalid(field, zone, "timeZone must be nil or non-empty string");
        return;
    }
    // They are names of files: https://data.iana.org/time-zones/theory.html#naming
    let is_name = |part: &str| {
        (1..=ZONE_PART_MAX).contains(&part.len())
            && !matches!(part, "." | "..")
            && !part.starts_with('-')
            && part.bytes().all(|b| b.is_ascii_alphanumeric() || b".-_+".contains(&b))
    };
    if !zone.split('/').all(is_name) {
        causes.invalid(field, zone, format!("unknown time zone {zone}"));
        return;
    }
    if zone.eq_ignore_ascii_case("Local") {
        let detail = "timeZone must be an explicit time zone as defined in https://www.iana.org/time-zones";
        causes.invalid(field, zone, detail);
    }
    if let Err(error) = cron::time_zone(zone) {
        causes.invalid(field, zone, error);
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use crate::kind::testing::{check, check_defaults, check_updates};

    #[test]
    fn what_is_left_out_is_filled_in() {
        check_defaults(
            &CronJobs,
            r#"spec: {schedule: "* * * * *"}"#,
            expect![[r#"
                metadata: {}
                spec:
                  schedule: '* * * * *'
                  concurrencyPolicy: Allow
                  suspend: false
                  jobTemplate:
                    metadata: {}
                    spec:
                      template:
                        metadata: {}
                        spec:
                          containers: null
                          restartPolicy: Always
                          terminationGracePeriodSeconds: 30
                          dnsPolicy: ClusterFirst
                          securityContext: {}
                          schedulerName: default-scheduler
                  successfulJobsHistoryLimit: 3
                  failedJobsHistoryLimit: 1
                status: {}
            "#]],
        );
    }

    #[test]
    fn mistakes_are_named_all_at_once() {
        check(
            &CronJobs,
            r#"
            spec: {schedule: "*/5 * * * *", timeZone: Europe/Berlin, jobTemplate: {spec: {template: {spec: {restartPolicy: Never, containers: [{name: a, image: b}]}}}}}
            ---
            metadata: {name: a-name-of-more-than-fifty-two-letters-is-too-long-for-it}
            spec: {schedule: every minute, timeZone: Mars/Base, concurrencyPolicy: Queue, startingDeadlineSeconds: -1, failedJobsHistoryLimit: -1}
            ---
            spec: {schedule: "TZ=UTC 0 0 * * *", timeZone: local, jobTemplate: {spec: {selector: {}, manualSelector: true, template: {spec: {restartPolicy: Never, containers: [{name: a, image: b}]}}}}}
            ---
            spec: {timeZone: ../etc, jobTemplate: {spec: {template: {spec: {restartPolicy: Never, containers: [{name: a, image: b}]}}}}}
            "#,
            expect![[r#"
                ---
                spec.startingDeadlineSeconds: Invalid value: -1: must be greater than or equal to 0
                spec.concurrencyPolicy: Unsupported value: "Queue": supported values: "Allow", "Forbid", "Replace"
                spec.jobTemplate.spec.template.spec.containers: Required value
                spec.failedJobsHistoryLimit: Invalid value: -1: must be greater than or equal to 0
                spec.schedule: Invalid value: "every minute": expected exactly 5 fields, found 2: [every minute]
                spec.timeZone: Invalid value: "Mars/Base": unknown time zone Mars/Base
                spec.jobTemplate.spec.template.spec.restartPolicy: Required value: valid values: "OnFailure", "Never"
                metadata.name: Invalid value: "a-name-of-more-than-fifty-two-letters-is-too-long-for-it": must be no more than 52 characters
                ---
                spec.schedule: Invalid value: "TZ=UTC 0 0 * * *": cannot use TZ or CRON_TZ in schedule, use timeZone field instead
                spec.timeZone: Invalid value: "local": timeZone must be an explicit time zone as defined in https://www.iana.org/time-zones
                spec.timeZone: Invalid value: "local": unknown time zone local
                spec.jobTemplate.spec.selector: Invalid value: `selector` will be auto-generated
                spec.jobTemplate.spec.manualSelector: Unsupported value: true: supported values: "nil", "false"
                ---
                spec.schedule: Required value
                spec.timeZone: Invalid value: "../etc": unknown time zone ../etc
            "#]],
        );
    }

    #[test]
    fn a_stored_schedule_keeps_its_time_zone() {
        check_updates(
            &CronJobs,
            r#"
            spec: {schedule: "TZ=UTC 0 0 * * *", jobTemplate: {spec: {template: {spec: {restartPolicy: Never, containers: [{name: a, image: b}]}}}}}
            ---
            spec: {schedule: "TZ=UTC 1 0 * * *", jobTemplate: {spec: {template: {spec: {restartPolicy: Never, containers: [{name: a, image: b}]}}}}}
            ---
            spec: {schedule: "TZ=UTC 1 0 * * *", timeZone: UTC, jobTemplate: {spec: {template: {spec: {restartPolicy: Never, containers: [{name: a, image: b}]}}}}}
            "#,
            expect![[r#"
                ---
                spec.schedule: Invalid value: "TZ=UTC 1 0 * * *": cannot use both timeZone field and TZ or CRON_TZ in schedule
            "#]],
        );
    }
}
