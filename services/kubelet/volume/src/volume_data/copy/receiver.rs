//! Builds the copy in a private directory. The sender is not trusted: every entry is new, and its parents are directories
//! that the receiver created, so no write follows a link.

use std::{
    ffi::OsStr,
    fs::{self, DirBuilder, File, Permissions},
    io,
    os::unix::{
        ffi::OsStrExt,
        fs::{DirBuilderExt, FileExt, PermissionsExt, lchown, symlink},
    },
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, ensure};
use files::{Writeback, file_tree};
use objects::volume::moves::Stage;
use proto::forestay::node::v1::{VolumeBlock, VolumeChange, VolumeEntry, volume_change::Change};
use rustix::{
    fs::{
        AtFlags, CWD, FallocateFlags, FileType, Mode, Timespec, Timestamps, XattrFlags, fallocate, lsetxattr, mknodat,
        syncfs, utimensat,
    },
    io::Errno,
};
use tracing::warn;

use super::BLOCK_BYTES;
use crate::volume_data::directories::{names, rename};

const RECEIVING: &str = ".receiving";
const FILES: &str = "files";
const TREE: &str = "tree";
const PAGE_BYTES: usize = 4096;

/// Dropping it removes an incomplete copy.
pub struct Receiver {
    root: PathBuf,
    staging: PathBuf,
    current: PathBuf,
    /// Opened first, because `syncfs` may omit write errors that precede its descriptor.
    disk: File,
    writeback: Writeback,
    /// Whether a file could give privileges to the host's users.
    has_privileged_files: bool,
}

/// Removes in the background the incomplete copies that a crash has left. Call it before the first [`Receiver`] exists.
pub fn remove_unfinished(root: &Path) {
    for name in names(&root.join(RECEIVING)).unwrap_or_default() {
        let staging = root.join(RECEIVING).join(name);
        tokio::task::spawn_blocking(move || remove(&staging));
    }
}

fn remove(staging: &Path) {
    if let Err(error) = file_tree::remove(staging) {
        warn!(%error, directory = %staging.display(), "cannot remove an incomplete copy of a volume");
    }
}

impl Receiver {
    pub fn new(root: &Path) -> io::Result<Self> {
        let staging = root.join(RECEIVING).join(format!("{:016x}", rand::random::<u64>()));
        fs::create_dir_all(root)?;
        for name in [FILES, TREE] {
            DirBuilder::new().recursive(true).mode(0o700).create(staging.join(name))?;
        }
        // trusted: a private directory, created above
        let disk = File::open(&staging)?;
        let (current, writeback) = (staging.join(TREE), Writeback::default());
        Ok(Self { root: root.to_owned(), current, disk, writeback, staging, has_privileged_files: false })
    }

    pub fn write(&mut self, changes: Vec<VolumeChange>) -> Result<()> {
        for change in changes {
            match change.change.context("the source sent an unknown change: upgrade this node")? {
                Change::Block(block) => self.write_block(&block).context("cannot write a file")?,
                Change::Enter(name) => {
                    let path = self.child(&name)?;
                    fs::create_dir(&path)?;
                    self.current = path;
                }
                Change::Entry(entry) => {
                    self.create(&entry)
                        .with_context(|| format!("cannot create {:?}", OsStr::from_bytes(&entry.name)))?;
                }
            }
        }
        Ok(())
    }

    pub fn sync(&self) -> io::Result<()> {
        Ok(syncfs(&self.disk)?)
    }

    /// Makes the copies durable, under their [`Stage::Incoming`] names.
    pub fn complete(self, directories: &[String], id: &str) -> Result<()> {
        ensure!(self.current == self.staging.join(TREE), "the copy is incomplete");
        file_tree::remove(&self.staging.join(FILES))?;
        if self.has_privileged_files {
            // The files stay intact for their pods, which do not reach them through this directory.
            fs::set_permissions(&self.root, Permissions::from_mode(0o700))?;
        }
        self.sync()?;
        for name in directories {
            let copy = self.current.join(name);
            ensure!(fs::symlink_metadata(&copy).is_ok_and(|found| found.is_dir()), "the copy lacks directory {name}");
            rename(&copy, &self.root.join(Stage::Incoming.name(name, id)))?;
        }
        Ok(())
    }

    fn child(&self, name: &[u8]) -> Result<PathBuf> {
        ensure!(!matches!(name, b"" | b"." | b"..") && !name.contains(&b'/'), "the source sent an invalid file name");
        Ok(self.current.join(OsStr::from_bytes(name)))
    }

    fn file(&self, number: u64) -> PathBuf {
        self.staging.join(FILES).join(number.to_string())
    }

    fn open(&self, number: u64) -> io::Result<File> {
        File::options().write(true).create(true).truncate(false).open(self.file(number))
    }

    fn write_block(&mut self, block: &VolumeBlock) -> io::Result<()> {
        let file = self.open(block.file)?;
        Self::write_pages(&file, block)?;
        self.writeback.count(&file, block.data.len())
    }

    /// Pages of zeros become holes.
    fn write_pages(file: &File, block: &VolumeBlock) -> io::Result<()> {
        let mut offset = block.offset;
        if block.replaces {
            match fallocate(file, FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE, offset, BLOCK_BYTES) {
                Err(Errno::NOTSUP) => file.write_all_at(&vec![0; BLOCK_BYTES as usize], offset)?,
                punched => punched?,
            }
        }
        let zeros = [0_u8; PAGE_BYTES];
        if !block.data.chunks(PAGE_BYTES).any(|page| zeros.starts_with(page)) {
            return file.write_all_at(&block.data, offset);
        }
        for page in block.data.chunks(PAGE_BYTES) {
            if !zeros.starts_with(page) {
                file.write_all_at(page, offset)?;
            }
            offset = offset.saturating_add(PAGE_BYTES as u64);
        }
        Ok(())
    }

    fn create(&mut self, entry: &VolumeEntry) -> Result<()> {
        let (kind, mut path) = (FileType::from_raw_mode(entry.mode), self.child(&entry.name)?);
        self.has_privileged_files |= matches!(kind, FileType::BlockDevice | FileType::CharacterDevice)
            || (kind == FileType::RegularFile && entry.mode & 0o6000 != 0)
            || entry.attributes.iter().any(|attribute| attribute.name.starts_with(b"security.capability"));
        match kind {
            FileType::Directory => {
                ensure!(self.current != self.staging.join(TREE), "the source left a directory that it had not entered");
                path.clone_from(&self.current);
                self.current.pop();
            }
            FileType::RegularFile => {
                self.open(entry.file)?.set_len(entry.size_bytes)?;
                fs::hard_link(self.file(entry.file), &path)?;
            }
            FileType::Symlink => symlink(OsStr::from_bytes(&entry.link), &path)?,
            _ => mknodat(CWD, path.as_path(), kind, Mode::empty(), u64::from(u32::try_from(entry.device)?))?,
        }
        // The owner comes first, because changing it clears capabilities and the setuid bit.
        lchown(&path, Some(entry.uid), Some(entry.gid))?;
        for attribute in &entry.attributes {
            let name = OsStr::from_bytes(&attribute.name);
            lsetxattr(path.as_path(), name, &attribute.value, XattrFlags::empty())
                .with_context(|| format!("cannot set the extended attribute {name:?}"))?;
        }
        if kind != FileType::Symlink {
            fs::set_permissions(&path, Permissions::from_mode(entry.mode & 0o7777))?;
        }
        let time = Timespec { tv_sec: entry.modified_seconds, tv_nsec: entry.modified_nanos };
        let times = Timestamps { last_access: time, last_modification: time };
        Ok(utimensat(CWD, path.as_path(), &times, AtFlags::SYMLINK_NOFOLLOW)?)
    }
}

impl Drop for Receiver {
    fn drop(&mut self) {
        remove(&self.staging);
    }
}
