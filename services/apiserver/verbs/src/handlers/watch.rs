//! watch: initial objects and changes of several selections on one stream, in revision order.
//!
//! A watcher sleeps until a change concerns it, and reads the watch cache from there. If the cache no longer has that
//! revision, it replays the store's history until it has caught up.
//!
//! Only the initial objects are read by a task. After that the response itself polls the subscription.

use std::{pin::Pin, sync::Arc, task::Poll, time::Duration};

use apiserver_admission::versions::{VersionConverter, has_webhook};
use apiserver_auth::attributes::Attributes;
use apiserver_kinds::{
    Catalog, Filter, RegisteredResource,
    conversion::{self, Convert},
};
use apiserver_request::{
    Batch, CUSTOM_ARM, Change, ChangeKind, StoredObject, Target, WatchSet, WatchStream,
    state::{RequestState, Seat},
    status_error::{Result, StatusError},
    verbs::Verb,
};
use apiserver_storage::{
    CacheRead, Entry, Event, Interest, Marks, Objects, Revision, Segment, Subscription, WatchCache, keys,
};
use futures::{FutureExt, StreamExt, TryFutureExt, future::BoxFuture, stream};
use process_runtime::{shutdown::Shutdown, tick};
use prometheus::IntCounter;
use proto::codec::ResourceInfo;
use tokio::{
    sync::{mpsc, oneshot},
    time::{Instant, Sleep},
};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::task::AbortOnDropHandle;
use tonic::Status;
use tracing::Instrument;

use super::{
    Api,
    node_pods::PodsOnNode,
    pod_view::PodView,
    read::effective_namespace,
    watch_failure::{self, of_set},
};
use crate::heartbeats::WatchGuard;

/// Batches of initial objects that are read ahead. A short list frees its seat even if the client does not read.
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

/// How a set uses the conversion webhook of its resource.
#[derive(Clone, Copy, PartialEq)]
enum WebhookUse {
    /// The resource has no webhook, or the watch has no other set.
    Plain,
    /// Other sets wait for each conversion.
    Bounded,
    /// The client reads only metadata, in any version.
    Skipped,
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
    webhook: WebhookUse,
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

    async fn converted(&self, converter: &VersionConverter, object: &Arc<StoredObject>) -> Result<Arc<StoredObject>> {
        let (info, conversion) = (self.registered.info, || converter.event(&self.registered, object));
        match self.webhook {
            WebhookUse::Plain => conversion().await,
            WebhookUse::Bounded => Box::pin(watch_failure::bounded(info, conversion())).await,
            WebhookUse::Skipped => Ok(Arc::new(StoredObject::new(info, object.revision, object.raw.clone()))),
        }
    }

    async fn converted_entries(&self, converter: &VersionConverter, entries: Vec<Entry>) -> Result<Vec<Entry>> {
        let conversion = |entries| converter.entries(&self.registered, entries);
        match self.webhook {
            WebhookUse::Plain => conversion(entries).await,
            WebhookUse::Bounded => watch_failure::bounded(self.registered.info, conversion(entries)).await,
            WebhookUse::Skipped => Ok(entries),
        }
    }

    /// The change that the client sees. An object that starts to match is added, one that no longer matches is deleted.
    async fn change(&self, index: usize, event: &Event, converter: &VersionConverter) -> Result<Option<Change>> {
        let (matches, matched) = if self.filter.is_everything() {
            (!event.is_deletion(), !event.is_creation())
        } else if self.filter.reads_custom_fields() {
            let mut found = [false; 2];
            for (found, object) in found.iter_mut().zip([event.object(), event.previous_object()]) {
                if let Some(object) = object {
                    *found = self.filter.matches_object(&self.converted(converter, object).await?.raw);
                }
            }
            found.into()
        } else {
            let matches = event.object().is_some_and(|new| self.filter.matches(|| event.labels(), &new.raw));
            let matched = event.previous_raw().is_some_and(|old| self.filter.matches(|| event.previous_labels(), old));
            (matches, matched)
        };
        let (kind, object) = match (matches, matched) {
            (true, false) => (ChangeKind::Added, event.object()),
            (true, true) => (ChangeKind::Modified, event.object()),
            (false, true) => (ChangeKind::Deleted, event.previous_object()),
            (false, false) => return Ok(None),
        };
        let Some(object) = object else { return Ok(None) };
        let object = self.converted(converter, object).await?;
        Ok(Some(Change { kind, set: index, object }))
    }
}

impl Api {
    /// Watches several selections on one stream. Every change made after this returns is a separate event.
    ///
    /// # Errors
    /// 400 for an invalid selector, 403. If the history is compacted, 410 is the stream's last item.
    pub fn watch<'a>(&'a self, state: &'a RequestState, sets: Vec<WatchSet>) -> BoxFuture<'a, Result<WatchStream>> {
        self.watch_with_metadata(state, sets, &[])
    }

    /// As [`Api::watch`]. `is_metadata` marks the sets whose client reads only metadata, in any version. These do not depend on
    /// a conversion webhook.
    pub fn watch_with_metadata<'a>(
        &'a self,
        state: &'a RequestState,
        sets: Vec<WatchSet>,
        is_metadata: &'a [bool],
    ) -> BoxFuture<'a, Result<WatchStream>> {
        Box::pin(async move {
            if sets.is_empty() || sets.len() > SETS_MAX {
                return Err(StatusError::bad_request(format!(
                    "a watch must have 1 to {SETS_MAX} sets, not {}",
                    sets.len()
                )));
            }
            super::cost::reserve_watch(state, &sets).await?;
            let requested: Vec<_> = sets.iter().map(|set| set.resource).collect();
            let mut selectors = Vec::with_capacity(sets.len());
            for (index, set) in sets.into_iter().enumerate() {
                let mut selector = self.selector(state, set).await.map_err(|error| of_set(index, error))?;
                if has_webhook(&selector.registered) {
                    if is_metadata.get(index) == Some(&true) && !selector.filter.reads_custom_fields() {
                        selector.webhook = WebhookUse::Skipped;
                    } else if requested.len() > 1 {
                        selector.webhook = WebhookUse::Bounded;
                    }
                }
                selectors.push(selector);
            }
            let mut on_node = None;
            if let Some(index) = selectors.iter().position(|set| set.from == 0 && set.filter.required_node().is_some())
            {
                let set = &selectors[index];
                let pods = self.pods_on_node(&set.registered, &set.namespace, &set.filter).await?;
                on_node = pods.map(|pods| (index, pods));
            }
            let (sender, receiver) = mpsc::channel(if state.memory.is_limited() { 1 } else { BUFFERED_BATCHES });
            let replaced = selectors.iter().filter_map(|set| set.replaced.clone()).collect();
            let (choosing_revision, revision_chosen) = oneshot::channel();
            let needs_revision = on_node.is_none() && selectors.iter().any(|set| set.from == 0);
            let opening = Opening {
                objects: self.objects.clone(),
                watch_cache: self.watch_cache.clone(),
                converter: self.admission.cluster.version_converter(),
                seat: state.take_seat(),
                selectors,
                on_node,
                choosing_revision: needs_revision.then_some(choosing_revision),
                sender,
            };
            let mut interrupted = interrupted(self.shutdown.clone(), self.watch_cache.clone(), replaced).boxed();
            let batches = opening.start(receiver);
            if needs_revision {
                tokio::select! {
                    biased;
                    _ = revision_chosen => {}
                    error = &mut interrupted => return Ok(stream::iter(error.map(Err)).boxed()),
                }
            }
            let batches = until(batches, interrupted);
            if requested.iter().all(|resource| conversion::of(resource).is_none()) {
                return Ok(batches);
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
        Ok(Selector {
            registered,
            replaced,
            namespace,
            name,
            filter,
            view,
            webhook: WebhookUse::Plain,
            from: set.from,
            events,
            _heartbeats,
        })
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
        change.object =
            Arc::new(stored.converted_to(requested[change.set]).map_err(|error| of_set(change.set, error))?);
    }
    Ok(batch)
}

/// Counts the changes that a client gets, and removes what it may not see.
fn for_client(selectors: &[Selector], mut batch: Batch) -> Batch {
    for change in &mut batch.changes {
        let set = &selectors[change.set];
        set.events.inc();
        if let Some(reduced) = set.view.reduce(&change.object) {
            change.object = Arc::new(reduced);
        }
    }
    batch
}

/// Ends `batches` when `interrupted` returns, with its error as the last item.
fn until(batches: WatchStream, interrupted: BoxFuture<'static, Option<StatusError>>) -> WatchStream {
    let mut running = Some((batches, interrupted));
    let batches = stream::poll_fn(move |context| {
        let Some((batches, interrupted)) = &mut running else { return Poll::Ready(None) };
        let next = match interrupted.poll_unpin(context) {
            Poll::Ready(error) => error.map(Err),
            Poll::Pending => std::task::ready!(batches.poll_next_unpin(context)),
        };
        if !matches!(next, Some(Ok(_))) {
            running = None;
        }
        Poll::Ready(next)
    });
    batches.boxed()
}

/// Returns when the server has to end a watch.
async fn interrupted(shutdown: Shutdown, watch_cache: Arc<WatchCache>, replaced: Vec<Shutdown>) -> Option<StatusError> {
    tokio::select! {
        biased;
        () = shutdown.triggered() => None,
        // The client watches on from its last revision, if the resource is still served.
        () = async {
            any_of(&replaced).await;
            tokio::time::sleep(LAST_CHANGES).await;
        } => None,
        () = watch_cache.store_lost() => {
            Some(StatusError::unavailable("this server cannot reach the store: resume the watch on another server"))
        }
    }
}

/// Returns when one of them is triggered.
async fn any_of(replaced: &[Shutdown]) {
    if replaced.is_empty() {
        return std::future::pending().await;
    }
    // This is polled for each event, but polls only those that were triggered.
    let mut all: stream::FuturesUnordered<_> = replaced.iter().map(Shutdown::triggered).collect();
    all.next().await;
}

/// A watch until it has sent its initial objects.
struct Opening {
    objects: Objects,
    converter: VersionConverter,
    watch_cache: Arc<WatchCache>,
    /// Held until the current objects have been sent, which is the dear part.
    seat: Option<Seat>,
    selectors: Vec<Selector>,
    /// The initial objects of one selector, if they are the pods of a node.
    on_node: Option<(usize, PodsOnNode)>,
    /// Dropped once the first read has determined the revision of the initial objects.
    choosing_revision: Option<oneshot::Sender<()>>,
    sender: mpsc::Sender<Result<Batch>>,
}

impl Opening {
    /// The batches of the whole watch. `initial` receives what this sends.
    fn start(self, initial: mpsc::Receiver<Result<Batch>>) -> WatchStream {
        let opened = AbortOnDropHandle::new(tokio::spawn(self.open().in_current_span()));
        let changes = async move {
            let watcher = opened.await.map_err(StatusError::internal)??;
            Ok::<_, StatusError>(stream::unfold(
                watcher,
                |mut watcher| async move { Some((watcher.next().await, watcher)) },
            ))
        };
        ReceiverStream::new(initial)
            .chain(changes.try_flatten_stream().map(|batch| super::cost::check_overlap(batch?)))
            .boxed()
    }

    async fn open(mut self) -> Result<Box<Watcher>> {
        self.send_initial_objects().await?;
        self.seat = None;
        let position = self.selectors.iter().map(|set| set.from).min().unwrap_or(0);
        // Another apiserver may be ahead of this one's cache. But a revision that the store has not reached means that the
        // store was restored from a backup.
        let newest = self.selectors.iter().map(|set| set.from).max().unwrap_or(0);
        if newest > self.watch_cache.head() && newest > self.objects.revision().await?.unsigned_abs() {
            let message = format!("too large resource version: {newest} is newer than the store's current revision");
            return Err(StatusError::expired(message));
        }
        let interests = self.selectors.iter().map(Selector::interest).collect();
        let subscription = self.watch_cache.subscribe_to(interests, position);
        let Self { converter, watch_cache, selectors, .. } = self;
        let heartbeat_at = wake_time(&watch_cache, HEARTBEAT_INTERVAL);
        Ok(Box::new(Watcher {
            is_of_node: selectors.iter().any(|set| set.interest().node.is_some()),
            converter,
            watch_cache,
            selectors,
            subscription,
            marks: Marks::default(),
            replay: None,
            position,
            sent: position,
            heartbeat_at,
            timer: Box::pin(tokio::time::sleep_until(heartbeat_at)),
            has_progress_timer: false,
        }))
    }

    /// Sends the current objects for all selections that request them, at one revision.
    async fn send_initial_objects(&mut self) -> Result<()> {
        let mut revision = self.on_node.as_ref().map_or(0, |(_, pods)| pods.revision);
        for index in 0..self.selectors.len() {
            if self.selectors[index].from == 0 {
                revision = self.send_initial_objects_of(index, revision).await.map_err(|error| of_set(index, error))?;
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

    async fn send_initial_objects_of(&mut self, index: usize, mut revision: i64) -> Result<i64> {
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
                _ => self.objects.list_part(&prefix, &after, limit, revision).await?,
            };
            revision = page.revision;
            self.choosing_revision = None;
            let is_last = page.remaining == 0;
            let (count, mut bytes_read) = (page.entries.len(), 0);
            let (mut changes, mut bytes) = (Vec::new(), 0);
            for entry in set.converted_entries(&self.converter, page.entries).await? {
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

    async fn send_initial_batch(&self, revision: i64, changes: Vec<Change>) -> Result<()> {
        if changes.is_empty() {
            return Ok(());
        }
        // Clients read discovery when they see a CRD. These come from the store, which the catalog may lag behind.
        let definitions = changes.iter().filter(|change| Catalog::covers(change.object.resource));
        if let Some(newest) = definitions.map(|change| change.object.revision).max()
            && !self.watch_cache.wait_for_revision(newest, HEARTBEAT_INTERVAL).await
        {
            return Err(StatusError::unavailable("this server is still loading CustomResourceDefinitions: try again"));
        }
        self.send(Batch { revision: revision.unsigned_abs(), changes, initial: true, synced: false }).await
    }

    async fn send(&self, batch: Batch) -> Result<()> {
        let sent = self.sender.send(Ok(for_client(&self.selectors, batch))).await;
        sent.map_err(|_| StatusError::unavailable("the client has closed the watch"))
    }
}

/// About `period` from now. A few watchers wake with the process's other timers; many are spread out.
fn wake_time(watch_cache: &WatchCache, period: Duration) -> Instant {
    if bookmark_interval(watch_cache.index().watchers()) == BOOKMARK_INTERVAL {
        return tick::deadline(period);
    }
    watch_cache.coalesced(Instant::now() + period)
}

/// A watch after its initial objects. It is not polled while its client stalls, so it must hold nothing that others wait for.
struct Watcher {
    converter: VersionConverter,
    watch_cache: Arc<WatchCache>,
    selectors: Vec<Selector>,
    /// Each kubelet has such a watch, and needs bookmarks only to resume it.
    is_of_node: bool,
    subscription: Subscription,
    /// What is left to read of the marked revisions.
    marks: Marks,
    replay: Option<BoxFuture<'static, Result<Segment, Status>>>,
    /// All selected changes up to this revision have been sent.
    position: u64,
    /// The revision of the last batch.
    sent: u64,
    heartbeat_at: Instant,
    /// For the next bookmark: at `heartbeat_at`, or earlier once the store has changed.
    timer: Pin<Box<Sleep>>,
    has_progress_timer: bool,
}

impl Watcher {
    /// The selected changes of the next revision that has any, or a bookmark.
    async fn next(&mut self) -> Result<Batch> {
        loop {
            while let Some(revision) = self.marks.kept.pop_front() {
                tokio::task::coop::consume_budget().await;
                if revision.revision > self.position {
                    let changes = select(&self.selectors, &self.converter, &revision).await?;
                    self.position = revision.revision;
                    if !changes.is_empty() {
                        return Ok(self.batch(changes));
                    }
                }
            }
            if let Some(range) = self.marks.range {
                self.read_range(range).await?;
            } else {
                let head = self.subscription.take_unread(&mut self.marks);
                if self.marks.is_empty() {
                    self.position = self.position.max(head);
                    if self.timer.deadline() > Instant::now() {
                        self.wait().await;
                        continue;
                    }
                }
            }
            if let Some(bookmark) = self.due_bookmark() {
                return Ok(bookmark);
            }
        }
    }

    /// Reads the next revisions of a marked range, from the watch cache or else from the store's history.
    async fn read_range(&mut self, (first, last): (u64, u64)) -> Result<()> {
        // What lies before concerns other watchers only.
        self.position = first.saturating_sub(1).max(self.position);
        if self.position >= last {
            self.marks.range = None;
            return Ok(());
        }
        let replay = self.replay.take();
        let limit = usize::try_from(last - self.position).unwrap_or(usize::MAX).min(REVISIONS_PER_READ);
        match self.watch_cache.read_after(self.position, limit) {
            CacheRead::UpToDate => self.marks.range = None,
            CacheRead::Revisions(revisions) => self.marks.kept.extend(revisions),
            CacheRead::Evicted => {
                let mut replay = replay.unwrap_or_else(|| self.watch_cache.replay(&self.subscription, self.position));
                let Ok(segment) = tokio::time::timeout_at(self.timer.deadline(), &mut replay).await else {
                    self.replay = Some(replay);
                    return Ok(());
                };
                let segment = segment.map_err(apiserver_storage::store_error)?;
                self.marks.kept.extend(segment.revisions_after(self.position).iter().cloned());
                self.marks.range = Some((segment.end + 1, last));
            }
        }
        Ok(())
    }

    /// Changes that do not concern the watcher wake it once for each bookmark, to set the timer.
    async fn wait(&mut self) {
        let (needs_timer, sent) = (!self.has_progress_timer && !self.is_of_node, self.sent);
        let watch_cache = &self.watch_cache;
        tokio::select! {
            biased;
            () = self.subscription.marked() => {}
            () = &mut self.timer => return,
            () = async { drop(watch_cache.subscribe().wait_for(|head| *head > sent).await) }, if needs_timer => {}
        }
        if needs_timer {
            let progress_at = wake_time(watch_cache, bookmark_interval(self.subscription.watchers()));
            self.timer.as_mut().reset(progress_at.min(self.heartbeat_at));
            self.has_progress_timer = true;
        }
    }

    fn due_bookmark(&mut self) -> Option<Batch> {
        let now = Instant::now();
        if self.timer.deadline() > now {
            return None;
        }
        let is_due = self.position > self.sent || self.heartbeat_at <= now;
        if is_due {
            self.heartbeat_at = wake_time(&self.watch_cache, HEARTBEAT_INTERVAL);
        }
        self.timer.as_mut().reset(self.heartbeat_at);
        self.has_progress_timer = false;
        is_due.then(|| self.batch(Vec::new()))
    }

    fn batch(&mut self, changes: Vec<Change>) -> Batch {
        self.sent = self.position;
        for_client(&self.selectors, Batch { revision: self.position, changes, initial: false, synced: false })
    }
}

/// The changes of a revision that a client has selected.
async fn select(selectors: &[Selector], converter: &VersionConverter, revision: &Revision) -> Result<Vec<Change>> {
    let mut changes = Vec::new();
    for event in &revision.events {
        for (index, set) in selectors.iter().enumerate() {
            if set.covers(event) {
                check_complete(event).map_err(|error| {
                    if event.is_unreadable() { watch_failure::with_cause(index, error) } else { error }
                })?;
                changes.extend(set.change(index, event, converter).await.map_err(|error| of_set(index, error))?);
            }
        }
    }
    Ok(changes)
}
