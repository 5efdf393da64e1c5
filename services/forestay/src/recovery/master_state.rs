//! Saves and removes the files of a stopped master, without touching those of a node in the same data directory.

use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, ensure};
use jiff::Timestamp;
use kubelet::file_tree;
use process_runtime::permissions::create_private_dir;
use raft_store::StoppedMember;

use super::{ignore_missing, unfinished};
use crate::{
    backup::{self, flags::DEFAULT_FOLDER},
    certificates::Certificates,
    master,
    role::ProcessContext,
    settings::Settings,
    upgrade,
};

/// Below the backup directory. Retention and `restore --to-time` do not look into it.
const SAVED: &str = "replaced";
/// The name of a store while it is being deleted.
const DISCARDED_STORE: &str = ".discarded-store";
/// The prefix of the directory in which [`raft_store::Restore`] builds a store.
const PARTIAL_STORE: &str = ".store.restoring-";
/// The data directories of the additional masters of `up --masters`.
const OTHER_MASTERS: &str = "masters";
/// What ties a master to its cluster, besides the store.
const FILES: &[&str] = &[
    OTHER_MASTERS,
    super::STAGING,
    "pki",
    "admin.kubeconfig",
    "backup-series",
    "cluster-flags",
    "imported",
    "joined",
    "known-masters",
    "known-stores",
    "known-witness",
    "moved-masters",
    "old-masters",
    "replaced",
    "restored-from.json",
    "settings.json",
];

/// Whether the data directory has a master's store or keys.
pub fn exists(settings: &Settings) -> bool {
    let directories = settings.directories();
    directories.store().exists() || directories.pki().join("ca.key").exists()
}

/// Returns an error if the store is open. `forestay raft-store` does not lock the data directory.
pub fn check_stopped(settings: &Settings) -> Result<()> {
    let store = settings.directories().store();
    ensure!(!StoppedMember::is_in_use(&store), "{} is in use: stop the process that runs the store", store.display());
    Ok(())
}

/// Saves the state of every master in the data directory, and returns the message to print. The caller holds the lock of the
/// data directory, but not the maintenance lock.
pub async fn save(settings: &Settings) -> Result<String> {
    let saved = settings.data_dir.join(DEFAULT_FOLDER).join(SAVED);
    let mut message = String::new();
    if unfinished::find(&settings.data_dir)?.is_some() && !settings.directories().store().exists() {
        // These are only the remains of an interrupted operation.
        return Ok(message);
    }
    for data_dir in data_dirs(&settings.data_dir).context("cannot list the masters recorded in the data directory")? {
        let mut own = Settings { data_dir, servers: Vec::new(), ..settings.clone() };
        own.backups.backup_claims = false;
        if !exists(&own) {
            continue;
        }
        create_private_dir(&saved).with_context(|| format!("cannot create {}", saved.display()))?;
        let to = saved.join(Timestamp::now().strftime("%Y-%m-%dT%H%M%S%.3fZ").to_string());
        message += &match back_up(&own, &to).await {
            Ok(()) => format!("Saved the previous state of this master as a backup: {}\n", to.display()),
            Err(error) => {
                move_store(&own, &to).with_context(|| {
                    format!("cannot back up this master ({error:#}), or move its store to {}", to.display())
                })?;
                format!(
                    "Could not back up this master ({error:#}). Kept its store and keys as they are: {}\n",
                    to.display()
                )
            }
        };
        for directory in to.ancestors().take(3) {
            let synced = File::open(directory).and_then(|open| open.sync_all());
            synced.with_context(|| format!("cannot sync {}", directory.display()))?;
        }
    }
    Ok(message)
}

fn data_dirs(data_dir: &Path) -> io::Result<Vec<PathBuf>> {
    let (mut all, others) = (vec![data_dir.to_owned()], data_dir.join(OTHER_MASTERS));
    if others.try_exists()? {
        for entry in fs::read_dir(others)? {
            all.push(entry?.path());
        }
    }
    Ok(all)
}

async fn back_up(settings: &Settings, to: &Path) -> Result<()> {
    ensure!(master::has_store(settings), "its store is missing or incomplete");
    Box::pin(backup::write_unrecorded(&ProcessContext::new(settings.clone()), to)).await.map(drop)
}

/// Makes `to` a data directory with the store and its keys. This works for a damaged store and on a nearly full disk.
fn move_store(settings: &Settings, to: &Path) -> Result<()> {
    let (mut moved, directories) = (settings.clone(), settings.directories());
    let has_flags = moved.load_cluster_flags().is_ok();
    moved.data_dir = to.to_owned();
    create_private_dir(to)?;
    if has_flags {
        moved.save_cluster_flags()?;
    }
    // Intact keys are copied, so that the store has them on either side of a crash.
    match Certificates::of(&directories).export_bundle() {
        Ok(bundle) => Certificates::of(&moved.directories()).import_bundle(&bundle)?,
        Err(_) => ignore_missing(fs::rename(directories.pki(), moved.directories().pki()))?,
    }
    Ok(ignore_missing(fs::rename(directories.store(), moved.directories().store()))?)
}

/// Removes the master's files. The caller has begun an [`unfinished::Operation`].
pub fn remove(settings: &Settings) -> Result<()> {
    let (data_dir, store) = (&settings.data_dir, settings.directories().store());
    let remove = |name: &str| {
        file_tree::remove(&data_dir.join(name))
            .with_context(|| format!("cannot remove {name} in {}", data_dir.display()))
    };
    // The store goes first and atomically: a store that exists is complete and has its keys.
    remove(DISCARDED_STORE)?;
    ignore_missing(fs::rename(&store, data_dir.join(DISCARDED_STORE)))
        .with_context(|| format!("cannot remove {}", store.display()))?;
    remove(DISCARDED_STORE)?;
    FILES.iter().copied().try_for_each(remove)?;
    for entry in fs::read_dir(data_dir)? {
        entry?.file_name().to_str().filter(|name| name.starts_with(PARTIAL_STORE)).map_or(Ok(()), remove)?;
    }
    upgrade::settle_for_reset(data_dir).map(drop)
}
