//! Jobs and CronJobs over the fake API, with kubelets that end their pods.

use std::{collections::BTreeMap, time::Duration};

use client_testing::fake::FakeApi;
use controllers::Options;
use process_runtime::shutdown::{Shutdown, Tasks};
use proto::{
    Kind,
    k8s::{
        batch::v1::{CronJob, Job, JobSpec, JobTemplateSpec},
        core::v1::{Pod, PodTemplateSpec},
        meta::v1::{DeleteOptions, LabelSelector},
    },
};

/// An indexed Job's spec, with what the API server fills in.
fn spec(completions: i32) -> JobSpec {
    let labels = BTreeMap::from([("app".to_owned(), "work".to_owned())]);
    let mut template = PodTemplateSpec::default();
    template.metadata.get_or_insert_default().labels = labels.clone();
    template.spec.get_or_insert_default().restart_policy = "Never".into();
    JobSpec {
        parallelism: Some(2),
        completions: Some(completions),
        backoff_limit: Some(6),
        completion_mode: Some("Indexed".into()),
        selector: Some(LabelSelector { match_labels: labels, ..Default::default() }),
        template: Some(template),
        ..Default::default()
    }
}

/// Lets every pod succeed, one at a time.
fn run_one(fake: &FakeApi) -> bool {
    let Some(pod) = fake.list::<Pod>().into_iter().find(|pod| !objects::pod::is_terminal(pod)) else { return false };
    let ended = fake.try_edit::<Pod>("default", &pod.meta().name, |pod| {
        pod.spec.get_or_insert_default().node_name = "n1".into();
        pod.status.get_or_insert_default().phase = "Succeeded".into();
    });
    ended.is_some()
}

fn status(fake: &FakeApi) -> proto::k8s::batch::v1::JobStatus {
    fake.get::<Job>("default", "work").unwrap().status.unwrap_or_default()
}

#[tokio::test]
async fn a_job_ends_with_each_index_done_once_although_its_controller_changes() {
    let (client, fake) = FakeApi::start().await;
    let (tasks, first, second) = (Tasks::new(), Shutdown::new(), Shutdown::new());
    for (identity, stop) in [("a", &first), ("b", &second)] {
        let options = Options { identity: Some(identity.into()), ..Options::default() };
        let (client, stop) = (fake.client(), stop.clone());
        tasks.spawn("controllers", async move { controllers::run(options, client, stop).await.unwrap() });
    }
    let mut job = Job { spec: Some(spec(6)), ..Default::default() };
    (job.meta_mut().namespace, job.meta_mut().name) = ("default".into(), "work".into());
    client.create(&job).await.unwrap();
    let mut done = 0;
    fake.until("three indexes are done", |fake| {
        done += usize::from(done < 3 && run_one(fake));
        status(fake).succeeded == 3
    })
    .await;
    first.trigger();
    let is_complete = |fake: &FakeApi| objects::job::is_true(&fake.get("default", "work").unwrap(), "Complete");
    fake.until("the other controller completes it", |fake| {
        run_one(fake);
        is_complete(fake)
    })
    .await;
    let status = status(&fake);
    assert_eq!((status.succeeded, status.failed, status.completed_indexes.as_str()), (6, 0, "0-5"));
    assert!(status.completion_time.is_some());
    let pods = fake.list::<Pod>();
    assert_eq!(pods.len(), 6);
    assert!(pods.iter().all(|pod| pod.meta().finalizers.is_empty()), "{pods:#?}");

    let background = DeleteOptions { propagation_policy: Some("Background".into()), ..Default::default() };
    client.delete::<Job>("default", "work", background).await.unwrap();
    fake.until("its pods are gone", |fake| fake.list::<Pod>().is_empty()).await;
    second.trigger();
    tasks.join(Duration::from_secs(10)).await;
}

#[tokio::test]
async fn the_pods_of_a_running_job_go_with_it() {
    let (client, fake) = FakeApi::start().await;
    let (tasks, shutdown) = (Tasks::new(), Shutdown::new());
    let (theirs, stop) = (fake.client(), shutdown.clone());
    tasks.spawn("controllers", async move { controllers::run(Options::default(), theirs, stop).await.unwrap() });
    let mut job = Job { spec: Some(spec(2)), ..Default::default() };
    (job.meta_mut().namespace, job.meta_mut().name) = ("default".into(), "work".into());
    client.create(&job).await.unwrap();
    fake.until("two pods", |fake| fake.list::<Pod>().len() == 2).await;
    let background = DeleteOptions { propagation_policy: Some("Background".into()), ..Default::default() };
    client.delete::<Job>("default", "work", background).await.unwrap();
    fake.until("no finalizer keeps them", |fake| fake.list::<Pod>().is_empty()).await;
    shutdown.trigger();
    tasks.join(Duration::from_secs(10)).await;
}

#[tokio::test]
async fn a_cron_job_starts_a_job_that_runs() {
    let (client, fake) = FakeApi::start().await;
    let (tasks, shutdown) = (Tasks::new(), Shutdown::new());
    let (theirs, stop) = (fake.client(), shutdown.clone());
    tasks.spawn("controllers", async move { controllers::run(Options::default(), theirs, stop).await.unwrap() });
    let mut cron = CronJob::default();
    (cron.meta_mut().namespace, cron.meta_mut().name) = ("default".into(), "work".into());
    let schedule = cron.spec.get_or_insert_default();
    schedule.schedule = "@every 1s".into();
    schedule.job_template = Some(JobTemplateSpec { spec: Some(spec(1)), ..Default::default() });
    client.create(&cron).await.unwrap();
    let status = |fake: &FakeApi| fake.get::<CronJob>("default", "work").unwrap().status.unwrap_or_default();
    fake.until("a Job was started", |fake| status(fake).last_schedule_time.is_some()).await;
    // On a slow machine there would always be another one.
    fake.edit::<CronJob>("default", "work", |cron| cron.spec.as_mut().unwrap().suspend = Some(true));
    let is_noted = |fake: &FakeApi| {
        run_one(fake);
        status(fake).last_successful_time.is_some() && status(fake).active.is_empty()
    };
    fake.until("its Job has run", is_noted).await;
    shutdown.trigger();
    tasks.join(Duration::from_secs(10)).await;
}
