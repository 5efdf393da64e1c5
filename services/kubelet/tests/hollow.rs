//! Tests of the kubelet with the fake runtime and the fake API.

use std::time::Duration;

use client_testing::fake::FakeApi;
use eventually::eventually;
use kubelet::{
    Options, RuntimeChoice,
    node_registration::{Registration, parse_taint},
    plugin_api,
    plugin_registration::connect,
    pod::backoff::BackoffPolicy,
    runtime::fake::Fake,
};
use process_runtime::shutdown::Shutdown;
use proto::{
    Kind,
    k8s::{
        coordination::v1::Lease,
        core::v1::{
            ConfigMap, ConfigMapEnvSource, Container, ContainerPort, EnvFromSource, EphemeralContainer,
            EphemeralContainerCommon, Event, LifecycleHandler, LocalObjectReference, Namespace, Node, NodeAddress, Pod,
            PodSpec, ResourceRequirements, SleepAction, Volume,
        },
        meta::v1::DeleteOptions,
        resource::Quantity,
    },
};

#[path = "hollow/config_maps.rs"]
mod config_maps;
#[path = "device_plugin/mod.rs"]
mod device_plugin;
#[path = "hollow/imports.rs"]
mod imports;
#[path = "hollow/node_rules.rs"]
mod node_rules;

struct HollowNode {
    api: FakeApi,
    client: api_client::Client,
    fake: Fake,
    shutdown: Shutdown,
    task: tokio::task::JoinHandle<anyhow::Result<()>>,
}

fn options(fake: &Fake) -> Options {
    Options {
        node_name: "n1".into(),
        runtime: RuntimeChoice::Fake(fake.clone()),
        root_dir: "/nonexistent".into(),
        node_ips: vec![[192, 0, 2, 7].into()],
        lease_interval: Duration::from_millis(50),
        backoff: BackoffPolicy {
            first: Duration::from_millis(20),
            max: Duration::from_millis(40),
            ..Default::default()
        },
        relist_interval: Duration::from_millis(100),
        runtime_timeout: Duration::from_millis(50),
        ..Default::default()
    }
}

async fn start() -> HollowNode {
    start_with(|_| ()).await
}

async fn start_with(change: impl FnOnce(&mut Options)) -> HollowNode {
    let (client, api) = FakeApi::start().await;
    for namespace in ["default", "kube-node-lease"] {
        let mut object = Namespace::default();
        object.meta_mut().name = namespace.into();
        api.put(&object);
    }
    let hollow = run(client, api, Fake::new(), change);
    hollow.api.until("the node is registered", |api| api.get::<Node>("", "n1").is_some()).await;
    hollow.api.edit::<Node>("", "n1", |node| node.spec.get_or_insert_default().pod_cidr = "10.244.7.0/24".into());
    hollow
}

fn run(client: api_client::Client, api: FakeApi, fake: Fake, change: impl FnOnce(&mut Options)) -> HollowNode {
    let (shutdown, mut options) = (Shutdown::new(), options(&fake));
    change(&mut options);
    let task = tokio::spawn(kubelet::run(options, client.clone(), shutdown.clone()));
    HollowNode { api, client, fake, shutdown, task }
}

fn pod(name: &str, containers: &[&str]) -> Pod {
    let container = |name: &&str| Container {
        name: (*name).into(),
        image: "img:1".into(),
        image_pull_policy: "IfNotPresent".into(),
        ..Default::default()
    };
    let spec = PodSpec {
        containers: containers.iter().map(container).collect(),
        node_name: "n1".into(),
        termination_grace_period_seconds: Some(1),
        ..Default::default()
    };
    let mut pod = Pod { spec: Some(spec), ..Default::default() };
    pod.meta_mut().name = name.into();
    pod.meta_mut().namespace = "default".into();
    pod
}

fn condition(pod: &Pod, kind: &str) -> String {
    let status = pod.status.clone().unwrap_or_default();
    status.conditions.into_iter().find(|condition| condition.r#type == kind).map(|c| c.status).unwrap_or_default()
}

impl HollowNode {
    async fn until_pod(&self, name: &str, what: &str, is_so: impl Fn(&Pod) -> bool) -> Pod {
        self.api.until(what, |api| api.get::<Pod>("default", name).is_some_and(|pod| is_so(&pod))).await;
        self.api.get("default", name).unwrap()
    }

    async fn until_ready(&self, name: &str) -> Pod {
        self.until_pod(name, "the pod is ready", |pod| condition(pod, "Ready") == "True").await
    }

    async fn stop(self) -> (api_client::Client, FakeApi, Fake) {
        self.shutdown.trigger();
        self.task.await.unwrap().unwrap();
        (self.client, self.api, self.fake)
    }
}

#[tokio::test]
async fn a_pod_without_a_sandbox_is_reported_only_if_that_lasts() {
    let hollow = start().await;
    hollow.fake.stall_sandboxes();
    let began = std::time::Instant::now();
    hollow.client.create(&pod("web", &["a"])).await.unwrap();
    let is_creating = |pod: &Pod| {
        let states = objects::pod::status(pod).container_statuses.iter().flat_map(|container| &container.state);
        states.flat_map(|state| &state.waiting).any(|waiting| waiting.reason == "ContainerCreating")
    };
    hollow.until_pod("web", "it is being created", is_creating).await;
    assert!(began.elapsed() >= Duration::from_millis(500), "the first status waits for a quick sandbox");
    hollow.stop().await;
}

#[tokio::test]
async fn a_bound_pod_runs_becomes_ready_and_is_deleted_gracefully() {
    let hollow = start().await;
    hollow.client.create(&pod("web", &["a", "b"])).await.unwrap();
    let web = hollow.until_ready("web").await;
    let status = web.status.clone().unwrap();
    assert_eq!(status.phase, "Running");
    assert_eq!(status.pod_ip, "10.244.7.2");
    assert_eq!((status.host_ip.as_str(), status.qos_class.as_str()), ("192.0.2.7", "BestEffort"));
    assert!(status.start_time.is_some());
    assert!(status.container_statuses.iter().all(|container| container.ready && container.restart_count == 0));
    assert!(status.container_statuses[0].container_id.starts_with("docker://"));

    hollow.client.delete::<Pod>("default", "web", DeleteOptions::default()).await.unwrap();
    hollow.api.until("the pod is gone", |api| api.get::<Pod>("default", "web").is_none()).await;
    assert!(hollow.fake.state(&web.meta().uid).is_empty());
    hollow.stop().await;
}

#[tokio::test]
async fn a_cloud_controller_initializes_a_node_and_keeps_its_addresses() {
    let in_cloud = |options: &mut Options| {
        options.registration = Registration {
            labels: [("disk".into(), "ssd".into())].into(),
            taints: vec![parse_taint("gpu=a100:NoExecute").unwrap()],
            provider_id: "cloud://7".into(),
            has_cloud_provider: true,
        };
    };
    let hollow = start_with(in_cloud).await;
    let node: Node = hollow.api.get("", "n1").unwrap();
    let spec = node.spec.as_ref().unwrap();
    let taints: Vec<String> = spec.taints.iter().map(|it| format!("{}={}:{}", it.key, it.value, it.effect)).collect();
    assert_eq!(taints, ["gpu=a100:NoExecute", "node.cloudprovider.kubernetes.io/uninitialized=true:NoSchedule"]);
    assert_eq!((&*spec.provider_id, &*node.meta().labels["disk"]), ("cloud://7", "ssd"));
    assert_eq!(node.meta().annotations["alpha.kubernetes.io/provided-node-ip"], "192.0.2.7");

    let (client, api, fake) = hollow.stop().await;
    api.edit::<Node>("", "n1", |node| {
        node.spec.as_mut().unwrap().taints.clear();
        let status = node.status.as_mut().unwrap();
        status.addresses.push(NodeAddress { r#type: "ExternalIP".into(), address: "203.0.113.7".into() });
        status.conditions.clear();
    });
    let hollow = run(client, api, fake, in_cloud);
    let status = |api: &FakeApi| api.get::<Node>("", "n1").unwrap().status.unwrap();
    hollow.api.until("the status is written again", |api| !status(api).conditions.is_empty()).await;
    assert_eq!(status(&hollow.api).addresses.last().unwrap().address, "203.0.113.7");
    assert_eq!(hollow.api.get::<Node>("", "n1").unwrap().spec.unwrap().taints, []);
    hollow.stop().await;
}

#[tokio::test]
async fn a_node_registers_and_renews_its_lease() {
    let hollow = start().await;
    let is_ready = |node: &Node| {
        let status = node.status.clone().unwrap_or_default();
        status.conditions.iter().any(|condition| condition.r#type == "Ready" && condition.status == "True")
    };
    hollow.api.until("the node is ready", |api| api.get::<Node>("", "n1").is_some_and(|node| is_ready(&node))).await;
    let node: Node = hollow.api.get("", "n1").unwrap();
    let status = node.status.clone().unwrap();
    assert_eq!(node.meta().labels["kubernetes.io/hostname"], "n1");
    assert_eq!(status.allocatable["pods"].string, "110");
    assert!(status.declared_features.iter().any(|name| name == "RestartAllContainersOnContainerExits"));
    let info = status.node_info.unwrap();
    assert_eq!(info.kubelet_version, concat!("v1.36.0+forestay.", env!("CARGO_PKG_VERSION")));
    assert_eq!(info.container_runtime_version, "fake://1.0");
    let renewed = |api: &FakeApi| api.get::<Lease>("kube-node-lease", "n1").and_then(|lease| lease.spec?.renew_time);
    hollow.api.until("the lease is there", |api| renewed(api).is_some()).await;
    let first = renewed(&hollow.api);
    hollow.api.until("the lease is renewed", |api| renewed(api) != first).await;

    // The pods keep running while the Node object is gone, so the pod CIDR must stay the same.
    hollow.client.delete::<Node>("", "n1", DeleteOptions::default()).await.unwrap();
    let is_back = |back: Node| {
        back.meta().uid != node.meta().uid && back.spec.is_some_and(|spec| spec.pod_cidr == "10.244.7.0/24")
    };
    hollow.api.until("the node is back", |api| api.get::<Node>("", "n1").is_some_and(is_back)).await;
    hollow.stop().await;
}

#[tokio::test]
async fn an_exited_container_is_restarted_and_counted() {
    let hollow = start().await;
    hollow.client.create(&pod("web", &["a"])).await.unwrap();
    let uid = hollow.until_ready("web").await.meta().uid.clone();
    for restarts in 1..=3 {
        assert!(hollow.fake.exit(&uid, "a", 3));
        let web = hollow
            .until_pod("web", "the container is restarted", |pod| {
                let status = &pod.status.as_ref().unwrap().container_statuses[0];
                status.restart_count == restarts && status.ready
            })
            .await;
        let last = web.status.unwrap().container_statuses[0].last_state.clone().unwrap().terminated.unwrap();
        assert_eq!((last.exit_code, last.reason.as_str()), (3, "Error"));
    }
    hollow.stop().await;
}

#[tokio::test]
async fn a_crashing_container_backs_off_with_an_event() {
    let hollow = start().await;
    hollow.client.create(&pod("web", &["a"])).await.unwrap();
    let uid = hollow.until_ready("web").await.meta().uid.clone();
    // The first restart is immediate, the second has a back-off.
    for restarts in 1..=2 {
        assert!(hollow.fake.exit(&uid, "a", 3));
        let is_restarted = |pod: &Pod| pod.status.as_ref().unwrap().container_statuses[0].restart_count == restarts;
        hollow.until_pod("web", "the container is restarted", is_restarted).await;
    }
    let expected = format!("Back-off restarting failed container a in pod web_default({uid})");
    let is_recorded = |api: &FakeApi| {
        let events = api.list::<Event>();
        events.iter().any(|e| (e.reason.as_str(), e.r#type.as_str()) == ("BackOff", "Warning") && e.message == expected)
    };
    hollow.api.until("the wait is an event", is_recorded).await;
    hollow.stop().await;
}

#[tokio::test]
async fn a_runtime_that_hangs_makes_the_node_not_ready_until_it_answers_again() {
    let hollow = start().await;
    hollow.client.create(&pod("web", &["a"])).await.unwrap();
    let uid = hollow.until_ready("web").await.meta().uid.clone();
    let ready = |api: &FakeApi| {
        let conditions = api.get::<Node>("", "n1").unwrap().status.unwrap().conditions;
        conditions.into_iter().find(|condition| condition.r#type == "Ready").unwrap()
    };
    hollow.fake.hang(true);
    hollow.api.until("the node is not ready", |api| ready(api).status == "False").await;
    assert_eq!(ready(&hollow.api).message, "container runtime is down: the runtime's response took longer than 50ms");
    hollow.fake.hang(false);
    hollow.api.until("the node is ready again", |api| ready(api).status == "True").await;
    assert!(hollow.fake.state(&uid).containers[0].is_running());
    let reasons = |api: &FakeApi| api.list::<Event>().into_iter().map(|event| event.reason).collect::<Vec<_>>();
    hollow
        .api
        .until("both are events", |api| {
            ["NodeNotReady", "NodeReady"].iter().all(|reason| reasons(api).iter().any(|events| events == reason))
        })
        .await;
    hollow.stop().await;
}

#[tokio::test]
async fn relisting_makes_up_for_lost_events() {
    let hollow = start().await;
    hollow.client.create(&pod("web", &["a"])).await.unwrap();
    let uid = hollow.until_ready("web").await.meta().uid.clone();
    hollow.fake.drop_events();
    assert!(hollow.fake.exit(&uid, "a", 0));
    hollow
        .until_pod("web", "the container is restarted", |pod| {
            pod.status.as_ref().unwrap().container_statuses[0].restart_count == 1
        })
        .await;
    hollow.stop().await;
}

#[tokio::test]
async fn a_pod_with_a_missing_image_reports_image_pull_back_off() {
    let hollow = start().await;
    hollow.fake.remove_image("img:1");
    hollow.client.create(&pod("web", &["a"])).await.unwrap();
    let reason = |pod: &Pod| {
        let status = pod.status.clone().unwrap_or_default();
        let waiting = status.container_statuses.first().and_then(|c| c.state.clone()?.waiting);
        waiting.map(|waiting| waiting.reason).unwrap_or_default()
    };
    hollow.until_pod("web", "the pull error is reported", |pod| reason(pod) == "ErrImagePull").await;
    hollow.until_pod("web", "the back-off is reported", |pod| reason(pod) == "ImagePullBackOff").await;
    for message in ["Error: ErrImagePull", "Error: ImagePullBackOff"] {
        let is_recorded =
            |api: &FakeApi| api.list::<Event>().iter().any(|e| e.reason == "Failed" && e.message == message);
        hollow.api.until(message, is_recorded).await;
    }
    hollow.fake.add_image("img:1");
    hollow.until_ready("web").await;
    hollow.stop().await;
}

#[tokio::test]
async fn pods_with_names_that_are_paths_are_rejected_even_if_they_already_run() {
    let hollow = start().await;
    let add_volume = |pod: &mut Pod| {
        pod.spec.as_mut().unwrap().volumes.push(Volume { name: "/PVC name/../marker".into(), ..Default::default() });
    };
    hollow.client.create(&pod("running", &["a"])).await.unwrap();
    hollow.until_ready("running").await;
    let (client, api, fake) = hollow.stop().await;
    api.edit::<Pod>("default", "running", add_volume);
    let hollow = run(client, api, fake, |_| ());

    let mut with_volume = pod("volume", &["a"]);
    add_volume(&mut with_volume);
    for new in [with_volume, pod("container", &["../a"])] {
        hollow.client.create(&new).await.unwrap();
    }
    for name in ["running", "volume", "container"] {
        let failed = hollow.until_pod(name, "it has failed", |pod| objects::pod::status(pod).phase == "Failed").await;
        assert_eq!(objects::pod::status(&failed).reason, "InvalidName");
        let is_stopped =
            || !hollow.fake.state(&failed.meta().uid).containers.iter().any(|container| container.is_running());
        eventually("no container runs", async || is_stopped()).await;
    }
    hollow.stop().await;
}

/// The deletion waited for the image pull.
#[tokio::test]
async fn a_pod_can_be_deleted_during_an_image_pull() {
    let hollow = start().await;
    hollow.fake.stall_pull("img:1");
    hollow.client.create(&pod("web", &["a"])).await.unwrap();
    hollow.until_pod("web", "its sandbox is there", |pod| condition(pod, "PodReadyToStartContainers") == "True").await;
    hollow.client.delete::<Pod>("default", "web", DeleteOptions::default()).await.unwrap();
    hollow.api.until("the pod is gone", |api| api.get::<Pod>("default", "web").is_none()).await;
    hollow.stop().await;
}

#[tokio::test]
async fn no_more_images_are_pulled_at_once_than_allowed() {
    let hollow = start_with(|options| options.images.pulls_max = 2).await;
    hollow.fake.stall_pull("stalled:1");
    let pulling = |name: &str, image: &str| {
        let mut pod = pod(name, &["a"]);
        let container = &mut pod.spec.as_mut().unwrap().containers[0];
        (container.image, container.image_pull_policy) = (image.into(), "Always".into());
        pod
    };
    let has_sandbox = |pod: &Pod| condition(pod, "PodReadyToStartContainers") == "True";
    hollow.client.create(&pulling("first", "stalled:1")).await.unwrap();
    hollow.until_pod("first", "its pull has begun", has_sandbox).await;
    hollow.client.create(&pulling("beside", "img:1")).await.unwrap();
    hollow.until_ready("beside").await;

    hollow.client.create(&pulling("second", "stalled:1")).await.unwrap();
    hollow.until_pod("second", "its pull has begun", has_sandbox).await;
    hollow.client.create(&pulling("third", "img:1")).await.unwrap();
    let uid = hollow.until_pod("third", "it wants to pull", has_sandbox).await.meta().uid.clone();
    // A later pod that needs no pull overtakes it.
    hollow.client.create(&pod("present", &["a"])).await.unwrap();
    hollow.until_ready("present").await;
    assert!(hollow.fake.state(&uid).containers.is_empty());

    hollow.client.delete::<Pod>("default", "first", DeleteOptions::default()).await.unwrap();
    hollow.until_ready("third").await;
    hollow.stop().await;
}

/// The time of the kill overflowed, the worker panicked, and the pod was never removed.
#[tokio::test]
async fn a_pod_with_an_overflowing_grace_period_can_be_deleted() {
    let hollow = start().await;
    let mut patient = pod("web", &["a"]);
    patient.spec.as_mut().unwrap().termination_grace_period_seconds = Some(1_000_000_000_000);
    hollow.client.create(&patient).await.unwrap();
    hollow.until_ready("web").await;
    hollow.client.delete::<Pod>("default", "web", DeleteOptions::default()).await.unwrap();
    hollow.api.until("the pod is gone", |api| api.get::<Pod>("default", "web").is_none()).await;
    hollow.stop().await;
}

/// The pod's containers stayed until the kubelet was restarted.
#[tokio::test]
async fn a_worker_that_panics_is_replaced() {
    let hollow = start().await;
    hollow.client.create(&pod("web", &["a"])).await.unwrap();
    let uid = hollow.until_ready("web").await.meta().uid.clone();
    hollow.fake.panic_once();
    assert!(hollow.fake.exit(&uid, "a", 3));
    let is_restarted = |pod: &Pod| pod.status.as_ref().unwrap().container_statuses[0].restart_count == 1;
    hollow.until_pod("web", "the container is restarted", is_restarted).await;
    // Also if no further change of the pod wakes a worker.
    hollow.fake.panic_once();
    assert!(hollow.api.remove::<Pod>("default", "web"));
    eventually("nothing of it is left", async || hollow.fake.state(&uid).is_empty()).await;
    assert!(api_client::panics::counts()["pod-worker"] >= 1);
    hollow.stop().await;
}

fn has_failed_sync(api: &FakeApi) -> bool {
    api.list::<Event>().iter().any(|event| event.reason == "FailedSync")
}

#[tokio::test]
async fn new_pod_has_an_event_while_the_runtime_is_down() {
    let hollow = start().await;
    hollow.client.create(&pod("first", &["a"])).await.unwrap();
    hollow.until_ready("first").await;
    hollow.fake.set_down(true);
    hollow.client.create(&pod("second", &["a"])).await.unwrap();
    hollow.api.until("the blocked start has an event", has_failed_sync).await;
    hollow.fake.set_down(false);
    hollow.until_ready("second").await;
    hollow.stop().await;
}

#[tokio::test]
async fn an_action_that_panics_is_counted_and_retried_while_other_pods_start() {
    let hollow = start().await;
    hollow.fake.panic_at_creation("unlucky", true);
    hollow.client.create(&pod("first", &["unlucky"])).await.unwrap();
    let panics = || api_client::panics::counts().get("pod-action").copied().unwrap_or(0);
    eventually("it has panicked twice", async || panics() >= 2).await;
    hollow.api.until("the blocked start has an event", has_failed_sync).await;
    hollow.client.create(&pod("second", &["a"])).await.unwrap();
    hollow.until_ready("second").await;
    hollow.fake.panic_at_creation("unlucky", false);
    hollow.until_ready("first").await;
    hollow.stop().await;
}

#[tokio::test]
async fn a_lost_sandbox_is_replaced_with_all_its_containers() {
    let hollow = start().await;
    hollow.client.create(&pod("web", &["a"])).await.unwrap();
    let uid = hollow.until_ready("web").await.meta().uid.clone();
    hollow.fake.stop_sandbox(&uid);
    hollow
        .until_pod("web", "the pod runs in a new sandbox", |pod| {
            let status = &pod.status.as_ref().unwrap().container_statuses[0];
            status.restart_count == 1 && status.ready
        })
        .await;
    assert_eq!(hollow.fake.state(&uid).live_sandbox().unwrap().attempt, 1);
    hollow.stop().await;
}

#[tokio::test]
async fn a_restarted_kubelet_touches_no_container_and_removes_orphans() {
    let hollow = start().await;
    for name in ["stays", "goes"] {
        hollow.client.create(&pod(name, &["a"])).await.unwrap();
    }
    let stays = hollow.until_ready("stays").await;
    let goes = hollow.until_ready("goes").await;
    let (client, api, fake) = hollow.stop().await;
    let before = fake.state(&stays.meta().uid);
    assert!(api.remove::<Pod>("default", "goes"));

    let hollow = run(client, api, fake, |_| ());
    let gone = goes.meta().uid.clone();
    eventually("the orphan is removed", async || hollow.fake.state(&gone).is_empty()).await;
    assert_eq!(hollow.fake.state(&stays.meta().uid), before);
    // The running pod's address is still allocated.
    hollow.client.create(&pod("later", &["a"])).await.unwrap();
    let later = hollow.until_ready("later").await.status.unwrap();
    assert_ne!(later.pod_ip, stays.status.unwrap().pod_ip);
    hollow.stop().await;
}

#[tokio::test]
async fn a_hanging_container_blocks_neither_other_pods_nor_the_node() {
    let hollow = start().await;
    hollow.fake.ignore_stop_signal("deaf");
    let mut slow = pod("slow", &["deaf"]);
    slow.spec.as_mut().unwrap().termination_grace_period_seconds = Some(3600);
    hollow.client.create(&slow).await.unwrap();
    hollow.until_ready("slow").await;
    hollow.client.delete::<Pod>("default", "slow", DeleteOptions::default()).await.unwrap();
    hollow.client.create(&pod("web", &["a"])).await.unwrap();
    hollow.until_ready("web").await;
    let node: Node = hollow.api.get("", "n1").unwrap();
    let conditions = node.status.unwrap().conditions;
    assert!(conditions.iter().any(|condition| condition.r#type == "Ready" && condition.status == "True"));
    // A forced deletion does not wait for the grace period.
    let now = DeleteOptions { grace_period_seconds: Some(0), ..Default::default() };
    let uid = hollow.api.get::<Pod>("default", "slow").unwrap().meta().uid.clone();
    hollow.client.delete::<Pod>("default", "slow", now).await.unwrap();
    let runs = || hollow.fake.state(&uid).containers.iter().any(|container| container.is_running());
    eventually("the deaf container is killed", async || !runs()).await;
    hollow.stop().await;
}

/// The kubelet and the node controller overwrote each other's Ready condition 1,450 times a second.
#[tokio::test]
async fn no_status_or_action_while_the_runtime_is_down() {
    let hollow = start().await;
    hollow.client.create(&pod("web", &["a"])).await.unwrap();
    let uid = hollow.until_ready("web").await.meta().uid.clone();
    let inspect_count = hollow.fake.inspect_count();
    hollow.fake.set_down(true);
    assert!(hollow.fake.exit(&uid, "a", 0));
    eventually("the runtime was asked in vain", async || hollow.fake.inspect_count() > inspect_count).await;
    hollow.api.edit::<Pod>("default", "web", |pod| {
        let conditions = &mut pod.status.as_mut().unwrap().conditions;
        conditions
            .iter_mut()
            .filter(|condition| condition.r#type == "Ready")
            .for_each(|ready| ready.status = "False".into());
    });
    let edited = hollow.api.get::<Pod>("default", "web").unwrap();
    hollow.client.delete::<Pod>("default", "web", DeleteOptions::default()).await.unwrap();
    let deleted = hollow.api.get::<Pod>("default", "web").unwrap();
    let inspect_count = hollow.fake.inspect_count();
    eventually("the runtime is asked again", async || hollow.fake.inspect_count() >= inspect_count + 2).await;
    let now = hollow.api.get::<Pod>("default", "web").unwrap();
    assert_eq!(condition(&edited, "Ready"), "False");
    assert_eq!(now.meta().resource_version, deleted.meta().resource_version);
    assert_eq!(hollow.fake.stop_count(), 0);
    // The deletion continues when the runtime is back.
    hollow.fake.set_down(false);
    hollow.api.until("the pod is gone", |api| api.get::<Pod>("default", "web").is_none()).await;
    hollow.stop().await;
}

#[tokio::test]
async fn a_hollow_node_keeps_nothing_free_for_eviction_thresholds() {
    let hollow = start().await;
    let status = hollow.api.get::<Node>("", "n1").unwrap().status.unwrap();
    assert_eq!(status.allocatable["ephemeral-storage"].value(), status.capacity["ephemeral-storage"].value());
    hollow.stop().await;
}

#[tokio::test]
async fn log_lines_of_a_worker_and_of_its_tasks_name_their_pod() {
    let log = tempfile::NamedTempFile::new().unwrap();
    tracing_subscriber::fmt()
        .with_env_filter("warn,kubelet::executor=info")
        .with_ansi(false)
        .with_writer(log.reopen().unwrap())
        .init();
    let hollow = start().await;
    hollow.fake.fail_to_stop("stuck");
    for (name, message) in [("stuck", "cannot stop or remove one of the pod's containers"), ("removed", "pod removed")]
    {
        hollow.client.create(&pod(name, &[name])).await.unwrap();
        let span = format!("pod{{name=default/{name} uid={}}}", hollow.until_ready(name).await.meta().uid);
        hollow.client.delete::<Pod>("default", name, DeleteOptions::default()).await.unwrap();
        let names_pod_once = |line: &str| line.contains(&span) && line.matches("default/").count() == 1;
        let is_wanted = |line: &str| line.contains(message) && names_pod_once(line);
        eventually(message, async || std::fs::read_to_string(log.path()).unwrap().lines().any(is_wanted)).await;
    }
    hollow.stop().await;
}

/// Each attempt followed the previous one at once, with a line in the log.
#[tokio::test]
async fn stopping_a_container_is_retried_with_back_off() {
    let hollow = start().await;
    hollow.fake.fail_to_stop("a");
    hollow.client.create(&pod("web", &["a"])).await.unwrap();
    hollow.until_ready("web").await;
    let start = std::time::Instant::now();
    hollow.client.delete::<Pod>("default", "web", DeleteOptions::default()).await.unwrap();
    eventually("it is asked four times", async || hollow.fake.stop_count() >= 4).await;
    // The back-off between the attempts is 20, 40 and 40 ms.
    assert!(start.elapsed() >= Duration::from_millis(100), "{:?}", start.elapsed());
    hollow.stop().await;
}

/// The fake runtime went on running the sandbox, and the worker stopping it: a core's worth of both.
#[tokio::test]
async fn a_finished_pod_is_left_in_peace() {
    let hollow = start().await;
    let mut job = pod("job", &["a"]);
    let spec = job.spec.as_mut().unwrap();
    (spec.restart_policy, spec.containers[0].command) = ("Never".into(), vec!["true".into()]);
    let uid = hollow.client.create(&job).await.unwrap().meta().uid.clone();
    let is_done = |pod: &Pod| pod.status.as_ref().is_some_and(|status| status.phase == "Succeeded");
    hollow.until_pod("job", "it succeeds", is_done).await;
    eventually("its sandbox is stopped", async || {
        hollow.fake.state(&uid).sandboxes.iter().all(|sandbox| !sandbox.running)
    })
    .await;
    hollow.client.create(&pod("web", &["a"])).await.unwrap();
    hollow.until_ready("web").await;
    assert_eq!(hollow.fake.stop_count(), 1);
    hollow.stop().await;
}

/// Two pods that name their node themselves cannot share a port of it.
#[tokio::test]
async fn a_pod_whose_host_port_is_taken_fails_with_the_reason() {
    let hollow = start().await;
    let with_port = |name: &str| {
        let mut pod = pod(name, &["a"]);
        let port = ContainerPort { container_port: 80, host_port: 80, ..Default::default() };
        pod.spec.as_mut().unwrap().containers[0].ports = vec![port];
        pod
    };
    hollow.client.create(&with_port("first")).await.unwrap();
    hollow.until_ready("first").await;
    hollow.client.create(&with_port("second")).await.unwrap();
    let is_refused = |pod: &Pod| pod.status.as_ref().is_some_and(|status| status.reason == "NodePorts");
    assert_eq!(hollow.until_pod("second", "it is refused", is_refused).await.status.unwrap().phase, "Failed");
    hollow.stop().await;
}

#[tokio::test]
async fn resources_change_in_place_as_far_as_the_node_has_room() {
    let hollow = start().await;
    let requests = |cpu: &str| {
        let requests = [("cpu".to_owned(), Quantity { string: cpu.to_owned() })].into();
        Some(ResourceRequirements { requests, ..Default::default() })
    };
    let mut web = pod("web", &["a"]);
    web.spec.as_mut().unwrap().containers[0].resources = requests("100m");
    hollow.client.create(&web).await.unwrap();
    let uid = hollow.until_ready("web").await.meta().uid.clone();
    let resize = |cpu: &str| {
        hollow
            .api
            .edit::<Pod>("default", "web", |pod| pod.spec.as_mut().unwrap().containers[0].resources = requests(cpu));
    };
    let actual = |pod: &Pod| {
        let status = &pod.status.as_ref().unwrap().container_statuses[0];
        let resources = status.resources.clone().unwrap();
        (
            status.allocated_resources["cpu"].string.clone(),
            resources.requests["cpu"].string.clone(),
            status.restart_count,
        )
    };
    resize("200m");
    let has_it = |pod: &Pod| actual(pod) == ("200m".into(), "200m".into(), 0);
    hollow.until_pod("web", "it has the new resources", has_it).await;
    assert_eq!(hollow.fake.state(&uid).containers[0].resources.unwrap().cpu_shares, 204);

    resize("100000");
    let waits = |pod: &Pod| condition(pod, "PodResizePending") == "True" && has_it(pod);
    let waiting = hollow.until_pod("web", "it waits for room", waits).await;
    let conditions = waiting.status.unwrap().conditions;
    let pending = conditions.iter().find(|condition| condition.r#type == "PodResizePending").unwrap();
    assert_eq!(pending.reason, "Infeasible");
    assert!(pending.message.starts_with("Node didn't have enough resource: cpu"), "{}", pending.message);
    resize("300m");
    let is_done = |pod: &Pod| condition(pod, "PodResizePending").is_empty() && actual(pod).1 == "300m";
    hollow.until_pod("web", "a smaller wish is granted", is_done).await;
    hollow.stop().await;
}

#[tokio::test]
async fn an_ephemeral_container_joins_a_running_pod() {
    let hollow = start().await;
    hollow.client.create(&pod("web", &["a"])).await.unwrap();
    hollow.until_ready("web").await;
    let common = EphemeralContainerCommon { name: "debug".into(), image: "img:1".into(), ..Default::default() };
    let debugger = EphemeralContainer { ephemeral_container_common: Some(common), target_container_name: "a".into() };
    hollow.api.edit::<Pod>("default", "web", |pod| {
        pod.spec.as_mut().unwrap().ephemeral_containers = vec![debugger.clone()];
    });
    let state = |pod: &Pod| pod.status.clone()?.ephemeral_container_statuses.first()?.state.clone();
    let is_running = |pod: &Pod| state(pod).is_some_and(|state| state.running.is_some());
    let uid = hollow.until_pod("web", "the debugger runs", is_running).await.meta().uid.clone();
    assert!(hollow.fake.exit(&uid, "debug", 0));
    let has_ended = |pod: &Pod| state(pod).is_some_and(|state| state.terminated.is_some());
    let web = hollow.until_pod("web", "the debugger has ended", has_ended).await;
    assert_eq!(condition(&web, "Ready"), "True");
    assert_eq!(hollow.fake.state(&uid).attempts("debug").count(), 1, "it does not start again");
    hollow.stop().await;
}

/// Both attempts needed the same port, so the newer one kept crashing.
#[tokio::test]
async fn a_restarted_old_attempt_is_stopped() {
    let hollow = start().await;
    hollow.client.create(&pod("web", &["a"])).await.unwrap();
    let uid = hollow.until_ready("web").await.meta().uid.clone();
    let first = hollow.fake.state(&uid).containers[0].id.clone();
    assert!(hollow.fake.exit(&uid, "a", 0));
    let is_restarted = |pod: &Pod| pod.status.as_ref().unwrap().container_statuses[0].restart_count == 1;
    hollow.until_pod("web", "the container is restarted", is_restarted).await;
    hollow.fake.restart_container(&uid, &first);
    let running = || hollow.fake.state(&uid).containers.into_iter().filter(|container| container.is_running());
    eventually("only the newest runs", async || running().map(|container| container.attempt).eq([1])).await;
    hollow.stop().await;
}

/// The manifest of a static pod that was written a minute ago.
fn write_manifest(folder: &std::path::Path, image: &str) {
    let path = folder.join("web.yaml");
    let containers = format!("[{{name: a, image: '{image}'}}]");
    let text = format!(
        "apiVersion: v1\nkind: Pod\nmetadata: {{name: web}}\nspec: {{terminationGracePeriodSeconds: 1, containers: {containers}}}\n"
    );
    std::fs::write(&path, text).unwrap();
    let changed = std::time::SystemTime::now() - Duration::from_secs(60);
    std::fs::File::options().write(true).open(path).unwrap().set_modified(changed).unwrap();
}

#[tokio::test]
async fn a_static_pod_runs_without_the_api_and_is_shown_there() {
    let (client, api) = FakeApi::start().await;
    let folder = tempfile::tempdir().unwrap();
    let manifests = folder.path().join("manifests");
    std::fs::create_dir(&manifests).unwrap();
    write_manifest(&manifests, "web:1");
    let with_manifests = |fake: &Fake| Options {
        manifests: Some(manifests.clone()),
        root_dir: folder.path().into(),
        api_wait: Duration::from_millis(50),
        ..options(fake)
    };
    let start = |client: &api_client::Client, fake: &Fake| {
        let shutdown = Shutdown::new();
        (tokio::spawn(kubelet::run(with_manifests(fake), client.clone(), shutdown.clone())), shutdown)
    };
    let fake = Fake::new();
    let (task, shutdown) = start(&client, &fake);
    api.until("the node is registered", |api| api.get::<Node>("", "n1").is_some()).await;
    api.edit::<Node>("", "n1", |node| node.spec.get_or_insert_default().pod_cidr = "10.244.7.0/24".into());

    let is_ready = |pod: Pod, image: &str| {
        condition(&pod, "Ready") == "True" && pod.spec.is_some_and(|spec| spec.containers[0].image == image)
    };
    let mirror = |api: &FakeApi| api.get::<Pod>("default", "web-n1");
    api.until("its mirror is ready", |api| mirror(api).is_some_and(|pod| is_ready(pod, "web:1"))).await;
    let shown = mirror(&api).unwrap();
    let uid = shown.meta().annotations["kubernetes.io/config.mirror"].clone();
    assert_eq!(shown.meta().owner_references[0].kind, "Node");
    assert_eq!(fake.state(&uid).containers.len(), 1);

    // Deleting the mirror does not end the pod.
    client.delete::<Pod>("default", "web-n1", DeleteOptions::default()).await.unwrap();
    let is_new = |pod: Pod| pod.meta().uid != shown.meta().uid && is_ready(pod, "web:1");
    api.until("there is another mirror", |api| mirror(api).is_some_and(is_new)).await;
    let before = fake.state(&uid);

    // A restarted kubelet finds no API server. The manifest has changed meanwhile.
    shutdown.trigger();
    task.await.unwrap().unwrap();
    write_manifest(&manifests, "web:2");
    let nobody = connect(&folder.path().join("no-server"));
    let (task, shutdown) = start(&api_client::Client::from_channel(nobody), &fake);
    eventually("the earlier pod has ended", async || fake.state(&uid).is_empty()).await;
    assert!(before.containers[0].is_running());
    shutdown.trigger();
    task.await.unwrap().unwrap();

    let (task, shutdown) = start(&client, &fake);
    api.until("the mirror shows the new pod", |api| mirror(api).is_some_and(|pod| is_ready(pod, "web:2"))).await;
    std::fs::remove_file(manifests.join("web.yaml")).unwrap();
    api.until("the mirror is gone", |api| mirror(api).is_none()).await;
    shutdown.trigger();
    task.await.unwrap().unwrap();
}

#[tokio::test]
async fn the_pod_resources_socket_tells_which_container_has_which_device() {
    use device_plugin::{NullPlugin, RESOURCE, devices};
    use plugin_api::{
        v1::{
            AllocatableResourcesRequest, ContainerDevices, ContainerResources, GetPodResourcesRequest,
            ListPodResourcesRequest, NumaNode, PodResources, TopologyInfo,
            pod_resources_lister_client::PodResourcesListerClient,
        },
        v1beta1,
    };

    let folder = tempfile::tempdir().unwrap();
    let root = folder.path();
    let hollow = start_with(|options| {
        options.root_dir = root.join("kubelet");
        options.plugin_root = Some(root.to_owned());
    })
    .await;
    let mut offered = devices(&["a", "b"]);
    offered[1].topology = Some(v1beta1::TopologyInfo { nodes: vec![v1beta1::NumaNode { id: 1 }] });
    let (_list, listed) = tokio::sync::watch::channel(offered);
    let (started, _starts) = tokio::sync::mpsc::unbounded_channel();
    let _plugin = NullPlugin { devices: listed, started }.start(&root.join("device-plugins")).await;
    let has_devices = |node: Node| node.status.unwrap_or_default().allocatable.contains_key(RESOURCE);
    hollow.api.until("the node has devices", |api| api.get::<Node>("", "n1").is_some_and(has_devices)).await;
    let mut web = pod("web", &["main"]);
    let resources = web.spec.as_mut().unwrap().containers[0].resources.get_or_insert_default();
    resources.limits.insert(RESOURCE.into(), Quantity { string: "1".into() });
    hollow.client.create(&web).await.unwrap();
    hollow.until_ready("web").await;

    let socket = root.join("pod-resources/kubelet.sock");
    let mut lister = PodResourcesListerClient::new(connect(&socket));
    let device = |id: &str, node: Option<i64>| ContainerDevices {
        resource_name: RESOURCE.into(),
        device_ids: vec![id.into()],
        topology: node.map(|id| TopologyInfo { nodes: vec![NumaNode { id }] }),
    };
    let all = lister.get_allocatable_resources(AllocatableResourcesRequest {}).await.unwrap().into_inner();
    assert_eq!(all.devices, [device("a", None), device("b", Some(1))]);
    let main = ContainerResources { name: "main".into(), devices: vec![device("b", Some(1))], ..Default::default() };
    let expected = PodResources { name: "web".into(), namespace: "default".into(), containers: vec![main] };
    let named = |name: &str| GetPodResourcesRequest { pod_name: name.into(), pod_namespace: "default".into() };
    assert_eq!(lister.get(named("web")).await.unwrap().into_inner().pod_resources.unwrap(), expected);
    assert_eq!(lister.list(ListPodResourcesRequest {}).await.unwrap().into_inner().pod_resources, [expected]);
    let missing = lister.get(named("db")).await.unwrap_err();
    assert_eq!((missing.code(), missing.message()), (tonic::Code::Unknown, "pod db in namespace default not found"));
    drop(lister);
    hollow.stop().await;
    assert!(!socket.exists());
}

#[tokio::test]
async fn a_node_that_leaves_nat_declines_to_relay() {
    use objects::label::{BEHIND_NAT, WIREGUARD_RELAY};
    let (client, api, fake) = start_with(|options| options.behind_nat = true).await.stop().await;
    let hollow = run(client, api, fake, |_| ());
    let labels = |api: &FakeApi| api.get::<Node>("", "n1").unwrap().meta().labels.clone();
    hollow.api.until("the node has left NAT", |api| !labels(api).contains_key(BEHIND_NAT)).await;
    assert_eq!(labels(&hollow.api)[WIREGUARD_RELAY], "false");
    hollow.stop().await;
}

#[tokio::test]
async fn active_deadline_interrupts_a_post_start_hook() {
    let hollow = start().await;
    let mut web = pod("web", &["a"]);
    let spec = web.spec.as_mut().unwrap();
    spec.active_deadline_seconds = Some(2);
    let hook = LifecycleHandler { sleep: Some(SleepAction { seconds: 3600 }), ..Default::default() };
    spec.containers[0].lifecycle.get_or_insert_default().post_start = Some(hook);
    hollow.client.create(&web).await.unwrap();
    hollow.until_pod("web", "the pod has failed", objects::pod::is_terminal).await;
    let is_stopped = |api: &FakeApi| {
        api.get::<Pod>("default", "web").is_some_and(|pod| condition(&pod, "PodReadyToStartContainers") == "False")
    };
    hollow.api.until("the sandbox is stopped", is_stopped).await;
    hollow.stop().await;
}

#[test]
fn lease_is_renewed_while_no_other_task_of_the_node_runs() {
    let master = tokio::runtime::Runtime::new().unwrap();
    // The tasks of this runtime, including its connection, run only during `block_on`.
    let node = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let (_, api) = master.block_on(FakeApi::start());
    let renewals = |api: &FakeApi| api.writes().iter().filter(|write| write.starts_with("update leases")).count();
    let hollow = node.block_on(async {
        let lease_client = kubelet::LeaseClient::new(|| Ok(api.client())).unwrap();
        let hollow = run(api.client(), api.clone(), Fake::new(), |options| options.lease_client = Some(lease_client));
        api.until("the lease is renewed", |api| renewals(api) > 0).await;
        hollow
    });
    let before = renewals(&api);
    master.block_on(api.until("renewals continue", |api| renewals(api) > before + 3));
    node.block_on(hollow.stop());
}

#[tokio::test]
async fn realistic_hollow_node_sends_the_watches_and_events_of_a_real_one() {
    let hollow = start_with(|options| options.has_realistic_load = true).await;
    hollow.client.create(&pod("web", &["a"])).await.unwrap();
    let reasons = |api: &FakeApi| {
        let events = api.list::<Event>().into_iter().filter(|event| event.meta().name.starts_with("web."));
        events.map(|event| event.reason).collect::<Vec<_>>().join(" ")
    };
    hollow.api.until("the Events are in order", |api| reasons(api).ends_with("Pulled Created Started")).await;
    assert!(hollow.api.watched_sets().iter().flat_map(|set| &set.target).any(|target| target.resource == "services"));
    hollow.stop().await;
}
