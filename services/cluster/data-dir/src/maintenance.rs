//! The maintenance lock of a data directory: a command holds it while it works on a stopped store, and a master that
//! starts meanwhile waits. It is a lock on the directory itself, and ends with its process.

use std::{fs::File, path::Path, time::Duration};

use nix::{
    errno::Errno,
    fcntl::{Flock, FlockArg},
};
use tracing::info;

use crate::error::{Result, cannot};

const RETRY_DELAY: Duration = Duration::from_millis(50);

/// Takes the lock, after the command that has it.
///
/// # Errors
/// Where the directory cannot be opened or locked.
pub async fn lock(data_dir: &Path) -> Result<Flock<File>> {
    let mut directory = File::open(data_dir).map_err(cannot("open", data_dir))?;
    let mut has_waited = false;
    loop {
        match Flock::lock(directory, FlockArg::LockExclusiveNonblock) {
            Ok(lock) => return Ok(lock),
            Err((unlocked, Errno::EWOULDBLOCK)) => directory = unlocked,
            Err((_, error)) => return Err(cannot("lock", data_dir)(error.into())),
        }
        if !std::mem::replace(&mut has_waited, true) {
            info!(folder = %data_dir.display(), "waiting for `forestay backup`, `recover`, `restore`, `import` or `reset` to finish, or for a master to open its store");
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}
