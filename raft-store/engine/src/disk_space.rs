//! Free disk space. RocksDB aborts the process after a write that failed for lack of space, so writers check first.

use std::{io, path::Path};

use nix::sys::statvfs::statvfs;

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
