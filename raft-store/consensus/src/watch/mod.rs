//! Watches: a buffer of recent revisions, shared by all watchers, and a cursor per watcher.
//!
//! A watcher only has a cursor. Within the buffer it is served from memory, before it from the history on disk. If its
//! revision is compacted, the watch ends with an error. So a slow watcher needs no memory and misses nothing.

mod key_wait;
mod watcher;

use std::{collections::VecDeque, sync::Arc};

use parking_lot::RwLock;
use prost::Message;
use proto::mvccpb::{Event, event::EventType};
use tokio::sync::watch;

pub use watcher::{WatchFilter, WatchUpdate, Watcher};

/// So much stays of compacted history, for watchers that are only a moment behind.
const BYTES_KEPT: usize = 1 << 20;

/// Event limit while there are no watchers. A new watch that starts further back reads the history.
const UNWATCHED_EVENTS_MAX: usize = 1_024;

/// Size limits of the shared buffer.
#[derive(Clone, Copy, Debug)]
pub struct BufferLimits {
    pub events_max: usize,
    pub bytes_max: usize,
}

impl Default for BufferLimits {
    fn default() -> BufferLimits {
        BufferLimits { events_max: 16_384, bytes_max: 16 << 20 }
    }
}

/// The events of one revision, with their previous values.
#[derive(Debug)]
pub struct RevisionEvents {
    pub revision: i64,
    pub events: Vec<Event>,
    bytes: usize,
}

/// The change in the number of keys since the hub was last reset, and the number of that reset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyCount {
    pub generation: u64,
    pub revision: i64,
    pub keys: i64,
}

/// The shared buffer, and a notification for those that have read all of it.
#[derive(Debug)]
pub struct WatchHub {
    ring: RwLock<Ring>,
    newest: watch::Sender<i64>,
    bounds: BufferLimits,
}

#[derive(Debug, Default)]
struct Ring {
    /// Without gaps.
    revisions: VecDeque<Arc<RevisionEvents>>,
    events: usize,
    bytes: usize,
    /// Revisions up to this one are not in the buffer.
    floor: i64,
    /// Change in the number of keys since the reset, and the number of resets.
    keys: i64,
    generation: u64,
    waiters: key_wait::Waiters,
}

impl Ring {
    fn newest(&self) -> i64 {
        self.revisions.back().map_or(self.floor, |newest| newest.revision)
    }

    /// Adds revisions. Returns the oldest ones, which no longer fit.
    fn take(&mut self, next: Vec<Arc<RevisionEvents>>, bounds: BufferLimits) -> Vec<Arc<RevisionEvents>> {
        for revision in next {
            self.keys += revision.events.iter().map(growth).sum::<i64>();
            self.waiters.wake_changed(&revision);
            self.events += revision.events.len();
            self.bytes += revision.bytes;
            self.revisions.push_back(revision);
        }
        let mut forgotten = Vec::new();
        while (self.events > bounds.events_max || self.bytes > bounds.bytes_max) && self.revisions.len() > 1 {
            forgotten.extend(self.evict());
        }
        forgotten
    }

    fn evict(&mut self) -> Option<Arc<RevisionEvents>> {
        let oldest = self.revisions.pop_front()?;
        self.events -= oldest.events.len();
        self.bytes -= oldest.bytes;
        self.floor = oldest.revision;
        Some(oldest)
    }
}

fn growth(event: &Event) -> i64 {
    match event.r#type() {
        EventType::Delete => -1,
        EventType::Put => i64::from(event.kv.as_ref().is_some_and(|kv| kv.version == 1)),
    }
}

impl WatchHub {
    pub fn new(bounds: BufferLimits) -> WatchHub {
        WatchHub { ring: RwLock::default(), newest: watch::Sender::new(0), bounds }
    }

    /// Publishes revisions with their events. They must already be readable.
    pub fn publish(&self, revisions: Vec<(i64, Vec<Event>)>) {
        let Some((newest, _)) = revisions.last() else { return };
        let newest = *newest;
        let known = revisions.into_iter().map(|(revision, events)| {
            let bytes = events.iter().map(Message::encoded_len).sum();
            Arc::new(RevisionEvents { revision, events, bytes })
        });
        let known: Vec<Arc<RevisionEvents>> = known.collect();
        let mut bounds = self.bounds;
        if self.watchers() == 0 {
            bounds.events_max = bounds.events_max.min(UNWATCHED_EVENTS_MAX);
        }
        let forgotten = self.ring.write().take(known, bounds);
        self.newest.send_replace(newest);
        drop(forgotten);
    }

    /// Frees revisions before `compacted`. Otherwise a burst of writes would stay in memory until the next one.
    pub fn compact(&self, compacted: i64) {
        // Declared first, so that they are freed after the lock.
        let mut evicted = Vec::new();
        let mut ring = self.ring.write();
        while let Some(oldest) = ring.revisions.front()
            && oldest.revision < compacted
            && ring.bytes - oldest.bytes >= BYTES_KEPT
        {
            evicted.extend(ring.evict());
        }
    }

    /// Resets the buffer to start after `revision`.
    pub fn restart(&self, revision: i64) {
        let mut ring = self.ring.write();
        let next = ring.newest() + 1;
        ring.waiters.wake_all(next);
        *ring = Ring { floor: revision, generation: ring.generation + 1, ..Ring::default() };
        drop(ring);
        self.newest.send_replace(revision);
    }

    pub fn growth(&self) -> KeyCount {
        let ring = self.ring.read();
        KeyCount { generation: ring.generation, revision: ring.newest(), keys: ring.keys }
    }

    /// Number of watchers.
    pub fn watchers(&self) -> usize {
        self.newest.receiver_count()
    }

    pub fn newest(&self) -> i64 {
        *self.newest.borrow()
    }

    /// Appends the revisions from `from` on, up to about `bytes_max`; `None` if they are no longer in the buffer.
    fn revisions_from(&self, from: i64, bytes_max: usize, found: &mut Vec<Arc<RevisionEvents>>) -> Option<()> {
        let ring = self.ring.read();
        if from <= ring.floor {
            return None;
        }
        let start = ring.revisions.partition_point(|known| known.revision < from);
        let mut bytes = 0;
        found.extend(
            ring.revisions
                .range(start..)
                .take_while(|known| {
                    let fits = bytes <= bytes_max;
                    bytes += known.bytes;
                    fits
                })
                .cloned(),
        );
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use proto::mvccpb::KeyValue;

    use super::*;

    #[test]
    fn compaction_frees_old_revisions_but_for_the_newest() {
        let hub = WatchHub::new(BufferLimits::default());
        let kv = Some(KeyValue { value: vec![0_u8; BYTES_KEPT / 2].into(), ..KeyValue::default() });
        let event = Event { kv, ..Event::default() };
        hub.publish((1..=10).map(|revision| (revision, vec![event.clone()])).collect());
        for (compacted, first) in [(3, 3), (10, 9)] {
            hub.compact(compacted);
            let mut found = Vec::new();
            assert!(hub.revisions_from(first - 1, 0, &mut found).is_none());
            hub.revisions_from(first, 0, &mut found).unwrap();
            assert_eq!(found[0].revision, first);
        }
    }

    #[test]
    fn buffer_is_smaller_without_watchers() {
        let hub = WatchHub::new(BufferLimits::default());
        let watcher = hub.newest.subscribe();
        hub.publish((1..=2_000).map(|revision| (revision, vec![Event::default()])).collect());
        assert_eq!(hub.ring.read().events, 2_000);
        drop(watcher);
        hub.publish(vec![(2_001, vec![Event::default()])]);
        assert_eq!(hub.ring.read().events, UNWATCHED_EVENTS_MAX);
    }
}
