//! The controllers follow custom resources that are defined while they run, over the fake API.

use std::time::Duration;

use api_client::{Client, DynamicObject, Partial, Target, target_of};
use client_testing::fake::FakeApi;
use controllers::Options;
use eventually::eventually;
use process_runtime::shutdown::{Shutdown, Tasks};
use proto::{
    Kind, codec,
    k8s::{
        apiextensions::v1::CustomResourceDefinition,
        core::v1::{ConfigMap, Namespace, Pod, PodCondition, ResourceQuota},
        intstr::IntOrString,
        meta::v1::{DeleteOptions, LabelSelector, OwnerReference, Time},
        policy::v1::PodDisruptionBudget,
        resource::Quantity,
    },
    schema::Resource,
};
use serde_json::json;

const WIDGETS: &str = "widgets.example.com";

struct Cluster {
    client: Client,
    fake: FakeApi,
    tasks: Tasks,
    shutdown: Shutdown,
}

impl Cluster {
    async fn start() -> Self {
        let (client, fake) = FakeApi::start().await;
        let (tasks, shutdown) = (Tasks::new(), Shutdown::new());
        let (theirs, stop) = (fake.client(), shutdown.clone());
        let options = Options { namespace_deletion_grace: Duration::ZERO, ..Options::default() };
        tasks.spawn("controllers", async move { controllers::run(options, theirs, stop).await.unwrap() });
        Self { client, fake, tasks, shutdown }
    }

    async fn stop(self) {
        self.shutdown.trigger();
        self.tasks.join(Duration::from_secs(10)).await;
    }

    /// Defines widgets. Returns them as soon as they are served, which may be before the controllers watch them.
    async fn define(&self) -> Resource {
        let definition = json!({
            "metadata": {"name": WIDGETS},
            "spec": {
                "group": "example.com", "scope": "Namespaced",
                "names": {"plural": "widgets", "singular": "widget", "kind": "Widget", "listKind": "WidgetList"},
                "versions": [{
                    "name": "v1", "served": true, "storage": true,
                    "subresources": {"scale": {"specReplicasPath": ".spec.size", "statusReplicasPath": ".status.size"}},
                }],
            },
        });
        let message = codec::schema().message(CustomResourceDefinition::MESSAGE).unwrap();
        let raw = codec::value_to_proto(message, &definition).unwrap().bytes;
        let definition: CustomResourceDefinition = prost::Message::decode(&raw[..]).unwrap();
        self.client.create(&definition).await.unwrap();
        let is_served = |fake: &FakeApi| {
            let stored = fake.get::<CustomResourceDefinition>("", WIDGETS).unwrap();
            objects::custom_resource::is_established(&stored)
        };
        self.fake.until("widgets are served", is_served).await;
        let resources = self.client.resources().await.unwrap();
        resources.into_iter().find(|resource| resource.plural == "widgets").unwrap()
    }

    async fn create(&self, widgets: &Resource, namespace: &str, name: &str, finalizers: &[&str]) -> Partial {
        let mut widget = DynamicObject::new(widgets, namespace, name);
        widget.fields.insert("spec".into(), json!({"size": 4}));
        widget.metadata.finalizers = finalizers.iter().map(|name| (*name).to_owned()).collect();
        let target = target_of(widgets, namespace, name);
        Partial::of(&self.client.create_object(target, widget.to_object().unwrap()).await.unwrap()).unwrap()
    }
}

fn owned_by(owner: &Partial) -> Vec<OwnerReference> {
    vec![OwnerReference {
        api_version: owner.api_version.clone(),
        kind: owner.kind.clone(),
        name: owner.metadata.name.clone(),
        uid: owner.metadata.uid.clone(),
        controller: Some(true),
        block_owner_deletion: Some(true),
    }]
}

#[tokio::test]
async fn what_belongs_to_a_deleted_custom_object_is_deleted() {
    let cluster = Cluster::start().await;
    let widgets = cluster.define().await;
    let owner = cluster.create(&widgets, "default", "w", &[]).await;
    let mut map = ConfigMap::default();
    (map.meta_mut().namespace, map.meta_mut().name) = ("default".into(), "of-w".into());
    map.meta_mut().owner_references = owned_by(&owner);
    cluster.client.create(&map).await.unwrap();
    let foreground = DeleteOptions { propagation_policy: Some("Foreground".into()), ..Default::default() };
    let target = target_of(&widgets, "default", "w");
    cluster.client.delete_object(target.clone(), foreground).await.unwrap();
    cluster.fake.until("the owner has left after its dependent", |fake| fake.object(&target).is_none()).await;
    assert!(cluster.fake.get::<ConfigMap>("default", "of-w").is_none());
    cluster.stop().await;
}

#[tokio::test]
async fn a_quota_counts_custom_objects() {
    let cluster = Cluster::start().await;
    let mut quota = ResourceQuota::default();
    (quota.meta_mut().namespace, quota.meta_mut().name) = ("default".into(), "limit".into());
    quota.spec.get_or_insert_default().hard = [(format!("count/{WIDGETS}"), Quantity { string: "3".into() })].into();
    cluster.client.create(&quota).await.unwrap();
    let widgets = cluster.define().await;
    let used = |fake: &FakeApi| {
        let status = fake.get::<ResourceQuota>("default", "limit").unwrap().status.unwrap_or_default();
        status.used.into_values().map(|quantity| quantity.string).collect::<Vec<_>>()
    };
    cluster.fake.until("none is used", |fake| used(fake) == ["0"]).await;
    cluster.create(&widgets, "default", "w", &[]).await;
    cluster.fake.until("one is used", |fake| used(fake) == ["1"]).await;
    cluster.stop().await;
}

#[tokio::test]
async fn a_namespace_takes_its_custom_objects_along() {
    let cluster = Cluster::start().await;
    let mut shop = Namespace::default();
    shop.meta_mut().name = "shop".into();
    cluster.client.create(&shop).await.unwrap();
    let widgets = cluster.define().await;
    cluster.create(&widgets, "shop", "w", &[]).await;
    cluster.client.delete::<Namespace>("", "shop", DeleteOptions::default()).await.unwrap();
    cluster.fake.until("the namespace is gone", |fake| fake.get::<Namespace>("", "shop").is_none()).await;
    assert!(cluster.fake.object(&target_of(&widgets, "shop", "w")).is_none());
    cluster.stop().await;
}

#[tokio::test]
async fn a_deleted_definition_leaves_neither_objects_nor_watches() {
    let cluster = Cluster::start().await;
    let widgets = cluster.define().await;
    for (namespace, finalizers) in [("default", &["example.com/hold"][..]), ("kube-system", &[])] {
        cluster.create(&widgets, namespace, "w", finalizers).await;
    }
    let is_watched = |fake: &FakeApi| {
        let is_it = |target: &Target| target.resource == "widgets";
        fake.watched_sets().iter().any(|set| set.target.as_ref().is_some_and(is_it))
    };
    eventually("widgets are watched", async || is_watched(&cluster.fake)).await;
    cluster.client.delete::<CustomResourceDefinition>("", WIDGETS, DeleteOptions::default()).await.unwrap();
    let (held, other) = (target_of(&widgets, "default", "w"), target_of(&widgets, "kube-system", "w"));
    cluster.fake.until("the other object is gone", |fake| fake.object(&other).is_none()).await;
    assert!(cluster.fake.get::<CustomResourceDefinition>("", WIDGETS).is_some(), "an object is left");
    let release = r#"{"metadata":{"finalizers":null}}"#;
    cluster.client.patch_object(held.clone(), api_client::PatchKind::Merge, release.into()).await.unwrap();
    let is_gone = |fake: &FakeApi| fake.get::<CustomResourceDefinition>("", WIDGETS).is_none();
    cluster.fake.until("the definition is gone", is_gone).await;
    assert!(cluster.fake.object(&held).is_none());
    eventually("widgets are no longer watched", async || !is_watched(&cluster.fake)).await;
    cluster.stop().await;
}

#[tokio::test]
async fn a_disruption_budget_knows_the_size_of_a_custom_workload() {
    let cluster = Cluster::start().await;
    let widgets = cluster.define().await;
    let owner = cluster.create(&widgets, "default", "w", &[]).await;
    let labels = [("app".to_owned(), "w".to_owned())];
    for name in ["a", "b", "c"] {
        let mut pod = Pod::default();
        (pod.meta_mut().namespace, pod.meta_mut().name) = ("default".into(), name.into());
        (pod.meta_mut().labels, pod.meta_mut().owner_references) = (labels.clone().into(), owned_by(&owner));
        let ready = PodCondition { r#type: "Ready".into(), status: "True".into(), ..Default::default() };
        let status = pod.status.get_or_insert_default();
        status.phase = "Running".into();
        objects::condition::set(&mut status.conditions, ready, Time { seconds: 1, nanos: 0 });
        cluster.fake.put(&pod);
    }
    let mut budget = PodDisruptionBudget::default();
    (budget.meta_mut().namespace, budget.meta_mut().name) = ("default".into(), "w".into());
    let spec = budget.spec.get_or_insert_default();
    spec.max_unavailable = Some(IntOrString { int_val: 2, ..Default::default() });
    spec.selector = Some(LabelSelector { match_labels: labels.into(), ..Default::default() });
    cluster.client.create(&budget).await.unwrap();
    let counted = |fake: &FakeApi| {
        let status = fake.get::<PodDisruptionBudget>("default", "w").unwrap().status.unwrap_or_default();
        (status.expected_pods, status.desired_healthy, status.disruptions_allowed)
    };
    // Four are wanted, of which two may be missing; three are there.
    cluster.fake.until("one may be evicted", |fake| counted(fake) == (4, 2, 1)).await;
    cluster.stop().await;
}
