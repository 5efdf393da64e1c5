//! Docker Engine as the container runtime, through its HTTP API.
//!
//! Docker neither restarts containers nor connects them to a network: the kubelet does. Containers are found by their
//! labels. Their names are unique, so that no container is created twice.

mod cni_network;
mod config;
mod convert;
mod exec;
mod image_store;
mod log_driver;
mod pod_logs;
mod progress;
mod se_linux;
mod support;
mod user;

use std::{
    borrow::Cow,
    collections::{BTreeSet, HashMap},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use bollard::{
    Docker as Engine,
    auth::DockerCredentials,
    models::{ContainerInspectResponse, ImageInspect, SystemInfoCgroupDriverEnum},
    query_parameters::{
        CreateContainerOptions, CreateImageOptions, EventsOptions, ExportImageOptions, ImportImageOptions,
        InspectContainerOptions, InspectImageOptions, ListContainersOptions, ListImagesOptions, LogsOptions,
        RemoveContainerOptions, RemoveImageOptions, StartContainerOptions, StatsOptions, StopContainerOptions,
        WaitContainerOptions,
    },
};
use bytes::Bytes;
use files::disk_use::{FileUse, disk_use};
use futures::{StreamExt, TryStreamExt, future::join_all, stream::BoxStream};
use kubelet_host::{config_file, tasks};
use objects::ip_family::Cidrs;
use parking_lot::RwLock;
use tokio::sync::{OnceCell, broadcast};

use super::{
    CgroupDriver, ContainerConfig, ContainerSummary, DiscardedLimits, Error, Event, ExecResult, Image, LogOptions,
    Mount, PodState, PullProgress, RecursiveReadOnly, RegistryCredentials, Resources, Runtime, Sandbox, SandboxConfig,
    Seccomp, Session, Stats, Streams, Version, archive, cdi,
    cni::Cni,
    image_mount,
    labels::{self, NODE, POD_UID},
    logs::{self, LogFormat},
    namespace::NetworkNamespace,
};
use convert::{runtime_error, split_tag};
pub use log_driver::LogDriver;
pub use pod_logs::PodLogs;

const NAME: &str = "docker";

/// Timeout of API calls. Calls that wait for a container have their own.
const CALL_TIMEOUT_SECONDS: u64 = 120;

/// The first version of Docker's API with recursive read-only mounts.
const RECURSIVE_READ_ONLY_SINCE: (usize, usize) = (1, 44);

/// The first version of Docker's API with annotations.
const ANNOTATIONS_SINCE: (usize, usize) = (1, 43);

/// How long to wait for an engine to identify itself. A socket-activated engine has to start first.
const DETECTION_TIMEOUT: Duration = Duration::from_secs(10);

/// How long to wait for a killed command to end.
const KILL_TIMEOUT: Duration = Duration::from_secs(2);

/// Started containers that wait for the copy of their log to begin. With more, all containers are listed.
const STARTS_MAX: usize = 256;

/// A Docker Engine and the containers of one node in it.
#[derive(Clone)]
pub struct Docker {
    socket: PathBuf,
    /// Replaced after each outage: Docker may be back with another version of its API.
    engine: Arc<RwLock<Engine>>,
    node: String,
    pause_image: String,
    /// The program of the pause image; None: the built-in one.
    pause_binary: Option<PathBuf>,
    /// Whether the kubelet may give containers a lower OOM score than its own.
    may_lower_oom_score: bool,
    /// That of new containers. Others keep theirs.
    log_driver: LogDriver,
    /// Docker's folder, once it was needed.
    root_dir: Arc<OnceCell<PathBuf>>,
    /// Gets the id of each container that is started.
    starts: broadcast::Sender<String>,
    /// None: the kubelet connects sandboxes itself.
    cni: Option<Arc<Cni>>,
}

/// A client that speaks the newest version of the API that both sides know.
pub(super) async fn negotiate(socket: &Path) -> Result<Engine, bollard::errors::Error> {
    let engine =
        Engine::connect_with_unix(&socket.display().to_string(), CALL_TIMEOUT_SECONDS, bollard::API_DEFAULT_VERSION);
    engine?.negotiate_version().await
}

/// Why the engine at this socket cannot run pods, and the remedy. `None` if it is supported or does not respond.
/// Blocks, also when called from asynchronous code.
pub fn unsupported_engine(socket: &Path) -> Option<&'static str> {
    let socket = socket.to_owned();
    let thread = std::thread::Builder::new().spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().ok()?;
        let ask = async {
            let engine = negotiate(&socket).await.ok()?;
            support::refusal(&engine.version().await.ok()?, &engine.info().await.ok()?)
        };
        runtime.block_on(async { tokio::time::timeout(DETECTION_TIMEOUT, ask).await.ok()? })
    });
    thread.ok()?.join().ok()?
}

impl Docker {
    /// Connects to Docker Engine at a Unix socket.
    ///
    /// # Errors
    /// Docker does not answer.
    pub async fn connect(socket: &Path, node: &str, pause_image: &str) -> Result<Self, Error> {
        let unavailable = |error: bollard::errors::Error| {
            Error::Unavailable(format!("{}: {error}: is dockerd running?", socket.display()))
        };
        let engine = negotiate(socket).await.map_err(unavailable)?;
        let may_lower_oom_score = may_lower_oom_score();
        if !may_lower_oom_score {
            tracing::info!("CAP_SYS_RESOURCE is missing: pods cannot have an OOM score below the kubelet's");
        }
        Ok(Self {
            socket: socket.to_owned(),
            engine: Arc::new(RwLock::new(engine)),
            node: node.to_owned(),
            pause_image: pause_image.to_owned(),
            pause_binary: None,
            may_lower_oom_score,
            log_driver: LogDriver::default(),
            root_dir: Arc::default(),
            starts: broadcast::Sender::new(STARTS_MAX),
            cni: None,
        })
    }

    #[must_use]
    pub fn with_log_driver(self, log_driver: LogDriver) -> Self {
        Self { log_driver, ..self }
    }

    #[must_use]
    pub fn with_pause_binary(self, pause_binary: Option<PathBuf>) -> Self {
        Self { pause_binary, ..self }
    }

    fn engine(&self) -> Engine {
        self.engine.read().clone()
    }

    /// # Errors
    /// This engine cannot run the pods of a node, or does not answer.
    pub async fn check_support(&self) -> Result<(), Error> {
        let engine = self.engine();
        let (version, info) = tokio::try_join!(engine.version(), engine.info()).map_err(runtime_error)?;
        let refused = |why| Error::Refused(format!("{}: {why}", self.socket.display()));
        support::refusal(&version, &info).map(refused).map_or(Ok(()), Err)
    }

    /// Creates the pause image from this program, or from the built-in one, unless it is up to date.
    ///
    /// # Errors
    /// The program cannot be read, or Docker rejects the image.
    pub async fn ensure_pause_image(&self, binary: Option<&PathBuf>) -> Result<(), Error> {
        let program = match binary {
            None => Cow::Borrowed(pause::PROGRAM),
            Some(path) => {
                // trusted: installed by the administrator
                let program = tokio::fs::read(path).await;
                let read_error =
                    |error| Error::Refused(format!("cannot read the pause binary {}: {error}", path.display()));
                Cow::Owned(program.map_err(read_error)?)
            }
        };
        let digest = archive::sha256(&program);
        let has_it = self.inspect_image(&self.pause_image).await.ok().and_then(|image| image.config);
        let known = has_it.and_then(|config| config.labels?.remove(PAUSE_DIGEST));
        if known.as_deref() == Some(&digest) {
            return Ok(());
        }
        let changes = ["ENTRYPOINT [\"/pause\"]".to_owned(), format!("LABEL {PAUSE_DIGEST}={digest}")];
        let archive = futures::stream::iter([Bytes::from(archive::tar_of("pause", &program))]).boxed();
        self.import_image(&self.pause_image, &changes, archive).await.map(drop)
    }

    fn filters(&self, more: &[String]) -> Option<HashMap<String, Vec<String>>> {
        let labels = [format!("{NODE}={}", self.node)].into_iter().chain(more.iter().cloned());
        Some([("label".to_owned(), labels.collect())].into())
    }

    async fn list(&self, labels: &[String]) -> Result<Vec<(String, bool, HashMap<String, String>)>, Error> {
        let options = ListContainersOptions { all: true, filters: self.filters(labels), ..Default::default() };
        let found = self.engine().list_containers(Some(options)).await.map_err(runtime_error)?;
        let read = |summary: bollard::models::ContainerSummary| {
            let running = summary.state.is_some_and(|state| state.to_string() == "running");
            Some((summary.id?, running, summary.labels?))
        };
        Ok(found.into_iter().filter_map(read).collect())
    }

    async fn inspect(&self, id: &str) -> Result<ContainerInspectResponse, Error> {
        self.engine().inspect_container(id, None::<InspectContainerOptions>).await.map_err(runtime_error)
    }

    async fn inspect_image(&self, name: &str) -> Result<ImageInspect, Error> {
        let found = self.engine().inspect_image(name, None::<InspectImageOptions>).await;
        found.map_err(|error| convert::image_error(name, error))
    }

    /// The folders of an image's layers, the topmost first.
    async fn layers(&self, image: &str) -> Result<Vec<PathBuf>, Error> {
        let found = self.inspect_image(image).await?;
        let info = self.engine().info().await.map_err(runtime_error)?;
        let unknown = |error| Error::Refused(format!("cannot find the layers of image {image}: {error}"));
        image_store::layers(&info, found).await.map_err(unknown)
    }

    /// The format and the newest file of a container's log; None if the kubelet cannot read it.
    async fn log_file(&self, container: &ContainerInspectResponse) -> Option<(LogFormat, PathBuf)> {
        let name = container.host_config.as_ref()?.log_config.as_ref()?.typ.as_ref()?;
        let driver = LogDriver::ALL.into_iter().find(|driver| driver.name() == name)?;
        let path = match driver {
            LogDriver::JsonFile => container.log_path.as_ref().filter(|path| !path.is_empty())?.into(),
            // Docker does not name this file.
            LogDriver::Local => {
                let asked = || async { self.version().await.map(|version| version.root_dir) };
                let root = self.root_dir.get_or_try_init(asked).await.ok()?;
                root.join("containers").join(container.id.as_ref()?).join("local-logs/container.log")
            }
        };
        Some((driver.format(), path))
    }

    /// Gives mounts the label that Docker has chosen for a container's files. Docker does that only for mounts of an older
    /// form, which lacks other options.
    async fn relabel(&self, id: &str, mounts: &[Mount]) -> Result<(), Error> {
        let paths: Vec<PathBuf> =
            mounts.iter().filter(|mount| mount.relabel).map(|mount| mount.host_path.clone()).collect();
        if paths.is_empty() {
            return Ok(());
        }
        let found = self.inspect(id).await?;
        // A privileged container may use all files, and its label would keep the pod's other containers from them.
        let is_confined = found.process_label.is_some_and(|label| !label.is_empty());
        let Some(label) = found.mount_label.filter(|label| is_confined && !label.is_empty()) else { return Ok(()) };
        let relabel = move || {
            let failed =
                |path: &Path, error| format!("cannot relabel {} with SELinux label {label}: {error}", path.display());
            paths.iter().try_for_each(|path| se_linux::relabel(path, &label).map_err(|error| failed(path, error)))
        };
        // There may be many files.
        let labelled = tasks::blocking(relabel).await.unwrap_or_else(|error| Err(error.to_string()));
        labelled.map_err(Error::Refused)
    }

    async fn start(&self, id: &str) -> Result<(), Error> {
        self.engine().start_container(id, None::<StartContainerOptions>).await.map(drop).map_err(runtime_error)
    }

    /// Creates a container, or returns the existing one of this name.
    async fn create(&self, name: String, mut body: bollard::models::ContainerCreateBody) -> Result<String, Error> {
        body.host_config.get_or_insert_default().log_config = Some(config::log_config(self.log_driver));
        let options = CreateContainerOptions { name: Some(name.clone()), ..Default::default() };
        match self.engine().create_container(Some(options), body).await.map_err(runtime_error) {
            Ok(created) => Ok(created.id),
            Err(Error::Conflict(message)) => {
                let found = self.inspect(&name).await?;
                found.id.ok_or(Error::Conflict(message))
            }
            Err(error) => Err(error),
        }
    }
}

/// Waits until a container has exited and its output is complete.
async fn wait_for_exit(docker: Docker, id: String) {
    const RETRY: Duration = Duration::from_secs(1);
    loop {
        let options = WaitContainerOptions { condition: "not-running".to_owned() };
        let answer = std::pin::pin!(docker.engine().wait_container(&id, Some(options))).next().await;
        let is_over = match answer {
            Some(Ok(_) | Err(bollard::errors::Error::DockerContainerWaitError { .. })) => true,
            Some(Err(error)) => runtime_error(error).is_not_found(),
            None => false,
        };
        if is_over {
            return;
        }
        // Containers may keep running while Docker is down.
        tokio::time::sleep(RETRY).await;
    }
}

/// Label with the hash of the program in the pause image.
const PAUSE_DIGEST: &str = "forestay.dev/pause-digest";

/// Tries it on the kubelet itself: lowering the OOM score needs CAP_SYS_RESOURCE, raising it again does not.
fn may_lower_oom_score() -> bool {
    const OWN: &str = "/proc/self/oom_score_adj";
    // trusted: provided by the kernel
    let Some(now) = std::fs::read_to_string(OWN).ok().and_then(|text| text.trim().parse::<i32>().ok()) else {
        return false;
    };
    let is_allowed = now > -1000 && std::fs::write(OWN, (now - 1).to_string()).is_ok();
    if is_allowed && let Err(error) = std::fs::write(OWN, now.to_string()) {
        tracing::debug!(%error, "cannot restore the kubelet's OOM score");
    }
    is_allowed
}

#[async_trait]
impl Runtime for Docker {
    async fn version(&self) -> Result<Version, Error> {
        let info = self.engine().info().await.map_err(runtime_error)?;
        let api = self.engine().client_version();
        let root_dir = PathBuf::from(info.docker_root_dir.as_deref().unwrap_or("/var/lib/docker"));
        let image_dir = image_store::folder(&info).await.unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot find containerd's image store: monitoring the disk that holds Docker's directory instead");
            None
        });
        let has_recursive_read_only = (api.major_version, api.minor_version) >= RECURSIVE_READ_ONLY_SINCE;
        let handler = |name| super::Handler { name, has_recursive_read_only, has_user_namespaces: false };
        Ok(Version {
            handlers: info
                .runtimes
                .iter()
                .flat_map(|all| all.keys().cloned())
                .chain([String::new()])
                .map(handler)
                .collect(),
            has_strict_groups: Some(true),
            // Containerd's image store gives images a digest when they are built or loaded.
            has_registry_digests: !image_store::is_containerd(&info),
            has_recursive_read_only,
            has_se_linux: info.security_options.iter().flatten().any(|option| option == "name=selinux"),
            name: NAME.to_owned(),
            version: info.server_version.unwrap_or_default(),
            cgroup_driver: match info.cgroup_driver {
                Some(SystemInfoCgroupDriverEnum::SYSTEMD) => CgroupDriver::Systemd,
                _ => CgroupDriver::Cgroupfs,
            },
            image_dir: image_dir.unwrap_or_else(|| root_dir.clone()),
            root_dir,
            discarded_limits: DiscardedLimits {
                cpu_shares: info.cpu_shares == Some(false),
                cpu_quota: info.cpu_cfs_quota == Some(false),
                memory: info.memory_limit == Some(false),
            },
        })
    }

    async fn ping(&self) -> Result<(), Error> {
        self.engine().ping().await.map(drop).map_err(runtime_error)
    }

    fn calls_network_plugins(&self) -> bool {
        self.cni.is_some()
    }

    async fn network_problem(&self) -> Result<Option<String>, Error> {
        let Some(cni) = &self.cni else { return Ok(None) };
        Ok(cni.check().await.err().map(super::network_status::plugin_not_ready))
    }

    async fn set_pod_cidr(&self, cidrs: Cidrs) -> Result<(), Error> {
        self.cni.iter().for_each(|cni| cni.set_pod_cidr(cidrs));
        Ok(())
    }

    async fn pods(&self) -> Result<Vec<ContainerSummary>, Error> {
        let found = self.list(&[]).await?;
        Ok(found
            .iter()
            .filter_map(|(id, running, labels)| ContainerSummary::from_labels(id, *running, labels))
            .collect())
    }

    async fn containers_of_any_node(&self, uid: &str) -> Result<Vec<ContainerSummary>, Error> {
        // Any node's, but none of Kubernetes' own kubelet.
        let filters = Some([("label".to_owned(), vec![NODE.to_owned(), format!("{POD_UID}={uid}")])].into());
        let options = ListContainersOptions { all: true, filters, ..Default::default() };
        let found = self.engine().list_containers(Some(options)).await.map_err(runtime_error)?;
        let read = |summary: bollard::models::ContainerSummary| {
            let has_ended =
                summary.state.is_some_and(|state| matches!(&*state.to_string(), "created" | "exited" | "dead"));
            ContainerSummary::from_labels(&summary.id?, !has_ended, &summary.labels?)
        };
        Ok(found.into_iter().filter_map(read).collect())
    }

    async fn pod(&self, uid: &str) -> Result<PodState, Error> {
        let found = self.list(&[format!("{POD_UID}={uid}")]).await?;
        let inspected = join_all(found.iter().map(|(id, ..)| self.inspect(id))).await;
        let mut state = PodState::default();
        for one in inspected {
            match one {
                Ok(container) => {
                    let user = user::of(&container);
                    convert::add_to_pod(container, user, &mut state);
                }
                // Removed after it was listed.
                Err(error) if error.is_not_found() => {}
                Err(error) => return Err(error),
            }
        }
        let has_plugins =
            |id: &str| found.iter().any(|(listed, _, labels)| listed == id && labels.contains_key(cni_network::LABEL));
        state
            .sandboxes
            .iter_mut()
            .filter(|sandbox| has_plugins(&sandbox.id))
            .try_for_each(|it| self.add_addresses(it))?;
        Ok(state.newest_first())
    }

    async fn events(&self) -> Result<BoxStream<'static, Result<Event, Error>>, Error> {
        let engine = negotiate(&self.socket).await.map_err(runtime_error)?;
        *self.engine.write() = engine;
        let mut filters = self.filters(&[]).unwrap_or_default();
        filters.insert("type".to_owned(), vec!["container".to_owned()]);
        let actions = ["start", "die", "oom", "destroy"].map(str::to_owned);
        filters.insert("event".to_owned(), actions.to_vec());
        let options = EventsOptions { filters: Some(filters), ..Default::default() };
        let events = self.engine().events(Some(options)).filter_map(async |event| match event {
            Ok(event) => {
                let uid = event.actor?.attributes?.remove(POD_UID)?;
                Some(Ok(Event::Pod { uid }))
            }
            Err(error) => Some(Err(runtime_error(error))),
        });
        Ok(events.boxed())
    }

    async fn start_sandbox(&self, config: &SandboxConfig) -> Result<Sandbox, Error> {
        if config.first_host_id.is_some() {
            let message = "hostUsers: false requires per-pod user namespaces, which Docker does not support: use a node with --runtime cri";
            return Err(Error::Refused(message.to_owned()));
        }
        let cni = self.cni.as_ref().filter(|_| !config.host_network);
        let mut labels = labels::sandbox_labels(&self.node, config);
        labels.extend(cni.map(|_| (cni_network::LABEL.to_owned(), String::new())));
        let body = config::sandbox(config, &self.pause_image, labels, self.may_lower_oom_score);
        let id = match self.create(labels::sandbox_name(config), body.clone()).await {
            // `docker image prune -a` removes it from a node without pods.
            Err(error) if error.is_not_found() => {
                self.ensure_pause_image(self.pause_binary.as_ref()).await?;
                self.create(labels::sandbox_name(config), body).await?
            }
            created => created?,
        };
        self.start(&id).await?;
        let mut state = PodState::default();
        convert::add_to_pod(self.inspect(&id).await?, None, &mut state);
        let sandbox = state.sandboxes.pop().filter(|sandbox| sandbox.running);
        let sandbox = sandbox.ok_or_else(|| {
            Error::Refused("the sandbox exited immediately: is the pause binary built for this architecture?".into())
        })?;
        if !config.host_network && sandbox.network_namespace == NetworkNamespace::Unknown {
            self.remove_container(&id).await?;
            let message = "the sandbox's process is not visible: run forestay on the Docker host, in the same PID namespace as dockerd";
            return Err(Error::Refused(message.to_owned()));
        }
        let Some(cni) = cni else { return Ok(sandbox) };
        match cni.add(&id, &sandbox.network_namespace, config).await {
            Ok(ips) => Ok(Sandbox { ips, ..sandbox }),
            Err(error) => {
                // If it stays, it counts as stopped, and is removed before the next one starts.
                if let Err(error) = self.remove_sandbox(&id).await {
                    tracing::warn!(%error, "cannot remove a sandbox that has no network");
                }
                Err(Error::Refused(format!("failed to setup network for sandbox: {error}")))
            }
        }
    }

    async fn stop_sandbox(&self, id: &str) -> Result<(), Error> {
        self.disconnect(id).await?;
        self.stop_container(id, Duration::ZERO).await
    }

    async fn remove_sandbox(&self, id: &str) -> Result<(), Error> {
        self.disconnect(id).await?;
        self.remove_container(id).await
    }

    async fn create_container(&self, config: &ContainerConfig) -> Result<String, Error> {
        let version = self.engine().client_version();
        let version = (version.major_version, version.minor_version);
        let mut config = Cow::Borrowed(config);
        if !config.cdi_devices.is_empty() {
            let specs = tasks::blocking(|| cdi::FOLDERS.map(|folder| cdi::read(Path::new(folder)))).await;
            let specs = specs.map_err(|error| Error::Refused(format!("cannot read CDI specs: {error}")))?;
            // Asked each time: Docker may have been restarted with other features.
            let info = self.engine().info().await.map_err(runtime_error)?;
            let applied = cdi::apply(config.into_owned(), &specs, &info.cdi_spec_dirs.unwrap_or_default());
            config = Cow::Owned(applied.map_err(|error| Error::Refused(error.to_string()))?);
        }
        let config = &*config;
        if !config.annotations.is_empty() && version < ANNOTATIONS_SINCE {
            tracing::warn!(
                container = config.name, annotations = ?config.annotations,
                "device plugin annotations have no effect: they require Docker 24 or newer"
            );
        }
        let is_recursive = |mount: &Mount| mount.recursive_read_only == RecursiveReadOnly::Enabled;
        if config.mounts.iter().any(is_recursive) && version < RECURSIVE_READ_ONLY_SINCE {
            let message = "volumeMounts: recursiveReadOnly: Enabled requires Docker 25 or newer: use IfPossible";
            return Err(Error::Refused(message.to_owned()));
        }
        let labels = labels::container_labels(&self.node, config);
        let mut body = config::container(config, labels, self.may_lower_oom_score);
        // Older Docker versions mask fewer paths by default.
        body.host_config.get_or_insert_default().masked_paths =
            (!config.security.privileged).then(crate::protected_paths::masked);
        if config.security.has_strict_groups && !config.security.user.contains(':') {
            let message =
                "supplementalGroupsPolicy is Strict, but the group of the container's user is unknown: set runAsGroup";
            let layers = self.layers(&config.image).await.map_err(|error| match error {
                Error::Refused(why) => Error::Refused(format!("{message} ({why})")),
                error => error,
            })?;
            let user = user::with_primary_group(&config.security.user, &layers);
            body.user = Some(user.ok_or_else(|| Error::Refused(message.to_owned()))?);
        }
        if let Seccomp::Profile(path) = &config.security.seccomp {
            let profile = config_file::read(path);
            let failed = |error| Error::Refused(format!("cannot load seccomp profile {}: {error}", path.display()));
            let options = &mut body.host_config.get_or_insert_default().security_opt;
            options.get_or_insert_default().push(format!("seccomp={}", profile.map_err(failed)?));
        }
        let id = self.create(labels::container_name(config), body).await?;
        self.relabel(&id, &config.mounts).await?;
        Ok(id)
    }

    async fn start_container(&self, id: &str) -> Result<(), Error> {
        self.start(id).await?;
        // Nobody listens if logs are not copied.
        let _ = self.starts.send(id.to_owned());
        Ok(())
    }

    async fn update_resources(&self, id: &str, resources: &Resources) -> Result<(), Error> {
        let updated = self.engine().update_container(id, config::update(resources)).await;
        updated.map_err(runtime_error)
    }

    async fn set_cpus(&self, id: &str, cpus: &str) -> Result<(), Error> {
        let update = bollard::models::ContainerUpdateBody { cpuset_cpus: Some(cpus.to_owned()), ..Default::default() };
        self.engine().update_container(id, update).await.map_err(runtime_error)
    }

    async fn stop_container(&self, id: &str, grace: Duration) -> Result<(), Error> {
        let seconds = i32::try_from(grace.as_secs()).unwrap_or(i32::MAX);
        let engine = self.engine().with_timeout(grace + Duration::from_secs(CALL_TIMEOUT_SECONDS));
        // Docker uses the stop signal that the container was created with.
        let options = StopContainerOptions { t: Some(seconds), signal: None };
        match engine.stop_container(id, Some(options)).await.map(drop).map_err(runtime_error) {
            Err(error) if error.is_not_found() => Ok(()),
            outcome => outcome,
        }
    }

    async fn remove_container(&self, id: &str) -> Result<(), Error> {
        let options = RemoveContainerOptions { force: true, v: true, ..Default::default() };
        match self.engine().remove_container(id, Some(options)).await.map_err(runtime_error) {
            Err(error) if error.is_not_found() => Ok(()),
            // "removal already in progress": the next inspection shows the result.
            Err(Error::Conflict(_)) => Ok(()),
            outcome => outcome,
        }
    }

    async fn image(&self, name: &str) -> Result<Option<Image>, Error> {
        match self.inspect_image(name).await {
            Ok(image) => Ok(Some(Image {
                is_copy: false,
                id: image.id.unwrap_or_default(),
                names: image.repo_tags.unwrap_or_default(),
                digests: image.repo_digests.unwrap_or_default(),
                size_bytes: image.size.unwrap_or_default(),
                user: image.config.and_then(|config| config.user).unwrap_or_default(),
            })),
            Err(error) if error.is_not_found() => Ok(None),
            Err(error) => Err(error),
        }
    }

    async fn images(&self) -> Result<Vec<Image>, Error> {
        let found = self.engine().list_images(None::<ListImagesOptions>).await.map_err(runtime_error)?;
        let mut images: Vec<Image> = found.into_iter().map(convert::image).collect();
        images.sort_by(|one, other| (&one.names, &one.id).cmp(&(&other.names, &other.id)));
        Ok(images)
    }

    async fn images_in_use(&self) -> Result<BTreeSet<String>, Error> {
        let options = ListContainersOptions { all: true, ..Default::default() };
        let found = self.engine().list_containers(Some(options)).await.map_err(runtime_error)?;
        let of_containers = found.into_iter().filter_map(|container| container.image_id);
        Ok(of_containers.chain(image_mount::mounted()).collect())
    }

    async fn delete_image(&self, name: &str) -> Result<(), Error> {
        let mounted = image_mount::mounted();
        if !mounted.is_empty() && self.image(name).await?.is_some_and(|image| mounted.contains(&image.id)) {
            return Err(Error::Conflict(format!("image {name} is mounted as a volume by a pod")));
        }
        let removed = self.engine().remove_image(name, None::<RemoveImageOptions>, None).await;
        removed.map(drop).map_err(runtime_error)
    }

    async fn mount_image(&self, id: &str, target: &Path) -> Result<(), Error> {
        image_mount::mount(id, &self.layers(id).await?, target)
    }

    /// Other images may be private to the host.
    async fn imported_names(&self, used: &[String]) -> Result<Vec<String>, Error> {
        Ok(used.to_vec())
    }

    async fn save_image(&self, name: &str, target: std::fs::File) -> Result<(), Error> {
        let engine = self.engine().with_timeout(Duration::from_mins(30));
        let chunks = engine.export_image(name, None::<ExportImageOptions>).map_err(std::io::Error::other).boxed();
        let (mut source, mut target) = (tokio_util::io::StreamReader::new(chunks), tokio::fs::File::from_std(target));
        let copied = tokio::io::copy_buf(&mut source, &mut target).await;
        copied.map(drop).map_err(|error| Error::Refused(format!("cannot save image {name}: {error}")))
    }

    async fn load_images(&self, archive: BoxStream<'static, Bytes>) -> Result<Vec<String>, Error> {
        let steps = self.engine().import_image(ImportImageOptions::default(), bollard::body_stream(archive), None);
        let steps: Vec<bollard::models::BuildInfo> = steps.try_collect().await.map_err(runtime_error)?;
        let names: Vec<String> =
            steps.iter().filter_map(|step| convert::loaded_image(step.stream.as_deref()?)).collect();
        if names.is_empty() {
            return Err(Error::Refused(
                "the archive contains no image: create the archive with `docker save`".to_owned(),
            ));
        }
        Ok(names)
    }

    async fn pull_image(
        &self,
        name: &str,
        credentials: Option<&RegistryCredentials>,
        report: &(dyn Fn(PullProgress) + Sync),
    ) -> Result<(), Error> {
        let (from_image, tag) = split_tag(name);
        let options = CreateImageOptions { from_image: Some(from_image), tag: Some(tag), ..Default::default() };
        let credentials = credentials.map(|credentials| DockerCredentials {
            username: Some(credentials.username.clone()),
            password: Some(credentials.password.clone()),
            ..Default::default()
        });
        let mut layers = progress::Layers::new();
        let messages = self.engine().create_image(Some(options), None, credentials);
        progress::finish(messages.map_ok(move |message| layers.count(&message).into_iter().for_each(report))).await
    }

    async fn import_image(
        &self,
        name: &str,
        changes: &[String],
        archive: BoxStream<'static, Bytes>,
    ) -> Result<String, Error> {
        let (is_saved, archive) = archive::detect_saved_image(archive).await;
        let body = bollard::body_stream(archive);
        if is_saved {
            let steps = self.engine().import_image(ImportImageOptions::default(), body, None);
            steps.try_for_each(async |_| Ok(())).await.map_err(runtime_error)?;
        } else {
            let (repo, tag) = split_tag(name);
            let options = CreateImageOptions {
                from_src: Some("-".to_owned()),
                repo: Some(repo),
                tag: Some(tag),
                changes: changes.to_vec(),
                ..Default::default()
            };
            let steps = self.engine().create_image(Some(options), Some(body), None);
            steps.try_for_each(async |_| Ok(())).await.map_err(runtime_error)?;
        }
        let image = self.image(name).await?;
        image
            .map(|image| image.id)
            .ok_or_else(|| Error::NotFound(format!("the archive contains no image named {name}")))
    }

    async fn logs(&self, id: &str, options: &LogOptions) -> Result<BoxStream<'static, Result<Bytes, Error>>, Error> {
        // Reports a missing container as an error instead of an empty log.
        let found = self.inspect(id).await?;
        if let Some((format, path)) = self.log_file(&found).await {
            match logs::read(format, path, options, wait_for_exit(self.clone(), id.to_owned())).await {
                Ok(log) => return Ok(log),
                // Docker may run in another mount namespace.
                Err(error) => tracing::debug!(id, %error, "cannot read the log file, falling back to Docker's log API"),
            }
        }
        let since = options.since.map_or(0, |since| since.as_second().max(0));
        let since = i32::try_from(since).unwrap_or(i32::MAX);
        let options = LogsOptions {
            follow: options.follow,
            stdout: true,
            stderr: true,
            since,
            timestamps: options.timestamps,
            tail: options.tail_lines.map_or_else(|| "all".to_owned(), |lines| lines.max(0).to_string()),
            ..Default::default()
        };
        let lines = self.engine().logs(id, Some(options));
        Ok(lines.map(|line| line.map(bollard::container::LogOutput::into_bytes).map_err(runtime_error)).boxed())
    }

    async fn exec(&self, id: &str, command: &[String], streams: &Streams) -> Result<Session, Error> {
        Ok(exec::exec(&self.engine(), id, command, streams).await?.0)
    }

    async fn attach(&self, id: &str, streams: &Streams) -> Result<Session, Error> {
        exec::attach(&self.engine(), id, streams).await
    }

    async fn exec_wait(&self, id: &str, command: &[String], limit: Duration) -> Result<ExecResult, Error> {
        let streams = Streams { stdout: true, stderr: true, ..Default::default() };
        let engine = self.engine();
        let start = exec::exec(&engine, id, command, &streams);
        let started = tokio::time::timeout(exec::DELAY_MAX, start).await;
        let (mut session, exec) = started
            .map_err(|_| Error::Unavailable(format!("the command did not start within {:?}", exec::DELAY_MAX)))??;
        let result = exec::collect(&engine, &mut session, &exec, limit).await;
        if matches!(result, Err(Error::Timeout { .. })) {
            // Do not wait for an engine that hangs.
            let kill = exec::kill(&engine, id, &exec);
            let _ = tokio::time::timeout(KILL_TIMEOUT, kill).await;
        }
        result
    }

    async fn stats(&self, id: &str) -> Result<Stats, Error> {
        let options = StatsOptions { stream: false, one_shot: true };
        let mut stats = std::pin::pin!(self.engine().stats(id, Some(options)));
        match stats.next().await {
            Some(Ok(stats)) => Ok(convert::stats(&stats)),
            Some(Err(error)) => Err(runtime_error(error)),
            None => Err(Error::NotFound(format!("No such container: {id}"))),
        }
    }

    async fn disk_use(&self, id: &str) -> Result<crate::ContainerDiskUse, Error> {
        let found = self.inspect(id).await?;
        let log = self.log_file(&found).await;
        let layer = image_store::upper_dir(&found);
        let measured = tasks::blocking(move || {
            let log = log.map(|(_, path)| logs::disk_use(&path)).unwrap_or_default();
            (layer.and_then(|layer| disk_use(Path::new(&layer)).ok()), log)
        });
        let (layer, log) = measured.await.unwrap_or_default();
        if let Some(layer) = layer {
            return Ok(crate::ContainerDiskUse { layer, log });
        }
        // Docker may run in another mount namespace, or have another storage driver.
        let options = Some(InspectContainerOptions { size: true });
        let found = self.engine().inspect_container(id, options).await.map_err(runtime_error)?;
        let bytes = found.size_rw.and_then(|bytes| u64::try_from(bytes).ok()).unwrap_or(0);
        Ok(crate::ContainerDiskUse { layer: FileUse { bytes, inodes: 0 }, log })
    }
}
