//! The keys of changes that the watch cache has evicted.
//!
//! A watcher that wants a small part of them, such as a kubelet or a proxy that lags during a rollout, reads just those
//! revisions from the store.

use std::{
    collections::VecDeque,
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
    sync::Arc,
};

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use proto::{
    codec::ResourceInfo,
    etcdserverpb::{RangeRequest, WatchResponse},
    mvccpb::{self, KeyValue, event::EventType},
};
use tonic::Status;

use crate::{
    Event, Interest, Revision, Segment, Store, event::ResourceLookup, shared_revisions::SharedRevisions,
    watch_index::resource_key,
};

/// A record takes about 100 bytes.
const RECORDS_MAX: usize = 1 << 17;
/// Limits how long one search holds the cache's lock.
const SCANNED_MAX: usize = 1 << 14;
/// A search ends with the revision in which it has found this many changes.
const FOUND_MAX: usize = 16;
/// A watcher joins a replay if it wants more than one in this many changes, or if their revisions have too many others.
const SPARSENESS_MIN: usize = 4;
const READ_MAX: usize = 256;
/// The number of changes in which that share is counted. Controllers write one resource in bursts.
const SAMPLED: usize = 1024;
/// The revisions that one watcher reads at a time.
const CONCURRENT_READS: usize = 4;

#[derive(Hash)]
enum Scope<'a> {
    Namespace(&'a str),
    Name(&'a str),
    Node(&'a str),
}

/// The hash of a resource and a scope. A collision costs only a read, because watchers filter what they receive.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Topic(u32);

impl Topic {
    fn new(resource: &ResourceInfo, scope: Scope) -> Self {
        Self(BuildHasherDefault::<DefaultHasher>::new().hash_one((resource_key(resource), scope)) as u32)
    }

    /// The topics of a watcher, sorted.
    pub(super) fn of_interests(interests: &[Interest]) -> Vec<Self> {
        let topics = interests.iter().map(|interest| match (&interest.name, &interest.node) {
            (Some(name), _) => Self::new(interest.resource, Scope::Name(name)),
            (None, Some(node)) => Self::new(interest.resource, Scope::Node(node)),
            (None, None) => Self::new(interest.resource, Scope::Namespace(&interest.namespace)),
        });
        let mut topics: Vec<Self> = topics.collect();
        topics.sort_unstable();
        topics
    }

    /// Whether a watcher with these sorted topics may want the event.
    pub(super) fn any_matches(topics: &[Self], event: &Event) -> bool {
        Self::of_event(event).is_none_or(|found| found.iter().any(|topic| topics.binary_search(topic).is_ok()))
    }

    /// `None` for a pod whose node is unknown.
    fn of_event(event: &Event) -> Option<[Self; 5]> {
        let nodes = if event.pod().is_some() { event.node_names()? } else { [None; 2] };
        let [new, old] = nodes.map(|node| node.map_or(Scope::Namespace(""), Scope::Node));
        let scopes = [Scope::Namespace(""), Scope::Namespace(&event.namespace), Scope::Name(&event.name), new, old];
        Some(scopes.map(|scope| Self::new(event.resource, scope)))
    }
}

#[derive(Clone)]
struct Record {
    revision: u64,
    topics: [Topic; 5],
    key: Box<[u8]>,
}

#[derive(Default)]
pub(super) struct ChangeLog {
    records: VecDeque<Record>,
    /// The log has all evicted changes after this revision.
    floor: u64,
}

impl ChangeLog {
    pub(super) fn after(floor: u64) -> Self {
        Self { records: VecDeque::new(), floor }
    }

    pub(super) fn push(&mut self, evicted: &Revision) {
        for event in &evicted.events {
            let Some(topics) = Topic::of_event(event) else { return self.compact(evicted.revision) };
            if self.records.len() == RECORDS_MAX
                && let Some(oldest) = self.records.pop_front()
            {
                self.floor = self.floor.max(oldest.revision);
            }
            self.records.push_back(Record { revision: evicted.revision, topics, key: event.key().into() });
        }
    }

    /// Forgets the changes up to `revision`.
    pub(super) fn compact(&mut self, revision: u64) {
        self.floor = self.floor.max(revision);
        self.records.drain(..self.records.partition_point(|record| record.revision <= revision));
        if self.records.is_empty() {
            self.records.shrink_to_fit();
        }
    }

    /// The next changes of `topics` between `position` and the `last` evicted revision. `None` if the watcher needs a replay.
    pub(super) fn find(&self, topics: &[Topic], position: u64, last: u64) -> Option<SparseChanges> {
        if position < self.floor {
            return None;
        }
        let start = self.records.partition_point(|record| record.revision <= position);
        let is_wanted = |record: &Record| record.topics.iter().any(|topic| topics.binary_search(topic).is_ok());
        let mut found = SparseChanges { after: position, end: last, records: Vec::new() };
        let (mut revision, mut revision_start) = (position, start);
        for (index, record) in (start..).zip(self.records.range(start..)) {
            if record.revision > revision {
                if found.records.len() >= FOUND_MAX || index - start >= SCANNED_MAX {
                    found.end = revision;
                    break;
                }
                (revision, revision_start) = (record.revision, index);
            }
            if is_wanted(record) && found.records.last().is_none_or(|added| added.revision < revision) {
                // The whole revision, because watchers with other topics share it.
                let all = self.records.range(revision_start..).take_while(|other| other.revision == revision);
                found.records.extend(all.take(READ_MAX + 1).cloned());
            }
        }
        let is_sparse = || {
            let sample = self.records.range(start..).take(SAMPLED);
            sample.clone().filter(|record| is_wanted(record)).count() * SPARSENESS_MIN <= sample.len()
        };
        (found.records.len() < FOUND_MAX || (found.records.len() <= READ_MAX && is_sparse())).then_some(found)
    }
}

/// The revisions in a range that have changes for one watcher.
pub(super) struct SparseChanges {
    after: u64,
    end: u64,
    records: Vec<Record>,
}

impl SparseChanges {
    pub(super) async fn read(
        self,
        store: &dyn Store,
        lookup: &ResourceLookup,
        shared: &SharedRevisions,
    ) -> Result<Segment, Status> {
        let revisions = self.records.chunk_by(|one, other| one.revision == other.revision);
        let reads: Vec<_> =
            revisions.map(|records| shared.get(records[0].revision, read_revision(records, store, lookup))).collect();
        let revisions = stream::iter(reads).buffered(CONCURRENT_READS).try_collect().await?;
        Ok(Segment::unshared(self.after, self.end, revisions))
    }
}

/// Reads each object of one revision as it was before and after its change.
async fn read_revision(
    records: &[Record],
    store: &dyn Store,
    lookup: &ResourceLookup,
) -> Result<Arc<Revision>, Status> {
    let mut events = Vec::with_capacity(records.len());
    for record in records {
        let (key, revision) = (Bytes::copy_from_slice(&record.key), record.revision.cast_signed());
        let get = |revision| store.range(RangeRequest { key: key.clone(), revision, ..RangeRequest::default() });
        let (mut old, mut new) = tokio::try_join!(get(revision - 1), get(revision))?;
        let (kind, kv) = match new.kvs.pop() {
            Some(kv) => (EventType::Put, kv),
            None => (EventType::Delete, KeyValue { key, mod_revision: revision, ..KeyValue::default() }),
        };
        events.push(mvccpb::Event { r#type: kind.into(), kv: Some(kv), prev_kv: old.kvs.pop() });
    }
    let revision = Revision::read(WatchResponse { events, ..WatchResponse::default() }, lookup).next();
    revision.ok_or_else(|| Status::internal("a revision in the change log has no changes"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each revision from 1 to 30,000 has three changes. Those of every hundredth have topic 1.
    fn log() -> ChangeLog {
        let record = |revision| Record { revision, topics: [Topic((revision % 100 == 0).into()); 5], key: [].into() };
        ChangeLog { records: (1..=30_000).flat_map(|revision| [revision; 3]).map(record).collect(), floor: 0 }
    }

    #[test]
    fn successive_searches_find_each_change_once_and_never_split_a_revision() {
        let (log, mut position, mut seen) = (log(), 100, Vec::new());
        while position < 30_005 {
            let found = log.find(&[Topic(1), Topic(7)], position, 30_005).unwrap();
            assert!(found.records.len() < FOUND_MAX + 3);
            seen.extend(found.records.iter().map(|record| record.revision));
            position = found.end;
        }
        assert_eq!(seen, (2..=300).flat_map(|hundreds| [hundreds * 100; 3]).collect::<Vec<_>>());
        assert_eq!(log.find(&[Topic(7)], 0, 30_005).unwrap().end, SCANNED_MAX.div_ceil(3) as u64);
    }

    #[test]
    fn frequent_changes_and_forgotten_revisions_need_a_replay() {
        let mut log = log();
        assert!(log.find(&[Topic(0)], 0, 30_000).is_none());
        log.compact(100);
        assert!(log.find(&[Topic(1)], 99, 30_000).is_none());
        assert_eq!(log.find(&[Topic(1)], 100, 30_000).unwrap().records[0].revision, 200);
    }
}
