//! Jobs and CronJobs: how far they are, and when they ran.

use objects::{
    condition,
    job::{conditions, is_true},
};
use prost::Message;
use proto::{
    Kind,
    k8s::{
        batch::v1::{CronJob, Job, JobStatus},
        meta::v1::Time,
    },
};

use super::{
    AGE, Column, NAME, Printer, Row, age, since, span, text,
    workloads::{containers, labels},
};

pub static JOBS: Printer = printer!(JOB_COLUMNS, Job, job);
pub static CRON_JOBS: Printer = printer!(CRON_JOB_COLUMNS, CronJob, cron_job);

const JOB_COLUMNS: &[Column] = &[
    NAME,
    Column::text("Status", "The status of the Job."),
    Column::text("Completions", "The number of successful pods out of the total required."),
    Column::text("Duration", "How long the Job ran or has been running."),
    AGE,
    Column::text("Containers", "The names of the template's containers.").wide(),
    Column::text("Images", "The images used by the template's containers.").wide(),
    Column::text("Selector", "The label selector for pods.").wide(),
];

const CRON_JOB_COLUMNS: &[Column] = &[
    NAME,
    Column::text("Schedule", "The schedule, as a cron expression."),
    Column::text("Timezone", "The time zone of the schedule."),
    Column::text("Suspend", "Whether the creation of new Jobs is suspended."),
    Column::integer("Active", "The number of active Jobs."),
    Column::text("Last Schedule", "Time since the last Job was scheduled."),
    AGE,
    Column::text("Containers", "The names of the template's containers.").wide(),
    Column::text("Images", "The images used by the template's containers.").wide(),
    Column::text("Selector", "The label selector for pods.").wide(),
];

fn job(job: &Job, now: i64) -> Row {
    let spec = objects::job::spec(job);
    let status = objects::job::status(job);
    let completions = match (spec.completions, spec.parallelism.unwrap_or(0)) {
        (Some(completions), _) => format!("{}/{completions}", status.succeeded),
        (None, parallelism) if parallelism > 1 => format!("{}/1 of {parallelism}", status.succeeded),
        (None, _) => format!("{}/1", status.succeeded),
    };
    let (names, images) = containers(spec.template.as_ref());
    Row::of([
        text(&job.meta().name),
        text(state(job)),
        completions.into(),
        duration(status, now).into(),
        age(job.meta().creation_timestamp.as_ref(), now).into(),
        names.into(),
        images.into(),
        labels(spec.selector.as_ref()).into(),
    ])
}

fn state(job: &Job) -> &'static str {
    match () {
        () if is_true(job, conditions::COMPLETE) => condition::COMPLETE,
        () if is_true(job, conditions::FAILED) => condition::FAILED,
        // literal: only shown
        () if objects::meta::is_deleting(job.meta()) => "Terminating",
        () if is_true(job, conditions::SUSPENDED) => condition::SUSPENDED,
        () if is_true(job, conditions::FAILURE_TARGET) => condition::FAILURE_TARGET,
        () if is_true(job, conditions::SUCCESS_CRITERIA_MET) => condition::SUCCESS_CRITERIA_MET,
        // literal: only shown
        () => "Running",
    }
}

fn duration(status: &JobStatus, now: i64) -> String {
    let end = status.completion_time.map_or(now, |time| time.seconds);
    status.start_time.map(|start| span(end.saturating_sub(start.seconds))).unwrap_or_default()
}

fn cron_job(cron: &CronJob, now: i64) -> Row {
    let spec = cron.spec.clone().unwrap_or_default();
    let status = cron.status.clone().unwrap_or_default();
    let template = spec.job_template.and_then(|template| template.spec).unwrap_or_default();
    let (names, images) = containers(template.template.as_ref());
    let suspend = match spec.suspend {
        // literal: only shown
        Some(true) => "True",
        // literal: only shown
        Some(false) => "False",
        None => "<unset>",
    };
    let last =
        status.last_schedule_time.map_or_else(|| "<none>".to_owned(), |Time { seconds, .. }| since(Some(seconds), now));
    Row::of([
        text(&cron.meta().name),
        text(&spec.schedule),
        text(spec.time_zone.as_deref().unwrap_or("<none>")),
        text(suspend),
        i64::try_from(status.active.len()).unwrap_or(i64::MAX).into(),
        last.into(),
        age(cron.meta().creation_timestamp.as_ref(), now).into(),
        names.into(),
        images.into(),
        labels(template.selector.as_ref()).into(),
    ])
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use proto::k8s::batch::v1::{CronJobSpec, CronJobStatus, JobCondition, JobSpec};

    use super::*;

    fn at(seconds: i64) -> Option<Time> {
        Some(Time { seconds, nanos: 0 })
    }

    #[test]
    fn a_job_shows_its_end_and_how_long_it_took() {
        let condition = JobCondition { r#type: "Complete".into(), status: "True".into(), ..Default::default() };
        let mut done = Job {
            spec: Some(JobSpec { completions: Some(3), ..Default::default() }),
            status: Some(JobStatus {
                succeeded: 3,
                start_time: at(100),
                completion_time: at(190),
                conditions: vec![condition],
                ..Default::default()
            }),
            ..Default::default()
        };
        done.meta_mut().name = "pi".into();
        expect![[r#"
            Name         pi
            Status       Complete
            Completions  3/3
            Duration     90s
            Age          <unknown>
            Containers   
            Images       
            Selector     <none>
        "#]]
        .assert_eq(&super::super::show::row(&JOBS, &job(&done, 1000)));
    }

    #[test]
    fn a_work_queue_needs_one_success() {
        let mut queue =
            Job { spec: Some(JobSpec { parallelism: Some(4), ..Default::default() }), ..Default::default() };
        let cells = |queue: &Job| job(queue, 1000).cells[1..4].iter().map(ToString::to_string).collect::<Vec<_>>();
        assert_eq!(cells(&queue), ["Running", "0/1 of 4", ""]);
        queue.status = Some(JobStatus { start_time: at(940), ..Default::default() });
        queue.meta_mut().deletion_timestamp = at(1000);
        assert_eq!(cells(&queue), ["Terminating", "0/1 of 4", "60s"]);
    }

    #[test]
    fn a_cron_job_shows_its_last_start() {
        let spec = CronJobSpec { schedule: "* * * * *".into(), suspend: Some(false), ..Default::default() };
        let status = CronJobStatus { last_schedule_time: at(960), ..Default::default() };
        let mut cron = CronJob { spec: Some(spec), status: Some(status), ..Default::default() };
        cron.meta_mut().name = "hello".into();
        expect![[r#"
            Name           hello
            Schedule       * * * * *
            Timezone       <none>
            Suspend        False
            Active         0
            Last Schedule  40s
            Age            <unknown>
            Containers     
            Images         
            Selector       <none>
        "#]]
        .assert_eq(&super::super::show::row(&CRON_JOBS, &cron_job(&cron, 1000)));
    }
}
