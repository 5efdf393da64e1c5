//! Images on real loop devices.

use std::{
    fs,
    io::{self, Read},
    os::unix::fs::{FileExt, MetadataExt, PermissionsExt},
    path::{Path, PathBuf},
    process::{Command, Stdio},
    thread,
};

use objects::volume::Layout;
use proto::{Kind, k8s::core::v1::PersistentVolume};
use volume_image::Image;

use super::{
    Directory, OnReset,
    directories::{names, rename},
    images::{self, Reservation, files_of, prepare},
    import, list, reset,
};

const SMALL: Reservation = Reservation { capacity_bytes: 16 << 20, headroom_bytes: 0 };

/// A kubelet's directory with one volume, which is a directory with the file `rows`.
struct Testbed {
    dir: tempfile::TempDir,
    root: PathBuf,
    entry: PathBuf,
}

impl Drop for Testbed {
    fn drop(&mut self) {
        let _ = crate::unmount_below(self.dir.path());
        let _ = images::detach_all(&self.root);
    }
}

fn testbed() -> Option<Testbed> {
    if !crate::test_privileges::may_mount() || images::missing_requirement().is_some() {
        skips::skip("root", "loop devices cannot be mounted");
        return None;
    }
    let dir = tempfile::tempdir().unwrap();
    let (root, entry) = (dir.path().join("volumes"), dir.path().join("volumes/v"));
    fs::create_dir_all(&entry).unwrap();
    fs::set_permissions(&entry, fs::Permissions::from_mode(0o777)).unwrap();
    fs::write(entry.join("rows"), "1").unwrap();
    Some(Testbed { dir, root, entry })
}

fn rows(entry: &Path) -> String {
    fs::read_to_string(files_of(entry).unwrap().join("rows")).unwrap()
}

fn is_reserved(entry: &Path) -> bool {
    fs::metadata(entry).is_ok_and(|found| found.blocks() * 512 >= found.len())
}

#[test]
fn size_is_reserved_and_enforced() {
    let Some(node) = testbed() else { return };
    let files = prepare(&node.entry, Layout::Sized, SMALL).unwrap();
    assert_eq!(names(&files).unwrap(), ["rows"]);
    assert_eq!(fs::metadata(&files).unwrap().mode() & 0o777, 0o777);
    let image = Image::at(&node.entry).unwrap();
    let _ = Command::new("fstrim").arg(image.mount_point()).output();
    assert!(is_reserved(&node.entry));
    let large = vec![1_u8; 17 << 20];
    assert_eq!(fs::write(files.join("large"), &large).unwrap_err().kind(), io::ErrorKind::StorageFull);

    match images::grow(&node.entry, Reservation { capacity_bytes: 48 << 20, ..SMALL }) {
        Ok(()) => fs::write(files.join("large"), &large).unwrap(),
        // Root may lack CAP_SYS_RESOURCE.
        Err(error) => assert!(error.to_string().contains("Permission denied to resize"), "{error}"),
    }
    assert!(image.capacity().unwrap() == 48 << 20 && is_reserved(&node.entry));
}

#[test]
fn failed_conversion_keeps_the_directory() {
    let Some(node) = testbed() else { return };
    let error = images::convert(&node.entry, Reservation { headroom_bytes: u64::MAX, ..SMALL }).unwrap_err();
    assert!(error.to_string().starts_with("cannot reserve 17 MiB"), "{error}");
    fs::write(node.entry.join("large"), vec![1_u8; 13 << 20]).unwrap();
    images::convert(&node.entry, SMALL).unwrap_err();
    assert!(node.entry.join("rows").exists() && !node.root.join(".drafts/v").exists());
}

#[test]
fn image_survives_renames_retention_and_reset() {
    let Some(node) = testbed() else { return };
    let files = prepare(&node.entry, Layout::Sized, SMALL).unwrap();
    let (renamed, deleted) = (node.root.join("w"), Directory::deleted("w", 5));
    rename(&node.entry, &renamed).unwrap();
    assert_eq!(files_of(&renamed).unwrap(), files);

    let pod = node.dir.path().join("pod");
    fs::create_dir(&pod).unwrap();
    rustix::mount::mount_bind(files.as_path(), pod.as_path()).unwrap();
    assert_eq!(rename(&renamed, &deleted.path(&node.root)).unwrap_err().kind(), io::ErrorKind::ResourceBusy);
    assert!(files.exists());
    crate::unmount_below(&pod).unwrap();
    rename(&renamed, &deleted.path(&node.root)).unwrap();
    assert!(!files.exists());

    rename(&deleted.path(&node.root), &node.entry).unwrap();
    assert_eq!(list(&node.root).unwrap(), [Directory::in_place("v")]);
    assert_eq!(reset(node.dir.path(), OnReset::Keep).unwrap().len(), 1);
    assert_eq!(rows(&node.entry), "1");
    assert!(reset(node.dir.path(), OnReset::Delete).unwrap().is_empty() && !node.root.exists());
}

#[test]
fn detaching_waits_for_the_mount_namespace_of_a_starting_container() {
    let Some(node) = testbed() else { return };
    let files = prepare(&node.entry, Layout::Sized, SMALL).unwrap();
    let mut container = Command::new("unshare");
    container.args(["--mount", "sh", "-c", "cd \"$0\" && echo && read _"]).arg(&files);
    let mut container = container.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    container.stdout.take().unwrap().read_exact(&mut [0]).unwrap();

    let image = Image::at(&node.entry).unwrap();
    let detaching = thread::spawn(move || image.detach());
    while files.parent().unwrap().exists() && !detaching.is_finished() {
        thread::yield_now();
    }
    container.wait().unwrap();
    detaching.join().unwrap().unwrap();
}

#[test]
fn image_is_replaced_only_on_request() {
    let Some(node) = testbed() else { return };
    prepare(&node.entry, Layout::Sized, SMALL).unwrap();
    let (other, unpacked) = (node.root.join("other"), node.root.join("unpacked"));
    Image::allocate(&other, 0, 0).unwrap();
    rename(&other, &node.entry).unwrap_err();
    fs::create_dir(&unpacked).unwrap();
    fs::write(unpacked.join("rows"), "2").unwrap();
    import::install(&unpacked, &node.entry, false).unwrap_err();
    import::install(&unpacked, &node.entry, true).unwrap();
    assert_eq!(rows(&node.entry), "2");
}

#[test]
fn replica_is_never_mounted_directly() {
    let Some(node) = testbed() else { return };
    images::convert(&node.entry, SMALL).unwrap();
    let file = fs::File::options().write(true).open(&node.entry).unwrap();
    file.write_all_at(&0x8374_026b_u32.to_be_bytes(), (17 << 20) - 4096 + 60).unwrap();
    assert!(files_of(&node.entry).unwrap_err().to_string().contains("not the primary"));
    let adopt = || prepare(&node.entry, Layout::Sized, SMALL);
    assert!(adopt().unwrap_err().to_string().contains("resync did not finish"));
    file.write_all_at(&1_u32.to_be_bytes(), (17 << 20) - 4096 + 56).unwrap();
    assert!(adopt().unwrap().is_dir());
}

#[test]
fn second_copy_keeps_former_files_as_one_orphan() {
    let Some(node) = testbed() else { return };
    images::convert(&node.entry, SMALL).unwrap();
    for _attempt in 0..2 {
        images::allocate_second_copy(&node.entry, SMALL).unwrap();
        assert_eq!(list(&node.root).unwrap().len(), 2);
    }
}

#[test]
fn former_replica_waits_unless_it_is_final_or_accepted() {
    let Some(node) = testbed() else { return };
    let (image, mut volume) = (images::convert(&node.entry, SMALL).unwrap(), PersistentVolume::default());
    let check = |volume: &PersistentVolume| crate::replicas::reuse::check(&node.entry, volume);
    check(&volume).unwrap();
    let (file, superblock) = (fs::File::options().write(true).open(&node.entry).unwrap(), (17_u64 << 20) - 4096);
    file.write_all_at(&0x8374_026b_u32.to_be_bytes(), superblock + 60).unwrap();
    file.write_all_at(&10_u64.to_be_bytes(), superblock + 40).unwrap();
    assert!(check(&volume).unwrap_err().to_string().ends_with("forestay.dev/accept-copy=a"));
    for is_final in [true, false] {
        image.set_final(is_final).unwrap();
        assert_eq!(check(&volume).is_ok(), is_final);
    }
    volume.meta_mut().annotations.insert("forestay.dev/accept-copy".into(), "a".into());
    check(&volume).unwrap();

    // Neither applies to a later copy in the same file.
    image.set_final(true).unwrap();
    file.write_all_at(&11_u64.to_be_bytes(), superblock + 40).unwrap();
    check(&volume).unwrap_err();
}

#[test]
fn first_copy_is_never_larger_than_the_second() {
    let Some(node) = testbed() else { return };
    images::prepare_first_copy(&node.entry, Reservation { capacity_bytes: 20_000_000, ..SMALL }).unwrap();
    assert!(images::prepare_first_copy(&node.entry, SMALL).unwrap_err().to_string().ends_with("request to 20Mi"));
}
