//! Tells the task that prunes the history when much has been recorded.

use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::Notify;

use crate::HistoryOptions;

/// Smaller growth never triggers pruning before the interval is over.
const GROWTH_BYTES_MIN: u64 = 1 << 20;

/// Bytes recorded since the last pruning. It triggers the next one early, so that a fast writer cannot fill the store within an interval.
#[derive(Default)]
pub struct Growth {
    bytes: AtomicU64,
    exceeded: Notify,
}

impl Growth {
    pub fn add(&self, bytes: usize, options: HistoryOptions) {
        if self.bytes.fetch_add(bytes as u64, Ordering::Relaxed) > (options.bytes_max / 4).max(GROWTH_BYTES_MIN) {
            self.exceeded.notify_one();
        }
    }

    pub async fn exceeded(&self) {
        self.exceeded.notified().await;
    }

    pub fn reset(&self) {
        self.bytes.store(0, Ordering::Relaxed);
    }
}
