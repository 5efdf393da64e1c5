//! Reads the tar archives that Go's `archive/tar` reads, in bounded memory. See docs/design/0058.

mod header;
mod sparse;

use std::{
    ffi::OsStr,
    fs::File,
    io::{self, BufRead, Read},
    ops::Range,
    os::unix::{ffi::OsStrExt, fs::FileExt},
    path::PathBuf,
};

use header::{BLOCK_BYTES, Header, Records, decimal, invalid, text};
use rustix::fs::Timespec;

/// Limits all headers of one entry, which are read into memory.
const HEADER_BYTES_MAX: u64 = 1 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    File,
    Directory,
    Symlink,
    HardLink,
    Fifo,
    /// The character device 0:0.
    OverlayWhiteout,
    Device,
    Unknown(u8),
}

pub struct Entry {
    pub kind: Kind,
    /// As written in the archive: it may lead anywhere.
    pub path: PathBuf,
    pub link_target: PathBuf,
    pub mode: u32,
    pub uid: i64,
    pub gid: i64,
    pub mtime: Timespec,
    /// Includes the holes of a sparse file.
    pub size: u64,
    extents: Vec<Range<u64>>,
    records: Records,
}

impl Entry {
    pub fn xattrs(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        self.records.with_prefix("SCHILY.xattr.")
    }
}

/// What earlier headers say about the next entry.
#[derive(Default)]
struct Extensions {
    records: Records,
    long_path: Option<Vec<u8>>,
    long_target: Option<Vec<u8>>,
}

pub struct TarReader<R> {
    input: R,
    position: u64,
    /// Where the current entry's content ends, and the next entry's headers begin.
    content_end: u64,
}

fn truncated() -> io::Error {
    io::Error::new(io::ErrorKind::UnexpectedEof, "the tar archive is truncated")
}

impl<R: BufRead> TarReader<R> {
    pub fn new(input: R) -> Self {
        Self { input, position: 0, content_end: 0 }
    }

    /// The number of bytes read. After [`Self::next_entry`], this is the offset of the entry's content.
    pub fn position(&self) -> u64 {
        self.position
    }

    /// Skips the rest of the current entry, and reads the headers of the next one.
    pub fn next_entry(&mut self) -> io::Result<Option<Entry>> {
        self.consume(self.content_end.saturating_sub(self.position), |_| Ok(()))?;
        let mut extensions = Extensions::default();
        while let Some(header) = self.header()? {
            if !matches!(header.type_flag(), b'x' | b'g' | b'L' | b'K') {
                return self.entry(&header, extensions).map(Some);
            }
            let content = self.header_bytes(header.size()?)?;
            let name = || Some(text(&content).to_vec()).filter(|name| !name.is_empty());
            match header.type_flag() {
                _ if content.len() as u64 != header.size()? => return Err(truncated()),
                b'x' => extensions.records = Records::parse(&content)?,
                b'L' => extensions.long_path = name(),
                b'K' => extensions.long_target = name(),
                // Go does not apply global records.
                _ => extensions = Extensions::default(),
            }
        }
        Ok(None)
    }

    /// Writes the content of the current entry to an empty file.
    pub fn extract(&mut self, entry: &Entry, file: &File) -> io::Result<()> {
        let mut written = 0;
        for extent in entry.extents.iter().filter(|extent| !extent.is_empty()) {
            written = extent.start;
            self.consume(extent.end - extent.start, |chunk| {
                file.write_all_at(chunk, written)?;
                written += chunk.len() as u64;
                Ok(())
            })?;
        }
        if written < entry.size { file.set_len(entry.size) } else { Ok(()) }
    }

    /// Returns None at the end. The last padding and the two closing blocks are optional.
    fn header(&mut self) -> io::Result<Option<Header>> {
        self.header_bytes(self.position.wrapping_neg() % BLOCK_BYTES as u64)?;
        let is_zero = |bytes: &[u8]| bytes.iter().all(|byte| *byte == 0);
        let block = self.header_bytes(BLOCK_BYTES as u64)?;
        if is_zero(&block) {
            return if is_zero(&self.header_bytes(BLOCK_BYTES as u64)?) {
                Ok(None)
            } else {
                Err(invalid("end marker"))
            };
        }
        let header = Header(block.try_into().map_err(|_| truncated())?);
        header.verify().map(|()| Some(header))
    }

    fn entry(&mut self, header: &Header, extensions: Extensions) -> io::Result<Entry> {
        let Extensions { records, long_path, long_target } = extensions;
        let short_path = header.path();
        let path =
            records.get("GNU.sparse.name").or(long_path.as_deref()).or(records.get("path")).unwrap_or(&short_path);
        let target = long_target.as_deref().or(records.get("linkpath")).unwrap_or(header.link_target());
        let kind = match header.type_flag() {
            0 | b'0' if path.ends_with(b"/") => Kind::Directory,
            0 | b'0' | b'7' | b'S' => Kind::File,
            b'1' => Kind::HardLink,
            b'2' => Kind::Symlink,
            b'3' if header.is_device_zero() => Kind::OverlayWhiteout,
            b'3' | b'4' => Kind::Device,
            b'5' => Kind::Directory,
            b'6' => Kind::Fifo,
            other => Kind::Unknown(other),
        };
        // Other types have no content, whatever their size field says.
        let has_content = matches!(kind, Kind::File | Kind::Unknown(_)) || header.type_flag() == b'0';
        let stored = if has_content { records.get("size").map_or_else(|| header.size(), decimal)? } else { 0 };
        let mut next_block = || self.header_bytes(BLOCK_BYTES as u64)?.try_into().map_err(|_| truncated());
        let (size, extents, unread) = match sparse::Map::read(header, &records, &mut next_block)? {
            Some(map) => (map.size, map.extents(stored)?, stored - map.content_bytes),
            None => (stored, std::iter::once(0..stored).collect(), stored),
        };
        self.content_end = self.position.saturating_add(unread);
        Ok(Entry {
            kind,
            path: OsStr::from_bytes(path).into(),
            link_target: OsStr::from_bytes(target).into(),
            mode: header.mode()?,
            uid: records.get("uid").map_or_else(|| header.uid(), decimal)?,
            gid: records.get("gid").map_or_else(|| header.gid(), decimal)?,
            mtime: records.mtime()?.unwrap_or(header.mtime()),
            size,
            extents,
            records,
        })
    }

    /// Returns fewer bytes only at the end of the input.
    fn header_bytes(&mut self, count: u64) -> io::Result<Vec<u8>> {
        if (self.position - self.content_end).saturating_add(count) > HEADER_BYTES_MAX {
            return Err(io::Error::other("an entry's headers exceed 1 MiB"));
        }
        let mut bytes = Vec::with_capacity(BLOCK_BYTES);
        self.position += self.input.by_ref().take(count).read_to_end(&mut bytes)? as u64;
        Ok(bytes)
    }

    fn consume(&mut self, mut count: u64, mut each: impl FnMut(&[u8]) -> io::Result<()>) -> io::Result<()> {
        while count > 0 {
            let buffer = self.input.fill_buf()?;
            let size = buffer.len().min(usize::try_from(count).unwrap_or(usize::MAX));
            if size == 0 {
                return Err(truncated());
            }
            each(&buffer[..size])?;
            self.input.consume(size);
            self.position += size as u64;
            count -= size as u64;
        }
        Ok(())
    }
}
