//! Visits the files of a volume that containers may change meanwhile.
//!
//! Each file is opened within its folder, without following links, and is reached through the open descriptor.

use std::{
    fs, io,
    os::fd::{AsRawFd, OwnedFd},
    path::{Path, PathBuf},
};

use nix::{
    errno::Errno,
    fcntl::{OFlag, open, openat},
    sys::stat::Mode,
};

/// Calls `each` for the root and all files and folders below it, but not for links. A folder comes after what is in it.
///
/// # Errors
/// A file cannot be opened, or `each` fails.
pub(super) fn visit(root: &Path, each: &impl Fn(&Path, &fs::Metadata) -> io::Result<()>) -> io::Result<()> {
    visit_opened(&open(root, OFlag::O_PATH | OFlag::O_CLOEXEC, Mode::empty())?, each)
}

fn visit_opened(file: &OwnedFd, each: &impl Fn(&Path, &fs::Metadata) -> io::Result<()>) -> io::Result<()> {
    let opened = path_of(file);
    let found = fs::metadata(&opened)?;
    if found.is_dir() {
        for entry in fs::read_dir(&opened)? {
            let flags = OFlag::O_PATH | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
            let inner = match openat(file, Path::new(&entry?.file_name()), flags, Mode::empty()) {
                // It was deleted since.
                Err(Errno::ENOENT) => continue,
                inner => inner?,
            };
            if !is_link(&inner)? {
                visit_opened(&inner, each)?;
            }
        }
    }
    each(&opened, &found)
}

/// A path that leads to an open file, whatever becomes of its name.
pub(super) fn path_of(file: &OwnedFd) -> PathBuf {
    PathBuf::from(format!("/proc/self/fd/{}", file.as_raw_fd()))
}

fn is_link(file: &OwnedFd) -> io::Result<bool> {
    let mode = nix::sys::stat::fstat(file)?.st_mode;
    Ok(mode & libc::S_IFMT == libc::S_IFLNK)
}
