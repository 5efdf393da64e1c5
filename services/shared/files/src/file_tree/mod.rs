//! All access to files and directories that containers, images or plugins control, and may change at any time. Single files
//! go through `UntrustedFile`; `tests/lint/file_reads.py` keeps other reads out of the kubelet.
//!
//! Pods can nest folders deeper than a thread's stack, the limit of open files and the length of a path allow. So every
//! traversal goes through one [`walk`], which needs none of them. It follows no link and enters no mount below its root.

pub mod archive;
mod archive_reader;
mod file;
mod sparse;
mod walk;

use std::{
    ffi::CStr,
    fs, io,
    os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd},
    path::{Path, PathBuf},
};

use rustix::{
    fs::{AtFlags, Mode, OFlags, open, renameat, unlinkat},
    io::Errno,
};

pub use file::{UntrustedFile, open_beneath};
pub(crate) use walk::{Found, MEMORY_BYTES_MAX, walk};

/// A folder that is not empty after so many walks is being filled by somebody.
const REMOVAL_WALKS_MAX: usize = 100;

/// Removes a folder with all that is in it, or a file or link. A missing one is no error. Blocks the thread.
///
/// # Errors
/// Something cannot be removed. The kind is `ResourceBusy` for a mount: the files of one below `path` stay, and a `path` that is
/// a mount point itself is empty then.
pub fn remove(path: &Path) -> io::Result<()> {
    remove_within(path, MEMORY_BYTES_MAX)
}

fn remove_within(path: &Path, memory_bytes_max: usize) -> io::Result<()> {
    for _ in 0..REMOVAL_WALKS_MAX {
        let root = match open_root(path) {
            Ok(root) => root,
            Err(Errno::NOENT) => return Ok(()),
            Err(Errno::NOTDIR | Errno::LOOP) => return fs::remove_file(path),
            Err(error) => return Err(error.into()),
        };
        walk(root.as_fd(), memory_bytes_max, |found, folder, name| {
            let failed = |error: io::Error| io::Error::new(error.kind(), format!("cannot remove {name:?}: {error}"));
            remove_entry(root.as_fd(), found, folder, name).map_err(failed)
        })?;
        match fs::remove_dir(path) {
            Err(error) if error.kind() == io::ErrorKind::DirectoryNotEmpty => {}
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            removed => return removed,
        }
    }
    Err(io::Error::new(io::ErrorKind::DirectoryNotEmpty, "a process keeps writing to the directory: stop that process"))
}

fn remove_entry(root: BorrowedFd, found: Found, folder: BorrowedFd, name: &CStr) -> io::Result<()> {
    let removed = match found {
        Found::File => unlinkat(folder, name, AtFlags::empty()),
        Found::Folder => unlinkat(folder, name, AtFlags::REMOVEDIR),
        // At the root, it is within reach.
        Found::TooDeep => renameat(folder, name, root, format!(".removed-{:032x}", rand::random::<u128>())),
        Found::Mount => {
            return Err(io::Error::new(io::ErrorKind::ResourceBusy, "the path is a mount point: unmount it"));
        }
    };
    match removed {
        // It has changed since. The next walk finds what is left.
        Ok(()) | Err(Errno::NOENT | Errno::NOTEMPTY | Errno::ISDIR | Errno::NOTDIR) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// Calls `each` for `root` and all files and folders below it, but not for links. A folder comes after what is in it. The path
/// that `each` gets leads to the open file, whatever becomes of its name. Blocks the thread.
///
/// # Errors
/// A file cannot be opened, folders are nested too deeply, or `each` fails.
pub fn visit(root: &Path, each: impl Fn(&Path, &fs::Metadata) -> io::Result<()>) -> io::Result<()> {
    let each_opened = |file: &OwnedFd| {
        let path = path_of(file);
        let found = fs::metadata(&path)?;
        if found.is_symlink() { Ok(()) } else { each(&path, &found) }
    };
    let root = open(root, OFlags::PATH | OFlags::CLOEXEC, Mode::empty())?;
    if fs::metadata(path_of(&root))?.is_dir() {
        let folder = fs::File::open(path_of(&root))?;
        walk(folder.as_fd(), MEMORY_BYTES_MAX, |found, folder, name| match found {
            Found::Mount => Ok(()),
            Found::TooDeep => Err(io::Error::other("directories are nested too deeply: remove the deepest ones")),
            Found::File | Found::Folder => match walk::open_below(folder, &[name], OFlags::PATH) {
                Ok(file) => each_opened(&file),
                Err(Errno::NOENT | Errno::XDEV | Errno::LOOP) => Ok(()),
                Err(error) => Err(error.into()),
            },
        })?;
    }
    each_opened(&root)
}

/// Opens a folder for a [`walk`], unless it is a link.
pub(crate) fn open_root(path: &Path) -> Result<OwnedFd, Errno> {
    open(path, OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty())
}

/// A path that leads to an open file, whatever becomes of its name.
pub(crate) fn path_of(file: &OwnedFd) -> PathBuf {
    PathBuf::from(format!("/proc/self/fd/{}", file.as_raw_fd()))
}

#[cfg(test)]
pub(crate) mod tests;
