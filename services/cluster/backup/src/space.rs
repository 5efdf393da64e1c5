//! The disk space that backups leave free.

use std::{
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, ensure};
use health::copies::Storage;
use nix::sys::{
    statfs::{TMPFS_MAGIC, statfs},
    statvfs::statvfs,
};

use crate::{flags::Location, options::BackupOptions};

/// Twice the space below which the store refuses writes.
const STORE_BYTES_MIN: u64 = 256 << 20;

/// The `statfs` types of NFS, CIFS, SMB2 and Ceph.
const NETWORK_FILE_SYSTEMS: [u32; 4] = [0x6969, 0xFF53_4D42, 0xFE53_4D42, 0x00C3_6400];

/// What kind of storage holds a directory of backups. Blocks.
pub fn storage(directory: &Path, data_dir: &Path) -> Storage {
    match statfs(directory).map(|found| found.filesystem_type()) {
        Ok(kind) if NETWORK_FILE_SYSTEMS.contains(&(kind.0 as u32)) => Storage::Remote,
        Ok(kind) if kind != TMPFS_MAGIC && !is_same_disk(directory, data_dir) => Storage::OtherDisk,
        _ => Storage::SameDisk,
    }
}

/// Blocks.
pub fn storage_of(backup: &Location, data_dir: &Path) -> Storage {
    match backup {
        Location::Folder(directory) => storage(directory, data_dir),
        Location::S3(_) => Storage::Remote,
    }
}

fn is_same_disk(one: &Path, other: &Path) -> bool {
    let device = |path: &Path| fs::metadata(path).map(|found| found.dev()).ok();
    // Subvolumes of one file system have device numbers of their own, and its size.
    device(one) == device(other) || capacity(one).ok() == capacity(other).ok()
}

/// The size of the disk that holds a directory, in bytes.
pub fn capacity(directory: &Path) -> Result<u64> {
    let disk =
        statvfs(directory).with_context(|| format!("cannot find the disk that holds {}", directory.display()))?;
    Ok(disk.blocks().saturating_mul(disk.fragment_size()))
}

/// The advice for a failed snapshot, if the store's own disk is nearly full.
pub fn full_store_advice(store: &Path) -> Option<String> {
    let disk = statvfs(store).ok()?;
    let free = disk.blocks_available().saturating_mul(disk.fragment_size());
    (free < STORE_BYTES_MIN / 2).then(|| {
        format!(
            "the disk that holds {} has only {} MiB free, and a backup needs space there even if the backup is written to another disk. Free {} MiB and try again. Do not stop a running master: it cannot start on a full disk",
            store.display(),
            free >> 20,
            STORE_BYTES_MIN >> 20
        )
    })
}

/// What must stay free on the disk of a folder.
pub struct Reserve {
    folder: PathBuf,
    bytes: u64,
}

impl Reserve {
    /// So much that no pod of this machine is evicted, or `--backup-free-percent`. On any disk: it may be Docker's.
    pub fn configured(folder: &Path, options: &BackupOptions) -> Result<Self> {
        Self::of(folder, options, |capacity| {
            let headroom = (options.eviction_headroom)(capacity)?;
            Ok(options.flags.backup_free_percent.map_or(headroom, |percent| capacity / 100 * u64::from(percent)))
        })
    }

    /// Only what the store needs, if it is on that disk: for commands that save a cluster.
    pub fn minimal(folder: &Path, options: &BackupOptions) -> Result<Self> {
        Self::of(folder, options, |_| Ok(0))
    }

    fn of(folder: &Path, options: &BackupOptions, share_of: impl Fn(u64) -> Result<u64>) -> Result<Self> {
        let share = share_of(capacity(folder)?)?;
        let is_shared = is_same_disk(folder, &options.local.directories().store());
        Ok(Self { folder: folder.to_owned(), bytes: if is_shared { share.max(STORE_BYTES_MIN) } else { share } })
    }

    #[must_use]
    pub fn raised_by(self, bytes: u64) -> Self {
        Self { bytes: self.bytes.saturating_add(bytes), ..self }
    }

    /// The bytes that may still be written.
    pub fn room(&self) -> Result<u64> {
        let disk = statvfs(&self.folder)
            .with_context(|| format!("cannot find the disk that holds {}", self.folder.display()))?;
        Ok(disk.blocks_available().saturating_mul(disk.fragment_size()).saturating_sub(self.bytes))
    }

    /// Checks that there is room for so many more bytes.
    pub fn check(&self, needed: u64) -> Result<()> {
        ensure!(
            self.room()? > needed,
            "not enough space in {} ({} MiB must remain available): free some space, use another disk, or lower \
             --backup-keep or --backup-free-percent",
            self.folder.display(),
            self.bytes >> 20
        );
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::tests::options;

    #[test]
    fn the_reserve_follows_the_eviction_thresholds_on_any_disk_unless_it_is_given() {
        let folder = tempfile::tempdir().unwrap();
        let reserve = |flags: &[&str]| Reserve::configured(folder.path(), &options(flags)).unwrap();
        assert!(reserve(&[]).bytes == 1 << 50 && reserve(&[]).check(0).is_err());
        assert!(reserve(&["--backup-free-percent=0"]).check(1).is_ok());
    }
}
