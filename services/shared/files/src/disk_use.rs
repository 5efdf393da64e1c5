//! Measures how much of the disk a folder takes.

use std::{
    collections::HashSet,
    fs, io, iter,
    ops::Add,
    os::{fd::AsFd, unix::fs::MetadataExt},
    path::Path,
};

use nix::{fcntl::AtFlags, sys::stat::fstatat};

use crate::file_tree::{Found, MEMORY_BYTES_MAX, open_root, walk};

const BLOCK_BYTES: u64 = 512;
/// Limits the memory for files with several names. Further such files count once for each name.
const LINKED_FILES_MAX: usize = 1_500_000;
/// Stands for folders that are nested too deeply to be measured. Files there must not escape their limit.
const ABOVE_ALL_LIMITS: FileUse = FileUse { bytes: 1 << 60, inodes: 1 << 60 };

/// What files take of a disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FileUse {
    /// Blocks that are in use: a file with holes takes less than its size.
    pub bytes: u64,
    pub inodes: u64,
}

impl Add for FileUse {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self { bytes: self.bytes.saturating_add(other.bytes), inodes: self.inodes.saturating_add(other.inodes) }
    }
}

impl iter::Sum for FileUse {
    fn sum<I: Iterator<Item = Self>>(uses: I) -> Self {
        uses.fold(Self::default(), Add::add)
    }
}

/// The use of a folder with all that is in it, or of a file. Mounts below it do not count, and neither does what disappears
/// meanwhile. Blocks the thread.
///
/// # Errors
/// The folder itself cannot be read.
pub fn disk_use(path: &Path) -> io::Result<FileUse> {
    disk_use_within(path, MEMORY_BYTES_MAX)
}

fn disk_use_within(path: &Path, memory_bytes_max: usize) -> io::Result<FileUse> {
    let root = fs::symlink_metadata(path)?;
    let mut used = FileUse { bytes: root.blocks() * BLOCK_BYTES, inodes: 1 };
    if !root.is_dir() {
        return Ok(used);
    }
    let mut linked = HashSet::new();
    let walked = walk(open_root(path)?.as_fd(), memory_bytes_max, |found, folder, name| {
        match found {
            Found::Mount => {}
            Found::TooDeep => used = used + ABOVE_ALL_LIMITS,
            Found::File | Found::Folder => {
                let Ok(file) = fstatat(folder, name, AtFlags::AT_SYMLINK_NOFOLLOW) else { return Ok(()) };
                let inode = (file.st_dev, file.st_ino);
                if !linked.contains(&inode) {
                    if found == Found::File && file.st_nlink > 1 && linked.len() < LINKED_FILES_MAX {
                        linked.insert(inode);
                    }
                    used = used + FileUse { bytes: file.st_blocks.unsigned_abs() * BLOCK_BYTES, inodes: 1 };
                }
            }
        }
        Ok(())
    });
    // What was counted until then is nearer to the truth than nothing.
    if let Err(error) = walked {
        tracing::debug!(path = %path.display(), %error, "cannot measure the full disk usage of a directory");
    }
    Ok(used)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_count_once_and_holes_do_not() {
        let folder = tempfile::tempdir().unwrap();
        let path = |name: &str| folder.path().join(name);
        let empty = disk_use(folder.path()).unwrap();
        fs::create_dir(path("below")).unwrap();
        fs::write(path("below/file"), vec![1; 1 << 20]).unwrap();
        fs::hard_link(path("below/file"), path("again")).unwrap();
        std::os::unix::fs::symlink("/", path("root")).unwrap();
        fs::File::create(path("hole")).unwrap().set_len(1 << 30).unwrap();
        let used = disk_use(folder.path()).unwrap();
        assert_eq!(used.inodes - empty.inodes, 4, "folder, file, link to the root, hole");
        assert!((1 << 20..2 << 20).contains(&used.bytes), "{used:?}");
        assert!(disk_use(&path("none")).is_err());
    }

    #[test]
    fn folders_that_are_too_deep_to_measure_exceed_every_limit() {
        let folder = tempfile::tempdir().unwrap();
        crate::file_tree::tests::nest(folder.path(), 100);
        assert!(disk_use_within(folder.path(), 1000).unwrap().bytes >= ABOVE_ALL_LIMITS.bytes);
    }
}
