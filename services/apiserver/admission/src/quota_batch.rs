//! Lets the creates of a namespace share a disk sync although all of them update the same quotas (docs/design/tuning.md).
//!
//! Creates take turns to compute their charge and to send their transaction, but do not wait for each other's commit. Each
//! transaction requires the quota value that the previous one writes. Correctness depends only on that comparison: after a
//! failed or reordered transaction, its successors conflict and are retried.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use bytes::Bytes;
use parking_lot::Mutex;
use proto::k8s::core::v1::ResourceQuota;
use tokio::sync::{OwnedMutexGuard, watch};

/// Bounds the transactions that one conflict invalidates.
const BATCH_SIZE_MAX: usize = 64;

/// The current batch of each namespace.
#[derive(Default)]
pub(crate) struct Batches(Mutex<HashMap<String, Arc<tokio::sync::Mutex<Batch>>>>);

/// A quota as a transaction writes it.
#[derive(Clone)]
pub(crate) struct ChargedQuota {
    pub object: Arc<ResourceQuota>,
    pub value: Bytes,
}

/// Transactions that were sent without waiting for each other.
pub(crate) struct Batch {
    /// The last value sent for each quota, by name.
    quotas: BTreeMap<String, ChargedQuota>,
    size: usize,
    size_max: usize,
    progress: watch::Sender<Progress>,
}

#[derive(Clone, Copy, Default)]
struct Progress {
    finished: usize,
    stored: usize,
}

/// A transaction in a batch. Dropping it marks the transaction as finished.
pub(crate) struct Member {
    progress: watch::Sender<Progress>,
    pub is_stored: bool,
}

impl Batches {
    pub async fn lock(&self, namespace: &str) -> OwnedMutexGuard<Batch> {
        self.of(namespace).lock_owned().await
    }

    /// Removes idle batches before the map grows, so that deleted namespaces do not accumulate.
    fn of(&self, namespace: &str) -> Arc<tokio::sync::Mutex<Batch>> {
        let mut all = self.0.lock();
        if let Some(batch) = all.get(namespace) {
            return batch.clone();
        }
        if all.len() == all.capacity() {
            all.retain(|_, batch| Arc::get_mut(batch).is_none_or(|unshared| unshared.get_mut().has_pending()));
        }
        all.entry(namespace.to_owned()).or_default().clone()
    }
}

impl Default for Batch {
    fn default() -> Self {
        Self { quotas: BTreeMap::new(), size: 0, size_max: BATCH_SIZE_MAX, progress: watch::Sender::default() }
    }
}

impl Batch {
    /// A batch closes with its first result. An endless one would starve all other writers of its quotas.
    pub fn is_open(&self) -> bool {
        (1..self.size_max).contains(&self.size) && self.progress.borrow().finished == 0
    }

    fn has_pending(&self) -> bool {
        self.progress.borrow().finished < self.size
    }

    pub fn quota(&self, name: &str) -> Option<&ChargedQuota> {
        self.quotas.get(name)
    }

    pub fn join(&mut self, quotas: impl Iterator<Item = (String, ChargedQuota)>) -> Member {
        self.quotas.extend(quotas);
        self.size += 1;
        Member { progress: self.progress.clone(), is_stored: false }
    }

    /// Waits for all members and starts an empty batch, which is smaller after a failure.
    pub async fn finish(&mut self) {
        let size = self.size;
        if size == 0 {
            return;
        }
        // `self` holds a sender, so this cannot fail.
        let _ = self.progress.subscribe().wait_for(|progress| progress.finished == size).await;
        let stored = self.progress.send_replace(Progress::default()).stored;
        self.size_max = if stored == size { (2 * self.size_max).min(BATCH_SIZE_MAX) } else { stored.max(1) };
        self.size = 0;
        self.quotas.clear();
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        self.progress.send_modify(|progress| {
            progress.finished += 1;
            progress.stored += usize::from(self.is_stored);
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_idle_batches_are_removed() {
        let batches = Batches::default();
        let join = |namespace: &str| batches.of(namespace).try_lock_owned().unwrap().join(std::iter::empty());
        let _pending = join("busy");
        for number in 0..1000 {
            drop(join(&number.to_string()));
        }
        assert!(batches.0.lock().len() < 32);
        assert!(batches.of("busy").try_lock_owned().unwrap().is_open());
    }
}
