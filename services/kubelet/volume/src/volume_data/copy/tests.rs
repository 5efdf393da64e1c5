use std::{
    fs::{self, File, Permissions},
    os::unix::fs::{FileExt, MetadataExt, PermissionsExt, chown, symlink},
    path::Path,
};

use proto::forestay::node::v1::{VolumeChange, VolumeEntry, VolumeMoveResponse, volume_change::Change};
use rustix::fs::{XattrFlags, getxattr, setxattr};

use super::{BLOCK_BYTES, Pass, Receiver, Sender};

/// Returns the bytes of contents that were sent.
fn copy(sender: &mut Sender, source: &Path, pass: Pass, receiver: &mut Receiver) -> u64 {
    let mut bytes = 0;
    let mut deliver = |batch: VolumeMoveResponse| {
        for change in &batch.changes {
            if let Some(Change::Block(block)) = &change.change {
                bytes += block.data.len() as u64;
            }
        }
        receiver.write(batch.changes)
    };
    let last = sender.read(&[("v", source.to_owned())], pass, &mut deliver).unwrap();
    deliver(last).unwrap();
    bytes
}

#[test]
fn final_pass_sends_only_changes_and_preserves_metadata() {
    let (source, root) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let at = |name: &str| source.path().join(name);
    let edit = |name: &str| File::options().write(true).open(at(name)).unwrap();
    fs::create_dir(at("old")).unwrap();
    fs::write(at("old/table"), vec![1_u8; 2 << 20]).unwrap();
    fs::write(at("emptied"), vec![2_u8; 300_000]).unwrap();
    fs::write(at("deleted"), "x").unwrap();
    File::create(at("sparse")).unwrap().write_all_at(b"end", 8 << 20).unwrap();
    let (mut sender, mut receiver) = (Sender::default(), Receiver::new(root.path()).unwrap());
    let now = process_runtime::clock::system().now().as_second();
    assert!(copy(&mut sender, source.path(), Pass::Live(now), &mut receiver) > 2 << 20);

    edit("old/table").write_all_at(&[0; 9000], 300_000).unwrap();
    edit("emptied").set_len(0).unwrap();
    edit("emptied").set_len(5000).unwrap();
    fs::rename(at("old"), at("new")).unwrap();
    fs::remove_file(at("deleted")).unwrap();
    fs::write(at("empty"), "").unwrap();
    fs::hard_link(at("new/table"), at("hard")).unwrap();
    symlink("missing", at("soft")).unwrap();
    // Only root can change the owner.
    let _ = chown(at("hard"), Some(70), Some(71));
    fs::set_permissions(at("hard"), Permissions::from_mode(0o4750)).unwrap();
    let has_attribute = setxattr(at("hard"), "user.a", b"b", XattrFlags::empty()).is_ok();
    assert!(copy(&mut sender, source.path(), Pass::Final, &mut receiver) < 2 * BLOCK_BYTES);
    receiver.complete(&["v".to_owned()], "1").unwrap();

    let target = root.path().join("v.incoming-1");
    let describe = |path: &Path| {
        let found = fs::symlink_metadata(path).unwrap();
        let contents = (fs::read(path).ok(), fs::read_link(path).ok(), fs::read_dir(path).map(Iterator::count).ok());
        (found.mode(), found.uid(), found.gid(), found.nlink(), found.modified().unwrap(), contents)
    };
    for name in ["", "new", "new/table", "emptied", "sparse", "empty", "hard", "soft"] {
        assert!(describe(&at(name)) == describe(&target.join(name)), "{name:?} differs");
    }
    assert!(fs::metadata(target.join("sparse")).unwrap().blocks() < 1024);
    assert_eq!(getxattr(target.join("hard"), "user.a", &mut [0_u8; 8][..]).is_ok(), has_attribute);
}

#[test]
fn final_pass_finds_changes_that_keep_size_and_modification_time() {
    let (source, root) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let at = |name: &str| source.path().join(name);
    for name in ["same", "edited", "left", "kind"] {
        fs::write(at(name), name).unwrap();
    }
    let (mut sender, mut receiver) = (Sender::default(), Receiver::new(root.path()).unwrap());
    // All files count as settled.
    copy(&mut sender, source.path(), Pass::Live(i64::MAX), &mut receiver);

    let file = File::options().write(true).open(at("edited")).unwrap();
    let changed = || file.metadata().map(|found| (found.ctime(), found.ctime_nsec())).unwrap();
    let (before, modified) = (changed(), file.metadata().unwrap().modified().unwrap());
    while changed() == before {
        file.write_all_at(b"E", 0).unwrap();
        file.set_modified(modified).unwrap();
    }
    fs::rename(at("kind"), at("left")).unwrap();
    fs::create_dir(at("kind")).unwrap();
    fs::hard_link(at("edited"), at("kind/link")).unwrap();
    assert_eq!(copy(&mut sender, source.path(), Pass::Final, &mut receiver), 6);
    receiver.complete(&["v".to_owned()], "1").unwrap();
    let read = |name: &str| fs::read_to_string(root.path().join("v.incoming-1").join(name)).unwrap();
    assert_eq!(["same", "edited", "left", "kind/link"].map(read), ["same", "Edited", "kind", "Edited"]);
}

#[test]
fn receiver_stays_in_its_directory_and_removes_incomplete_copies() {
    let root = tempfile::tempdir().unwrap();
    let mut receiver = Receiver::new(root.path()).unwrap();
    let own = fs::metadata(root.path()).unwrap();
    let entry = |mode: u32| {
        let (uid, gid) = (own.uid(), own.gid());
        Change::Entry(VolumeEntry { name: "v".into(), link: "..".into(), mode, uid, gid, ..VolumeEntry::default() })
    };
    let mut write = |change: Change| receiver.write(vec![VolumeChange { change: Some(change) }]);
    write(entry(0o120_777)).unwrap();
    for change in [Change::Enter("v".into()), Change::Enter("../a".into()), entry(0o040_755), entry(0o100_644)] {
        assert!(write(change).is_err());
    }
    assert!(receiver.complete(&["v".to_owned()], "1").is_err());
    assert_eq!(fs::read_dir(root.path().join(".receiving")).unwrap().count(), 0);
}
