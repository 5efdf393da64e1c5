//! Saves the state of a stopped master before a reset or restore removes it.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, ensure};
use forestay_data_dir::{
    master_state::{OTHER_MASTERS, exists, has_store},
    swap::Lock,
    unfinished::{self, ignore_missing},
};
use forestay_pki::certificates::Certificates;
use jiff::Timestamp;
use process_runtime::{permissions::create_private_dir, ports_and_paths::Directories, tls::write_private};

use crate::{flags::DEFAULT_FOLDER, manual, options::BackupOptions};

/// Below the backup directory. Retention and `restore --to-time` do not look into it.
const SAVED: &str = "replaced";

/// Saves the state of every master in the data directory, and returns the message to print. The caller holds the lock of the
/// data directory, and passes the maintenance lock if it holds that too.
pub async fn save(options: &BackupOptions, held: Option<&Lock>) -> Result<String> {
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
        message += &match back_up(&own, &to, held.filter(|_| own.local.data_dir == options.local.data_dir)).await {
            Ok(()) => format!("Saved the previous state of this master as a backup: {}\n", to.display()),
            Err(error) => {
                move_store(&own, &to).with_context(|| {
                    format!("cannot back up this master ({error:#}), and cannot move its store to {}", to.display())
                })?;
                format!(
                    "Could not back up this master ({error:#}). Kept its store and keys unchanged: {}\n",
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

async fn back_up(options: &BackupOptions, to: &Path, held: Option<&Lock>) -> Result<()> {
    ensure!(has_store(&options.local.data_dir), "its store is missing or incomplete");
    Box::pin(manual::write_folder(options, to, held)).await.map(drop)
}

/// Makes `to` a data directory with the store and its keys. This works for a damaged store and on a nearly full disk.
fn move_store(options: &BackupOptions, to: &Path) -> Result<()> {
    let (moved, directories) = (Directories::below(to), options.local.directories());
    create_private_dir(to)?;
    if let Ok(flags) = (options.cluster_flags)(&directories.root) {
        write_private(&moved.cluster_flags(), &flags)?;
    }
    // Intact keys are copied, so that the store has them on either side of a crash.
    let bundle = Certificates::of(&directories).export_bundle();
    if let Ok(bundle) = &bundle {
        Certificates::of(&moved).import_bundle(bundle)?;
    }
    tracing::warn!(to = %to.display(), "moving this master's store");
    ignore_missing(fs::rename(directories.store(), moved.store()))?;
    // Last, because a store without keys would start with new CAs.
    if bundle.is_err() {
        ignore_missing(fs::rename(directories.pki(), moved.pki()))?;
    }
    Ok(())
}
