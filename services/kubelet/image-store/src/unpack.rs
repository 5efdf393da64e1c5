//! Unpacks a layer into a folder, with its whiteouts as overlayfs has them.

use std::{
    cell::Cell,
    ffi::OsStr,
    fs::File,
    io::{self, BufRead, BufReader, Read, Write},
    os::{
        fd::{AsFd, OwnedFd},
        unix::ffi::OsStrExt,
    },
    path::{Path, PathBuf},
};

use rustix::{
    fs::{AtFlags, FileType, Gid, Mode, OFlags, Timespec, Timestamps, Uid, XattrFlags},
    io::Errno,
};
use tar::{Entry, EntryType};

use crate::{
    digest::{Digest, Hashing},
    folder::{self, Folder},
    implied,
};

const BUFFER_BYTES: usize = 128 << 10;
/// Of the headers of one entry, which are read into memory.
const HEADER_BYTES_MAX: u64 = 1 << 20;
/// Of the folders whose times are set at the end.
const FOLDER_NAMES_BYTES_MAX: usize = 16 << 20;
const WHITEOUT: &[u8] = b".wh.";
/// After [`WHITEOUT`]: the folder hides all that lower layers have in it.
const OPAQUE: &[u8] = b".wh..opq";

/// What one layer may hold.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    pub bytes: u64,
    pub entries: u64,
}

impl Default for Limits {
    fn default() -> Self {
        Self { bytes: 64 << 30, entries: 2_000_000 }
    }
}

/// Unpacks a tar archive, plain or compressed, into an empty folder. Returns the digest of the plain archive.
pub fn unpack(layer: impl Read, target: &Path, limits: Limits) -> io::Result<Digest> {
    let mut plain = Hashing::new(decompressed(layer)?);
    let allowance = Cell::new(HEADER_BYTES_MAX);
    let mut archive =
        tar::Archive::new(Allowed { inner: BufReader::with_capacity(BUFFER_BYTES, &mut plain), allowance: &allowance });
    let mut unpacker = Unpacker {
        folder: Folder::open(target)?,
        folder_times: Vec::new(),
        folder_names_bytes: 0,
        buffer: vec![0; BUFFER_BYTES],
    };
    let mut bytes = 0_u64;
    for (entry, count) in archive.entries()?.zip(1_u64..) {
        let mut entry = entry?;
        bytes = bytes.saturating_add(entry.size()).saturating_add(HEADER_BYTES_MAX - allowance.get());
        if bytes > limits.bytes || count + unpacker.folder.implied > limits.entries {
            let Limits { bytes, entries } = limits;
            return Err(io::Error::other(format!("it has more than {bytes} bytes or {entries} files: split it")));
        }
        allowance.set(u64::MAX);
        let path = entry.path()?.into_owned();
        let named = |error: io::Error| io::Error::new(error.kind(), format!("{:.200}: {error}", format!("{path:?}")));
        unpacker.add(&path, &mut entry).map_err(named)?;
        io::copy(&mut entry, &mut io::sink())?;
        allowance.set(HEADER_BYTES_MAX);
    }
    drop(archive);
    for (path, times) in &unpacker.folder_times {
        // A later entry may have replaced it.
        if let Ok(folder) = unpacker.folder.below(path) {
            rustix::fs::futimens(folder, times)?;
        }
    }
    plain.finish(HEADER_BYTES_MAX)
}

/// The digest of the plain archive, without unpacking it.
pub fn digest(layer: impl Read) -> io::Result<Digest> {
    Hashing::new(decompressed(layer)?).finish(Limits::default().bytes)
}

/// By its first bytes: registries and archives name the compression wrongly, or not at all.
fn decompressed<'a>(mut layer: impl Read + 'a) -> io::Result<Box<dyn Read + 'a>> {
    let mut start = Vec::new();
    layer.by_ref().take(4).read_to_end(&mut start)?;
    let whole: Box<dyn BufRead + 'a> =
        Box::new(BufReader::with_capacity(BUFFER_BYTES, io::Cursor::new(start.clone()).chain(layer)));
    Ok(match start[..] {
        [0x1f, 0x8b, 8, _] => Box::new(flate2::bufread::MultiGzDecoder::new(whole)),
        // A frame, or one that is skipped.
        [0x28, 0xb5, 0x2f, 0xfd] | [0x50..=0x5f, 0x2a, 0x4d, 0x18] => Box::new(zstd::Decoder::with_buffer(whole)?),
        _ => Box::new(whole),
    })
}

/// Fails once its allowance is used up.
struct Allowed<'a, R> {
    inner: R,
    allowance: &'a Cell<u64>,
}

impl<R: Read> Read for Allowed<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let size = self.inner.read(buffer)?;
        let left = self.allowance.get().checked_sub(size as u64);
        self.allowance.set(left.ok_or_else(|| io::Error::other("the headers of an entry have more than 1 MiB"))?);
        Ok(size)
    }
}

struct Attributes {
    owner: (Option<Uid>, Option<Gid>),
    mode: Mode,
    times: Timestamps,
    extended: Vec<(String, Vec<u8>)>,
}

impl Attributes {
    fn of(entry: &mut Entry<impl Read>) -> io::Result<Self> {
        let header = entry.header();
        // Go reads an empty number as 0.
        let is_empty = |field: &[u8]| field.iter().all(|byte| matches!(byte, 0 | b' '));
        let number = |read: io::Result<u64>, field: &[u8]| if is_empty(field) { Ok(0) } else { read };
        let id = |id: u64| {
            u32::try_from(id)
                .ok()
                .filter(|id| *id != u32::MAX)
                .ok_or_else(|| io::Error::other(format!("its owner is {id}")))
        };
        let fields = header.as_old();
        let (uid, gid) = (id(number(header.uid(), &fields.uid)?)?, id(number(header.gid(), &fields.gid)?)?);
        let time = Timespec { tv_sec: header.mtime().ok().and_then(|it| it.try_into().ok()).unwrap_or(0), tv_nsec: 0 };
        let mode = Mode::from_raw_mode(header.mode()? & 0o7777);
        // Those of overlayfs would let a layer redirect its files.
        let is_kept = |name: &&str| {
            *name == "security.capability" || (name.starts_with("user.") && !name.starts_with("user.overlay."))
        };
        let extended = entry.pax_extensions()?.into_iter().flatten().flatten().filter_map(|pair| {
            let name = pair.key().ok()?.strip_prefix("SCHILY.xattr.").filter(is_kept)?;
            Some((name.to_owned(), pair.value_bytes().to_vec()))
        });
        Ok(Self {
            owner: (Some(Uid::from_raw(uid)), Some(Gid::from_raw(gid))),
            mode,
            times: Timestamps { last_access: time, last_modification: time },
            extended: extended.collect(),
        })
    }

    /// The owner comes first: changing it clears the set-id bits and the capabilities.
    fn set(&self, file: impl AsFd) -> io::Result<()> {
        rustix::fs::fchown(&file, self.owner.0, self.owner.1)?;
        rustix::fs::fchmod(&file, self.mode)?;
        for (name, value) in &self.extended {
            match rustix::fs::fsetxattr(&file, name.as_str(), value, XattrFlags::empty()) {
                Err(Errno::NOTSUP | Errno::PERM) if name.starts_with("user.") => {}
                set => set?,
            }
        }
        Ok(rustix::fs::futimens(&file, &self.times)?)
    }
}

struct Unpacker {
    folder: Folder,
    folder_times: Vec<(PathBuf, Timestamps)>,
    folder_names_bytes: usize,
    buffer: Vec<u8>,
}

impl Unpacker {
    fn add(&mut self, path: &Path, entry: &mut Entry<impl Read>) -> io::Result<()> {
        let kind = match entry.header().entry_type() {
            EntryType::XGlobalHeader => return Ok(()),
            // One that is not of ustar's format arrives here, and reading its attributes would load all of it.
            EntryType::XHeader => return Err(io::Error::other("it is an extended header of no entry")),
            EntryType::Regular if path.as_os_str().as_bytes().ends_with(b"/") => EntryType::Directory,
            kind => kind,
        };
        let (path, attributes) = (folder::relative(path)?, Attributes::of(entry)?);
        // As under containerd, the root belongs to root.
        let Some((parent, name)) = path.parent().zip(path.file_name()) else { return Ok(()) };
        let parent = self.folder.ensure(parent)?;
        if let Some(hidden) = name.as_bytes().strip_prefix(WHITEOUT) {
            return hide(&parent, hidden);
        }
        let before = folder::kind(&parent, name)?;
        let stays = before == Some(FileType::Directory) && kind == EntryType::Directory;
        if let Some(before) = before.filter(|_| !stays) {
            folder::remove(&parent, name, before)?;
        }
        let link = || entry.link_name()?.ok_or_else(|| io::Error::other("the link has no target"));
        match kind {
            EntryType::Directory => {
                let made = if stays { folder::open_folder(&parent, name) } else { folder::make_folder(&parent, name) }?;
                if before == Some(FileType::CharacterDevice) {
                    make_opaque(&made)?;
                }
                if stays {
                    implied::unmark(&made)?;
                }
                attributes.set(made)?;
                self.folder_names_bytes += path.as_os_str().len() + size_of::<(PathBuf, Timestamps)>();
                if self.folder_names_bytes <= FOLDER_NAMES_BYTES_MAX {
                    self.folder_times.push((path, attributes.times));
                }
                Ok(())
            }
            EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse => {
                let new = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
                let mut file = File::from(rustix::fs::openat(&parent, name, new, Mode::RUSR)?);
                loop {
                    match entry.read(&mut self.buffer)? {
                        0 => return attributes.set(file),
                        size => file.write_all(&self.buffer[..size])?,
                    }
                }
            }
            EntryType::Symlink => {
                rustix::fs::symlinkat(&*link()?, &parent, name)?;
                rustix::fs::chownat(&parent, name, attributes.owner.0, attributes.owner.1, AtFlags::SYMLINK_NOFOLLOW)?;
                Ok(rustix::fs::utimensat(&parent, name, &attributes.times, AtFlags::SYMLINK_NOFOLLOW)?)
            }
            EntryType::Link => {
                let target = folder::relative(&link()?)?;
                let (folder, file) = target.parent().zip(target.file_name()).ok_or(Errno::INVAL)?;
                Ok(rustix::fs::linkat(self.folder.below(folder)?, file, &parent, name, AtFlags::empty())?)
            }
            EntryType::Fifo => {
                rustix::fs::mknodat(&parent, name, FileType::Fifo, Mode::RUSR, 0)?;
                let at_once = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::NOFOLLOW | OFlags::CLOEXEC;
                attributes.set(rustix::fs::openat(&parent, name, at_once, Mode::empty())?)
            }
            // No device is made. Containers get those of their pod.
            EntryType::Char | EntryType::Block => Ok(()),
            other => Err(io::Error::other(format!("its type {:?} is unknown", char::from(other.as_byte())))),
        }
    }
}

/// Hides what lower layers have under a name. What this layer has there stays.
fn hide(parent: &OwnedFd, name: &[u8]) -> io::Result<()> {
    match name {
        OPAQUE => return make_opaque(parent),
        b"" | b"." | b".." => return Err(io::Error::other("the whiteout names no file")),
        // Other marks of AUFS.
        _ if name.starts_with(WHITEOUT) => return Ok(()),
        _ => {}
    }
    let name = OsStr::from_bytes(name);
    match folder::kind(parent, name)? {
        None => Ok(rustix::fs::mknodat(parent, name, FileType::CharacterDevice, Mode::empty(), 0)?),
        Some(FileType::Directory) => make_opaque(&folder::open_folder(parent, name)?),
        Some(_) => Ok(()),
    }
}

fn make_opaque(folder: &OwnedFd) -> io::Result<()> {
    Ok(rustix::fs::fsetxattr(folder, implied::OPAQUE, b"y", XattrFlags::empty())?)
}
