//! A real node: its pods run on a container runtime, with the machine's network, disks and cgroups.

use std::sync::Arc;

use anyhow::Context as _;
use api_client::{Builder, Cache, Selection, events::Recorder};
use async_trait::async_trait;
use kubelet_host::machine_info;
use objects::ip_family::Cidrs;
use process_runtime::shutdown::{Shutdown, Tasks};
use proto::k8s::{
    core::v1::{Node, PersistentVolume, Pod, Service},
    storage::v1::CsiDriver,
};
use tokio::sync::mpsc;
use tracing::warn;

use super::{Context, Host};
use crate::{
    Options, PodNetwork, RuntimeChoice,
    events::{ContainerEvents, Events},
    eviction::{Eviction, EvictionManager, Machine, Threshold},
    executor::{BurstableCpu, PodExecutor},
    image::{
        collector::ImageCollector,
        pull_records::{self, PullRecords},
    },
    network::{Network, cni_plugin, wireguard},
    node::{
        missing_features::{KernelCheck, log_findings, missing_features},
        system_oom,
        usage::Meter,
    },
    pod::resources::root_cgroup,
    pressure::Pressures,
    probe::{ProbeCounts, Prober},
    runtime::{
        Runtime,
        cri::Cri,
        docker::{Docker, PodLogs},
        events::with_timeout,
        logs::{LogFolders, rotate_logs},
    },
    setup::{RuntimeKind, Setup},
    volume::{
        Volumes,
        csi::{self, CsiVolumes},
        local_folder,
        tokens::PodTokens,
    },
    volume_data::VolumeData,
};

const CONNECT_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(30);

pub struct RealHost;

#[async_trait]
impl Host for RealHost {
    async fn open_runtime(
        &self,
        options: &Options,
        tasks: &Tasks,
        shutdown: &Shutdown,
    ) -> anyhow::Result<Arc<dyn Runtime>> {
        log_findings(options);
        // Before the node registers, and gets pods.
        super::k3s::check_stopped(options)?;
        if options.wireguard {
            wireguard::check_kernel().await?;
        }
        let setup = Setup::wanted(options).context("a real node requires a container runtime")?;
        match setup.runtime {
            RuntimeKind::Docker => open_docker(setup, options, tasks, shutdown).await,
            RuntimeKind::Cri => open_cri(setup, options, tasks, shutdown).await,
            RuntimeKind::Builtin => open_builtin(setup, options, tasks, shutdown).await,
        }
    }

    async fn open_network(&self, context: &Context<'_>, pod_cidr: Cidrs) -> anyhow::Result<Option<Arc<Network>>> {
        let Context { options, runtime, tasks, shutdown, .. } = context;
        if options.pod_network == PodNetwork::Cni {
            runtime.set_pod_cidr(pod_cidr).await.context("cannot send the node's pod CIDR to the runtime")?;
            return Ok(None);
        }
        if !options.wireguard {
            wireguard::clean_up().await.context("cannot disable WireGuard")?;
        }
        let network =
            Arc::new(Network::install(pod_cidr, &options.network()).await.context("cannot set up the pod network")?);
        if let Some(setup) = Setup::recorded(options)?.filter(Setup::has_own_plugin) {
            let requests =
                cni_plugin::install(&setup.cni, &options.root_dir).context("cannot install the CNI plugin")?;
            tasks.spawn("cni plugin", requests.serve(network.clone(), shutdown.clone()));
        }
        Ok(Some(network))
    }

    fn add_watches(&self, builder: Builder, node: &str) -> Builder {
        let local = Selection { labels: format!("{}={node}", objects::volume::local::NODE), ..Default::default() };
        // All nodes for routes, and Services for environment variables.
        builder
            .aggregate::<Pod, BurstableCpu>()
            .watch::<Node>(Selection::default())
            .watch::<Service>(Selection::default())
            .watch::<PersistentVolume>(local)
            .watch::<CsiDriver>(Selection::default())
    }

    fn services(&self, context: &Context) -> Option<Cache<Service>> {
        Some(context.reflector.cache())
    }

    fn events(&self, recorder: Recorder) -> Events {
        Events::new(recorder, ContainerEvents::All)
    }

    fn prober(&self, context: &Context) -> Prober {
        Prober::Real {
            runtime: context.runtime.clone(),
            node_ips: context.profile.ips.clone(),
            counts: ProbeCounts::default(),
        }
    }

    fn usage_meter(&self) -> Option<Meter> {
        Some(Meter::default())
    }

    fn kernel_check(&self) -> KernelCheck {
        missing_features
    }

    fn has_app_armor(&self) -> bool {
        machine_info::has_app_armor()
    }

    fn remembers_node(&self, _: &Options) -> bool {
        true
    }

    fn volumes(&self, options: &Options) -> Option<Volumes> {
        Some(options.volumes())
    }

    fn csi_volumes(&self, context: &Context, tokens: &Arc<PodTokens>) -> Option<Arc<CsiVolumes>> {
        let setup = csi::Setup {
            client: context.client.clone(),
            node: context.options.node_name.clone(),
            root: context.options.plugin_root.clone()?,
            pods: context.options.volumes().uids(),
            reflector: context.reflector.clone(),
            tokens: tokens.clone(),
            recorder: context.recorder.clone(),
        };
        let opened = CsiVolumes::open(setup);
        opened.inspect_err(|error| warn!(%error, "CSI volumes are unavailable on this node")).ok().map(Arc::new)
    }

    fn start_volume_cleaner(&self, context: &Context) {
        let Context { options, client, reflector, recorder, tasks, shutdown, .. } = context;
        let data =
            VolumeData { client: client.clone(), node: options.node_name.clone(), root: options.volume_folders() };
        let retention = options.deleted_volume_retention;
        let run = local_folder::run(reflector.clone(), data, retention, recorder.clone(), shutdown.clone());
        tasks.spawn("volume directories", run);
    }

    async fn pull_records(&self, context: &Context<'_>) -> PullRecords {
        let root = &context.options.root_dir;
        let path = pull_records::path(root);
        // Version 0.1 ran pods and kept no records.
        let is_upgraded = !path.exists() && root.join("pods").exists();
        let records = PullRecords::open(Some(path));
        if let Ok(images) = context.runtime.images().await {
            if is_upgraded && context.profile.version.has_registry_digests {
                records.adopt(images.iter().filter(|image| !image.digests.is_empty()));
            }
            records.settle(&images);
        }
        records
    }

    fn thresholds<'a>(&self, options: &'a Options) -> &'a [Threshold] {
        &options.eviction.thresholds
    }

    fn pressures(&self, context: &Context) -> Pressures {
        machine(context).pressures(self.thresholds(context.options))
    }

    fn start_eviction(&self, context: &Context, executor: &PodExecutor, node: Node, evictions: mpsc::Sender<Eviction>) {
        let Context { options, runtime, profile, pods, events, tasks, shutdown, .. } = context;
        if let Some(message) = options.volumes().node_dns_warning() {
            events.node_warning(&node, "CheckLimitsForResolvConf", &message);
        }
        let images = Arc::new(ImageCollector::new(
            runtime.clone(),
            executor.image_pulls.records.clone(),
            options.images.collection.clone(),
            profile.version.image_dir.clone(),
            events.clone(),
            node.clone(),
        ));
        tasks.spawn("image garbage collection", images.clone().run(shutdown.clone()));
        let kills = system_oom::run(node.clone(), events.clone(), options.eviction.interval, shutdown.clone());
        tasks.spawn("system OOM events", kills);
        let manager = EvictionManager {
            options: options.eviction.clone(),
            machine: machine(context),
            node,
            node_config: executor.node_config.clone(),
            pods: pods.clone(),
            runtime: runtime.clone(),
            volumes: options.volumes(),
            images,
            deleted_pods: executor.deleted_pods.clone(),
            events: events.clone(),
            pressures: executor.pressures.clone(),
            evictions,
            metrics: executor.metrics.clone(),
        };
        tasks.spawn("eviction", manager.run(shutdown.clone()));
    }
}

async fn open_docker(
    setup: Setup,
    options: &Options,
    tasks: &Tasks,
    shutdown: &Shutdown,
) -> anyhow::Result<Arc<dyn Runtime>> {
    let docker = Docker::connect(&setup.socket, &options.node_name, &options.pause_image).await;
    let docker = docker.context("cannot connect to Docker")?.with_log_driver(options.log_driver);
    let docker = docker.with_pause_binary(options.pause_binary.clone());
    let docker = docker.with_cni(options.cni_caller(setup.pod_network, &setup.cni));
    docker.check_support().await.context("cannot use Docker")?;
    setup.adopt(options).await?;
    docker.ensure_pause_image(options.pause_binary.as_ref()).await.context("cannot create the pause image")?;
    let folders = LogFolders::new(&options.root_dir);
    match options.pod_logs.clone() {
        Some(pods_dir) => {
            let logs = PodLogs::new(docker.clone(), pods_dir, folders);
            tasks.spawn("pod logs", logs.run(options.relist_interval, shutdown.clone()));
        }
        None => _ = folders.remove_all().inspect_err(|error| warn!(%error, "cannot remove copied pod logs")),
    }
    if docker.calls_network_plugins() {
        tasks.spawn(
            "removed sandboxes",
            docker.clone().keep_disconnecting_removed(options.relist_interval, shutdown.clone()),
        );
    }
    Ok(Arc::new(docker))
}

async fn open_cri(
    mut setup: Setup,
    options: &Options,
    tasks: &Tasks,
    shutdown: &Shutdown,
) -> anyhow::Result<Arc<dyn Runtime>> {
    let connect = async {
        let cri = Cri::connect(&setup.socket, options.node_settings()).await?;
        Ok((cri.settings().await?, cri))
    };
    let (settings, cri) =
        with_timeout(CONNECT_TIMEOUT, connect).await.context("cannot connect to the container runtime")?;
    let names_folders = !settings.cni_bin_dirs.is_empty() && settings.cni_conf_dir.is_some();
    if !settings.cni_bin_dirs.is_empty() {
        setup.cni.bin_dirs = settings.cni_bin_dirs;
    }
    setup.cni.conf_dir = settings.cni_conf_dir.unwrap_or(setup.cni.conf_dir);
    setup.adopt(options).await?;
    let cri = cri.with_plugins(options.cni_caller(setup.pod_network, &setup.cni).filter(|_| names_folders));
    tasks.spawn("log rotation", rotate_logs(cri.clone(), options.relist_interval, shutdown.clone()));
    Ok(Arc::new(cri))
}

async fn open_builtin(
    setup: Setup,
    options: &Options,
    tasks: &Tasks,
    shutdown: &Shutdown,
) -> anyhow::Result<Arc<dyn Runtime>> {
    let builtin =
        options.open_builtin(setup.pod_network, &setup.cni).await.context("cannot initialize the built-in runtime")?;
    setup.adopt(options).await?;
    tasks.spawn("log rotation", rotate_logs(builtin.clone(), options.relist_interval, shutdown.clone()));
    Ok(Arc::new(builtin))
}

fn machine(Context { options, profile, .. }: &Context) -> Machine {
    Machine {
        node_fs: options.root_dir.clone(),
        image_fs: profile.version.image_dir.clone(),
        has_logs_on_image_fs: matches!(options.runtime, RuntimeChoice::Docker { .. }),
        pods_cgroup: root_cgroup(profile.version.cgroup_driver, &options.cgroup_root),
        pods_memory_bytes: match u64::try_from(profile.pod_limits.memory_bytes) {
            Ok(limit @ 1..) => limit,
            _ => profile.machine.memory_bytes,
        },
    }
}
