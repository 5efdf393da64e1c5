//! An autoscaler and the Deployment that it scales, over the fake API.

use std::{collections::BTreeMap, time::Duration};

use client_testing::fake::FakeApi;
use process_runtime::shutdown::{Shutdown, Tasks};
use proto::{
    Kind, Resource,
    k8s::{
        apps::v1::Deployment,
        autoscaling::v2::{
            CrossVersionObjectReference, HorizontalPodAutoscaler, MetricSpec, MetricTarget, ResourceMetricSource,
        },
        core::v1::{Container, Event, Pod, PodCondition, PodTemplateSpec, ResourceRequirements},
        meta::v1::{LabelSelector, Time},
        metrics::v1beta1::{ContainerMetrics, PodMetrics},
        resource::Quantity,
    },
};

fn web<K: Resource>() -> K {
    let mut object = K::default();
    let meta = object.meta_mut();
    (meta.namespace, meta.name) = ("default".into(), "web".into());
    object
}

fn cpu(amount: &str) -> BTreeMap<String, Quantity> {
    BTreeMap::from([("cpu".into(), Quantity { string: amount.into() })])
}

/// One pod that requests 100m.
fn deployment() -> Deployment {
    let labels = BTreeMap::from([("app".to_owned(), "web".to_owned())]);
    let resources = Some(ResourceRequirements { requests: cpu("100m"), ..Default::default() });
    let mut template = PodTemplateSpec::default();
    template.metadata.get_or_insert_default().labels = labels.clone();
    template.spec.get_or_insert_default().containers =
        vec![Container { name: "c".into(), resources, ..Default::default() }];
    let mut deployment: Deployment = web();
    let spec = deployment.spec.get_or_insert_default();
    (spec.replicas, spec.template) = (Some(1), Some(template));
    spec.selector = Some(LabelSelector { match_labels: labels, ..Default::default() });
    deployment
}

/// Half of the requested CPU, with one to five replicas.
fn autoscaler() -> HorizontalPodAutoscaler {
    let target = MetricTarget { average_utilization: Some(50), ..Default::default() };
    let resource = Some(ResourceMetricSource { name: "cpu".into(), target: Some(target) });
    let mut autoscaler: HorizontalPodAutoscaler = web();
    let spec = autoscaler.spec.get_or_insert_default();
    spec.scale_target_ref = Some(CrossVersionObjectReference {
        api_version: "apps/v1".into(),
        kind: "Deployment".into(),
        name: "web".into(),
    });
    (spec.max_replicas, spec.metrics) = (5, vec![MetricSpec { resource, ..Default::default() }]);
    autoscaler
}

#[tokio::test]
async fn a_busy_deployment_gets_more_replicas() {
    let (client, fake) = FakeApi::start().await;
    let (tasks, shutdown) = (Tasks::new(), Shutdown::new());
    let (theirs, stop) = (fake.client(), shutdown.clone());
    tasks.spawn("controllers", async move {
        controllers::run(controllers::Options::default(), theirs, stop).await.unwrap();
    });
    client.create(&deployment()).await.unwrap();
    fake.until("the first pod", |fake| fake.list::<Pod>().len() == 1).await;
    let name = fake.list::<Pod>()[0].meta().name.clone();
    let pod = fake.edit::<Pod>("default", &name, |pod| {
        let status = pod.status.get_or_insert_default();
        let ready = PodCondition { r#type: "Ready".into(), status: "True".into(), ..Default::default() };
        (status.phase, status.conditions) = ("Running".into(), vec![ready]);
        status.start_time = Some(Time { seconds: 1, nanos: 0 });
    });
    let mut metrics: PodMetrics = web();
    (metrics.meta_mut().name, metrics.meta_mut().labels) = (name, pod.meta().labels.clone());
    metrics.containers = vec![ContainerMetrics { name: "c".into(), usage: cpu("150m") }];
    fake.put(&metrics);

    client.create(&autoscaler()).await.unwrap();
    let status = |fake: &FakeApi| {
        fake.get::<HorizontalPodAutoscaler>("default", "web").and_then(|found| found.status).unwrap_or_default()
    };
    // Of that moment: the next look at the metrics changes it again.
    let mut seen = status(&fake);
    fake.until("the status tells of three replicas", |fake| {
        seen = status(fake);
        seen.desired_replicas == 3
    })
    .await;
    let status = seen;
    assert!(status.last_scale_time.is_some() && status.current_replicas == 1, "{status:?}");
    assert_eq!(status.conditions[0].reason, "SucceededRescale");
    fake.until("three pods", |fake| fake.list::<Pod>().len() == 3).await;
    let message = "New size: 3; reason: cpu resource utilization (percentage of request) above target";
    fake.until("an event", |fake| fake.list::<Event>().iter().any(|event| event.message == message)).await;
    shutdown.trigger();
    tasks.join(Duration::from_secs(10)).await;
}
