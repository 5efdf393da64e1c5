//! watch: initial objects and changes of several selections on one stream, in revision order.
//!
//! A watcher sleeps until a change concerns it, and reads the watch cache from there. If the cache no longer has that
//! revision, it replays the store's history until it has caught up.

use std::{sync::Arc, time::Duration};

use apiserver_admission::versions::VersionConverter;
use apiserver_auth::attributes::Attributes;
use apiserver_kinds::{
    Filter, RegisteredResource,
    conversion::{self, Convert},
};
use apiserver_request::{
    Batch, CUSTOM_ARM, Change, ChangeKind, StoredObject, Target, WatchSet, WatchStream,
    state::{RequestState, Seat},
    status_error::{Result, StatusError},
    verbs::Verb,
};
use apiserver_storage::{CacheRead, Event, Interest, Marks, Objects, Revision, Subscription, WatchCache, keys};
use futures::{StreamExt, future::BoxFuture, stream::BoxStream};
use process_runtime::shutdown::Shutdown;
use prometheus::IntCounter;
use proto::codec::ResourceInfo;
use tokio::{sync::mpsc, time::Instant};
use tonic::Status;
use tracing::Instrument;

use super::{Api, node_pods::PodsOnNode, pod_view::PodView, read::effective_namespace};
use crate::heartbeats::WatchGuard;

/// Batches buffered for one client. Small: a slow client waits as a position in the watch cache, not as a queue.
const BUFFERED_BATCHES: usize = 16;
/// Largest page when reading the initial objects.
const INITIAL_PAGE: i64 = 500;
/// A batch of initial objects is sent once it has this size.
const INITIAL_BATCH_BYTES: usize = 2 << 20;
/// Revisions read from the watch cache at once.
const REVISIONS_PER_READ: usize = 64;
/// Shortest interval of bookmarks while there are changes that the watch does not select.
const BOOKMARK_INTERVAL: Duration = Duration::from_secs(1);
/// Interval of bookmarks while nothing changes, as a heartbeat.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(10);
/// Bookmarks per second for all watchers together. More watchers get them less often, up to the heartbeat.
const BOOKMARKS_PER_SECOND: u32 = 500;
/// How long a watch goes on after the definition of its resource was replaced or removed, to deliver what happened before.
const LAST_CHANGES: Duration = Duration::from_secs(1);
/// Selections per watch; each is compared with every event.
pub const SETS_MAX: usize = 4096;

/// Shortest lifetime of a watch whose client requests none. Rights are checked at its start only.
const LIFETIME_MIN: Duration = Duration::from_secs(30 * 60);

/// The lifetime of a watch whose client requests none: random, up to twice the shortest, so that not all watches end at the
/// same time.
pub fn random_lifetime() -> Duration {
    LIFETIME_MIN.mul_f64(1.0 + rand::random::<f64>())
}

/// A [`WatchSet`] with parsed selectors.
struct Selector {
    registered: Arc<RegisteredResource>,
    /// Triggered when the definition of a custom resource changes.
    replaced: Option<Shutdown>,
    namespace: String,
    name: String,
    filter: Filter,
    view: PodView,
    from: u64,
    /// Counts the events that the client gets.
    events: IntCounter,
    _heartbeats: Vec<WatchGuard>,
}

impl Selector {
    /// Which changes wake the watcher.
    fn interest(&self) -> Interest {
        let named = &self.registered.info.resource;
        let node = self.filter.required_node().filter(|_| named.group.is_empty() && named.plural == "pods");
        Interest {
            resource: self.registered.info,
            namespace: self.namespace.clone(),
            name: Some(self.name.clone()).filter(|name| !name.is_empty()),
            node: node.map(str::to_owned),
        }
    }

    fn covers(&self, event: &Event) -> bool {
        self.registered.is_same(event.resource)
            && event.revision > self.from
            && (self.namespace.is_empty() || self.namespace == event.namespace)
            && (self.name.is_empty() || self.name == event.name)
    }

    /// The change that the client sees. An object that starts to match is added, one that no longer matches is deleted.
    async fn change(&self, index: usize, event: &Event, converter: &VersionConverter) -> Result<Option<Change>> {
        if !self.covers(event) {
            return Ok(None);
        }
        let (matches, matched) = if self.filter.is_everything() {
            (!event.is_deletion(), !event.is_creation())
        } else if self.filter.reads_custom_fields() {
            let mut found = [false; 2];
            for (found, object) in found.iter_mut().zip([event.object(), event.previous_object()]) {
                if let Some(object) = object {
                    *found = self.filter.matches_object(&converter.event(&self.registered, object).await?.raw);
                }
            }
            found.into()
        } else {
            let matches = event.object().is_some_and(|new| self.filter.matches(|| event.labels(), &new.raw));
            let matched =
                event.previous_object().is_some_and(|old| self.filter.matches(|| event.previous_labels(), &old.raw));
            (matches, matched)
        };
        let (kind, object) = match (matches, matched) {
            (true, false) => (ChangeKind::Added, event.object()),
            (true, true) => (ChangeKind::Modified, event.object()),
            (false, true) => (ChangeKind::Deleted, event.previous_object()),
            (false, false) => return Ok(None),
        };
        let Some(object) = object else { return Ok(None) };
        let object = converter.event(&self.registered, object).await?;
        Ok(Some(Change { kind, set: index, object }))
    }
}

impl Api {
    /// Watches several selections on one stream.
    ///
    /// # Errors
    /// 400 for an invalid selector, 403. If the history is compacted, 410 is the stream's last item.
    pub fn watch<'a>(&'a self, state: &'a RequestState, sets: Vec<WatchSet>) -> BoxFuture<'a, Result<WatchStream>> {
        Box::pin(async move {
            if sets.is_empty() || sets.len() > SETS_MAX {
                return Err(StatusError::bad_request(format!(
                    "a watch must have 1 to {SETS_MAX} sets, not {}",
                    sets.len()
                )));
            }
            let requested: Vec<_> = sets.iter().map(|set| set.resource).collect();
            let mut selectors = Vec::with_capacity(sets.len());
            for set in sets {
                selectors.push(self.selector(state, set).await?);
            }
            let mut on_node = None;
            if let Some(index) = selectors.iter().position(|set| set.from == 0 && set.filter.required_node().is_some())
            {
                let set = &selectors[index];
                let pods = self.pods_on_node(&set.registered, &set.namespace, &set.filter).await?;
                on_node = pods.map(|pods| (index, pods));
            }
            let (sender, receiver) = mpsc::channel(BUFFERED_BATCHES);
            let watcher = Watcher {
                objects: self.objects.clone(),
                watch_cache: self.watch_cache.clone(),
                converter: self.admission.cluster.version_converter(),
                shutdown: self.shutdown.clone(),
                seat: state.take_seat(),
                selectors,
                on_node,
                sender,
            };
            tokio::spawn(watcher.run().in_current_span());
            let batches = tokio_stream::wrappers::ReceiverStream::new(receiver);
            if requested.iter().all(|resource| conversion::of(resource).is_none()) {
                return Ok(batches.boxed());
            }
            Ok(batches.map(move |batch| convert(&requested, batch?)).boxed())
        })
    }

    /// Authorizes a selection and parses its selectors.
    async fn selector(&self, state: &RequestState, set: WatchSet) -> Result<Selector> {
        let target = Target { resource: set.resource, namespace: &set.namespace, name: &set.name, subresource: "" };
        target.check_object_verb(Verb::Watch)?;
        let named = &set.resource.resource;
        let (registered, replaced) = if set.resource.arm == CUSTOM_ARM {
            // Both of the same definition.
            let definition = self.catalog.definition(&named.group, &named.plural);
            let definition = definition.ok_or_else(StatusError::unknown_resource)?;
            (definition.version(&named.version).cloned(), Some(definition.replaced.clone()))
        } else {
            (self.catalog.of(set.resource), None)
        };
        let registered = registered.ok_or_else(|| StatusError::method_not_supported(set.resource, "watch"))?;
        let filter = Filter::compile(set.resource, &registered, &set.selection)?;
        self.authorize_selection(state, Verb::Watch, &target, &set.selection).await?;
        let view = PodView::of(state, set.resource, &set.selection)?;
        let namespace = effective_namespace(&target, &filter).to_owned();
        let name =
            if set.name.is_empty() { filter.required_name().unwrap_or_default() } else { target.name }.to_owned();
        let watched = Attributes { name: &name, ..Attributes::of(Verb::Watch, &target) };
        let _heartbeats = self.options.heartbeats.watch_guards(state, &watched);
        let events = self.metrics.watch_events(set.resource);
        Ok(Selector { registered, replaced, namespace, name, filter, view, from: set.from, events, _heartbeats })
    }
}

/// The interval at which so many watchers get bookmarks.
fn bookmark_interval(watchers: usize) -> Duration {
    let watchers = u32::try_from(watchers).unwrap_or(u32::MAX);
    (Duration::from_secs(1) * watchers / BOOKMARKS_PER_SECOND).clamp(BOOKMARK_INTERVAL, HEARTBEAT_INTERVAL)
}

/// # Errors
/// 410 if this server does not know all of a change: the client has to list again.
fn check_complete(event: &Event) -> Result<()> {
    let missing = if event.lacks_previous_object() {
        // It is unknown which selections a deletion or change concerns.
        "the store has no previous version of the object"
    } else if event.is_unreadable() {
        "this server cannot read the object"
    } else {
        return Ok(());
    };
    Err(StatusError::expired(format!("too old resource version: {missing} at revision {}", event.revision)))
}

/// Converts the objects of a batch to the requested API versions; `requested` has one resource per [`WatchSet`].
fn convert(requested: &[&'static ResourceInfo], mut batch: Batch) -> Result<Batch> {
    for change in batch.changes.iter_mut().filter(|change| conversion::of(requested[change.set]).is_some()) {
        let stored = &change.object;
        let stored = StoredObject::new(stored.resource, stored.revision, stored.raw.clone());
        change.object = Arc::new(stored.converted_to(requested[change.set])?);
    }
    Ok(batch)
}

/// Why a watch ends.
enum WatchEnd {
    /// The client has closed the watch, or the server stops.
    Disconnected,
    Failed(StatusError),
}

impl From<StatusError> for WatchEnd {
    fn from(error: StatusError) -> Self {
        Self::Failed(error)
    }
}

impl From<Status> for WatchEnd {
    fn from(status: Status) -> Self {
        Self::Failed(apiserver_storage::store_error(status))
    }
}

/// Returns when one of them is triggered.
async fn any_of(replaced: &[Shutdown]) {
    if replaced.is_empty() {
        return std::future::pending().await;
    }
    futures::future::select_all(replaced.iter().map(|replaced| Box::pin(replaced.triggered()))).await;
}

/// The task of one watch.
struct Watcher {
    objects: Objects,
    converter: VersionConverter,
    watch_cache: Arc<WatchCache>,
    shutdown: Shutdown,
    /// Held until the current objects have been sent, which is the dear part.
    seat: Option<Seat>,
    selectors: Vec<Selector>,
    /// The initial objects of one selector, if they are the pods of a node.
    on_node: Option<(usize, PodsOnNode)>,
    sender: mpsc::Sender<Result<Batch>>,
}

impl Watcher {
    async fn run(mut self) {
        let shutdown = self.shutdown.clone();
        let (sender, watch_cache) = (self.sender.clone(), self.watch_cache.clone());
        let replaced: Vec<Shutdown> = self.selectors.iter().filter_map(|set| set.replaced.clone()).collect();
        let error = tokio::select! {
            () = shutdown.triggered() => return,
            () = sender.closed() => return,
            // The client watches on from its last revision, if the resource is still served.
            () = async {
                any_of(&replaced).await;
                tokio::time::sleep(LAST_CHANGES).await;
            } => return,
            () = watch_cache.store_lost() => {
                StatusError::unavailable("this server cannot reach the store: resume the watch on another server")
            }
            ended = self.deliver() => match ended {
                Err(WatchEnd::Failed(error)) => error,
                Ok(()) | Err(WatchEnd::Disconnected) => return,
            },
        };
        let _ = sender.send(Err(error)).await;
    }

    async fn deliver(&mut self) -> Result<(), WatchEnd> {
        self.send_initial_objects().await?;
        self.seat = None;
        let position = self.selectors.iter().map(|set| set.from).min().unwrap_or(0);
        // Another apiserver may be ahead of this one's cache. But a revision that the store has not reached means that the
        // store was restored from a backup.
        if position > self.watch_cache.head() && position > self.objects.revision().await?.unsigned_abs() {
            let message = format!("too large resource version: {position} is newer than the store's current revision");
            return Err(StatusError::expired(message).into());
        }
        let interests = self.selectors.iter().map(Selector::interest).collect();
        let subscription = self.watch_cache.subscribe_to(interests, position);
        self.follow(&subscription, position).await
    }

    /// Sends the current objects for all selections that request them, at one revision.
    async fn send_initial_objects(&mut self) -> Result<(), WatchEnd> {
        let mut revision = self.on_node.as_ref().map_or(0, |(_, pods)| pods.revision);
        for index in 0..self.selectors.len() {
            if self.selectors[index].from == 0 {
                revision = self.send_initial_objects_of(index, revision).await?;
            }
        }
        self.on_node = None;
        if revision == 0 {
            return Ok(());
        }
        let revision = revision.unsigned_abs();
        for set in self.selectors.iter_mut().filter(|set| set.from == 0) {
            set.from = revision;
        }
        // Other selections may start at an older revision: the bookmark is the oldest one.
        let delivered = self.selectors.iter().map(|set| set.from).min().unwrap_or(revision);
        self.send(Batch { revision: delivered, synced: true, ..Batch::default() }).await?;
        Ok(())
    }

    async fn send_initial_objects_of(&self, index: usize, mut revision: i64) -> Result<i64, WatchEnd> {
        let set = &self.selectors[index];
        // The first page is small, since the size of the objects is not known yet.
        let (mut after, mut limit) = (String::new(), INITIAL_PAGE / 10);
        let resource = set.registered.info;
        let prefix = if set.name.is_empty() || (set.namespace.is_empty() && resource.resource.namespaced) {
            keys::prefix(resource, &set.namespace)
        } else {
            keys::object(resource, &set.namespace, &set.name)
        };
        loop {
            let page = match &self.on_node {
                Some((of, pods)) if *of == index => pods.read(&self.objects).await?,
                _ => self.objects.list(&prefix, &after, limit, revision).await?,
            };
            revision = page.revision;
            let is_last = page.remaining == 0;
            let (count, mut bytes_read) = (page.entries.len(), 0);
            let (mut changes, mut bytes) = (Vec::new(), 0);
            for entry in self.converter.entries(&set.registered, page.entries).await? {
                bytes_read += entry.raw.len();
                let is_named = set.name.is_empty() || entry.key.rsplit('/').next() == Some(set.name.as_str());
                if is_named && set.filter.matches_object(&entry.raw) {
                    let object = Arc::new(entry.object(set.registered.info)?);
                    changes.push(Change { kind: ChangeKind::Added, set: index, object });
                    bytes += entry.raw.len();
                }
                after = entry.key;
                if bytes >= INITIAL_BATCH_BYTES {
                    self.send_initial_batch(revision, std::mem::take(&mut changes)).await?;
                    bytes = 0;
                }
            }
            self.send_initial_batch(revision, changes).await?;
            // The next page should fill about four batches.
            limit = (4 * INITIAL_BATCH_BYTES * count / bytes_read.max(1)).clamp(1, INITIAL_PAGE as usize) as i64;
            if is_last {
                return Ok(revision);
            }
        }
    }

    async fn send_initial_batch(&self, revision: i64, changes: Vec<Change>) -> Result<(), WatchEnd> {
        if changes.is_empty() {
            return Ok(());
        }
        self.send(Batch { revision: revision.unsigned_abs(), changes, initial: true, synced: false }).await
    }

    /// Sends changes and bookmarks until the client disconnects.
    async fn follow(&self, subscription: &Subscription, mut position: u64) -> Result<(), WatchEnd> {
        let (mut last_sent_revision, mut last_sent) = (position, Instant::now());
        // Each kubelet has such a watch, and needs bookmarks only to resume it.
        let is_of_node = self.selectors.iter().any(|set| set.interest().node.is_some());
        loop {
            let (head, unread) = subscription.take_unread();
            if unread.is_empty() {
                position = position.max(head);
            } else if let Some(revision) = self.send_marked(&mut position, unread).await? {
                (last_sent_revision, last_sent) = (revision, Instant::now());
            }
            let interval = if is_of_node { HEARTBEAT_INTERVAL } else { bookmark_interval(subscription.watchers()) };
            let is_due = match last_sent.elapsed() {
                elapsed if position > last_sent_revision => elapsed >= interval,
                elapsed => elapsed >= HEARTBEAT_INTERVAL,
            };
            if is_due {
                self.send_bookmark(position).await?;
                (last_sent_revision, last_sent) = (position, Instant::now());
            }
            // Changes that do not concern the watcher do not wake it: it looks for them when a bookmark may be due.
            let until_due = interval.saturating_sub(last_sent.elapsed());
            let deadline = Instant::now() + if until_due.is_zero() { interval } else { until_due };
            let deadline = if is_of_node { self.watch_cache.coalesced(deadline) } else { deadline };
            tokio::select! {
                () = subscription.marked() => {}
                () = tokio::time::sleep_until(deadline) => {}
            }
        }
    }

    /// Sends the selected changes among the marked revisions after `position`. Returns the revision of the last one sent.
    async fn send_marked(&self, position: &mut u64, marks: Marks) -> Result<Option<u64>, WatchEnd> {
        let mut sent = None;
        for revision in marks.kept {
            if revision.revision > *position {
                *position = revision.revision;
                if self.send_changes(&revision).await? {
                    sent = Some(*position);
                }
            }
        }
        let Some((first, last)) = marks.range else { return Ok(sent) };
        // What lies before concerns other watchers only.
        *position = first.saturating_sub(1).max(*position);
        while *position < last {
            let limit = usize::try_from(last - *position).unwrap_or(usize::MAX).min(REVISIONS_PER_READ);
            match self.watch_cache.read_after(*position, limit) {
                CacheRead::Evicted => *position = self.replay(*position, last).await?,
                CacheRead::UpToDate => break,
                CacheRead::Revisions(revisions) => {
                    for revision in revisions {
                        *position = revision.revision;
                        if self.send_changes(&revision).await? {
                            sent = Some(*position);
                        }
                    }
                }
            }
        }
        Ok(sent)
    }

    /// Sends changes from the store's history up to `last`, or until the watch cache has those that follow.
    async fn replay(&self, mut position: u64, last: u64) -> Result<u64, WatchEnd> {
        let mut history: BoxStream<'_, Result<Vec<Arc<Revision>>, Status>> = self.watch_cache.replay(position).await?;
        loop {
            if position >= last || !matches!(self.watch_cache.read_after(position, 1), CacheRead::Evicted) {
                return Ok(position);
            }
            let next = tokio::time::timeout(HEARTBEAT_INTERVAL, history.next()).await;
            let Ok(next) = next else {
                self.send_bookmark(position).await?;
                continue;
            };
            let Some(revisions) = next else { return Ok(position) };
            for revision in revisions? {
                position = revision.revision;
                self.send_changes(&revision).await?;
            }
        }
    }

    /// Sends the selected changes of a revision; false if there are none.
    async fn send_changes(&self, revision: &Revision) -> Result<bool, WatchEnd> {
        let mut changes = Vec::new();
        for event in &revision.events {
            if self.selectors.iter().any(|set| set.covers(event)) {
                check_complete(event)?;
            }
            for (index, set) in self.selectors.iter().enumerate() {
                changes.extend(set.change(index, event, &self.converter).await?);
            }
        }
        if changes.is_empty() {
            return Ok(false);
        }
        self.send(Batch { revision: revision.revision, changes, initial: false, synced: false }).await?;
        Ok(true)
    }

    async fn send_bookmark(&self, revision: u64) -> Result<(), WatchEnd> {
        self.send(Batch { revision, ..Batch::default() }).await
    }

    async fn send(&self, mut batch: Batch) -> Result<(), WatchEnd> {
        for change in &mut batch.changes {
            let set = &self.selectors[change.set];
            set.events.inc();
            if let Some(reduced) = set.view.reduce(&change.object) {
                change.object = Arc::new(reduced);
            }
        }
        self.sender.send(Ok(batch)).await.map_err(|_| WatchEnd::Disconnected)
    }
}
