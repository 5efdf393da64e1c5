//! A private folder for unfinished work. It has a fixed name, so that the next run removes what a crash left in it.

use std::{
    fs::{self, DirBuilder, File},
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
};

use files::file_tree;
use nix::{
    errno::Errno,
    fcntl::{Flock, FlockArg},
};

use crate::{
    error::{Error, Result, cannot},
    shared_directory::PrivateDirectory,
};

/// Removed when it is dropped, with the folders above it that were made for it and are empty.
pub struct Scratch {
    path: PathBuf,
    directory: PrivateDirectory,
    parents_made: usize,
    /// None on a file system without such locks.
    _lock: Option<Flock<File>>,
}

impl Scratch {
    pub fn create(path: &Path) -> Result<Self> {
        let parents_made = path.ancestors().skip(1).take_while(|parent| !parent.exists()).count();
        let made = DirBuilder::new().recursive(true).mode(0o700).create(path);
        made.map_err(cannot("create", path))?;
        let directory = PrivateDirectory::open(path)?;
        let lock = match Flock::lock(directory.handle.try_clone()?, FlockArg::LockExclusiveNonblock) {
            Err((_, Errno::EWOULDBLOCK)) => {
                return Err(Error::ScratchInUse(path.into()));
            }
            locked => locked.ok(),
        };
        let scratch = Self { path: path.to_owned(), directory, parents_made, _lock: lock };
        scratch.empty().map_err(cannot("empty", path))?;
        Ok(scratch)
    }

    /// Valid only while this value exists.
    pub fn path(&self) -> &Path {
        &self.directory.path
    }

    fn empty(&self) -> std::io::Result<()> {
        fs::read_dir(self.path())?.try_for_each(|entry| file_tree::remove(&entry?.path()))
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        // The next run tries again.
        let _ = self.empty();
        for directory in self.path.ancestors().take(1 + self.parents_made) {
            let _ = fs::remove_dir(directory);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{fs::Permissions, os::unix::fs::PermissionsExt};

    use super::*;

    #[test]
    fn directory_that_others_can_access_is_rejected() {
        let directory = tempfile::tempdir().unwrap();
        for mode in [0o777, 0o770, 0o755] {
            fs::set_permissions(directory.path(), Permissions::from_mode(mode)).unwrap();
            assert!(Scratch::create(directory.path()).err().unwrap().to_string().contains("is not private"));
        }
    }

    #[test]
    fn replacing_the_directory_redirects_neither_writes_nor_removal() {
        let shared = tempfile::tempdir().unwrap();
        let path = |name| shared.path().join(name);
        fs::set_permissions(shared.path(), Permissions::from_mode(0o777)).unwrap();
        let scratch = Scratch::create(&path("scratch")).unwrap();
        fs::rename(path("scratch"), path("moved")).unwrap();
        fs::create_dir_all(path("scratch/other")).unwrap();
        fs::write(scratch.path().join("key"), "").unwrap();
        assert!(path("moved/key").exists() && !path("scratch/key").exists());
        drop(scratch);
        assert!(!path("moved/key").exists() && path("scratch/other").exists());
    }
}
