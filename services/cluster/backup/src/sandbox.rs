//! What the sandbox of a systemd unit does to the folder of backups.

use std::{fs, path::Path};

use anyhow::{Result, ensure};
use nix::sys::statvfs::{FsFlags, statvfs};

/// Checks that backups can be written to `folder`, which need not exist, and would outlast this process. Blocks.
pub fn check(folder: &Path) -> Result<()> {
    let Some(nearest) = folder.ancestors().find_map(|path| path.canonicalize().ok()) else { return Ok(()) };
    let (folder, mounts) = (folder.display(), fs::read_to_string("/proc/self/mountinfo").unwrap_or_default());
    ensure!(
        !is_private_tmp(&mounts, &nearest),
        "--backup-dir {folder} is in this service's private temporary directory, which systemd deletes when the service stops: choose another directory"
    );
    ensure!(
        !statvfs(&nearest).is_ok_and(|disk| disk.flags().contains(FsFlags::ST_RDONLY)),
        "--backup-dir {folder} is read-only: check its disk; for the forestay-master unit, create the directory outside /home and /root, and run `forestay service start master`, which adds ReadWritePaths={folder}"
    );
    Ok(())
}

/// Whether `path` may exist although this process finds nothing there. Blocks.
pub fn hides(path: &Path) -> bool {
    let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
    is_private_tmp(&mounts, path)
}

/// Whether the mount that has `path` is one of `PrivateTmp=`.
fn is_private_tmp(mountinfo: &str, path: &Path) -> bool {
    let mounts = mountinfo.lines().filter_map(|line| line.split(' ').nth(3).zip(line.split(' ').nth(4)));
    let innermost = mounts.filter(|(_, point)| path.starts_with(point)).max_by_key(|(_, point)| point.len());
    innermost.is_some_and(|(root, _)| root.contains("/systemd-private-") && root.contains("-forestay"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_innermost_mount_says_whether_a_folder_is_temporary() {
        let mounts = "1 0 8:1 / / ro\n2 1 8:1 /var/tmp/systemd-private-1-forestay-master.service-a/tmp /var/tmp rw\n\
                      3 2 8:2 / /var/tmp/disk rw";
        let found = ["/var/tmp/b", "/var/tmp2", "/var/tmp/disk/b"].map(|path| is_private_tmp(mounts, Path::new(path)));
        assert_eq!(found, [true, false, false]);
    }
}
