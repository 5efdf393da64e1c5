mod edge_cases;

use std::sync::Arc;

use expect_test::{Expect, expect};
use proptest::prelude::*;
use proto::k8s::{
    batch::v1::{CronJobSpec, CronJobStatus, JobCondition, JobStatus, JobTemplateSpec},
    core::v1::ObjectReference,
    meta::v1::Time,
};

use super::*;
use crate::testing::{check, named};

fn at(text: &str) -> Timestamp {
    text.parse().unwrap()
}

fn api(text: &str) -> Option<Time> {
    Some(crate::time::api_time(at(text)))
}

/// A CronJob that was made at 12:00 and starts a Job every five minutes.
fn hello(change: impl FnOnce(&mut CronJobSpec)) -> CronJob {
    let mut cron: CronJob = named("hello");
    cron.meta_mut().creation_timestamp = api("2026-12-22T12:00:00Z");
    let spec = cron.spec.get_or_insert_default();
    spec.schedule = "*/5 * * * *".into();
    spec.concurrency_policy = "Allow".into();
    (spec.successful_jobs_history_limit, spec.failed_jobs_history_limit) = (Some(3), Some(1));
    spec.job_template = Some(JobTemplateSpec::default());
    change(spec);
    cron
}

/// The Job that the CronJob started at a time, with the condition that ended it.
fn job(time: &str, end: &str) -> Job {
    let cron = hello(|_| ());
    let mut job: Job = named(&schedule::name_at(&cron, at(time)));
    job.meta_mut().owner_references = vec![objects::meta::controlled_by(&cron)];
    job.meta_mut().annotations.insert("batch.kubernetes.io/cronjob-scheduled-timestamp".into(), time.into());
    let mut status = JobStatus { start_time: api(time), ..Default::default() };
    if !end.is_empty() {
        status.completion_time = api(time).filter(|_| end == "Complete");
        status.conditions = vec![JobCondition { r#type: end.into(), status: "True".into(), ..Default::default() }];
    }
    job.status = Some(status);
    job
}

fn active(mut cron: CronJob, last: &str, jobs: &[&Job]) -> CronJob {
    let reference = |job: &&Job| ObjectReference {
        name: job.meta().name.clone(),
        uid: job.meta().uid.clone(),
        ..Default::default()
    };
    cron.status = Some(CronJobStatus {
        active: jobs.iter().map(reference).collect(),
        last_schedule_time: api(last),
        ..Default::default()
    });
    cron
}

fn acts(cron: CronJob, jobs: Vec<Job>, now: &str, expected: Expect) {
    let now = at(now);
    let times = schedule::times(&cron, now);
    let due = times.as_ref().ok().and_then(|times| Some(schedule::name_at(&cron, times.due?)));
    let is_started = jobs.iter().any(|job| Some(&job.meta().name) == due.as_ref());
    let jobs = jobs.into_iter().map(Arc::new).collect();
    check(plan(&Snapshot { cron: Arc::new(cron), jobs, times, is_started }), expected);
}

#[test]
fn a_job_starts_when_its_time_has_come() {
    acts(
        hello(|_| ()),
        vec![],
        "2026-12-22T12:04:59Z",
        expect![[r#"
        wake at 2026-12-22T12:05:00Z
    "#]],
    );
    acts(
        hello(|_| ()),
        vec![],
        "2026-12-22T12:05:00Z",
        expect![[r#"
        wake at 2026-12-22T12:10:00Z
        create job/hello-29965685
    "#]],
    );
    acts(
        hello(|_| ()),
        vec![job("2026-12-22T12:05:00Z", "")],
        "2026-12-22T12:05:01Z",
        expect![[r#"
        wake at 2026-12-22T12:10:00Z
        status cronjob/hello active=[hello-29965685] last=2026-12-22T12:05:00Z
    "#]],
    );
    let started = job("2026-12-22T12:05:00Z", "");
    let cron = active(hello(|_| ()), "2026-12-22T12:05:00Z", &[&started]);
    acts(
        cron,
        vec![started],
        "2026-12-22T12:05:02Z",
        expect![[r#"
        wake at 2026-12-22T12:10:00Z
    "#]],
    );
}

/// Tokyo is nine hours ahead of UTC.
#[test]
fn a_schedule_follows_the_clocks_of_its_time_zone() {
    let cron = || hello(|spec| (spec.schedule, spec.time_zone) = ("30 21 * * *".into(), Some("Asia/Tokyo".into())));
    acts(
        cron(),
        vec![],
        "2026-12-22T12:29:00Z",
        expect![[r#"
        wake at 2026-12-22T12:30:00Z
    "#]],
    );
    assert_eq!(schedule::local_time(&cron(), at("2026-12-22T12:30:00Z")), "2026-12-22T21:30:00+09:00");
    assert_eq!(schedule::local_time(&hello(|_| ()), at("2026-12-22T12:30:00Z")), "2026-12-22T12:30:00Z");
}

#[test]
fn the_concurrency_policy_decides_about_a_job_that_still_runs() {
    let running = job("2026-12-22T12:05:00Z", "");
    for (policy, expected) in [
        (
            "Allow",
            expect![[r#"
        wake at 2026-12-22T12:15:00Z
        create job/hello-29965690
    "#]],
        ),
        (
            "Forbid",
            expect![[r#"
        wake at 2026-12-22T12:15:00Z
        event cronjob/hello Normal JobAlreadyActive: Not starting job because prior execution is running and concurrency policy is Forbid
    "#]],
        ),
        (
            "Replace",
            expect![[r#"
        wake at 2026-12-22T12:15:00Z
        delete job/hello-29965685
        status cronjob/hello active=[] last=2026-12-22T12:05:00Z
    "#]],
        ),
    ] {
        let cron = active(hello(|spec| spec.concurrency_policy = policy.into()), "2026-12-22T12:05:00Z", &[&running]);
        acts(cron, vec![running.clone()], "2026-12-22T12:10:00Z", expected);
    }
}

#[test]
fn of_missed_starts_only_the_last_is_made_up_for() {
    acts(
        hello(|_| ()),
        vec![],
        "2026-12-22T13:02:00Z",
        expect![[r#"
        wake at 2026-12-22T13:05:00Z
        create job/hello-29965740
    "#]],
    );
    acts(
        hello(|_| ()),
        vec![],
        "2026-12-23T13:02:00Z",
        expect![[r#"
        wake at 2026-12-23T13:05:00Z
        event cronjob/hello Warning TooManyMissedTimes: too many missed start times. Set or decrease .spec.startingDeadlineSeconds or check clock skew
        create job/hello-29967180
    "#]],
    );
    // It is too late for it.
    let punctual = hello(|spec| spec.starting_deadline_seconds = Some(60));
    acts(
        punctual,
        vec![],
        "2026-12-22T13:02:00Z",
        expect![[r#"
        wake at 2026-12-22T13:05:00Z
    "#]],
    );
}

#[test]
fn ended_jobs_are_kept_up_to_a_limit() {
    let times = ["12:05", "12:10", "12:15", "12:20", "12:25", "12:30"];
    let ends = ["Complete", "Failed", "Complete", "Failed", "Complete", "Complete"];
    let jobs: Vec<Job> =
        times.iter().zip(ends).map(|(time, end)| job(&format!("2026-12-22T{time}:00Z"), end)).collect();
    let cron = active(hello(|_| ()), "2026-12-22T12:30:00Z", &[&jobs[5]]);
    acts(
        cron,
        jobs,
        "2026-12-22T12:31:00Z",
        expect![[r#"
        event cronjob/hello Normal SawCompletedJob: Saw completed job: hello-29965710, condition: Complete
        delete job/hello-29965685
        delete job/hello-29965690
        wake at 2026-12-22T12:35:00Z
        status cronjob/hello active=[] last=2026-12-22T12:30:00Z
    "#]],
    );
}

/// A crash between the deletion and the status would start the Job again.
#[test]
fn a_job_is_kept_until_its_time_is_stored() {
    acts(
        hello(|spec| spec.successful_jobs_history_limit = Some(0)),
        vec![job("2026-12-22T12:05:00Z", "Complete")],
        "2026-12-22T12:06:00Z",
        expect![[r#"
        wake at 2026-12-22T12:10:00Z
        status cronjob/hello active=[] last=2026-12-22T12:05:00Z
    "#]],
    );
}

#[test]
fn a_job_that_a_user_made_is_not_the_schedules() {
    let mut manual = job("2026-12-22T12:05:00Z", "");
    (manual.meta_mut().name, manual.meta_mut().uid) = ("by-hand".into(), "by-hand-uid".into());
    let cron =
        active(hello(|spec| spec.suspend = Some(true)), "2026-12-22T12:05:00Z", &[&job("2026-12-22T12:05:00Z", "")]);
    acts(
        cron,
        vec![manual],
        "2026-12-22T12:06:00Z",
        expect![[r#"
        event cronjob/hello Warning UnexpectedJob: Saw a job that the controller did not create or forgot: by-hand
        event cronjob/hello Normal MissingJob: Active job went missing: hello-29965685
        status cronjob/hello active=[] last=2026-12-22T12:05:00Z
    "#]],
    );
}

#[test]
fn a_schedule_that_is_none_is_told_of() {
    let now = "2026-12-22T12:06:00Z";
    acts(
        hello(|spec| spec.schedule = "often".into()),
        vec![],
        now,
        expect![[r#"
        event cronjob/hello Warning UnparseableSchedule: unparseable schedule: "often" : expected exactly 5 fields, found 1: [often]
    "#]],
    );
    acts(
        hello(|spec| spec.schedule = "0 0 31 2 *".into()),
        vec![],
        now,
        expect![[r#"
        event cronjob/hello Warning InvalidSchedule: invalid schedule: 0 0 31 2 * : time difference between two schedules is less than 1 second
    "#]],
    );
    acts(
        hello(|spec| spec.time_zone = Some("Mars/Base".into())),
        vec![],
        now,
        expect![[r#"
        event cronjob/hello Warning UnknownTimeZone: invalid timeZone: "Mars/Base": unknown time zone Mars/Base
    "#]],
    );
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    /// However late it looks, a time is started at most once, and the last one is never left out.
    #[test]
    fn each_time_starts_one_job(waits in proptest::collection::vec(1i64..900, 1..40), every in prop_oneof![Just("*/5 * * * *"), Just("@every 7m"), Just("13 * * * *")]) {
        let mut cron = hello(|spec| spec.schedule = every.into());
        let mut now = at("2026-12-22T12:00:00Z");
        let mut jobs: Vec<Arc<Job>> = Vec::new();
        for wait in waits {
            now += jiff::SignedDuration::from_secs(wait);
            let before = jobs.len();
            for _ in 0..4 {
                let times = schedule::times(&cron, now);
                let due = times.as_ref().unwrap().due.map(|due| schedule::name_at(&cron, due));
                let is_started = jobs.iter().any(|job| Some(&job.meta().name) == due.as_ref());
                let snapshot = Snapshot { cron: Arc::new(cron.clone()), jobs: jobs.clone(), times, is_started };
                for action in plan(&snapshot) {
                    match action {
                        Action::Create(write) => {
                            let mut job: Job = write.object.decode_as().unwrap();
                            job.meta_mut().uid = format!("{}-uid", job.meta().name);
                            prop_assert!(jobs.iter().all(|other| other.meta().name != job.meta().name));
                            jobs.push(Arc::new(job));
                        }
                        Action::UpdateStatus(write) => cron = write.object.decode_as().unwrap(),
                        _ => {}
                    }
                }
            }
            prop_assert!(jobs.len() <= before + 1);
            prop_assert_eq!(schedule::times(&cron, now).unwrap().due, None);
            prop_assert_eq!(cron.status.as_ref().map_or(0, |status| status.active.len()), jobs.len());
        }
    }
}
