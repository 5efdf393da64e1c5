//! Free disk space. RocksDB aborts the process after a write that failed for lack of space, so writers check first.

use std::{io, path::Path};

use nix::sys::statvfs::statvfs;

use super::Batch;

/// The payload of an [`io::Error`] that returns a batch for which the disk had no space.
///
/// The caller may retry this batch, but must not write another one first: the batch may already be in the file.
#[derive(Debug, thiserror::Error)]
#[error("{error}")]
pub struct Unwritten {
    pub batch: Batch,
    pub error: io::Error,
}

impl Unwritten {
    /// Attaches `batch` to `error` if the error reports a full disk.
    pub fn attach(batch: Batch, error: io::Error) -> io::Error {
        match error.kind() {
            kind @ io::ErrorKind::StorageFull => io::Error::new(kind, Unwritten { batch, error }),
            _ => error,
        }
    }
}

/// Checks that at least `needed` bytes are free for this process.
///
/// # Errors
/// No space left on device, with the directory, free and needed space; or free space cannot be determined.
pub fn check(dir: &Path, needed: u64) -> io::Result<()> {
    let available = available(dir)?;
    if available >= needed {
        return Ok(());
    }
    Err(io::Error::new(
        io::ErrorKind::StorageFull,
        format!(
            "No space left on device: {} has {} MiB free, but {} MiB are needed: free up disk space",
            dir.display(),
            available >> 20,
            needed.div_ceil(1 << 20)
        ),
    ))
}

/// Free bytes for this process.
///
/// # Errors
/// Free space cannot be determined.
pub fn available(dir: &Path) -> io::Result<u64> {
    let disk = statvfs(dir)?;
    Ok(disk.blocks_available() * disk.fragment_size())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_without_room_is_named_with_what_it_has_and_needs() {
        let dir = tempfile::tempdir().unwrap();
        assert!(check(dir.path(), 1).is_ok());
        let refused = check(dir.path(), 1 << 60).unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::StorageFull);
        let said = refused.to_string();
        assert!(said.contains(&dir.path().display().to_string()) && said.contains("1099511627776 MiB"), "{said}");
    }
}
