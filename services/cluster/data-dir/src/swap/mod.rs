//! Replaces the store and files of a master with staged ones, so that a crash leaves either state whole (docs/design/0065).
//!
//! The directories are the only record of progress. A swap is committed once its directory has the new store and the data
//! directory has none. The new store moves last, so a store in the data directory always has its own keys and flags.
//! A swap that keeps the keys commits by exchanging the stores instead, so that the data directory always has one.

use std::{
    fs::{self, File},
    io::{self, ErrorKind},
    path::{Path, PathBuf},
};

use files::{
    Durability,
    file_tree::{self, UntrustedFile},
};
use nix::fcntl::{AT_FDCWD, Flock, RenameFlags, renameat2};
use process_runtime::permissions::create_private_dir;
use raft_store::engine::{IDENTITY, RocksDataDir};
use tracing::{info, warn};

use crate::{
    error::{Error, Result, cannot, failed, require},
    maintenance, master_state,
    scratch::Scratch,
    shared_directory::TEXT_BYTES_MAX,
    unfinished::{self, IMPORT_SCRATCH, Operation, RECOVER_SCRATCH, RESTORE_SCRATCH, ignore_missing},
};

const STORE: &str = "store";
const OLD_STORE: &str = "old-store";
const ABANDONED_STORE: &str = "abandoned-store";
/// The staged files that are installed. The list is fixed, because root may complete a swap that a sandboxed master has forged.
/// Keys come last: without the other files, they look like those of a new cluster.
pub(crate) const FILES: &[&str] = &[
    "known-stores",
    "cluster-flags",
    "imported",
    "old-masters",
    "restored-from.json",
    "pki/keyring",
    "pki/ca.key",
    "pki/ca.crt",
    "pki/store-ca.key",
    "pki/store-ca.crt",
];

/// An operation that gives a data directory a new store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Swap {
    Restore,
    /// A restore over a master whose state the caller has saved.
    Replace,
    Import,
    /// An import over an interrupted one.
    Reimport,
    Recover,
}

/// What a swap may delete.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Replaces {
    Nothing,
    Store,
    Master,
}

pub(crate) struct Plan {
    /// Holds the verified content, in the data directory.
    directory: &'static str,
    scratch: &'static str,
    pub replaces: Replaces,
    obsolete: &'static [&'static str],
}

impl Swap {
    const ALL: [Self; 5] = [Self::Restore, Self::Replace, Self::Import, Self::Reimport, Self::Recover];

    pub(crate) fn plan(self) -> Plan {
        let plan = |directory, scratch, replaces, obsolete| Plan { directory, scratch, replaces, obsolete };
        match self {
            // In the old series, retention would delete the backups that are newer than the restored one.
            Self::Restore => plan("swap-restore", RESTORE_SCRATCH, Replaces::Nothing, &["joined", "backup-series"]),
            Self::Replace => plan("swap-replace", RESTORE_SCRATCH, Replaces::Master, &[]),
            Self::Import => plan("swap-import", IMPORT_SCRATCH, Replaces::Nothing, &["joined"]),
            Self::Reimport => plan("swap-reimport", IMPORT_SCRATCH, Replaces::Master, &[]),
            Self::Recover => plan("swap-recover", RECOVER_SCRATCH, Replaces::Store, &["joined"]),
        }
    }

    fn directory(self, data_dir: &Path) -> PathBuf {
        data_dir.join(self.plan().directory)
    }

    /// Whether the swap is committed, but not finished.
    fn is_pending(self, data_dir: &Path) -> Result<bool> {
        let (directory, store) = (self.directory(data_dir), data_dir.join(STORE));
        if directory.is_symlink() || !exists(&directory.join(STORE))? {
            return Ok(false);
        }
        if !exists(&store)? || is_exchanged(&store, &directory) {
            return Ok(true);
        }
        // An earlier version has created a store after the commit. Either may be the last copy.
        require(!exists(&directory.join(OLD_STORE))?, Error::TwoStores(store, directory))?;
        Ok(false)
    }
}

/// The maintenance lock of a data directory that is not in the middle of a swap.
pub struct Lock {
    data_dir: PathBuf,
    /// The interrupted swap that was completed when the lock was taken. Unless it is a recovery, no master has run on its store.
    pub completed: Option<Swap>,
    _file: Flock<File>,
}

/// Waits for the maintenance lock, then completes or discards an interrupted swap.
///
/// # Errors
/// Returns an error if the directory cannot be locked, or the swap cannot be completed.
pub async fn lock(data_dir: &Path) -> Result<Lock> {
    Lock::new(data_dir, maintenance::lock(data_dir).await?)
}

/// As [`lock`], but accepts a directory that is missing or cannot be locked, where no swap can run. A server keeps the lock until its
/// store is open, because it would create an empty store during a swap.
///
/// # Errors
/// Returns an error if an interrupted swap cannot be completed.
pub async fn lock_if_present(data_dir: &Path) -> Result<Option<Lock>> {
    if !data_dir.is_dir() {
        return Ok(None);
    }
    match maintenance::lock(data_dir).await {
        Ok(file) => Lock::new(data_dir, file).map(Some),
        Err(error) => require(!matches!(pending(data_dir), Ok(Some(_))), error).map(|()| None),
    }
}

/// The swap that the next [`lock`] completes.
///
/// # Errors
/// Returns an error if the directory cannot be read, or has an unexpected store.
pub fn pending(data_dir: &Path) -> Result<Option<Swap>> {
    for swap in Swap::ALL {
        if swap.is_pending(data_dir)? {
            return Ok(Some(swap));
        }
    }
    Ok(None)
}

/// For commands that use the keys, but do not take the [`lock`].
///
/// # Errors
/// Returns an error if a swap is [`pending`].
pub fn check_none_pending(data_dir: &Path) -> Result<()> {
    require(pending(data_dir)?.is_none(), Error::SwapPending(data_dir.into()))
}

/// Deletes the directories of all swaps, even of a pending one. The caller holds the maintenance lock.
///
/// # Errors
/// Returns an error if a swap could still be completed later.
pub fn discard(data_dir: &Path) -> Result<()> {
    let mut present = Swap::ALL
        .into_iter()
        .filter(|swap| fs::symlink_metadata(swap.directory(data_dir)).is_ok_and(|found| found.is_dir()));
    present.try_for_each(|swap| Step::CLEAN_UP.iter().try_for_each(|step| step.run(swap, data_dir)))
}

impl Lock {
    fn new(data_dir: &Path, file: Flock<File>) -> Result<Self> {
        let completed = complete(data_dir)?;
        if let Some(operation) = completed {
            info!(?operation, directory = %data_dir.display(), "completed an interrupted operation");
        }
        Ok(Self { data_dir: data_dir.to_owned(), completed, _file: file })
    }

    /// Installs the verified directory `staged`, which is in `scratch`.
    pub(crate) fn swap(&self, swap: Swap, staged: &Path, scratch: Scratch) -> Result<()> {
        let committed = Step::commit(staged).iter().try_for_each(|step| step.run(swap, &self.data_dir));
        drop(scratch);
        // The same code finishes the swap after success, an error and a crash.
        match complete(&self.data_dir)? {
            Some(_) => Ok(()),
            None => committed.and(Err(cannot("install", staged)(ErrorKind::NotFound.into()))),
        }
    }
}

fn complete(data_dir: &Path) -> Result<Option<Swap>> {
    let pending = pending(data_dir)?;
    if let Some(swap) = pending {
        Step::install(swap).try_for_each(|step| step.run(swap, data_dir)).map_err(failed(format!(
            "cannot install the new state from {} (fix the cause, then start the master or run the command again)",
            swap.directory(data_dir).display()
        )))?;
    }
    discard(data_dir).map(|()| pending)
}

/// Each step can be repeated.
#[derive(Clone, Copy, Debug)]
enum Step<'a> {
    Seal(&'a Path),
    RetireStore,
    RemoveScratch,
    /// Makes the commit durable, and recognizable even if there was no old store.
    Confirm,
    RemoveMaster,
    Remove(&'static str),
    InstallFile(&'static str),
    RemoveMarkers,
    InstallStore,
    /// A partly deleted directory must not look like a pending swap.
    Unseal,
    RemoveDirectory,
}

impl<'a> Step<'a> {
    const CLEAN_UP: [Self; 2] = [Self::Unseal, Self::RemoveDirectory];

    fn commit(staged: &'a Path) -> [Self; 2] {
        [Self::Seal(staged), Self::RetireStore]
    }

    /// Removals come first, to free space for the files.
    fn install(swap: Swap) -> impl Iterator<Item = Self> {
        let Plan { replaces, obsolete, .. } = swap.plan();
        [Self::RemoveScratch, Self::Confirm]
            .into_iter()
            .chain((replaces == Replaces::Master).then_some(Self::RemoveMaster))
            .chain(obsolete.iter().copied().map(Self::Remove))
            .chain(FILES.iter().copied().map(Self::InstallFile))
            .chain([Self::RemoveMarkers, Self::InstallStore])
    }

    fn run(self, swap: Swap, data_dir: &Path) -> Result<()> {
        let (directory, store) = (swap.directory(data_dir), data_dir.join(STORE));
        match self {
            Self::Seal(staged) => rename(staged, &directory).map_err(cannot("create", &directory))?,
            Self::RetireStore => retire_store(&store, &directory, swap.plan().replaces)?,
            // Fails if another command is using the directory, which then removes it.
            Self::RemoveScratch => drop(Scratch::create(&data_dir.join(swap.plan().scratch))),
            Self::Confirm => confirm(&store, &directory).map_err(cannot("write to", &directory))?,
            Self::RemoveMaster => master_state::remove(data_dir)?,
            Self::Remove(name) => {
                file_tree::remove(&data_dir.join(name)).map_err(cannot("remove", &data_dir.join(name)))?
            }
            Self::InstallFile(name) => install_file(&directory.join(name), &data_dir.join(name))?,
            Self::RemoveMarkers => {
                Operation::ALL.into_iter().try_for_each(|marker| unfinished::finish(data_dir, marker))?
            }
            Self::InstallStore if is_exchanged(&store, &directory) => {}
            Self::InstallStore => files::sync_directory(data_dir)
                .and_then(|()| rename(&directory.join(STORE), &store))
                .map_err(cannot("create", &store))?,
            Self::Unseal => rename(&directory.join(STORE), &directory.join(ABANDONED_STORE))
                // The process that installed the store may have died before its sync.
                .and_then(|()| files::sync_directory(data_dir))
                .map_err(cannot("remove", &directory))?,
            Self::RemoveDirectory => {
                if let Err(error) = file_tree::remove(&directory) {
                    warn!(directory = %directory.display(), %error, "cannot remove an unused store");
                }
            }
        }
        Ok(())
    }
}

fn retire_store(store: &Path, directory: &Path, replaces: Replaces) -> Result<()> {
    let retired = if replaces == Replaces::Nothing {
        ignore_missing(fs::remove_dir(store))
    } else {
        // Servers of version 0.3 open the store without the maintenance lock.
        let _lock = store.is_dir().then(|| RocksDataDir::lock(store)).transpose()?;
        if let Ok(target) = fs::read_link(store) {
            warn!(link = %store.display(), target = %target.display(), "replacing this symbolic link with the new store; the old store remains at the link's target");
        }
        if replaces == Replaces::Store { exchange(store, directory) } else { rename(store, &directory.join(OLD_STORE)) }
    };
    retired.map_err(|error| match error.kind() {
        ErrorKind::ResourceBusy => Error::MountPoint(store.into()),
        ErrorKind::DirectoryNotEmpty | ErrorKind::NotADirectory => Error::StoreExists(store.into()),
        ErrorKind::InvalidInput if replaces == Replaces::Store => Error::CannotExchange(store.into()),
        _ => cannot("replace", store)(error),
    })
}

fn confirm(store: &Path, directory: &Path) -> io::Result<()> {
    let old = directory.join(OLD_STORE);
    if !store.exists() && fs::symlink_metadata(&old).is_err() {
        File::create_new(old)?;
    }
    files::sync_directory(directory).and_then(|()| files::sync_parent(directory))
}

/// A copy of the new store's identity tells which store is which.
fn exchange(store: &Path, directory: &Path) -> io::Result<()> {
    if is_exchanged(store, directory) {
        return Ok(());
    }
    let new = directory.join(STORE);
    files::write(&directory.join(IDENTITY), fs::read(new.join(IDENTITY))?, 0o600, Durability::Durable)?;
    Ok(renameat2(AT_FDCWD, &new, AT_FDCWD, store, RenameFlags::RENAME_EXCHANGE)?)
}

fn is_exchanged(store: &Path, directory: &Path) -> bool {
    let identity =
        |parent: &Path| UntrustedFile::at(&parent.join(IDENTITY)).and_then(|file| file.read(TEXT_BYTES_MAX)).ok();
    identity(directory).is_some_and(|new| Some(new) == identity(store))
}

/// Copies instead of renaming, so that all steps can start over, and `pki` can be on another file system.
fn install_file(from: &Path, to: &Path) -> Result<()> {
    if !exists(from)? {
        return Ok(());
    }
    require(!from.parent().is_some_and(Path::is_symlink), Error::SymbolicLink(from.with_file_name("")))?;
    let content = UntrustedFile::at(from).and_then(|file| file.read(TEXT_BYTES_MAX)).map_err(cannot("read", from))?;
    let created = to.parent().filter(|parent| !parent.exists()).map_or(Ok(()), create_private_dir);
    created.and_then(|()| files::write(to, content, 0o600, Durability::Durable)).map_err(cannot("write", to))
}

/// Renames durably. Does nothing if `from` is missing.
fn rename(from: &Path, to: &Path) -> io::Result<()> {
    ignore_missing(fs::rename(from, to).and_then(|()| files::sync_parent(to)).and_then(|()| files::sync_parent(from)))
}

/// A dangling link counts: its disk may not be mounted.
fn exists(path: &Path) -> Result<bool> {
    Ok(path.is_symlink() || unfinished::exists(path)?)
}

#[cfg(test)]
mod tests;
