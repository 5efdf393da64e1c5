//! Disk latency: wraps a data directory and measures its writes.

use std::{
    io,
    path::PathBuf,
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use prometheus::Histogram;
use proto::forestay::raft::v1::SnapshotMeta;

use super::recent_syncs::RecentSyncs;
use crate::engine::{
    Batch, Checkpoint, DataDir, Durability, Engine, PartialSnapshot, SnapshotTarget, View, Visit, WithView,
};

#[derive(Debug)]
pub struct TimedDataDir {
    data_dir: Arc<dyn DataDir>,
    log_syncs: Histogram,
    recent_syncs: Arc<RecentSyncs>,
    state_writes: Histogram,
}

impl TimedDataDir {
    pub fn new(
        data_dir: Arc<dyn DataDir>,
        log_syncs: Histogram,
        recent_syncs: Arc<RecentSyncs>,
        state_writes: Histogram,
    ) -> TimedDataDir {
        TimedDataDir { data_dir, log_syncs, recent_syncs, state_writes }
    }

    fn state_of(&self, engine: Arc<dyn Engine>) -> Arc<dyn Engine> {
        Arc::new(TimedEngine { engine, times: self.state_writes.clone(), syncs: None })
    }
}

impl DataDir for TimedDataDir {
    fn log(&self) -> Arc<dyn Engine> {
        Arc::new(TimedEngine {
            engine: self.data_dir.log(),
            times: self.log_syncs.clone(),
            syncs: Some(self.recent_syncs.clone()),
        })
    }

    fn state(&self) -> Arc<dyn Engine> {
        self.state_of(self.data_dir.state())
    }

    fn checkpoint(&self) -> io::Result<Checkpoint> {
        self.data_dir.checkpoint()
    }

    fn read_checkpoint(&self, checkpoint: &Checkpoint, key: &[u8]) -> io::Result<Option<Bytes>> {
        self.data_dir.read_checkpoint(checkpoint, key)
    }

    fn new_snapshot_target(&self) -> SnapshotTarget {
        self.data_dir.new_snapshot_target()
    }

    fn install(&self, checkpoint: Checkpoint) -> io::Result<Arc<dyn Engine>> {
        Ok(self.state_of(self.data_dir.install(checkpoint)?))
    }

    fn partial_snapshot(&self) -> io::Result<Option<(SnapshotMeta, PartialSnapshot)>> {
        self.data_dir.partial_snapshot()
    }

    fn close(&self) {
        self.data_dir.close();
    }

    fn mark_corrupt(&self) {
        self.data_dir.mark_corrupt();
    }

    fn check_free_space(&self, bytes: u64) -> io::Result<()> {
        self.data_dir.check_free_space(bytes)
    }

    fn abandon(&self) {
        self.data_dir.abandon();
    }

    fn identity(&self) -> io::Result<Option<Bytes>> {
        self.data_dir.identity()
    }

    fn set_identity(&self, identity: Bytes) -> io::Result<()> {
        self.data_dir.set_identity(identity)
    }

    fn upgrade_file(&self) -> Option<PathBuf> {
        self.data_dir.upgrade_file()
    }
}

#[derive(Debug)]
struct TimedEngine {
    engine: Arc<dyn Engine>,
    times: Histogram,
    /// Set for the log, of which only synced writes are measured: buffered ones do not wait for the disk.
    syncs: Option<Arc<RecentSyncs>>,
}

impl View for TimedEngine {
    fn get(&self, key: &[u8]) -> io::Result<Option<Bytes>> {
        self.engine.get(key)
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> io::Result<()> {
        self.engine.scan(from, to, visit)
    }
}

impl Engine for TimedEngine {
    fn write(&self, batch: Batch, durability: Durability) -> io::Result<()> {
        if self.syncs.is_some() && durability != Durability::Synced {
            return self.engine.write(batch, durability);
        }
        let began = Instant::now();
        let written = self.engine.write(batch, durability);
        let took = began.elapsed();
        self.times.observe(took.as_secs_f64());
        if let Some(syncs) = &self.syncs {
            syncs.observe(began + took, took);
        }
        written
    }

    fn try_write(&self, batch: &Batch) -> io::Result<bool> {
        let timer = self.times.start_timer();
        let outcome = self.engine.try_write(batch);
        // If the engine would block, nothing was written; the write follows separately.
        if matches!(outcome, Ok(true)) {
            timer.observe_duration()
        } else {
            _ = timer.stop_and_discard()
        }
        outcome
    }

    fn view(&self, with_view: WithView<'_>) -> io::Result<()> {
        self.engine.view(with_view)
    }

    fn flush(&self) -> io::Result<()> {
        self.engine.flush()
    }

    fn sync_latency(&self) -> Duration {
        self.engine.sync_latency()
    }

    fn size(&self) -> (u64, u64) {
        self.engine.size()
    }

    fn reclaim(&self, stored: u64) -> io::Result<()> {
        self.engine.reclaim(stored)
    }
}
