//! Checks memory and the file system of the data directory.

use std::path::{Path, PathBuf};

use nix::sys::{statfs, statvfs::statvfs};

use crate::Finding;

/// What the kernel leaves of 512 MiB.
const MEMORY_MIB_MIN: u64 = 400;
const DISK_MIB_MIN: u64 = 2048;

#[derive(Clone, Debug, Default)]
pub struct Capacity {
    pub dir: PathBuf,
    pub memory_mib: Option<u64>,
    pub free_disk_mib: Option<u64>,
    /// The file system cannot hold the writable layer of an overlay mount.
    pub is_overlay_or_nfs: bool,
}

impl Capacity {
    /// `dir` need not exist yet.
    pub fn gather(dir: &Path) -> Self {
        let existing = dir.ancestors().find(|path| path.exists()).unwrap_or(dir);
        let unsuitable = [statfs::OVERLAYFS_SUPER_MAGIC, statfs::NFS_SUPER_MAGIC];
        let disk = statvfs(existing).ok();
        Self {
            dir: existing.to_owned(),
            memory_mib: nix::sys::sysinfo::sysinfo().ok().map(|system| system.ram_total() >> 20),
            free_disk_mib: disk.map(|disk| disk.blocks_available().saturating_mul(disk.fragment_size()) >> 20),
            is_overlay_or_nfs: statfs::statfs(existing).is_ok_and(|disk| unsuitable.contains(&disk.filesystem_type())),
        }
    }

    /// Pure.
    pub fn check(&self, has_builtin_runtime: bool) -> Vec<Finding> {
        let dir = self.dir.display();
        let memory = self.memory_mib.filter(|mib| *mib < MEMORY_MIB_MIN).map(|mib| {
            Finding::warning(
                format!("this machine has only {mib} MiB of memory"),
                "increase its memory to at least 512 MiB",
            )
        });
        let disk = self.free_disk_mib.filter(|mib| *mib < DISK_MIB_MIN).map(|mib| {
            Finding::warning(
                format!("only {mib} MiB of disk space is free in {dir}"),
                "free up 2 GiB, or choose another --data-dir",
            )
        });
        let file_system = (has_builtin_runtime && self.is_overlay_or_nfs).then(|| {
            let problem = format!("{dir} is on overlayfs or NFS, where the built-in runtime cannot store containers");
            Finding::error(problem, "choose a --data-dir on a local file system, such as ext4 or XFS")
        });
        [memory, disk, file_system].into_iter().flatten().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Severity::{Error, Warning};

    #[test]
    fn small_machine_is_a_warning_and_unusable_file_system_an_error() {
        let small =
            Capacity { dir: "/".into(), memory_mib: Some(200), free_disk_mib: Some(9), is_overlay_or_nfs: true };
        let severities = |builtin| small.check(builtin).iter().map(|finding| finding.severity).collect::<Vec<_>>();
        assert_eq!(severities(false), [Warning, Warning]);
        assert_eq!(severities(true), [Warning, Warning, Error]);
        assert!(Capacity::default().check(true).is_empty());
    }
}
