//! Reads the store's history for watchers that the watch cache has passed. Watchers that lag together share the reads.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use futures::{
    FutureExt, StreamExt,
    future::{BoxFuture, Shared, WeakShared},
    stream::BoxStream,
};
use parking_lot::Mutex;
use tokio_util::task::AbortOnDropHandle;
use tonic::Status;

use crate::Revision;

/// A read ends with the response that reaches this size.
const SEGMENT_BYTES: usize = 4 << 20;
/// Size of the segments that are kept for other watchers.
pub(super) const KEPT_BYTES_MAX: usize = 32 << 20;
pub(super) const KEPT_FOR: Duration = Duration::from_secs(10);
/// A read that began at most this many revisions before a watcher's position is likely to include it.
const DISTANCE_MAX: u64 = 1024;
/// A read that has some revisions waits this long for more.
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// The store's changes after some revision.
pub(super) type History = BoxStream<'static, Result<Vec<Arc<Revision>>, Status>>;
type Read = BoxFuture<'static, Result<Arc<Segment>, Status>>;

/// The changes in a range of revisions: all of them, or those for one watcher.
pub struct Segment {
    after: u64,
    /// The last revision of the range. It may have no changes.
    pub end: u64,
    revisions: Vec<Arc<Revision>>,
    size_bytes: usize,
}

impl Segment {
    pub(super) fn unshared(after: u64, end: u64, revisions: Vec<Arc<Revision>>) -> Self {
        Self { after, end, revisions, size_bytes: 0 }
    }

    #[must_use]
    pub fn revisions_after(&self, position: u64) -> &[Arc<Revision>] {
        &self.revisions[self.revisions.partition_point(|revision| revision.revision <= position)..]
    }

    fn continues(&self, position: u64) -> bool {
        (self.after..self.end).contains(&position)
    }

    /// Revisions after `last` are left out: they may have resources that this server does not know yet.
    async fn read(mut history: History, after: u64, last: u64) -> Result<Self, Status> {
        let mut segment = Self { after, end: after, revisions: Vec::new(), size_bytes: 0 };
        while segment.end < last && segment.size_bytes < SEGMENT_BYTES {
            let revisions = if segment.end == after {
                history.next().await.unwrap_or_else(|| Err(Status::unavailable("the store closed the watch")))?
            } else {
                // A lasting failure is reported by the next read.
                let Ok(Some(Ok(revisions))) = tokio::time::timeout(PAUSE_MAX, history.next()).await else { break };
                revisions
            };
            for revision in revisions {
                segment.end = revision.revision.min(last);
                if revision.revision <= last {
                    segment.size_bytes += revision.size_bytes;
                    segment.revisions.push(revision);
                }
            }
        }
        Ok(segment)
    }
}

/// Running and recent reads. Clones share them.
#[derive(Clone, Default)]
pub(super) struct Replays(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    /// With the revision after which each began.
    running: Vec<(u64, WeakShared<Read>)>,
    kept: VecDeque<Arc<Segment>>,
}

impl Replays {
    /// A segment that continues after `position`. If no other watcher reads one, it is read from `open`, up to `last`.
    pub(super) async fn segment(
        self,
        position: u64,
        last: u64,
        open: impl Fn() -> History,
    ) -> Result<Arc<Segment>, Status> {
        loop {
            let (after, read) = {
                let mut state = self.0.lock();
                if let Some(segment) = state.kept.iter().find(|segment| segment.continues(position)) {
                    return Ok(segment.clone());
                }
                state.running.retain(|(_, read)| read.upgrade().is_some_and(|read| read.peek().is_none()));
                let mut near =
                    state.running.iter().filter(|(after, _)| (*after..after + DISTANCE_MAX).contains(&position));
                let running = near.find_map(|(after, read)| Some((*after, read.upgrade()?)));
                running.unwrap_or_else(|| {
                    let read = self.start(open(), position, last);
                    state.running.extend(read.downgrade().map(|read| (position, read)));
                    (position, read)
                })
            };
            // An earlier read may end too early, or begin in compacted history.
            let result = read.await;
            if after == position || result.as_ref().is_ok_and(|segment| segment.continues(position)) {
                return result;
            }
        }
    }

    /// A read has its own task, because a watcher whose client stalls is not polled. It ends with its last watcher.
    fn start(&self, history: History, after: u64, last: u64) -> Shared<Read> {
        let replays = self.clone();
        let task = AbortOnDropHandle::new(tokio::spawn(async move {
            let segment = Arc::new(Segment::read(history, after, last).await?);
            replays.keep(&segment);
            Ok::<_, Status>(segment)
        }));
        task.map(|result| result.unwrap_or_else(|error| Err(Status::internal(error.to_string())))).boxed().shared()
    }

    fn keep(self, segment: &Arc<Segment>) {
        {
            let mut state = self.0.lock();
            state.kept.push_back(segment.clone());
            while state.kept.iter().map(|kept| kept.size_bytes).sum::<usize>() > KEPT_BYTES_MAX {
                state.kept.pop_front();
            }
        }
        let after = segment.after;
        tokio::spawn(async move {
            tokio::time::sleep(KEPT_FOR).await;
            self.0.lock().kept.retain(|kept| kept.after != after);
        });
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use futures::{future::join_all, stream};

    use super::*;

    const COMPACTED: u64 = 10;
    const LAST: u64 = 399;

    /// Even revisions have changes. A segment has 50 of them.
    fn history(after: u64) -> History {
        if after < COMPACTED {
            return stream::iter([Err(Status::out_of_range("compacted"))]).boxed();
        }
        let response =
            |revision| Ok(vec![Arc::new(Revision { revision, size_bytes: SEGMENT_BYTES / 49, ..Revision::default() })]);
        stream::iter((after + 1..).filter(|revision| revision % 2 == 0).map(response)).boxed()
    }

    async fn catch_up(replays: &Replays, mut position: u64, reads: &Cell<u32>) -> Option<Vec<u64>> {
        let mut seen = Vec::new();
        while position < LAST {
            let open = move || {
                reads.set(reads.get() + 1);
                history(position)
            };
            let segment = replays.clone().segment(position, LAST, open).await.ok()?;
            seen.extend(segment.revisions_after(position).iter().map(|revision| revision.revision));
            position = segment.end;
        }
        Some(seen)
    }

    #[tokio::test(start_paused = true)]
    async fn lagging_watchers_share_reads_and_each_gets_its_own_changes() {
        let (replays, reads) = (Replays::default(), Cell::new(0));
        let mut stalled = Box::pin(catch_up(&replays, COMPACTED - 1, &reads));
        assert!(futures::poll!(&mut stalled).is_pending());
        let seen = join_all((COMPACTED..40).map(|position| catch_up(&replays, position, &reads))).await;
        for (position, seen) in (COMPACTED..).zip(seen) {
            assert_eq!(seen, Some((position + 1..=LAST).filter(|revision| revision % 2 == 0).collect()));
        }
        assert_eq!(stalled.await, None);
        assert!(catch_up(&replays, 77, &reads).await.is_some());
        assert_eq!(reads.get(), 1 + 4, "the failed read, and one for each segment");
        tokio::time::sleep(2 * KEPT_FOR).await;
        assert!(replays.0.lock().kept.is_empty());
    }
}
