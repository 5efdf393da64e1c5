//! A runtime behind Kubernetes' Container Runtime Interface, such as containerd.
//!
//! The runtime calls CNI plugins for each sandbox itself, and writes the logs. See docs/design/0036.

mod client;
mod config;
mod convert;
mod events;
mod images;
mod settings;
mod signals;
mod streams;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use files::disk_use::FileUse;
use futures::{StreamExt, future::join_all, stream::BoxStream};
use kubelet_host::{plugin_api::runtime::v1 as api, tasks};
use objects::ip_family::{Cidrs, Family};

use super::{
    CgroupDriver, ContainerConfig, ContainerSummary, DiscardedLimits, EXEC_OUTPUT_BYTES_MAX, Error, Event, ExecResult,
    Handler, Image, LogOptions, Mount, NodeSettings, PodState, PullProgress, RecursiveReadOnly, RegistryCredentials,
    Resources, Runtime, Sandbox, SandboxConfig, Session, Stats, Streams, Version, archive, cgroup_stats,
    cni::Cni,
    file_error, image_mount,
    labels::{NODE, POD_UID},
    logs::{self, LogFolders, LogFormat, LogWriter},
    network_status, protected_paths,
};
use client::{CALL_TIMEOUT, Client, IMAGES, RUNTIME, unless_gone};
pub use settings::Settings;

/// How long the runtime may take to start a command and to end it, beside the command's own time.
const EXEC_DELAY_MAX: Duration = Duration::from_secs(10);
/// How often the runtime is asked whether a container with a followed log has ended, or whether it knows a loaded image.
const POLL: Duration = Duration::from_millis(250);

/// A runtime and the containers of one node in it.
#[derive(Clone)]
pub struct Cri {
    client: Client,
    /// "containerd"
    name: String,
    version: String,
    node: Arc<config::Node>,
    log_folders: LogFolders,
    primary_family: Family,
    /// The runtime's plugins, to check their programs. None: they are not known, or are the kubelet's own.
    plugins: Option<Arc<Cni>>,
}

fn by_id(id: &str) -> api::Id {
    api::Id { id: id.to_owned(), verbose: false }
}

fn handler(handler: &api::RuntimeHandler) -> Handler {
    let features = handler.features.unwrap_or_default();
    Handler {
        name: handler.name.clone(),
        has_recursive_read_only: features.recursive_read_only_mounts,
        has_user_namespaces: features.user_namespaces,
    }
}

/// None if it was removed after it was listed.
fn if_present<T>(found: Result<T, Error>) -> Result<Option<T>, Error> {
    found.map(Some).or_else(|error| if error.is_not_found() { Ok(None) } else { Err(error) })
}

impl Cri {
    /// # Errors
    /// The runtime does not answer at this Unix socket.
    pub async fn connect(socket: &Path, node: NodeSettings<'_>) -> Result<Self, Error> {
        let client = Client::new(socket);
        let version: api::VersionResponse = client.runtime("Version", api::Empty {}).await?;
        Ok(Self {
            client,
            name: version.runtime_name,
            version: version.runtime_version,
            node: Arc::new(config::Node {
                name: node.name.to_owned(),
                pod_logs: node.pod_logs.map_or_else(|| node.root_dir.join("log/pods"), Path::to_owned),
                masked_paths: protected_paths::masked(),
            }),
            log_folders: LogFolders::new(node.root_dir),
            primary_family: node.primary_family,
            plugins: None,
        })
    }

    #[must_use]
    pub fn with_plugins(self, plugins: Option<Cni>) -> Self {
        Self { plugins: plugins.map(Arc::new), ..self }
    }

    /// # Errors
    /// The runtime does not answer.
    pub async fn settings(&self) -> Result<Settings, Error> {
        Ok(Settings::of(&self.status(true).await?))
    }

    async fn status(&self, verbose: bool) -> Result<api::StatusResponse, Error> {
        self.client.runtime("Status", api::StatusRequest { verbose }).await
    }

    async fn list_containers(&self, label_selector: BTreeMap<String, String>) -> Result<Vec<api::Container>, Error> {
        let request = api::ListContainersRequest { filter: Some(api::ContainerFilter { label_selector }) };
        Ok(self.client.runtime::<api::ListContainersResponse>("ListContainers", request).await?.containers)
    }

    /// Containers, then sandboxes, that have these labels.
    async fn list_all(&self, labels: &[(&str, &str)]) -> Result<(Vec<api::Container>, Vec<api::PodSandbox>), Error> {
        let label_selector: BTreeMap<_, _> = labels.iter().map(|&(key, value)| (key.into(), value.into())).collect();
        // In this order a container's sandbox is listed, too.
        let containers = self.list_containers(label_selector.clone()).await?;
        let request = api::ListPodSandboxRequest { filter: Some(api::PodSandboxFilter { label_selector }) };
        let sandboxes: api::ListPodSandboxResponse = self.client.runtime("ListPodSandbox", request).await?;
        Ok((containers, sandboxes.items))
    }

    async fn list(&self, labels: &[(&str, &str)]) -> Result<Vec<ContainerSummary>, Error> {
        let (containers, sandboxes) = self.list_all(labels).await?;
        let containers = containers.into_iter().filter_map(convert::container_summary);
        Ok(containers.chain(sandboxes.into_iter().filter_map(convert::sandbox_summary)).collect())
    }

    /// The id of this attempt of a container, or of the sandbox.
    async fn find(&self, uid: &str, container: Option<&str>, attempt: u32) -> Option<String> {
        let listed = self.list(&[(NODE, &self.node.name), (POD_UID, uid)]).await.ok()?;
        listed.into_iter().find(|one| one.container.as_deref() == container && one.attempt == attempt).map(|one| one.id)
    }

    async fn sandbox(&self, id: &str, is_running: bool) -> Result<Sandbox, Error> {
        let answer =
            self.client.runtime("PodSandboxStatus", api::Id { id: id.to_owned(), verbose: is_running }).await?;
        convert::sandbox(answer, self.primary_family)
            .ok_or_else(|| Error::Refused(format!("sandbox {id} has no status")))
    }

    async fn container(&self, id: &str) -> Result<api::ContainerStatus, Error> {
        let answer: api::ContainerStatusResponse = self.client.runtime("ContainerStatus", by_id(id)).await?;
        answer.status.ok_or_else(|| Error::Refused(format!("container {id} has no status")))
    }

    async fn container_stats(&self, id: &str) -> Result<api::ContainerStats, Error> {
        let answer: api::ContainerStatsResponse = self.client.runtime("ContainerStats", by_id(id)).await?;
        Ok(answer.stats.unwrap_or_default())
    }

    async fn list_images(&self) -> Result<Vec<api::Image>, Error> {
        Ok(self.client.images::<api::ListImagesResponse>("ListImages", api::Empty {}).await?.images)
    }

    /// A runtime ignores the fields that it does not know.
    fn lacks(&self, field: &str, remedy: &str) -> Error {
        Error::Refused(format!(
            "{field}: {} {} does not support this field on this node: {remedy}",
            self.name, self.version
        ))
    }

    /// Waits until a container has exited and its output is complete.
    async fn wait_for_exit(self, id: String) {
        loop {
            match self.container(&id).await {
                Ok(status) if status.state == convert::CONTAINER_EXITED => return,
                Err(error) if error.is_not_found() => return,
                // Containers keep running while the runtime is down.
                _ => tokio::time::sleep(POLL).await,
            }
        }
    }
}

#[async_trait]
impl LogWriter for Cri {
    fn log_folders(&self) -> &LogFolders {
        &self.log_folders
    }

    async fn reopen_log(&self, id: &str, _: &Path) -> Result<(), Error> {
        self.client.runtime::<api::Empty>("ReopenContainerLog", by_id(id)).await.map(drop)
    }
}

#[async_trait]
impl Runtime for Cri {
    async fn version(&self) -> Result<Version, Error> {
        let status = self.status(true).await?;
        let settings = Settings::of(&status);
        let config = self.client.runtime::<api::RuntimeConfigResponse>("RuntimeConfig", api::Empty {}).await;
        let image_dir = self.image_dir().await?;
        Ok(Version {
            name: self.name.clone(),
            version: self.version.trim_start_matches('v').to_owned(),
            cgroup_driver: match config.ok().and_then(|config| config.linux).map(|linux| linux.cgroup_driver) {
                Some(0) => CgroupDriver::Systemd,
                Some(_) => CgroupDriver::Cgroupfs,
                None => settings.cgroup_driver,
            },
            root_dir: image_dir.clone(),
            image_dir,
            discarded_limits: DiscardedLimits::default(),
            has_registry_digests: false,
            has_recursive_read_only: settings::features(&status, "").recursive_read_only_mounts,
            has_se_linux: settings.has_se_linux,
            handlers: status.runtime_handlers.iter().map(handler).collect(),
            has_strict_groups: status.features.map(|has| has.supplemental_groups_policy),
        })
    }

    async fn ping(&self) -> Result<(), Error> {
        settings::problem(&self.status(false).await?, "RuntimeReady").map(Error::Unavailable).map_or(Ok(()), Err)
    }

    fn calls_network_plugins(&self) -> bool {
        true
    }

    async fn network_problem(&self) -> Result<Option<String>, Error> {
        Ok(match (settings::problem(&self.status(false).await?, "NetworkReady"), &self.plugins) {
            (None, Some(plugins)) => plugins.problem_of_programs().await.map(network_status::plugin_not_ready),
            (problem, _) => problem,
        })
    }

    async fn set_pod_cidr(&self, cidrs: Cidrs) -> Result<(), Error> {
        let network_config = Some(api::NetworkConfig { pod_cidr: cidrs.to_string() });
        let request = api::UpdateRuntimeConfigRequest { runtime_config: Some(api::RuntimeConfig { network_config }) };
        self.client.runtime::<api::Empty>("UpdateRuntimeConfig", request).await.map(drop)
    }

    async fn pods(&self) -> Result<Vec<ContainerSummary>, Error> {
        self.list(&[(NODE, &self.node.name)]).await
    }

    async fn containers_of_any_node(&self, uid: &str) -> Result<Vec<ContainerSummary>, Error> {
        self.list(&[(POD_UID, uid)]).await
    }

    async fn pod(&self, uid: &str) -> Result<PodState, Error> {
        let listed = self.list(&[(NODE, &self.node.name), (POD_UID, uid)]).await?;
        let (containers, sandboxes): (Vec<_>, Vec<_>) = listed.into_iter().partition(|one| one.container.is_some());
        let mut state = PodState::default();
        for status in join_all(containers.iter().map(|one| self.container(&one.id))).await {
            state.containers.extend(if_present(status)?.and_then(|status| convert::container(&self.name, status)));
        }
        for ContainerSummary { id, running, ips, .. } in sandboxes {
            let Some(sandbox) = if_present(self.sandbox(&id, running).await)? else { continue };
            // It may have been starting when it was listed.
            let sandbox = if sandbox.running && !running { self.sandbox(&id, true).await? } else { sandbox };
            // The runtime forgets those of a stopped sandbox.
            state.sandboxes.push(if ips.is_empty() { sandbox } else { Sandbox { ips, ..sandbox } });
        }
        Ok(state.newest_first())
    }

    async fn events(&self) -> Result<BoxStream<'static, Result<Event, Error>>, Error> {
        self.ping().await?;
        Ok(events::follow(self.clone()))
    }

    async fn start_sandbox(&self, config: &SandboxConfig) -> Result<Sandbox, Error> {
        let runtime_handler = config.runtime_handler.clone();
        if config.first_host_id.is_some()
            && !settings::features(&self.status(false).await?, &runtime_handler).user_namespaces
        {
            return Err(self.lacks("hostUsers: false", "use containerd 2.0 or newer and runc 1.2 or newer"));
        }
        let request = api::RunPodSandboxRequest { config: Some(config::sandbox(&self.node, config)), runtime_handler };
        let sandbox = match self.client.call::<api::Id>(RUNTIME, "RunPodSandbox", request, 2 * CALL_TIMEOUT).await {
            Ok(made) => self.sandbox(&made.id, true).await?,
            Err(error) => {
                let Some(id) = self.find(&config.pod.uid, None, config.attempt).await else { return Err(error) };
                self.sandbox(&id, true).await.ok().filter(|sandbox| sandbox.running).ok_or(error)?
            }
        };
        if !sandbox.running {
            self.remove_sandbox(&sandbox.id).await?;
            let message = "the new sandbox has stopped or has no IP address: check the container runtime's log";
            return Err(Error::Refused(message.to_owned()));
        }
        if !config.ips.is_empty() && sandbox.ips != config.ips {
            self.remove_sandbox(&sandbox.id).await?;
            return Err(Error::Refused(format!(
                "another CNI plugin has assigned the addresses {:?} to the pod: remove that plugin's configuration, or use --pod-network cni",
                sandbox.ips
            )));
        }
        Ok(sandbox)
    }

    async fn stop_sandbox(&self, id: &str) -> Result<(), Error> {
        unless_gone(self.client.runtime::<api::Empty>("StopPodSandbox", by_id(id)).await)
    }

    async fn remove_sandbox(&self, id: &str) -> Result<(), Error> {
        self.stop_sandbox(id).await?;
        unless_gone(self.client.runtime::<api::Empty>("RemovePodSandbox", by_id(id)).await)
    }

    async fn create_container(&self, config: &ContainerConfig) -> Result<String, Error> {
        let status = self.status(false).await?;
        let is_recursive = settings::features(&status, &config.sandbox.runtime_handler).recursive_read_only_mounts;
        let needs_recursive = |mount: &Mount| mount.recursive_read_only == RecursiveReadOnly::Enabled;
        if !is_recursive && config.mounts.iter().any(needs_recursive) {
            return Err(
                self.lacks("volumeMounts: recursiveReadOnly: Enabled", "use IfPossible, or upgrade to containerd 2.0")
            );
        }
        if config.security.has_strict_groups && !status.features.is_some_and(|has| has.supplemental_groups_policy) {
            return Err(self.lacks("supplementalGroupsPolicy: Strict", "use Merge, or upgrade to containerd 2.0"));
        }
        if !config.cdi_devices.is_empty() && !self.settings().await?.has_cdi {
            return Err(self.lacks("a CDI device", "use containerd 1.7 with enable_cdi, or containerd 2.0"));
        }
        let (sandbox, container) =
            (config::sandbox(&self.node, &config.sandbox), config::container(&self.node, config, is_recursive));
        let (log, stop_signal) = (Path::new(&sandbox.log_directory).join(&container.log_path), container.stop_signal);
        let request = api::CreateContainerRequest {
            pod_sandbox_id: config.sandbox_id.clone(),
            config: Some(container),
            sandbox_config: Some(sandbox),
        };
        let id = match self.client.runtime::<api::Id>("CreateContainer", request).await {
            Ok(made) => made.id,
            Err(error) => self.find(&config.pod.uid, Some(&config.name), config.attempt).await.ok_or(error)?,
        };
        if stop_signal != 0 && self.container(&id).await?.stop_signal != stop_signal {
            self.remove_container(&id).await?;
            return Err(self.lacks("lifecycle.stopSignal", "set STOPSIGNAL in the image"));
        }
        self.log_folders.add(&id, &log).map_err(file_error(&log))?;
        Ok(id)
    }

    async fn start_container(&self, id: &str) -> Result<(), Error> {
        self.client.runtime::<api::Empty>("StartContainer", by_id(id)).await.map(drop)
    }

    async fn update_resources(&self, id: &str, resources: &Resources) -> Result<(), Error> {
        let linux = Some(config::resources(resources));
        let request = api::UpdateContainerResourcesRequest { container_id: id.to_owned(), linux };
        self.client.runtime::<api::Empty>("UpdateContainerResources", request).await.map(drop)
    }

    async fn set_cpus(&self, id: &str, cpus: &str) -> Result<(), Error> {
        let linux = Some(api::LinuxContainerResources { cpuset_cpus: cpus.to_owned(), ..Default::default() });
        let request = api::UpdateContainerResourcesRequest { container_id: id.to_owned(), linux };
        self.client.runtime::<api::Empty>("UpdateContainerResources", request).await.map(drop)
    }

    async fn stop_container(&self, id: &str, grace: Duration) -> Result<(), Error> {
        // Containerd counts it in nanoseconds.
        let seconds = i32::try_from(grace.as_secs()).unwrap_or(i32::MAX);
        let request = api::StopContainerRequest { container_id: id.to_owned(), timeout: seconds.into() };
        let limit = grace.saturating_add(CALL_TIMEOUT);
        unless_gone(self.client.call::<api::Empty>(RUNTIME, "StopContainer", request, limit).await)
    }

    async fn remove_container(&self, id: &str) -> Result<(), Error> {
        unless_gone(self.client.runtime::<api::Empty>("RemoveContainer", by_id(id)).await)
    }

    async fn image(&self, name: &str) -> Result<Option<Image>, Error> {
        let api::ImageStatusResponse { image, info } = self.image_status(name).await?;
        Ok(image.map(|image| convert::image(image, &info)))
    }

    async fn images(&self) -> Result<Vec<Image>, Error> {
        let found = self.list_images().await?.into_iter();
        let mut images: Vec<Image> = found.map(|image| convert::image(image, &BTreeMap::new())).collect();
        for image in &mut images {
            image.names.sort();
            image.digests.sort();
        }
        images.sort_by(|one, other| (&one.names, &one.id).cmp(&(&other.names, &other.id)));
        Ok(images)
    }

    async fn images_in_use(&self) -> Result<BTreeSet<String>, Error> {
        let containers = self.list_containers(BTreeMap::new()).await?;
        let mut used: BTreeSet<String> = containers.into_iter().flat_map(|one| [one.image_ref, one.image_id]).collect();
        let of_sandboxes = self.settings().await?.sandbox_image;
        if !of_sandboxes.is_empty() {
            used.extend(self.image(&of_sandboxes).await?.map(|image| image.id));
        }
        let is_used = |image: &api::Image| {
            image.pinned || image.repo_digests.iter().chain([&image.id]).any(|name| used.contains(name))
        };
        let images = self.list_images().await?.into_iter().filter(is_used);
        Ok(images.map(|image| image.id).chain(image_mount::mounted()).collect())
    }

    /// CRI removes an image with all its names, and does not ask who uses it.
    async fn delete_image(&self, name: &str) -> Result<(), Error> {
        let image = self.image(name).await?.ok_or_else(|| Error::NotFound(format!("No such image: {name}")))?;
        if self.images_in_use().await?.contains(&image.id) {
            return Err(Error::Conflict(format!("image {name} is in use by a pod")));
        }
        let request = api::ImageStatusRequest { image: Some(images::spec(&image.id)), verbose: false };
        self.client.images::<api::Empty>("RemoveImage", request).await.map(drop)
    }

    async fn mount_image(&self, id: &str, target: &Path) -> Result<(), Error> {
        image_mount::mount(id, &self.layers(id).await?, target)
    }

    async fn imported_names(&self, used: &[String]) -> Result<Vec<String>, Error> {
        let without_origin = self.images().await?.into_iter().filter(|image| image.digests.is_empty());
        Ok(without_origin.flat_map(|image| image.names).chain(used.iter().cloned()).collect())
    }

    async fn save_image(&self, name: &str, target: std::fs::File) -> Result<(), Error> {
        self.export(name, target).await
    }

    async fn load_images(&self, archive: BoxStream<'static, Bytes>) -> Result<Vec<String>, Error> {
        let names = self.import(archive).await?;
        // CRI learns of them a moment later.
        let known = async {
            for name in &names {
                while self.image(name).await?.is_none() {
                    tokio::time::sleep(POLL / 10).await;
                }
            }
            Ok::<(), Error>(())
        };
        let late = |_| Error::Timeout { what: "waiting for the runtime to list a loaded image", limit: CALL_TIMEOUT };
        tokio::time::timeout(CALL_TIMEOUT, known).await.map_err(late)??;
        Ok(names)
    }

    /// CRI tells no progress.
    async fn pull_image(
        &self,
        name: &str,
        credentials: Option<&RegistryCredentials>,
        _report: &(dyn Fn(PullProgress) + Sync),
    ) -> Result<(), Error> {
        let auth =
            credentials.cloned().map(|user| api::AuthConfig { username: user.username, password: user.password });
        let request = api::PullImageRequest { image: Some(images::spec(name)), auth };
        self.client.call::<api::Empty>(IMAGES, "PullImage", request, Duration::MAX).await.map(drop)
    }

    async fn import_image(
        &self,
        name: &str,
        _: &[String],
        archive: BoxStream<'static, Bytes>,
    ) -> Result<String, Error> {
        let (is_saved, archive) = archive::detect_saved_image(archive).await;
        if !is_saved {
            return Err(
                self.lacks("creating an image from a root file system", "send an archive created by `docker save`")
            );
        }
        self.load_images(archive).await?;
        let image = self.image(name).await?;
        image
            .map(|image| image.id)
            .ok_or_else(|| Error::NotFound(format!("the archive contains no image named {name}")))
    }

    async fn logs(&self, id: &str, options: &LogOptions) -> Result<BoxStream<'static, Result<Bytes, Error>>, Error> {
        let status = self.container(id).await?;
        if status.started_at == 0 {
            return Ok(futures::stream::empty().boxed());
        }
        let (path, ended) = (PathBuf::from(status.log_path), self.clone().wait_for_exit(id.to_owned()));
        logs::read(LogFormat::Cri, path.clone(), options, ended).await.map_err(file_error(&path))
    }

    async fn exec(&self, id: &str, command: &[String], streams: &Streams) -> Result<Session, Error> {
        let streams @ Streams { stdin, stdout, stderr, tty } = streams::possible(streams);
        let request =
            api::ExecRequest { container_id: id.to_owned(), cmd: command.to_vec(), tty, stdin, stdout, stderr };
        streams::open(&self.client.runtime::<api::Id>("Exec", request).await?.id, &streams).await
    }

    async fn attach(&self, id: &str, streams: &Streams) -> Result<Session, Error> {
        let streams @ Streams { stdin, stdout, stderr, tty } = streams::possible(streams);
        let request = api::AttachRequest { container_id: id.to_owned(), stdin, tty, stdout, stderr };
        streams::open(&self.client.runtime::<api::Id>("Attach", request).await?.id, &streams).await
    }

    async fn exec_wait(&self, id: &str, command: &[String], limit: Duration) -> Result<ExecResult, Error> {
        // 0 would be no limit.
        let seconds = i32::try_from(limit.as_millis().div_ceil(1000)).unwrap_or(i32::MAX).max(1);
        let request =
            api::ExecSyncRequest { container_id: id.to_owned(), cmd: command.to_vec(), timeout: seconds.into() };
        let call = kubelet_host::grpc::client::unary(&self.client.channel, RUNTIME, "ExecSync", request);
        let answer: api::ExecSyncResponse = match tokio::time::timeout(limit.saturating_add(EXEC_DELAY_MAX), call).await
        {
            Ok(Ok(answer)) => answer,
            Ok(Err(status)) if status.code() == tonic::Code::DeadlineExceeded => {
                return Err(Error::Timeout { what: "the command", limit });
            }
            Ok(Err(status)) => return Err(self.client.error(&status)),
            // Containerd 1.6 kills only the command, and waits for its children.
            Err(_) => {
                return Err(match tokio::time::timeout(EXEC_DELAY_MAX, self.ping()).await {
                    Ok(Ok(())) => Error::Timeout { what: "the command", limit },
                    _ => {
                        Error::Unavailable(format!("the command is still running {EXEC_DELAY_MAX:?} after its timeout"))
                    }
                });
            }
        };
        let output = answer.stdout.into_iter().chain(answer.stderr).take(EXEC_OUTPUT_BYTES_MAX).collect();
        Ok(ExecResult { exit_code: answer.exit_code, output })
    }

    async fn stats(&self, id: &str) -> Result<Stats, Error> {
        let found = self.container_stats(id).await?;
        let parent = found.attributes.as_ref().and_then(|attributes| attributes.labels.get(config::CGROUP_PARENT));
        Ok(convert::stats(&found, parent.map(|parent| cgroup_stats::read(parent, id)).unwrap_or_default()))
    }

    /// The runtime measures the files every few seconds.
    async fn disk_use(&self, id: &str) -> Result<crate::ContainerDiskUse, Error> {
        let layer = self.container_stats(id).await?.writable_layer.unwrap_or_default();
        let [bytes, inodes] = [layer.used_bytes, layer.inodes_used].map(|count| count.map_or(0, |count| count.value));
        let log = self.log_folders.path(id);
        let log = tasks::blocking(move || log.map(|path| logs::disk_use(&path)).unwrap_or_default()).await;
        Ok(crate::ContainerDiskUse { layer: FileUse { bytes, inodes }, log: log.unwrap_or_default() })
    }
}
