//! StatefulSets and DaemonSets over the fake API, with the test as their scheduler and kubelets.

use std::{collections::BTreeMap, time::Duration};

use api_client::{Client, PatchKind};
use client_testing::fake::FakeApi;
use controllers::Options;
use process_runtime::shutdown::{Shutdown, Tasks};
use proto::{
    Kind,
    k8s::{
        apps::v1::{ControllerRevision, DaemonSet, StatefulSet},
        core::v1::{Container, Event, Node, NodeCondition, PersistentVolumeClaim, Pod, PodCondition, PodTemplateSpec},
        meta::v1::{LabelSelector, Time},
    },
};

async fn start() -> (Client, FakeApi, Tasks, Shutdown) {
    let (client, fake) = FakeApi::start().await;
    let (tasks, shutdown) = (Tasks::new(), Shutdown::new());
    let (theirs, stop) = (fake.client(), shutdown.clone());
    tasks.spawn("controllers", async move { controllers::run(Options::default(), theirs, stop).await.unwrap() });
    (client, fake, tasks, shutdown)
}

fn labels() -> BTreeMap<String, String> {
    BTreeMap::from([("app".to_owned(), "db".to_owned())])
}

fn selector() -> Option<LabelSelector> {
    Some(LabelSelector { match_labels: labels(), ..Default::default() })
}

fn template(image: &str) -> Option<PodTemplateSpec> {
    let mut template = PodTemplateSpec::default();
    template.metadata.get_or_insert_default().labels = labels();
    template.spec.get_or_insert_default().containers =
        vec![Container { name: "c".into(), image: image.into(), ..Default::default() }];
    Some(template)
}

/// The node that a DaemonSet's pod was made for.
fn wanted_node(pod: &Pod) -> Option<String> {
    let affinity = pod.spec.clone()?.affinity?.node_affinity?.required_during_scheduling_ignored_during_execution?;
    affinity.node_selector_terms.first()?.match_fields.first()?.values.first().cloned()
}

/// What the scheduler and the kubelets do: pods run, and those being deleted go.
fn run_pods(fake: &FakeApi) {
    for pod in fake.list::<Pod>() {
        let name = &pod.meta().name;
        if objects::meta::is_deleting(pod.meta()) {
            fake.remove::<Pod>("default", name);
        } else if !objects::pod::is_ready(&pod) {
            fake.try_edit::<Pod>("default", name, |pod| {
                let node = wanted_node(pod).unwrap_or_else(|| "n1".into());
                pod.spec.get_or_insert_default().node_name = node;
                let status = pod.status.get_or_insert_default();
                status.phase = "Running".into();
                let ready = PodCondition { r#type: "Ready".into(), status: "True".into(), ..Default::default() };
                objects::condition::set(&mut status.conditions, ready, Time { seconds: 1, nanos: 0 });
            });
        }
    }
}

/// Each ready pod with its image, by name.
fn images(fake: &FakeApi) -> Vec<(String, String)> {
    run_pods(fake);
    let pods = fake.list::<Pod>();
    let pods = pods.iter().filter(|pod| objects::pod::is_ready(pod));
    pods.map(|pod| (pod.meta().name.clone(), pod.spec.as_ref().unwrap().containers[0].image.clone())).collect()
}

/// As `kubectl rollout undo` does: the first revision's data is the patch that brings its template back.
async fn undo(client: &Client, fake: &FakeApi, resource: api_client::Target) {
    let revisions = fake.list::<ControllerRevision>();
    let first = revisions.iter().find(|revision| revision.revision == 1).unwrap();
    let patch = first.data.clone().unwrap().raw;
    client.patch_object(resource, PatchKind::Strategic, patch.into()).await.unwrap();
}

#[tokio::test]
async fn a_stateful_set_keeps_names_and_claims_through_an_update_and_its_undoing() {
    let (client, fake, tasks, shutdown) = start().await;
    let mut set = StatefulSet::default();
    (set.meta_mut().namespace, set.meta_mut().name) = ("default".into(), "db".into());
    let spec = set.spec.get_or_insert_default();
    (spec.replicas, spec.selector, spec.template) = (Some(2), selector(), template("a"));
    let mut claim = PersistentVolumeClaim::default();
    claim.meta_mut().name = "data".into();
    spec.volume_claim_templates = vec![claim];
    client.create(&set).await.unwrap();

    let of = |image: &str| ["db-0", "db-1"].map(|name| (name.to_owned(), image.to_owned()));
    fake.until("both pods run", |fake| images(fake) == of("a")).await;
    let created = fake.writes().into_iter().filter(|write| write.starts_with("create p"));
    let expected = ["persistentvolumeclaims default/data-db-0", "pods default/db-0"];
    let expected = expected.into_iter().chain(["persistentvolumeclaims default/data-db-1", "pods default/db-1"]);
    assert!(created.eq(expected.map(|name| format!("create {name}"))), "{:?}", fake.writes());

    fake.edit::<StatefulSet>("default", "db", |set| set.spec.as_mut().unwrap().template = template("b"));
    fake.until("both pods are new", |fake| images(fake) == of("b")).await;
    undo(&client, &fake, api_client::target::<StatefulSet>("default", "db")).await;
    fake.until("both pods are as they were", |fake| images(fake) == of("a")).await;
    let is_complete = |fake: &FakeApi| {
        let status = fake.get::<StatefulSet>("default", "db").unwrap().status.unwrap();
        let mut numbers: Vec<i64> = fake.list::<ControllerRevision>().iter().map(|it| it.revision).collect();
        numbers.sort_unstable();
        status.current_revision == status.update_revision && status.updated_replicas == 2 && numbers == [2, 3]
    };
    fake.until("the status says so, and the first revision is the third", is_complete).await;
    assert_eq!(fake.list::<PersistentVolumeClaim>().len(), 2);
    let tells = |fake: &FakeApi| {
        fake.list::<Event>().iter().any(|event| event.message == "Create Pod db-1 in StatefulSet db successful")
    };
    fake.until("an event tells of the second pod", tells).await;
    shutdown.trigger();
    tasks.join(Duration::from_secs(10)).await;
}

#[tokio::test]
async fn a_daemon_set_follows_the_nodes_and_its_template() {
    let (client, fake, tasks, shutdown) = start().await;
    let node = |name: &str| {
        let mut node = Node::default();
        (node.meta_mut().name, node.meta_mut().labels) = (name.into(), labels());
        let ready = NodeCondition { r#type: "Ready".into(), status: "True".into(), ..Default::default() };
        node.status.get_or_insert_default().conditions = vec![ready];
        node
    };
    for name in ["n1", "n2"] {
        client.create(&node(name)).await.unwrap();
    }
    let mut set = DaemonSet::default();
    (set.meta_mut().namespace, set.meta_mut().name) = ("default".into(), "agent".into());
    let spec = set.spec.get_or_insert_default();
    (spec.selector, spec.template) = (selector(), template("a"));
    spec.template.as_mut().unwrap().spec.as_mut().unwrap().node_selector = labels();
    client.create(&set).await.unwrap();

    let nodes = |fake: &FakeApi, image: &str| {
        let is_all = images(fake).iter().all(|(_, found)| found == image);
        let mut nodes: Vec<String> =
            fake.list::<Pod>().into_iter().map(|pod| pod.spec.unwrap_or_default().node_name).collect();
        nodes.sort();
        if is_all { nodes.join(" ") } else { String::new() }
    };
    fake.until("each node has a pod", |fake| nodes(fake, "a") == "n1 n2").await;
    client.create(&node("n3")).await.unwrap();
    fake.until("the new node has one, too", |fake| nodes(fake, "a") == "n1 n2 n3").await;
    fake.edit::<Node>("", "n1", |node| node.meta_mut().labels.clear());
    fake.until("the first node has none any more", |fake| nodes(fake, "a") == "n2 n3").await;

    fake.edit::<DaemonSet>("default", "agent", |set| {
        set.spec.as_mut().unwrap().template.as_mut().unwrap().spec.as_mut().unwrap().containers[0].image = "b".into();
    });
    fake.until("both pods are new", |fake| nodes(fake, "b") == "n2 n3").await;
    undo(&client, &fake, api_client::target::<DaemonSet>("default", "agent")).await;
    fake.until("both pods are as they were", |fake| nodes(fake, "a") == "n2 n3").await;
    let is_complete = |fake: &FakeApi| {
        let status = fake.get::<DaemonSet>("default", "agent").unwrap().status.unwrap();
        [status.desired_number_scheduled, status.updated_number_scheduled, status.number_available] == [2; 3]
    };
    fake.until("the status says so", is_complete).await;
    shutdown.trigger();
    tasks.join(Duration::from_secs(10)).await;
}
