//! The lock that keeps two processes from using one data directory.

use std::{
    fs::{self, File},
    io,
    os::unix::fs::OpenOptionsExt,
    path::Path,
};

use nix::fcntl::{Flock, FlockArg, OFlag};
use process_runtime::{permissions, ports_and_paths::Directories};

use crate::error::{Error, Result, cannot, failed};

/// Locks the data directory against a second process for as long as the returned file is open.
///
/// # Errors
/// Where another process holds the lock, or the directory cannot be created.
pub fn lock_data_dir(data_dir: &Path) -> Result<Flock<File>> {
    let path = Directories::below(data_dir).lock();
    make_private(data_dir, &path)
        .map_err(failed(format!("cannot make {} accessible only to the current user", data_dir.display())))?;
    let file = File::options().create(true).append(true).open(&path).map_err(cannot("open", &path))?;
    Flock::lock(file, FlockArg::LockExclusiveNonblock).map_err(|_| Error::Locked(data_dir.into()))
}

/// The lock file of [`lock_node`].
pub const NODE_LOCK: &str = "node.lock";

/// Locks the pods and volumes in `data_dir`, which `forestay up` and `forestay node` reach from different data directories.
///
/// # Errors
/// Returns an error if another process holds the lock.
pub fn lock_node(data_dir: &Path) -> Result<Flock<File>> {
    let path = data_dir.join(NODE_LOCK);
    let file = File::options().create(true).append(true).custom_flags(OFlag::O_NOFOLLOW.bits()).open(&path);
    let file = file.map_err(cannot("open", &path))?;
    Flock::lock(file, FlockArg::LockExclusiveNonblock).map_err(|_| Error::Locked(data_dir.into()))
}

/// Creates the data directory with access for its owner only. A directory of an earlier build is restricted too. One
/// that held other files before, such as /srv, keeps its mode: the secrets in it have directories of their own.
fn make_private(data_dir: &Path, lock: &Path) -> io::Result<()> {
    permissions::create_private_dir(data_dir)?;
    let is_own = lock.exists() || fs::read_dir(data_dir)?.next().is_none();
    if is_own { permissions::make_private(data_dir) } else { Ok(()) }
}
