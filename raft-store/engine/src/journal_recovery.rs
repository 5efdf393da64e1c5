//! Journal recovery after a power failure or disk error. A synced batch is never dropped silently.
//!
//! A power failure can only damage the last batch, since all others were synced. So a journal is opened if no readable
//! record follows the first unreadable one. Otherwise the corruption is reported, and nothing is changed.

use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
};

use super::{
    Journal,
    data_dir::sync_dir,
    segment::{self, Change, Record},
};

/// Corruption of the log that a power failure cannot explain.
#[derive(Debug, thiserror::Error)]
#[error(
    "the raft log {} is corrupt at byte {offset} and has {after} readable batches after that point, so opening it would lose acknowledged writes. Restore the file from a backup or, if the cluster has other members, remove this member and add it again. In a single-member cluster, you can also run raft-store repair", file.display()
)]
pub struct LogCorruption {
    pub file: PathBuf,
    pub offset: u64,
    pub after: usize,
}

/// What would be lost by truncating a corrupt log.
#[derive(Debug)]
pub struct LostBatches {
    pub damage: LogCorruption,
    /// Keys of the readable rows after the corruption.
    pub keys: Vec<Vec<u8>>,
}

/// Describes what truncating the log would lose; `None` if it is intact except for its last batch.
pub fn inspect_log(dir: &Path) -> io::Result<Option<LostBatches>> {
    let Some(damage) = first_corruption(dir)? else { return Ok(None) };
    let mut keys = Vec::new();
    for (number, file) in segments_from(dir, &damage.file)? {
        let offset = if file == damage.file { damage.offset as usize } else { 0 };
        for record in readable_records(&fs::read(file)?, number, offset) {
            let put = |change| if let Ok(Change::Put(key, ..)) = change { Some(key.to_vec()) } else { None };
            keys.extend(segment::changes(record.changes).filter_map(put));
        }
    }
    Ok(Some(LostBatches { damage, keys }))
}

/// Truncates a log at its first unreadable record and opens it.
pub fn truncate_log(dir: &Path) -> io::Result<Journal> {
    if let Some(damage) = first_corruption(dir)? {
        // Newest first: if this is interrupted, the log still counts as corrupt.
        for (_, file) in segments_from(dir, &damage.file)?.into_iter().skip(1).rev() {
            fs::remove_file(file)?;
        }
        let damaged = File::options().write(true).open(&damage.file)?;
        damaged.set_len(damage.offset)?;
        damaged.sync_all()?;
        sync_dir(dir)?;
    }
    Journal::read(dir)
}

/// A segment file and the later ones.
fn segments_from(dir: &Path, file: &Path) -> io::Result<Vec<(u64, PathBuf)>> {
    Ok(segment::files(dir)?.into_iter().skip_while(|(_, path)| path != file).collect())
}

/// The first corruption that is not limited to the last batch.
///
/// # Errors
/// The log was written by a newer build; an I/O error.
pub fn first_corruption(dir: &Path) -> io::Result<Option<LogCorruption>> {
    segment::check_formats(dir)?;
    let (mut found, mut readable) = (None, 0);
    // The first record of a segment says where the previous segment ended, so start with the newest.
    let mut expected_end: Option<(u64, usize)> = None;
    for (number, file) in segment::files(dir)?.into_iter().rev() {
        let bytes = fs::read(&file)?;
        let (mut end, mut count, mut previous_end) = (0, 0, None);
        while let Some(record) = segment::record(&bytes, number, end) {
            previous_end = previous_end.or(Some((number.saturating_sub(1), record.previous_end as usize)));
            (end, count) = (record.end, count + 1);
        }
        let is_complete = expected_end == Some((number, end));
        let after = if is_complete { 0 } else { readable_records(&bytes, number, end).count() };
        if after > 0 || (expected_end.is_some() && !is_complete) {
            found = Some(LogCorruption { file, offset: end as u64, after: after + readable });
        }
        readable += count + after;
        expected_end = previous_end;
    }
    Ok(found)
}

/// The intact records that begin at or after `offset`.
///
/// A corrupt length hides the start of the next record, so every byte is tried; a false match would need a matching
/// 32-bit checksum. The zeros at the end cannot contain a record, since each one names its segment.
fn readable_records(bytes: &[u8], number: u64, offset: usize) -> impl Iterator<Item = Record<'_>> {
    const ZEROS: [u8; 4096] = [0; 4096];
    let blank = bytes.rchunks(ZEROS.len()).take_while(|chunk| **chunk == ZEROS[..chunk.len()]);
    let (mut at, end) = (offset, bytes.len() - blank.map(<[u8]>::len).sum::<usize>());
    std::iter::from_fn(move || {
        while at < end {
            match segment::record(bytes, number, at) {
                Some(record) => {
                    at = record.end;
                    return Some(record);
                }
                None => at += 1,
            }
        }
        None
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Batch, Durability, Engine, View};

    /// A log of synced batches with one row each, and the end offset of each batch.
    struct Written {
        dir: tempfile::TempDir,
        file: PathBuf,
        bytes: Vec<u8>,
        ends: Vec<usize>,
    }

    fn written(sizes: impl Iterator<Item = usize>) -> Written {
        let dir = tempfile::tempdir().unwrap();
        let journal = Journal::open(dir.path()).unwrap();
        let mut ends = Vec::new();
        for (number, size) in sizes.enumerate() {
            let mut batch = Batch::default();
            batch.put(vec![number as u8], vec![number as u8 + 1; size]);
            journal.write(batch, Durability::Synced).unwrap();
            ends.push(journal.end().1 as usize);
        }
        let (file, _) = journal.end();
        Written { bytes: fs::read(&file).unwrap(), file, dir, ends }
    }

    /// Small batches around a large one.
    fn sizes() -> impl Iterator<Item = usize> {
        (0..10).map(|number| if number == 4 { 50_000 } else { 300 + number * 97 })
    }

    impl Written {
        /// Number of rows after the file was replaced by `bytes`.
        fn rows_with(&self, bytes: &[u8]) -> io::Result<usize> {
            fs::write(&self.file, bytes).unwrap();
            let journal = Journal::open(self.dir.path())
                .inspect_err(|_| assert_eq!(fs::read(&self.file).unwrap(), bytes, "a refused log was changed"))?;
            let mut rows = 0;
            journal
                .scan(&[0], &[0xff], &mut |key, _| {
                    assert_eq!(key, [rows as u8], "a row in the middle is missing");
                    rows += 1;
                    Ok(std::ops::ControlFlow::Continue(()))
                })
                .unwrap();
            Ok(rows)
        }
    }

    #[test]
    fn no_flip_before_the_last_batch_costs_a_row_in_silence() {
        let log = written(sizes());
        let last = log.ends[log.ends.len() - 2];
        // All header bytes and some of the payload.
        let headers = std::iter::once(0).chain(log.ends.clone()).flat_map(|end| end.saturating_sub(4)..end + 48);
        let places: std::collections::BTreeSet<usize> =
            headers.chain((0..last).step_by(997)).filter(|place| *place < last).collect();
        assert!(places.len() > 200);
        for place in places {
            let mut bytes = log.bytes.clone();
            bytes[place] ^= 1 << (place % 8);
            let refused = log.rows_with(&bytes).expect_err("a damaged log was opened").to_string();
            assert!(refused.contains("opening it would lose acknowledged writes"), "byte {place}: {refused}");
        }
    }

    #[test]
    fn whatever_a_power_cut_makes_of_the_last_batch_the_others_are_there() {
        for last in [2_500, 100_000] {
            let log = written((0..6).map(|number| if number == 5 { last } else { 500 }));
            let (start, end, count) = (log.ends[4], log.ends[5], log.ends.len());
            for from in (start..end).step_by((end - start) / 10).chain([start + 1, start + 6, start + 7, start + 19]) {
                let filled = |byte: u8| {
                    let mut bytes = log.bytes.clone();
                    bytes[from..end].fill(byte);
                    bytes
                };
                let torn = log.bytes[..from].to_vec();
                let mut flipped = log.bytes.clone();
                flipped[from] ^= 0x10;
                let cuts = [("torn", torn), ("zeroed", filled(0)), ("garbled", filled(0xa5)), ("flipped", flipped)];
                for (how, bytes) in cuts {
                    let rows = log.rows_with(&bytes).unwrap_or_else(|error| panic!("{how} at byte {from}: {error}"));
                    assert_eq!(rows, count - 1, "{how} at byte {from}");
                }
            }
            assert_eq!(log.rows_with(&log.bytes).unwrap(), count);
        }
    }

    #[test]
    fn a_torn_first_batch_is_not_mistaken_for_a_newer_format() {
        let log = written(std::iter::once(10));
        for from in 0..log.ends[0] {
            let mut bytes = log.bytes.clone();
            bytes[from..log.ends[0]].fill(0xa5);
            assert_eq!(log.rows_with(&bytes).unwrap_or_else(|error| panic!("byte {from}: {error}")), 0);
        }
    }

    #[test]
    fn a_log_of_a_newer_format_is_refused_and_left_as_it_is() {
        let log = written(sizes());
        // The format is the last byte of the first change; anything may follow it.
        let at = segment::HEADER + log.bytes[segment::HEADER..].iter().position(|byte| *byte == b't').unwrap();
        let at = at + log.bytes[at..].iter().position(|byte| *byte == 1).unwrap() + 4;
        let mut newer = log.bytes[..=at].to_vec();
        assert_eq!(newer[at], 1);
        newer[at] = 2;
        newer.extend_from_slice(&[0x5a; 5_000]);
        segment::seal(&mut newer[..at + 100], 1, 0);
        let refused = log.rows_with(&newer).expect_err("a newer log was opened");
        assert_eq!(refused.kind(), io::ErrorKind::Unsupported);
        assert!(refused.to_string().contains("has format 2, but this build supports format 1"), "{refused}");
        assert!(truncate_log(log.dir.path()).is_err() && inspect_log(log.dir.path()).is_err());
        assert_eq!(fs::read(&log.file).unwrap(), newer);
    }

    #[test]
    fn a_segment_that_lost_its_end_or_is_missing_is_damage() {
        let dir = tempfile::tempdir().unwrap();
        let journal = Journal::open(dir.path()).unwrap();
        for number in 0..9_u8 {
            let mut batch = Batch::default();
            batch.put(vec![number], vec![1_u8; 1 << 20]);
            journal.write(batch, Durability::Synced).unwrap();
        }
        drop(journal);
        let files = segment::files(dir.path()).unwrap();
        assert_eq!(files.len(), 3);
        let middle = fs::read(&files[1].1).unwrap();
        fs::write(&files[1].1, &middle[..3 << 20]).unwrap();
        assert_eq!(first_corruption(dir.path()).unwrap().unwrap().file, files[1].1);
        fs::remove_file(&files[1].1).unwrap();
        assert_eq!(first_corruption(dir.path()).unwrap().unwrap().file, files[0].1);
        fs::write(&files[1].1, &middle).unwrap();
        assert!(first_corruption(dir.path()).unwrap().is_none());
        let cut = truncate_log(dir.path()).unwrap();
        assert!(cut.get(&[8]).unwrap().is_some());
    }
}
