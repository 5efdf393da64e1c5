//! The scheduler against a fake API server: bindings, conditions, events and leader election.
#![allow(clippy::unwrap_used)]

use std::collections::{BTreeMap, BTreeSet};

use api_client::Client;
use client_testing::{Logs, fake::FakeApi};
use objects::annotation;
use process_runtime::shutdown::Shutdown;
use proto::{
    Kind,
    k8s::{
        coordination::v1::Lease,
        core::v1::{
            Affinity, Container, Event, Node, NodeCondition, NodeStatus, PersistentVolume, PersistentVolumeClaim,
            PersistentVolumeClaimSpec, PersistentVolumeClaimVolumeSource, Pod, PodAffinity, PodAffinityTerm,
            PodCondition, PodResourceClaim, PodResourceClaimStatus, PodSpec, ResourceRequirements, Taint, Volume,
            VolumeSource,
        },
        meta::v1::{LabelSelector, OwnerReference},
        resource::{
            Quantity,
            v1::{
                Device, DeviceClaim, DeviceClass, DeviceRequest, ExactDeviceRequest, ResourceClaim, ResourceClaimSpec,
                ResourcePool, ResourceSlice, ResourceSliceSpec,
            },
        },
        storage::v1::StorageClass,
    },
};
use scheduler::{Configuration, Options, measured_usage, queue::Backoff};

/// For a pod that requests more CPU than the only node has.
const TOO_LARGE: &str = "0/1 nodes are available: 1 Insufficient cpu. preemption: 0/1 nodes are available: 1 Preemption is \
                         not helpful for scheduling.";

struct Cluster {
    api: FakeApi,
    client: Client,
    shutdown: Shutdown,
    running: tokio::task::JoinHandle<anyhow::Result<()>>,
}

impl Cluster {
    async fn start(nodes: &[Node]) -> Self {
        let backoff = Backoff { initial: std::time::Duration::from_millis(100), ..Backoff::default() };
        Self::start_with(Configuration { backoff, ..Configuration::default() }, nodes).await
    }

    async fn start_with(configuration: Configuration, nodes: &[Node]) -> Self {
        let (client, api) = FakeApi::start().await;
        for node in nodes {
            api.put(node);
        }
        let shutdown = Shutdown::new();
        let options = Options { configuration, ..Options::default() };
        let running = tokio::spawn(scheduler::run(options, client.clone(), shutdown.clone()));
        Self { api, client, shutdown, running }
    }

    async fn stop(self) {
        self.shutdown.trigger();
        self.running.await.unwrap().unwrap();
    }

    fn node_of(&self, name: &str) -> String {
        self.api.get::<Pod>("default", name).and_then(|pod| pod.spec).map(|spec| spec.node_name).unwrap_or_default()
    }

    fn scheduled_condition(&self, name: &str) -> Option<PodCondition> {
        let status = self.api.get::<Pod>("default", name)?.status?;
        status.conditions.into_iter().find(|condition| condition.r#type == "PodScheduled")
    }

    fn has_event(&self, name: &str, reason: &str) -> bool {
        self.api.list::<Event>().iter().any(|event| {
            event.reason == reason && event.involved_object.as_ref().is_some_and(|about| about.name == name)
        })
    }
}

fn amounts(list: &[(&str, &str)]) -> BTreeMap<String, Quantity> {
    list.iter().map(|(name, text)| (name.to_string(), Quantity { string: text.to_string() })).collect()
}

fn node(name: &str, cpu: &str) -> Node {
    let allocatable = amounts(&[("cpu", cpu), ("memory", "8Gi"), ("pods", "110")]);
    let mut node = Node { status: Some(NodeStatus { allocatable, ..Default::default() }), ..Default::default() };
    node.meta_mut().name = name.to_owned();
    node
}

fn pod(name: &str, cpu: &str) -> Pod {
    let resources = ResourceRequirements { requests: amounts(&[("cpu", cpu)]), ..Default::default() };
    let container = Container { name: "c".to_owned(), resources: Some(resources), ..Default::default() };
    let mut pod =
        Pod { spec: Some(PodSpec { containers: vec![container], ..Default::default() }), ..Default::default() };
    pod.meta_mut().namespace = "default".to_owned();
    pod.meta_mut().name = name.to_owned();
    pod
}

#[tokio::test(flavor = "multi_thread")]
async fn pods_are_bound_with_an_event() {
    let cluster = Cluster::start(&[node("n1", "4"), node("n2", "4")]).await;
    for name in ["a", "b", "c", "d"] {
        cluster.client.create(&pod(name, "1")).await.unwrap();
    }
    cluster
        .api
        .until("all are bound", |_| ["a", "b", "c", "d"].iter().all(|name| !cluster.node_of(name).is_empty()))
        .await;
    let on_n1 = ["a", "b", "c", "d"].iter().filter(|name| cluster.node_of(name) == "n1").count();
    assert_eq!(on_n1, 2);
    cluster.api.until("there is an event", |_| cluster.has_event("a", "Scheduled")).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unschedulable_pod_has_a_condition_and_is_bound_once_a_node_is_added() {
    let cluster = Cluster::start(&[node("n1", "1")]).await;
    cluster.client.create(&pod("large", "2")).await.unwrap();
    cluster.api.until("the condition is written", |_| cluster.scheduled_condition("large").is_some()).await;
    let condition = cluster.scheduled_condition("large").unwrap();
    assert_eq!(
        (condition.status.as_str(), condition.reason.as_str(), condition.message.as_str()),
        ("False", "Unschedulable", TOO_LARGE)
    );
    cluster.api.until("there is an event", |_| cluster.has_event("large", "FailedScheduling")).await;

    cluster.api.put(&node("n2", "4"));
    cluster.api.until("it is bound", |_| cluster.node_of("large") == "n2").await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_pod_frees_resources_for_an_unschedulable_one() {
    let cluster = Cluster::start(&[node("n1", "1")]).await;
    cluster.client.create(&pod("first", "1")).await.unwrap();
    cluster.api.until("the first is bound", |_| cluster.node_of("first") == "n1").await;
    cluster.client.create(&pod("second", "1")).await.unwrap();
    cluster.api.until("the second waits", |_| cluster.scheduled_condition("second").is_some()).await;

    cluster.api.remove::<Pod>("default", "first");
    cluster.api.until("the second is bound", |_| cluster.node_of("second") == "n1").await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_terminated_pod_frees_its_resources() {
    let cluster = Cluster::start(&[node("n1", "1")]).await;
    cluster.client.create(&pod("job", "1")).await.unwrap();
    cluster.api.until("the job is bound", |_| cluster.node_of("job") == "n1").await;
    cluster.api.edit::<Pod>("default", "job", |pod| pod.status.get_or_insert_default().phase = "Succeeded".to_owned());

    cluster.client.create(&pod("next", "1")).await.unwrap();
    cluster.api.until("the next is bound", |_| cluster.node_of("next") == "n1").await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn uncordoning_a_node_schedules_waiting_pods() {
    let mut cordoned = node("n1", "4");
    cordoned.spec.get_or_insert_default().unschedulable = true;
    let cluster = Cluster::start(&[cordoned]).await;
    cluster.client.create(&pod("a", "1")).await.unwrap();
    cluster.api.until("it waits", |_| cluster.scheduled_condition("a").is_some()).await;

    cluster.api.edit::<Node>("", "n1", |node| node.spec.get_or_insert_default().unschedulable = false);
    cluster.api.until("it is bound", |_| cluster.node_of("a") == "n1").await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn removed_taints_and_added_labels_schedule_waiting_pods() {
    let mut tainted = node("n1", "4");
    tainted.spec.get_or_insert_default().taints.push(Taint {
        key: "gpu".to_owned(),
        effect: "NoSchedule".to_owned(),
        ..Taint::default()
    });
    let cluster = Cluster::start(&[tainted]).await;
    let mut picky = pod("picky", "1");
    picky.spec.as_mut().unwrap().node_selector = BTreeMap::from([("disk".to_owned(), "ssd".to_owned())]);
    cluster.client.create(&pod("plain", "1")).await.unwrap();
    cluster.client.create(&picky).await.unwrap();
    let message = |name: &str| cluster.scheduled_condition(name).map(|condition| condition.message);
    let refused = "0/1 nodes are available: 1 node(s) had untolerated taint {gpu: }. preemption: 0/1 nodes are available: \
                   1 Preemption is not helpful for scheduling.";
    cluster
        .api
        .until("both wait", |_| ["plain", "picky"].iter().all(|name| message(name).as_deref() == Some(refused)))
        .await;

    cluster.api.edit::<Node>("", "n1", |node| node.spec.as_mut().unwrap().taints.clear());
    cluster.api.until("the plain one is bound", |_| cluster.node_of("plain") == "n1").await;
    // The picky one still lacks its label.
    assert_eq!(cluster.node_of("picky"), "");
    cluster.api.edit::<Node>("", "n1", |node| {
        node.meta_mut().labels.insert("disk".to_owned(), "ssd".to_owned());
    });
    cluster.api.until("the picky one is bound", |_| cluster.node_of("picky") == "n1").await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_condition_is_written_after_the_api_server_was_unavailable() {
    let cluster = Cluster::start(&[node("n1", "1")]).await;
    let refusals = std::sync::atomic::AtomicUsize::new(0);
    #[allow(clippy::result_large_err, reason = "the hook's signature")]
    let unavailable = move |verb: &str, target: &api_client::Target, _: Option<&proto::Object>| {
        let is_status = (verb, target.resource.as_str()) == ("update", "pods");
        if is_status && refusals.fetch_add(1, std::sync::atomic::Ordering::SeqCst) < 2 {
            return Err(api_client::error::failure(503, "ServiceUnavailable", "unavailable"));
        }
        Ok(())
    };
    cluster.api.refuse(unavailable);
    cluster.client.create(&pod("large", "2")).await.unwrap();
    cluster.api.until("the condition is written", |_| cluster.scheduled_condition("large").is_some()).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn changes_that_cannot_make_a_pod_fit_do_not_retry_it() {
    let cluster = Cluster::start(&[node("n1", "1")]).await;
    cluster.client.create(&pod("large", "2")).await.unwrap();
    let message = || cluster.scheduled_condition("large").map(|condition| condition.message).unwrap_or_default();
    cluster.api.until("it waits", |_| message() == TOO_LARGE).await;
    let writes = || cluster.api.writes().iter().filter(|write| write.ends_with("default/large")).count();
    let before = writes();

    // Another node, too small as well, heartbeats, and a pod that comes and goes.
    cluster.api.put(&node("n2", "1"));
    for at in 0..50 {
        cluster.api.edit::<Node>("", "n2", |node| {
            node.status.as_mut().unwrap().conditions =
                vec![NodeCondition { r#type: "Ready".to_owned(), message: at.to_string(), ..Default::default() }];
        });
    }
    cluster.client.create(&pod("small", "1")).await.unwrap();
    cluster.api.until("the small one is bound", |_| !cluster.node_of("small").is_empty()).await;
    cluster.api.remove::<Pod>("default", "small");
    cluster.client.create(&pod("marker", "1")).await.unwrap();
    cluster.api.until("all changes were handled", |_| !cluster.node_of("marker").is_empty()).await;
    // A retry would count two nodes.
    assert_eq!((message().as_str(), writes()), (TOO_LARGE, before));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pods_of_other_schedulers_and_gated_pods_are_ignored() {
    let cluster = Cluster::start(&[node("n1", "4")]).await;
    let mut foreign = pod("foreign", "1");
    foreign.spec.as_mut().unwrap().scheduler_name = "another".to_owned();
    let mut gated = pod("gated", "1");
    gated
        .spec
        .as_mut()
        .unwrap()
        .scheduling_gates
        .push(proto::k8s::core::v1::PodSchedulingGate { name: "g".to_owned() });
    cluster.client.create(&foreign).await.unwrap();
    cluster.client.create(&gated).await.unwrap();
    cluster.client.create(&pod("ours", "1")).await.unwrap();
    cluster.api.until("ours is bound", |_| !cluster.node_of("ours").is_empty()).await;
    assert_eq!((cluster.node_of("foreign"), cluster.node_of("gated")), (String::new(), String::new()));

    cluster.api.edit::<Pod>("default", "gated", |pod| pod.spec.as_mut().unwrap().scheduling_gates.clear());
    cluster.api.until("it is bound without its gate", |_| !cluster.node_of("gated").is_empty()).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn each_pod_is_scheduled_by_the_profile_that_it_names() {
    let text = "
apiVersion: kubescheduler.config.k8s.io/v1
kind: KubeSchedulerConfiguration
profiles:
- schedulerName: default-scheduler
- schedulerName: packing
  plugins: {score: {disabled: [{name: '*'}], enabled: [{name: NodeResourcesFit}]}}
  pluginConfig: [{name: NodeResourcesFit, args: {scoringStrategy: {type: MostAllocated}}}]
";
    let (configuration, _) = Configuration::parse(text, "scheduler.yaml").unwrap();
    let cluster = Cluster::start_with(configuration, &["n1", "n2", "n3"].map(|name| node(name, "4"))).await;
    let names = |prefix: &str| -> Vec<String> { (0..3).map(|at| format!("{prefix}{at}")).collect() };
    for (name, scheduler) in
        names("spread").iter().map(|name| (name, "")).chain(names("packed").iter().map(|name| (name, "packing")))
    {
        let mut pod = pod(name, "1");
        pod.spec.as_mut().unwrap().scheduler_name = scheduler.to_owned();
        cluster.client.create(&pod).await.unwrap();
        // Pods that the scheduler lists together may be scheduled in any order.
        cluster.api.until("the pod is bound", |_| !cluster.node_of(name).is_empty()).await;
    }
    let nodes = |prefix: &str| -> BTreeSet<String> { names(prefix).iter().map(|name| cluster.node_of(name)).collect() };
    assert_eq!((nodes("spread").len(), nodes("packed").len()), (3, 1));
    let is_by_profile = |event: &Event| event.source.as_ref().is_some_and(|source| source.component == "packing");
    cluster.api.until("its events name the profile", |api| api.list::<Event>().iter().any(is_by_profile)).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pod_of_higher_priority_takes_the_place_of_another() {
    let cluster = Cluster::start(&[node("n1", "1")]).await;
    cluster.client.create(&pod("low", "1")).await.unwrap();
    cluster.api.until("the first is bound", |_| cluster.node_of("low") == "n1").await;
    let mut high = pod("high", "1");
    high.spec.as_mut().unwrap().priority = Some(1000);
    cluster.client.create(&high).await.unwrap();

    let status = |name: &str| cluster.api.get::<Pod>("default", name).and_then(|pod| pod.status).unwrap_or_default();
    let low = || cluster.api.get::<Pod>("default", "low").unwrap();
    cluster.api.until("the victim ends gracefully", |_| low().meta().deletion_timestamp.is_some()).await;
    let target = status("low").conditions.into_iter().find(|condition| condition.r#type == "DisruptionTarget").unwrap();
    assert_eq!((target.status.as_str(), target.reason.as_str()), ("True", "PreemptionByScheduler"));
    cluster.api.until("the place is kept", |_| status("high").nominated_node_name == "n1").await;
    cluster.api.until("there is an event", |_| cluster.has_event("low", "Preempted")).await;
    // Until the victim has ended, nobody of lower priority gets its place.
    assert_eq!(cluster.node_of("high"), "");

    cluster.api.remove::<Pod>("default", "low");
    cluster.api.until("the other is bound", |_| cluster.node_of("high") == "n1").await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_eviction_is_tried_again() {
    let cluster = Cluster::start(&[node("n1", "1")]).await;
    cluster.client.create(&pod("low", "1")).await.unwrap();
    cluster.api.until("the first is bound", |_| cluster.node_of("low") == "n1").await;
    let refusals = std::sync::atomic::AtomicUsize::new(0);
    #[allow(clippy::result_large_err, reason = "the hook's signature")]
    let once = move |verb: &str, _: &api_client::Target, _: Option<&proto::Object>| {
        if verb == "delete" && refusals.fetch_add(1, std::sync::atomic::Ordering::SeqCst) == 0 {
            return Err(api_client::error::failure(403, "Forbidden", "not now"));
        }
        Ok(())
    };
    cluster.api.refuse(once);
    let mut high = pod("high", "1");
    high.spec.as_mut().unwrap().priority = Some(1000);
    cluster.client.create(&high).await.unwrap();
    let is_ending =
        || cluster.api.get::<Pod>("default", "low").is_none_or(|pod| pod.meta().deletion_timestamp.is_some());
    cluster.api.until("the victim ends after all", |_| is_ending()).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pod_that_wants_company_is_bound_once_it_is_there() {
    let cluster = Cluster::start(&[node("n1", "4")]).await;
    let term = PodAffinityTerm {
        topology_key: "kubernetes.io/hostname".to_owned(),
        label_selector: Some(LabelSelector {
            match_labels: BTreeMap::from([("app".to_owned(), "db".to_owned())]),
            ..LabelSelector::default()
        }),
        ..PodAffinityTerm::default()
    };
    cluster.api.edit::<Node>("", "n1", |node| {
        node.meta_mut().labels.insert("kubernetes.io/hostname".to_owned(), "n1".to_owned());
    });
    let near =
        PodAffinity { required_during_scheduling_ignored_during_execution: vec![term], ..PodAffinity::default() };
    let mut web = pod("web", "1");
    web.spec.as_mut().unwrap().affinity = Some(Affinity { pod_affinity: Some(near), ..Affinity::default() });
    cluster.client.create(&web).await.unwrap();
    cluster.api.until("it waits", |_| cluster.scheduled_condition("web").is_some()).await;

    let mut db = pod("db", "1");
    db.meta_mut().labels.insert("app".to_owned(), "db".to_owned());
    cluster.client.create(&db).await.unwrap();
    cluster.api.until("both are bound", |_| ["db", "web"].iter().all(|name| cluster.node_of(name) == "n1")).await;
    cluster.stop().await;
}

#[tokio::test]
async fn log_lines_name_their_pod_at_each_level() {
    for (filter, name, cpu, line) in [
        ("scheduler=debug", "a", "1", "DEBUG schedule{pod=default/a}: selected a node"),
        ("info", "b", "1", "INFO bind{pod=default/b node=n1}: binding failed"),
        ("warn", "c", "2", "WARN schedule{pod=default/c}: cannot write the PodScheduled condition"),
    ] {
        let logs = Logs::capture(filter);
        let cluster = Cluster::start(&[node("n1", "1")]).await;
        #[allow(clippy::result_large_err, reason = "the hook's signature")]
        let not_now =
            |verb: &str, target: &api_client::Target, _: Option<&proto::Object>| match (verb, &*target.resource) {
                ("bind", _) | ("update", "pods") => Err(api_client::error::failure(500, "InternalError", "not now")),
                _ => Ok(()),
            };
        cluster.api.refuse(not_now);
        cluster.client.create(&pod(name, cpu)).await.unwrap();
        logs.until(line).await;
        cluster.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_binding_is_retried() {
    let cluster = Cluster::start(&[node("n1", "1")]).await;
    #[allow(clippy::result_large_err, reason = "the hook's signature")]
    let not_now = |verb: &str, _: &api_client::Target, _: Option<&proto::Object>| match verb {
        "bind" => Err(api_client::error::failure(500, "InternalError", "not now")),
        _ => Ok(()),
    };
    cluster.api.refuse(not_now);
    cluster.client.create(&pod("a", "1")).await.unwrap();
    cluster.api.until("the failure has an event", |_| cluster.has_event("a", "FailedScheduling")).await;
    let reason = || cluster.scheduled_condition("a").unwrap_or_default().reason;
    cluster.api.until("the failure has a condition", |_| reason() == "SchedulerError").await;
    cluster.api.refuse_nothing();
    cluster.api.until("it is bound", |_| cluster.node_of("a") == "n1").await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_busy_node_gets_fewer_pods_at_equal_requests() {
    let (busy, idle) = (node("busy", "4"), node("idle", "4"));
    let (client, api) = FakeApi::start().await;
    for (node, used) in [(&busy, "cpu=3600m,memory=6442450944"), (&idle, "cpu=50m,memory=268435456")] {
        api.put(node);
        let mut lease = Lease::default();
        lease.meta_mut().namespace = measured_usage::NAMESPACE.to_owned();
        lease.meta_mut().name = node.meta().name.clone();
        lease.meta_mut().annotations.insert(annotation::MEASURED_USE.to_owned(), used.to_owned());
        api.put(&lease);
    }
    let names: Vec<String> = (0..20).map(|n| format!("p{n}")).collect();
    for name in &names {
        client.create(&pod(name, "100m")).await.unwrap();
    }
    let shutdown = Shutdown::new();
    let running = tokio::spawn(scheduler::run(Options::default(), client.clone(), shutdown.clone()));
    let cluster = Cluster { api, client, shutdown, running };
    cluster.api.until("all are bound", |_| names.iter().all(|name| !cluster.node_of(name).is_empty())).await;
    let on_busy = names.iter().filter(|name| cluster.node_of(name) == "busy").count();
    assert!(on_busy < 10, "{on_busy} of 20 pods went to the busy node");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn of_two_schedulers_one_leads_and_the_other_takes_over() {
    let (client, api) = FakeApi::start().await;
    api.put(&node("n1", "4"));
    let start = |identity: &str| {
        let shutdown = Shutdown::new();
        let options = Options { identity: Some(identity.to_owned()), ..Options::default() };
        (tokio::spawn(scheduler::run(options, client.clone(), shutdown.clone())), shutdown)
    };
    let holder = || {
        let lease: Option<Lease> = api.get("kube-system", "kube-scheduler");
        lease.and_then(|lease| lease.spec).and_then(|spec| spec.holder_identity).unwrap_or_default()
    };
    let (first, first_shutdown) = start("first");
    api.until("the first leads", |_| holder() == "first").await;
    let (second, second_shutdown) = start("second");
    client.create(&pod("a", "1")).await.unwrap();
    let is_bound =
        |name: &str| api.get::<Pod>("default", name).is_some_and(|pod| !pod.spec.unwrap().node_name.is_empty());
    api.until("a is bound", |_| is_bound("a")).await;

    first_shutdown.trigger();
    first.await.unwrap().unwrap();
    api.until("the second leads", |_| holder() == "second").await;
    client.create(&pod("b", "1")).await.unwrap();
    api.until("b is bound", |_| is_bound("b")).await;
    second_shutdown.trigger();
    second.await.unwrap().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_leader_waits_for_the_bindings_of_the_last_one() {
    let (client, api) = FakeApi::start().await;
    api.put(&node("n1", "1"));
    client.create(&pod("waiting", "1")).await.unwrap();
    let (refuses, mut refused) = tokio::sync::watch::channel(());
    #[allow(clippy::result_large_err, reason = "the hook's signature")]
    api.refuse(move |_, _, _| {
        refuses.send_replace(());
        Err(api_client::error::failure(500, "InternalError", "not now"))
    });
    let (options, shutdown) = (Options { identity: Some("new".to_owned()), ..Options::default() }, Shutdown::new());
    let running = tokio::spawn(scheduler::run(options, client.clone(), shutdown.clone()));
    let cluster = Cluster { api, client, shutdown, running };
    let api = &cluster.api;
    let writes = |start: &str| api.writes().iter().filter(|write| write.starts_with(start)).count();
    // It asks for the lease once its caches are filled.
    refused.changed().await.unwrap();

    api.hold_watches(true);
    let (mut bound, mut released) = (pod("bound", "1"), Lease::default());
    bound.spec.as_mut().unwrap().node_name = "n1".to_owned();
    (released.meta_mut().namespace, released.meta_mut().name) = ("kube-system".into(), "kube-scheduler".into());
    api.put(&bound);
    api.put(&released);
    api.refuse_nothing();
    api.until("it has led for a while", |_| writes("update leases") > 1).await;
    api.hold_watches(false);
    api.until("it has decided", |_| cluster.scheduled_condition("waiting").is_some()).await;
    assert_eq!(cluster.node_of("waiting"), "");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pod_is_bound_after_its_claim_which_waits_for_the_node() {
    let cluster = Cluster::start(&[node("n1", "4")]).await;
    let mut class = StorageClass {
        provisioner: "forestay.dev/local-folder".to_owned(),
        volume_binding_mode: Some("WaitForFirstConsumer".to_owned()),
        ..Default::default()
    };
    class.meta_mut().name = "standard".to_owned();
    cluster.api.put(&class);
    let mut user = pod("db", "1");
    let source = PersistentVolumeClaimVolumeSource { claim_name: "data".to_owned(), read_only: false };
    let source = VolumeSource { persistent_volume_claim: Some(source), ..Default::default() };
    let volume = Volume { name: "data".to_owned(), volume_source: Some(source) };
    user.spec.as_mut().unwrap().volumes.push(volume);
    cluster.client.create(&user).await.unwrap();
    let missing = "0/1 nodes are available: persistentvolumeclaim \"data\" not found.";
    let waits = || cluster.scheduled_condition("db").is_some_and(|condition| condition.message.starts_with(missing));
    cluster.api.until("the pod waits for its claim", |_| waits()).await;

    let spec = PersistentVolumeClaimSpec { storage_class_name: Some("standard".to_owned()), ..Default::default() };
    let mut claim = PersistentVolumeClaim { spec: Some(spec), ..Default::default() };
    (claim.meta_mut().namespace, claim.meta_mut().name) = ("default".to_owned(), "data".to_owned());
    cluster.client.create(&claim).await.unwrap();
    let selected = || {
        let claim = cluster.api.get::<PersistentVolumeClaim>("default", "data")?;
        claim.meta().annotations.get("volume.kubernetes.io/selected-node").cloned()
    };
    cluster.api.until("the claim has a node", |_| selected().as_deref() == Some("n1")).await;
    assert_eq!(cluster.node_of("db"), "");

    let mut made = PersistentVolume::default();
    made.meta_mut().name = "pvc-1".to_owned();
    cluster.api.put(&made);
    cluster.api.edit::<PersistentVolumeClaim>("default", "data", |claim| {
        claim.spec.get_or_insert_default().volume_name = "pvc-1".to_owned();
        claim.meta_mut().annotations.insert("pv.kubernetes.io/bind-completed".to_owned(), "yes".to_owned());
    });
    cluster.api.until("the pod is bound", |_| cluster.node_of("db") == "n1").await;
    cluster.stop().await;
}

/// A claim to one device of the class `gpu`.
fn device_claim(name: &str) -> ResourceClaim {
    let exactly = ExactDeviceRequest {
        device_class_name: "gpu".to_owned(),
        allocation_mode: "ExactCount".to_owned(),
        count: 1,
        ..Default::default()
    };
    let request = DeviceRequest { name: "r".to_owned(), exactly: Some(exactly), ..Default::default() };
    let devices = DeviceClaim { requests: vec![request], ..Default::default() };
    let mut claim = ResourceClaim { spec: Some(ResourceClaimSpec { devices: Some(devices) }), ..Default::default() };
    (claim.meta_mut().namespace, claim.meta_mut().name) = ("default".to_owned(), name.to_owned());
    claim
}

/// A slice with the devices of a node.
fn devices(node: &str, names: &[&str]) -> ResourceSlice {
    let device = |name: &&str| Device { name: name.to_string(), ..Default::default() };
    let spec = ResourceSliceSpec {
        driver: "gpu.example.com".to_owned(),
        pool: Some(ResourcePool { name: node.to_owned(), generation: 1, resource_slice_count: 1 }),
        node_name: Some(node.to_owned()),
        devices: names.iter().map(device).collect(),
        ..Default::default()
    };
    let mut slice = ResourceSlice { spec: Some(spec), ..Default::default() };
    slice.meta_mut().name = node.to_owned();
    slice
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pod_waits_for_its_claim_and_for_devices_which_are_written_before_it_is_bound() {
    let cluster = Cluster::start(&[node("n1", "4"), node("n2", "4")]).await;
    let mut class = DeviceClass::default();
    class.meta_mut().name = "gpu".to_owned();
    cluster.api.put(&class);
    let mut user = pod("user", "1");
    let entry = PodResourceClaim {
        name: "gpu".to_owned(),
        resource_claim_template_name: Some("one-gpu".to_owned()),
        ..Default::default()
    };
    user.spec.as_mut().unwrap().resource_claims.push(entry);
    let user = cluster.client.create(&user).await.unwrap();
    // Until its status names the claim, nobody hears of it.
    cluster.client.create(&pod("marker", "1")).await.unwrap();
    cluster.api.until("pods after it are bound", |_| !cluster.node_of("marker").is_empty()).await;
    assert_eq!(cluster.scheduled_condition("user"), None);

    let mut claim = device_claim("user-gpu");
    claim.meta_mut().owner_references.push(OwnerReference {
        api_version: "v1".to_owned(),
        kind: "Pod".to_owned(),
        name: "user".to_owned(),
        uid: user.meta().uid.clone(),
        controller: Some(true),
        ..Default::default()
    });
    cluster.client.create(&claim).await.unwrap();
    cluster.api.edit::<Pod>("default", "user", |pod| {
        let known = PodResourceClaimStatus { name: "gpu".to_owned(), resource_claim_name: Some("user-gpu".to_owned()) };
        pod.status.get_or_insert_default().resource_claim_statuses.push(known);
    });
    let message = || cluster.scheduled_condition("user").map(|condition| condition.message).unwrap_or_default();
    cluster.api.until("it waits for a device", |_| message().contains("2 cannot allocate all claims")).await;

    cluster.api.put(&devices("n2", &["gpu-0"]));
    cluster.api.until("it is bound", |_| cluster.node_of("user") == "n2").await;
    let claim = cluster.api.get::<ResourceClaim>("default", "user-gpu").unwrap();
    assert_eq!(claim.meta().finalizers, ["resource.kubernetes.io/delete-protection"]);
    let status = claim.status.unwrap();
    assert_eq!(status.reserved_for[0].uid, user.meta().uid);
    assert_eq!(status.allocation.unwrap().devices.unwrap().results[0].device, "gpu-0");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pod_that_is_not_bound_leaves_its_devices_to_the_next_attempt() {
    let cluster = Cluster::start(&[node("n1", "4")]).await;
    let mut class = DeviceClass::default();
    class.meta_mut().name = "gpu".to_owned();
    cluster.api.put(&class);
    cluster.api.put(&devices("n1", &["gpu-0"]));
    #[allow(clippy::result_large_err, reason = "the hook's signature")]
    let not_now = |verb: &str, _: &api_client::Target, _: Option<&proto::Object>| match verb {
        "bind" => Err(api_client::error::failure(500, "InternalError", "not now")),
        _ => Ok(()),
    };
    cluster.api.refuse(not_now);
    cluster.client.create(&device_claim("shared")).await.unwrap();
    let mut user = pod("user", "1");
    let entry = PodResourceClaim {
        name: "gpu".to_owned(),
        resource_claim_name: Some("shared".to_owned()),
        ..Default::default()
    };
    user.spec.as_mut().unwrap().resource_claims.push(entry);
    cluster.client.create(&user).await.unwrap();
    cluster.api.until("the failure has an event", |_| cluster.has_event("user", "FailedScheduling")).await;
    let status = || cluster.api.get::<ResourceClaim>("default", "shared").and_then(|claim| claim.status);
    let is_released = || status().is_some_and(|status| status.allocation.is_some() && status.reserved_for.is_empty());
    cluster.api.until("the claim is released", |_| is_released()).await;
    cluster.api.refuse_nothing();
    cluster.api.until("it is bound", |_| cluster.node_of("user") == "n1").await;
    assert_eq!(status().unwrap().reserved_for.len(), 1);
    cluster.stop().await;
}

/// A cluster with one device, whose class stands for an extended resource, and a pod that wants it.
async fn with_extended_resource() -> (Cluster, Pod) {
    let cluster = Cluster::start(&[node("n1", "4")]).await;
    let mut class = DeviceClass::default();
    class.meta_mut().name = "gpu".to_owned();
    class.spec.get_or_insert_default().extended_resource_name = Some("example.com/gpu".to_owned());
    cluster.api.put(&class);
    cluster.api.put(&devices("n1", &["gpu-0"]));
    let mut user = pod("user", "1");
    user.spec.as_mut().unwrap().containers[0].resources.as_mut().unwrap().requests =
        amounts(&[("example.com/gpu", "1")]);
    (cluster, user)
}

/// The only claim, which the bound pod names and has reserved.
async fn extended_claim(cluster: &Cluster) -> ResourceClaim {
    cluster.api.until("it is bound", |_| cluster.node_of("user") == "n1").await;
    let user = cluster.api.get::<Pod>("default", "user").unwrap();
    let [claim] = <[ResourceClaim; 1]>::try_from(cluster.api.list::<ResourceClaim>()).unwrap();
    assert!(objects::resource_claim::is_reserved_for(&claim, &user));
    let named = user.status.unwrap().extended_resource_claim_status.unwrap();
    assert_eq!(named.resource_claim_name, claim.meta().name);
    assert_eq!(named.request_mappings[0].request_name, "container-0-request-0");
    claim
}

#[tokio::test(flavor = "multi_thread")]
async fn the_claim_for_extended_resources_goes_with_a_binding_that_fails() {
    let (cluster, user) = with_extended_resource().await;
    #[allow(clippy::result_large_err, reason = "the hook's signature")]
    let not_now = |verb: &str, _: &api_client::Target, _: Option<&proto::Object>| match verb {
        "bind" => Err(api_client::error::failure(500, "InternalError", "not now")),
        _ => Ok(()),
    };
    cluster.api.refuse(not_now);
    cluster.client.create(&user).await.unwrap();
    let is_rejected = |event: &Event| event.message.contains("not now");
    cluster.api.until("the failure has an event", |_| cluster.api.list::<Event>().iter().any(is_rejected)).await;
    cluster.api.until("the claim is gone", |_| cluster.api.list::<ResourceClaim>().is_empty()).await;
    cluster.api.refuse_nothing();
    extended_claim(&cluster).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_claim_that_an_earlier_scheduler_has_left_makes_way() {
    let (cluster, mut user) = with_extended_resource().await;
    user.spec.as_mut().unwrap().scheduling_gates.push(Default::default());
    let user = cluster.client.create(&user).await.unwrap();
    let mut left = device_claim("left");
    let meta = left.meta_mut();
    meta.annotations.insert(objects::resource_claim::EXTENDED_ANNOTATION.to_owned(), "true".to_owned());
    meta.finalizers.push(objects::resource_claim::FINALIZER.to_owned());
    meta.owner_references.push(objects::meta::controlled_by(&user));
    cluster.client.create(&left).await.unwrap();
    cluster.api.edit::<Pod>("default", "user", |pod| pod.spec.as_mut().unwrap().scheduling_gates.clear());
    assert_ne!(extended_claim(&cluster).await.meta().name, "left");
    cluster.stop().await;
}

/// On one thread, so that the scheduler starts only after the resources have become unreadable.
#[tokio::test]
async fn unreadable_resource_delays_only_the_pods_that_need_it() {
    let cluster = Cluster::start(&[node("n1", "1")]).await;
    cluster.api.set_unreadable(&["persistentvolumes", "resourceslices", "poddisruptionbudgets"]);
    cluster.api.put(&pod("large", "2"));
    cluster.api.put(&pod("plain", "1"));
    cluster.api.until("the plain pod is bound", |_| cluster.node_of("plain") == "n1").await;
    let message = || cluster.scheduled_condition("large").unwrap_or_default().message;
    cluster.api.until("preemption waits", |_| message().contains("poddisruptionbudgets.policy")).await;
    cluster.api.set_unreadable(&[]);
    cluster.api.until("preemption is considered", |_| message() == TOO_LARGE).await;
    cluster.stop().await;
}

/// A cluster whose only node is filled by the pod `db`, which waits for the volume `disk` to be bound.
async fn with_pod_waiting_for_volume() -> Cluster {
    let cluster = Cluster::start(&[node("n1", "1")]).await;
    let mut class = StorageClass { volume_binding_mode: Some("WaitForFirstConsumer".to_owned()), ..Default::default() };
    class.meta_mut().name = "disks".to_owned();
    cluster.api.put(&class);
    let mut disk = PersistentVolume::default();
    disk.meta_mut().name = "disk".to_owned();
    disk.spec.get_or_insert_default().storage_class_name = "disks".to_owned();
    disk.status.get_or_insert_default().phase = "Available".to_owned();
    cluster.api.put(&disk);
    let mut claim = PersistentVolumeClaim::default();
    (claim.meta_mut().namespace, claim.meta_mut().name) = ("default".to_owned(), "data".to_owned());
    claim.spec.get_or_insert_default().storage_class_name = Some("disks".to_owned());
    cluster.client.create(&claim).await.unwrap();
    let (mut db, mut volume) = (pod("db", "1"), Volume::default());
    let source = volume.volume_source.get_or_insert_default();
    source.persistent_volume_claim.get_or_insert_default().claim_name = "data".to_owned();
    db.spec.as_mut().unwrap().volumes.push(volume);
    cluster.client.create(&db).await.unwrap();

    let status = || cluster.api.get::<Pod>("default", "db").unwrap().status.unwrap_or_default();
    cluster.api.until("the pod is nominated", |_| status().nominated_node_name == "n1").await;
    let disk = || cluster.api.get::<PersistentVolume>("", "disk").unwrap();
    cluster.api.until("the volume is reserved", |_| objects::volume::is_claimed(&disk())).await;
    cluster
}

#[tokio::test(flavor = "multi_thread")]
async fn preemption_requeues_a_pod_that_waits_for_its_volume() {
    let cluster = with_pod_waiting_for_volume().await;
    let mut high = pod("high", "1");
    high.spec.as_mut().unwrap().priority = Some(1000);
    cluster.client.create(&high).await.unwrap();
    cluster.api.until("the preemptor is bound", |_| cluster.node_of("high") == "n1").await;
    let message = || cluster.scheduled_condition("db").unwrap_or_default().message;
    cluster.api.until("the victim is retried", |_| message().contains("Insufficient cpu")).await;
    cluster.api.until("there is an event", |_| cluster.has_event("db", "Preempted")).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn binding_fails_when_its_volume_is_deleted() {
    let cluster = with_pod_waiting_for_volume().await;
    cluster.api.remove::<PersistentVolume>("", "disk");
    let message = || cluster.scheduled_condition("db").unwrap_or_default().message;
    cluster.api.until("the pod is retried", |_| message().contains("didn't find available")).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn wait_for_binding_conditions_has_an_event_and_is_timed_from_the_allocation() {
    let cluster = Cluster::start(&[node("n1", "4")]).await;
    let mut claim = device_claim("slow");
    let allocation = claim.status.get_or_insert_default().allocation.get_or_insert_default();
    allocation.allocation_timestamp.get_or_insert_default().seconds = 1;
    let results = &mut allocation.devices.get_or_insert_default().results;
    results.push(Default::default());
    results[0].binding_conditions.push("Attached".to_owned());
    cluster.api.put(&claim);
    let mut user = pod("user", "1");
    let entry = PodResourceClaim { resource_claim_name: Some("slow".to_owned()), ..Default::default() };
    user.spec.as_mut().unwrap().resource_claims.push(entry);
    cluster.client.create(&user).await.unwrap();
    cluster.api.until("the wait has an event", |_| cluster.has_event("user", "BindingConditionsPending")).await;
    let is_timeout = |event: &Event| event.message.contains("timed out");
    cluster.api.until("the wait times out", |api| api.list::<Event>().iter().any(is_timeout)).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn failing_device_selector_is_a_scheduler_error() {
    let cluster = Cluster::start(&[node("n1", "4")]).await;
    let mut class = DeviceClass::default();
    class.meta_mut().name = "gpu".to_owned();
    let selectors = &mut class.spec.get_or_insert_default().selectors;
    selectors.push(Default::default());
    selectors[0].cel.get_or_insert_default().expression = "device.attributes['d'].missing".to_owned();
    cluster.api.put(&class);
    cluster.api.put(&devices("n1", &["a"]));
    cluster.api.put(&device_claim("gpu"));
    let mut user = pod("user", "1");
    let entry = PodResourceClaim { resource_claim_name: Some("gpu".to_owned()), ..Default::default() };
    user.spec.as_mut().unwrap().resource_claims.push(entry);
    cluster.client.create(&user).await.unwrap();
    let reason = || cluster.scheduled_condition("user").unwrap_or_default().reason;
    cluster.api.until("the error is reported", |_| reason() == "SchedulerError").await;
    cluster.stop().await;
}
