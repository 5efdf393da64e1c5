//! The sizes of images, and their space on the disk.

use std::{
    fs::File,
    io,
    path::Path,
    sync::{Mutex, PoisonError},
};

use rustix::fs::{FallocateFlags, fallocate, fstatvfs};

use crate::tool::failed;

const MIB: u64 = 1 << 20;
/// Leaves room for files beside the journal.
const CAPACITY_MIB_MIN: u64 = 16;
/// Larger than any disk, and prevents overflows.
const CAPACITY_MIB_MAX: u64 = 1 << 40;
/// DRBD needs 36 KiB, and one byte for each 32 KiB. Images leave 1 MiB for each started 16 GiB.
const DATA_PER_METADATA: u64 = 16 << 10;

/// Held from measuring the free space until it is allocated.
static FREE_SPACE: Mutex<()> = Mutex::new(());

/// The length of an image whose file system has `capacity` bytes.
pub fn file_bytes(capacity: u64) -> u64 {
    let data = capacity.div_ceil(MIB).clamp(CAPACITY_MIB_MIN, CAPACITY_MIB_MAX);
    (data + data.div_ceil(DATA_PER_METADATA)) * MIB
}

/// The inverse of [`file_bytes`].
pub fn capacity(length: u64) -> u64 {
    let whole = length / MIB;
    (whole - whole.div_ceil(DATA_PER_METADATA + 1)) * MIB
}

pub fn is_image_length(length: u64) -> bool {
    file_bytes(capacity(length)) == length
}

/// Extends a file to `length` completely or not at all, if `headroom` bytes of the disk stay free.
pub fn extend(path: &Path, length: u64, headroom: u64) -> io::Result<()> {
    let file = File::options().write(true).open(path)?;
    let _free_space = FREE_SPACE.lock().unwrap_or_else(PoisonError::into_inner);
    let before = file.metadata()?.len();
    if length <= before {
        return Ok(());
    }
    let disk = fstatvfs(&file)?;
    let (needed, room) = (length - before, disk.f_bavail.saturating_mul(disk.f_frsize).saturating_sub(headroom));
    if needed > room {
        let message = format!(
            "cannot reserve {} MiB: the node has room for {} MiB, because {} MiB must stay free to avoid pod \
             evictions. Free some space on its disk",
            needed / MIB,
            room / MIB,
            headroom / MIB
        );
        return Err(io::Error::new(io::ErrorKind::StorageFull, message));
    }
    let allocated = fallocate(&file, FallocateFlags::KEEP_SIZE, before, needed);
    file.set_len(if allocated.is_ok() { length } else { before })?;
    allocated.map_err(|error| failed("reserve space with fallocate", error))?;
    file.sync_all()
}

/// Allocates the holes of a file. Tools and loop devices punch holes to write zeros.
pub fn refill(path: &Path) -> io::Result<()> {
    let file = File::options().write(true).open(path)?;
    // In steps, because XFS requires free space for the whole range, even where it is allocated.
    let (length, step) = (file.metadata()?.len(), 128 * MIB);
    for offset in (0..length.div_ceil(step)).map(|index| index * step) {
        fallocate(&file, FallocateFlags::KEEP_SIZE, offset, step.min(length - offset))
            .map_err(|error| failed("reserve space with fallocate", error))?;
    }
    file.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_image_has_room_for_drbd_metadata() {
        for wanted in [16, 1024, 16_383, 16_384, 16_385, 32_768, 32_769, 1 << 24].map(|count: u64| count * MIB) {
            let length = file_bytes(wanted);
            assert_eq!(capacity(length), wanted);
            assert!(length - wanted >= (40 << 10) + length / (32 << 10));
        }
        assert!(is_image_length(file_bytes(0)) && is_image_length(file_bytes(u64::MAX)));
        assert!(!is_image_length(0) && !is_image_length(100 * MIB + 1));
    }
}
