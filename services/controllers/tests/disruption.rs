//! Disruption budgets over the fake API: the status follows the pods and their controller.

use std::{collections::BTreeMap, time::Duration};

use client_testing::fake::FakeApi;
use controllers::Options;
use process_runtime::shutdown::{Shutdown, Tasks};
use proto::{
    Kind,
    k8s::{
        apps::v1::ReplicaSet,
        core::v1::{Event, Pod, PodCondition, PodTemplateSpec, ReplicationController},
        intstr::IntOrString,
        meta::v1::{LabelSelector, OwnerReference, Time},
        policy::v1::PodDisruptionBudget,
    },
};

fn labels() -> BTreeMap<String, String> {
    BTreeMap::from([("app".to_owned(), "web".to_owned())])
}

fn web(replicas: i32) -> ReplicationController {
    let mut controller = ReplicationController::default();
    (controller.meta_mut().namespace, controller.meta_mut().name) = ("default".into(), "web".into());
    let spec = controller.spec.get_or_insert_default();
    (spec.replicas, spec.selector) = (Some(replicas), labels());
    let mut template = PodTemplateSpec::default();
    template.metadata.get_or_insert_default().labels = labels();
    spec.template = Some(template);
    controller
}

fn budget(max_unavailable: i32) -> PodDisruptionBudget {
    let mut budget = PodDisruptionBudget::default();
    (budget.meta_mut().namespace, budget.meta_mut().name) = ("default".into(), "web".into());
    let spec = budget.spec.get_or_insert_default();
    spec.max_unavailable = Some(IntOrString { int_val: max_unavailable, ..Default::default() });
    spec.selector = Some(LabelSelector { match_labels: labels(), ..Default::default() });
    budget
}

fn set_ready(fake: &FakeApi, name: &str, status: &str) {
    fake.edit::<Pod>("default", name, |pod| {
        pod.spec.get_or_insert_default().node_name = "n1".into();
        let of_pod = pod.status.get_or_insert_default();
        of_pod.phase = "Running".into();
        let ready = PodCondition { r#type: "Ready".into(), status: status.into(), ..Default::default() };
        objects::condition::set(&mut of_pod.conditions, ready, Time { seconds: 1, nanos: 0 });
    });
}

/// Allowed disruptions, healthy pods, and pods that have to be healthy.
fn counts(fake: &FakeApi) -> (i32, i32, i32) {
    let status = fake.get::<PodDisruptionBudget>("default", "web").and_then(|budget| budget.status).unwrap_or_default();
    (status.disruptions_allowed, status.current_healthy, status.desired_healthy)
}

#[tokio::test]
async fn a_budget_follows_its_pods_and_the_size_of_their_controller() {
    let (client, fake) = FakeApi::start().await;
    let (tasks, shutdown) = (Tasks::new(), Shutdown::new());
    let (theirs, stop) = (fake.client(), shutdown.clone());
    tasks.spawn("controllers", async move { controllers::run(Options::default(), theirs, stop).await.unwrap() });

    client.create(&web(3)).await.unwrap();
    client.create(&budget(1)).await.unwrap();
    fake.until("three pods", |fake| fake.list::<Pod>().len() == 3).await;
    fake.until("two of three have to be healthy", |fake| counts(fake) == (0, 0, 2)).await;
    let names: Vec<String> = fake.list::<Pod>().iter().map(|pod| pod.meta().name.clone()).collect();
    names.iter().for_each(|name| set_ready(&fake, name, "True"));
    fake.until("one may go", |fake| counts(fake) == (1, 3, 2)).await;
    set_ready(&fake, &names[0], "False");
    fake.until("one is missing already", |fake| counts(fake) == (0, 2, 2)).await;
    // The controller wants fewer pods, and removes the unready one.
    fake.edit::<ReplicationController>("default", "web", |web| web.spec.as_mut().unwrap().replicas = Some(2));
    fake.until("one may go again", |fake| counts(fake) == (1, 2, 1)).await;

    shutdown.trigger();
    tasks.join(Duration::from_secs(10)).await;
}

#[tokio::test]
async fn overlapping_budgets_warn_and_count_a_replica_set_of_a_foreign_deployment() {
    let (client, fake) = FakeApi::start().await;
    let (tasks, shutdown) = (Tasks::new(), Shutdown::new());
    let (theirs, stop) = (fake.client(), shutdown.clone());
    tasks.spawn("controllers", async move { controllers::run(Options::default(), theirs, stop).await.unwrap() });

    let mut set = ReplicaSet { metadata: web(3).metadata, ..Default::default() };
    set.meta_mut().owner_references.push(OwnerReference {
        api_version: "example.com/v1".into(),
        kind: "Deployment".into(),
        name: "web".into(),
        uid: "foreign".into(),
        controller: Some(true),
        ..Default::default()
    });
    let spec = set.spec.get_or_insert_default();
    (spec.replicas, spec.template) = (Some(3), web(3).spec.unwrap().template);
    spec.selector = budget(1).spec.unwrap().selector;
    client.create(&set).await.unwrap();
    for name in ["web", "second"] {
        let mut budget = budget(1);
        budget.meta_mut().name = name.into();
        client.create(&budget).await.unwrap();
    }
    fake.until("the size of the ReplicaSet counts", |fake| counts(fake) == (0, 0, 2)).await;
    let is_warning = |event: &Event| event.reason == "MultiplePodDisruptionBudgets";
    fake.until("the overlap is reported", |fake| fake.list::<Event>().iter().any(is_warning)).await;

    shutdown.trigger();
    tasks.join(Duration::from_secs(10)).await;
}
