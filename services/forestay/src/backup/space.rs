//! The disk space that backups leave free.

use std::{
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, ensure};
use nix::sys::statvfs::statvfs;

/// Twice the space below which the store refuses writes.
const STORE_BYTES_MIN: u64 = 256 << 20;

/// What must stay free on the disk of a folder.
pub struct Reserve {
    folder: PathBuf,
    bytes: u64,
}

impl Reserve {
    /// `percent` of the disk if the store is on it, and nothing otherwise.
    pub fn of(folder: &Path, store: &Path, percent: u8) -> Result<Self> {
        let disk = statvfs(folder).with_context(|| format!("find the disk of {}", folder.display()))?;
        let device = |path: &Path| fs::metadata(path).map(|found| found.dev()).ok();
        // Subvolumes of one file system have device numbers of their own, and its size.
        let is_shared = device(folder) == device(store) || statvfs(store).is_ok_and(|it| it.blocks() == disk.blocks());
        let share = disk.blocks().saturating_mul(disk.fragment_size()) / 100 * u64::from(percent);
        Ok(Self { folder: folder.to_owned(), bytes: if is_shared { share.max(STORE_BYTES_MIN) } else { 0 } })
    }

    /// Checks that there is room for so many more bytes.
    pub fn check(&self, needed: u64) -> Result<()> {
        let disk = statvfs(&self.folder).with_context(|| format!("find the disk of {}", self.folder.display()))?;
        ensure!(
            disk.blocks_available().saturating_mul(disk.fragment_size()) >= needed.saturating_add(self.bytes),
            "no room in {}, on whose disk {} MiB must stay free: free some space, use another disk, or lower --backup-keep or --backup-free-percent",
            self.folder.display(),
            self.bytes >> 20
        );
        Ok(())
    }
}
