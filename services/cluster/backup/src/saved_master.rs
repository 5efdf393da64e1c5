//! Saves the state of a stopped master before a reset or restore removes it.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, ensure};
use forestay_data_dir::{
    master_state::{OTHER_MASTERS, exists, has_store},
    unfinished::{self, ignore_missing},
};
use forestay_pki::certificates::Certificates;
use jiff::Timestamp;
use process_runtime::{permissions::create_private_dir, ports_and_paths::Directories, tls::write_private};

use crate::{flags::DEFAULT_FOLDER, manual, options::BackupOptions};

/// Below the backup directory. Retention and `restore --to-time` do not look into it.
const SAVED: &str = "replaced";

/// Saves the state of every master in the data directory, and returns the message to print. The caller holds the lock of the
/// data directory, but not the maintenance lock.
pub async fn save(options: &BackupOptions) -> Result<String> {
    let saved = options.local.data_dir.join(DEFAULT_FOLDER).join(SAVED);
    let mut message = String::new();
    if unfinished::find(&options.local.data_dir)?.is_some() && !options.local.directories().store().exists() {
        // These are only the remains of an interrupted operation.
        return Ok(message);
    }
    for data_dir in
        data_dirs(&options.local.data_dir).context("cannot list the masters recorded in the data directory")?
    {
        let mut own = options.clone();
        (own.local.data_dir, own.local.servers, own.flags.backup_claims) = (data_dir, Vec::new(), false);
        if !exists(&own.local.data_dir) {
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
            files::sync_directory(directory).with_context(|| format!("cannot sync {}", directory.display()))?;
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

async fn back_up(options: &BackupOptions, to: &Path) -> Result<()> {
    ensure!(has_store(&options.local.data_dir), "its store is missing or incomplete");
    Box::pin(manual::write_unrecorded(options, to)).await.map(drop)
}

/// Makes `to` a data directory with the store and its keys. This works for a damaged store and on a nearly full disk.
fn move_store(options: &BackupOptions, to: &Path) -> Result<()> {
    let (moved, directories) = (Directories::below(to), options.local.directories());
    create_private_dir(to)?;
    if let Ok(flags) = (options.cluster_flags)(&directories.root) {
        write_private(&moved.cluster_flags(), &flags)?;
    }
    // Intact keys are copied, so that the store has them on either side of a crash.
    match Certificates::of(&directories).export_bundle() {
        Ok(bundle) => Certificates::of(&moved).import_bundle(&bundle)?,
        Err(_) => ignore_missing(fs::rename(directories.pki(), moved.pki()))?,
    }
    Ok(ignore_missing(fs::rename(directories.store(), moved.store()))?)
}
