//! Reads etcd's write-ahead log.
//!
//! A file is named `<sequence>-<first index>.wal`, in hexadecimal. Each record has 8 bytes with its length and, in the
//! last of them, its padding. Their CRC-32C runs on from file to file.

use std::{fs, io, path::Path};

use anyhow::{Context, ensure};
use bytes::{Buf, Bytes};
use prost::Message;

use super::{damaged, decode};

const METADATA: i64 = 1;
const ENTRY: i64 = 2;
const HARD_STATE: i64 = 3;
const CRC: i64 = 4;
const SNAPSHOT: i64 = 5;
/// A disk writes this much whole or not at all.
const SECTOR_BYTES: usize = 512;

#[derive(Message)]
struct Record {
    #[prost(int64, tag = "1")]
    kind: i64,
    #[prost(uint32, tag = "2")]
    crc: u32,
    #[prost(bytes = "bytes", tag = "3")]
    data: Bytes,
}

#[derive(PartialEq, Message)]
pub struct Entry {
    /// Not 0 for a change of the members.
    #[prost(int32, tag = "1")]
    pub kind: i32,
    #[prost(uint64, tag = "2")]
    pub term: u64,
    #[prost(uint64, tag = "3")]
    pub index: u64,
    #[prost(bytes = "vec", tag = "4")]
    pub data: Vec<u8>,
}

#[derive(Message)]
struct HardState {
    #[prost(uint64, tag = "3")]
    commit: u64,
}

#[derive(Message)]
struct Snapshot {
    #[prost(uint64, tag = "1")]
    index: u64,
    #[prost(uint64, tag = "2")]
    term: u64,
}

/// The entries after number `applied`, also those that are not known to be committed: any of them may be a write that
/// was acknowledged.
///
/// # Errors
/// The log is damaged, or lacks entries.
pub fn entries_after(dir: &Path, applied: u64) -> anyhow::Result<Vec<Entry>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(dir).context(
        "cannot list the WAL directory; if etcd ran with --wal-dir, link that directory into the data directory",
    )? {
        let name = entry?.file_name().to_string_lossy().into_owned();
        let index = name.strip_suffix(".wal").and_then(|name| u64::from_str_radix(name.split_once('-')?.1, 16).ok());
        files.extend(index.map(|index| (name, index)));
    }
    files.sort();
    ensure!(!files.is_empty(), "the WAL directory is empty: copy the whole data directory");
    let needed = &files[files.iter().rposition(|(_, first)| *first <= applied).unwrap_or(0)..];
    let mut log = Log { applied, ..Log::default() };
    for (number, (name, _)) in needed.iter().enumerate() {
        let read = fs::read(dir.join(name)).and_then(|file| log.read(&file.into(), number + 1 == needed.len()));
        read.with_context(|| name.clone())?;
    }
    log.check_reaches(log.committed)?;
    Ok(log.entries)
}

#[derive(Default)]
struct Log {
    applied: u64,
    /// Those after `applied`.
    entries: Vec<Entry>,
    committed: u64,
    crc: Option<u32>,
}

impl Log {
    fn read(&mut self, file: &Bytes, is_last: bool) -> io::Result<()> {
        let mut at = 0;
        // The rest of the last file is zeros.
        while let Ok(field @ 1..) = file.get(at..).unwrap_or_default().try_get_u64_le() {
            let padding = if field >> 63 == 1 { (field >> 56 & 7) as usize } else { 0 };
            let (start, end) = (at + 8, at + 8 + (field << 8 >> 8) as usize);
            let record = (end <= file.len()).then(|| Record::decode(file.slice(start..end)).ok()).flatten();
            let Some(record) = record.filter(|record| self.continues_with(record)) else {
                if is_last && is_torn(file, start, end + padding) {
                    tracing::warn!(offset = at, "skipping an incomplete record at the end of etcd's WAL");
                    return Ok(());
                }
                return Err(damaged(format_args!("CRC mismatch in the record at byte {at}")));
            };
            self.add(record)?;
            at = end + padding;
        }
        Ok(())
    }

    fn continues_with(&mut self, record: &Record) -> bool {
        let expected = match record.kind {
            CRC => self.crc.unwrap_or(record.crc),
            _ => crc32c::crc32c_append(self.crc.unwrap_or(0), &record.data),
        };
        self.crc = Some(expected);
        record.crc == expected
    }

    fn add(&mut self, Record { kind, data, .. }: Record) -> io::Result<()> {
        match kind {
            ENTRY => {
                let entry: Entry = decode("an entry", data)?;
                self.check_reaches(entry.index.saturating_sub(1))?;
                // A new leader replaces entries by writing their index again.
                self.entries.truncate(entry.index.saturating_sub(self.applied + 1) as usize);
                self.entries.extend((entry.index > self.applied).then_some(entry));
            }
            HARD_STATE => self.committed = decode::<HardState>("a state", data)?.commit,
            SNAPSHOT => {
                let Snapshot { index, term } = decode("a snapshot", data)?;
                // A leader's snapshot replaces what contradicts it.
                let replaced = self.entries.iter().position(|entry| entry.index > index && entry.term < term);
                self.entries.truncate(replaced.unwrap_or(usize::MAX));
            }
            METADATA | CRC => {}
            unknown => {
                return Err(io::Error::other(format!(
                    "unknown record type {unknown}: the WAL was written by a newer etcd version"
                )));
            }
        }
        Ok(())
    }

    fn check_reaches(&self, index: u64) -> io::Result<()> {
        let last = self.applied + self.entries.len() as u64;
        if index <= last {
            return Ok(());
        }
        Err(io::Error::other(format!(
            "entry {} is neither in the database nor in the log: start and stop this etcd member once, or use another member's data",
            last + 1
        )))
    }
}

/// Whether the bytes of a record are what a power failure leaves: the file ends in them, or a sector of them is empty.
fn is_torn(file: &[u8], start: usize, end: usize) -> bool {
    let Some(record) = file.get(start..end) else { return end - start < 64 << 20 };
    let (first, rest) = record.split_at(record.len().min(SECTOR_BYTES - start % SECTOR_BYTES));
    [first].into_iter().chain(rest.chunks(SECTOR_BYTES)).any(|sector| sector.iter().all(|byte| *byte == 0))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(term: u64, index: u64) -> (i64, Vec<u8>) {
        (ENTRY, Entry { kind: 0, term, index, data: vec![b'x'; 1_200] }.encode_to_vec())
    }

    fn file(records: &[(i64, Vec<u8>)]) -> Vec<u8> {
        let (mut file, mut crc) = (Vec::new(), 0);
        for (kind, data) in records {
            crc = crc32c::crc32c_append(crc, data);
            let record = Record { kind: *kind, crc, data: data.clone().into() }.encode_to_vec();
            let padding = record.len().next_multiple_of(8) - record.len();
            let mark = if padding > 0 { (0x80 | padding as u64) << 56 } else { 0 };
            file.extend([&(record.len() as u64 | mark).to_le_bytes()[..], &record, &[0; 8][..padding]].concat());
        }
        file
    }

    /// The terms and indices after entry 1.
    fn read(file: &[u8], is_last: bool) -> Result<Vec<(u64, u64)>, String> {
        let mut log = Log { applied: 1, ..Log::default() };
        let read = log.read(&Bytes::copy_from_slice(file), is_last).and_then(|()| log.check_reaches(log.committed));
        read.map(|()| log.entries.iter().map(|entry| (entry.term, entry.index)).collect())
            .map_err(|error| error.to_string())
    }

    #[test]
    fn entries_that_a_later_leader_replaced_are_left_out() {
        let mut records = vec![entry(1, 1), entry(1, 2), entry(1, 3), entry(1, 4), entry(2, 3)];
        assert_eq!(read(&file(&records), true).unwrap(), [(1, 2), (2, 3)]);
        let with = |last| read(&file(&[&records[..], &[last]].concat()), true).unwrap();
        assert_eq!(with((SNAPSHOT, Snapshot { index: 1, term: 3 }.encode_to_vec())), []);
        records.push(entry(3, 1));
        assert_eq!(read(&file(&records), true).unwrap(), []);
    }

    #[test]
    fn a_missing_entry_is_an_error() {
        for last in [entry(1, 4), (HARD_STATE, HardState { commit: 3 }.encode_to_vec())] {
            assert!(read(&file(&[entry(1, 2), last]), true).unwrap_err().starts_with("entry 3 is neither"));
        }
    }

    #[test]
    fn only_the_end_of_the_last_file_may_be_torn() {
        let whole = file(&[entry(1, 2), entry(1, 3)]);
        let (mut torn, mut flipped) = (whole.clone(), whole.clone());
        torn[2_048..].fill(0);
        flipped[2_048] ^= 1;
        assert_eq!((read(&torn, true), read(&whole[..2_000], true)), (Ok(vec![(1, 2)]), Ok(vec![(1, 2)])));
        assert!(read(&torn, false).is_err() && read(&flipped, true).unwrap_err().contains("CRC mismatch"));
    }

    #[test]
    fn no_log_panics() {
        let sample = file(&[entry(1, 2), (HARD_STATE, HardState { commit: 2 }.encode_to_vec())]);
        fuzzing::fuzz(&[sample], &[], |file| read(file, true).is_ok());
    }
}
