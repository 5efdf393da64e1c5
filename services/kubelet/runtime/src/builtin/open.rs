//! Opens the runtime's folder, and takes over what an earlier kubelet has left in it.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{DirBuilder, File},
    os::unix::fs::{DirBuilderExt, PermissionsExt},
    path::{Path, PathBuf},
    sync::{Arc, Weak},
};

use files::Durability;
use futures::StreamExt;
use image_store::{Sources, Store};
use kubelet_host::state_file;
use preflight::{facts::Facts, node::check_builtin_runtime};
use rustix::fs::FlockOperation;
use tracing::warn;

use super::{
    Builtin, Closing, Shared, blocking,
    docker_images::DockerImages,
    file_error,
    host::Host,
    images, legacy_units, programs,
    records::{self, ContainerRecord, SandboxRecord},
    sandbox,
};
use crate::{Error, NodeSettings, cni::Cni, logs::LogFolders};

const EVENTS_WAITING_MAX: usize = 1024;
const ADOPTIONS_AT_ONCE: usize = 8;

/// The runtimes that are open in this process. The state of each is in its memory, so there is one for a folder.
static OPEN: tokio::sync::Mutex<Vec<Weak<Shared>>> = tokio::sync::Mutex::const_new(Vec::new());

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings {
    /// OCI runtimes by the `handler` of their RuntimeClass; the empty name replaces the default.
    pub handlers: BTreeMap<String, PathBuf>,
    pub sources: Sources,
    /// Images that the node lacks are looked for in the Docker at this socket.
    pub docker_socket: Option<PathBuf>,
}

impl Builtin {
    /// The runtime's folder below that of the kubelet.
    pub fn folder(root_dir: &Path) -> PathBuf {
        root_dir.join("builtin")
    }

    /// `cni` connects the sandboxes; None: they start without a network. `withheld` has the ids and full names of those images
    /// of Docker that not every pod may use.
    ///
    /// # Errors
    /// A program is missing, another process has the folder open, or that cannot be read.
    pub async fn open(
        node: NodeSettings<'_>,
        settings: &Settings,
        cni: Option<Cni>,
        withheld: BTreeSet<String>,
    ) -> Result<Self, Error> {
        let (mut open, dir) = (OPEN.lock().await, Self::folder(node.root_dir));
        open.retain(|known| known.strong_count() > 0);
        if let Some(known) = open.iter().filter_map(Weak::upgrade).find(|known| known.dir == dir) {
            return Ok(Self(known));
        }
        let facts = Facts::gather();
        let problems = check_builtin_runtime(&facts, settings.handlers.contains_key(""));
        let Some(conmon) = programs::find("conmon").filter(|_| problems.is_empty()) else {
            return Err(Error::Unavailable(problems.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ")));
        };
        let host = Host::read(&facts);
        let handlers = programs::handlers(&host, &settings.handlers).await;
        let own_dir = dir.clone();
        let (lock, store) = blocking(move || open_folder(&own_dir)).await?;
        if host.is_service
            && let Err(error) = legacy_units::protect().await
        {
            warn!(%error, "cannot protect containers started by version 0.3 from being restarted after library upgrades");
        }
        let shared = Arc::new(Shared {
            node: node.name.to_owned(),
            pod_logs: node.pod_logs.map_or_else(|| node.root_dir.join("log/pods"), Path::to_owned),
            log_folders: LogFolders::new(node.root_dir),
            host: host.with_app_armor(&dir).await?,
            docker: DockerImages::open(&dir, settings.docker_socket.clone(), withheld),
            dir,
            conmon,
            handlers,
            cni,
            store,
            sources: settings.sources.clone(),
            image_removal: tokio::sync::RwLock::default(),
            sandboxes: Default::default(),
            containers: Default::default(),
            turns: Default::default(),
            changes: tokio::sync::broadcast::Sender::new(EVENTS_WAITING_MAX),
            closed: Closing::default(),
            _lock: lock,
        });
        shared.check_programs()?;
        shared.adopt_all().await?;
        open.push(Arc::downgrade(&shared));
        Ok(Self(shared))
    }
}

fn open_folder(dir: &Path) -> Result<(File, Store), Error> {
    let make = || {
        for name in ["containers", "sandboxes", "pause"] {
            DirBuilder::new().recursive(true).mode(0o700).create(dir.join(name))?;
        }
        File::create(dir.join("lock"))
    };
    let lock = make().map_err(file_error(dir))?;
    // Unlike `flock`, it is not inherited by a child that is about to start.
    let locked = rustix::fs::fcntl_lock(&lock, FlockOperation::NonBlockingLockExclusive);
    locked.map_err(|_| Error::Unavailable(format!("another kubelet is using {}: stop it first", dir.display())))?;
    let pause = dir.join("pause/pause");
    let written = state_file::replace(&pause, pause::PROGRAM, 0o755, Durability::Intact);
    written
        .and_then(|()| std::fs::set_permissions(&pause, PermissionsExt::from_mode(0o755)))
        .map_err(file_error(&pause))?;
    Ok((lock, Store::open(&dir.join("images")).map_err(images::refused)?))
}

impl Shared {
    async fn adopt_all(self: &Arc<Self>) -> Result<(), Error> {
        let containers = records::read_all::<ContainerRecord>(&self.dir.join("containers"))?;
        let adopted: Vec<_> = containers.into_iter().map(|(id, record)| self.adopt(id, record)).collect();
        let mut outcomes: Vec<_> = futures::stream::iter(adopted).buffer_unordered(ADOPTIONS_AT_ONCE).collect().await;
        for (id, record) in records::read_all::<SandboxRecord>(&self.dir.join("sandboxes"))? {
            let has_mounts = super::rootfs::is_mounted(&self.sandbox_dir(&id).join(sandbox::SHM));
            let is_unknown = record.is_none();
            let record = record.unwrap_or_else(|| SandboxRecord { id: id.clone(), ..Default::default() });
            self.sandboxes.lock().insert(id.clone(), sandbox::Entry { record, has_mounts });
            if is_unknown {
                outcomes.push(self.remove_sandbox(&id).await);
            }
        }
        // No list has it, so that nobody else would remove it.
        for pause in self.containers(|record| record.name.is_empty()) {
            if !self.sandboxes.lock().contains_key(&pause.sandbox_id) {
                outcomes.push(self.remove_container(&pause.id).await);
            }
        }
        for error in outcomes.into_iter().filter_map(Result::err) {
            warn!(%error, "cannot remove incomplete containers left by an earlier kubelet");
        }
        Ok(())
    }
}
