//! Pod lifecycle through all components: API server, store, scheduler, controllers, kubelet, proxy.

use std::collections::BTreeMap;

use api_client::{Client, Selection};
use proto::{
    Kind,
    k8s::{
        apps::v1::{StatefulSet, StatefulSetSpec},
        core::v1::{
            Container, Node, PersistentVolume, PersistentVolumeClaim, PersistentVolumeClaimSpec, Pod, PodSpec,
            PodTemplateSpec, ReplicationController, ReplicationControllerSpec, Service, ServicePort, ServiceSpec,
            VolumeResourceRequirements,
        },
        discovery::v1::EndpointSlice,
        meta::v1::{DeleteOptions, LabelSelector, ObjectMeta},
        resource::Quantity,
    },
};
use tests::{TIMEOUT, cluster::Cluster, cluster_summary, eventually, poll};

fn labels() -> BTreeMap<String, String> {
    [("app".to_owned(), "web".to_owned())].into()
}

fn meta(name: &str) -> Option<ObjectMeta> {
    Some(ObjectMeta { name: name.into(), namespace: "default".into(), labels: labels(), ..ObjectMeta::default() })
}

fn controller(replicas: i32) -> ReplicationController {
    let container = Container { name: "web".into(), image: "web:1".into(), ..Container::default() };
    let spec = PodSpec { containers: vec![container], ..PodSpec::default() };
    let template = PodTemplateSpec { metadata: meta(""), spec: Some(spec) };
    let template =
        PodTemplateSpec { metadata: Some(ObjectMeta { labels: labels(), ..ObjectMeta::default() }), ..template };
    let spec = ReplicationControllerSpec {
        replicas: Some(replicas),
        selector: labels(),
        template: Some(template),
        ..ReplicationControllerSpec::default()
    };
    ReplicationController { metadata: meta("web"), spec: Some(spec), status: None }
}

fn service() -> Service {
    let port = ServicePort { name: "http".into(), port: 80, ..ServicePort::default() };
    let spec = ServiceSpec { selector: labels(), ports: vec![port], ..ServiceSpec::default() };
    Service { metadata: meta("web"), spec: Some(spec), status: None }
}

async fn ready_pods(client: &Client) -> Vec<Pod> {
    let selection = Selection { labels: "app=web".into(), ..Selection::default() };
    let (pods, _) = client.list::<Pod>("default", selection).await.unwrap();
    pods.into_iter().filter(|pod| model::pod::is_ready(pod) && pod.meta().deletion_timestamp.is_none()).collect()
}

async fn ready(client: &Client, count: usize) -> Vec<Pod> {
    let found = poll(TIMEOUT, || async {
        let pods = ready_pods(client).await;
        (pods.len() == count).then_some(pods)
    })
    .await;
    match found {
        Ok(pods) => pods,
        Err(_) => panic!("{count} pods did not become ready:\n{}", cluster_summary(client).await),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replication_controller_becomes_ready_pods_behind_a_service() {
    let cluster = Cluster::start(&[]).await;
    let client = &cluster.client;
    client.create(&service()).await.unwrap();
    client.create(&controller(3)).await.unwrap();

    let pods = ready(client, 3).await;
    for pod in &pods {
        assert_eq!(pod.spec.as_ref().unwrap().node_name, "n1");
        assert_eq!(pod.status.as_ref().unwrap().phase, "Running");
        assert!(pod.meta().owner_references.iter().any(|owner| owner.kind == "ReplicationController"));
    }
    let addresses: Vec<String> = pods.iter().map(|pod| pod.status.as_ref().unwrap().pod_ip.clone()).collect();
    eventually("the service has the pods' addresses", || async {
        let selection = Selection { labels: "kubernetes.io/service-name=web".into(), ..Selection::default() };
        let (slices, _) = client.list::<EndpointSlice>("default", selection).await.unwrap();
        let mut found: Vec<String> =
            slices.iter().flat_map(|slice| &slice.endpoints).flat_map(|endpoint| endpoint.addresses.clone()).collect();
        let mut wanted = addresses.clone();
        found.sort();
        wanted.sort();
        (found == wanted).then_some(())
    })
    .await;

    // A deleted pod is replaced.
    let gone = pods[0].meta().clone();
    client.delete::<Pod>("default", &gone.name, DeleteOptions::default()).await.unwrap();
    eventually("the pod is replaced", || async {
        let pods = ready_pods(client).await;
        (pods.len() == 3 && pods.iter().all(|pod| pod.meta().uid != gone.uid)).then_some(())
    })
    .await;

    // Shrunk and grown.
    for replicas in [1, 4] {
        // The controller writes its status meanwhile: a conflict means to read again.
        eventually("the controller is resized", || async {
            let mut wanted = client.get::<ReplicationController>("default", "web").await.unwrap();
            wanted.spec.as_mut().unwrap().replicas = Some(replicas);
            match client.update(&wanted).await {
                Ok(_) => Some(()),
                Err(error) if error.is_conflict() => None,
                Err(error) => panic!("{error}"),
            }
        })
        .await;
        ready(client, replicas as usize).await;
    }
    cluster.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hollow_nodes_join_and_share_the_pods() {
    let cluster = Cluster::start(&["--hollow-nodes=3"]).await;
    let client = &cluster.client;
    eventually("four nodes are ready", || async {
        let (nodes, _) = client.list::<Node>("", Selection::default()).await.unwrap();
        let ready = nodes.iter().filter(|node| {
            let conditions = &node.status.as_ref().map(|status| status.conditions.clone()).unwrap_or_default();
            conditions.iter().any(|condition| condition.r#type == "Ready" && condition.status == "True")
        });
        (ready.count() == 4).then_some(())
    })
    .await;
    client.create(&controller(8)).await.unwrap();
    let pods = ready(client, 8).await;
    let mut nodes: Vec<&str> = pods.iter().map(|pod| pod.spec.as_ref().unwrap().node_name.as_str()).collect();
    nodes.sort_unstable();
    nodes.dedup();
    assert!(nodes.len() >= 3, "all pods went to {nodes:?}");
    cluster.stop().await.unwrap();
}

/// A StatefulSet as its users write it: the claims name no class.
fn database() -> StatefulSet {
    let requests = [("storage".to_owned(), Quantity { string: "1Gi".into() })].into();
    let claim = PersistentVolumeClaimSpec {
        access_modes: vec!["ReadWriteOnce".into()],
        resources: Some(VolumeResourceRequirements { requests, ..Default::default() }),
        ..Default::default()
    };
    let named = |name: &str| Some(ObjectMeta { name: name.into(), ..ObjectMeta::default() });
    let template = controller(2).spec.unwrap().template;
    let spec = StatefulSetSpec {
        replicas: Some(2),
        selector: Some(LabelSelector { match_labels: labels(), ..Default::default() }),
        template,
        volume_claim_templates: vec![PersistentVolumeClaim {
            metadata: named("data"),
            spec: Some(claim),
            ..Default::default()
        }],
        ..Default::default()
    };
    StatefulSet { metadata: meta("web"), spec: Some(spec), status: None }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn volumes_of_a_stateful_set_survive_its_pods() {
    let cluster = Cluster::start(&[]).await;
    let client = &cluster.client;
    client.create(&database()).await.unwrap();
    let pods = ready(client, 2).await;
    let volume = || async {
        let claim = client.get::<PersistentVolumeClaim>("default", "data-web-0").await.unwrap();
        assert_eq!(claim.status.unwrap().phase, "Bound");
        let spec = claim.spec.unwrap();
        assert_eq!(spec.storage_class_name.as_deref(), Some("standard"));
        spec.volume_name
    };
    let before = volume().await;
    let gone = pods.iter().find(|pod| pod.meta().name == "web-0").unwrap().meta().uid.clone();
    client.delete::<Pod>("default", "web-0", DeleteOptions::default()).await.unwrap();
    eventually("the pod is replaced", || async {
        let pods = ready_pods(client).await;
        (pods.len() == 2 && pods.iter().all(|pod| pod.meta().uid != gone)).then_some(())
    })
    .await;
    assert_eq!(volume().await, before);

    // A claim that is deleted stays until its pod has left, and takes its volume along.
    client.delete::<PersistentVolumeClaim>("default", "data-web-0", DeleteOptions::default()).await.unwrap();
    assert_eq!(volume().await, before);
    client.delete::<StatefulSet>("default", "web", DeleteOptions::default()).await.unwrap();
    eventually("the volume is gone", || async {
        client.get::<PersistentVolume>("", &before).await.is_err_and(|error| error.is_not_found()).then_some(())
    })
    .await;
    cluster.stop().await.unwrap();
}
