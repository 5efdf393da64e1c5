//! Scheduler and controllers in a whole cluster: their gRPC services, measured load, lost nodes, bursts, leader
//! election.

use std::{
    collections::{BTreeMap, HashSet},
    fs,
    path::Path,
    sync::Arc,
    time::{Duration, Instant},
};

use api_client::{Client, PatchKind, Selection, WatchRequest, WatchSet, target};
use forestay::{role::ProcessContext, up};
use forestay_config::{roles::Role, settings::Settings};
use forestay_pki::certificates::{Certificates, Holder};
use futures::StreamExt;
use process_runtime::{
    ports_and_paths::Directories,
    shutdown::Shutdown,
    tls::{ClientTls, channel},
};
use proto::{
    Kind,
    forestay::{
        api::v1::{View, watch_event},
        controllers::v1::{self as controllers, controllers_client::ControllersClient},
        scheduler::v1::{self as scheduler, scheduler_client::SchedulerClient},
    },
    k8s::{
        coordination::v1::Lease,
        core::v1::{
            Container, Event, Node, Pod, PodSpec, PodTemplateSpec, ReplicationController, ReplicationControllerSpec,
            ResourceQuota, ResourceQuotaSpec, Service, ServicePort, ServiceSpec, Toleration,
        },
        meta::v1::{DeleteOptions, ObjectMeta},
        resource::Quantity,
    },
};
use tests::{
    TIMEOUT,
    cluster::{Cluster, Process, admin_client, fake_node_settings, free_port, role_arguments},
    cluster_summary, eventually, poll,
};
use tonic::{Code, transport::Channel};

/// Timeout for many steps on a busy machine.
const LONG: Duration = Duration::from_secs(240);
/// Kubelets renew their lease every two seconds.
const SHORT_GRACE: &str = "--node-grace-seconds=8";

fn labels(name: &str) -> BTreeMap<String, String> {
    [("app".to_owned(), name.to_owned())].into()
}

fn spec() -> PodSpec {
    let container = Container { name: "web".into(), image: "web:1".into(), ..Container::default() };
    PodSpec { containers: vec![container], ..PodSpec::default() }
}

fn pod(name: &str) -> Pod {
    let metadata = ObjectMeta { name: name.into(), namespace: "default".into(), ..ObjectMeta::default() };
    Pod { metadata: Some(metadata), spec: Some(spec()), status: None }
}

/// A pod with a node selector.
fn pinned(name: &str, label: &str, value: &str) -> Pod {
    let mut pod = pod(name);
    pod.spec.as_mut().unwrap().node_selector = [(label.to_owned(), value.to_owned())].into();
    pod
}

fn controller(replicas: i32) -> ReplicationController {
    let metadata = ObjectMeta { labels: labels("web"), ..ObjectMeta::default() };
    let spec = ReplicationControllerSpec {
        replicas: Some(replicas),
        selector: labels("web"),
        template: Some(PodTemplateSpec { metadata: Some(metadata), spec: Some(spec()) }),
        ..ReplicationControllerSpec::default()
    };
    let metadata = ObjectMeta { name: "web".into(), namespace: "default".into(), ..ObjectMeta::default() };
    ReplicationController { metadata: Some(metadata), spec: Some(spec), status: None }
}

async fn resize(client: &Client, replicas: i32) {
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
}

async fn pods_of(client: &Client, selector: &str) -> Vec<Pod> {
    let selection = Selection { labels: selector.into(), ..Selection::default() };
    client.list::<Pod>("default", selection).await.unwrap().0
}

fn node_of(pod: &Pod) -> &str {
    &pod.spec.as_ref().unwrap().node_name
}

async fn node(client: &Client, name: &str) -> Option<Node> {
    client.get::<Node>("", name).await.ok()
}

async fn cordon(client: &Client, name: &str, unschedulable: bool) {
    let patch = format!(r#"{{"spec":{{"unschedulable":{unschedulable}}}}}"#);
    client.patch::<Node>("", name, "", PatchKind::Merge, patch.as_bytes()).await.unwrap();
}

/// "True", "False" or "Unknown"; empty if the node has no condition yet.
fn readiness(node: &Node) -> String {
    let conditions = node.status.as_ref().map(|status| status.conditions.as_slice()).unwrap_or_default();
    model::condition::find(conditions, "Ready").map(|ready| ready.status.clone()).unwrap_or_default()
}

async fn nodes_are_ready(client: &Client, names: &[&str]) {
    eventually("the nodes are ready", || async {
        for name in names {
            let node = node(client, name).await?;
            let is_tainted = node.spec.as_ref().is_some_and(|spec| !spec.taints.is_empty());
            if readiness(&node) != "True" || is_tainted {
                return None;
            }
        }
        Some(())
    })
    .await;
}

/// A connection to the gRPC service of a role, with this certificate.
fn channel_to(settings: &Settings, holder: &Holder, port: u16) -> Channel {
    let certificates = ProcessContext::new(settings.clone()).certificates();
    let identity = Some(certificates.identity(holder).unwrap());
    let tls = ClientTls { ca_pem: certificates.cluster_ca().unwrap(), identity };
    channel(&[format!("https://127.0.0.1:{port}")], &tls).unwrap()
}

fn scheduler_of(settings: &Settings, holder: &Holder) -> SchedulerClient<Channel> {
    SchedulerClient::new(channel_to(settings, holder, settings.ports.scheduler_port))
}

fn controllers_of(settings: &Settings, holder: &Holder) -> ControllersClient<Channel> {
    ControllersClient::new(channel_to(settings, holder, settings.ports.controllers_port))
}

fn about(name: &str) -> scheduler::ExplainRequest {
    scheduler::ExplainRequest { namespace: "default".into(), name: name.into() }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_scheduler_explains_and_simulates_over_grpc() {
    let cluster = Cluster::start(&["--hollow-nodes=2"]).await;
    let client = &cluster.client;
    nodes_are_ready(client, &["n1", "hollow-0", "hollow-1"]).await;
    client.create(&pinned("nowhere", "disk", "ssd")).await.unwrap();
    client.create(&pinned("placed", "kubernetes.io/hostname", "n1")).await.unwrap();
    let mut asked = scheduler_of(&cluster.settings, &Holder::Admin);

    let reason = "node(s) didn't match Pod's node affinity/selector";
    let unfit = format!("0/3 nodes are available: 3 {reason}.");
    let no_help = "0/3 nodes are available: 3 Preemption is not helpful for scheduling.";
    let waits = format!("{unfit} preemption: {no_help}");
    eventually("the pod's condition says why it waits", || async {
        let status = client.get::<Pod>("default", "nowhere").await.unwrap().status?;
        let scheduled = model::condition::find(&status.conditions, "PodScheduled")?;
        (scheduled.status == "False" && scheduled.message == waits).then_some(())
    })
    .await;
    let explained = asked.explain(about("nowhere")).await.unwrap().into_inner();
    assert_eq!((explained.node.as_str(), explained.message.as_str()), ("", waits.as_str()));
    assert!(explained.verdicts.iter().all(|verdict| verdict.reasons == [reason]), "{explained:?}");
    assert_eq!((explained.verdicts.len(), explained.last_attempt.len()), (3, 3));
    let refusal = scheduler::Refusal { plugin: "NodeAffinity".into(), reason: reason.into() };
    assert!(explained.last_attempt.iter().all(|node| node.refusals == [refusal.clone()]), "{explained:?}");

    eventually("the other is bound", || async {
        let explained = asked.clone().explain(about("placed")).await.ok()?.into_inner();
        (explained.message == "bound to n1" && explained.node == "n1").then_some(())
    })
    .await;
    assert_eq!(asked.explain(about("nobody")).await.unwrap_err().code(), Code::NotFound);

    let simulate = |pod: Pod, copies| scheduler::SimulateRequest { pod: Some(pod), copies };
    let hollow = simulate(pinned("many", "forestay.dev/hollow", "true"), 20);
    let simulated = asked.simulate(hollow).await.unwrap().into_inner();
    let placed: BTreeMap<_, _> = simulated.placements.iter().map(|it| (it.node.as_str(), it.copies)).collect();
    assert_eq!((placed.values().sum::<u32>(), simulated.message.as_str()), (20, ""));
    assert!(
        placed.len() == 2 && placed.iter().all(|(node, copies)| node.starts_with("hollow-") && *copies > 5),
        "{placed:?}"
    );
    let simulated = asked.simulate(simulate(pinned("none", "disk", "ssd"), 1)).await.unwrap().into_inner();
    assert_eq!((simulated.placements.len(), simulated.message), (0, unfit));
    assert!(client.get::<Pod>("default", "many").await.unwrap_err().is_not_found(), "a simulation changes nothing");

    let mut by_node = scheduler_of(&cluster.settings, &Holder::Node("n1".into()));
    assert_eq!(by_node.explain(about("placed")).await.unwrap_err().code(), Code::PermissionDenied);
    cluster.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_controllers_explain_their_plans_over_grpc() {
    let cluster = Cluster::start(&[]).await;
    let client = &cluster.client;
    let hard = [("pods".to_owned(), Quantity { string: "1".into() })].into();
    let metadata = ObjectMeta { name: "one".into(), namespace: "default".into(), ..ObjectMeta::default() };
    let spec = ResourceQuotaSpec { hard, ..ResourceQuotaSpec::default() };
    let quota = ResourceQuota { metadata: Some(metadata), spec: Some(spec), status: None };
    client.create(&quota).await.unwrap();
    client.create(&controller(3)).await.unwrap();

    let asked = controllers_of(&cluster.settings, &Holder::Admin);
    let request = |controller: &str, namespace: &str, name: &str| controllers::ExplainRequest {
        controller: controller.into(),
        namespace: namespace.into(),
        name: name.into(),
    };
    let explained = eventually("the quota's refusal is told", || async {
        let asked = asked.clone().explain(request("replicationcontroller", "default", "web")).await;
        let explained = asked.ok()?.into_inner();
        // The error is recorded before the cache has the first pod.
        let creations = explained.plan.iter().filter(|step| *step == "create pod/web-*").count();
        (explained.error.contains("exceeded quota") && creations == 2).then_some(explained)
    })
    .await;
    assert!(explained.snapshot.contains("ReplicationController"), "{}", explained.snapshot);

    nodes_are_ready(client, &["n1"]).await;
    let silence = asked.clone().explain(request("node", "", "n1")).await.unwrap().into_inner();
    assert!(!silence.next_wake.is_empty(), "the node controller waits for the lease to run out: {silence:?}");

    let unknown = asked.clone().explain(request("nobody", "", "")).await.unwrap_err();
    assert_eq!(unknown.code(), Code::InvalidArgument);
    assert!(unknown.message().contains("replicationcontroller"), "{unknown:?}");
    let mut by_node = controllers_of(&cluster.settings, &Holder::Node("n1".into()));
    let refused = by_node.explain(request("node", "", "n1")).await.unwrap_err();
    assert_eq!(refused.code(), Code::PermissionDenied);
    cluster.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_controller_writes_as_its_own_account() {
    let folder = tempfile::tempdir().unwrap();
    let log = folder.path().join("audit.log");
    let cluster = Cluster::start(&[&format!("--audit-log-path={}", log.display())]).await;
    let client = &cluster.client;
    client.create(&controller(1)).await.unwrap();
    let ports = vec![ServicePort { port: 80, ..ServicePort::default() }];
    let spec = ServiceSpec { selector: labels("web"), ports, ..ServiceSpec::default() };
    client.create(&Service { metadata: pod("web").metadata, spec: Some(spec), status: None }).await.unwrap();
    eventually("there is a pod", || async { pods_of(client, "app=web").await.pop() }).await;
    let background = DeleteOptions { propagation_policy: Some("Background".into()), ..DeleteOptions::default() };
    client.delete::<ReplicationController>("default", "web", background).await.unwrap();

    let writes = || {
        let lines = fs::read_to_string(&log).unwrap_or_default();
        let events = lines.lines().filter_map(|line| serde_json::from_str::<serde_json::Value>(line).ok());
        let events = events.filter(|event| event["user"]["username"] == "system:kube-controller-manager");
        let write = |event: serde_json::Value| {
            assert_ne!(event["responseStatus"]["code"], 403, "{event}");
            assert_eq!(event["sourceIPs"], serde_json::json!(["127.0.0.1"]), "{event}");
            let account = event["impersonatedUser"]["username"].as_str().unwrap_or("itself");
            let (verb, resource) = (event["verb"].as_str()?, event["objectRef"]["resource"].as_str()?);
            let account = account.trim_start_matches("system:serviceaccount:kube-system:");
            (!matches!(verb, "get" | "list" | "watch")).then(|| format!("{account} {verb} {resource}"))
        };
        events.filter_map(write).collect::<HashSet<String>>()
    };
    let expected = [
        "endpointslice-controller create endpoints",
        "generic-garbage-collector delete pods",
        "node-controller update nodes",
        "replication-controller create events",
        "replication-controller create pods",
        "service-account-controller create configmaps",
    ];
    let written = eventually("the audit log has the controllers' writes", || async {
        Some(writes()).filter(|written| expected.iter().all(|write| written.contains(*write)))
    })
    .await;
    assert!(written.iter().all(|write| !write.starts_with("itself") || write.ends_with(" leases")), "{written:?}");

    // Without this note API servers would take the leader for an older one, and give it the rights of all controllers.
    let lease = client.get::<Lease>("kube-system", "kube-controller-manager").await.unwrap();
    let renewed = lease.spec.as_ref().unwrap().renew_time.unwrap().seconds;
    assert!(lease.meta().annotations["forestay.dev/renewed-by"].ends_with(&format!("@{renewed}")), "{lease:?}");
    cluster.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_load_balancers_address_passes_from_a_deleted_service_to_the_next_one() {
    let cluster = Cluster::start(&["--load-balancer-addresses=192.0.2.7"]).await;
    let client = &cluster.client;
    let balanced = |name: &str, class: Option<&str>| Service {
        metadata: Some(ObjectMeta { name: name.into(), namespace: "default".into(), ..ObjectMeta::default() }),
        spec: Some(ServiceSpec {
            r#type: "LoadBalancer".into(),
            load_balancer_class: class.map(str::to_owned),
            ports: vec![ServicePort { port: 80, ..ServicePort::default() }],
            ..ServiceSpec::default()
        }),
        status: None,
    };
    let external_ip = async |name: &str| {
        let service = client.get::<Service>("default", name).await.unwrap();
        model::load_balancer::addresses(&service).next().map(|address| address.to_string())
    };
    client.create(&balanced("cloud", Some("example.com/cloud"))).await.unwrap();
    client.create(&balanced("first", None)).await.unwrap();
    assert_eq!(eventually("the first has an address", || external_ip("first")).await, "192.0.2.7");
    client.create(&balanced("second", None)).await.unwrap();
    eventually("an event says why the second has none", || async {
        let (events, _) = client.list::<Event>("default", Selection::default()).await.unwrap();
        let of_second = |event: &&Event| event.involved_object.as_ref().is_some_and(|it| it.name == "second");
        events.iter().filter(of_second).any(|event| event.message.contains("--load-balancer-addresses")).then_some(())
    })
    .await;
    client.delete::<Service>("default", "first", Default::default()).await.unwrap();
    assert_eq!(eventually("the second has the address", || external_ip("second")).await, "192.0.2.7");
    assert_eq!(external_ip("cloud").await, None, "its class is another load balancer's");
    cluster.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn at_equal_requests_a_node_measured_as_busy_gets_fewer_pods() {
    let cluster = Cluster::start(&["--hollow-nodes=2"]).await;
    let client = &cluster.client;
    nodes_are_ready(client, &["hollow-0", "hollow-1"]).await;
    // What the kubelet of a real node writes when it renews its lease; hollow ones measure nothing.
    for (name, measured) in [("hollow-0", "cpu=57000m,memory=240000000000"), ("hollow-1", "cpu=500m,memory=1000000000")]
    {
        eventually("the measurement is written", || async {
            let mut lease = client.get::<Lease>("kube-node-lease", name).await.ok()?;
            lease.meta_mut().annotations.insert("forestay.dev/measured-use".to_owned(), measured.to_owned());
            client.update(&lease).await.ok()
        })
        .await;
    }
    let asking = |name: &str| {
        let mut pod = pinned(name, "forestay.dev/hollow", "true");
        pod.meta_mut().labels = labels("load");
        pod
    };
    let asked = scheduler_of(&cluster.settings, &Holder::Admin);
    eventually("the scheduler has seen it", || async {
        let request = scheduler::SimulateRequest { pod: Some(asking("asked")), copies: 20 };
        let simulated = asked.clone().simulate(request).await.ok()?.into_inner();
        let on = |name: &str| simulated.placements.iter().find(|it| it.node == name).map_or(0, |it| it.copies);
        (on("hollow-0") < on("hollow-1")).then_some(())
    })
    .await;
    for at in 0..20 {
        client.create(&asking(&format!("p{at}"))).await.unwrap();
    }
    let pods = eventually("all are bound", || async {
        let pods = pods_of(client, "app=load").await;
        pods.iter().all(|pod| !node_of(pod).is_empty()).then_some(pods)
    })
    .await;
    let busy = pods.iter().filter(|pod| node_of(pod) == "hollow-0").count();
    assert!(busy < 10, "{busy} of {} pods went to the busy node", pods.len());
    cluster.stop().await.unwrap();
}

/// A folder for another machine of this cluster, with a certificate for its node.
fn join(cluster: &Settings, folder: &Path, node: &str) -> Settings {
    let machine = Settings {
        data_dir: folder.to_owned(),
        node_name: Some(node.to_owned()),
        ports: forestay_config::settings::Ports { kubelet_port: free_port(), ..cluster.ports.clone() },
        ..cluster.clone()
    };
    let pki = machine.directories().pki();
    fs::create_dir_all(&pki).unwrap();
    for name in ["ca.crt", "ca.key", "store-ca.crt", "store-ca.key"] {
        fs::copy(cluster.directories().pki().join(name), pki.join(name)).unwrap();
    }
    let certificates = Certificates::of(&Directories::below(folder));
    certificates.issue_all(&machine.server_names(), &[node.to_owned()], machine.certificate_lifetime()).unwrap();
    machine
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_gets_a_range_of_the_chosen_size() {
    let cluster = Cluster::start(&["--node-cidr-mask-size=23"]).await;
    let range = || async { cluster.client.get::<Node>("", "n1").await.ok()?.spec?.pod_cidrs.pop() };
    assert_eq!(eventually("the node has a range", range).await, "10.244.0.0/23");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pods_are_evicted_from_an_unreachable_node_after_their_toleration_seconds() {
    let cluster = Cluster::start(&[SHORT_GRACE, "--eviction-seconds=8"]).await;
    let client = &cluster.client;
    let folder = tempfile::tempdir().unwrap();
    let machine = join(&cluster.settings, &folder.path().join("data"), "m2");
    let start = || Process::forestay(&role_arguments("kubelet", &machine, &[SHORT_GRACE]), &folder.path().join("log"));
    let mut kubelet = start();
    nodes_are_ready(client, &["n1", "m2"]).await;

    let tolerating = |name: &str, seconds: Option<i64>| {
        let mut pod = pinned(name, "kubernetes.io/hostname", "m2");
        pod.spec.as_mut().unwrap().tolerations.push(Toleration {
            key: "node.kubernetes.io/unreachable".into(),
            operator: "Exists".into(),
            effect: "NoExecute".into(),
            toleration_seconds: seconds,
            ..Toleration::default()
        });
        pod
    };
    client.create(&pinned("plain", "kubernetes.io/hostname", "m2")).await.unwrap();
    client.create(&tolerating("brief", Some(1))).await.unwrap();
    client.create(&tolerating("eternal", None)).await.unwrap();
    // Measured load decides between two nodes: they are sent where they are wanted.
    const REPLICAS: usize = 4;
    cordon(client, "n1", true).await;
    client.create(&controller(REPLICAS as i32)).await.unwrap();
    let ready_on = |name: &'static str| async move {
        let pods = pods_of(client, "app=web").await;
        let is_ready = |pod: &&Pod| model::pod::is_ready(pod) && !model::pod::is_deleting(pod);
        pods.iter().filter(is_ready).filter(|pod| node_of(pod) == name).count()
    };
    let all_on = |name: &'static str| async move {
        let settled = poll(TIMEOUT, || async { (ready_on(name).await == REPLICAS).then_some(()) }).await;
        assert!(settled.is_ok(), "not all of them run on {name}:\n{}", cluster_summary(client).await);
    };
    all_on("m2").await;
    cordon(client, "n1", false).await;
    eventually("the pinned ones run", || async {
        for name in ["plain", "brief", "eternal"] {
            model::pod::is_ready(&client.get::<Pod>("default", name).await.ok()?).then_some(())?;
        }
        Some(())
    })
    .await;

    kubelet.kill();
    eventually("the node is unknown and tainted", || async {
        let node = node(client, "m2").await?;
        let taints = node.spec.as_ref().map(|spec| spec.taints.clone()).unwrap_or_default();
        let is_driving = taints.iter().any(|it| it.key == "node.kubernetes.io/unreachable" && it.effect == "NoExecute");
        (readiness(&node) == "Unknown" && is_driving).then_some(())
    })
    .await;
    let evicted_at = |name: &'static str| async move {
        eventually("the pod is evicted", || async {
            client.get::<Pod>("default", name).await.ok()?.meta().deletion_timestamp.map(|time| time.seconds)
        })
        .await
    };
    let (brief, plain) = (evicted_at("brief").await, evicted_at("plain").await);
    // Timestamps are whole seconds.
    assert!((6..=30).contains(&(plain - brief)), "brief left at {brief}, plain at {plain}");
    all_on("n1").await;
    let eternal = client.get::<Pod>("default", "eternal").await.unwrap();
    assert!(!model::pod::is_deleting(&eternal), "it tolerates silence for ever");
    assert!(!model::pod::is_ready(&eternal), "nobody knows whether it answers");

    let _kubelet = start();
    nodes_are_ready(client, &["m2"]).await;
    eventually("what was evicted ends, and what was not is ready again", || async {
        for name in ["plain", "brief"] {
            client.get::<Pod>("default", name).await.is_err_and(|error| error.is_not_found()).then_some(())?;
        }
        model::pod::is_ready(&client.get::<Pod>("default", "eternal").await.ok()?).then_some(())
    })
    .await;
    cluster.stop().await.unwrap();
}

/// A role's process, its log in a file of its name.
fn role(name: &str, settings: &Settings, folder: &Path) -> Process {
    let store = format!("--store=https://127.0.0.1:{}", settings.ports.store_port);
    let more: &[&str] = if name == "apiserver" { &[&store] } else { &[] };
    Process::forestay(&role_arguments(name, settings, more), &folder.join(format!("{name}.log")))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn controllers_that_are_killed_in_a_burst_create_each_pod_once() {
    const REPLICAS: usize = 500;
    let folder = tempfile::tempdir().unwrap();
    let settings = fake_node_settings(folder.path(), &["--hollow-nodes=4"]);
    up::init(&settings).unwrap();
    let _others = ["raft-store", "apiserver", "scheduler"].map(|name| role(name, &settings, folder.path()));
    let mut controllers = role("controllers", &settings, folder.path());
    let client = admin_client(&settings).await;
    let stop = Shutdown::new();
    let context = ProcessContext::new(settings.clone());
    let hollow: Vec<_> = settings
        .hollow_names()
        .into_iter()
        .map(|name| {
            let (context, stop) = (context.clone(), stop.clone());
            tokio::spawn(async move { context.run(&Role::HollowKubelet(name), stop).await })
        })
        .collect();

    let (_, revision) = client.list::<Pod>("default", Selection::default()).await.unwrap();
    let set = WatchSet {
        target: Some(target::<Pod>("default", "")),
        from_revision: revision,
        view: View::Metadata.into(),
        ..WatchSet::default()
    };
    let mut news = client.watch(WatchRequest { sets: vec![set] }).await.unwrap();
    let made = Arc::new(std::sync::Mutex::new(HashSet::new()));
    let seen = made.clone();
    tokio::spawn(async move {
        while let Some(Ok(message)) = news.next().await {
            for event in message.events.iter().filter(|event| event.r#type() == watch_event::Type::Added) {
                let meta = event.object.as_ref().and_then(|object| object.metadata.clone()).unwrap();
                seen.lock().unwrap().insert(meta.uid);
            }
        }
    });
    let made = || made.lock().unwrap().len();
    let counted = || async {
        let web = client.get::<ReplicationController>("default", "web").await.unwrap();
        let (replicas, live) =
            (web.status.unwrap_or_default().replicas as usize, pods_of(&client, "app=web").await.len());
        (replicas, live)
    };
    let settled =
        |wanted: usize| poll(LONG, move || async move { (counted().await == (wanted, wanted)).then_some(()) });

    client.create(&controller(REPLICAS as i32)).await.unwrap();
    eventually("some are made", || std::future::ready((made() > 60).then_some(()))).await;
    controllers.kill();
    assert!(made() < REPLICAS, "the controllers were to be killed in the middle");
    let mut controllers = role("controllers", &settings, folder.path());
    assert!(
        settled(REPLICAS).await.is_ok(),
        "{:?} after growing:\n{}",
        counted().await,
        cluster_summary(&client).await
    );
    assert_eq!(made(), REPLICAS);

    resize(&client, 0).await;
    eventually("some leave", || async {
        let leaving = pods_of(&client, "app=web").await.iter().filter(|pod| !model::pod::is_deleting(pod)).count();
        (leaving < REPLICAS).then_some(())
    })
    .await;
    assert_eq!(controllers.terminate(), Some(0));
    let _controllers = role("controllers", &settings, folder.path());
    assert!(settled(0).await.is_ok(), "{:?} after shrinking", counted().await);
    assert_eq!(made(), REPLICAS);
    stop.trigger();
    for kubelet in hollow {
        kubelet.await.unwrap().unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_second_scheduler_takes_over_when_the_leader_is_killed() {
    let folder = tempfile::tempdir().unwrap();
    let settings = fake_node_settings(folder.path(), &[]);
    up::init(&settings).unwrap();
    let _others =
        ["raft-store", "apiserver", "controllers", "kubelet"].map(|name| role(name, &settings, folder.path()));
    let client = admin_client(&settings).await;
    let second = Settings {
        ports: forestay_config::settings::Ports { scheduler_port: free_port(), ..settings.ports.clone() },
        ..settings.clone()
    };
    let mut processes = [&settings, &second].map(|settings| (settings, role("scheduler", settings, folder.path())));
    let holder = || async {
        let lease = client.get::<Lease>("kube-system", "kube-scheduler").await.ok()?;
        lease.spec?.holder_identity.filter(|holder| !holder.is_empty())
    };
    let first = eventually("one leads", holder).await;
    if !first.ends_with(&format!(":{}", settings.ports.scheduler_port)) {
        processes.reverse();
    }
    let [(leading, leader), (following, follower)] = &mut processes;
    let (leading, following) = (*leading, *following);

    let names: Vec<String> = (0..20).map(|at| format!("p{at}")).collect();
    for name in &names {
        client.create(&pod(name)).await.unwrap();
    }
    let bound = |name: String| {
        let client = &client;
        async move {
            let pod = client.get::<Pod>("default", &name).await.ok()?;
            (!node_of(&pod).is_empty()).then_some(())
        }
    };
    for name in &names {
        eventually("the pod is bound", || bound(name.clone())).await;
    }
    let admin = |settings: &Settings| scheduler_of(settings, &Holder::Admin);
    let refused = admin(following).explain(about("p0")).await.unwrap_err();
    assert_eq!(refused.code(), Code::FailedPrecondition, "{refused:?}");
    // It hears of what it did as everybody does.
    let explained = async |settings: &Settings, name: &str| {
        let explained = admin(settings).explain(about(name)).await.unwrap().into_inner().message;
        (explained == "bound to n1").then_some(())
    };
    eventually("the leader knows where the pod is", || explained(leading, "p0")).await;
    eventually("each is said to be scheduled, once", || async {
        let (events, _) = client.list::<Event>("default", Selection::default()).await.unwrap();
        let told = events.iter().filter(|event| event.reason == "Scheduled");
        let counts: Vec<i32> = told.map(|event| event.count).collect();
        assert!(counts.len() <= names.len() && counts.iter().all(|count| *count == 1), "{counts:?}");
        (counts.len() == names.len()).then_some(())
    })
    .await;

    leader.kill();
    let killed = Instant::now();
    client.create(&pod("after")).await.unwrap();
    eventually("the other binds", || bound("after".into())).await;
    assert!(killed.elapsed() < Duration::from_secs(20), "the hand-over took {:?}", killed.elapsed());
    eventually("the next leader knows where the pod is", || explained(following, "after")).await;

    // The killed one comes back and stands behind; it takes over at once from one that leaves in order.
    let _revived = role("scheduler", leading, folder.path());
    eventually("it answers", || async {
        let refused = admin(leading).explain(about("p0")).await.err()?;
        (refused.code() == Code::FailedPrecondition).then_some(())
    })
    .await;
    assert_eq!(follower.terminate(), Some(0));
    client.create(&pod("last")).await.unwrap();
    eventually("the first binds again", || bound("last".into())).await;
    assert_eq!(holder().await.unwrap(), first);
}

/// Found where a kubelet came back at the moment at which its node was given up: the next word of it was five minutes
/// off.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_was_marked_unreachable_reports_ready_again() {
    let cluster = Cluster::start(&[SHORT_GRACE]).await;
    let client = &cluster.client;
    nodes_are_ready(client, &["n1"]).await;
    let overwritten = eventually("the status is overwritten", || async {
        let mut node = node(client, "n1").await?;
        for condition in &mut node.status.get_or_insert_default().conditions {
            condition.status = "Unknown".into();
        }
        client.update_status(&node).await.ok()
    })
    .await;
    assert_eq!(readiness(&overwritten), "Unknown");
    nodes_are_ready(client, &["n1"]).await;
    cluster.stop().await.unwrap();
}
