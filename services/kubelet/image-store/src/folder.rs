//! A folder that is filled from an archive. No path leads out of it: the kernel resolves links as if it were the root.

use std::{
    ffi::OsStr,
    fs, io,
    os::fd::{AsFd, AsRawFd, OwnedFd},
    path::{Component, Path, PathBuf},
};

use rustix::{
    fs::{AtFlags, FileType, Mode, OFlags, ResolveFlags},
    io::Errno,
};

use crate::implied;

/// Deeper trees would exhaust the stack of whoever removes them.
const DEPTH_MAX: usize = 256;
const AS_FOLDER: OFlags = OFlags::RDONLY.union(OFlags::DIRECTORY).union(OFlags::CLOEXEC);

pub struct Folder {
    root: OwnedFd,
    /// How many folders were made for entries without one.
    pub implied: u64,
}

/// An entry's path below the root; empty for the root itself. Pure.
pub fn relative(path: &Path) -> io::Result<PathBuf> {
    let mut names = PathBuf::new();
    for (depth, part) in path.components().enumerate() {
        match part {
            _ if depth > DEPTH_MAX => return Err(too_deep()),
            Component::Normal(name) => names.push(name),
            Component::ParentDir => return Err(io::Error::other("its path has \"..\"")),
            _ => {}
        }
    }
    Ok(names)
}

/// Opens a path as if `root` were the root: no link leads out of it.
///
/// # Errors
/// Those of `openat2`.
pub fn open_in_root(root: impl AsFd, path: &Path, flags: OFlags) -> io::Result<OwnedFd> {
    let how = ResolveFlags::IN_ROOT | ResolveFlags::NO_MAGICLINKS;
    let open = || rustix::fs::openat2(&root, path, flags | OFlags::CLOEXEC, Mode::empty(), how);
    // A mount or a rename anywhere on the machine interrupts a lookup with "..".
    let opened = std::iter::repeat_with(open).take(64).find(|opened| !matches!(opened, Err(Errno::AGAIN)));
    Ok(opened.ok_or(Errno::AGAIN)??)
}

fn too_deep() -> io::Error {
    io::Error::other(format!("it is more than {DEPTH_MAX} folders deep"))
}

fn path_of(folder: &OwnedFd) -> PathBuf {
    format!("/proc/self/fd/{}", folder.as_raw_fd()).into()
}

impl Folder {
    pub fn open(path: &Path) -> io::Result<Self> {
        Ok(Self { root: rustix::fs::open(path, AS_FOLDER, Mode::empty())?, implied: 0 })
    }

    /// Opens an existing folder.
    pub fn below(&self, path: &Path) -> io::Result<OwnedFd> {
        let (path, plainly) = (Path::new(".").join(path), ResolveFlags::BENEATH | ResolveFlags::NO_SYMLINKS);
        match rustix::fs::openat2(&self.root, &path, AS_FOLDER, Mode::empty(), plainly) {
            Err(Errno::LOOP) => {}
            opened => return Ok(opened?),
        }
        let opened = open_in_root(&self.root, &path, AS_FOLDER)?;
        if fs::read_link(path_of(&opened))?.components().count() > DEPTH_MAX { Err(too_deep()) } else { Ok(opened) }
    }

    /// Opens a folder, and makes it and those above it where they are missing.
    pub fn ensure(&mut self, path: &Path) -> io::Result<OwnedFd> {
        match (self.below(path), path.parent().zip(path.file_name())) {
            (Err(error), Some((parent, name))) if error.kind() == io::ErrorKind::NotFound => {
                let made = make_folder(&self.ensure(parent)?, name)?;
                rustix::fs::fchmod(&made, Mode::from_raw_mode(0o755))?;
                [&made, &self.root].into_iter().try_for_each(implied::mark)?;
                self.implied += 1;
                Ok(made)
            }
            (opened, _) => opened,
        }
    }
}

pub fn make_folder(parent: &OwnedFd, name: &OsStr) -> io::Result<OwnedFd> {
    rustix::fs::mkdirat(parent, name, Mode::RWXU)?;
    open_folder(parent, name)
}

pub fn open_folder(parent: &OwnedFd, name: &OsStr) -> io::Result<OwnedFd> {
    Ok(rustix::fs::openat(parent, name, AS_FOLDER | OFlags::NOFOLLOW, Mode::empty())?)
}

/// None if there is nothing of this name. Links are not followed.
pub fn kind(parent: &OwnedFd, name: &OsStr) -> io::Result<Option<FileType>> {
    match rustix::fs::statat(parent, name, AtFlags::SYMLINK_NOFOLLOW) {
        Err(Errno::NOENT) => Ok(None),
        found => Ok(Some(FileType::from_raw_mode(found?.st_mode))),
    }
}

#[allow(clippy::disallowed_methods, reason = "unpacking limits how deep a layer is")]
pub fn remove(parent: &OwnedFd, name: &OsStr, kind: FileType) -> io::Result<()> {
    match kind {
        FileType::Directory => fs::remove_dir_all(path_of(parent).join(name)),
        _ => Ok(rustix::fs::unlinkat(parent, name, AtFlags::empty())?),
    }
}
