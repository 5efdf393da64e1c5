//! Watch cache: one watch of the whole store, in a ring buffer of recent revisions that serves all clients' watches.
//!
//! A client's watch is a position in the buffer, not a queue: a slow client needs little memory. Once the buffer has evicted
//! its position, its events are replayed from the store's history. Objects are encoded once for all clients.

use std::{
    collections::{HashMap, VecDeque},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use futures::{StreamExt, TryFutureExt, future::BoxFuture};
use parking_lot::RwLock;
use process_runtime::shutdown::Shutdown;
use proto::{
    etcdserverpb::{RangeRequest, WatchCreateRequest},
    mvccpb::KeyValue,
};
use tokio::{sync::watch, time::Instant};
use tokio_util::task::AbortOnDropHandle;
use tonic::Status;
use tracing::{info, warn};

use crate::{
    Entry, Interest, Store, Subscription, WatchIndex,
    change_log::{ChangeLog, Topic},
    event::{Event, ResourceLookup, Revision},
    is_outage, keys,
    replay::{History, Replays, Segment},
    shared_revisions::SharedRevisions,
};

/// Revisions in the buffer: at 1,000 writes per second the last 8 seconds.
const REVISIONS_MAX: usize = 8192;
/// Size of the values in the buffer.
const BYTES_MAX: usize = 32 << 20;
/// So much stays of compacted history, for watches that continue after a long pause in a quiet cluster.
const BYTES_KEPT: usize = 1 << 20;
/// Interval of the reads that check whether the store answers again.
const RETRY: Duration = Duration::from_millis(200);
/// Timeout of these reads.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
/// After this long without an answer the store counts as lost: clients should use another apiserver.
const OUTAGE_MAX: Duration = Duration::from_secs(2);

/// See [`WatchCache::coalesced`].
const TIMER_STEP: Duration = Duration::from_millis(100);

/// What the cache has after a given revision.
pub enum CacheRead {
    Revisions(Vec<Arc<Revision>>),
    /// Nothing newer.
    UpToDate,
    /// The next revisions are no longer in the buffer: replay them from the store.
    Evicted,
}

/// Why the cache stopped following the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FollowEnd {
    Stopped,
    /// The store compacted revisions that the cache has not seen: it must be filled again.
    Compacted,
}

#[derive(Default)]
struct Ring {
    revisions: VecDeque<Arc<Revision>>,
    /// The buffer has all changes after this revision.
    floor: u64,
    size_bytes: usize,
    /// The newest revision and value of each pod or large object that exists and has changed in the buffer, by key.
    newest: HashMap<Bytes, (u64, Bytes)>,
    /// Reads of the history up to `floor`.
    replays: Replays,
    evicted: ChangeLog,
    shared_revisions: SharedRevisions,
}

impl Ring {
    /// The store sends a separate copy of each large previous value, which a lagging watcher would keep in memory.
    fn share_previous_values(&self, revision: &mut Revision) {
        for event in &mut revision.events {
            if let Some((written, value)) = event.pod_or_large().and_then(|(key, _)| self.newest.get(key)) {
                event.share_previous_value(*written, value);
            }
        }
    }

    fn push(&mut self, revision: Arc<Revision>) {
        for (key, value) in revision.events.iter().filter_map(Event::pod_or_large) {
            // The key goes too: it may share a buffer with the old value.
            self.newest.remove(key);
            self.newest.extend(value.map(|value| (key.clone(), (revision.revision, value.clone()))));
        }
        self.size_bytes += revision.size_bytes;
        self.revisions.push_back(revision);
    }

    fn evict(&mut self) -> Option<Arc<Revision>> {
        let oldest = self.revisions.pop_front()?;
        self.size_bytes -= oldest.size_bytes;
        self.floor = oldest.revision;
        self.evicted.push(&oldest);
        for (key, _) in oldest.events.iter().filter_map(Event::pod_or_large) {
            if self.newest.get(key).is_some_and(|(newest, _)| *newest == oldest.revision) {
                self.newest.remove(key);
            }
        }
        Some(oldest)
    }
}

/// Recent changes of the store, for all watches of this apiserver.
pub struct WatchCache {
    store: Arc<dyn Store>,
    resource_lookup: ResourceLookup,
    ring: RwLock<Ring>,
    /// The newest revision seen.
    head: watch::Sender<u64>,
    index: Arc<WatchIndex>,
    is_store_lost: watch::Sender<bool>,
    started_at: Instant,
}

impl WatchCache {
    pub fn new(store: Arc<dyn Store>, resource_lookup: ResourceLookup) -> Self {
        Self {
            store,
            resource_lookup,
            ring: RwLock::default(),
            head: watch::Sender::new(0),
            index: Arc::default(),
            is_store_lost: watch::Sender::new(false),
            started_at: Instant::now(),
        }
    }

    /// Follows the store from the newest revision seen. Calls `observe` with each event before clients can see it.
    pub async fn follow(&self, observe: impl Fn(&Event) + Send + Sync, shutdown: &Shutdown) -> FollowEnd {
        // An earlier call may have been dropped during an outage.
        self.is_store_lost.send_replace(false);
        loop {
            let after = self.head();
            let ended = tokio::select! {
                () = shutdown.triggered() => return FollowEnd::Stopped,
                ended = self.follow_once(after, &observe) => ended,
            };
            match ended {
                Ok(FollowEnd::Stopped) => {
                    info!(revision = after, "the watch was closed by the store, restarting the watch")
                }
                Ok(FollowEnd::Compacted) => return FollowEnd::Compacted,
                Err(error) => warn!(revision = after, %error, "the store watch failed, restarting it"),
            }
            tokio::select! {
                () = shutdown.triggered() => return FollowEnd::Stopped,
                () = self.wait_for_store() => {}
            }
        }
    }

    /// Returns once the store answers again. After [`OUTAGE_MAX`] it counts as lost.
    async fn wait_for_store(&self) {
        let since = Instant::now();
        loop {
            tokio::time::sleep(RETRY).await;
            let probe = RangeRequest { key: Bytes::from_static(keys::ROOT.as_bytes()), ..RangeRequest::default() };
            let result = tokio::time::timeout(PROBE_TIMEOUT, self.store.range(probe)).await;
            let is_available = result.is_ok_and(|result| !result.is_err_and(|status| is_outage(&status)));
            if is_available || since.elapsed() > OUTAGE_MAX {
                self.is_store_lost.send_replace(!is_available);
            }
            if is_available {
                return;
            }
        }
    }

    /// Returns once the store counts as lost: clients should use another apiserver.
    pub async fn store_lost(&self) {
        // This cannot fail: the cache owns the sender.
        let _ = self.is_store_lost.subscribe().wait_for(|is_lost| *is_lost).await;
    }

    async fn follow_once(&self, after: u64, observe: &(impl Fn(&Event) + Send + Sync)) -> Result<FollowEnd, Status> {
        let mut responses = self.store.watch(watch_after(after)).await?;
        while let Some(response) = responses.next().await {
            let response = response?;
            if response.compact_revision > 0 {
                let compacted = response.compact_revision;
                warn!(revision = after, compacted, "the store compacted changes before they were read, relisting");
                return Ok(FollowEnd::Compacted);
            }
            if response.canceled {
                return Err(Status::unavailable(response.cancel_reason));
            }
            for revision in Revision::read(response, &self.resource_lookup) {
                revision.events.iter().for_each(observe);
                self.push(revision);
            }
        }
        Ok(FollowEnd::Stopped)
    }

    fn push(&self, mut revision: Arc<Revision>) {
        let head = revision.revision;
        {
            let mut ring = self.ring.write();
            if head <= ring.revisions.back().map_or(ring.floor, |last| last.revision) {
                return;
            }
            if let Some(revision) = Arc::get_mut(&mut revision) {
                ring.share_previous_values(revision);
            }
            ring.push(revision.clone());
            while ring.revisions.len() > REVISIONS_MAX || (ring.size_bytes > BYTES_MAX && ring.revisions.len() > 1) {
                ring.evict();
            }
        }
        self.index.publish(&revision);
        self.head.send_replace(head);
    }

    /// Frees revisions up to `compacted`. Otherwise a burst of writes would stay in memory until the next one.
    pub fn compact(&self, compacted: u64) {
        // Declared first, so that they are freed after the lock.
        let mut evicted = Vec::new();
        let mut ring = self.ring.write();
        while let Some(oldest) = ring.revisions.front()
            && oldest.revision <= compacted
            && ring.size_bytes - oldest.size_bytes >= BYTES_KEPT
        {
            evicted.extend(ring.evict());
        }
        ring.evicted.compact(compacted);
    }

    /// Empties the buffer; it continues after revision `floor`.
    pub fn reset(&self, floor: u64) {
        *self.ring.write() = Ring { floor, evicted: ChangeLog::after(floor), ..Ring::default() };
        self.index.reset(floor);
        self.head.send_replace(floor);
    }

    /// The newest revision seen.
    pub fn head(&self) -> u64 {
        *self.head.borrow()
    }

    /// A pod that has changed lately, as this server has last seen it. The store may have a newer one, or none.
    pub fn recent_pod(&self, key: &str) -> Option<Entry> {
        // The values of other large objects have a resourceVersion, so they differ from the stored ones.
        if !key.strip_prefix(keys::ROOT)?.starts_with("pods/") {
            return None;
        }
        let (key, (revision, value)) = {
            let ring = self.ring.read();
            ring.newest.get_key_value(key.as_bytes()).map(|(key, newest)| (key.clone(), newest.clone()))?
        };
        Entry::read(KeyValue { key, value, mod_revision: revision.cast_signed(), ..KeyValue::default() }).ok()
    }

    /// The first time from `deadline` on at which other watchers wake, too. Together they cost less than each by itself.
    pub fn coalesced(&self, deadline: Instant) -> Instant {
        let steps = deadline.saturating_duration_since(self.started_at).as_nanos().div_ceil(TIMER_STEP.as_nanos());
        let since_start = u64::try_from(steps * TIMER_STEP.as_nanos()).unwrap_or_default();
        deadline.max(self.started_at + Duration::from_nanos(since_start))
    }

    /// Watchers of this apiserver, and what wakes them.
    pub fn index(&self) -> &WatchIndex {
        &self.index
    }

    /// Notifies of changes that concern a watcher who has everything up to `position`.
    pub fn subscribe_to(&self, interests: Vec<Interest>, position: u64) -> Subscription {
        self.index.subscribe(interests, position)
    }

    /// Notifies of every new revision. For short waits: watchers use [`WatchCache::subscribe_to`].
    pub fn subscribe(&self) -> watch::Receiver<u64> {
        self.head.subscribe()
    }

    /// Waits until the cache has seen `revision`; false after `timeout`.
    pub async fn wait_for_revision(&self, revision: u64, timeout: Duration) -> bool {
        let mut heads = self.subscribe();
        matches!(tokio::time::timeout(timeout, heads.wait_for(|head| *head >= revision)).await, Ok(Ok(_)))
    }

    /// At most `limit` revisions after `position`.
    pub fn read_after(&self, position: u64, limit: usize) -> CacheRead {
        let ring = self.ring.read();
        if position < ring.floor {
            return CacheRead::Evicted;
        }
        let start = ring.revisions.partition_point(|revision| revision.revision <= position);
        if start == ring.revisions.len() {
            return CacheRead::UpToDate;
        }
        CacheRead::Revisions(ring.revisions.iter().skip(start).take(limit).cloned().collect())
    }

    /// Reads a watcher's revisions after an evicted `position` from the store's history.
    ///
    /// # Errors
    /// `OutOfRange` if the history is compacted.
    pub fn replay(&self, watcher: &Subscription, position: u64) -> BoxFuture<'static, Result<Segment, Status>> {
        let topics = Topic::of_interests(&watcher.interests);
        let (store, lookup, ring) = (self.store.clone(), self.resource_lookup.clone(), self.ring.read());
        let sparse = ring.evicted.find(&topics, position, ring.floor).map(|changes| {
            let (store, lookup, shared) = (store.clone(), lookup.clone(), ring.shared_revisions.clone());
            // A watcher whose client stalls is not polled.
            AbortOnDropHandle::new(tokio::spawn(async move { changes.read(&*store, &lookup, &shared).await }))
        });
        let open = move || history(store.clone(), lookup.clone(), position);
        let all = ring.replays.clone().segment(position, ring.floor, open);
        Box::pin(async move {
            // After a failure, the replay tells whether the history is compacted or an object is unreadable.
            if let Some(sparse) = sparse
                && let Ok(Ok(segment)) = sparse.await
            {
                return Ok(segment);
            }
            // Otherwise each stalled watcher would keep a whole segment in memory.
            let all = all.await?;
            let mut wanted = all.revisions_after(position).to_vec();
            wanted.retain(|revision| revision.events.iter().any(|event| Topic::any_matches(&topics, event)));
            Ok(Segment::unshared(position, all.end, wanted))
        })
    }
}

fn history(store: Arc<dyn Store>, resource_lookup: ResourceLookup, after: u64) -> History {
    let responses = async move { store.watch(watch_after(after)).await }.try_flatten_stream();
    let revisions = responses.map(move |response| {
        let response = response?;
        if response.compact_revision > 0 {
            return Err(Status::out_of_range("mvcc: required revision has been compacted"));
        }
        if response.canceled {
            return Err(Status::unavailable(response.cancel_reason));
        }
        Ok(Revision::read(response, &resource_lookup).collect())
    });
    revisions.boxed()
}

fn watch_after(revision: u64) -> WatchCreateRequest {
    WatchCreateRequest {
        key: Bytes::from_static(keys::ROOT.as_bytes()),
        range_end: keys::prefix_end(keys::ROOT.as_bytes()),
        start_revision: i64::try_from(revision).unwrap_or(i64::MAX).saturating_add(1),
        prev_kv: true,
        ..WatchCreateRequest::default()
    }
}

#[cfg(test)]
mod tests {
    use proto::{
        Kind, envelope,
        etcdserverpb::{PutRequest, RequestOp, TxnRequest, WatchResponse, request_op::Request},
        k8s::core::v1::ConfigMap,
        mvccpb,
    };

    use super::*;
    use crate::testing::MemoryStore;

    #[test]
    fn compaction_frees_old_revisions_but_for_the_newest() {
        let cache = WatchCache::new(Arc::new(MemoryStore::new()), Arc::new(|_, _| None));
        for revision in 1..=10 {
            cache.push(Arc::new(Revision { revision, size_bytes: BYTES_KEPT / 2, ..Revision::default() }));
        }
        for (compacted, floor) in [(3, 3), (10, 8)] {
            cache.compact(compacted);
            assert!(matches!(cache.read_after(floor - 1, 1), CacheRead::Evicted));
            assert!(matches!(cache.read_after(floor, 1), CacheRead::Revisions(next) if next[0].revision == floor + 1));
        }
    }

    fn cache() -> WatchCache {
        let lookup = |group: &str, plural: &str| proto::codec::schema().resource(group, plural);
        WatchCache::new(Arc::new(MemoryStore::new()), Arc::new(lookup))
    }

    fn config_map(namespace: &str, content: u8, mod_revision: i64) -> KeyValue {
        let key = format!("{}configmaps/{namespace}/web", keys::ROOT).into();
        let mut object = ConfigMap::default();
        object.meta_mut().annotations.insert("text".into(), content.to_string().repeat(5_000));
        let value = envelope::wrap("v1", "ConfigMap", &object.encode_vec()).into();
        KeyValue { key, value, mod_revision, ..KeyValue::default() }
    }

    #[test]
    fn each_version_of_a_large_object_is_in_memory_once() {
        for (previous, is_shared) in [(1, true), (2, false)] {
            let (cache, replaced) = (cache(), config_map("a", previous, previous.into()));
            let changes = [(config_map("a", 1, 1), None), (config_map("a", 3, 3), Some(replaced))];
            let events = changes.map(|(kv, prev_kv)| mvccpb::Event { kv: Some(kv), prev_kv, ..Default::default() });
            let response = WatchResponse { events: events.into(), ..WatchResponse::default() };
            Revision::read(response, &cache.resource_lookup).for_each(|revision| cache.push(revision));
            assert!(cache.recent_pod(&format!("{}configmaps/a/web", keys::ROOT)).is_none());
            let ring = cache.ring.read();
            let (first, second) = (ring.revisions[0].events[0].object().unwrap(), &ring.revisions[1].events[0]);
            assert_eq!(first.metadata().unwrap().resource_version, "1");
            assert_eq!(first.raw.as_ptr() == second.previous_raw().unwrap().as_ptr(), is_shared);
            let before = second.previous_object().unwrap().metadata().unwrap();
            assert_eq!(before.resource_version, "3");
            assert_eq!(before.annotations["text"], previous.to_string().repeat(5_000));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn replay_keeps_only_the_revisions_of_its_watcher() {
        let (cache, mut last) = (cache(), 0);
        for namespace in ["a", "b", "a", "b"] {
            let KeyValue { key, value, .. } = config_map(namespace, 1, 0);
            let put = Request::RequestPut(PutRequest { key, value, ..PutRequest::default() });
            let txn = TxnRequest { success: vec![RequestOp { request: Some(put) }], ..TxnRequest::default() };
            last = cache.store.txn(txn).await.unwrap().header.unwrap().revision.unsigned_abs();
        }
        cache.reset(last);
        let resource = (cache.resource_lookup)("", "configmaps").unwrap();
        let watcher = cache.subscribe_to(vec![Interest { resource, namespace: "a".into(), name: None, node: None }], 0);
        let segment = cache.replay(&watcher, last - 4).await.unwrap();
        let kept: Vec<_> = segment.revisions_after(0).iter().map(|revision| revision.revision).collect();
        assert_eq!((kept, segment.end), (vec![last - 3, last - 1], last));
    }
}
