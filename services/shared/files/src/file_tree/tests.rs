use std::{cell::Cell, collections::BTreeSet, os::unix::fs::symlink};

use nix::mount::{MntFlags, MsFlags, mount, umount2};
use rustix::fs::{mkdirat, openat};

use super::*;
use crate::disk_use::disk_use;

/// A folder in memory, if possible: on a disk each folder takes a block.
pub(crate) fn scratch() -> tempfile::TempDir {
    tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap()
}

/// Makes `root/d/d/...`, with a file of 1 MiB at the bottom.
pub(crate) fn nest(root: &Path, levels: usize) {
    fs::create_dir_all(root).unwrap();
    let mut folder = open_root(root).unwrap();
    for _ in 0..levels {
        mkdirat(&folder, c"d", Mode::RWXU).unwrap();
        folder = openat(&folder, c"d", OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty()).unwrap();
    }
    fs::write(path_of(&folder).join("file"), vec![1; 1 << 20]).unwrap();
}

/// A pod that nested 15,000 folders overflowed the stack of its node's process, at each start again.
#[test]
fn a_hundred_thousand_nested_folders_are_measured_visited_and_removed() {
    const LEVELS: usize = 100_000;
    let dir = scratch();
    let root = dir.path().join("volume");
    nest(&root, LEVELS);
    let used = disk_use(&root).unwrap();
    let visited = Cell::new(0);
    let outcome = visit(&root, |_, _| {
        visited.set(visited.get() + 1);
        Ok(())
    });
    remove(&root).unwrap();
    outcome.unwrap();
    assert_eq!((used.inodes, visited.get()), (LEVELS as u64 + 2, LEVELS + 2));
    assert!(used.bytes >= 1 << 20 && !root.exists(), "{used:?}");
}

/// Their listings are read in parts, and closed while the walk is far below.
#[test]
fn everything_in_wide_and_deep_folders_is_found_once() {
    let dir = scratch();
    let (wide, mut expected) = (dir.path().join("wide"), 1);
    for index in 0..2000 {
        let levels = if index % 100 == 0 { 40 } else { 0 };
        fs::create_dir_all(wide.join(format!("folder-{index}")).join("d/".repeat(levels))).unwrap();
        fs::write(wide.join(format!("file-{index}")), "").unwrap();
        expected += 2 + levels;
    }
    let (mut inodes, mut calls) = (BTreeSet::new(), 0);
    let each = |_, folder: BorrowedFd, name: &CStr| {
        inodes.insert(rustix::fs::statat(folder, name, AtFlags::SYMLINK_NOFOLLOW)?.st_ino);
        calls += 1;
        Ok(())
    };
    walk(open_root(dir.path()).unwrap().as_fd(), MEMORY_BYTES_MAX, each).unwrap();
    assert_eq!((inodes.len(), calls), (expected, expected));
    remove(&wide).unwrap();
    assert!(!wide.exists());
}

#[test]
fn folders_beyond_the_memory_of_a_walk_are_removed_too() {
    let dir = scratch();
    let root = dir.path().join("volume");
    nest(&root, 1000);
    let mut too_deep = 0;
    let each = |found, _: BorrowedFd, _: &CStr| {
        too_deep += usize::from(found == Found::TooDeep);
        Ok(())
    };
    walk(open_root(&root).unwrap().as_fd(), 10_000, each).unwrap();
    remove_within(&root, 10_000).unwrap();
    assert_eq!((too_deep, root.exists()), (1, false));
}

#[test]
fn links_are_removed_and_not_followed() {
    let dir = scratch();
    let path = |name: &str| dir.path().join(name);
    nest(&path("outside"), 0);
    fs::create_dir(path("volume")).unwrap();
    for link in ["volume/link", "link"] {
        symlink(path("outside"), path(link)).unwrap();
    }
    let flags = OFlags::DIRECTORY | OFlags::NOFOLLOW;
    let in_steps = |names: &[&CStr]| walk::open_in_steps(open_root(dir.path()).unwrap().as_fd(), names, flags).is_ok();
    assert!(in_steps(&[c"volume"]) && !in_steps(&[c"volume", c"link"]));
    for name in ["volume", "link", "missing"] {
        remove(&path(name)).unwrap();
        assert!(fs::symlink_metadata(path(name)).is_err(), "{name}");
    }
    assert!(path("outside/file").exists());
}

/// While the walk is at the bottom, a container moves a folder of its way up, and puts a link in its place.
#[test]
fn renamed_folders_do_not_lead_out_of_the_root() {
    const LEVELS: usize = 100;
    for moved in [1, 2, 37, 64, 95, LEVELS] {
        let dir = scratch();
        let (root, outside) = (dir.path().join("volume"), dir.path().join("outside"));
        nest(&root, LEVELS);
        nest(&outside, LEVELS);
        let (opened, mut is_moved) = (open_root(&root).unwrap(), false);
        let each = |found, folder: BorrowedFd, name: &CStr| {
            if !std::mem::replace(&mut is_moved, true) {
                let place = root.join(vec!["d"; moved].join("/"));
                fs::rename(&place, root.join("moved"))?;
                symlink(&outside, place)?;
            }
            remove_entry(opened.as_fd(), found, folder, name)
        };
        walk(opened.as_fd(), MEMORY_BYTES_MAX, each).unwrap();
        remove(&root).unwrap();
        assert_eq!((root.exists(), disk_use(&outside).unwrap().inodes), (false, LEVELS as u64 + 2), "{moved}");
    }
}

/// A bind mount has the device of the folder around it.
#[test]
fn mounts_below_the_root_are_not_entered() {
    let probe = std::process::Command::new("unshare").args(["--mount", "true"]).output();
    if !probe.is_ok_and(|output| output.status.success()) {
        return skips::skip("root", "it mounts");
    }
    let dir = tempfile::tempdir().unwrap();
    let (root, outside) = (dir.path().join("volume"), dir.path().join("outside"));
    let point = root.join("mounted");
    nest(&outside, 0);
    fs::create_dir_all(&point).unwrap();
    mount(Some(&outside), &point, None::<&str>, MsFlags::MS_BIND, None::<&str>).unwrap();
    let used = disk_use(&root);
    let visited = visit(&root, |_, found| if found.is_file() { Err(io::Error::other("entered")) } else { Ok(()) });
    let removed = remove(&root);
    umount2(&point, MntFlags::MNT_DETACH).unwrap();
    visited.unwrap();
    assert_eq!(removed.unwrap_err().to_string(), "cannot remove \"mounted\": the path is a mount point: unmount it");
    assert_eq!((used.unwrap().inodes, outside.join("file").exists()), (1, true));
}
