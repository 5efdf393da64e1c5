//! Carries out the [`plan`]. Every step is decided on a fresh list from the API server: a cache may predate a restore.

use std::{
    collections::BTreeMap,
    fs, io,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context, Result, bail, ensure};
use api_client::{Client, Selection};
use files::{Durability, file_tree};
use kubelet_host::{mount_table::mounts_below, state_file, tasks};
use objects::{annotation::RESTORE_VOLUME, volume::local};
use parking_lot::Mutex;
use proto::{Kind, k8s::core::v1::PersistentVolume};
use tracing::{info, warn};

use super::{
    directories::{Directory, PURGED, is_volume, list, list_deleted, rename},
    plan::{self, Inventory, Step},
};

/// The file that stores [`Inventory::renames`].
const RENAMES: &str = ".renames.json";
const LIST_TIMEOUT: Duration = Duration::from_secs(10);
/// Containers may run as any user.
const MODE: u32 = 0o777;

/// Held from reading the inventory until the steps decided on it are done.
pub(super) static DISK: Mutex<()> = Mutex::new(());

/// The volume directories of one node.
#[derive(Clone)]
pub struct VolumeData {
    pub client: Client,
    pub node: String,
    pub root: PathBuf,
}

/// The result of [`VolumeData::reconcile`].
pub struct Outcome {
    /// The volumes on which it decided.
    pub volumes: Vec<PersistentVolume>,
    /// The errors of failed steps, by directory name.
    pub failures: BTreeMap<String, String>,
}

impl VolumeData {
    /// Retires, recovers and expires directories. `cached` only decides whether the API server needs to be asked.
    ///
    /// # Errors
    /// Returns an error if the disk or the API server cannot be read. Nothing expires then.
    pub async fn reconcile(&self, cached: Vec<PersistentVolume>, retention: Duration, now: i64) -> Result<Outcome> {
        let phases = move |phase: Phase, inventory: &Inventory, volumes: &[PersistentVolume]| match phase {
            Phase::Retire => plan::retire(inventory, volumes),
            Phase::Recover => plan::recover(inventory, volumes),
            Phase::Expire => plan::expire(inventory, volumes, retention, now),
        };
        let found = self.locked(inventory).await?;
        if PHASES.iter().all(|phase| phases(*phase, &found, &cached).is_empty()) {
            return Ok(Outcome { volumes: cached, failures: BTreeMap::new() });
        }
        let volumes = self.volumes().await?;
        self.locked(move |root| {
            let mut failures = BTreeMap::new();
            for phase in PHASES {
                for step in phases(phase, &inventory(root)?, &volumes) {
                    if let Err(error) = apply(root, &step, now) {
                        warn!(?step, error = format!("{error:#}"), "cannot move a volume directory");
                        failures.insert(subject(step), format!("{error:#}"));
                    }
                }
            }
            Ok(Outcome { volumes, failures })
        })
        .await
    }

    /// Puts back the directories that volumes need now. After a restore of the cluster, the watch lags by seconds.
    ///
    /// # Errors
    /// Returns an error if the disk or the API server cannot be read.
    pub async fn catch_up(&self) -> Result<()> {
        let found = self.locked(inventory).await?;
        if found.renames.is_empty() && found.directories.iter().all(|found| found.deleted_seconds.is_none()) {
            return Ok(());
        }
        let now = process_runtime::clock::system().now().as_second();
        self.reconcile(self.volumes().await?, Duration::MAX, now).await.map(drop)
    }

    /// Removes the files of expired directories, which can take long. Returns whether others are still retained.
    ///
    /// # Errors
    /// Returns the first error, after trying all directories.
    pub async fn remove_expired(&self) -> Result<bool> {
        let root = self.root.clone();
        tasks::blocking(move || {
            let (purged, retained): (Vec<_>, Vec<_>) =
                list_deleted(&root)?.into_iter().partition(|directory| directory.deleted_seconds == Some(PURGED));
            let remove =
                |path: PathBuf| file_tree::remove(&path).with_context(|| format!("cannot remove {}", path.display()));
            let removed: Vec<_> = purged.iter().map(|directory| remove(directory.path(&root))).collect();
            removed.into_iter().collect::<Result<()>>().map(|()| !retained.is_empty())
        })
        .await?
    }

    /// Deletes an orphaned or retained directory on a user's request.
    ///
    /// # Errors
    /// Returns an error if it does not exist, a volume needs it, or the API server cannot be asked.
    pub async fn purge(&self, directory: Directory) -> Result<()> {
        let volumes = self.volumes().await?;
        self.locked(move |root| {
            let (found, name) = (inventory(root)?, &directory.name);
            ensure!(found.directories.contains(&directory), "directory {name:?} does not exist");
            if let Some(owner) = found.owner(&directory, &volumes) {
                bail!("directory {name} belongs to volume {}: delete that volume's claim first", owner.meta().name);
            }
            mark_purged(root, &directory)
        })
        .await?;
        self.remove_expired().await.map(drop)
    }

    /// Creates an empty directory durably, unless it exists.
    ///
    /// # Errors
    /// Returns an error if the disk cannot be written.
    pub async fn create(&self, directory: Directory) -> Result<()> {
        self.locked(move |root| {
            let (draft, path) = (root.join(".creating"), directory.path(root));
            if !is_volume(&path) {
                fs::create_dir_all(&draft)?;
                fs::set_permissions(&draft, fs::Permissions::from_mode(MODE))?;
                files::sync_directory(&draft)?;
                rename(&draft, &path)?;
            }
            Ok(())
        })
        .await
    }

    /// Starts the retention of a copy if `last` shows that its claim was deleted. A peer has no finalizer to keep the volume.
    pub(crate) async fn retire_if_released(&self, last: PersistentVolume) -> Result<()> {
        let mut volumes = self.volumes().await?;
        volumes.retain(|volume| !plan::is_released(volume));
        volumes.push(last);
        let now = process_runtime::clock::system().now().as_second();
        self.locked(move |root| {
            plan::retire(&inventory(root)?, &volumes).iter().try_for_each(|step| apply(root, step, now))
        })
        .await
    }

    /// The volumes that have files on this node.
    pub(super) async fn volumes(&self) -> Result<Vec<PersistentVolume>> {
        let root = self.root.clone();
        let has_images = move || list(&root).map(|all| all.iter().any(|found| found.path(&root).is_file()));
        if tasks::blocking(has_images).await?? {
            self.owned_and_second_copies().await
        } else {
            self.labeled(local::NODE).await
        }
    }

    pub(crate) async fn owned_and_second_copies(&self) -> Result<Vec<PersistentVolume>> {
        let mut volumes = BTreeMap::new();
        // A failover between two lists would hide a volume from both.
        for label in [local::NODE, local::PEER, local::NODE] {
            for mut volume in self.labeled(label).await? {
                if local::peer(&volume) == Some(self.node.as_str()) {
                    // An undo restores only the owner's copy.
                    volume.meta_mut().annotations.remove(RESTORE_VOLUME);
                }
                volumes.insert(volume.meta().name.clone(), volume);
            }
        }
        Ok(volumes.into_values().collect())
    }

    async fn labeled(&self, label: &str) -> Result<Vec<PersistentVolume>> {
        let selection = Selection { labels: format!("{label}={}", self.node), ..Selection::default() };
        let listed = tokio::time::timeout(LIST_TIMEOUT, self.client.list("", selection)).await;
        Ok(listed.context("the API server is not responding")?.context("cannot list the node's volumes")?.0)
    }

    pub(super) async fn locked<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Path) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let root = self.root.clone();
        tasks::blocking(move || {
            let _disk = DISK.lock();
            work(&root)
        })
        .await?
    }
}

#[derive(Clone, Copy)]
enum Phase {
    Retire,
    Recover,
    Expire,
}

/// Each phase sees the disk as the previous one left it.
const PHASES: [Phase; 3] = [Phase::Retire, Phase::Recover, Phase::Expire];

fn inventory(root: &Path) -> Result<Inventory> {
    let file = root.join(RENAMES);
    let renames =
        state_file::read(&file).with_context(|| format!("cannot read {}", file.display()))?.unwrap_or_default();
    Ok(Inventory { directories: list(root).with_context(|| format!("cannot list {}", root.display()))?, renames })
}

fn subject(step: Step) -> String {
    match step {
        Step::Retire { name, .. } | Step::Purge(Directory { name, .. }) => name,
        Step::Recover { to, .. } | Step::Record { to, .. } => to,
    }
}

fn apply(root: &Path, step: &Step, now: i64) -> Result<()> {
    let (from, to) = match step {
        Step::Record { from, to } => return record(root, from, to),
        Step::Purge(directory) => return mark_purged(root, directory),
        Step::Retire { name, alias } => {
            check_removable(&root.join(name))?;
            alias.iter().try_for_each(|alias| record(root, alias, name))?;
            (root.join(name), Directory::deleted(name, now.max(PURGED + 1)).path(root))
        }
        Step::Recover { from, to } => {
            record(root, &from.name, to)?;
            (from.path(root), root.join(to))
        }
    };
    rename(&from, &to).with_context(|| format!("cannot move {} to {}", from.display(), to.display()))?;
    info!(from = %from.display(), to = %to.display(), "volume directory moved");
    Ok(())
}

/// Records a rename before it happens, and drops the records of files that no longer exist.
fn record(root: &Path, from: &str, to: &str) -> Result<()> {
    if from == to {
        return Ok(());
    }
    let (found, file) = (inventory(root)?, root.join(RENAMES));
    let mut renames = found.renames.clone();
    renames.retain(|name, _| !found.successors(name).is_empty());
    renames.insert(from.to_owned(), to.to_owned());
    state_file::write(&file, &renames, Durability::Durable).with_context(|| format!("cannot write {}", file.display()))
}

/// Renames a directory before its removal, so that a half-removed one is never recovered.
pub(super) fn mark_purged(root: &Path, directory: &Directory) -> Result<()> {
    let path = directory.path(root);
    check_removable(&path)?;
    info!(directory = %path.display(), "deleting a volume's files");
    let unique = format!("{:016x}", rand::random::<u64>());
    match rename(&path, &Directory::deleted(&unique, PURGED).path(root)) {
        Err(error) if error.kind() == io::ErrorKind::StorageFull => file_tree::remove(&path),
        renamed => renamed,
    }
    .with_context(|| format!("cannot delete {}", path.display()))
}

pub(super) fn check_removable(path: &Path) -> Result<()> {
    ensure!(!path.is_symlink(), "{} is a symbolic link: remove it manually", path.display());
    match mounts_below(path)?.first() {
        Some(mounted) => bail!("{} is a mount point: unmount it", mounted.display()),
        None => Ok(()),
    }
}
