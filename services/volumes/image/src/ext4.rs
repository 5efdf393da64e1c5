//! Creates, checks, mounts and grows the file system.

use std::{
    fs::{self, DirBuilder},
    io,
    os::unix::fs::{DirBuilderExt, MetadataExt},
    path::Path,
};

use nix::mount::{MntFlags, MsFlags, umount2};

use crate::tool::{command, failed, retry_while_busy, run, run_accepting};

const BLOCK_BYTES: u64 = 4096;
/// Higher exit codes of e2fsck mean that errors remain.
const REPAIRED: i32 = 3;

/// `file` must contain only zeros, so that neither the inode tables nor the journal need to be initialized.
pub fn format(file: &Path, bytes: u64) -> io::Result<()> {
    let mut mkfs = command("mke2fs");
    mkfs.args(["-q", "-F", "-t", "ext4", "-b", "4096", "-I", "256", "-i", "8192", "-m", "0"]);
    mkfs.args(["-E", "nodiscard,lazy_itable_init=1,lazy_journal_init=1"]);
    run(mkfs.arg(file).arg((bytes / BLOCK_BYTES).to_string())).map(drop)
}

/// Replays the journal. Scans the file system only if it has recorded an error.
pub fn check(device: &Path) -> io::Result<()> {
    run_accepting(command("e2fsck").arg("-p").arg(device), REPAIRED).map(drop)
}

pub fn is_mounted(point: &Path) -> bool {
    let device = |path: &Path| fs::symlink_metadata(path).ok().map(|found| found.dev());
    device(point).is_some_and(|own| point.parent().and_then(device) != Some(own))
}

pub fn mount(device: &Path, point: &Path, flags: MsFlags) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(point)?;
    // Zeroing inode tables or parts of extents would punch holes into the image.
    nix::mount::mount(Some(device), point, Some("ext4"), flags, Some("noinit_itable,errors=remount-ro"))
        .map_err(|error| failed(&format!("mount {}", device.display()), error))?;
    let settings = Path::new("/sys/fs/ext4").join(device.file_name().unwrap_or_default());
    let _ = fs::write(settings.join("extent_max_zeroout_kb"), "0");
    Ok(())
}

pub fn unmount(point: &Path) -> io::Result<()> {
    if is_mounted(point) {
        retry_while_busy(|| umount2(point, MntFlags::UMOUNT_NOFOLLOW).map_err(io::Error::from))
            .map_err(|error| failed(&format!("unmount {}", point.display()), error))?;
    }
    // This also removes the copies of the mount that other namespaces have inherited.
    if point.exists() { fs::remove_dir(point) } else { Ok(()) }
}

/// The file system must be mounted: only then is growth journaled.
pub fn grow(device: &Path, bytes: u64) -> io::Result<()> {
    let grown = run(command("resize2fs").arg(device).arg((bytes / BLOCK_BYTES).to_string()));
    grown.map(drop).map_err(|error| failed("grow the file system, which requires CAP_SYS_RESOURCE", error))
}
