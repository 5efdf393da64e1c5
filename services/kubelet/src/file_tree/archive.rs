//! A folder as a tar archive: folders, files and links, with their owners and modes.
//!
//! Pods may change the folder meanwhile. Each entry is opened below its open folder, so no link leads out of it.

use std::{
    collections::HashMap,
    ffi::{CString, OsStr},
    fs::{self, File},
    io::{self, Read, Write},
    os::{
        fd::{AsFd, OwnedFd},
        unix::{ffi::OsStrExt, fs::MetadataExt},
    },
    path::{Path, PathBuf},
};

use rustix::{
    fs::{OFlags, readlinkat},
    io::Errno,
};
use tar::{Archive, Builder, EntryType, Header};

use super::{open_root, path_of, walk::open_below};

/// The name of the folder itself in the archive.
const ROOT: &str = "data";
/// Each level takes two descriptors, and a part of the stack.
const DEPTH_MAX: usize = 128;
/// Leaves room in Linux's longest path for the folder into which the archive is unpacked.
const PATH_BYTES_MAX: usize = 3072;
/// Files with several names that are remembered. Further ones are stored once for each name.
const LINKED_FILES_MAX: usize = 20_000;

struct Packer<'out> {
    archive: Builder<&'out mut dyn Write>,
    /// First names, by inode and the time of its last change: a new file may get the inode of a deleted one.
    linked: HashMap<(u64, i64, i64), PathBuf>,
}

/// Writes the archive. Mounts, sockets, pipes and devices are left out. Blocks the thread.
///
/// # Errors
/// A file cannot be read, or lies too deep to be unpacked again.
pub fn pack(folder: &Path, out: &mut dyn Write) -> io::Result<()> {
    let root = open_root(folder)?;
    let mut packer = Packer { archive: Builder::new(out), linked: HashMap::new() };
    packer.add(&root, Path::new(ROOT))?;
    packer.archive.finish()
}

/// Unpacks an archive of [`pack`] below `parent`, and returns the folder. Blocks the thread.
///
/// # Errors
/// The archive is damaged, or the disk fails.
pub fn unpack(archive: &mut dyn Read, parent: &Path) -> io::Result<PathBuf> {
    let mut archive = Archive::new(archive);
    archive.set_preserve_permissions(true);
    archive.set_preserve_ownerships(true);
    archive.unpack(parent)?;
    let folder = parent.join(ROOT);
    open_root(&folder).map_err(|_| io::Error::other(format!("the archive has no folder \"{ROOT}\"")))?;
    Ok(folder)
}

impl Packer<'_> {
    fn add(&mut self, entry: &OwnedFd, name: &Path) -> io::Result<()> {
        if name.as_os_str().len() > PATH_BYTES_MAX || name.components().count() > DEPTH_MAX {
            return Err(io::Error::other(format!(
                "a path in it has more than {DEPTH_MAX} parts or {PATH_BYTES_MAX} bytes: shorten it"
            )));
        }
        let found = fs::metadata(path_of(entry))?;
        let mut header = Header::new_gnu();
        header.set_metadata(&found);
        if found.is_dir() {
            self.archive.append_data(&mut header, name, io::empty())?;
            self.add_content(entry, name)
        } else if found.is_symlink() {
            let target = readlinkat(entry, c"", Vec::new())?;
            self.archive.append_link(&mut header, name, OsStr::from_bytes(target.as_bytes()))
        } else if found.is_file() {
            self.add_file(entry, name, &found, &mut header)
        } else {
            Ok(())
        }
    }

    fn add_content(&mut self, folder: &OwnedFd, name: &Path) -> io::Result<()> {
        for entry in fs::read_dir(path_of(folder))? {
            let inner = entry?.file_name();
            match open_below(folder.as_fd(), &[CString::new(inner.as_bytes())?.as_c_str()], OFlags::PATH) {
                Ok(entry) => self.add(&entry, &name.join(inner))?,
                Err(Errno::NOENT | Errno::XDEV) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    fn add_file(&mut self, file: &OwnedFd, name: &Path, found: &fs::Metadata, header: &mut Header) -> io::Result<()> {
        let identity = (found.ino(), found.ctime(), found.ctime_nsec());
        if let Some(first) = self.linked.get(&identity) {
            header.set_entry_type(EntryType::Link);
            header.set_size(0);
            return self.archive.append_link(header, name, first);
        }
        if found.nlink() > 1 && self.linked.len() < LINKED_FILES_MAX {
            self.linked.insert(identity, name.to_owned());
        }
        // As long as the header says, also if the file grows or shrinks.
        let content = File::open(path_of(file))?.chain(io::repeat(0)).take(found.len());
        self.archive.append_data(header, name, content)
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::{
        fs::{PermissionsExt, symlink},
        net::UnixListener,
    };

    use super::*;

    #[test]
    fn a_folder_comes_back_with_modes_and_links_and_nothing_from_outside() {
        let [from, outside, to] = [(); 3].map(|()| tempfile::tempdir().unwrap());
        let (from, long) = (from.path(), "n".repeat(200));
        fs::write(outside.path().join("other"), "not of this volume").unwrap();
        fs::create_dir(from.join(&long)).unwrap();
        fs::write(from.join(&long).join("rows"), "1").unwrap();
        fs::hard_link(from.join(&long).join("rows"), from.join("same")).unwrap();
        symlink(outside.path(), from.join("link")).unwrap();
        let _socket = UnixListener::bind(from.join("socket")).unwrap();
        fs::set_permissions(from, fs::Permissions::from_mode(0o2775)).unwrap();

        let mut archive = Vec::new();
        pack(from, &mut archive).unwrap();
        assert!(!String::from_utf8_lossy(&archive).contains("not of this volume"));
        let folder = unpack(&mut archive.as_slice(), to.path()).unwrap();
        assert_eq!(fs::read_to_string(folder.join(long).join("rows")).unwrap(), "1");
        assert_eq!(fs::metadata(folder.join("same")).unwrap().nlink(), 2);
        assert_eq!(fs::read_link(folder.join("link")).unwrap(), outside.path());
        assert_eq!(fs::metadata(&folder).unwrap().mode() & 0o7777, 0o2775);
        assert!(!folder.join("socket").exists());
    }

    #[test]
    fn folders_that_are_nested_too_deeply_are_an_error() {
        let from = tempfile::tempdir().unwrap();
        fs::create_dir_all(from.path().join("a/".repeat(DEPTH_MAX))).unwrap();
        assert!(pack(from.path(), &mut io::sink()).unwrap_err().to_string().contains("shorten"));
    }
}
