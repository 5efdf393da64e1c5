//! Starts what runs pods: the executor with its plugins and sources of files, static pods, and the workers.

use std::sync::Arc;

use kubelet_history::deleted_pods::DeletedPods;
use process_runtime::clock;
use proto::k8s::core::v1::Node;
use tokio::sync::{mpsc, watch};

use super::{Context, Host};
use crate::{
    config_watcher::ConfigWatcher,
    cpu_manager::{CpuManager, topology::Topology},
    devices::{
        DeviceManager,
        registration::{self, DevicePluginHandler},
    },
    eviction::Eviction,
    executor::{PodExecutor, image_pull::ImagePulls, runtime_class::KnownHandlers, start_slots::StartSlots},
    image::pull_slots::PullSlots,
    metrics::WorkMetrics,
    network::Network,
    node_shutdown::ShutdownManager,
    plugin_registration::{self, PluginHandler},
    pod::{runtime_config::NodeConfig, terminations::Terminations},
    pod_workers::{ChangeSources, PodWorkers, RuntimeTimings},
    pressure::Pressures,
    resource_claims::{ClaimManager, DraPluginHandler},
    runtime::network_status::NetworkProblem,
    server::pod_resources::PodResourcesService,
    static_pods::{Change, folder::ManifestFolder, mirrors::MirrorPods},
    volume::{
        certificates::{self, PodCertificates},
        claims::ClaimedVolumes,
        csi::CsiVolumes,
        replicas::Replicas,
        tokens::PodTokens,
    },
};

/// `changed` gets the uids of pods that have to look at objects of the API, tokens or devices again.
pub async fn start_executor(
    host: &dyn Host,
    context: &Context<'_>,
    network: Option<Arc<Network>>,
    network_problem: NetworkProblem,
    pressures: watch::Sender<Pressures>,
    replicas: Option<Arc<Replicas>>,
    changed: mpsc::Sender<String>,
) -> anyhow::Result<Arc<PodExecutor>> {
    let Context { options, client, profile, tasks, shutdown, .. } = context;
    let deleted_pods = open_deleted_pods(options).await;
    let tokens = Arc::new(PodTokens::new(client.clone(), clock::system()));
    let csi_volumes = host.csi_volumes(context, &tokens);
    let cpus = start_cpu_manager(context)?;
    let (devices, claims) = start_plugins(context, cpus.clone(), csi_volumes.as_ref(), &changed);
    let image_pulls = ImagePulls {
        records: Arc::new(host.pull_records(context).await),
        verification: options.images.verification.clone(),
        slots: PullSlots::new(options.images.pulls_max),
        credentials_file: options.root_dir.join("config.json"),
        providers: options.credential_providers.clone(),
        arrived: Default::default(),
    };

    let config_watcher = ConfigWatcher::new(client.clone());
    tasks.spawn("configMaps and secrets", config_watcher.clone().run(changed.clone(), shutdown.clone()));
    tasks.spawn("service account tokens", tokens.clone().run(changed.clone(), shutdown.clone()));
    let certificates = start_certificates(context, changed.clone());
    let claimed_volumes = ClaimedVolumes::new(client.clone(), options.node_name.clone(), options.volume_folders())
        .with_replicas(replicas)
        .with_headroom(profile.volume_headroom_bytes.unwrap_or(0));
    let claimed_volumes = Arc::new(claimed_volumes.with_drivers(csi_volumes).with_recorder(context.recorder.clone()));
    tasks.spawn("volume promotions", claimed_volumes.clone().announce_promotions(changed.clone(), shutdown.clone()));
    tasks.spawn("claimed volumes", claimed_volumes.clone().run(changed, shutdown.clone()));

    let volumes = host.volumes(options);
    Ok(Arc::new(PodExecutor {
        client: client.clone(),
        runtime: context.runtime.clone(),
        network,
        network_problem,
        requests_tokens: volumes.is_some() || options.has_realistic_load,
        volumes,
        volume_turns: Default::default(),
        claimed_volumes,
        config_watcher,
        tokens,
        certificates,
        services: host.services(context),
        pods: context.pods.clone(),
        devices,
        claims,
        reflector: context.reflector.clone(),
        nodes: context.reflector.cache(),
        events: context.events.clone(),
        prober: host.prober(context),
        terminations: Terminations::default(),
        deleted_pods,
        starts: Default::default(),
        metrics: WorkMetrics::new(crate::eviction::signal_names()),
        start_slots: StartSlots::new(options.starts_max.max(1)),
        image_pulls,
        runtime_handlers: KnownHandlers::default(),
        node_config: node_config(host, context),
        node_name: options.node_name.clone(),
        node_ips: profile.ips.clone(),
        allocatable: profile.allocatable.clone(),
        pressures,
        cpus,
        is_shutting_down: watch::Sender::new(false),
    }))
}

async fn open_deleted_pods(options: &crate::Options) -> Option<Arc<DeletedPods>> {
    options.listen?;
    let (directory, limits) = (options.root_dir.join("deleted-pods"), options.deleted_pods);
    let open = move || Arc::new(DeletedPods::open(directory, limits, jiff::Timestamp::now().as_millisecond()));
    kubelet_host::tasks::blocking(open).await.ok()
}

fn start_cpu_manager(
    Context { options, runtime, tasks, shutdown, .. }: &Context,
) -> anyhow::Result<Option<Arc<CpuManager>>> {
    let checkpoint = options.root_dir.join("cpus.json");
    let Some(reserved) = &options.exclusive_cpus else {
        // It would be out of date when the policy is turned on again.
        let _ = std::fs::remove_file(checkpoint);
        return Ok(None);
    };
    let cpus = Arc::new(CpuManager::open(Topology::read(), reserved, runtime.clone(), checkpoint)?);
    tasks.spawn("cpu manager", cpus.clone().run(shutdown.clone()));
    Ok(Some(cpus))
}

pub fn start_shutdown_manager(
    context: &Context,
    executor: &PodExecutor,
    node: &Node,
    evictions: mpsc::Sender<Eviction>,
) {
    let Context { options, pods, runtime, tasks, shutdown, .. } = context;
    if !options.shutdown_grace.total.is_zero() {
        let (grace, is_shutting_down) = (options.shutdown_grace, executor.is_shutting_down.clone());
        let manager = ShutdownManager {
            grace,
            node: node.clone(),
            events: context.events.clone(),
            pods: pods.clone(),
            runtime: runtime.clone(),
            evictions,
            is_shutting_down,
        };
        tasks.spawn("node shutdown", manager.run(shutdown.clone()));
    }
}

/// Follows the manifests of static pods, and shows these pods in the API. Returns their changes.
pub fn start_static_pods(context: &Context) -> mpsc::UnboundedReceiver<Change> {
    let Context { options, reflector, tasks, shutdown, .. } = context;
    let (pods, client) = (context.pods.static_pods().clone(), context.client.clone());
    let (sender, changes) = mpsc::unbounded_channel();
    match &options.manifests {
        Some(path) => {
            let folder = ManifestFolder::new(path.clone(), options.node_name.clone());
            tasks.spawn("static pod manifests", folder.follow(pods.clone(), sender, shutdown.clone()));
        }
        // There may be mirrors of earlier ones.
        None => _ = pods.replace(Vec::new()),
    }
    let mirrors = MirrorPods { node: options.node_name.clone(), pods, reflector: reflector.clone(), client };
    tasks.spawn("mirror pods", mirrors.run(shutdown.clone()));
    changes
}

pub fn start_workers(
    context: &Context,
    executor: Arc<PodExecutor>,
    sources: ChangeSources,
    runtime_error: watch::Sender<Option<String>>,
) {
    let Context { options, tasks, shutdown, .. } = context;
    let timings = RuntimeTimings { relist_interval: options.relist_interval, answer_timeout: options.runtime_timeout };
    let workers = PodWorkers::new(executor, options.backoff, timings, shutdown.clone());
    tasks.spawn("pod workers", workers.run(sources, runtime_error));
}

/// Finds programs that extend the node, such as device plugins, in the folders where they expect Kubernetes' kubelet.
fn start_plugins(
    context: &Context,
    cpus: Option<Arc<CpuManager>>,
    csi_volumes: Option<&Arc<CsiVolumes>>,
    changed: &mpsc::Sender<String>,
) -> (Arc<DeviceManager>, Arc<ClaimManager>) {
    let Context { options, client, tasks, shutdown, .. } = context;
    let checkpoint = |name| options.plugin_root.is_some().then(|| options.root_dir.join(name));
    let devices = Arc::new(DeviceManager::open(checkpoint("devices.json"), changed.clone(), shutdown.clone()));
    let (name, prepared) = (options.node_name.clone(), checkpoint("claims.json"));
    let claims = Arc::new(ClaimManager::open(client.clone(), name, prepared, changed.clone(), shutdown.clone()));
    let Some(root) = &options.plugin_root else { return (devices, claims) };

    let mut handlers: Vec<Arc<dyn PluginHandler>> =
        vec![Arc::new(DevicePluginHandler(devices.clone())), Arc::new(DraPluginHandler(claims.clone()))];
    if let Some(volumes) = csi_volumes {
        handlers.push(volumes.start(tasks, shutdown));
    }
    tasks.spawn("device cleanup for unregistered drivers", claims.clone().withdraw_at_start());
    let registry = plugin_registration::run(root.join("plugins_registry"), handlers, shutdown.clone());
    tasks.spawn("plugin registration", registry);
    let pod_resources = PodResourcesService::new(context.pods.clone(), devices.clone(), claims.clone(), cpus);
    let beside = pod_resources.serve(root.join("pod-resources"), shutdown.clone());
    let registration = registration::serve(root.join("device-plugins"), devices.clone(), beside, shutdown.clone());
    tasks.spawn("device plugin registration", registration);
    (devices, claims)
}

fn start_certificates(context: &Context, changed: mpsc::Sender<String>) -> Arc<PodCertificates> {
    let Context { options, client, reflector, recorder, tasks, shutdown, .. } = context;
    let setup = certificates::Setup {
        client: client.clone(),
        node_name: options.node_name.clone(),
        nodes: reflector.cache(),
        recorder: recorder.clone(),
        clock: clock::system(),
    };
    let certificates = Arc::new(PodCertificates::new(setup, tasks, shutdown));
    tasks.spawn("pod certificates", certificates.clone().run(changed, shutdown.clone()));
    certificates
}

fn node_config(host: &dyn Host, Context { options, profile, .. }: &Context) -> NodeConfig {
    let version = &profile.version;
    NodeConfig {
        cgroup_driver: version.cgroup_driver,
        cgroup_root: options.cgroup_root.clone(),
        memory_bytes: i64::try_from(profile.machine.memory_bytes).unwrap_or(i64::MAX),
        pod_limits: profile.pod_limits,
        single_process_oom_kill: options.single_process_oom_kill,
        cluster_domain: options.cluster_domain.clone(),
        seccomp_profiles: options.root_dir.join("seccomp"),
        has_app_armor: host.has_app_armor(),
        has_se_linux: version.has_se_linux,
        has_recursive_read_only: version.has_recursive_read_only,
        allowed_unsafe_sysctls: options.allowed_unsafe_sysctls.clone(),
        pod_pids_max: options.pod_pids_max,
        discarded_limits: version.discarded_limits,
    }
}
