//! An [`Engine`] on RocksDB: one column family, no write-ahead log. Only flushed data is durable.

use std::{fmt, io, ops::ControlFlow, path::Path, sync::Arc};

use bytes::Bytes;
use parking_lot::Mutex;
use rocksdb::{
    BlockBasedIndexType, BlockBasedOptions, Cache, CompactOptions, DB, DBCompressionType, ErrorKind, Options,
    ReadOptions, WriteBatch, WriteOptions,
};

use super::{Batch, Durability, Engine, Op, TempDir, View, Visit, WithView, disk_space, row_cache::RowCache};

/// Files are not compacted to gain less than this: RocksDB drops deleted rows by itself over time.
const RECLAIM_BYTES_MIN: u64 = 16 << 20;

/// Disk space that a manual compaction leaves free.
const RECLAIM_RESERVED_BYTES: u64 = 128 << 20;

/// The newest SST format that RocksDB 7.8 reads; 9.0 defaults to a newer one. Builds with different RocksDB versions exchange SST
/// files in snapshots, and open each other's data directories after a rollback.
const TABLE_FORMAT_VERSION: i32 = 5;

/// Memory and compression settings.
#[derive(Clone, Debug)]
pub struct Tuning {
    pub write_buffer_bytes: usize,
    pub block_cache_bytes: usize,
    pub compression: bool,
}

impl Tuning {
    /// Settings for the state. The raft log serves as its write-ahead log.
    pub fn state() -> Tuning {
        Tuning { write_buffer_bytes: 8 << 20, block_cache_bytes: 16 << 20, compression: true }
    }
}

/// An open RocksDB database.
pub struct Rocks {
    db: Arc<DB>,
    row_cache: RowCache,
    /// Removed after the last reader is gone; declared after `db`, so that it is dropped later.
    temp_dir: Mutex<Option<TempDir>>,
}

impl fmt::Debug for Rocks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Rocks").field("path", &self.db.path()).finish()
    }
}

impl Rocks {
    pub fn open(path: &Path, tuning: &Tuning) -> Result<Rocks, rocksdb::Error> {
        let db = DB::open(&options(tuning), path)?;
        Ok(Rocks { db: Arc::new(db), row_cache: RowCache::new(), temp_dir: Mutex::default() })
    }

    /// Removes the database once it has no readers.
    pub fn remove_when_unused(&self) {
        *self.temp_dir.lock() = Some(TempDir { path: self.db.path().to_owned() });
    }

    pub fn is_at(&self, dir: &Path) -> bool {
        self.db.path() == dir
    }

    /// Waits for running flushes and compactions and starts no new ones.
    pub fn close(&self) {
        self.db.cancel_all_background_work(true);
    }

    /// Leaves the files as they are until the process ends, since closing would flush memory tables.
    pub fn abandon(&self) {
        std::mem::forget(self.db.clone());
    }

    /// Reads one row of a database that nobody has open for writing.
    pub fn read_row(path: &Path, key: &[u8]) -> io::Result<Option<Bytes>> {
        let db = DB::open_for_read_only(&read_only_options(), path, false).map_err(failed("open a checkpoint"))?;
        Ok(db.get(key).map_err(failed("read a row of a checkpoint"))?.map(Bytes::from))
    }

    /// Whether a database that nobody has open for writing has any row.
    ///
    /// # Errors
    /// The database is incomplete: files are missing or truncated.
    pub fn has_rows(path: &Path) -> io::Result<bool> {
        let db = DB::open_for_read_only(&read_only_options(), path, false).map_err(failed("open a state"))?;
        let mut rows = db.raw_iterator();
        rows.seek_to_first();
        rows.status().map_err(failed("read a state"))?;
        Ok(rows.valid())
    }

    /// Makes a checkpoint (hard links of the flushed files) in a new directory.
    pub fn checkpoint(&self, dir: &Path) -> io::Result<()> {
        let checkpoint = rocksdb::checkpoint::Checkpoint::new(&self.db).map_err(failed("prepare a checkpoint"))?;
        checkpoint.create_checkpoint(dir).map_err(failed("write a checkpoint"))
    }
}

/// For reading a few rows: files are opened on demand.
fn read_only_options() -> Options {
    let mut options = Options::default();
    options.set_max_open_files(16);
    options
}

fn options(tuning: &Tuning) -> Options {
    let mut options = Options::default();
    options.create_if_missing(true);
    options.set_paranoid_checks(true);
    options.set_write_buffer_size(tuning.write_buffer_bytes);
    options.set_max_write_buffer_number(2);
    // Most gets that miss the row cache are for new or old keys, which are not in the memtable.
    options.set_memtable_whole_key_filtering(true);
    options.set_memtable_prefix_bloom_ratio(0.01);
    options.set_max_open_files(256);
    options.set_max_background_jobs(2);
    options.set_keep_log_file_num(2);
    options.set_max_log_file_size(1 << 20);
    options.set_stats_dump_period_sec(0);
    options.set_stats_persist_period_sec(0);
    options.set_max_manifest_file_size(4 << 20);
    options.set_table_cache_num_shard_bits(2);
    options.set_level_compaction_dynamic_level_bytes(true);
    // Each compaction of level 0 rewrites most of the next level. So that is about as large as level 0, and not 256 MiB.
    options.set_level_zero_file_num_compaction_trigger(8);
    options.set_max_bytes_for_level_base(4 * tuning.write_buffer_bytes as u64);
    options.set_target_file_size_base(tuning.write_buffer_bytes as u64);
    options.set_target_file_size_multiplier(2);
    options.set_bytes_per_sync(1 << 20);
    options.set_compression_type(if tuning.compression { DBCompressionType::Lz4 } else { DBCompressionType::None });
    let mut table = BlockBasedOptions::default();
    table.set_format_version(TABLE_FORMAT_VERSION);
    if let Ok(cache) = Cache::new_lru_cache(tuning.block_cache_bytes) {
        table.set_block_cache(&cache);
    }
    table.set_bloom_filter(10.0, false);
    // Lists read many adjacent rows, and finding the next block costs as much as reading a dozen rows.
    table.set_block_size(16 << 10);
    // Partitioned, since the index or filter of a whole file would not fit into the small sharded cache.
    table.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
    table.set_partition_filters(true);
    table.set_metadata_block_size(8 << 10);
    table.set_cache_index_and_filter_blocks(true);
    table.set_pin_l0_filter_and_index_blocks_in_cache(true);
    options.set_block_based_table_factory(&table);
    options
}

/// Corruption is reported as `InvalidData`, unlike other I/O errors: the rows can be restored from another member.
fn failed(doing: &'static str) -> impl Fn(rocksdb::Error) -> io::Error {
    move |error| io::Error::new(kind_of(&error), format!("cannot {doing}: {error}"))
}

pub(super) fn kind_of(error: &rocksdb::Error) -> io::ErrorKind {
    match error.kind() {
        ErrorKind::Corruption => io::ErrorKind::InvalidData,
        _ => io::ErrorKind::Other,
    }
}

fn bounded(to: &[u8]) -> ReadOptions {
    let mut options = ReadOptions::default();
    options.set_iterate_upper_bound(to);
    options
}

fn walk<D: rocksdb::DBAccess>(
    mut rows: rocksdb::DBRawIteratorWithThreadMode<'_, D>,
    from: &[u8],
    visit: Visit<'_>,
) -> io::Result<()> {
    rows.seek(from);
    while let Some((key, value)) = rows.item() {
        if visit(key, value)? == ControlFlow::Break(()) {
            return Ok(());
        }
        rows.next();
    }
    rows.status().map_err(failed("read rows"))
}

impl View for Rocks {
    fn get(&self, key: &[u8]) -> io::Result<Option<Bytes>> {
        self.row_cache.get(key, || Ok(self.db.get(key).map_err(failed("read a row"))?.map(Bytes::from)))
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> io::Result<()> {
        if from >= to {
            return Ok(());
        }
        walk(self.db.raw_iterator_opt(bounded(to)), from, visit)
    }
}

struct SnapshotView<'a>(rocksdb::Snapshot<'a>);

impl View for SnapshotView<'_> {
    fn get(&self, key: &[u8]) -> io::Result<Option<Bytes>> {
        Ok(self.0.get(key).map_err(failed("read a row"))?.map(Bytes::from))
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> io::Result<()> {
        if from >= to {
            return Ok(());
        }
        walk(self.0.raw_iterator_opt(bounded(to)), from, visit)
    }
}

fn rows_of(batch: &Batch) -> WriteBatch {
    let mut rows = WriteBatch::default();
    for op in &batch.ops {
        match op {
            Op::Put(key, value) => rows.put(key, value),
            Op::Delete(key) => rows.delete(key),
            Op::DeleteRange(from, to) => rows.delete_range(from, to),
        }
    }
    rows
}

fn without_wal() -> WriteOptions {
    let mut options = WriteOptions::default();
    options.disable_wal(true);
    options
}

impl Engine for Rocks {
    fn write(&self, batch: Batch, durability: Durability) -> io::Result<()> {
        let write = || self.db.write_opt(rows_of(&batch), &without_wal()).map(|()| true).map_err(failed("write rows"));
        self.row_cache.write(&batch, write)?;
        if durability == Durability::Synced { self.flush() } else { Ok(()) }
    }

    fn try_write(&self, batch: &Batch) -> io::Result<bool> {
        let mut options = without_wal();
        options.set_no_slowdown(true);
        let write = || match self.db.write_opt(rows_of(batch), &options) {
            Ok(()) => Ok(true),
            Err(error) if error.kind() == ErrorKind::Incomplete => Ok(false),
            Err(error) => Err(failed("write rows")(error)),
        };
        self.row_cache.write(batch, write)
    }

    fn view(&self, with_view: WithView<'_>) -> io::Result<()> {
        with_view(&SnapshotView(self.db.snapshot()))
    }

    fn flush(&self) -> io::Result<()> {
        self.db.flush().map_err(failed("flush rows"))
    }

    fn size(&self) -> (u64, u64) {
        let of = |name: &str| self.db.property_int_value(name).ok().flatten().unwrap_or_default();
        let memory = of("rocksdb.cur-size-all-mem-tables");
        (of("rocksdb.total-sst-files-size") + memory, of("rocksdb.estimate-live-data-size") + memory)
    }

    fn reclaim(&self, stored: u64) -> io::Result<()> {
        let files = self.db.property_int_value("rocksdb.total-sst-files-size").ok().flatten().unwrap_or_default();
        if files < 2 * stored + RECLAIM_BYTES_MIN {
            return Ok(());
        }
        // Compaction writes the live data again before it removes the old files.
        let (left, needed) = (disk_space::available(self.db.path())?, 2 * stored + RECLAIM_RESERVED_BYTES);
        if left < needed {
            let short =
                format!("compaction needs {} MiB of disk space, but only {} MiB are free", needed >> 20, left >> 20);
            return Err(io::Error::new(io::ErrorKind::StorageFull, short));
        }
        self.flush()?;
        let mut compact_options = CompactOptions::default();
        compact_options.set_exclusive_manual_compaction(false);
        self.db.compact_range_opt(None::<&[u8]>, None::<&[u8]>, &compact_options);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use rocksdb::{PerfContext, PerfMetric, PerfStatsLevel, perf::set_perf_stats};

    use super::*;

    #[test]
    fn table_files_have_the_format_of_released_builds() {
        let dir = tempfile::tempdir().unwrap();
        let rocks = Rocks::open(dir.path(), &Tuning::state()).unwrap();
        rocks.db.put(b"key", b"value").unwrap();
        rocks.flush().unwrap();
        let mut files = std::fs::read_dir(dir.path()).unwrap().map(|entry| entry.unwrap().path());
        let table = std::fs::read(files.find(|path| path.extension() == Some("sst".as_ref())).unwrap()).unwrap();
        // The footer has the checksum type, 40 bytes of block handles, the format version and a magic number.
        let footer = &table[table.len() - 53..];
        assert_eq!(footer[0], 4, "XXH3");
        assert_eq!(footer[41..45], 5_u32.to_le_bytes());
    }

    #[test]
    fn get_of_a_missing_key_skips_the_memtable() {
        let dir = tempfile::tempdir().unwrap();
        let rocks = Rocks::open(dir.path(), &Tuning::state()).unwrap();
        rocks.db.put(b"key", b"value").unwrap();
        set_perf_stats(PerfStatsLevel::EnableCount);
        let mut counters = PerfContext::default();
        counters.reset();
        assert!(rocks.get(b"key").unwrap().is_some() && rocks.get(b"missing").unwrap().is_none());
        assert_eq!(counters.metric(PerfMetric::BloomMemtableMissCount), 1);
    }
}
