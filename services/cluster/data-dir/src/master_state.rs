//! Finds and removes the files of a stopped master, without touching those of a node in the same data directory.

use std::{fs, path::Path};

use files::file_tree;
use process_runtime::ports_and_paths::Directories;
use raft_store::StoppedMember;

use crate::{
    builds,
    error::{Error, Result, cannot, failed, require},
    unfinished::{RECOVER_SCRATCH, ignore_missing},
};

/// The name of a store while it is being deleted.
const DISCARDED_STORE: &str = ".discarded-store";
/// The prefix of the directory in which [`raft_store::Restore`] builds a store.
const PARTIAL_STORE: &str = ".store.restoring-";
/// The data directories of the additional masters of `up --masters`.
pub const OTHER_MASTERS: &str = "masters";
/// Exists once `forestay up` has opened the peer port.
pub const HAS_PEERS: &str = "has-peers";
/// The peer URL and the name of each master, one per line.
pub const KNOWN_NAMES: &str = "known-names";

/// What ties a master to its cluster, besides the store.
const FILES: &[&str] = &[
    HAS_PEERS,
    KNOWN_NAMES,
    OTHER_MASTERS,
    RECOVER_SCRATCH,
    "pki",
    "admin.kubeconfig",
    "backup-series",
    "cluster-flags",
    "imported",
    "joined",
    "known-masters",
    "known-stores",
    "known-unlisted-masters",
    "known-witness",
    "moved-masters",
    "old-masters",
    "replaced",
    "restored-from.json",
    "settings.json",
];

pub fn has_store(data_dir: &Path) -> bool {
    Directories::below(data_dir).store().join("IDENTITY").exists()
}

/// Whether the data directory has a master's store or keys.
pub fn exists(data_dir: &Path) -> bool {
    let directories = Directories::below(data_dir);
    directories.store().exists() || directories.pki().join("ca.key").exists()
}

/// Returns an error if the store is open. `forestay raft-store` does not lock the data directory.
pub fn check_stopped(data_dir: &Path) -> Result<()> {
    let store = Directories::below(data_dir).store();
    require(!StoppedMember::is_in_use(&store), Error::StoreInUse(store))?;
    Ok(())
}

/// Removes the master's files. The caller has begun an [`super::unfinished::Operation`], or committed a swap.
pub fn remove(data_dir: &Path) -> Result<()> {
    let store = Directories::below(data_dir).store();
    let remove = |name: &str| {
        file_tree::remove(&data_dir.join(name))
            .map_err(failed(format!("cannot remove {name} in {}", data_dir.display())))
    };
    // The store goes first and atomically: a store that exists is complete and has its keys.
    remove(DISCARDED_STORE)?;
    ignore_missing(fs::rename(&store, data_dir.join(DISCARDED_STORE))).map_err(cannot("remove", &store))?;
    remove(DISCARDED_STORE)?;
    FILES.iter().copied().try_for_each(remove)?;
    for entry in fs::read_dir(data_dir)? {
        entry?.file_name().to_str().filter(|name| name.starts_with(PARTIAL_STORE)).map_or(Ok(()), remove)?;
    }
    builds::settle_for_reset(data_dir).map(drop)
}
