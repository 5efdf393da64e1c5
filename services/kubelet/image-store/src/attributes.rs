//! Applies the owner, mode, extended attributes and time of a layer's entry.

use std::{ffi::OsStr, io, os::fd::OwnedFd};

use rustix::{
    fs::{AtFlags, FileType, Gid, Mode, Timespec, Timestamps, Uid, XattrFlags},
    io::Errno,
};

use crate::{folder, tar_reader::Entry, xattrs};

/// As in containerd, a time that does not fit into 63 bits of nanoseconds becomes 0.
pub fn times(entry: &Entry) -> Timestamps {
    let is_in_range = (0..=i64::MAX / 1_000_000_000).contains(&entry.mtime.tv_sec);
    let time = if is_in_range { entry.mtime } else { Timespec::default() };
    Timestamps { last_access: time, last_modification: time }
}

/// Returns None for -1, which leaves the owner unchanged.
fn owner(id: i64) -> io::Result<Option<u32>> {
    match u32::try_from(id) {
        Ok(id) => Ok((id != u32::MAX).then_some(id)),
        Err(_) if id == -1 => Ok(None),
        Err(_) => Err(io::Error::other(format!("owner ID {id} is out of range"))),
    }
}

/// Never follows a symlink, provided that nothing else writes to `parent`.
pub fn apply(entry: &Entry, parent: &OwnedFd, name: &OsStr) -> io::Result<()> {
    let found = rustix::fs::statat(parent, name, AtFlags::SYMLINK_NOFOLLOW)?;
    let (uid, gid) = (owner(entry.uid)?, owner(entry.gid)?);
    // Every chown clears the set-id bits and the capabilities, which the entry of a hard link may not repeat.
    if (uid, gid) != (Some(found.st_uid), Some(found.st_gid)) {
        rustix::fs::chownat(parent, name, uid.map(Uid::from_raw), gid.map(Gid::from_raw), AtFlags::SYMLINK_NOFOLLOW)?;
    }
    // The entry's type is not enough: a hard link to a symlink is a symlink.
    if FileType::from_raw_mode(found.st_mode) != FileType::Symlink {
        for (key, value) in entry.xattrs().filter(|(key, _)| xattrs::is_kept(key)) {
            match rustix::fs::lsetxattr(folder::path_of(parent).join(name), key, value, XattrFlags::empty()) {
                Err(Errno::NOTSUP | Errno::PERM) if key != xattrs::CAPABILITY => {}
                set => set?,
            }
        }
        rustix::fs::chmodat(parent, name, Mode::from_raw_mode(entry.mode), AtFlags::empty())?;
    }
    Ok(rustix::fs::utimensat(parent, name, &times(entry), AtFlags::SYMLINK_NOFOLLOW)?)
}
