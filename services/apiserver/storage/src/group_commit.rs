//! Group commit for the renewals of node leases.
//!
//! The store syncs writes together that arrive together. Renewals arrive evenly spread, so that each would get a disk sync of its
//! own; and no node needs its answer at once.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::oneshot;

/// Longest wait of a write: a hundredth of the time between two renewals.
const DELAY_MAX: Duration = Duration::from_millis(100);
/// A group of this size goes at once. Each write that waits holds a seat of flow control.
const GROUP_MAX: usize = 32;

/// Writes that wait to go to the store together.
#[derive(Default)]
pub(super) struct GroupCommit {
    /// Dropping a sender lets its write go.
    waiting: Mutex<Vec<oneshot::Sender<()>>>,
}

impl GroupCommit {
    /// Returns when the group is full, or its oldest write has waited long enough.
    pub(super) async fn join(&self) {
        let (sender, released) = oneshot::channel();
        {
            let mut waiting = self.waiting.lock();
            waiting.push(sender);
            if waiting.len() >= GROUP_MAX {
                waiting.clear();
            }
        }
        // Each has a timer of its own, as the oldest may be cancelled.
        if tokio::time::timeout(DELAY_MAX, released).await.is_err() {
            self.waiting.lock().clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::future::join_all;
    use tokio::time::{Instant, sleep, timeout};

    use super::*;

    /// When writes go that arrive at these times, in milliseconds.
    async fn departures(group: &GroupCommit, arrivals: impl IntoIterator<Item = u64>) -> Vec<u128> {
        let began = Instant::now();
        let writes = arrivals.into_iter().map(async |arrival| {
            sleep(Duration::from_millis(arrival)).await;
            group.join().await;
            began.elapsed().as_millis()
        });
        join_all(writes).await
    }

    #[tokio::test(start_paused = true)]
    async fn writes_go_together_when_the_oldest_has_waited_long_enough() {
        assert_eq!(departures(&GroupCommit::default(), [0, 30, 99, 120]).await, [100, 100, 100, 220]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_full_group_goes_at_once() {
        let expected = [vec![31; GROUP_MAX], vec![132]].concat();
        assert_eq!(departures(&GroupCommit::default(), 0..=32).await, expected);
    }

    #[tokio::test(start_paused = true)]
    async fn a_cancelled_write_does_not_hold_up_its_group() {
        let group = GroupCommit::default();
        let (cancelled, others) = tokio::join!(timeout(DELAY_MAX / 2, group.join()), departures(&group, [10, 60]));
        assert!(cancelled.is_err());
        assert_eq!(others, [110, 110]);
    }
}
