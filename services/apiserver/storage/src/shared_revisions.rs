//! [`SharedRevisions`]: evicted revisions that one lagging watcher has read, kept briefly for the others.

use std::{collections::HashMap, sync::Arc};

use parking_lot::Mutex;
use tokio::sync::OnceCell;
use tonic::Status;

use crate::{
    Revision,
    replay::{KEPT_BYTES_MAX, KEPT_FOR},
};

/// Clones share the revisions. All are dropped together, so each is read at most once per period or per `KEPT_BYTES_MAX`.
#[derive(Clone, Default)]
pub(super) struct SharedRevisions(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    revisions: HashMap<u64, Arc<OnceCell<Arc<Revision>>>>,
    size_bytes: usize,
    has_timer: bool,
}

impl SharedRevisions {
    /// Returns a revision, and awaits `read` only if no other watcher has read it or is reading it. Errors are not kept.
    pub(super) async fn get(
        &self,
        number: u64,
        read: impl Future<Output = Result<Arc<Revision>, Status>>,
    ) -> Result<Arc<Revision>, Status> {
        let read = async { read.await.inspect(|revision| self.0.lock().size_bytes += revision.size_bytes) };
        self.cell(number).get_or_try_init(|| read).await.cloned()
    }

    fn cell(&self, number: u64) -> Arc<OnceCell<Arc<Revision>>> {
        let mut state = self.0.lock();
        if state.size_bytes > KEPT_BYTES_MAX {
            *state = State { has_timer: state.has_timer, ..State::default() };
        }
        if !std::mem::replace(&mut state.has_timer, true) {
            let shared = self.0.clone();
            tokio::spawn(async move {
                tokio::time::sleep(KEPT_FOR).await;
                *shared.lock() = State::default();
            });
        }
        state.revisions.entry(number).or_default().clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns whether the revision had to be read.
    async fn is_read(shared: &SharedRevisions, number: u64, size_bytes: usize) -> bool {
        let own = Arc::new(Revision { revision: number, size_bytes, ..Revision::default() });
        Arc::ptr_eq(&shared.get(number, async { Ok(own.clone()) }).await.unwrap(), &own)
    }

    #[tokio::test(start_paused = true)]
    async fn revisions_are_shared_within_the_size_and_time_limits() {
        let shared = SharedRevisions::default();
        assert!(shared.get(1, async { Err(Status::unavailable("no leader")) }).await.is_err());
        assert!(is_read(&shared, 1, 1).await && !is_read(&shared, 1, 1).await);
        assert!(is_read(&shared, 2, KEPT_BYTES_MAX).await && is_read(&shared, 1, 1).await);
        tokio::time::sleep(2 * KEPT_FOR).await;
        assert!(shared.0.lock().revisions.is_empty());
    }
}
