//! [`Suspended`]: sets that have left the watch because they cannot be read.

use std::time::Duration;

use tokio::task::{AbortHandle, JoinSet};
use tracing::Instrument;

use super::watch_set::WatchedSet;
use crate::{Backoff, Client, unreadable::until_readable};

/// Each return interrupts the other sets, so a set that fails repeatedly stays out for longer.
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(super) struct Suspended {
    sets: Vec<(WatchedSet, AbortHandle)>,
    probes: JoinSet<()>,
}

impl Suspended {
    pub(super) fn add(&mut self, client: Client, mut set: WatchedSet) {
        let pause = Backoff::delay(PAUSE_MIN, PAUSE_MAX, set.suspensions);
        (set.is_listed, set.suspensions) = (false, set.suspensions.saturating_add(1));
        set.begin_list();
        let readable = until_readable(client, set.config.request.clone()).in_current_span();
        let probe = self.probes.spawn(async move {
            tokio::time::sleep(pause).await;
            readable.await;
        });
        self.sets.push((set, probe));
    }

    /// Waits for a set that can be read again. Returns `None` if no set is suspended. Cancel-safe.
    pub(super) async fn next_readable(&mut self) -> Option<WatchedSet> {
        loop {
            let id = self.probes.join_next_with_id().await?.map_or_else(|error| error.id(), |(id, ())| id);
            if let Some(at) = self.sets.iter().position(|(_, probe)| probe.id() == id) {
                return Some(self.sets.remove(at).0);
            }
        }
    }

    pub(super) fn remove(&mut self, is_removed: impl Fn(&WatchedSet) -> bool) -> Vec<WatchedSet> {
        let removed = self.sets.extract_if(.., |(set, _)| is_removed(set));
        removed.inspect(|(_, probe)| probe.abort()).map(|(set, _)| set).collect()
    }
}
