//! Puts the files of a backup in the place of a volume's directory, atomically. All functions block.

use std::{
    fs::{self, DirBuilder},
    io,
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
};

use files::file_tree;
use rustix::fs::{CWD, RenameFlags, renameat_with};

use super::{directories::rename, images};

/// Where an archive is unpacked.
pub fn staging(root: &Path) -> PathBuf {
    root.join(".importing")
}

pub fn create_staging(root: &Path) -> io::Result<()> {
    fs::create_dir_all(root)?;
    remove_staging(root)?;
    DirBuilder::new().mode(0o700).create(staging(root))
}

/// Removes an unfinished import, or the files that [`install`] replaced.
pub fn remove_staging(root: &Path) -> io::Result<()> {
    file_tree::remove(&staging(root))
}

/// Without `overwrite`, fails if `directory` has files, even if they appeared after the caller's checks.
pub fn install(unpacked: &Path, directory: &Path, overwrite: bool) -> io::Result<()> {
    let _turn = images::Turn::take(directory);
    if directory.is_file() {
        if !overwrite && fs::read_dir(images::files_of(directory)?)?.next().is_some() {
            return Err(io::ErrorKind::DirectoryNotEmpty.into());
        }
        images::detach(directory)?;
    } else if !overwrite || !directory.exists() {
        return rename(unpacked, directory);
    }
    renameat_with(CWD, unpacked, CWD, directory, RenameFlags::EXCHANGE)?;
    files::sync_parent(directory)
}
