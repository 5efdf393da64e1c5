//! A folder that is filled from an archive. No path leads out of it: the kernel resolves links as if it were the root.

use std::{
    ffi::OsStr,
    fs, io,
    os::{
        fd::{AsFd, AsRawFd, OwnedFd},
        unix::ffi::OsStrExt,
    },
    path::{Component, Path, PathBuf},
};

use rustix::{
    fs::{AtFlags, FileType, Mode, OFlags, ResolveFlags},
    io::Errno,
};

use crate::implied;

/// Deeper trees would exhaust the stack of whoever removes them.
const DEPTH_MAX: usize = 256;
/// Limits the symlinks that are followed to create one directory.
const SYMLINKS_MAX: usize = 16;
const AS_FOLDER: OFlags = OFlags::RDONLY.union(OFlags::DIRECTORY).union(OFlags::CLOEXEC);

pub struct Folder {
    root: OwnedFd,
    /// How many folders were made for entries without one.
    pub implied: u64,
}

/// An entry's path below the root; empty for the root itself. ".." is resolved lexically, and stops at the root. Pure.
pub fn relative(path: &Path) -> io::Result<PathBuf> {
    let mut names = PathBuf::new();
    for (depth, part) in path.components().enumerate() {
        match part {
            _ if depth > DEPTH_MAX => return Err(too_deep()),
            Component::Normal(name) => names.push(name),
            Component::ParentDir => _ = names.pop(),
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
    io::Error::other(format!("the path is more than {DEPTH_MAX} directories deep"))
}

pub fn path_of(folder: &OwnedFd) -> PathBuf {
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

    /// Opens a directory, given as a result of [`relative`]. Creates what is missing, including the targets of symlinks.
    pub fn ensure(&mut self, path: &Path) -> io::Result<OwnedFd> {
        match self.below(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            opened => return opened,
        }
        let mut path = path.to_owned();
        for _ in 0..=SYMLINKS_MAX {
            match self.create_until_symlink(&path)? {
                Some(redirected) => path = relative(&redirected)?,
                None => return self.below(&path),
            }
        }
        Err(Errno::LOOP.into())
    }

    /// Creates the directories of a path. At a symlink, stops and returns the path with the link's target in its place.
    fn create_until_symlink(&mut self, path: &Path) -> io::Result<Option<PathBuf>> {
        let (mut current, mut walked, mut rest) = (self.root.try_clone()?, PathBuf::new(), path.iter());
        while let Some(name) = rest.next() {
            current = match kind(&current, name)? {
                Some(FileType::Symlink) => {
                    let target = rustix::fs::readlinkat(&current, name, Vec::new())?;
                    return Ok(Some(walked.join(OsStr::from_bytes(target.as_bytes())).join(rest.as_path())));
                }
                Some(_) => open_folder(&current, name)?,
                None => self.create_implied(&current, name)?,
            };
            walked.push(name);
        }
        Ok(None)
    }

    fn create_implied(&mut self, parent: &OwnedFd, name: &OsStr) -> io::Result<OwnedFd> {
        let created = make_folder(parent, name)?;
        rustix::fs::fchmod(&created, Mode::from_raw_mode(0o755))?;
        [&created, &self.root].into_iter().try_for_each(implied::mark)?;
        self.implied += 1;
        Ok(created)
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
