//! Removes the snapshot of one image, from any state. `changes` is its copy-on-write file.

use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
};

use crate::{ext4, loop_device, mapper::Mapping, tool::failed};

/// Removes an abandoned snapshot, and fails if there is one in use. The caller has locked the image.
pub fn discard(image: &Path, changes: &Path) -> io::Result<()> {
    let file = match File::open(changes) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        opened => opened?,
    };
    if file.try_lock().is_err() {
        return Err(io::Error::new(io::ErrorKind::ResourceBusy, "the volume is being backed up: try again later"));
    }
    remove(changes, loop_device::find(image)?).map_err(|error| failed("remove an earlier snapshot", error))
}

pub fn remove(changes: &Path, lower: Option<PathBuf>) -> io::Result<()> {
    let lower = lower.filter(|lower| Mapping::origin(lower).device().is_some());
    if let Some(lower) = &lower {
        // First, so that no later failure leaves the volume suspended.
        Mapping::origin(lower).run("resume", &["--nolockfs"])?;
    }
    ext4::unmount(&mount_point(changes))?;
    if let Some(lower) = &lower {
        Mapping::snapshot(lower).remove()?;
        Mapping::origin(lower).set_linear(lower)?;
    }
    if let Some(device) = loop_device::find(changes)? {
        loop_device::detach(&device)?;
    }
    fs::remove_file(changes)
}

pub fn mount_point(changes: &Path) -> PathBuf {
    changes.with_extension("mount")
}
