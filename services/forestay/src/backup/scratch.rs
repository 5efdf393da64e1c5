//! A private folder for unfinished work. It has a fixed name, so that the next run removes what a crash left in it.

use std::{
    fs::{self, DirBuilder, File},
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, bail};
use kubelet::file_tree;
use nix::{
    errno::Errno,
    fcntl::{Flock, FlockArg},
};

/// Removed when it is dropped, with the folders above it that were made for it and are empty.
pub struct Scratch {
    path: PathBuf,
    parents_made: usize,
    /// None on a file system without such locks.
    _lock: Option<Flock<File>>,
}

impl Scratch {
    pub fn create(path: &Path) -> Result<Self> {
        let parents_made = path.ancestors().skip(1).take_while(|parent| !parent.exists()).count();
        let made = DirBuilder::new().recursive(true).mode(0o700).create(path).and_then(|()| File::open(path));
        let folder = made.with_context(|| format!("create {}", path.display()))?;
        if path.is_symlink() {
            bail!("{} is a link: remove it", path.display());
        }
        let lock = match Flock::lock(folder, FlockArg::LockExclusiveNonblock) {
            Err((_, Errno::EWOULDBLOCK)) => bail!("another forestay works in {}: wait for it", path.display()),
            locked => locked.ok(),
        };
        for left in fs::read_dir(path)? {
            file_tree::remove(&left?.path()).with_context(|| format!("empty {}", path.display()))?;
        }
        Ok(Self { path: path.to_owned(), parents_made, _lock: lock })
    }

    pub fn path(&self) -> &Path {
        &self.path
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        // The next run tries again.
        let _ = file_tree::remove(&self.path);
        for parent in self.path.ancestors().skip(1).take(self.parents_made) {
            let _ = fs::remove_dir(parent);
        }
    }
}
