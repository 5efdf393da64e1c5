//! `fsGroup`: gives the files of a volume to a group, so that containers of any user can write them.

use std::{
    fs, io,
    os::unix::fs::{MetadataExt, PermissionsExt, chown},
    path::Path,
};

use files::file_tree::visit;

/// What the group may do with files, and with folders: new files in them belong to it, too.
const FILE: u32 = 0o660;
const FOLDER: u32 = 0o2770;
/// The policy that leaves a volume alone whose root has the group already.
const ON_ROOT_MISMATCH: &str = "OnRootMismatch";

/// Gives a volume to a group, unless the file `done` exists, which remembers it: after a restart of the kubelet the
/// pod's containers use the volume, and may have changed permissions.
///
/// # Errors
/// As [`give`], or `done` cannot be written.
pub fn give_once(root: &Path, group: u32, policy: &str, done: &Path) -> io::Result<()> {
    if done.exists() {
        return Ok(());
    }
    give(root, group, policy)?;
    remember(done)
}

/// Records that a volume has its group.
pub fn remember(done: &Path) -> io::Result<()> {
    done.parent().map_or(Ok(()), fs::create_dir_all)?;
    fs::write(done, "")
}

/// Gives a volume to a group.
///
/// # Errors
/// A file cannot be read or changed.
fn give(root: &Path, group: u32, policy: &str) -> io::Result<()> {
    let found = fs::metadata(root)?;
    let is_given = found.gid() == group && found.permissions().mode() & FOLDER == FOLDER;
    if policy == ON_ROOT_MISMATCH && is_given {
        return Ok(());
    }
    // The root comes last: with its group, an interrupted change would look complete.
    visit(root, |file, found| {
        chown(file, None, Some(group))?;
        let added = if found.is_dir() { FOLDER } else { FILE };
        fs::set_permissions(file, fs::Permissions::from_mode(found.permissions().mode() & 0o7777 | added))
    })
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn permissions_that_a_container_changed_stay_after_a_restart() {
        let dir = tempfile::tempdir().unwrap();
        let (root, done) = (dir.path().join("volume"), dir.path().join("fs-group/data"));
        fs::create_dir(&root).unwrap();
        let file = root.join("file");
        fs::write(&file, "").unwrap();
        let mode = || fs::metadata(&file).unwrap().permissions().mode() & 0o777;
        let group = nix::unistd::getegid().as_raw();
        for expected in [0o660, 0o600] {
            fs::set_permissions(&file, fs::Permissions::from_mode(0o600)).unwrap();
            give_once(&root, group, "Always", &done).unwrap();
            assert_eq!(mode(), expected);
        }
    }

    #[test]
    fn files_and_folders_get_the_group_and_linked_ones_do_not() {
        if !nix::unistd::geteuid().is_root() {
            return skips::skip("root", "not root");
        }
        let dir = tempfile::tempdir().unwrap();
        let (root, outside) = (dir.path().join("volume"), dir.path().join("outside"));
        fs::create_dir_all(root.join("deep")).unwrap();
        for file in [root.join("deep/file"), outside.clone()] {
            fs::write(&file, "").unwrap();
            fs::set_permissions(&file, fs::Permissions::from_mode(0o600)).unwrap();
        }
        symlink(&outside, root.join("link")).unwrap();
        give(&root, 4242, "").unwrap();
        let shown = |path: &Path| {
            let found = fs::metadata(path).unwrap();
            (found.gid(), found.permissions().mode() & 0o7777)
        };
        assert_eq!(shown(&root).0, 4242);
        assert_eq!(shown(&root.join("deep")).1 & FOLDER, FOLDER);
        assert_eq!(shown(&root.join("deep/file")), (4242, 0o660));
        assert_eq!(shown(&outside), (0, 0o600));

        fs::write(root.join("new"), "").unwrap();
        chown(root.join("new"), None, Some(0)).unwrap();
        give(&root, 4242, ON_ROOT_MISMATCH).unwrap();
        assert_eq!(shown(&root.join("new")).0, 0, "the root has the group: nothing is done");
        give(&root, 4242, "Always").unwrap();
        assert_eq!(shown(&root.join("new")).0, 4242);
    }
}
