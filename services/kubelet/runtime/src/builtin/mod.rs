//! The runtime without a daemon: the kubelet keeps the images, and starts each container through conmon and an OCI runtime.
//!
//! See docs/design/0038.

mod attach;
mod bundle;
mod container;
mod devices;
mod docker_images;
mod exec;
mod host;
mod images;
mod legacy_units;
mod monitor;
mod open;
mod programs;
mod records;
mod rootfs;
mod sandbox;
mod seccomp;
mod spec;
mod users;

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    fs::File,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use files::{disk_use::disk_use, file_tree::UntrustedFile};
use futures::{StreamExt, stream::BoxStream};
use image_store::Store;
use kubelet_host::{tasks, turns::Turns};
use objects::ip_family::Cidrs;
use parking_lot::Mutex;
use serde_json::json;
use tokio::sync::{broadcast, oneshot};
use tokio_stream::wrappers::BroadcastStream;
use tokio_util::sync::CancellationToken;

use super::{
    ContainerConfig, ContainerSummary, Error, Event, ExecResult, Handler, Image, LogOptions, PodKey, PodState,
    PullProgress, RegistryCredentials, Resources, Runtime, Sandbox, SandboxConfig, Session, Stats, Streams, Version,
    archive, cgroup_stats,
    cni::Cni,
    file_error,
    logs::{self, LogFolders, LogFormat, LogWriter},
    network_status,
};
pub use image_store::{Mirror, Sources};
pub use open::Settings;
pub use programs::find as find_program;

/// How long conmon may take to begin a new log file.
const REOPEN_DELAY_MAX: Duration = Duration::from_secs(2);

#[derive(Clone)]
pub struct Builtin(Arc<Shared>);

struct Shared {
    node: String,
    dir: PathBuf,
    pod_logs: PathBuf,
    log_folders: LogFolders,
    host: host::Host,
    conmon: PathBuf,
    handlers: BTreeMap<String, programs::Handler>,
    cni: Option<Cni>,
    store: Store,
    sources: Sources,
    docker: docker_images::DockerImages,
    /// Written while an image is removed, and read until a new user of one is known as such.
    image_removal: tokio::sync::RwLock<()>,
    sandboxes: Mutex<HashMap<String, sandbox::Entry>>,
    containers: Mutex<HashMap<String, Arc<container::Entry>>>,
    turns: Turns<String>,
    /// The uids of pods that have changed.
    changes: broadcast::Sender<String>,
    closed: Closing,
    _lock: File,
}

/// Ends the tasks that watch containers when it is dropped.
#[derive(Default)]
struct Closing(CancellationToken);

impl Closing {
    fn token(&self) -> CancellationToken {
        self.0.clone()
    }
}

impl Drop for Closing {
    fn drop(&mut self) {
        self.0.cancel();
    }
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T, Error> + Send + 'static) -> Result<T, Error> {
    tasks::blocking(work).await.map_err(|error| Error::Unavailable(error.to_string()))?
}

/// Runs `work` to its end also if the caller gives up, as a daemon would.
async fn to_its_end<T: Send + 'static>(
    work: impl Future<Output = Result<T, Error>> + Send + 'static,
) -> Result<T, Error> {
    let (sender, outcome) = oneshot::channel();
    tasks::spawn(async move { _ = sender.send(work.await) });
    outcome.await.unwrap_or_else(|_| Err(Error::Unavailable("the kubelet is shutting down".into())))
}

impl Shared {
    fn changed(&self, uid: &str) {
        // Fails while nobody listens.
        let _ = self.changes.send(uid.to_owned());
    }

    fn handler(&self, name: &str) -> Result<&programs::Handler, Error> {
        let unknown =
            || format!("no runtime for {name:?} is configured: start the node with --oci-runtime {name}=PATH");
        self.handlers.get(name).ok_or_else(|| Error::Refused(unknown()))
    }

    fn check_programs(&self) -> Result<(), Error> {
        let missing =
            [&self.conmon, &self.handler("")?.runtime.program].into_iter().find(|it| !programs::is_program(it));
        missing.map_or(Ok(()), |path| Err(Error::Unavailable(format!("{} is missing: install it", path.display()))))
    }

    fn summaries(&self, is_wanted: impl Fn(&str, &PodKey) -> bool) -> Vec<ContainerSummary> {
        let containers = self.containers(|it| !it.name.is_empty() && is_wanted(&it.node, &it.pod));
        let sandboxes = self.sandboxes(|it| is_wanted(&it.node, &it.pod)).into_iter();
        containers.iter().map(|it| it.summary()).chain(sandboxes.map(|it| self.sandbox_summary(it))).collect()
    }
}

#[async_trait]
impl LogWriter for Builtin {
    fn log_folders(&self) -> &LogFolders {
        &self.0.log_folders
    }

    async fn reopen_log(&self, id: &str, path: &Path) -> Result<(), Error> {
        monitor::reopen_log(&self.0.container_dir(id), path)?;
        let begun = async {
            while !path.exists() {
                tokio::time::sleep(REOPEN_DELAY_MAX / 200).await;
            }
        };
        match tokio::time::timeout(REOPEN_DELAY_MAX, begun).await {
            Ok(()) => Ok(()),
            // conmon will replace what is at this path, so the old file must not return there.
            Err(_) => UntrustedFile::create(path).map(drop).map_err(file_error(path)),
        }
    }
}

#[async_trait]
impl Runtime for Builtin {
    async fn version(&self) -> Result<Version, Error> {
        let handler = |(name, handler): (&String, &programs::Handler)| Handler {
            name: name.clone(),
            has_recursive_read_only: handler.has_recursive_read_only,
            has_user_namespaces: self.0.host.has_user_namespaces,
        };
        Ok(Version {
            name: records::RUNTIME_NAME.to_owned(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            cgroup_driver: self.0.host.cgroup_driver,
            root_dir: self.0.dir.clone(),
            image_dir: self.0.dir.clone(),
            has_recursive_read_only: self.0.handler("")?.has_recursive_read_only,
            handlers: self.0.handlers.iter().map(handler).collect(),
            has_strict_groups: Some(true),
            ..Default::default()
        })
    }

    async fn ping(&self) -> Result<(), Error> {
        self.0.check_programs()
    }

    fn calls_network_plugins(&self) -> bool {
        self.0.cni.is_some()
    }

    async fn network_problem(&self) -> Result<Option<String>, Error> {
        let Some(cni) = &self.0.cni else { return Ok(None) };
        Ok(cni.check().await.err().map(network_status::plugin_not_ready))
    }

    async fn set_pod_cidr(&self, cidrs: Cidrs) -> Result<(), Error> {
        self.0.cni.iter().for_each(|cni| cni.set_pod_cidr(cidrs));
        Ok(())
    }

    async fn pods(&self) -> Result<Vec<ContainerSummary>, Error> {
        Ok(self.0.summaries(|node, _| node == self.0.node))
    }

    async fn containers_of_any_node(&self, uid: &str) -> Result<Vec<ContainerSummary>, Error> {
        Ok(self.0.summaries(|_, pod| pod.uid == uid))
    }

    async fn pod(&self, uid: &str) -> Result<PodState, Error> {
        let containers = self.0.containers(|it| it.pod.uid == uid && !it.name.is_empty() && it.node == self.0.node);
        let sandboxes = self.0.sandboxes(|it| it.pod.uid == uid && it.node == self.0.node);
        let state = PodState {
            sandboxes: sandboxes.iter().map(|entry| self.0.sandbox_status(entry)).collect(),
            containers: containers.into_iter().map(records::ContainerRecord::status).collect(),
        };
        Ok(state.newest_first())
    }

    async fn events(&self) -> Result<BoxStream<'static, Result<Event, Error>>, Error> {
        self.0.check_programs()?;
        let changes = BroadcastStream::new(self.0.changes.subscribe());
        Ok(changes.map(|uid| Ok(uid.map_or(Event::Resync, |uid| Event::Pod { uid }))).boxed())
    }

    async fn start_sandbox(&self, config: &SandboxConfig) -> Result<Sandbox, Error> {
        let (shared, config) = (self.0.clone(), config.clone());
        to_its_end(async move { shared.start_sandbox(&config).await }).await
    }

    async fn stop_sandbox(&self, id: &str) -> Result<(), Error> {
        self.0.stop_sandbox(id).await
    }

    async fn remove_sandbox(&self, id: &str) -> Result<(), Error> {
        self.0.remove_sandbox(id).await
    }

    async fn create_container(&self, config: &ContainerConfig) -> Result<String, Error> {
        let (shared, config) = (self.0.clone(), config.clone());
        to_its_end(async move { shared.create_container(&config).await }).await
    }

    async fn start_container(&self, id: &str) -> Result<(), Error> {
        let (shared, id) = (self.0.clone(), id.to_owned());
        to_its_end(async move { shared.start_container(&id).await }).await
    }

    async fn update_resources(&self, id: &str, resources: &Resources) -> Result<(), Error> {
        let named = spec::resources(&self.0.host, resources, &self.0.running(id)?.resources);
        self.0.update(id, named, Some(*resources)).await
    }

    async fn set_cpus(&self, id: &str, cpus: &str) -> Result<(), Error> {
        self.0.update(id, json!({"cpu": {"cpus": cpus}}), None).await
    }

    async fn stop_container(&self, id: &str, grace: Duration) -> Result<(), Error> {
        self.0.stop_container(id, grace).await
    }

    async fn remove_container(&self, id: &str) -> Result<(), Error> {
        self.0.remove_container(id).await
    }

    async fn image(&self, name: &str) -> Result<Option<Image>, Error> {
        self.0.follow_docker(name).await;
        Ok(self.0.image(name).ok().map(|image| self.0.describe(image)))
    }

    async fn images(&self) -> Result<Vec<Image>, Error> {
        let mut images: Vec<Image> = self.0.store.images().into_iter().map(|image| self.0.describe(image)).collect();
        images.sort_by(|one, other| (&one.names, &one.id).cmp(&(&other.names, &other.id)));
        Ok(images)
    }

    async fn images_in_use(&self) -> Result<BTreeSet<String>, Error> {
        Ok(self.0.images_in_use())
    }

    async fn delete_image(&self, name: &str) -> Result<(), Error> {
        let (shared, name) = (self.0.clone(), name.to_owned());
        to_its_end(async move { shared.delete_image(&name).await }).await
    }

    async fn mount_image(&self, id: &str, target: &Path) -> Result<(), Error> {
        self.0.mount_image(id, target).await
    }

    async fn load_images(&self, archive: BoxStream<'static, Bytes>) -> Result<Vec<String>, Error> {
        let names = self.0.store.load(archive, images::full_name).await.map_err(images::refused)?;
        names.iter().try_for_each(|name| self.0.docker.release(name)).map(|()| names)
    }

    async fn imported_names(&self, _used: &[String]) -> Result<Vec<String>, Error> {
        let images = self.0.store.images().into_iter().map(|image| self.0.describe(image));
        Ok(images.filter(|image| image.digests.is_empty() && !image.is_copy).flat_map(|image| image.names).collect())
    }

    async fn save_image(&self, name: &str, target: std::fs::File) -> Result<(), Error> {
        let image = self.0.image(name)?;
        self.0.store.save(image, name.to_owned(), target).await.map_err(images::refused)
    }

    fn exposed_ports(&self, image_id: &str) -> Vec<String> {
        self.0.store.image(image_id).into_iter().flat_map(|image| image.settings.exposed_ports.into_keys()).collect()
    }

    fn reusable_layers(&self) -> BTreeSet<String> {
        self.0.store.images().iter().flat_map(|image| &image.layers).map(ToString::to_string).collect()
    }

    async fn pull_image(
        &self,
        name: &str,
        credentials: Option<&RegistryCredentials>,
        report: &(dyn Fn(PullProgress) + Sync),
    ) -> Result<(), Error> {
        self.0.pull_image(name, credentials, report).await?;
        self.0.docker.release(&images::full_name(name)?)
    }

    async fn import_image(
        &self,
        name: &str,
        _: &[String],
        archive: BoxStream<'static, Bytes>,
    ) -> Result<String, Error> {
        let (is_saved, archive) = archive::detect_saved_image(archive).await;
        if !is_saved {
            return Err(Error::Refused(
                "creating an image from a root file system requires Docker: send an archive created by `docker save`"
                    .into(),
            ));
        }
        self.load_images(archive).await?;
        Ok(self.0.image(name)?.id.to_string())
    }

    async fn logs(&self, id: &str, options: &LogOptions) -> Result<BoxStream<'static, Result<Bytes, Error>>, Error> {
        let entry = self.0.container(id)?;
        let Some(path) = self.0.log_folders.path(id).filter(|_| entry.get().started_at.is_some()) else {
            return Ok(futures::stream::empty().boxed());
        };
        logs::read(LogFormat::Cri, path.clone(), options, async move { entry.ended().await })
            .await
            .map_err(file_error(&path))
    }

    async fn exec(&self, id: &str, command: &[String], streams: &Streams) -> Result<Session, Error> {
        self.0.exec(id, command, streams)
    }

    async fn attach(&self, id: &str, streams: &Streams) -> Result<Session, Error> {
        self.0.attach(id, streams)
    }

    async fn exec_wait(&self, id: &str, command: &[String], limit: Duration) -> Result<ExecResult, Error> {
        self.0.exec_wait(id, command, limit).await
    }

    async fn stats(&self, id: &str) -> Result<Stats, Error> {
        Ok(cgroup_stats::read(&self.0.container(id)?.get().cgroup_parent, id))
    }

    async fn disk_use(&self, id: &str) -> Result<crate::ContainerDiskUse, Error> {
        let sandbox_dir = self.0.sandbox_dir(&self.0.container(id)?.get().sandbox_id);
        let (dir, log) = (self.0.container_dir(id), self.0.log_folders.path(id));
        blocking(move || {
            let written =
                [rootfs::WRITTEN, rootfs::VOLUMES].into_iter().filter_map(|name| disk_use(&dir.join(name)).ok());
            let layer = written.chain(sandbox::hostname_disk_use(&sandbox_dir)).sum();
            Ok(crate::ContainerDiskUse { layer, log: log.map(|path| logs::disk_use(&path)).unwrap_or_default() })
        })
        .await
    }
}
