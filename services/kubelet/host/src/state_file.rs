//! Files in which the kubelet keeps state across restarts.

use std::{fs, io, path::Path};

use files::{Durability, file_tree::UntrustedFile};
use serde::{Serialize, de::DeserializeOwned};
use tokio::runtime::{Handle, RuntimeFlavor};

/// None if the file is missing.
pub fn read<T: DeserializeOwned>(path: &Path) -> io::Result<Option<T>> {
    // trusted: written only by the kubelet
    match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        read => Ok(Some(serde_json::from_slice(&read?)?)),
    }
}

/// Writes JSON that only the owner can read.
pub fn write(path: &Path, value: &impl Serialize, durability: Durability) -> io::Result<()> {
    replace(path, &serde_json::to_vec(value)?, 0o600, durability)
}

/// Makes its folder, too. Does nothing if the file has this content.
pub fn replace(path: &Path, content: &[u8], mode: u32, durability: Durability) -> io::Result<()> {
    if UntrustedFile::following_links(path).is_ok_and(|file| file.has_content(content)) {
        // The last writer may have been killed between rename and sync.
        return if durability == Durability::Durable { may_block(|| files::sync_parent(path)) } else { Ok(()) };
    }
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    let write = || files::write(path, content, mode, durability);
    if durability == Durability::Unsynced { write() } else { may_block(write) }
}

/// A sync can take seconds on a busy disk, so the other tasks of this worker thread move to another thread.
fn may_block<T>(work: impl FnOnce() -> T) -> T {
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(work),
        _ => work(),
    }
}
