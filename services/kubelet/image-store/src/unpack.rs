//! Unpacks a layer into a folder, with its whiteouts as overlayfs has them.

use std::{
    ffi::OsStr,
    fs::File,
    io::{self, BufRead, BufReader, Read},
    os::{fd::OwnedFd, unix::ffi::OsStrExt},
    path::{Path, PathBuf},
};

use rustix::{
    fs::{AtFlags, FileType, Mode, OFlags, Timestamps, XattrFlags},
    io::Errno,
};

use crate::{
    attributes,
    digest::{Digest, Hashing},
    folder::{self, Folder},
    implied,
    tar_reader::{Entry, Kind, TarReader},
};

const BUFFER_BYTES: usize = 128 << 10;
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
    let mut archive = TarReader::new(BufReader::with_capacity(BUFFER_BYTES, &mut plain));
    let mut unpacker = Unpacker { folder: Folder::open(target)?, folder_times: Vec::new(), folder_names_bytes: 0 };
    let (mut count, mut file_bytes) = (0, 0_u64);
    while let Some(entry) = archive.next_entry()? {
        count += 1;
        file_bytes = file_bytes.saturating_add(entry.size);
        // Headers enlarge only the archive, and holes only the files.
        let bytes = file_bytes.max(archive.position().saturating_add(entry.size));
        if bytes > limits.bytes || count + unpacker.folder.implied > limits.entries {
            let Limits { bytes, entries } = limits;
            return Err(io::Error::other(format!(
                "the layer exceeds the limit of {bytes} bytes or {entries} files: split it into smaller layers"
            )));
        }
        let named =
            |error: io::Error| io::Error::new(error.kind(), format!("{:.200}: {error}", format!("{:?}", entry.path)));
        unpacker.add(&entry, &mut archive).map_err(named)?;
    }
    let bytes_left = limits.bytes.saturating_sub(archive.position());
    drop(archive);
    for (path, times) in &unpacker.folder_times {
        // A later entry may have replaced it.
        if let Ok(folder) = unpacker.folder.below(path) {
            rustix::fs::futimens(folder, times)?;
        }
    }
    plain.finish(bytes_left)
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

struct Unpacker {
    folder: Folder,
    folder_times: Vec<(PathBuf, Timestamps)>,
    folder_names_bytes: usize,
}

impl Unpacker {
    fn add(&mut self, entry: &Entry, archive: &mut TarReader<impl BufRead>) -> io::Result<()> {
        let path = folder::relative(&entry.path)?;
        // As under containerd, the root belongs to root.
        let Some((parent, name)) = path.parent().zip(path.file_name()) else { return Ok(()) };
        let parent = self.folder.ensure(parent)?;
        if let Some(hidden) = name.as_bytes().strip_prefix(WHITEOUT) {
            return hide(&parent, hidden);
        }
        let before = folder::kind(&parent, name)?;
        let stays = before == Some(FileType::Directory) && entry.kind == Kind::Directory;
        if let Some(before) = before.filter(|_| !stays) {
            folder::remove(&parent, name, before)?;
        }
        match entry.kind {
            Kind::Directory => {
                let made = if stays { folder::open_folder(&parent, name) } else { folder::make_folder(&parent, name) }?;
                if before == Some(FileType::CharacterDevice) {
                    make_opaque(&made)?;
                }
                if stays {
                    implied::unmark(&made)?;
                }
                self.folder_names_bytes += path.as_os_str().len() + size_of::<(PathBuf, Timestamps)>();
                if self.folder_names_bytes <= FOLDER_NAMES_BYTES_MAX {
                    self.folder_times.push((path.clone(), attributes::times(entry)));
                }
            }
            Kind::File => {
                let new = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
                archive.extract(entry, &File::from(rustix::fs::openat(&parent, name, new, Mode::RUSR)?))?;
            }
            Kind::Symlink => rustix::fs::symlinkat(&entry.link_target, &parent, name)?,
            Kind::HardLink => {
                let target = folder::relative(&entry.link_target)?;
                let (folder, file) = target.parent().zip(target.file_name()).ok_or(Errno::INVAL)?;
                rustix::fs::linkat(self.folder.below(folder)?, file, &parent, name, AtFlags::empty())?;
            }
            Kind::Fifo => rustix::fs::mknodat(&parent, name, FileType::Fifo, Mode::RUSR, 0)?,
            Kind::OverlayWhiteout => return hide(&parent, name.as_bytes()),
            // No device is made. Containers get those of their pod.
            Kind::Device => return Ok(()),
            Kind::Unknown(flag) => return Err(io::Error::other(format!("unknown entry type {:?}", char::from(flag)))),
        }
        attributes::apply(entry, &parent, name)
    }
}

/// Hides what lower layers have under a name. What this layer has there stays.
fn hide(parent: &OwnedFd, name: &[u8]) -> io::Result<()> {
    match name {
        OPAQUE => return make_opaque(parent),
        b"" | b"." | b".." => return Err(io::Error::other("the whiteout entry does not name a file")),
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
