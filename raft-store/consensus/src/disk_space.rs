//! Free disk space under the raft log, checked before each write.
//!
//! A single member first refuses puts, then all writes, and keeps serving reads; it accepts writes again once space is
//! free. Writes that it accepted before the disk filled up wait for space. One of several members cannot refuse
//! committed entries: it stops cleanly while there is still space, and the others continue.

use std::{
    io,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering},
    },
    time::Duration,
};

use tokio::time::Instant;

use engine::DataDir;

/// How long a measurement is reused. No writer can use up the reserve of [`DiskSpace::Ample`] in this time.
const CHECK_INTERVAL_MILLIS: u64 = 10;

/// How often a log write or a snapshot is retried while the disk is full.
pub const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Below this, puts are refused; deletes and compactions are still accepted.
pub const PUTS_MIN_BYTES: u64 = 128 << 20;

/// Below this, a single member refuses all writes.
const WRITES_MIN_BYTES: u64 = 64 << 20;

/// Below this, the log is not written: shutdown still has to flush memory tables to disk.
const LOG_MIN_BYTES: u64 = 32 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DiskSpace {
    Ample,
    /// Enough for commands that free space.
    Low,
    Exhausted,
}

/// Measures the free space of the disk that holds the raft log.
pub struct DiskMonitor {
    data_dir: Arc<dyn DataDir>,
    begun: Instant,
    /// When to measure again, in milliseconds since `begun`.
    next_check: AtomicU64,
    last_seen: AtomicU8,
    /// Set once consensus runs.
    may_wait: OnceLock<Box<dyn Fn() -> bool + Send + Sync>>,
    is_log_waiting: AtomicBool,
}

impl DiskMonitor {
    pub fn new(data_dir: Arc<dyn DataDir>) -> DiskMonitor {
        DiskMonitor {
            data_dir,
            begun: Instant::now(),
            next_check: AtomicU64::new(0),
            last_seen: AtomicU8::new(DiskSpace::Ample as u8),
            may_wait: OnceLock::new(),
            is_log_waiting: AtomicBool::new(false),
        }
    }

    /// Sets the condition under which a log write waits for space instead of failing.
    pub fn allow_waiting_while(&self, condition: impl Fn() -> bool + Send + Sync + 'static) {
        // Consensus starts only once.
        let _ = self.may_wait.set(Box::new(condition));
    }

    pub fn may_wait(&self) -> bool {
        self.may_wait.get().is_some_and(|condition| condition())
    }

    pub fn is_log_waiting(&self) -> bool {
        self.is_log_waiting.load(Ordering::Relaxed)
    }

    pub fn set_log_waiting(&self, is_waiting: bool) {
        self.is_log_waiting.store(is_waiting, Ordering::Relaxed);
    }

    pub fn disk_space(&self) -> DiskSpace {
        let now = self.begun.elapsed().as_millis() as u64;
        if now >= self.next_check.load(Ordering::Relaxed) {
            self.next_check.store(now + CHECK_INTERVAL_MILLIS, Ordering::Relaxed);
            let space = self.measure();
            let before = self.last_seen.swap(space as u8, Ordering::Relaxed);
            if before != space as u8 {
                self.log_change(space);
            }
        }
        // Proposals must not pile up behind a waiting write, even if the file system reports free space.
        if self.is_log_waiting() {
            return DiskSpace::Exhausted;
        }
        match self.last_seen.load(Ordering::Relaxed) {
            last_seen if last_seen == DiskSpace::Ample as u8 => DiskSpace::Ample,
            last_seen if last_seen == DiskSpace::Low as u8 => DiskSpace::Low,
            _ => DiskSpace::Exhausted,
        }
    }

    fn measure(&self) -> DiskSpace {
        let is_full = |needed| {
            // If free space cannot be determined, the write itself reports the error.
            self.data_dir.check_free_space(needed).is_err_and(|error| error.kind() == io::ErrorKind::StorageFull)
        };
        match (is_full(PUTS_MIN_BYTES), is_full(WRITES_MIN_BYTES)) {
            (false, _) => DiskSpace::Ample,
            (true, false) => DiskSpace::Low,
            (true, true) => DiskSpace::Exhausted,
        }
    }

    fn log_change(&self, space: DiskSpace) {
        let found = self.data_dir.check_free_space(PUTS_MIN_BYTES);
        match (space, found) {
            (DiskSpace::Low, Err(error)) => {
                tracing::warn!(%error, "low disk space: while this member is the leader, put requests will be rejected until space is freed")
            }
            (DiskSpace::Exhausted, Err(error)) => {
                tracing::error!(%error, "out of disk space: writes will be rejected until space is freed")
            }
            _ => tracing::info!("disk space is available again"),
        }
    }

    /// To be called before each write to the log.
    ///
    /// # Errors
    /// Not enough free space.
    pub fn check(&self) -> io::Result<()> {
        if self.disk_space() == DiskSpace::Ample { Ok(()) } else { self.data_dir.check_free_space(LOG_MIN_BYTES) }
    }
}
