//! An engine in memory that simulates a disk: a power failure loses what was not synced.
//!
//! For tests, hollow clusters and the simulation. Faults are injected explicitly, so that a failing run can be
//! repeated.

use std::{collections::BTreeMap, io, ops::Bound, sync::Arc, time::Duration};

use bytes::Bytes;
use parking_lot::Mutex;
use proto::forestay::raft::v1::SnapshotMeta;

use super::{
    Batch, Checkpoint, DataDir, Durability, Engine, Op, PartialSnapshot, SnapshotTarget, View, Visit, WithView,
};

type Rows = BTreeMap<Bytes, Bytes>;

/// A simulated disk fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// Synced writes return before they are durable, as with a missing fsync.
    SkipSync,
    /// Every write fails.
    FailWrites,
    /// The disk is full.
    Full,
    /// Duration of a synced write in the simulation.
    Slow(Duration),
}

/// A simulated disk with its rows. Clones share it, so it survives a restart of the member.
#[derive(Clone, Debug, Default)]
pub struct Memory {
    disk: Arc<Mutex<Disk>>,
}

#[derive(Debug, Default)]
struct Disk {
    visible: Arc<Rows>,
    durable: Arc<Rows>,
    /// Written after `durable`, in order.
    unsynced: Vec<Batch>,
    fault: Option<Fault>,
}

impl Memory {
    pub fn new() -> Memory {
        Memory::default()
    }

    pub fn from_rows(rows: Arc<BTreeMap<Bytes, Bytes>>) -> Memory {
        let disk = Disk { visible: rows.clone(), durable: rows, ..Disk::default() };
        Memory { disk: Arc::new(Mutex::new(disk)) }
    }

    pub fn set_fault(&self, fault: Option<Fault>) {
        self.disk.lock().fault = fault;
    }

    fn check_free_space(&self) -> io::Result<()> {
        if self.disk.lock().fault == Some(Fault::Full) {
            return Err(io::Error::new(io::ErrorKind::StorageFull, "No space left on device: injected disk fault"));
        }
        Ok(())
    }

    /// Cuts the power: unsynced rows are lost.
    pub fn cut_power(&self) {
        self.cut_power_after(0);
    }

    /// Cuts the power after the disk has written the first `batches` unsynced ones. The next one is torn, and so lost.
    pub fn cut_power_after(&self, batches: usize) {
        let mut disk = self.disk.lock();
        let kept = batches.min(disk.unsynced.len());
        let unsynced: Vec<Batch> = disk.unsynced.drain(..kept).collect();
        let durable = Arc::make_mut(&mut disk.durable);
        unsynced.iter().for_each(|batch| apply(durable, batch));
        disk.visible = disk.durable.clone();
        disk.unsynced.clear();
    }

    /// Number of unsynced batches.
    pub fn unsynced(&self) -> usize {
        self.disk.lock().unsynced.len()
    }

    /// The rows that survive a power failure.
    pub fn durable(&self) -> Arc<BTreeMap<Bytes, Bytes>> {
        self.disk.lock().durable.clone()
    }

    pub fn rows(&self) -> Arc<BTreeMap<Bytes, Bytes>> {
        self.disk.lock().visible.clone()
    }
}

fn apply(rows: &mut Rows, batch: &Batch) {
    for op in &batch.ops {
        match op {
            Op::Put(key, value) => {
                rows.insert(key.clone(), value.clone());
            }
            Op::Delete(key) => {
                rows.remove(key);
            }
            Op::DeleteRange(from, to) => {
                let deleted: Vec<Bytes> = rows.range(from.clone()..to.clone()).map(|(key, _)| key.clone()).collect();
                for key in deleted {
                    rows.remove(&key);
                }
            }
        }
    }
}

impl View for Rows {
    fn get(&self, key: &[u8]) -> io::Result<Option<Bytes>> {
        Ok(BTreeMap::get(self, key).cloned())
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> io::Result<()> {
        if from >= to {
            return Ok(());
        }
        for (key, value) in self.range::<[u8], _>((Bound::Included(from), Bound::Excluded(to))) {
            if visit(key, value)?.is_break() {
                break;
            }
        }
        Ok(())
    }
}

impl View for Memory {
    fn get(&self, key: &[u8]) -> io::Result<Option<Bytes>> {
        View::get(&*self.rows(), key)
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> io::Result<()> {
        self.rows().scan(from, to, visit)
    }
}

impl Engine for Memory {
    fn write(&self, batch: Batch, durability: Durability) -> io::Result<()> {
        let mut disk = self.disk.lock();
        if disk.fault == Some(Fault::FailWrites) {
            return Err(io::Error::other("cannot write rows: injected disk fault"));
        }
        apply(Arc::make_mut(&mut disk.visible), &batch);
        disk.unsynced.push(batch);
        if durability == Durability::Synced && disk.fault != Some(Fault::SkipSync) {
            disk.sync();
        }
        Ok(())
    }

    fn view(&self, with_view: WithView<'_>) -> io::Result<()> {
        with_view(&*self.rows())
    }

    fn flush(&self) -> io::Result<()> {
        let mut disk = self.disk.lock();
        if disk.fault != Some(Fault::SkipSync) {
            disk.sync();
        }
        Ok(())
    }

    fn sync_latency(&self) -> Duration {
        match self.disk.lock().fault {
            Some(Fault::Slow(sync_latency)) => sync_latency,
            _ => Duration::from_millis(1),
        }
    }

    fn size(&self) -> (u64, u64) {
        let bytes = self.rows().iter().map(|(key, value)| (key.len() + value.len()) as u64).sum();
        (bytes, bytes)
    }
}

impl Disk {
    fn sync(&mut self) {
        let unsynced = std::mem::take(&mut self.unsynced);
        let durable = Arc::make_mut(&mut self.durable);
        for batch in &unsynced {
            apply(durable, batch);
        }
    }
}

/// A data directory in memory. Clones share it: start a member on a clone to restart it.
#[derive(Clone, Debug, Default)]
pub struct MemoryDataDir {
    pub log: Memory,
    /// Replaces the log in memory.
    other_log: Option<Arc<dyn Engine>>,
    state: Arc<Mutex<Memory>>,
    identity: Arc<Mutex<Option<Bytes>>>,
}

impl MemoryDataDir {
    pub fn new() -> MemoryDataDir {
        MemoryDataDir::default()
    }

    /// The same data directory with another log engine.
    pub fn with_log(&self, log: Arc<dyn Engine>) -> MemoryDataDir {
        MemoryDataDir { other_log: Some(log), ..self.clone() }
    }

    /// The current state; installing a snapshot replaces it.
    pub fn state_rows(&self) -> Memory {
        self.state.lock().clone()
    }

    pub fn cut_power(&self) {
        self.log.cut_power();
        self.state.lock().cut_power();
    }
}

impl DataDir for MemoryDataDir {
    fn log(&self) -> Arc<dyn Engine> {
        self.other_log.clone().unwrap_or_else(|| Arc::new(self.log.clone()))
    }

    fn state(&self) -> Arc<dyn Engine> {
        Arc::new(self.state.lock().clone())
    }

    fn checkpoint(&self) -> io::Result<Checkpoint> {
        let state = self.state.lock().clone();
        state.check_free_space()?;
        state.flush()?;
        Ok(Checkpoint::Rows(state.rows()))
    }

    fn new_snapshot_target(&self) -> SnapshotTarget {
        SnapshotTarget::Memory
    }

    fn install(&self, checkpoint: Checkpoint) -> io::Result<Arc<dyn Engine>> {
        let Checkpoint::Rows(rows) = checkpoint else {
            return Err(io::Error::other("cannot install a RocksDB snapshot on an in-memory member"));
        };
        let state = Memory::from_rows(rows);
        *self.state.lock() = state.clone();
        Ok(Arc::new(state))
    }

    fn partial_snapshot(&self) -> io::Result<Option<(SnapshotMeta, PartialSnapshot)>> {
        Ok(None)
    }

    fn abandon(&self) {}

    /// The state does not outlive the process.
    fn mark_corrupt(&self) {}

    fn check_free_space(&self, _: u64) -> io::Result<()> {
        self.log.check_free_space()
    }

    fn identity(&self) -> io::Result<Option<Bytes>> {
        Ok(self.identity.lock().clone())
    }

    fn set_identity(&self, identity: Bytes) -> io::Result<()> {
        *self.identity.lock() = Some(identity);
        Ok(())
    }
}
