//! Reads the source. Each entry is opened below its open directory, so no link leads out of the volume.

use std::{
    collections::{BTreeMap, HashMap},
    ffi::OsStr,
    fs::{self, File, Metadata},
    io::{self, Read, Seek},
    os::{
        fd::{AsRawFd, OwnedFd},
        unix::{ffi::OsStrExt, fs::MetadataExt},
    },
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use files::file_tree::UntrustedFile;
use prost::Message;
use proto::forestay::node::v1::{
    VolumeAttribute, VolumeBlock, VolumeChange, VolumeEntry, VolumeMoveResponse, volume_change::Change,
};
use rustix::{
    fs::{Mode, OFlags, SeekFrom, getxattr, listxattr, open, openat, readlinkat, seek, statfs, syncfs},
    io::Errno,
};
use sha2::{Digest, Sha256};

use super::BLOCK_BYTES;

const AS_PATH: OFlags = OFlags::PATH.union(OFlags::NOFOLLOW).union(OFlags::CLOEXEC);
const BATCH_BYTES: usize = 1 << 20;
const BATCH_TIME: Duration = Duration::from_secs(1);
/// Each level takes stack and two descriptors.
const DEPTH_MAX: usize = 128;
/// Leaves room for the receiver's own directory in a path.
const PATH_BYTES_MAX: usize = 3500;
/// Bounds the memory for checksums, which pods control.
const MEMORY_BYTES_MAX: usize = 256 << 20;
const FILE_MEMORY_BYTES: usize = 160;
const ATTRIBUTE_BYTES_MAX: usize = 64 << 10;
/// ext4, XFS and btrfs update the change time at the first write to a mapped page after a sync. tmpfs does not.
const RELIABLE_TIMES: [i128; 3] = [0xEF53, 0x5846_5342, 0x9123_683E];
/// A write sets the change time when it begins, and may then wait for a busy disk.
const SETTLE_SECONDS: i64 = 60;

/// The offset of a block, and the start of its SHA-256.
type Checksum = (u64, [u8; 16]);

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Pass {
    /// Begins at this Unix time.
    Live(i64),
    Final,
}

/// Remembers what the receiver has. It must not be used again after an error.
#[derive(Default)]
pub struct Sender {
    /// By device and inode.
    files: HashMap<(u64, u64), SentFile>,
    memory_bytes: usize,
}

#[derive(Default)]
struct SentFile {
    number: u64,
    /// The change time and length, if any later write would alter them.
    stamp: Option<(i64, i64, u64)>,
    blocks: Vec<Checksum>,
}

struct Walk<'a> {
    sender: &'a mut Sender,
    pass: Pass,
    /// Files that changed at or after this time are read again in the final pass.
    settled_before: i64,
    batch: Batch<'a>,
    attribute_buffer: Vec<u8>,
}

struct Batch<'a> {
    emit: &'a mut dyn FnMut(VolumeMoveResponse) -> Result<()>,
    changes: Vec<VolumeChange>,
    bytes: usize,
    since: Instant,
    covered_bytes: u64,
}

impl Sender {
    /// Reads directories, each with its name on the receiver. Returns the last batch, and passes the others to `emit`.
    pub fn read(
        &mut self,
        directories: &[(&str, PathBuf)],
        pass: Pass,
        emit: &mut dyn FnMut(VolumeMoveResponse) -> Result<()>,
    ) -> Result<VolumeMoveResponse> {
        let batch = Batch { emit, changes: Vec::new(), bytes: 0, since: Instant::now(), covered_bytes: 0 };
        let attribute_buffer = vec![0; ATTRIBUTE_BYTES_MAX];
        let mut walk = Walk { sender: self, pass, settled_before: i64::MAX, batch, attribute_buffer };
        for (name, path) in directories {
            let root = open(path.as_path(), AS_PATH | OFlags::DIRECTORY, Mode::empty());
            let root = root.with_context(|| format!("cannot open {}", path.display()))?;
            if let Pass::Live(now) = pass {
                syncfs(File::open(path)?)?;
                let is_reliable = RELIABLE_TIMES.contains(&i128::from(statfs(path.as_path())?.f_type));
                walk.settled_before = if is_reliable { now - SETTLE_SECONDS } else { i64::MIN };
            }
            walk.visit(&root, Path::new(name), 0)?;
        }
        Ok(walk.batch.take(false))
    }
}

impl Walk<'_> {
    fn visit(&mut self, opened: &OwnedFd, path: &Path, depth: usize) -> Result<()> {
        ensure!(
            depth <= DEPTH_MAX && path.as_os_str().len() <= PATH_BYTES_MAX,
            "a path has more than {DEPTH_MAX} levels or {PATH_BYTES_MAX} bytes: shorten it"
        );
        let (found, name) = (fs::metadata(path_of(opened))?, path.file_name().unwrap_or_default());
        let is_final = self.pass == Pass::Final;
        let mut file = 0;
        if found.is_dir() {
            self.batch.push(is_final.then(|| Change::Enter(name.as_bytes().to_vec().into())))?;
            for entry in fs::read_dir(path_of(opened))? {
                let inner = entry?.file_name();
                match openat(opened, inner.as_os_str(), AS_PATH, Mode::empty()) {
                    Err(Errno::NOENT) if !is_final => {}
                    entry => self.visit(&entry?, &path.join(inner), depth + 1)?,
                }
            }
        } else if found.is_file() {
            file = self.contents(opened, &found).with_context(|| format!("cannot copy {path:?}"))?;
        }
        let entry = is_final.then(|| self.entry(opened, name, &found, file)).transpose()?;
        self.batch.push(entry.map(Change::Entry))
    }

    /// Sends the blocks that the receiver lacks, and returns the file's number.
    fn contents(&mut self, opened: &OwnedFd, found: &Metadata) -> Result<u64> {
        let Sender { files, memory_bytes } = &mut *self.sender;
        ensure!(*memory_bytes <= MEMORY_BYTES_MAX, "the volumes have too many files to move: use a backup instead");
        let number = files.len() as u64;
        let sent = files.entry((found.dev(), found.ino())).or_insert_with(|| {
            *memory_bytes += FILE_MEMORY_BYTES;
            SentFile { number, ..SentFile::default() }
        });
        let stamp = (found.ctime(), found.ctime_nsec(), found.len());
        if sent.stamp == Some(stamp) {
            self.batch.covered_bytes += found.blocks() * 512;
            return Ok(sent.number);
        }
        let mut file = match UntrustedFile::new(opened.try_clone()?)?.stream() {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock && self.pass != Pass::Final => {
                return Ok(sent.number);
            }
            file => file?,
        };
        let mut earlier: BTreeMap<u64, [u8; 16]> = std::mem::take(&mut sent.blocks).into_iter().collect();
        *memory_bytes -= earlier.len() * size_of::<Checksum>();
        let mut position = 0;
        while let Some((offset, data)) = next_block(&mut file, position, found.len())? {
            position = offset + BLOCK_BYTES;
            let mut checksum = [0; 16];
            checksum.copy_from_slice(&Sha256::digest(&data)[..16]);
            sent.blocks.push((offset, checksum));
            *memory_bytes += size_of::<Checksum>();
            ensure!(*memory_bytes <= MEMORY_BYTES_MAX, "the volumes are too large to move: use a backup instead");
            self.batch.covered_bytes += data.len() as u64;
            let before = earlier.remove(&offset);
            let block = VolumeBlock { file: sent.number, offset, data: data.into(), replaces: before.is_some() };
            self.batch.push((before != Some(checksum)).then_some(Change::Block(block)))?;
        }
        for offset in earlier.into_keys() {
            let hole = VolumeBlock { file: sent.number, offset, replaces: true, ..VolumeBlock::default() };
            self.batch.push(Some(Change::Block(hole)))?;
        }
        sent.blocks.shrink_to_fit();
        sent.stamp = (found.ctime() < self.settled_before).then_some(stamp);
        Ok(sent.number)
    }

    fn entry(&mut self, opened: &OwnedFd, name: &OsStr, found: &Metadata, file: u64) -> Result<VolumeEntry> {
        let link = if found.is_symlink() { readlinkat(opened, c"", Vec::new())?.into_bytes() } else { Vec::new() };
        Ok(VolumeEntry {
            name: name.as_bytes().to_vec().into(),
            mode: found.mode(),
            uid: found.uid(),
            gid: found.gid(),
            modified_seconds: found.mtime(),
            modified_nanos: found.mtime_nsec(),
            attributes: attributes(&path_of(opened), &mut self.attribute_buffer)?,
            file,
            size_bytes: found.len(),
            link: link.into(),
            device: found.rdev(),
        })
    }
}

impl Batch<'_> {
    /// Without a change, it still reports progress when that is due.
    fn push(&mut self, change: Option<Change>) -> Result<()> {
        if change.is_some() {
            let change = VolumeChange { change };
            self.bytes += change.encoded_len() + size_of::<VolumeChange>();
            self.changes.push(change);
        }
        if self.bytes >= BATCH_BYTES || self.since.elapsed() >= BATCH_TIME {
            let batch = self.take(true);
            (self.emit)(batch)?;
            (self.bytes, self.since) = (0, Instant::now());
        }
        Ok(())
    }

    fn take(&mut self, more: bool) -> VolumeMoveResponse {
        VolumeMoveResponse { size_bytes: self.covered_bytes, changes: std::mem::take(&mut self.changes), more }
    }
}

/// The first block between `position` and `length` that is not a hole, with its offset.
fn next_block(file: &mut File, position: u64, length: u64) -> io::Result<Option<(u64, Vec<u8>)>> {
    if position >= length {
        return Ok(None);
    }
    let offset = match seek(&*file, SeekFrom::Data(position)) {
        Err(Errno::NXIO) => return Ok(None),
        found => found? / BLOCK_BYTES * BLOCK_BYTES,
    };
    file.seek(io::SeekFrom::Start(offset))?;
    let mut data = Vec::with_capacity(length.saturating_sub(offset).min(BLOCK_BYTES) as usize);
    file.take(BLOCK_BYTES).read_to_end(&mut data)?;
    Ok(Some((offset, data)))
}

/// SELinux labels are omitted, because the target assigns its own.
fn attributes(path: &Path, buffer: &mut [u8]) -> io::Result<Vec<VolumeAttribute>> {
    let length: usize = match listxattr(path, &mut *buffer) {
        Err(Errno::NOTSUP) => 0,
        length => length?,
    };
    let (names, mut attributes) = (buffer[..length].to_vec(), Vec::new());
    for name in names.split(|byte| *byte == 0).filter(|name| !matches!(*name, b"" | b"security.selinux")) {
        let length: usize = getxattr(path, name, &mut *buffer)?;
        attributes.push(VolumeAttribute { name: name.to_vec().into(), value: buffer[..length].to_vec().into() });
    }
    Ok(attributes)
}

fn path_of(opened: &OwnedFd) -> PathBuf {
    PathBuf::from(format!("/proc/self/fd/{}", opened.as_raw_fd()))
}
