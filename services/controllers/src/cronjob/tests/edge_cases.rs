use super::*;

/// The plan after each version of a CronJob is observed at its time.
async fn plans(versions: &[(CronJob, &str)], job: Option<Job>) -> Vec<String> {
    use process_runtime::shutdown::{Shutdown, Tasks};
    let (client, fake) = client_testing::FakeApi::start().await;
    let (tasks, shutdown, controller) = (Tasks::new(), Shutdown::new(), CronJobs::default());
    let manager = controller_runtime::Manager::new(client, process_runtime::clock::system()).with(CronJobs::default());
    let caches = manager.start_paused("test", &tasks, shutdown.clone()).caches().clone();
    if let Some(job) = job {
        fake.put(&job);
    }
    let mut plans = Vec::new();
    for (cron, time) in versions {
        fake.put(cron);
        caches.reached(fake.revision()).await;
        let snapshot = controller.observe(&caches, &Key::of(cron), at(&format!("2026-12-22T{time}:00Z"))).unwrap();
        plans.push(plan(&snapshot).iter().map(Action::to_string).collect::<String>());
    }
    shutdown.trigger();
    tasks.join(std::time::Duration::from_secs(10)).await;
    plans
}

#[tokio::test]
async fn edited_schedule_waits_for_its_next_time() {
    let cron = |schedule: &str| active(hello(|spec| spec.schedule = schedule.into()), "2026-12-22T12:00:00Z", &[]);
    let plans = plans(&[(cron("@daily"), "14:10"), (cron("@hourly"), "14:20"), (cron("@hourly"), "15:00")], None).await;
    assert_eq!(plans.iter().position(|plan| plan.contains("create job")), Some(2), "{plans:?}");
}

#[tokio::test]
async fn orphaned_job_still_forbids_the_next() {
    let mut orphan = job("2026-12-22T12:05:00Z", "");
    orphan.meta_mut().owner_references.clear();
    let cron = active(hello(|spec| spec.concurrency_policy = "Forbid".into()), "2026-12-22T12:05:00Z", &[&orphan]);
    assert!(plans(&[(cron, "12:10")], Some(orphan)).await[0].contains("JobAlreadyActive"));
}

#[tokio::test]
async fn time_zone_warnings_do_not_wait_for_a_start() {
    let suspended = hello(|spec| (spec.suspend, spec.time_zone) = (Some(true), Some("Mars/Base".into())));
    let inline = hello(|spec| spec.schedule = "TZ=Asia/Tokyo @daily".into());
    let plans = plans(&[(suspended, "12:01"), (inline, "12:01")], None).await;
    assert!(plans[0].contains("UnknownTimeZone") && plans[1].contains("UnsupportedSchedule"), "{plans:?}");
}

#[test]
fn interval_resumes_after_a_missed_deadline() {
    let cron = hello(|spec| (spec.schedule, spec.starting_deadline_seconds) = ("@every 1h".into(), Some(60)));
    let missed = schedule::times(&cron, at("2026-12-22T13:20:00Z")).unwrap();
    assert_eq!(missed.due, None);
    assert_eq!(schedule::times(&cron, missed.next.unwrap()).unwrap().due, Some(at("2026-12-22T14:00:00Z")));
}

#[test]
fn latest_missed_time_of_an_irregular_schedule_is_due() {
    let cron = hello(|spec| spec.schedule = "0 13,14 * * *".into());
    assert_eq!(schedule::times(&cron, at("2026-12-22T21:00:00Z")).unwrap().due, Some(at("2026-12-22T14:00:00Z")));
}
