//! Storage: ordered key-value rows on disk. The only crate that uses RocksDB.
//!
//! A member has two engines. `log`, a [`Journal`], is durable after every synced write. `state`, in RocksDB, loses what
//! was not flushed and is rebuilt from the log. This crate knows nothing about Raft, revisions or user keys.
#![cfg_attr(test, allow(clippy::unwrap_used))]

// See Cargo.toml.
use zstd as _;

mod data_dir;
mod data_dir_check;
mod disk_space;
mod index_key;
mod journal;
mod journal_recovery;
mod memory;
mod overlay;
mod rocks;
mod row_cache;
mod segment;
mod segment_file;
mod snapshot_file;
mod snapshot_transfer;

use std::{fmt, io, ops::ControlFlow, time::Duration};

use bytes::Bytes;

pub use data_dir::{Checkpoint, DataDir, IDENTITY, RocksDataDir, StateError, TempDir, copy_dir};
pub use disk_space::Unwritten;
pub use journal::Journal;
pub use journal_recovery::{LogCorruption, LostBatches, inspect_log, truncate_log};
pub use memory::{Fault, Memory, MemoryDataDir};
pub use overlay::Overlay;
pub use rocks::{Rocks, Tuning};
pub use snapshot_file::{Checksum, SnapshotFileWriter, open_snapshot_file};
pub use snapshot_transfer::{PartialSnapshot, SnapshotTarget, manifest, send_chunks};

/// A change of one row or of a range of rows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Op {
    Put(Bytes, Bytes),
    Delete(Bytes),
    /// From the first key (inclusive) to the second (exclusive).
    DeleteRange(Bytes, Bytes),
}

/// Changes that are applied atomically and in order.
#[derive(Clone, Debug, Default)]
pub struct Batch {
    pub ops: Vec<Op>,
}

impl Batch {
    pub fn put(&mut self, key: impl Into<Bytes>, value: impl Into<Bytes>) {
        self.ops.push(Op::Put(key.into(), value.into()));
    }

    pub fn delete(&mut self, key: impl Into<Bytes>) {
        self.ops.push(Op::Delete(key.into()));
    }

    pub fn delete_range(&mut self, from: impl Into<Bytes>, to: impl Into<Bytes>) {
        self.ops.push(Op::DeleteRange(from.into(), to.into()));
    }

    pub fn is_empty(&self) -> bool {
        self.ops.is_empty()
    }
}

/// The durability of a write when it returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Durability {
    /// Survives a power failure.
    Synced,
    /// Not durable yet; a later synced write or flush makes it durable, in order.
    Buffered,
}

/// A consistent view of the rows.
pub trait View {
    fn get(&self, key: &[u8]) -> io::Result<Option<Bytes>>;

    /// Visits the rows of `[from, to)` in order, until `visit` returns `Break`.
    fn scan(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> io::Result<()>;
}

/// Called with the key and value of each row.
pub type Visit<'a> = &'a mut dyn FnMut(&[u8], &[u8]) -> io::Result<ControlFlow<()>>;

/// Work on a consistent view.
pub type WithView<'a> = &'a mut dyn FnMut(&dyn View) -> io::Result<()>;

/// A key-value storage engine.
pub trait Engine: View + Send + Sync + fmt::Debug + 'static {
    fn write(&self, batch: Batch, durability: Durability) -> io::Result<()>;

    /// Writes without durability if this does not block. Returns whether the batch was written.
    fn try_write(&self, batch: &Batch) -> io::Result<bool> {
        self.write(batch.clone(), Durability::Buffered).map(|()| true)
    }

    /// Runs `look` on a snapshot of the rows.
    fn view(&self, with_view: WithView<'_>) -> io::Result<()>;

    /// Makes all earlier writes durable.
    fn flush(&self) -> io::Result<()>;

    /// Duration of a synced write in the simulation.
    fn sync_latency(&self) -> Duration {
        Duration::from_millis(1)
    }

    /// Estimated size on disk, and how much of it is live data.
    fn size(&self) -> (u64, u64);

    /// Compacts the files if deleted rows take more space than the `stored` bytes of live data.
    fn reclaim(&self, _stored: u64) -> io::Result<()> {
        Ok(())
    }
}

/// Runs `read` on a consistent view of `engine`.
pub fn read<T>(engine: &dyn Engine, read: impl FnOnce(&dyn View) -> io::Result<T>) -> io::Result<T> {
    let mut read = Some(read);
    let mut found = None;
    engine.view(&mut |view| {
        if let Some(read) = read.take() {
            found = Some(read(view)?);
        }
        Ok(())
    })?;
    found.ok_or_else(|| io::Error::other("the storage engine did not provide a view"))
}

/// The first key after all keys with this `prefix`.
pub fn after_prefix(prefix: &[u8]) -> Vec<u8> {
    let mut end = prefix.to_vec();
    while let Some(last) = end.pop() {
        if last < 0xff {
            end.push(last + 1);
            return end;
        }
    }
    // Keys are shorter than this: the request limit bounds them.
    vec![0xff; 64]
}
