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
    time::{Duration, UNIX_EPOCH},
};

use rustix::{
    fs::{OFlags, readlinkat},
    io::Errno,
};
use tar::{Builder, EntryType, Header};

use super::{
    UntrustedFile,
    archive_reader::{ROOT, check_length, read},
    open_root, path_of, sparse,
    walk::open_below,
};

/// Memory for the first names of files that have several. Further files are stored once for each name.
const LINKED_BYTES_MAX: usize = 48 << 20;
/// What remembering a file takes besides its name.
const LINKED_FILE_BYTES: usize = 128;
/// How long one archive waits for file leases in total. File servers such as Samba release theirs when asked.
const LEASE_WAIT_MAX: Duration = Duration::from_secs(2);
const LEASE_POLL_INTERVAL: Duration = Duration::from_millis(5);

struct Packer<'out> {
    archive: Builder<&'out mut dyn Write>,
    /// First names, by [`identity`].
    linked: HashMap<(u64, i64, i64), PathBuf>,
    linked_bytes: usize,
    lease_wait: Duration,
}

/// Writes the archive. Mounts, sockets, pipes and devices are left out. Blocks the thread.
///
/// # Errors
/// A file cannot be read, has a lease that is not released, or lies too deep to be unpacked again.
pub fn pack(folder: &Path, out: &mut dyn Write) -> io::Result<()> {
    let root = open_root(folder)?;
    let mut packer =
        Packer { archive: Builder::new(out), linked: HashMap::new(), linked_bytes: 0, lease_wait: Duration::ZERO };
    packer.add(&root, Path::new(ROOT))?;
    packer.archive.finish()
}

/// Unpacks an archive of [`pack`] below `parent`, and returns the folder. `check_room` gets the bytes of each entry before it
/// is written. Blocks the thread.
///
/// # Errors
/// The archive is damaged, the disk fails, or `check_room` does.
pub fn unpack(
    archive: &mut dyn Read,
    parent: &Path,
    check_room: impl Fn(u64) -> io::Result<()>,
) -> io::Result<PathBuf> {
    read(archive, check_room, |entry| entry.unpack_in(parent).map(drop))?;
    let folder = parent.join(ROOT);
    open_root(&folder)?;
    Ok(folder)
}

/// Reads an archive as [`unpack`] does, but writes nothing. Blocks the thread.
///
/// # Errors
/// Those of [`unpack`], except where only a file system can tell: a lack of room, a name that is taken or too long for it, a hard
/// link to a missing file.
pub fn verify(archive: &mut dyn Read) -> io::Result<()> {
    read(archive, |_| Ok(()), |_| Ok(()))
}

impl Packer<'_> {
    fn add(&mut self, entry: &OwnedFd, name: &Path) -> io::Result<()> {
        check_length(name)?;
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
        let identity = identity(found);
        if let Some(first) = self.linked.get(&identity) {
            header.set_entry_type(EntryType::Link);
            header.set_size(0);
            return self.archive.append_link(header, name, first);
        }
        if found.nlink() > 1 && self.linked_bytes < LINKED_BYTES_MAX {
            self.linked_bytes += LINKED_FILE_BYTES + name.as_os_str().len();
            self.linked.insert(identity, name.to_owned());
        }
        let file = self.open(&UntrustedFile::new(file.try_clone()?)?);
        let file = file.map_err(|error| io::Error::new(error.kind(), format!("cannot open {name:?}: {error}")))?;
        sparse::append(&mut self.archive, header, name, &file)
    }

    /// The first attempt makes the kernel ask the holder of a lease to release it.
    fn open(&mut self, file: &UntrustedFile) -> io::Result<File> {
        loop {
            match file.stream() {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock && self.lease_wait < LEASE_WAIT_MAX => {
                    std::thread::sleep(LEASE_POLL_INTERVAL);
                    self.lease_wait += LEASE_POLL_INTERVAL;
                }
                opened => return opened,
            }
        }
    }
}

/// The inode, and the time of its birth: a new file may get the inode of a deleted one. The time of the last change is the
/// second choice, since it differs from name to name while a pod writes.
fn identity(file: &fs::Metadata) -> (u64, i64, i64) {
    match file.created().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok()).filter(|born| !born.is_zero()) {
        Some(born) => (file.ino(), born.as_secs().cast_signed(), born.subsec_nanos().into()),
        None => (file.ino(), file.ctime(), file.ctime_nsec()),
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::{
        fs::{FileExt, PermissionsExt, symlink},
        net::UnixListener,
    };

    use super::*;
    use crate::file_tree::archive_reader::DEPTH_MAX;

    #[test]
    fn a_folder_comes_back_with_modes_and_links_and_nothing_from_outside() {
        let [from, outside, to] = [(); 3].map(|()| tempfile::tempdir().unwrap());
        let (from, long) = (from.path(), "n".repeat(200));
        fs::write(outside.path().join("other"), "not of this volume").unwrap();
        fs::create_dir(from.join(&long)).unwrap();
        fs::write(from.join(&long).join("rows"), "1").unwrap();
        fs::hard_link(from.join(&long).join("rows"), from.join("same")).unwrap();
        symlink(outside.path(), from.join("link")).unwrap();
        fs::create_dir_all(from.join("a/empty")).unwrap();
        let _socket = UnixListener::bind(from.join("socket")).unwrap();
        fs::set_permissions(from, fs::Permissions::from_mode(0o2775)).unwrap();

        let mut archive = Vec::new();
        pack(from, &mut archive).unwrap();
        assert!(!String::from_utf8_lossy(&archive).contains("not of this volume"));
        verify(&mut archive.as_slice()).unwrap();
        let folder = unpack(&mut archive.as_slice(), to.path(), |_| Ok(())).unwrap();
        assert_eq!(fs::read_to_string(folder.join(long).join("rows")).unwrap(), "1");
        assert_eq!(fs::metadata(folder.join("same")).unwrap().nlink(), 2);
        assert_eq!(fs::read_link(folder.join("link")).unwrap(), outside.path());
        assert_eq!(fs::metadata(&folder).unwrap().mode() & 0o7777, 0o2775);
        assert!(!folder.join("socket").exists() && folder.join("a/empty").is_dir());
    }

    #[test]
    fn folders_that_are_nested_too_deeply_are_an_error() {
        let from = tempfile::tempdir().unwrap();
        fs::create_dir_all(from.path().join("a/".repeat(DEPTH_MAX))).unwrap();
        assert!(pack(from.path(), &mut io::sink()).unwrap_err().to_string().contains("shorten"));
    }

    fn at_most(room: u64) -> impl Fn(u64) -> io::Result<()> {
        move |bytes| if bytes <= room { Ok(()) } else { Err(io::Error::other("no room")) }
    }

    fn packed(folder: &Path) -> Vec<u8> {
        // A full buffer is an error.
        let mut out = io::Cursor::new(vec![0; 8 << 20].into_boxed_slice());
        pack(folder, &mut out).unwrap();
        out.get_ref()[..out.position() as usize].to_vec()
    }

    /// `truncate -s 1T` in a pod filled the disk of the backups.
    #[test]
    fn holes_take_no_room_in_the_archive_nor_after_it_is_unpacked() {
        const SIZE: u64 = 1 << 40;
        let [from, own, by_tar] = [(); 3].map(|()| tempfile::tempdir().unwrap());
        // Around the numbers of extents that the header and its first extension hold.
        let counts = [0, 1, 3, 4, 24, 25];
        let places = |count: u64| (0..count).map(move |index| SIZE - 4 - ((index + count % 2) << 30));
        for count in counts {
            let file = File::create(from.path().join(count.to_string())).unwrap();
            file.set_len(SIZE - 1).unwrap();
            places(count).for_each(|place| file.write_all_at(b"row", place).unwrap());
        }
        let archive = packed(from.path());
        verify(&mut archive.as_slice()).unwrap();
        unpack(&mut archive.as_slice(), own.path(), at_most(4 << 20)).unwrap();
        fs::write(by_tar.path().join("a.tar"), archive).unwrap();
        assert!(
            std::process::Command::new("tar").args(["xf", "a.tar"]).current_dir(&by_tar).status().unwrap().success()
        );
        for (parent, count) in counts.into_iter().flat_map(|count| [(&own, count), (&by_tar, count)]) {
            let file = File::open(parent.path().join(format!("{ROOT}/{count}"))).unwrap();
            let found = file.metadata().unwrap();
            assert!(found.len() == SIZE - 1 && found.blocks() < 10_000, "{found:?}");
            for place in places(count) {
                let mut bytes = [1; 4];
                file.read_exact_at(&mut bytes, place - 1).unwrap();
                assert_eq!(&bytes, b"\0row");
            }
        }
    }

    #[test]
    fn a_file_with_many_names_is_stored_once_while_it_grows() {
        /// Counts the bytes of the archive, and appends to the file at each write.
        struct Growing(File, usize);

        impl Write for Growing {
            fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
                self.1 += bytes.len();
                self.0.write_all(&[1; 10_000]).map(|()| bytes.len())
            }

            fn flush(&mut self) -> io::Result<()> {
                Ok(())
            }
        }

        let from = tempfile::tempdir().unwrap();
        let mut out = Growing(File::create(from.path().join("log")).unwrap(), 0);
        out.0.write_all(&vec![1; 1 << 20]).unwrap();
        for name in 0..500 {
            fs::hard_link(from.path().join("log"), from.path().join(name.to_string())).unwrap();
        }
        // The clock of a file system moves in steps.
        let (before, now) = (out.0.metadata().unwrap(), || fs::metadata(from.path().join("log")).unwrap());
        while now().ctime_nsec() == before.ctime_nsec() && now().ctime() == before.ctime() {
            out.0.write_all_at(&[1], 0).unwrap();
        }
        assert_eq!(identity(&now()), identity(&before));
        pack(from.path(), &mut out).unwrap();
        assert!(out.1 < 2 << 20, "{}", out.1);
    }

    #[test]
    fn a_file_without_room_is_not_begun() {
        let [from, to] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        fs::write(from.path().join("rows"), "12").unwrap();
        let refused = unpack(&mut packed(from.path()).as_slice(), to.path(), at_most(1)).unwrap_err();
        assert!(refused.to_string() == "no room" && !to.path().join("data/rows").exists());
    }

    /// The root folder, and one entry.
    fn with_entry(kind: EntryType, name: &str, content: &[u8], change: fn(&mut Header)) -> Vec<u8> {
        let empty = tempfile::tempdir().unwrap();
        let root = Header::from_byte_slice(&packed(empty.path())[..512]).clone();
        let mut header = root.clone();
        header.set_entry_type(kind);
        header.set_size(content.len() as u64);
        header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
        change(&mut header);
        header.set_cksum();
        let mut archive = Builder::new(Vec::new());
        archive.append(&root, io::empty()).unwrap();
        archive.append(&header, content).unwrap();
        archive.into_inner().unwrap()
    }

    #[test]
    fn a_trial_refuses_what_unpacking_refuses() {
        let entry = |kind, name| with_entry(kind, name, b"", |_| {});
        let large = |kind| with_entry(kind, "data/rows", &vec![b'n'; 9 << 20], |_| {});
        let whole = large(EntryType::Regular);
        verify(&mut whole.as_slice()).unwrap();
        for (archive, fault) in [
            (whole[..whole.len() - 2000].to_vec(), "EOF"),
            (Vec::new(), "not contain the directory \"data\""),
            (entry(EntryType::Symlink, "data"), "must come after its parent"),
            (entry(EntryType::Regular, "data/missing/rows"), "must come after its parent"),
            (entry(EntryType::Directory, "data/.."), "invalid file name"),
            (entry(EntryType::Symlink, "data/link"), "\"data/link\": the link target is missing"),
            (entry(EntryType::Fifo, "data/pipe"), "not a directory, file or link"),
            (with_entry(EntryType::Regular, "data/rows", b"", |header| header.set_uid(1 << 32)), "out of range"),
            (large(EntryType::GNULongName), "more than 8 MiB of headers"),
        ] {
            let refused = verify(&mut archive.as_slice()).unwrap_err().to_string();
            assert!(refused.contains(fault), "{fault}: {refused}");
            let to = tempfile::tempdir().unwrap();
            assert!(unpack(&mut archive.as_slice(), to.path(), |_| Ok(())).is_err(), "{fault}");
        }
    }

    #[test]
    fn fuzz_an_archive_writes_only_below_its_parent() {
        let (from, around) = (tempfile::tempdir().unwrap(), crate::file_tree::tests::scratch());
        fs::write(from.path().join("n".repeat(120)), "1").unwrap();
        File::create(from.path().join("hole")).unwrap().set_len(1 << 20).unwrap();
        fs::hard_link(from.path().join("hole"), from.path().join("same")).unwrap();
        symlink("../..", from.path().join("up")).unwrap();
        let parent = around.path().join("parent");
        fuzzing::fuzz(&[packed(from.path())], &["../", "up/", "77777777777"], |bytes| {
            // With right checksums, or no damaged header would be read.
            let mut bytes = bytes.to_vec();
            for block in bytes.as_chunks_mut::<512>().0.iter_mut().filter(|block| block[257..].starts_with(b"ustar")) {
                let mut header = Header::from_byte_slice(block).clone();
                header.set_cksum();
                *block = *header.as_bytes();
            }
            fs::create_dir(&parent).unwrap();
            let is_accepted = unpack(&mut bytes.as_slice(), &parent, at_most(1 << 20)).is_ok();
            assert!(verify(&mut bytes.as_slice()).is_ok() || !is_accepted);
            crate::file_tree::remove(&parent).unwrap();
            assert_eq!(fs::read_dir(&around).unwrap().count(), 0);
            is_accepted
        });
    }
}
