use std::{collections::BTreeSet, time::Duration};

use futures::future::join_all;
use proto::{
    Kind,
    k8s::{
        core::v1::{
            PersistentVolumeClaim, PersistentVolumeClaimSpec, Pod, ResourceQuota, ResourceQuotaSpec, Service,
            ServicePort, ServiceSpec, VolumeResourceRequirements,
        },
        resource::{
            Quantity,
            v1::{DeviceClass, ResourceClaim},
        },
    },
};

use super::*;

fn quota(name: &str, hard: &[(&str, &str)]) -> ResourceQuota {
    let amount = |(name, text): &(&str, &str)| ((*name).to_owned(), Quantity { string: (*text).to_owned() });
    let spec = ResourceQuotaSpec { hard: hard.iter().map(amount).collect(), ..Default::default() };
    named("default", name, ResourceQuota { spec: Some(spec), ..Default::default() })
}

async fn used(cluster: &Cluster, name: &str, resource: &str) -> String {
    let quota = cluster.get::<ResourceQuota>("default", name).await.unwrap();
    quota.status.unwrap().used[resource].string.clone()
}

#[tokio::test]
async fn a_pod_that_exceeds_the_quota_is_forbidden() {
    let cluster = cluster().await;
    cluster.create(&pod("p0")).await.unwrap();
    cluster.create(&quota("q", &[("pods", "3")])).await.unwrap();
    // The pod that is older than the quota counts.
    for name in ["p1", "p2"] {
        cluster.create(&pod(name)).await.unwrap();
    }
    let error = cluster.create(&pod("p4")).await.unwrap_err();
    assert_eq!(error.code(), 403);
    assert_eq!(
        error.message(),
        "pods \"p4\" is forbidden: exceeded quota: q, requested: pods=1, used: pods=3, limited: pods=3"
    );
    assert_eq!(used(&cluster, "q", "pods").await, "3");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn ten_creates_at_once_cannot_exceed_a_quota() {
    let cluster = cluster().await;
    cluster.create(&quota("q", &[("pods", "3")])).await.unwrap();
    let pods: Vec<Pod> = (0..10).map(|n| pod(&format!("p{n}"))).collect();
    let made = join_all(pods.iter().map(|pod| cluster.create(pod))).await;
    assert_eq!(made.iter().filter(|made| made.is_ok()).count(), 3);
    assert!(made.iter().filter_map(|made| made.as_ref().err()).all(|error| error.code() == 403));
    assert_eq!(cluster.list::<Pod>("default", ListOptions::default()).await.unwrap().len(), 3);
    assert_eq!(used(&cluster, "q", "pods").await, "3");
}

#[tokio::test(start_paused = true)]
async fn concurrent_creates_share_commit_latency_but_not_revisions() {
    let cluster = &cluster().await;
    cluster.create(&quota("q", &[("pods", "128")])).await.unwrap();
    cluster.store.set_latencies(&[Duration::from_millis(10)]);
    let start = tokio::time::Instant::now();
    let client = |client: usize| async move {
        let mut revisions = Vec::new();
        for number in 0..4 {
            let created = cluster.create(&pod(&format!("p{client}-{number}"))).await.unwrap();
            revisions.push(created.meta().resource_version.clone());
        }
        revisions
    };
    let revisions: BTreeSet<String> = join_all((0..32).map(client)).await.into_iter().flatten().collect();
    assert_eq!(start.elapsed().as_millis() / 10, 4, "commit latencies for 128 creates from 32 clients");
    assert_eq!((revisions.len(), used(cluster, "q", "pods").await.as_str()), (128, "128"));
}

#[tokio::test(start_paused = true)]
async fn three_servers_fill_a_quota_exactly_despite_failed_cancelled_and_reordered_creates() {
    for latencies in [&[10][..], &[10, 13, 11], &[19, 10, 10, 10, 14, 10, 10]] {
        let (store, mut servers) = (MemoryStore::new(), Vec::new());
        for _ in 0..3 {
            servers.push(cluster_on(ApiOptions::default(), store.clone(), Arc::new(store.clone())).await);
            let _ = servers[0].create(&quota("q", &[("pods", "30")])).await;
        }
        store.set_latencies(&latencies.iter().copied().map(Duration::from_millis).collect::<Vec<_>>());
        let servers = &servers;
        let create = |number: usize| async move {
            let pod = pod(&format!("p{}", if number % 5 == 4 { 0 } else { number }));
            let patience = Duration::from_millis(if number % 7 == 6 { 5 } else { 60_000 });
            if let Ok(Err(error)) = tokio::time::timeout(patience, servers[number % 3].create(&pod)).await {
                assert!(matches!(error.code(), 403 | 409), "{error}");
            }
        };
        join_all((0..60).map(create)).await;
        assert_eq!(servers[0].list::<Pod>("default", ListOptions::default()).await.unwrap().len(), 30);
        assert_eq!(used(&servers[0], "q", "pods").await, "30");
    }
}

#[tokio::test(start_paused = true)]
async fn create_is_not_rejected_for_a_concurrent_one_that_fails() {
    let cluster = cluster().await;
    cluster.create(&quota("q", &[("pods", "2")])).await.unwrap();
    let (first, second) = (pod("p1"), pod("p2"));
    cluster.create(&first).await.unwrap();
    cluster.store.set_latencies(&[Duration::from_millis(10)]);
    let (duplicate, created) = tokio::join!(cluster.create(&first), cluster.create(&second));
    assert_eq!(duplicate.unwrap_err().code(), 409);
    created.unwrap();
}

/// Otherwise the quota controller could recount a quota without the new pod, and the next pod would exceed it.
#[tokio::test]
async fn a_pod_and_its_quotas_are_written_at_the_same_revision() {
    let cluster = cluster().await;
    cluster.create(&quota("a", &[("pods", "3")])).await.unwrap();
    cluster.create(&quota("b", &[("count/pods", "3")])).await.unwrap();
    let made = cluster.create(&pod("p1")).await.unwrap();
    for name in ["a", "b"] {
        let quota = cluster.get::<ResourceQuota>("default", name).await.unwrap();
        assert_eq!(made.meta().resource_version, quota.meta().resource_version, "{name}");
    }
}

#[tokio::test]
async fn a_failed_create_is_counted_on_no_quota() {
    let cluster = cluster().await;
    cluster.create(&quota("a", &[("pods", "5")])).await.unwrap();
    cluster.create(&quota("b", &[("count/pods", "2")])).await.unwrap();
    cluster.create(&pod("p1")).await.unwrap();
    assert_eq!(cluster.create(&pod("p1")).await.unwrap_err().code(), 409);
    assert_eq!((used(&cluster, "a", "pods").await, used(&cluster, "b", "count/pods").await), ("1".into(), "1".into()));
    cluster.create(&pod("p2")).await.unwrap();
    assert_eq!(cluster.create(&pod("p3")).await.unwrap_err().code(), 403);
    assert_eq!((used(&cluster, "a", "pods").await, used(&cluster, "b", "count/pods").await), ("2".into(), "2".into()));
}

#[tokio::test]
async fn quotas_can_limit_quotas() {
    let cluster = cluster().await;
    let counting = quota("q", &[("resourcequotas", "2")]);
    cluster.create(&counting).await.unwrap();
    assert_eq!(cluster.create(&counting).await.unwrap_err().code(), 409);
    cluster.create(&quota("r", &[("pods", "1")])).await.unwrap();
    assert_eq!(cluster.create(&quota("s", &[("pods", "1")])).await.unwrap_err().code(), 403);
    assert_eq!(used(&cluster, "q", "resourcequotas").await, "2");
}

#[tokio::test]
async fn a_quota_on_cpu_requires_cpu_requests() {
    let cluster = cluster().await;
    cluster.create(&quota("q", &[("requests.cpu", "1")])).await.unwrap();
    let error = cluster.create(&pod("p1")).await.unwrap_err();
    assert_eq!(error.message(), "pods \"p1\" is forbidden: failed quota: q: must specify requests.cpu for: c");
    let mut asking = pod("p1");
    let resources = asking.spec.as_mut().unwrap().containers[0].resources.get_or_insert_default();
    resources.requests.insert("cpu".into(), Quantity { string: "600m".into() });
    cluster.create(&asking).await.unwrap();
    asking.meta_mut().name = "p2".into();
    let error = cluster.create(&asking).await.unwrap_err();
    assert!(error.message().contains("requested: requests.cpu=600m, used: requests.cpu=600m, limited: requests.cpu=1"));
}

#[tokio::test]
async fn a_quota_on_storage_counts_claims_and_requires_nothing_of_pods() {
    let cluster = cluster().await;
    let (all, fast) = ("requests.storage", "fast.storageclass.storage.k8s.io/requests.storage");
    cluster.create(&quota("q", &[(all, "10Gi"), (fast, "4Gi"), ("requests.ephemeral-storage", "1Gi")])).await.unwrap();
    cluster.create(&pod("p1")).await.unwrap();
    let claim = |name: &str, class: &str, size: &str| {
        let requests = [("storage".to_owned(), Quantity { string: size.into() })].into();
        let spec = PersistentVolumeClaimSpec {
            access_modes: vec!["ReadWriteOnce".into()],
            storage_class_name: Some(class.into()),
            resources: Some(VolumeResourceRequirements { requests, ..Default::default() }),
            ..Default::default()
        };
        named("default", name, PersistentVolumeClaim { spec: Some(spec), ..Default::default() })
    };
    cluster.create(&claim("a", "slow", "6Gi")).await.unwrap();
    cluster.create(&claim("b", "fast", "3Gi")).await.unwrap();
    assert_eq!((used(&cluster, "q", all).await, used(&cluster, "q", fast).await), ("9Gi".into(), "3Gi".into()));
    assert_eq!(cluster.create(&claim("c", "slow", "2Gi")).await.unwrap_err().code(), 403);
}

#[tokio::test]
async fn an_update_that_uses_more_is_counted() {
    let cluster = cluster().await;
    cluster.create(&quota("q", &[("services.nodeports", "1")])).await.unwrap();
    let port = |number: i32| ServicePort { name: format!("p{number}"), port: number, ..Default::default() };
    let spec = ServiceSpec { ports: vec![port(80)], ..Default::default() };
    let mut service = named("default", "web", Service { spec: Some(spec), ..Default::default() });
    cluster.create(&service).await.unwrap();
    service.spec.as_mut().unwrap().r#type = "NodePort".into();
    let exposed = cluster.update(&service).await.unwrap();
    let quota = cluster.get::<ResourceQuota>("default", "q").await.unwrap();
    assert_eq!(exposed.meta().resource_version, quota.meta().resource_version, "one transaction");
    assert_eq!(used(&cluster, "q", "services.nodeports").await, "1");
    service.spec.as_mut().unwrap().ports.push(port(81));
    assert_eq!(
        cluster.update(&service).await.unwrap_err().message(),
        "services \"web\" is forbidden: exceeded quota: q, requested: services.nodeports=1, used: \
         services.nodeports=1, limited: services.nodeports=1"
    );
    // An update that uses no more is not counted.
    service.spec.as_mut().unwrap().ports.truncate(1);
    service.meta_mut().labels.insert("a".into(), "b".into());
    cluster.update(&service).await.unwrap();
    assert_eq!(used(&cluster, "q", "services.nodeports").await, "1");
}

#[tokio::test]
async fn a_pod_that_comes_into_a_scope_is_counted_as_a_whole() {
    let cluster = cluster().await;
    let mut ending = quota("ending", &[("pods", "1")]);
    ending.spec.as_mut().unwrap().scopes = vec!["Terminating".into()];
    cluster.create(&ending).await.unwrap();
    for name in ["p1", "p2"] {
        cluster.create(&pod(name)).await.unwrap();
    }
    let end = |mut pod: Pod| {
        pod.spec.as_mut().unwrap().active_deadline_seconds = Some(60);
        pod
    };
    cluster.update(&end(cluster.get("default", "p1").await.unwrap())).await.unwrap();
    assert_eq!(used(&cluster, "ending", "pods").await, "1");
    let error = cluster.update(&end(cluster.get("default", "p2").await.unwrap())).await.unwrap_err();
    assert!(error.message().contains("exceeded quota: ending, requested: pods=1, used: pods=1"), "{error}");
}

/// Events outnumber everything else, and expire by themselves.
#[tokio::test]
async fn objects_of_every_kind_but_events_can_be_limited() {
    let cluster = cluster().await;
    cluster
        .create(&quota("q", &[("count/roles.rbac.authorization.k8s.io", "1"), ("count/events", "0")]))
        .await
        .unwrap();
    let role = |name: &str| named("default", name, proto::k8s::rbac::v1::Role::default());
    cluster.create(&role("a")).await.unwrap();
    assert_eq!(cluster.create(&role("b")).await.unwrap_err().code(), 403);
    let mut event = named("default", "e", proto::k8s::core::v1::Event::default());
    event.involved_object =
        Some(proto::k8s::core::v1::ObjectReference { namespace: "default".into(), ..Default::default() });
    cluster.create(&event).await.unwrap();
}

#[tokio::test]
async fn a_resource_claim_counts_the_most_devices_that_it_may_get() {
    const DEVICES: &str = "gold.deviceclass.resource.k8s.io/devices";
    let cluster = cluster().await;
    cluster.create(&quota("q", &[(DEVICES, "10")])).await.unwrap();
    let claim = |name: &str, requests: &str| {
        let claim: ResourceClaim = from_yaml(&format!("spec: {{devices: {{requests: [{requests}]}}}}"));
        named("default", name, claim)
    };
    let requests = "{name: a, exactly: {deviceClassName: gold}}, {name: b, firstAvailable: [{name: a, \
                    deviceClassName: gold, count: 3}, {name: b, deviceClassName: gold, count: 2}]}";
    cluster.create(&claim("some", requests)).await.unwrap();
    assert_eq!(used(&cluster, "q", DEVICES).await, "4");
    let all = claim("all", "{name: a, exactly: {deviceClassName: gold, allocationMode: All}}");
    assert_eq!(cluster.create(&all).await.unwrap_err().code(), 403);
}

#[tokio::test]
async fn devices_count_once_as_the_extended_resource_of_their_class() {
    const LIMIT: &str = "requests.example.com/gpu";
    let cluster = cluster().await;
    let class: DeviceClass = from_yaml("spec: {extendedResourceName: example.com/gpu}");
    cluster.create(&named("", "gold", class)).await.unwrap();
    let claim = |name: &str, owner: Option<&Pod>| {
        let claim = from_yaml("spec: {devices: {requests: [{name: a, exactly: {deviceClassName: gold, count: 2}}]}}");
        let mut claim: ResourceClaim = named("default", name, claim);
        if let Some(owner) = owner {
            let meta = Kind::meta_mut(&mut claim);
            meta.annotations.insert(objects::resource_claim::EXTENDED_ANNOTATION.into(), "true".into());
            meta.owner_references.push(objects::meta::controlled_by(owner));
        }
        claim
    };
    cluster.create(&claim("earlier", None)).await.unwrap();
    cluster.create(&quota("q", &[(LIMIT, "7")])).await.unwrap();
    let user: Pod = from_yaml("spec: {containers: [{name: c, image: i, resources: {limits: {example.com/gpu: '2'}}}]}");
    cluster.create(&named("default", "user", user)).await.unwrap();
    let user = cluster.get::<Pod>("default", "user").await.unwrap();
    assert_eq!(used(&cluster, "q", LIMIT).await, "4");
    cluster.create(&claim("first", Some(&user))).await.unwrap();
    assert_eq!(used(&cluster, "q", LIMIT).await, "4", "the pod was counted for these");
    cluster.create(&claim("second", Some(&user))).await.unwrap();
    assert_eq!(used(&cluster, "q", LIMIT).await, "6");
    assert_eq!(cluster.create(&claim("plain", None)).await.unwrap_err().code(), 403);
}

#[tokio::test]
async fn exceeded_quota_allows_a_request_of_zero() {
    let with_gpus = |name: &str, amount: &str| {
        let mut pod = pod(name);
        let resources = pod.spec.as_mut().unwrap().containers[0].resources.get_or_insert_default();
        resources.limits.insert("example.com/gpu".to_owned(), Quantity { string: amount.to_owned() });
        pod
    };
    let cluster = cluster().await;
    cluster.create(&with_gpus("old", "2")).await.unwrap();
    cluster.create(&quota("q", &[("requests.example.com/gpu", "1"), ("pods", "9")])).await.unwrap();
    cluster.create(&with_gpus("none", "0")).await.unwrap();
    assert_eq!(cluster.create(&with_gpus("one", "1")).await.unwrap_err().code(), 403);
}

#[tokio::test]
async fn pod_that_enters_a_scope_must_declare_its_resources() {
    let cluster = cluster().await;
    let mut scoped = quota("q", &[("requests.cpu", "1")]);
    scoped.spec.as_mut().unwrap().scopes.push("Terminating".to_owned());
    cluster.create(&scoped).await.unwrap();
    let mut created = cluster.create(&pod("p")).await.unwrap();
    created.spec.as_mut().unwrap().active_deadline_seconds = Some(60);
    assert!(cluster.update(&created).await.unwrap_err().message().contains("must specify requests.cpu"));
}
