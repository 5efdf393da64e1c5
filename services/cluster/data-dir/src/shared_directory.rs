//! Access to backups in directories that other local users may write to.

use std::{
    fs::{self, File, Metadata},
    io,
    os::{
        fd::AsRawFd,
        unix::fs::{MetadataExt, OpenOptionsExt},
    },
    path::{Path, PathBuf},
};

use files::file_tree::UntrustedFile;
use nix::{fcntl::OFlag, unistd::geteuid};

use crate::error::{Error, Result, cannot, failed, require};

/// The limit for files that are read into memory.
pub const TEXT_BYTES_MAX: u64 = 64 << 20;
const OTHERS_ACCESS: u32 = 0o077;
const OTHERS_WRITE: u32 = 0o022;
const STICKY: u32 = 0o1000;

/// An open directory that only this user can access.
pub struct PrivateDirectory {
    pub handle: File,
    /// Leads to this directory even if another user renames it or an ancestor.
    pub path: PathBuf,
}

impl PrivateDirectory {
    pub fn open(path: &Path) -> Result<Self> {
        let given = path;
        require(!path.is_symlink(), Error::SymbolicLink(path.into()))?;
        let flags = (OFlag::O_DIRECTORY | OFlag::O_NOFOLLOW).bits();
        let is_stable = is_stable(path);
        let handle = File::options().read(true).custom_flags(flags).open(path).map_err(cannot("open", path))?;
        let path = if is_stable { path.to_owned() } else { descriptor_path(&handle)? };
        let found = handle.metadata()?;
        let is_within = |uid: u32, mode: u32| found.uid() == uid && found.mode() & OTHERS_ACCESS & !mode == 0;
        // Where modes are fixed by mount options, directories have search permission and files may not.
        let is_like = |new: Metadata| is_within(new.uid(), new.mode() | ((new.mode() & 0o044) >> 2));
        require(
            is_within(geteuid().as_raw(), 0) || new_file_in(&path).is_ok_and(is_like),
            Error::NotPrivate(given.into(), found.uid(), found.mode() & 0o7777),
        )?;
        Ok(Self { handle, path })
    }
}

/// Whether only this user and root can change where `path` leads. Symbolic links fail the test by their mode.
fn is_stable(path: &Path) -> bool {
    let is_protected =
        |found: Metadata| is_own(&found) && (found.mode() & OTHERS_WRITE == 0 || found.mode() & STICKY != 0);
    // From the root down, so that nothing can be replaced after its check.
    let ancestors: Vec<_> = path.ancestors().collect();
    ancestors.iter().rev().all(|path| fs::symlink_metadata(path).is_ok_and(is_protected))
}

fn is_own(found: &Metadata) -> bool {
    [0, geteuid().as_raw()].contains(&found.uid())
}

/// Has the process ID instead of `self`, so that child processes can use it too.
fn descriptor_path(directory: &File) -> Result<PathBuf> {
    let process = fs::canonicalize("/proc/self").map_err(failed("cannot find this process in /proc"))?;
    Ok(process.join(format!("fd/{}/.", directory.as_raw_fd())))
}

/// The owner and mode that a private file gets here. NFS with `root_squash`, SMB and FAT assign their own.
fn new_file_in(directory: &Path) -> io::Result<Metadata> {
    tempfile::NamedTempFile::new_in(directory)?.as_file().metadata()
}

/// Whether another user has placed `path` in a directory that several users can write to.
pub fn is_foreign(path: &Path) -> bool {
    let parent = path.parent().unwrap_or(path);
    let (Ok(found), Ok(directory)) = (fs::symlink_metadata(path), fs::metadata(parent)) else { return true };
    directory.mode() & OTHERS_WRITE != 0
        && !is_own(&found)
        && found.uid() != directory.uid()
        && !new_file_in(parent).is_ok_and(|new| new.uid() == found.uid())
}

/// Opens a regular file of a backup.
pub fn open(path: &Path) -> io::Result<File> {
    regular_file(path)?.stream()
}

pub fn read_text(path: &Path) -> io::Result<String> {
    regular_file(path)?.read_text(TEXT_BYTES_MAX)
}

/// Follows a symbolic link only if no other user can have placed it.
fn regular_file(path: &Path) -> io::Result<UntrustedFile> {
    let is_own_link = path.parent().is_some_and(is_stable)
        && fs::symlink_metadata(path).is_ok_and(|it| it.is_symlink() && is_own(&it));
    if is_own_link { UntrustedFile::following_links(path) } else { UntrustedFile::at(path) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_pipes_and_huge_files_are_not_read() {
        let directory = tempfile::tempdir().unwrap();
        let path = |name| directory.path().join(name);
        fs::write(path("file"), "text").unwrap();
        std::os::unix::fs::symlink("file", path("link")).unwrap();
        nix::unistd::mkfifo(&path("pipe"), nix::sys::stat::Mode::S_IRWXU).unwrap();
        File::create(path("huge")).unwrap().set_len(TEXT_BYTES_MAX + 1).unwrap();
        fs::set_permissions(directory.path(), std::os::unix::fs::PermissionsExt::from_mode(0o777)).unwrap();
        let results = ["file", "link", "pipe", "huge"].map(|name| read_text(&path(name)).is_ok());
        assert_eq!(results, [true, false, false, false]);
    }
}
