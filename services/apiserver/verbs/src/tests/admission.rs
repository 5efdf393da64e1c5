mod privileges;

use apiserver_request::PodBinding;
use proto::{
    Kind,
    k8s::{
        core::v1::{
            LimitRange, LimitRangeItem, LimitRangeSpec, LocalObjectReference, Node, PersistentVolumeClaim, Pod,
            ResourceQuota, ResourceQuotaSpec, ServiceAccount,
        },
        node::v1::{Overhead, RuntimeClass},
        resource::Quantity,
        scheduling::v1::PriorityClass,
    },
};

use super::*;

fn amounts(pairs: &[(&str, &str)]) -> objects::resources::Quantities {
    pairs.iter().map(|(name, text)| ((*name).to_owned(), Quantity { string: (*text).to_owned() })).collect()
}

/// Otherwise a quota on requests refuses pods that get theirs from the LimitRange.
#[tokio::test]
async fn a_limit_range_fills_in_what_a_quota_wants() {
    let cluster = cluster().await;
    let item = LimitRangeItem {
        r#type: "Container".into(),
        default: amounts(&[("memory", "256Mi")]),
        max: amounts(&[("memory", "1Gi")]),
        ..Default::default()
    };
    let range = LimitRange { spec: Some(LimitRangeSpec { limits: vec![item] }), ..Default::default() };
    cluster.create(&named("default", "sizes", range)).await.unwrap();
    let spec = ResourceQuotaSpec { hard: amounts(&[("requests.memory", "300Mi")]), ..Default::default() };
    cluster.create(&named("default", "q", ResourceQuota { spec: Some(spec), ..Default::default() })).await.unwrap();

    let silent = cluster.create(&pod("silent")).await.unwrap();
    let resources = silent.spec.unwrap().containers[0].resources.clone().unwrap();
    assert_eq!(
        (resources.requests, resources.limits),
        (amounts(&[("memory", "256Mi")]), amounts(&[("memory", "256Mi")]))
    );

    let mut greedy = pod("greedy");
    greedy.spec.as_mut().unwrap().containers[0].resources.get_or_insert_default().limits =
        amounts(&[("memory", "8Gi")]);
    assert_eq!(
        cluster.create(&greedy).await.unwrap_err().message(),
        "pods \"greedy\" is forbidden: maximum memory usage per Container is 1Gi, but limit is 8Gi"
    );
}

#[tokio::test]
async fn a_pod_gets_the_registry_credentials_of_its_account() {
    let cluster = cluster().await;
    let secret = LocalObjectReference { name: "registry".into() };
    let account = ServiceAccount { image_pull_secrets: vec![secret.clone()], ..Default::default() };
    cluster.create(&named("default", "builder", account)).await.unwrap();
    let mut built = pod("built");
    built.spec.as_mut().unwrap().service_account_name = "builder".into();
    assert_eq!(cluster.create(&built).await.unwrap().spec.unwrap().image_pull_secrets, [secret]);

    let mut lost = pod("lost");
    lost.spec.as_mut().unwrap().service_account_name = "nobody".into();
    assert_eq!(
        cluster.create(&lost).await.unwrap_err().message(),
        "pods \"lost\" is forbidden: error looking up service account default/nobody: serviceaccount \"nobody\" not found"
    );
}

#[tokio::test]
async fn a_pod_needs_the_runtime_class_that_it_names() {
    let cluster = cluster().await;
    let mut sandboxed = pod("sandboxed");
    sandboxed.spec.as_mut().unwrap().runtime_class_name = Some("gvisor".into());
    let error = cluster.create(&sandboxed).await.unwrap_err();
    assert_eq!(error.message(), "pods \"sandboxed\" is forbidden: pod rejected: RuntimeClass \"gvisor\" not found");
    let overhead = Some(Overhead { pod_fixed: amounts(&[("cpu", "10m")]) });
    let class = RuntimeClass { handler: "runsc".into(), overhead, ..Default::default() };
    cluster.create(&named("", "gvisor", class)).await.unwrap();
    assert_eq!(cluster.create(&sandboxed).await.unwrap().spec.unwrap().overhead, amounts(&[("cpu", "10m")]));
}

#[tokio::test]
async fn a_new_node_gets_no_pods_before_it_is_ready() {
    let cluster = cluster().await;
    let node = cluster.create(&named("", "n1", Node::default())).await.unwrap();
    let taint = &node.spec.as_ref().unwrap().taints[0];
    assert_eq!((taint.key.as_str(), taint.effect.as_str()), ("node.kubernetes.io/not-ready", "NoSchedule"));
    assert_eq!(node.meta().name, "n1");
}

#[tokio::test]
async fn a_pod_gets_the_priority_of_its_class_or_of_the_default_one() {
    let cluster = cluster().await;
    let class = |name: &str, value: i32, global_default: bool| {
        named("", name, PriorityClass { value, global_default, ..PriorityClass::default() })
    };
    let priority = |pod: Pod| pod.spec.map(|spec| (spec.priority_class_name.clone(), spec.priority())).unwrap();
    assert_eq!(priority(cluster.create(&pod("plain")).await.unwrap()), (String::new(), 0));

    cluster.create(&class("high", 1000, false)).await.unwrap();
    cluster.create(&class("usual", 10, true)).await.unwrap();
    assert_eq!(priority(cluster.create(&pod("silent")).await.unwrap()), ("usual".into(), 10));
    let of_class = |name: &str, class: &str| {
        let mut pod = pod(name);
        pod.spec.as_mut().unwrap().priority_class_name = class.into();
        pod
    };
    assert_eq!(priority(cluster.create(&of_class("important", "high")).await.unwrap()), ("high".into(), 1000));
    assert_eq!(
        cluster.create(&of_class("lost", "none")).await.unwrap_err().message(),
        "pods \"lost\" is forbidden: no PriorityClass with name none was found"
    );
    assert_eq!(
        cluster.create(&class("second", 5, true)).await.unwrap_err().message(),
        "priorityclasses.scheduling.k8s.io \"second\" is forbidden: PriorityClass usual is already marked as default. Only \
         one default can exist"
    );

    // A client that sends its manifest again leaves out what admission has set.
    let mut again = cluster.get::<Pod>("default", "important").await.unwrap();
    again.meta_mut().labels.insert("a".into(), "b".into());
    let spec = again.spec.as_mut().unwrap();
    (spec.priority, spec.preemption_policy) = (None, None);
    assert_eq!(priority(cluster.update(&again).await.unwrap()), ("high".into(), 1000));
}

#[tokio::test]
async fn a_pod_gets_the_zone_and_region_of_its_node() {
    let cluster = cluster().await;
    let node: Node = from_yaml(
        "
        metadata:
          name: n1
          labels: {topology.kubernetes.io/zone: north-1, topology.kubernetes.io/region: north, disk: ssd}
        ",
    );
    let revision: u64 = cluster.create(&node).await.unwrap().meta().resource_version.parse().unwrap();
    assert!(cluster.api().watch_cache.wait_for_revision(revision, std::time::Duration::from_secs(5)).await);
    let labels =
        |pod: Pod| -> Vec<String> { pod.meta().labels.iter().map(|(key, value)| format!("{key}={value}")).collect() };
    let expected = ["app=web", "topology.kubernetes.io/region=north", "topology.kubernetes.io/zone=north-1"];

    let mut web = pod("bound");
    web.meta_mut().labels.insert("app".into(), "web".into());
    web.meta_mut().labels.insert("topology.kubernetes.io/zone".into(), "guessed".into());
    assert_eq!(labels(cluster.create(&web).await.unwrap()), ["app=web", "topology.kubernetes.io/zone=guessed"]);
    let binding =
        PodBinding { namespace: "default".into(), name: "bound".into(), uid: String::new(), node: "n1".into() };
    cluster.api().bind(&cluster.request(), vec![binding]).await.remove(0).unwrap();
    assert_eq!(labels(cluster.get::<Pod>("default", "bound").await.unwrap()), expected);

    // A pod that names its node is never bound.
    web.meta_mut().name = "placed".into();
    web.spec.as_mut().unwrap().node_name = "n1".into();
    assert_eq!(labels(cluster.create(&web).await.unwrap()), expected);
}

#[tokio::test]
async fn terminating_claim_cannot_grow_without_an_expandable_class() {
    let cluster = cluster().await;
    let sized = |mut claim: PersistentVolumeClaim, size: &str| {
        let spec = claim.spec.get_or_insert_default();
        (spec.access_modes, spec.storage_class_name) = (vec!["ReadWriteOnce".into()], Some("fixed".into()));
        spec.resources.get_or_insert_default().requests = amounts(&[("storage", size)]);
        claim
    };
    let claim = sized(named("default", "data", PersistentVolumeClaim::default()), "1Gi");
    let mut claim = cluster.create(&claim).await.unwrap();
    claim.status.get_or_insert_default().phase = "Bound".into();
    cluster.update_status(&claim).await.unwrap();
    cluster.delete::<PersistentVolumeClaim>("default", "data", Default::default()).await.unwrap();
    let grown = sized(cluster.get("default", "data").await.unwrap(), "2Gi");
    assert_eq!(cluster.update(&grown).await.unwrap_err().code(), 403);
}

#[tokio::test]
async fn resize_gets_the_defaults_of_a_newer_limit_range() {
    let cluster = cluster().await;
    let mut web = pod("web");
    web.spec.as_mut().unwrap().containers[0].resources.get_or_insert_default().requests = amounts(&[("cpu", "1")]);
    let web = cluster.create(&web).await.unwrap();
    let item = LimitRangeItem { r#type: "Container".into(), default: amounts(&[("cpu", "2")]), ..Default::default() };
    let range = LimitRange { spec: Some(LimitRangeSpec { limits: vec![item] }), ..Default::default() };
    cluster.create(&named("default", "sizes", range)).await.unwrap();
    let resized = cluster.replace(&web, "resize").await.unwrap().spec.unwrap();
    assert_eq!(resized.containers[0].resources.as_ref().unwrap().limits, amounts(&[("cpu", "2")]));
}
