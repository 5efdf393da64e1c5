//! Loop devices, which are found by the inode of their file.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use rustix::{
    fs::{Mode, OFlags, open},
    io::Errno,
};
use tracing::warn;

use crate::tool::{self, command, failed, retry_while_busy, run};

const DISCARD_LIMIT: &str = "queue/discard_max_bytes";

pub fn find(file: &Path) -> io::Result<Option<PathBuf>> {
    if tool::find("losetup").is_none() {
        return Ok(None);
    }
    // A detached device remains until udev has closed it, and its number can then go to another file.
    retry_while_busy(|| {
        let listed =
            run(command("losetup").args(["--noheadings", "--output", "NAME,AUTOCLEAR", "--associated"]).arg(file))?;
        match listed.split_whitespace().collect::<Vec<_>>().as_slice() {
            [] => Ok(None),
            [device, "0"] => Ok(Some(PathBuf::from(*device))),
            _ => {
                let message = format!("another process has attached {}: see `losetup --list`", file.display());
                Err(io::Error::new(io::ErrorKind::ResourceBusy, message))
            }
        }
    })
}

pub fn attach(file: &Path) -> io::Result<PathBuf> {
    let device = match find(file)? {
        Some(device) => device,
        // This sector size permits direct I/O on any disk.
        None => PathBuf::from(run(command("losetup").args(["--find", "--show", "--sector-size", "4096"]).arg(file))?),
    };
    if number(&device, "loop/dio")? == 0
        && let Err(error) = run(command("losetup").arg("--direct-io=on").arg(&device))
    {
        warn!(%error, image = %file.display(), "direct I/O is unavailable, so the volume's data is cached twice");
    }
    disable_discard(&device)?;
    Ok(device)
}

/// A discard would release the reserved space.
fn disable_discard(device: &Path) -> io::Result<()> {
    if number(device, DISCARD_LIMIT)? == 0 {
        return Ok(());
    }
    fs::write(attribute(device, DISCARD_LIMIT), "0").map_err(|error| failed("disable discards in /sys/block", error))
}

pub fn update_size(device: &Path) -> io::Result<()> {
    run(command("losetup").arg("--set-capacity").arg(device))?;
    disable_discard(device)
}

pub fn detach(device: &Path) -> io::Result<()> {
    run(command("losetup").arg("--detach").arg(device)).map(drop)
}

/// Whether a block device is mounted in any namespace, or has another device on top.
pub fn is_held(device: &Path) -> bool {
    matches!(open(device, OFlags::EXCL | OFlags::CLOEXEC, Mode::empty()), Err(Errno::BUSY))
}

/// Like [`is_held`], but first waits for brief users. A starting container has a copy of every mount for a moment.
pub fn stays_held(device: &Path) -> bool {
    retry_while_busy(|| if is_held(device) { Err(io::ErrorKind::ResourceBusy.into()) } else { Ok(()) }).is_err()
}

/// The size of a block device in units of 512 bytes.
pub fn sectors(device: &Path) -> io::Result<u64> {
    number(device, "size")
}

fn number(device: &Path, name: &str) -> io::Result<u64> {
    fs::read_to_string(attribute(device, name))?.trim().parse().map_err(io::Error::other)
}

fn attribute(device: &Path, name: &str) -> PathBuf {
    Path::new("/sys/block").join(device.file_name().unwrap_or_default()).join(name)
}
