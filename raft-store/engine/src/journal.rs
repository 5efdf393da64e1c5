//! The journal: an [`Engine`] for the raft log, whose rows are synced at once, rarely read and soon deleted.
//!
//! Batches are appended to segment files; an index in memory has the location of each row. Segments without live rows
//! are reused: syncing a file that already has its full size takes half the time. The few rows that outlive their
//! segment are rewritten with the next batch.

use std::{
    collections::{BTreeMap, VecDeque},
    fs::{self, File},
    io,
    ops::ControlFlow,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};

use super::{
    Batch, Durability, Engine, Op, Unwritten, View, Visit, WithView,
    data_dir::sync_dir,
    index_key::IndexKey,
    journal_recovery,
    segment::{self, Change, HEADER, SEGMENT_BYTES},
    segment_file::SegmentFile,
};

/// Zeros preallocated after the end of a file, so that later batches do not change its size.
const PREALLOCATED_BYTES: u64 = 512 << 10;
static ZEROS: [u8; 32 << 10] = [0; 32 << 10];

/// The live rows of an old segment are moved once they have at most this size.
const MOVED_BYTES_MAX: u64 = 64 << 10;

/// Empty segments kept for reuse: as many as one purge frees.
const FREE_SEGMENTS_MAX: usize = 4;

/// Read-ahead size.
const READ_BYTES: usize = 64 << 10;

/// Rows looked up at once, so that a scan does not block writers.
const SCAN_ROWS: usize = 1_024;

/// Buffer size kept between batches.
const RECORD_BYTES_KEPT: usize = 128 << 10;

/// An open journal directory.
#[derive(Debug)]
pub struct Journal {
    dir: PathBuf,
    index: RwLock<Index>,
    /// Held during syncs: only writers may wait for it.
    end: Mutex<WritePosition>,
    /// The number of free segments in `end`.
    free_segments: AtomicUsize,
}

/// The location of each row.
#[derive(Clone, Debug, Default)]
struct Index {
    rows: BTreeMap<IndexKey, Row>,
    segments: BTreeMap<u64, Segment>,
}

#[derive(Clone, Copy, Debug)]
struct Row {
    segment: u64,
    at: u32,
    len: u32,
    crc32: u32,
}

/// A segment file with the number and size of its live rows.
#[derive(Clone, Debug)]
struct Segment {
    file: Arc<SegmentFile>,
    rows: usize,
    bytes: u64,
}

/// Where the next batch is written.
#[derive(Debug)]
struct WritePosition {
    segment: u64,
    file: Arc<File>,
    at: u64,
    /// Where the previous record ends; in the previous segment if this one is empty.
    previous_end: u32,
    /// Allocated size of the file.
    filled: u64,
    is_synced: bool,
    /// Segments without live rows, oldest first. Their numbers are lower than all others, so that there is no gap in
    /// the numbering.
    free_segments: VecDeque<Arc<SegmentFile>>,
    record: Vec<u8>,
}

impl Journal {
    /// Opens the journal, or creates it.
    ///
    /// # Errors
    /// The log is corrupt, other than by a power failure, which damages only the last batch; an I/O error.
    pub fn open(dir: &Path) -> io::Result<Journal> {
        match journal_recovery::first_corruption(dir)? {
            Some(damage) => Err(io::Error::new(io::ErrorKind::InvalidData, damage)),
            None => Journal::read(dir),
        }
    }

    /// Opens the journal with the records before the first unreadable one.
    pub(super) fn read(dir: &Path) -> io::Result<Journal> {
        fs::create_dir_all(dir)?;
        let (mut index, mut newest, mut previous_end) = (Index::default(), None, 0);
        for (number, path) in segment::files(dir)? {
            let (bytes, mut last, mut at) = (fs::read(&path)?, 0, 0);
            index.segments.insert(number, Segment { file: SegmentFile::closed(path), rows: 0, bytes: 0 });
            while let Some(record) = segment::record(&bytes, number, at) {
                index.apply_record(number, at, record.changes)?;
                (last, at, previous_end) = (at, record.end, record.end as u32);
            }
            newest = Some((number, last as u64, bytes[last..at].to_vec()));
        }
        let is_new = newest.is_none();
        let (segment, last, record) = newest.unwrap_or((1, 0, Vec::new()));
        let path = segment::path(dir, segment);
        let file = Arc::new(File::options().read(true).write(true).create(true).truncate(false).open(&path)?);
        let opened = SegmentFile::open(path, &file);
        match index.segments.get_mut(&segment) {
            Some(newest) => newest.file = opened,
            None => drop(index.segments.insert(segment, Segment { file: opened, rows: 0, bytes: 0 })),
        }
        // Truncate a partial batch. The last batch may only be in the page cache, even after a failed sync: write it
        // again, since it will be reported as durable.
        let at = last + record.len() as u64;
        if !is_new {
            file.set_len(at)?;
            file.write_all_at(&record, last)?;
            file.sync_all()?;
        }
        sync_dir(dir)?;
        let end = WritePosition {
            segment,
            file,
            at,
            previous_end,
            filled: at,
            is_synced: true,
            free_segments: VecDeque::new(),
            record: Vec::new(),
        };
        Ok(Journal {
            dir: dir.to_owned(),
            index: RwLock::new(index),
            end: Mutex::new(end),
            free_segments: AtomicUsize::new(0),
        })
    }

    /// The live rows of the oldest segment, if they are few enough to be moved.
    fn rows_to_move(&self, newest: u64) -> io::Result<Vec<Op>> {
        let left: Vec<RowLocation> = {
            let index = self.index.read();
            let Some((oldest, segment)) = index.segments.first_key_value() else { return Ok(Vec::new()) };
            if *oldest == newest || segment.rows == 0 || segment.bytes > MOVED_BYTES_MAX {
                return Ok(Vec::new());
            }
            index
                .rows
                .iter()
                .filter(|(_, row)| row.segment == *oldest)
                .map(|(key, row)| index.found(key, row))
                .collect()
        };
        let mut reader = Reader::default();
        let moved = left.into_iter().map(|(key, row, file)| {
            let value = Bytes::copy_from_slice(reader.read(row, &file)?);
            Ok(Op::Put(Bytes::from(key), value))
        });
        moved.collect()
    }

    /// Frees segments without live rows. The deletions must be durable.
    fn recycle_segments(&self, end: &mut WritePosition) -> io::Result<()> {
        let mut index = self.index.write();
        while let Some(oldest) = index.segments.first_entry()
            && *oldest.key() != end.segment
            && oldest.get().rows == 0
        {
            end.free_segments.push_back(oldest.remove().file);
        }
        drop(index);
        while end.free_segments.len() > FREE_SEGMENTS_MAX
            && let Some(segment) = end.free_segments.pop_front()
        {
            segment.remove()?;
        }
        self.free_segments.store(end.free_segments.len(), Ordering::Relaxed);
        Ok(())
    }

    /// Where the next record goes: the segment's file and the offset in it.
    pub fn end(&self) -> (PathBuf, u64) {
        let end = self.end.lock();
        (segment::path(&self.dir, end.segment), end.at)
    }
}

impl WritePosition {
    /// Starts the next segment, durably.
    fn next_segment(&mut self, dir: &Path) -> io::Result<()> {
        let number = self.segment + 1;
        let path = segment::path(dir, number);
        let mut file = None;
        while file.is_none()
            && let Some(segment) = self.free_segments.pop_front()
        {
            file = segment.reuse(&path)?;
        }
        let file = match file {
            Some(file) => file,
            None => File::options().read(true).write(true).create_new(true).open(&path)?,
        };
        if file.metadata()?.len() > SEGMENT_BYTES {
            file.set_len(SEGMENT_BYTES)?;
        }
        sync_dir(dir)?;
        self.filled = file.metadata()?.len();
        (self.segment, self.file, self.at) = (number, Arc::new(file), 0);
        Ok(())
    }

    /// Writes the prepared record without advancing the position, so that a failed write can be repeated.
    fn write_record(&mut self) -> io::Result<()> {
        segment::seal(&mut self.record, self.segment, self.previous_end);
        let end = self.at + self.record.len() as u64;
        self.file.write_all_at(&self.record, self.at)?;
        if end > self.filled {
            let filled = (end + PREALLOCATED_BYTES).min(SEGMENT_BYTES).max(end);
            for at in (end..filled).step_by(ZEROS.len()) {
                self.file.write_all_at(&ZEROS[..ZEROS.len().min((filled - at) as usize)], at)?;
            }
            self.filled = filled;
        }
        Ok(())
    }

    /// Advances past the written record and returns its offset. A failed sync must not be retried, because the kernel
    /// may have discarded the data.
    fn commit_record(&mut self, durability: Durability) -> io::Result<u64> {
        let (begin, end) = (self.at, self.at + self.record.len() as u64);
        self.is_synced = false;
        if durability == Durability::Synced {
            self.sync()?;
        }
        (self.at, self.previous_end) = (end, end as u32);
        Ok(begin)
    }

    fn sync(&mut self) -> io::Result<()> {
        if !self.is_synced {
            self.file.sync_data()?;
            self.is_synced = true;
        }
        Ok(())
    }
}

/// A row and the file that contains it.
type RowLocation = (Box<[u8]>, Row, Arc<SegmentFile>);

impl Index {
    /// Adds the changes of the record at offset `at` to the index.
    fn apply_record(&mut self, segment: u64, at: usize, changes: &[u8]) -> io::Result<()> {
        for change in segment::changes(changes) {
            match change? {
                Change::Put(key, value, begin) => {
                    let (at, len) = ((at + HEADER + begin) as u32, value.len() as u32);
                    let row = Row { segment, at, len, crc32: crc32fast::hash(value) };
                    if let Some(segment) = self.segments.get_mut(&segment) {
                        segment.rows += 1;
                        segment.bytes += u64::from(len);
                    }
                    let before = self.rows.insert(IndexKey::new(key), row);
                    self.forget(before);
                }
                Change::Delete(key) => {
                    let before = self.rows.remove(&IndexKey::new(key));
                    self.forget(before);
                }
                Change::DeleteRange(from, to) if from < to => {
                    let deleted: Vec<Row> = self
                        .rows
                        .extract_if(IndexKey::new(from)..IndexKey::new(to), |_, _| true)
                        .map(|(_, row)| row)
                        .collect();
                    self.forget(deleted);
                }
                Change::DeleteRange(..) => {}
            }
        }
        Ok(())
    }

    fn forget(&mut self, rows: impl IntoIterator<Item = Row>) {
        for row in rows {
            if let Some(segment) = self.segments.get_mut(&row.segment) {
                segment.rows -= 1;
                segment.bytes -= u64::from(row.len);
            }
        }
    }

    fn found(&self, key: &IndexKey, row: &Row) -> RowLocation {
        (key.to_bytes(), *row, self.segments[&row.segment].file.clone())
    }

    fn get(&self, key: &[u8]) -> Option<RowLocation> {
        self.rows.get_key_value(&IndexKey::new(key)).map(|(key, row)| self.found(key, row))
    }

    /// The first rows of a range.
    fn first(&self, from: &[u8], to: &[u8]) -> Vec<RowLocation> {
        self.rows
            .range(IndexKey::new(from)..IndexKey::new(to))
            .take(SCAN_ROWS)
            .map(|(key, row)| self.found(key, row))
            .collect()
    }
}

/// Reads rows, adjacent ones with one system call.
#[derive(Default)]
struct Reader {
    open: Option<(Arc<SegmentFile>, Arc<File>)>,
    from: u64,
    bytes: Vec<u8>,
}

impl Reader {
    fn read(&mut self, row: Row, segment: &Arc<SegmentFile>) -> io::Result<&[u8]> {
        let (from, len) = (u64::from(row.at), row.len as usize);
        let open = self.open.take().filter(|(known, _)| Arc::ptr_eq(known, segment));
        let is_here =
            open.is_some() && from >= self.from && from + u64::from(row.len) <= self.from + self.bytes.len() as u64;
        let file = match open {
            Some((_, file)) => file,
            None => segment.file()?,
        };
        if !is_here {
            self.bytes.resize(len.max(READ_BYTES), 0);
            let mut read = 0;
            while read < len {
                match file.read_at(&mut self.bytes[read..], from + read as u64)? {
                    0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                    more => read += more,
                }
            }
            self.bytes.truncate(read);
            self.from = from;
        }
        self.open = Some((segment.clone(), file));
        let begin = (from - self.from) as usize;
        let value = &self.bytes[begin..begin + len];
        if crc32fast::hash(value) != row.crc32 {
            let place = format!("checksum mismatch in the row at byte {from} of segment {}", row.segment);
            return Err(io::Error::new(io::ErrorKind::InvalidData, place));
        }
        Ok(value)
    }
}

/// Visits the rows in the portions that `more` returns.
fn walk(from: &[u8], more: impl Fn(&[u8]) -> Vec<RowLocation>, visit: Visit<'_>) -> io::Result<()> {
    let mut next = from.to_vec();
    loop {
        let found = more(&next);
        // A new reader for each portion: read-ahead data may be older than these rows.
        let mut reader = Reader::default();
        let Some((last, ..)) = found.last() else { return Ok(()) };
        next.clear();
        next.extend_from_slice(last);
        // The next possible key.
        next.push(0);
        for (key, row, file) in &found {
            if visit(key, reader.read(*row, file)?)? == ControlFlow::Break(()) {
                return Ok(());
            }
        }
    }
}

fn value((_, row, file): RowLocation) -> io::Result<Bytes> {
    Reader::default().read(row, &file).map(Bytes::copy_from_slice)
}

impl View for Index {
    fn get(&self, key: &[u8]) -> io::Result<Option<Bytes>> {
        Index::get(self, key).map(value).transpose()
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> io::Result<()> {
        if from >= to { Ok(()) } else { walk(from, |from| self.first(from, to), visit) }
    }
}

impl View for Journal {
    fn get(&self, key: &[u8]) -> io::Result<Option<Bytes>> {
        let found = self.index.read().get(key);
        found.map(value).transpose()
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> io::Result<()> {
        if from >= to { Ok(()) } else { walk(from, |from| self.index.read().first(from, to), visit) }
    }
}

impl Engine for Journal {
    fn write(&self, batch: Batch, durability: Durability) -> io::Result<()> {
        let end = &mut *self.end.lock();
        // Of two unsynced batches the disk may write the second one first, which would look like corruption.
        end.sync()?;
        let moved = self.rows_to_move(end.segment)?;
        end.record.clear();
        segment::write(moved.iter().chain(&batch.ops), &mut end.record);
        if end.at > 0 && end.at + end.record.len() as u64 > SEGMENT_BYTES {
            let written = end.segment;
            end.next_segment(&self.dir)?;
            let file = SegmentFile::open(segment::path(&self.dir, end.segment), &end.file);
            let mut index = self.index.write();
            if let Some(written) = index.segments.get(&written) {
                written.file.close();
            }
            index.segments.insert(end.segment, Segment { file, rows: 0, bytes: 0 });
        }
        if end.at == 0 {
            segment::insert_format(&mut end.record);
        }
        end.write_record().map_err(|error| Unwritten::attach(batch, error))?;
        let begin = end.commit_record(durability)?;
        {
            let mut index = self.index.write();
            index.apply_record(end.segment, begin as usize, &end.record[HEADER..])?;
        }
        end.record.clear();
        end.record.shrink_to(RECORD_BYTES_KEPT);
        if end.is_synced { self.recycle_segments(end) } else { Ok(()) }
    }

    fn view(&self, with_view: WithView<'_>) -> io::Result<()> {
        let index = self.index.read().clone();
        with_view(&index)
    }

    fn flush(&self) -> io::Result<()> {
        self.end.lock().sync()
    }

    fn size(&self) -> (u64, u64) {
        let free_segments = self.free_segments.load(Ordering::Relaxed) as u64;
        let index = self.index.read();
        (
            (index.segments.len() as u64 + free_segments) * SEGMENT_BYTES,
            index.segments.values().map(|it| it.bytes).sum(),
        )
    }
}

#[cfg(test)]
mod tests {
    use rand::{RngExt, SeedableRng, rngs::StdRng};

    use super::*;
    use crate::Memory;

    fn rows(view: &dyn View) -> Vec<(Vec<u8>, Vec<u8>)> {
        let mut rows = Vec::new();
        let mut take = |key: &[u8], value: &[u8]| {
            rows.push((key.to_vec(), value.to_vec()));
            Ok(ControlFlow::Continue(()))
        };
        view.scan(&[], &[0xff], &mut take).unwrap();
        rows
    }

    fn key(number: u64) -> Bytes {
        Bytes::copy_from_slice(&number.to_be_bytes())
    }

    /// A load like that of the raft log: append entries, purge old ones now and then, keep a few rows.
    fn like_a_log(rng: &mut StdRng, next: &mut u64) -> Batch {
        let mut batch = Batch::default();
        for _ in 0..rng.random_range(1..20) {
            batch.put(key(*next), vec![*next as u8; rng.random_range(0..40_000)]);
            *next += 1;
        }
        match rng.random_range(0..20) {
            0 => batch.put(vec![0xf0_u8, rng.random_range(0..3)], next.to_be_bytes().to_vec()),
            1 => batch.delete(key(rng.random_range(0..*next))),
            2 | 4 | 5 => batch.delete_range(key(0), key(*next - (*next).min(100))),
            3 => {
                *next -= (*next).min(5);
                batch.delete_range(key(*next), key(u64::MAX));
            }
            _ => {}
        }
        batch
    }

    #[test]
    fn rows_that_are_written_during_a_scan_are_read_as_they_are() {
        let dir = tempfile::tempdir().unwrap();
        let journal = Journal::open(dir.path()).unwrap();
        let write = |number: u64| {
            let mut batch = Batch::default();
            batch.put(key(number), vec![number as u8 + 1; 100]);
            journal.write(batch, Durability::Buffered).unwrap();
        };
        write(0);
        let mut seen = 0;
        let mut take = |row: &[u8], value: &[u8]| {
            assert_eq!((row, value), (&*key(seen), &[seen as u8 + 1; 100][..]));
            seen += 1;
            if seen < 50 {
                write(seen);
            }
            Ok(ControlFlow::Continue(()))
        };
        View::scan(&journal, &[], &[0xff], &mut take).unwrap();
        assert_eq!(seen, 50);
    }

    #[test]
    fn it_holds_what_was_written_over_segments_and_restarts_in_files_it_writes_over() {
        let (dir, memory, mut rng) =
            (tempfile::tempdir().unwrap(), Memory::new(), StdRng::seed_from_u64(test_seeds::seed(7)));
        let (mut journal, mut next) = (Journal::open(dir.path()).unwrap(), 0);
        for turn in 0..600 {
            let batch = like_a_log(&mut rng, &mut next);
            let durability = if turn % 7 == 0 { Durability::Buffered } else { Durability::Synced };
            memory.write(batch.clone(), durability).unwrap();
            journal.write(batch, durability).unwrap();
            if turn % 50 == 0 {
                assert_eq!(rows(&journal), rows(&memory), "turn {turn}");
                drop(journal);
                journal = Journal::open(dir.path()).unwrap();
            }
            assert_eq!(journal.get(&key(next.max(1) - 1)).unwrap(), memory.get(&key(next.max(1) - 1)).unwrap());
        }
        assert_eq!(rows(&journal), rows(&memory));
        let (written, kept) = (journal.end.lock().segment, segment::files(dir.path()).unwrap().len() as u64);
        assert!(written > 20 && kept < written / 2, "{kept} of {written} segments are there still");
    }

    #[test]
    fn a_reader_sees_its_rows_while_their_segment_is_set_free() {
        let dir = tempfile::tempdir().unwrap();
        let journal = Journal::open(dir.path()).unwrap();
        let write = |number: u64, drop_before: u64| {
            let mut batch = Batch::default();
            batch.put(key(number), vec![number as u8; 1 << 20]);
            batch.delete_range(key(0), key(drop_before));
            journal.write(batch, Durability::Synced).unwrap();
        };
        (0..3).for_each(|number| write(number, 0));
        let mut look = |view: &dyn View| {
            (3..40).for_each(|number| write(number, number));
            assert_eq!(rows(view).len(), 3);
            Ok(())
        };
        journal.view(&mut look).unwrap();
        assert_eq!(rows(&journal).len(), 1);
    }

    #[test]
    fn its_size_is_known_during_a_sync() {
        let dir = tempfile::tempdir().unwrap();
        let journal = Journal::open(dir.path()).unwrap();
        let _syncing = journal.end.lock();
        assert_eq!(journal.size(), (SEGMENT_BYTES, 0));
    }

    #[test]
    fn a_row_that_changed_on_disk_is_not_given_out() {
        let dir = tempfile::tempdir().unwrap();
        let journal = Journal::open(dir.path()).unwrap();
        let mut batch = Batch::default();
        batch.put(key(1), vec![7_u8; 1000]);
        journal.write(batch, Durability::Synced).unwrap();
        let (file, end) = journal.end();
        File::options().write(true).open(file).unwrap().write_all_at(&[8], end - 500).unwrap();
        assert_eq!(journal.get(&key(1)).unwrap_err().kind(), io::ErrorKind::InvalidData);
    }
}
