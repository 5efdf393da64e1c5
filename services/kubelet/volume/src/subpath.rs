//! `subPath` mounts: gives a container a part of a volume.
//!
//! Other containers can write to the volume at any time. A path that was checked by name could become a link to the
//! node's own files before it is used. It is therefore opened once, without leaving the volume, and the open file
//! descriptor is bind-mounted.

use std::{
    fs, io,
    os::{
        fd::{AsFd, AsRawFd, OwnedFd},
        unix::fs::DirBuilderExt,
    },
    path::{Component, Path, PathBuf},
};

use files::file_tree;
use kubelet_host::path_name::RelativePath;
use nix::{
    errno::Errno,
    fcntl::{OFlag, open, openat, readlinkat},
    mount::{MntFlags, MsFlags, mount, umount2},
    sys::stat::{Mode, fchmod, mkdirat},
};

use crate::Error;

/// Limits for [`resolve_links`], because containers control the links.
const COMPONENTS_MAX: usize = 1024;
const PATH_BYTES_MAX: usize = 4096;

/// Unmounts on drop. A running container keeps its own mount.
#[derive(Debug)]
pub struct SubPathMount {
    target: PathBuf,
}

impl SubPathMount {
    /// Mounts a file or directory at `target`. Creates the directory if it is missing.
    ///
    /// # Errors
    /// The path leads out of the volume, or cannot be created or mounted.
    pub fn new(volume: &Path, sub_path: &str, target: PathBuf) -> Result<Self, Error> {
        let found = find(volume, sub_path)?;
        let mounted = Self { target };
        mounted.bind(&found).map_err(|error| Error::MountSubPath(sub_path.to_owned(), error))?;
        Ok(mounted)
    }

    pub fn path(&self) -> &Path {
        &self.target
    }

    fn bind(&self, found: &OwnedFd) -> io::Result<()> {
        self.remove()?;
        if let Some(parent) = self.target.parent() {
            fs::DirBuilder::new().recursive(true).mode(0o700).create(parent)?;
        }
        let opened = format!("/proc/self/fd/{}", found.as_raw_fd());
        if fs::metadata(&opened)?.is_dir() {
            fs::create_dir(&self.target)?;
        } else {
            fs::File::create_new(&self.target)?;
        }
        let flags = MsFlags::MS_BIND | MsFlags::MS_REC;
        Ok(mount(Some(opened.as_str()), &self.target, None::<&str>, flags, None::<&str>)?)
    }

    /// Removes only the empty file or directory that was created as the mount point.
    fn remove(&self) -> io::Result<()> {
        let found = match fs::symlink_metadata(&self.target) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            found => found?,
        };
        unmount(&self.target)?;
        if found.is_dir() { fs::remove_dir(&self.target) } else { fs::remove_file(&self.target) }
    }
}

impl Drop for SubPathMount {
    fn drop(&mut self) {
        if let Err(error) = self.remove() {
            tracing::warn!(path = %self.target.display(), %error, "cannot unmount a subPath; it will remain mounted until the pod is removed");
        }
    }
}

/// Unmounts a path and everything below it. A path without a mount is no error.
///
/// # Errors
/// The kernel refuses.
pub fn unmount(path: &Path) -> io::Result<()> {
    // With shared propagation, unmounting a bind mount would also unmount submounts of the original.
    let cut = mount(None::<&str>, path, None::<&str>, MsFlags::MS_SLAVE | MsFlags::MS_REC, None::<&str>);
    match cut.and_then(|()| umount2(path, MntFlags::MNT_DETACH | MntFlags::UMOUNT_NOFOLLOW)) {
        Ok(()) | Err(Errno::EINVAL | Errno::ENOENT) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// Opens a `subPath` inside its volume. Creates it if it is missing.
fn find(volume: &Path, sub_path: &str) -> Result<OwnedFd, Error> {
    let path = RelativePath::parse("subPath", sub_path)?;
    let path = path.as_ref();
    let root = open(volume, OFlag::O_PATH | OFlag::O_DIRECTORY | OFlag::O_CLOEXEC, Mode::empty());
    let found = root.and_then(|root| match open_or_create(&root, path) {
        Err(Errno::EXDEV) => open_or_create(&root, &resolve_links(&root, volume, path)?),
        found => found,
    });
    found.map_err(|error| match error {
        Errno::EXDEV => Error::SubPathOutside(sub_path.to_owned()),
        error => Error::OpenSubPath(sub_path.to_owned(), error),
    })
}

fn open_or_create(root: &OwnedFd, path: &Path) -> nix::Result<OwnedFd> {
    match open_beneath(root, path) {
        Err(Errno::ENOENT) => create_missing(root, path),
        found => found,
    }
}

/// Resolves links that lead back into the volume, such as absolute links in a hostPath. The kernel rejects those. Nothing
/// outside the volume is accessed, and the result must still be opened beneath `root`.
fn resolve_links(root: &OwnedFd, volume: &Path, path: &Path) -> nix::Result<PathBuf> {
    let real = volume.canonicalize().map_err(|_| Errno::ENOENT)?;
    let relative = |path: &Path| path.strip_prefix(&real).ok().map(|inside| Path::new(".").join(inside));
    let link_target = |path: &Path| {
        let parent = open_beneath(root, &relative(path.parent()?)?).ok()?;
        readlinkat(parent.as_fd(), path.file_name()?).ok()
    };
    let (mut current, mut rest) = (real.clone(), path.to_owned());
    for _ in 0..COMPONENTS_MAX {
        let mut parts = rest.components();
        match parts.next() {
            None => return relative(&current).ok_or(Errno::EXDEV),
            Some(Component::CurDir) => {}
            Some(Component::ParentDir) => {
                current.pop();
            }
            Some(part) => current.push(part),
        }
        rest = parts.as_path().to_owned();
        if current == volume {
            current.clone_from(&real);
        } else if let Some(target) = link_target(&current) {
            current.pop();
            rest = Path::new(&target).join(rest);
        }
        if current.as_os_str().len() + rest.as_os_str().len() > PATH_BYTES_MAX {
            return Err(Errno::ENAMETOOLONG);
        }
    }
    Err(Errno::ELOOP)
}

fn open_beneath(root: &OwnedFd, path: &Path) -> nix::Result<OwnedFd> {
    file_tree::open_beneath(root, path).map_err(|error| Errno::from_raw(error.raw_os_error()))
}

/// Creates missing directories with the volume's mode, so that the same users can write to them.
fn create_missing(root: &OwnedFd, path: &Path) -> nix::Result<OwnedFd> {
    let mode = Mode::from_bits_truncate(nix::sys::stat::fstat(root)?.st_mode);
    let mut so_far = PathBuf::new();
    let mut parent: Option<OwnedFd> = None;
    for part in path.components().filter(|part| matches!(part, Component::Normal(_))) {
        so_far.push(part);
        let found = match open_beneath(root, &so_far) {
            Err(Errno::ENOENT) => {
                let parent = parent.as_ref().unwrap_or(root).as_fd();
                let name = Path::new(part.as_os_str());
                // Pods that share the volume may start at the same time.
                match mkdirat(parent, name, Mode::S_IRWXU) {
                    Ok(()) | Err(Errno::EEXIST) => {}
                    Err(error) => return Err(error),
                }
                let flags = OFlag::O_RDONLY | OFlag::O_DIRECTORY | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
                let made = openat(parent, name, flags, Mode::empty())?;
                fchmod(&made, mode)?;
                made
            }
            found => found?,
        };
        parent = Some(found);
    }
    parent.ok_or(Errno::ENOENT)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};

    use super::*;

    fn inode(found: &OwnedFd) -> u64 {
        fs::metadata(format!("/proc/self/fd/{}", found.as_raw_fd())).unwrap().ino()
    }

    #[test]
    fn a_sub_path_stays_in_its_volume() {
        let dir = tempfile::tempdir().unwrap();
        let volume = dir.path();
        fs::create_dir_all(volume.join("..1/deep")).unwrap();
        symlink("..1", volume.join("..data")).unwrap();
        symlink("..data/deep", volume.join("deep")).unwrap();
        assert_eq!(inode(&find(volume, "deep").unwrap()), fs::metadata(volume.join("..1/deep")).unwrap().ino());
        assert!(find(volume, "../up").unwrap_err().to_string().contains("must not contain \"..\""));
        symlink("/etc", volume.join("absolute")).unwrap();
        symlink("../..", volume.join("relative")).unwrap();
        symlink("/etc/nothing", volume.join("dangling")).unwrap();
        for link in ["absolute", "relative", "absolute/new", "relative/new", "dangling", "dangling/new"] {
            assert!(
                find(volume, link).unwrap_err().to_string().contains("points outside"),
                "{link}: {:?}",
                find(volume, link)
            );
        }
    }

    /// They belonged to root, and containers of other users could not write.
    #[test]
    fn created_directories_have_the_mode_of_the_volume() {
        let dir = tempfile::tempdir().unwrap();
        for mode in [0o777, 0o2777, 0o755] {
            let volume = dir.path().join(format!("{mode:o}"));
            fs::create_dir(&volume).unwrap();
            fs::set_permissions(&volume, fs::Permissions::from_mode(mode)).unwrap();
            find(&volume, "a/b").unwrap();
            for made in ["a", "a/b"] {
                assert_eq!(fs::metadata(volume.join(made)).unwrap().permissions().mode() & 0o7777, mode, "{made}");
            }
        }
    }

    #[test]
    fn a_sub_path_replaced_by_a_link_stays_mounted() {
        let dir = tempfile::tempdir().unwrap();
        let (volume, target) = (dir.path().join("volume"), dir.path().join("mounts/0"));
        fs::create_dir(&volume).unwrap();
        fs::create_dir(volume.join("data")).unwrap();
        fs::write(volume.join("data/file"), "own").unwrap();
        if !crate::test_privileges::may_mount() {
            return skips::skip("root", "mounting is not permitted");
        }
        let mounted = SubPathMount::new(&volume, "data", target.clone()).unwrap();
        fs::rename(volume.join("data"), volume.join("moved")).unwrap();
        symlink("/etc", volume.join("data")).unwrap();
        assert_eq!(fs::read_to_string(mounted.path().join("file")).unwrap(), "own");
        drop(mounted);
        assert!(!target.exists());
        assert_eq!(fs::read_to_string(volume.join("moved/file")).unwrap(), "own");
        // A single file, and a mount left by an earlier kubelet.
        std::mem::forget(SubPathMount::new(&volume, "moved", target.clone()).unwrap());
        let mounted = SubPathMount::new(&volume, "moved/file", target.clone()).unwrap();
        assert_eq!(fs::read_to_string(mounted.path()).unwrap(), "own");
        drop(mounted);
        assert_eq!(fs::read_to_string(volume.join("moved/file")).unwrap(), "own");
    }

    #[test]
    fn links_that_lead_back_into_the_volume_are_followed() {
        let dir = tempfile::tempdir().unwrap();
        let top = dir.path().canonicalize().unwrap();
        let (real, volume) = (top.join("real"), top.join("alias"));
        fs::create_dir_all(real.join("v2")).unwrap();
        symlink(&real, &volume).unwrap();
        for (name, target) in [("a", real.join("v2")), ("b", volume.join("a")), ("c", PathBuf::from("../real/v2"))] {
            symlink(target, real.join(name)).unwrap();
            assert_eq!(inode(&find(&volume, name).unwrap()), fs::metadata(real.join("v2")).unwrap().ino(), "{name}");
        }
        find(&volume, "b/new").unwrap();
        assert!(real.join("v2/new").is_dir());
        symlink(real.join("../other"), real.join("out")).unwrap();
        assert!(matches!(find(&volume, "out"), Err(Error::SubPathOutside(_))) && !top.join("other").exists());
        symlink(real.join("cycle"), real.join("cycle")).unwrap();
        assert!(matches!(find(&volume, "cycle"), Err(Error::OpenSubPath(_, Errno::ELOOP))));
    }
}
