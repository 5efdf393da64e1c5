//! Keeps a data directory from starting as an empty cluster after an interrupted operation (docs/design/0055).
//!
//! An operation creates its marker before its first change, and removes it after its last. Markers are empty files, so
//! they cannot be half written and need almost no disk space.

use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
};

use files::sync_directory;
use process_runtime::ports_and_paths::Directories;

use crate::error::{Error, Result, cannot, require};

/// Scratch directory of `forestay restore`, in the data directory.
pub const RESTORE_SCRATCH: &str = ".restoring";
/// Scratch directory of `forestay import`, in the data directory.
pub const IMPORT_SCRATCH: &str = ".importing";
/// Scratch directory of `forestay recover`, in the data directory.
pub const RECOVER_SCRATCH: &str = "recovering";

/// An operation that changes a data directory in several steps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    /// Only earlier builds write this marker and the next one. A [`crate::swap`] removes them.
    Restore,
    Import,
    Reset,
    MasterReset,
    /// Lasts until the new master has received the cluster's data.
    Join,
}

impl Operation {
    pub(crate) const ALL: [Self; 5] = [Self::Restore, Self::Import, Self::Reset, Self::MasterReset, Self::Join];

    pub fn marker(self, data_dir: &Path) -> PathBuf {
        data_dir.join(match self {
            Self::Restore => "unfinished-restore",
            Self::Import => "unfinished-import",
            Self::Reset => "unfinished-reset",
            Self::MasterReset => "unfinished-master-reset",
            Self::Join => "unfinished-join",
        })
    }

    fn advice(self, data_dir: &Path) -> Error {
        let command = match self {
            Self::Restore => "restore",
            Self::Import => "import",
            Self::Reset => "reset",
            Self::MasterReset => "reset --master-only",
            Self::Join => "up --join` or `forestay master --join",
        };
        Error::Unfinished(command, data_dir.into())
    }
}

/// Creates the marker of `operation` durably. It replaces the marker of any earlier operation.
pub fn begin(data_dir: &Path, operation: Operation) -> Result<()> {
    let marker = operation.marker(data_dir);
    let created = match File::create_new(&marker) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
        _ => sync_directory(data_dir),
    };
    created.map_err(cannot("create", &marker))?;
    Operation::ALL.into_iter().filter(|other| *other != operation).try_for_each(|other| finish(data_dir, other))
}

/// Removes the marker of `operation`, if there is one, after syncing the directories that the operation changed.
pub fn finish(data_dir: &Path, operation: Operation) -> Result<()> {
    let marker = operation.marker(data_dir);
    if !exists(&marker)? {
        return Ok(());
    }
    ignore_missing(sync_directory(&Directories::below(data_dir).pki()))
        .and_then(|()| sync_directory(data_dir))
        .and_then(|()| fs::remove_file(&marker))
        .and_then(|()| sync_directory(data_dir))
        .map_err(cannot("remove", &marker))
}

/// The operation that has begun and not finished.
pub fn find(data_dir: &Path) -> Result<Option<Operation>> {
    for operation in Operation::ALL {
        if exists(&operation.marker(data_dir))? {
            return Ok(Some(operation));
        }
    }
    Ok(None)
}

/// Returns an error if an operation is unfinished, except a join, which `forestay master` continues.
pub fn check_usable(data_dir: &Path) -> Result<()> {
    match find(data_dir)? {
        None | Some(Operation::Join) => Ok(()),
        Some(operation) => Err(operation.advice(data_dir)),
    }
}

/// Returns an error unless the data directory has a complete store, or has never belonged to a cluster. Every process that
/// would create a missing store calls this first: nodes trust an empty cluster with their CA, and remove their pods.
pub fn check_complete_or_new(data_dir: &Path) -> Result<()> {
    if let Some(operation) = find(data_dir)? {
        return Err(operation.advice(data_dir));
    }
    let directories = Directories::below(data_dir);
    if exists(&directories.store().join(raft_store::engine::IDENTITY))? {
        return Ok(());
    }
    // The command was interrupted before its swap, or was run by version 0.3.
    for (scratch, operation) in [(RESTORE_SCRATCH, Operation::Restore), (IMPORT_SCRATCH, Operation::Import)] {
        require(!exists(&data_dir.join(scratch))?, Error::LeftoverScratch(operation.advice(data_dir).into()))?;
    }
    // A new cluster writes these only after it has created its store.
    for file in [directories.cluster_flags(), directories.known_stores(), directories.joined()] {
        require(!exists(&file)?, Error::StoreLost(data_dir.into()))?;
    }
    Ok(())
}

pub(crate) fn exists(path: &Path) -> Result<bool> {
    path.try_exists().map_err(cannot("read", path))
}

pub fn ignore_missing(removed: io::Result<()>) -> io::Result<()> {
    removed.or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unfinished_operation_blocks_the_start_with_or_without_a_store() {
        for operation in Operation::ALL {
            let directory = tempfile::tempdir().unwrap();
            let data_dir = directory.path();
            let error = || check_complete_or_new(data_dir).unwrap_err().to_string();
            begin(data_dir, Operation::Restore).unwrap();
            begin(data_dir, operation).unwrap();
            assert_eq!(error(), operation.advice(data_dir).to_string());
            fs::create_dir_all(data_dir.join("store/IDENTITY")).unwrap();
            assert_eq!(error(), operation.advice(data_dir).to_string());
            assert_eq!(check_usable(data_dir).is_ok(), operation == Operation::Join);
            finish(data_dir, operation).unwrap();
            check_complete_or_new(data_dir).unwrap();
        }
    }

    #[test]
    fn remains_of_a_cluster_block_a_new_one_without_a_marker() {
        for name in [RESTORE_SCRATCH, IMPORT_SCRATCH, "cluster-flags", "known-stores", "joined"] {
            let directory = tempfile::tempdir().unwrap();
            let create = |name: &str| fs::create_dir_all(directory.path().join(name)).unwrap();
            // As after `forestay init`, or after a reset.
            ["pki/ca.key", "admin.kubeconfig", "backups", "kubelet/volumes"].into_iter().for_each(create);
            check_complete_or_new(directory.path()).unwrap();
            create(name);
            assert!(check_complete_or_new(directory.path()).is_err(), "{name}");
            create("store/IDENTITY");
            check_complete_or_new(directory.path()).unwrap();
        }
    }
}
