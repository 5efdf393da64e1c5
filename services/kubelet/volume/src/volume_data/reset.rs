//! What `forestay reset` does with volumes, and how the machine's next kubelet finds them.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use files::file_tree;
use tracing::{info, warn};

use super::directories::{self, list, names, rename};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnReset {
    Keep,
    /// Only for `--delete-volumes`.
    Delete,
}

/// Removes the directory of a stopped kubelet, except for the volumes that are kept. Returns their paths. Blocks.
///
/// # Errors
/// Returns an error if a file cannot be listed or removed.
pub fn reset(root_dir: &Path, volumes: OnReset) -> io::Result<Vec<PathBuf>> {
    let root = directories::root(root_dir);
    super::images::detach_all(&root)?;
    if root_dir.is_symlink() || root.is_symlink() {
        return reset_linked(root_dir, volumes);
    }
    if volumes == OnReset::Delete {
        // Entry by entry, because the root may be a mount point.
        names(&root)?.iter().try_for_each(|name| file_tree::remove(&root.join(name)))?;
    }
    let kept: Vec<PathBuf> = list(&root)?.iter().map(|directory| directory.path(&root)).collect();
    for path in names(root_dir)?.iter().map(|name| root_dir.join(name)).filter(|path| *path != root) {
        file_tree::remove(&path)?;
    }
    if kept.is_empty() {
        for name in names(&root)?.iter().filter(|name| name.starts_with('.')) {
            file_tree::remove(&root.join(name))?;
        }
        // Mount points and unknown files stay.
        let _ = fs::remove_dir(&root);
        let _ = fs::remove_dir(root_dir);
    }
    Ok(kept)
}

/// Deletes nothing behind a symbolic link, which a sandboxed master could point anywhere. Kept volumes stay linked.
fn reset_linked(root_dir: &Path, volumes: OnReset) -> io::Result<Vec<PathBuf>> {
    let root = directories::root(root_dir);
    let target = root.canonicalize().ok();
    if root_dir.is_symlink() {
        fs::remove_file(root_dir)?;
        let Some(target) = &target else { return Ok(Vec::new()) };
        fs::create_dir(root_dir)?;
        std::os::unix::fs::symlink(target, &root)?;
    }
    let real_root_dir = root_dir.canonicalize()?;
    for path in names(root_dir)?.iter().map(|name| real_root_dir.join(name)) {
        if path != directories::root(&real_root_dir) && !target.as_ref().is_some_and(|target| target.starts_with(&path))
        {
            file_tree::remove(&path)?;
        }
    }
    if volumes == OnReset::Keep {
        return Ok(list(&root)?.iter().map(|directory| directory.path(&root)).collect());
    }
    warn!(?target, "removed only the symbolic link to the volumes: delete the volume data manually");
    file_tree::remove(root_dir).map(|()| Vec::new())
}

/// Moves the volumes that a [`reset`] left in `former_root_dir` to the kubelet in `root_dir`. Does nothing if the former
/// kubelet was not reset. Blocks.
///
/// # Errors
/// Returns an error if a directory cannot be moved. It stays where it is.
pub fn take_over(former_root_dir: &Path, root_dir: &Path) -> io::Result<()> {
    let (from, to) = (directories::root(former_root_dir), directories::root(root_dir));
    if !from.exists() || former_root_dir.is_symlink() || names(former_root_dir)?.len() > 1 {
        return Ok(());
    }
    fs::create_dir_all(root_dir)?;
    if names(&to)?.is_empty() {
        rename(&from, &to)?;
    } else {
        let moved: Vec<_> = list(&from)?.iter().map(|found| rename(&found.path(&from), &found.path(&to))).collect();
        moved.into_iter().collect::<io::Result<()>>()?;
    }
    info!(from = %from.display(), to = %to.display(), "moved the volumes kept by `forestay reset`");
    reset(former_root_dir, OnReset::Keep).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kubelet(root_dir: &Path, directories: &[&str]) {
        for directory in directories {
            fs::create_dir_all(root_dir.join(directory)).unwrap();
            fs::write(root_dir.join(directory).join("file"), "").unwrap();
        }
    }

    #[test]
    fn reset_deletes_volumes_only_on_request() {
        let data = tempfile::tempdir().unwrap();
        let root_dir = data.path().join("kubelet");
        kubelet(&root_dir, &["pods/1", "volumes/a", "volumes/.deleted/5-b"]);
        let kept = reset(&root_dir, OnReset::Keep).unwrap();
        assert_eq!(kept, [root_dir.join("volumes/a"), root_dir.join("volumes/.deleted/5-b")]);
        assert!(kept.iter().all(|path| path.join("file").exists()) && !root_dir.join("pods").exists());
        assert!(reset(&root_dir, OnReset::Delete).unwrap().is_empty() && !root_dir.exists());
        assert!(reset(&root_dir, OnReset::Keep).unwrap().is_empty());
    }

    #[test]
    fn reset_deletes_nothing_behind_a_link() {
        for (link, target) in [("kubelet", "other"), ("kubelet/volumes", "other/volumes")] {
            let data = tempfile::tempdir().unwrap();
            let path = |name: &str| data.path().join(name);
            kubelet(&path("other"), &["etc", "volumes/a"]);
            fs::create_dir_all(path(link).parent().unwrap()).unwrap();
            std::os::unix::fs::symlink(path(target), path(link)).unwrap();
            assert_eq!(reset(&path("kubelet"), OnReset::Keep).unwrap(), [path("kubelet/volumes/a")]);
            assert!(reset(&path("kubelet"), OnReset::Delete).unwrap().is_empty() && !path("kubelet").exists());
            assert!(path("other/etc/file").exists() && path("other/volumes/a/file").exists());
        }
    }

    #[test]
    fn volumes_are_taken_over_only_from_a_kubelet_that_was_reset() {
        let data = tempfile::tempdir().unwrap();
        let (former, new) = (data.path().join("node/kubelet"), data.path().join("kubelet"));
        for volume in ["volumes/a", "volumes/.deleted/5-b"] {
            kubelet(&former, &["pods/1", volume]);
            take_over(&former, &new).unwrap();
            assert!(!new.join(volume).exists());
            reset(&former, OnReset::Keep).unwrap();
            take_over(&former, &new).unwrap();
            assert!(new.join(volume).join("file").exists() && !former.exists());
        }
    }
}
