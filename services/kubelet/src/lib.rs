//! Kubelet: runs the pods of one node and reports their status and the node's to the API.
//!
//! Each pod has a [worker](pod::worker). It compares the pod's spec with the state of the container runtime, computes a
//! [plan](pod::plan) and has the [executor](pod::executor) carry it out. All state is rebuilt from container labels, so
//! the kubelet can be killed at any time without effect on containers.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod cgroup;
mod clean_up;
mod config_watcher;
pub mod devices;
mod disk_use;
mod duration;
mod events;
pub mod eviction;
mod executor;
pub mod file_tree;
pub mod image;
mod machine_info;
pub mod network;
pub mod node;
mod options;
mod panics;
pub mod plugin_api;
pub mod plugin_registration;
pub mod pod;
mod pod_workers;
pub mod pressure;
mod probe;
pub mod resource_claims;
mod retry;
pub mod runtime;
mod server;
pub mod static_pods;
pub mod volume;

use std::{net::IpAddr, path::Path, sync::Arc, time::Duration};

use anyhow::Context;
use api_client::{Cache, Client, Reflector, Selection, events::Recorder};
use model::ip_family::Cidrs;
use process_runtime::{
    clock,
    shutdown::{Shutdown, Tasks},
};
use proto::{
    Kind,
    k8s::{
        core::v1::{Node, NodeSpec, PersistentVolume, Pod, Service},
        storage::v1::CsiDriver,
    },
};
use tokio::{
    net::TcpListener,
    sync::{Semaphore, mpsc, watch},
};
use tracing::{error, info, warn};

pub use clean_up::{UnreachableDocker, clean_up, find_docker, remove_containers};
pub use machine_info::lasting_ipv6_addresses;
pub use options::{IsRevoked, Options, RuntimeChoice, ServerTls};

use config_watcher::ConfigWatcher;
use devices::{DeviceManager, registration::DevicePluginHandler};
use events::Events;
use eviction::EvictionManager;
use executor::{PodExecutor, image_pull::ImagePulls, runtime_class::KnownHandlers, start_slots::StartSlots};
use image::{collector::ImageCollector, pull_records::PullRecords};
use machine_info::MachineInfo;
use network::{
    Network,
    host_ports::{self, PodPorts},
};
use node::{Health, Profile, lease, remembered, status::HealthSources};
use plugin_registration::PluginHandler;
use pod::{
    dns::ClusterDns,
    resources::root_cgroup,
    runtime_config::NodeConfig,
    snapshot::{NodeIdentity, spec},
    terminations::Terminations,
};
use pod_workers::{ChangeSources, PodWorkers, RuntimeTimings};
use pressure::Pressures;
use probe::{ProbeCounts, Prober};
use resource_claims::{ClaimManager, DraPluginHandler};
use retry::Retry;
use runtime::{ContainerSummary, Runtime, Version, docker::Docker};
use server::{
    NodeService,
    claim_usage::ClaimMeter,
    http_api::{HttpApi, NodeDetails, access::Access, configuration::configuration, system_logs::SystemLogs},
};
use static_pods::{NodePods, StaticPods, folder::ManifestFolder, manifest::is_mirror, mirrors::MirrorPods};
use volume::{
    Volumes,
    certificates::{self, PodCertificates},
    claims::ClaimedVolumes,
    csi::{self, CsiVolumes},
    local_folder,
    tokens::PodTokens,
};

/// Runs a kubelet until `shutdown`. Containers keep running after it.
///
/// # Errors
/// The container runtime is not available at the start, or the node cannot be set up.
pub async fn run(options: Options, client: Client, shutdown: Shutdown) -> anyhow::Result<()> {
    let shutdown = shutdown.child();
    let tasks = Tasks::of(&shutdown);
    let outcome = tokio::select! {
        () = shutdown.triggered() => Ok(()),
        outcome = Box::pin(start(&options, client, &tasks, shutdown.clone())) => outcome,
    };
    if outcome.is_ok() {
        shutdown.triggered().await;
    }
    tasks.join(STOP_GRACE).await;
    outcome?;
    Ok(tasks.check()?)
}

/// Tasks have nothing to save, so they stop at once.
const STOP_GRACE: Duration = Duration::from_secs(2);
/// Evictions that wait for their worker: there is one at a time, or all that exceed a limit.
const EVICTIONS_MAX: usize = 64;
const REGISTER_RETRY: Duration = Duration::from_millis(500);
const REGISTER_RETRY_MAX: Duration = Duration::from_secs(5);

async fn start(options: &Options, client: Client, tasks: &Tasks, shutdown: Shutdown) -> anyhow::Result<()> {
    let _permit = match &options.node_starts {
        Some(slots) => Some(slots.acquire().await?),
        None => None,
    };
    let is_hollow = matches!(options.runtime, RuntimeChoice::Fake(_));
    let runtime = open_runtime(options).await?;
    let version = runtime.version().await.context("read the version of the container runtime")?;
    let machine = MachineInfo::read(&version.root_dir, &options.node_ips, options.cluster_cidr.families());
    let listener = match options.listen {
        Some(address) => Some(TcpListener::bind(address).await.with_context(|| format!("listen on {address}"))?),
        None => None,
    };
    let port = listener.as_ref().and_then(|listener| listener.local_addr().ok()).map_or(0, |address| address.port());
    let profile = Arc::new(Profile::new(options, machine, version.clone(), port));

    let (change_sender, changes) = mpsc::unbounded_channel();
    let static_pods = Arc::new(StaticPods::default());
    let reflector = watch_api(&client, options, is_hollow, change_sender, static_pods.clone(), tasks, &shutdown);
    let pods = NodePods::new(reflector.cache(), static_pods.clone());
    let recorder = Recorder::start(client.clone(), "kubelet", &options.node_name, tasks, shutdown.clone());
    if !is_hollow {
        let (folders, reflector) = (options.volume_folders(), reflector.clone());
        let clean = local_folder::clean(reflector, client.clone(), folders, recorder.clone(), shutdown.clone());
        tasks.spawn("folders of deleted volumes", clean);
    }
    let events = Events::new(recorder.clone(), is_hollow);

    let machine = eviction::Machine {
        node_fs: options.root_dir.clone(),
        image_fs: version.root_dir.clone(),
        pods_cgroup: root_cgroup(version.cgroup_driver, &options.cgroup_root),
        pods_memory_bytes: match u64::try_from(profile.pod_limits.memory_bytes) {
            Ok(limit @ 1..) => limit,
            _ => profile.machine.memory_bytes,
        },
    };
    let pressures = if is_hollow { Pressures::new() } else { machine.pressures(&options.eviction.thresholds) };
    let mut health = Health::of(options, None, pressures.clone());
    // IP forwarding is enabled below, with the pod network.
    health.missing_features.retain(|missing| missing.feature != "Forwarding");
    let (node, has_api) = register_or_recall(options, &profile, &client, &health).await;
    events.node(&node, "Starting", "Starting kubelet.");
    let lease_config = lease::LeaseConfig {
        node: options.node_name.clone(),
        interval: options.lease_interval,
        duration: options.lease_duration,
        reports_usage: !is_hollow,
    };
    tasks.spawn("node lease", lease::renew(lease_config, client.clone(), shutdown.clone()));

    let pod_cidr = match network::routes::pod_cidrs(&node) {
        Some(remembered) if !has_api => remembered,
        _ => pod_cidr(options, reflector.cache::<Node>(), &reflector).await,
    };
    if has_api && (!is_hollow || options.manifests.is_some()) {
        remembered::remember(&options.root_dir, &node, &pod_cidr.to_string());
    }
    let network = open_network(options, pod_cidr, is_hollow).await?;
    let ips = profile.machine.ips.clone();
    let node_ip = ips.first().copied().context("detect the node's address: set it with --advertise-address")?;
    start_route_controllers(options, &network, &ips, &reflector, has_api, tasks, &shutdown).await?;
    let summaries = runtime.pods().await.context("list the runtime's containers")?;
    network.restore_addresses(&summaries);
    let uids: Vec<String> = summaries.iter().map(|summary| summary.pod.uid.clone()).collect();
    network.detach_all_except(&uids).await.context("remove network interfaces of deleted pods")?;
    network.restore_host_ports(&open_host_ports(&summaries, &pods)).await.context("apply the NAT rules for pods")?;

    let (runtime_error_sender, runtime_error) = watch::channel(None);
    let (pressure_sender, pressures) = watch::channel(pressures);
    // Uids of pods that have to look at objects of the API, tokens or devices again.
    let (config_sender, config_changes) = mpsc::channel(256);
    let checkpoint = |name| options.plugin_root.is_some().then(|| options.root_dir.join(name));
    let devices = DeviceManager::open(checkpoint("devices.json"), config_sender.clone(), shutdown.clone());
    let devices = Arc::new(devices);
    let (name, prepared) = (options.node_name.clone(), checkpoint("claims.json"));
    let claims = Arc::new(ClaimManager::open(client.clone(), name, prepared, config_sender.clone(), shutdown.clone()));
    let tokens = Arc::new(PodTokens::new(client.clone(), clock::system()));
    let csi_volumes = if is_hollow { None } else { csi_volumes(options, &client, &reflector, &tokens, recorder) };
    if let Some(root) = &options.plugin_root {
        let mut handlers: Vec<Arc<dyn PluginHandler>> =
            vec![Arc::new(DevicePluginHandler(devices.clone())), Arc::new(DraPluginHandler(claims.clone()))];
        if let Some(volumes) = &csi_volumes {
            handlers.push(volumes.start(tasks, &shutdown));
        }
        tasks.spawn("devices of former drivers", claims.clone().withdraw_at_start());
        start_plugins(root, handlers, devices.clone(), tasks, &shutdown);
    }
    let status = node::status::run(
        profile.clone(),
        client.clone(),
        runtime.clone(),
        HealthSources { runtime_error, pressures, devices: devices.counts(), nodes: reflector.cache() },
        Options { pod_cidr: Some(pod_cidr), ..options.clone() },
        events.clone(),
        shutdown.clone(),
    );
    tasks.spawn("node status", status);

    let node_config = NodeConfig {
        cgroup_driver: version.cgroup_driver,
        cgroup_root: options.cgroup_root.clone(),
        memory_bytes: i64::try_from(profile.machine.memory_bytes).unwrap_or(i64::MAX),
        pod_limits: profile.pod_limits,
        single_process_oom_kill: options.single_process_oom_kill,
        cluster_domain: options.cluster_domain.clone(),
        seccomp_profiles: options.root_dir.join("seccomp"),
        has_app_armor: is_hollow || machine_info::has_app_armor(),
        has_se_linux: version.has_se_linux,
        has_recursive_read_only: version.has_recursive_read_only,
        allowed_unsafe_sysctls: options.allowed_unsafe_sysctls.clone(),
        pod_pids_max: options.pod_pids_max,
        discarded_limits: version.discarded_limits,
    };
    let pull_records = pull_records(options, runtime.as_ref(), &version, is_hollow).await;
    let (eviction_sender, evictions) = mpsc::channel(EVICTIONS_MAX);
    if !is_hollow {
        let images = Arc::new(ImageCollector::new(
            runtime.clone(),
            pull_records.clone(),
            options.images.collection.clone(),
            version.root_dir.clone(),
            events.clone(),
            node.clone(),
        ));
        tasks.spawn("image garbage collection", images.clone().run(shutdown.clone()));
        let manager = EvictionManager {
            options: options.eviction.clone(),
            machine,
            node,
            node_config: node_config.clone(),
            pods: pods.clone(),
            runtime: runtime.clone(),
            volumes: volumes(options),
            images,
            events: events.clone(),
            pressures: pressure_sender.clone(),
            evictions: eviction_sender,
        };
        tasks.spawn("eviction", manager.run(shutdown.clone()));
    }

    let config_watcher = ConfigWatcher::new(client.clone());
    tasks.spawn("configMaps and secrets", config_watcher.clone().run(config_sender.clone(), shutdown.clone()));
    tasks.spawn("service account tokens", tokens.clone().run(config_sender.clone(), shutdown.clone()));
    let setup = certificates::Setup {
        client: client.clone(),
        node_name: options.node_name.clone(),
        nodes: reflector.cache(),
        events: events.clone(),
        clock: clock::system(),
    };
    let certificates = Arc::new(PodCertificates::new(setup, tasks, &shutdown));
    tasks.spawn("pod certificates", certificates.clone().run(config_sender.clone(), shutdown.clone()));

    let claimed_volumes = ClaimedVolumes::new(client.clone(), options.node_name.clone(), options.volume_folders());
    let claimed_volumes = Arc::new(claimed_volumes.with_drivers(csi_volumes));
    tasks.spawn("claimed volumes", claimed_volumes.clone().run(config_sender, shutdown.clone()));
    let (probes, terminations) = (ProbeCounts::default(), Terminations::default());
    if let Some(listener) = listener {
        let service = NodeService::new(runtime.clone(), node_config.clone(), pods.clone(), options.tls.is_some())
            .with_dns(ClusterDns { servers: options.cluster_dns.clone(), domain: options.cluster_domain.clone() });
        let details = NodeDetails {
            name: options.node_name.clone(),
            machine: profile.machine.clone(),
            directories: [options.root_dir.clone(), version.root_dir],
            claims: ClaimMeter::new(claimed_volumes.clone()),
            probes: probes.clone(),
            terminations: terminations.clone(),
            system_logs: options.system_logs.clone().map(SystemLogs::new),
            config: configuration(options, pod_cidr, port, version.cgroup_driver),
        };
        let access = Access::new(options.node_name.clone(), client.clone());
        let http = HttpApi::new(service.clone(), access, details, shutdown.clone());
        let (tls, shutdown) = (options.tls.clone(), shutdown.clone());
        tasks.spawn("kubelet server", async move {
            if let Err(error) = service.serve(http, listener, tls, shutdown).await {
                error!(%error, "the kubelet's server failed");
            }
        });
    }
    let executor = Arc::new(PodExecutor {
        services: (!is_hollow).then(|| reflector.cache::<Service>()),
        pods,
        nodes: reflector.cache(),
        prober: if is_hollow {
            Prober::Hollow
        } else {
            Prober::Real { runtime: runtime.clone(), node_ip, counts: probes }
        },
        terminations,
        volumes: (!is_hollow).then(|| volumes(options)),
        claimed_volumes,
        devices,
        claims,
        client: client.clone(),
        runtime,
        network,
        config_watcher,
        tokens,
        certificates,
        events,
        start_slots: StartSlots::new(options.starts_max.max(1)),
        image_pulls: ImagePulls {
            records: pull_records,
            verification: options.images.verification.clone(),
            slots: Semaphore::new(options.images.pulls_max.max(1)),
            credentials_file: options.root_dir.join("config.json"),
        },
        runtime_handlers: KnownHandlers::default(),
        node_config,
        node: NodeIdentity { name: options.node_name.clone(), ips },
        allocatable: profile.allocatable.clone(),
        pressures: pressure_sender,
    });
    tasks.spawn("firewall monitor", {
        let (executor, shutdown) = (executor.clone(), shutdown.clone());
        async move {
            tokio::select! {
                () = shutdown.triggered() => {}
                () = executor.network.monitor_firewall() => {}
            }
        }
    });
    let timings = RuntimeTimings { relist_interval: options.relist_interval, answer_timeout: options.runtime_timeout };
    let workers = PodWorkers::new(executor, options.backoff, timings, shutdown.clone());
    let static_changes = start_static_pods(options, static_pods, client, &reflector, tasks, &shutdown);
    let sources = ChangeSources { reflector, changes, static_changes, config_changes, evictions };
    tasks.spawn("pod workers", workers.run(sources, runtime_error_sender));
    info!(node = options.node_name, %pod_cidr, runtime = version.name, version = version.version, "kubelet started");
    Ok(())
}

/// Follows the manifests of static pods, and shows these pods in the API. Returns their changes.
fn start_static_pods(
    options: &Options,
    pods: Arc<StaticPods>,
    client: Client,
    reflector: &Reflector,
    tasks: &Tasks,
    shutdown: &Shutdown,
) -> mpsc::UnboundedReceiver<static_pods::Change> {
    let (sender, changes) = mpsc::unbounded_channel();
    match &options.manifests {
        Some(path) => {
            let folder = ManifestFolder::new(path.clone(), options.node_name.clone());
            tasks.spawn("manifests of static pods", folder.follow(pods.clone(), sender, shutdown.clone()));
        }
        // There may be mirrors of earlier ones.
        None => _ = pods.replace(Vec::new()),
    }
    let mirrors = MirrorPods { node: options.node_name.clone(), pods, reflector: reflector.clone(), client };
    tasks.spawn("mirror pods", mirrors.run(shutdown.clone()));
    changes
}

/// Finds programs that extend the node, such as device plugins, in the folders where they expect Kubernetes' kubelet.
fn start_plugins(
    root: &Path,
    handlers: Vec<Arc<dyn PluginHandler>>,
    devices: Arc<DeviceManager>,
    tasks: &Tasks,
    shutdown: &Shutdown,
) {
    let registry = plugin_registration::run(root.join("plugins_registry"), handlers, shutdown.clone());
    tasks.spawn("plugin registration", registry);
    let registration = devices::registration::serve(root.join("device-plugins"), devices, shutdown.clone());
    tasks.spawn("device plugin registration", registration);
}

/// Host ports of the pods whose sandbox runs, by uid, for each of their addresses. An earlier version did not label sandboxes
/// with them.
fn open_host_ports(summaries: &[ContainerSummary], pods: &NodePods) -> Vec<(String, PodPorts)> {
    let sandboxes = summaries.iter().filter(|summary| summary.running && summary.container.is_none());
    let ports = |(summary, ip): (&ContainerSummary, IpAddr)| {
        let key = &summary.pod;
        let ports = match pods.get(&key.namespace, &key.name).filter(|pod| pod.meta().uid == key.uid) {
            Some(pod) => host_ports::of_pod(spec(&pod), ip),
            None => host_ports::of_label(&summary.host_ports, ip),
        };
        (key.uid.clone(), ports)
    };
    sandboxes.flat_map(|summary| summary.ips.iter().map(move |ip| (summary, *ip))).map(ports).collect()
}

async fn open_runtime(options: &Options) -> anyhow::Result<Arc<dyn Runtime>> {
    match &options.runtime {
        RuntimeChoice::Fake(fake) => Ok(Arc::new(fake.clone())),
        RuntimeChoice::Docker { socket } => {
            let docker = Docker::connect(socket, &options.node_name, &options.pause_image).await;
            let docker = docker.context("connect to Docker")?.with_log_driver(options.log_driver);
            docker.ensure_pause_image(options.pause_binary.as_ref()).await.context("create the pause image")?;
            Ok(Arc::new(docker))
        }
    }
}

async fn open_network(options: &Options, pod_cidr: Cidrs, is_hollow: bool) -> anyhow::Result<Network> {
    if is_hollow {
        return Ok(Network::hollow(pod_cidr));
    }
    Network::install(pod_cidr, &options.network()).await.context("set up the pod network")
}

/// Sets the routes to other nodes' pods before the first pod starts, then keeps them up to date. While no API server
/// answers, they are as an earlier kubelet left them.
async fn start_route_controllers(
    options: &Options,
    network: &Network,
    node_ips: &[IpAddr],
    reflector: &Reflector,
    has_api: bool,
    tasks: &Tasks,
    shutdown: &Shutdown,
) -> anyhow::Result<()> {
    let nodes = reflector.cache::<Node>();
    let controllers = network.route_controllers(&options.node_name, node_ips, &options.network(), &nodes);
    for mut controller in controllers.context("start the route controller")? {
        let changes = reflector.changes();
        if has_api {
            reflector.synced().await;
            controller.reconcile().await;
            tasks.spawn("route controller", controller.run(changes, shutdown.clone()));
            continue;
        }
        let (reflector, shutdown) = (reflector.clone(), shutdown.clone());
        tasks.spawn("route controller", async move {
            tokio::select! {
                () = shutdown.triggered() => return,
                () = reflector.synced() => {}
            }
            controller.reconcile().await;
            controller.run(changes, shutdown).await;
        });
    }
    Ok(())
}

/// The records of earlier pulls. Ends those that an earlier kubelet left open.
async fn pull_records(
    options: &Options,
    runtime: &dyn Runtime,
    version: &Version,
    is_hollow: bool,
) -> Arc<PullRecords> {
    let path = options.root_dir.join("images/pulled.json");
    // Version 0.1 ran pods and kept no records.
    let is_upgraded = !is_hollow && !path.exists() && options.root_dir.join("pods").exists();
    let records = PullRecords::open((!is_hollow).then_some(path));
    if let Ok(images) = runtime.images().await {
        if is_upgraded && version.has_registry_digests {
            records.adopt(images.iter().filter(|image| !image.digests.is_empty()));
        }
        records.settle(&images);
    }
    Arc::new(records)
}

/// Volumes of CSI drivers; None without a folder for plugins.
fn csi_volumes(
    options: &Options,
    client: &Client,
    reflector: &Reflector,
    tokens: &Arc<PodTokens>,
    recorder: Recorder,
) -> Option<Arc<CsiVolumes>> {
    let setup = csi::Setup {
        client: client.clone(),
        node: options.node_name.clone(),
        root: options.plugin_root.clone()?,
        pods: volumes(options).uids(),
        reflector: reflector.clone(),
        tokens: tokens.clone(),
        recorder,
    };
    let opened = CsiVolumes::open(setup);
    opened.inspect_err(|error| warn!(%error, "this node has no volumes of CSI drivers")).ok().map(Arc::new)
}

fn volumes(options: &Options) -> Volumes {
    let dns = ClusterDns { servers: options.cluster_dns.clone(), domain: options.cluster_domain.clone() };
    Volumes::new(options.root_dir.clone(), dns, options.resolv_conf.clone())
}

/// Watches this node's pods and its Node object. Real nodes also watch all nodes, for routes, services, for environment
/// variables, the volumes that have their folder here, and what CSI drivers want.
fn watch_api(
    client: &Client,
    options: &Options,
    is_hollow: bool,
    changes: mpsc::UnboundedSender<static_pods::Change>,
    static_pods: Arc<StaticPods>,
    tasks: &Tasks,
    shutdown: &Shutdown,
) -> Reflector {
    let fields = |fields: String| Selection { fields, ..Default::default() };
    let builder = Reflector::builder(client.clone())
        .watch::<Pod>(fields(format!("spec.nodeName={}", options.node_name)))
        .watch::<Node>(if is_hollow {
            fields(format!("metadata.name={}", options.node_name))
        } else {
            Selection::default()
        })
        .on::<Pod>(move |_, before, after| {
            if before.or(after).is_some_and(|pod| is_mirror(pod)) || after.is_some_and(|pod| is_mirror(pod)) {
                static_pods.notify();
            }
            let own = |pod: Option<&Arc<Pod>>| pod.filter(|pod| !is_mirror(pod)).cloned();
            let change = (own(before), own(after));
            if change != (None, None) {
                // The receiver lives as long as the kubelet.
                let _ = changes.send(change);
            }
        });
    if is_hollow {
        return builder.start(tasks, shutdown.clone());
    }
    let labels = format!("{}={}", model::volume::local::NODE, options.node_name);
    let volumes = Selection { labels, ..Default::default() };
    let builder = builder.watch::<Service>(Selection::default()).watch::<PersistentVolume>(volumes);
    builder.watch::<CsiDriver>(Selection::default()).start(tasks, shutdown.clone())
}

/// Registers the node. One with static pods does not wait long if it was registered before: then the result is what it
/// remembers, and false.
async fn register_or_recall(options: &Options, profile: &Profile, client: &Client, health: &Health) -> (Node, bool) {
    let known = options.manifests.as_ref().and_then(|_| remembered::recall(&options.root_dir, &options.node_name));
    let registered = register(profile, client, health);
    let Some(known) = known else { return (registered.await, true) };
    tokio::select! {
        node = registered => (node, true),
        () = tokio::time::sleep(options.api_wait) => {
            warn!(node = options.node_name, "no API server answers: starting static pods only");
            (known, false)
        }
    }
}

/// Registers the node; retries until the API is available.
async fn register(profile: &Profile, client: &Client, health: &Health) -> Node {
    let mut retry = Retry::new(REGISTER_RETRY, REGISTER_RETRY_MAX);
    loop {
        match profile.register(client, health, NodeSpec::default()).await {
            Ok(node) => return node,
            Err(error) if retry.should_log(&error) => {
                warn!(node = profile.name, %error, "cannot register the node, retrying")
            }
            Err(_) => {}
        }
        tokio::time::sleep(retry.wait()).await;
    }
}

/// The pod CIDR from the options, or else from the Node's `spec.podCIDRs`.
async fn pod_cidr(options: &Options, nodes: Cache<Node>, reflector: &Reflector) -> Cidrs {
    if let Some(net) = options.pod_cidr {
        return net;
    }
    let mut changes = reflector.changes();
    reflector.synced().await;
    let mut has_logged = false;
    loop {
        let node = nodes.get("", &options.node_name);
        match node.as_deref().and_then(network::routes::pod_cidrs) {
            Some(cidrs) => return cidrs,
            None => {
                let text = node.and_then(|node| Some(node.spec.as_ref()?.pod_cidr.clone())).unwrap_or_default();
                if !text.is_empty() {
                    warn!(node = options.node_name, text, "spec.podCIDR is not a network");
                }
            }
        }
        if !std::mem::replace(&mut has_logged, true) {
            info!(node = options.node_name, "waiting for a pod CIDR (spec.podCIDR of the Node)");
        }
        if changes.recv().await.is_none() {
            // The kubelet is shutting down and drops this future.
            std::future::pending::<()>().await;
        }
    }
}
