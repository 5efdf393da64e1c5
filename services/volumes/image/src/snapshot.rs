//! Temporary snapshots of several images at one instant.
//!
//! An image's copy-on-write file is created first and removed last, and is locked while its snapshot is in use. An unlocked
//! file therefore marks what a crash has left.

use std::{
    fs::{DirBuilder, File},
    io,
    os::unix::fs::DirBuilderExt,
    path::PathBuf,
};

use nix::mount::MsFlags;
use tracing::warn;

use crate::{
    FILES, Image, ext4,
    image::SNAPSHOTS,
    loop_device,
    mapper::Mapping,
    reservation,
    teardown::{mount_point, remove},
    tool::{self, command, run},
};

/// Runs in a separate process, which resumes the devices even if this one is killed. `$0` is dmsetup.
const SWITCH: &str = r#"
trap '' HUP INT TERM PIPE
dm() { "$0" --noudevsync --noudevrules "$@" || status=1; }
status=0
for name; do [ $status != 0 ] || dm suspend "$name"; done
for name; do [ $status != 0 ] || dm resume "$name-snapshot"; done
for name; do dm resume "$name"; done
exit $status
"#;

/// Dropping it removes the snapshot, which blocks.
pub struct Snapshot {
    members: Vec<Member>,
}

struct Member {
    image: Image,
    /// The image's loop device.
    lower: PathBuf,
    changes: File,
}

impl Snapshot {
    /// Reserves `changes_bytes` for each image's writes during the snapshot, if `headroom` bytes of the disk stay free.
    ///
    /// # Errors
    /// The kind is `Unsupported` if an image is not attached through device mapper, `ResourceBusy` if it already has a
    /// snapshot, and `StorageFull` if there is no room.
    pub fn take(images: &[Image], changes_bytes: u64, headroom: u64) -> io::Result<Self> {
        let mut snapshot = Self { members: Vec::new() };
        for image in images {
            let member = Member::claim(image)?;
            let prepared = member.prepare(changes_bytes, headroom);
            snapshot.members.push(member);
            prepared?;
        }
        let names = snapshot.members.iter().map(|member| Mapping::origin(&member.lower).name);
        run(command("sh").args(["-c", SWITCH]).arg(tool::find("dmsetup").unwrap_or_default()).args(names))?;
        for member in &snapshot.members {
            let device = Mapping::snapshot(&member.lower).device();
            let device = device.ok_or_else(|| io::Error::other("the snapshot's device is missing"))?;
            ext4::mount(&device, &mount_point(&member.image.companion(SNAPSHOTS)), MsFlags::MS_RDONLY)?;
        }
        Ok(snapshot)
    }

    /// The read-only directories of the files, in the order of the images.
    pub fn files(&self) -> Vec<PathBuf> {
        self.members.iter().map(|member| mount_point(&member.image.companion(SNAPSHOTS)).join(FILES)).collect()
    }

    /// Call this after reading the files. If it fails, what was read is invalid.
    pub fn verify(&self) -> io::Result<()> {
        for member in &self.members {
            if !is_valid(&Mapping::snapshot(&member.lower).run("status", &[])?) {
                return Err(io::Error::other(format!(
                    "the snapshot of {} overflowed: try again when the volume receives fewer writes",
                    member.image.path.display()
                )));
            }
        }
        Ok(())
    }
}

impl Drop for Snapshot {
    fn drop(&mut self) {
        for member in &self.members {
            if let Err(error) = remove(&member.image.companion(SNAPSHOTS), Some(member.lower.clone())) {
                warn!(%error, image = %member.image.path.display(), "cannot remove a snapshot");
            }
        }
    }
}

impl Member {
    fn claim(image: &Image) -> io::Result<Self> {
        let _turn = image.lock()?;
        let lower = loop_device::find(&image.path)?.filter(|lower| Mapping::origin(lower).device().is_some());
        let lower = lower.ok_or_else(|| {
            io::Error::new(io::ErrorKind::Unsupported, "the volume was mounted without device mapper (dmsetup)")
        })?;
        image.discard_snapshot()?;
        DirBuilder::new().recursive(true).mode(0o700).create(image.path.with_file_name(SNAPSHOTS))?;
        let member = Self { image: image.clone(), lower, changes: File::create_new(image.companion(SNAPSHOTS))? };
        member.changes.lock()?;
        Ok(member)
    }

    /// Does everything that allocates or takes time before any device is suspended.
    fn prepare(&self, changes_bytes: u64, headroom: u64) -> io::Result<()> {
        let changes = self.image.companion(SNAPSHOTS);
        reservation::extend(&changes, reservation::file_bytes(changes_bytes), headroom)?;
        // Not persistent, in chunks of 32 KiB.
        let parameters = format!("{} N 64", loop_device::attach(&changes)?.display());
        Mapping::snapshot(&self.lower).load("snapshot", &self.lower, &parameters)?;
        Mapping::origin(&self.lower).load("snapshot-origin", &self.lower, "")?;
        // Suspending does not flush a file system that is mounted through DRBD.
        if self.image.files().is_some() {
            rustix::fs::syncfs(File::open(self.image.mount_point())?)?;
        }
        Ok(())
    }
}

/// A valid snapshot reports its used and total sectors.
fn is_valid(status: &str) -> bool {
    status.split_whitespace().nth(3).is_some_and(|usage| usage.contains('/'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overflowed_snapshot_is_invalid() {
        assert!(is_valid("0 2048 snapshot 64/1024 0"));
        assert!(!["0 2048 snapshot Invalid", "0 2048 snapshot Overflow", ""].into_iter().any(is_valid));
    }

    #[test]
    fn devices_are_suspended_together_and_resumed_after_a_failure() {
        let calls = |failing: &str| {
            let script = format!("fake() {{ printf '%s, ' \"$3 $4\"; [ \"$3 $4\" != '{failing}' ]; }}{SWITCH}");
            let output = command("sh").arg("-c").arg(script).args(["fake", "a", "b"]).output().unwrap();
            format!("{}{}", String::from_utf8_lossy(&output.stdout), output.status.success())
        };
        assert_eq!(calls(""), "suspend a, suspend b, resume a-snapshot, resume b-snapshot, resume a, resume b, true");
        assert_eq!(calls("suspend b"), "suspend a, suspend b, resume a, resume b, false");
    }
}
