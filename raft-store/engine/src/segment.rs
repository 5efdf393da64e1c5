//! Segment files of a [`Journal`](super::Journal): the format of their records.
//!
//! A record has a checksum, the length of its changes, its segment number, the end of the previous record, and the
//! changes. A reused file still has old records after the new ones; these have another segment number. The first record
//! of a segment has the end of the previous segment, so that missing records are noticed.
//!
//! The first change of a segment has the format version. It is encoded as the deletion of an empty range, which builds
//! without this check ignore. Later formats must keep this first change, and the header and checksum of its record,
//! so that every build can read the version.

use std::{
    fs,
    io::{self, Read},
    path::{Path, PathBuf},
};

use super::Op;

/// Size of a segment file. A larger batch gets a file of its own.
pub const SEGMENT_BYTES: u64 = 4 << 20;

pub const HEADER: usize = 20;

/// The segment format that this build writes, and the newest it can read. Files without a version have format 1.
const FORMAT: u8 = 1;

/// Start of the empty range that encodes the format version; the range ends with the version byte, which sorts lower.
const FORMAT_MARKER: &[u8] = b"segment format";

const PUT: u8 = 1;
const DELETE: u8 = 2;
const DELETE_RANGE: u8 = 3;

/// A complete record.
pub struct Record<'b> {
    /// Where the previous record ended; for the first record, in the previous segment.
    pub previous_end: u32,
    pub changes: &'b [u8],
    pub end: usize,
}

/// A decoded change.
pub enum Change<'b> {
    /// Key, value, and the offset of the value in the changes.
    Put(&'b [u8], &'b [u8], usize),
    Delete(&'b [u8]),
    DeleteRange(&'b [u8], &'b [u8]),
}

/// Encodes changes into an empty buffer. [`seal`] fills in the header.
pub fn write<'o>(ops: impl Iterator<Item = &'o Op>, record: &mut Vec<u8>) {
    record.resize(HEADER, 0);
    for op in ops {
        let (kind, parts) = match op {
            Op::Put(key, value) => (PUT, [Some(key), Some(value)]),
            Op::Delete(key) => (DELETE, [Some(key), None]),
            Op::DeleteRange(from, to) => (DELETE_RANGE, [Some(from), Some(to)]),
        };
        record.push(kind);
        for part in parts.into_iter().flatten() {
            record.extend_from_slice(&(part.len() as u32).to_le_bytes());
            record.extend_from_slice(part);
        }
    }
}

/// Inserts the format version before the changes of a segment's first record.
pub fn insert_format(record: &mut Vec<u8>) {
    record.splice(HEADER..HEADER, encode_format(FORMAT));
}

fn encode_format(format: u8) -> Vec<u8> {
    let mut change = vec![DELETE_RANGE];
    for part in [FORMAT_MARKER, &[format]] {
        change.extend_from_slice(&(part.len() as u32).to_le_bytes());
        change.extend_from_slice(part);
    }
    change
}

/// Refuses a log of a newer format, which would otherwise look corrupt.
///
/// # Errors
/// The format is too new, or a segment cannot be read.
pub fn check_formats(dir: &Path) -> io::Result<()> {
    for (number, path) in files(dir)? {
        let mut begin = Vec::new();
        fs::File::open(&path)?.take((HEADER + encode_format(0).len()) as u64).read_to_end(&mut begin)?;
        let format = format(&begin, number);
        // In a damaged record, the version may be garbage too.
        if format > FORMAT && record(&fs::read(&path)?, number, 0).is_some() {
            let path = path.display();
            return Err(io::Error::new(
                io::ErrorKind::Unsupported,
                format!(
                    "{path} has format {format}, but this build supports format {FORMAT}: start the build that wrote it, or a newer one; nothing was changed"
                ),
            ));
        }
    }
    Ok(())
}

/// The format version of a segment.
fn format(begin: &[u8], number: u64) -> u8 {
    let Some((header, change)) = begin.split_at_checked(HEADER) else { return FORMAT };
    match changes(change).next() {
        Some(Ok(Change::DeleteRange(FORMAT_MARKER, [format]))) if header[8..16] == number.to_le_bytes() => *format,
        _ => FORMAT,
    }
}

/// Fills in the header and so completes the record.
pub fn seal(record: &mut [u8], segment: u64, previous_end: u32) {
    let len = (record.len() - HEADER) as u32;
    record[4..8].copy_from_slice(&len.to_le_bytes());
    record[8..16].copy_from_slice(&segment.to_le_bytes());
    record[16..HEADER].copy_from_slice(&previous_end.to_le_bytes());
    let crc32 = crc32fast::hash(&record[4..]);
    record[..4].copy_from_slice(&crc32.to_le_bytes());
}

/// The record at offset `at`; `None` if it is damaged or belongs to another segment.
pub fn record(bytes: &[u8], segment: u64, at: usize) -> Option<Record<'_>> {
    let header = bytes.get(at..at + HEADER)?;
    // Cheap checks first: damaged files are searched byte by byte.
    if header[8..16] != segment.to_le_bytes() {
        return None;
    }
    let number = |from: usize| u32::from_le_bytes([header[from], header[from + 1], header[from + 2], header[from + 3]]);
    let (previous_end, end) = (number(16), at + HEADER + number(4) as usize);
    if at > 0 && previous_end as usize != at || crc32fast::hash(bytes.get(at + 4..end)?) != number(0) {
        return None;
    }
    Some(Record { previous_end, changes: &bytes[at + HEADER..end], end })
}

/// Decodes the changes of a record.
///
/// # Errors
/// A change of an unknown kind, written by a newer build.
pub fn changes(bytes: &[u8]) -> impl Iterator<Item = io::Result<Change<'_>>> {
    let mut rest = bytes;
    std::iter::from_fn(move || {
        let (kind, after) = rest.split_first()?;
        rest = after;
        let change = match *kind {
            PUT => part(&mut rest).and_then(|key| {
                let at = bytes.len() - rest.len() + 4;
                Some(Change::Put(key, part(&mut rest)?, at))
            }),
            DELETE => part(&mut rest).map(Change::Delete),
            DELETE_RANGE => part(&mut rest).and_then(|from| Some(Change::DeleteRange(from, part(&mut rest)?))),
            _ => None,
        };
        let unknown = || io::Error::new(io::ErrorKind::InvalidData, format!("unknown change type {kind}"));
        if change.is_none() {
            rest = &[];
        }
        Some(change.ok_or_else(unknown))
    })
}

fn part<'b>(rest: &mut &'b [u8]) -> Option<&'b [u8]> {
    let (len, after) = rest.split_first_chunk()?;
    let (part, after) = after.split_at_checked(u32::from_le_bytes(*len) as usize)?;
    *rest = after;
    Some(part)
}

pub fn path(dir: &Path, segment: u64) -> PathBuf {
    dir.join(format!("segment-{segment:010}.log"))
}

/// The segment files in a directory, oldest first.
pub fn files(dir: &Path) -> io::Result<Vec<(u64, PathBuf)>> {
    if !dir.exists() {
        return Ok(Vec::new());
    }
    let mut files = Vec::new();
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        let number = name.strip_prefix("segment-").and_then(|name| name.strip_suffix(".log")?.parse().ok());
        files.extend(number.map(|number| (number, path)));
    }
    files.sort();
    Ok(files)
}
