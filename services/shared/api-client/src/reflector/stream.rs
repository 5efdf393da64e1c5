//! The list-and-watch loop: the one task that writes the caches.

use std::{
    any::TypeId,
    sync::atomic::Ordering,
    time::{Duration, Instant},
};

use futures::StreamExt;
use process_runtime::shutdown::Shutdown;
use proto::forestay::api::v1::watch_event;
use tokio::sync::mpsc::UnboundedReceiver;
use tracing::{debug, error, info, warn};

use super::{
    CoverageChange, Progress, Reflector,
    cache::{Indexers, ResourceId, Slot},
    watch_set::{AnySetConfig, CacheUpdate, EventDecoder, Notification},
};
use crate::{
    Backoff, Client, Error, Partial,
    client::{WatchRequest, WatchResponse, WatchSet},
};

/// Timeout for the next message. The server sends progress notifications at least every 10 s.
const SILENCE_MAX: Duration = Duration::from_secs(30);
const RECONNECT_MIN: Duration = Duration::from_millis(50);
const RECONNECT_MAX: Duration = Duration::from_secs(5);

pub(super) struct Stream {
    pub(super) client: Client,
    pub(super) sets: Vec<WatchedSet>,
    pub(super) reflector: Reflector,
    /// The revision up to which everything has been applied; 0 before the first list.
    pub(super) resume: u64,
    /// The caches count as synced from this revision on.
    pub(super) revision_min: u64,
}

/// One kind in the watch.
pub(super) struct WatchedSet {
    pub(super) id: ResourceId,
    pub(super) slot: Slot,
    request: WatchSet,
    decoder: EventDecoder,
    /// Whether the cache has all objects up to `resume`. Otherwise they are listed when the watch is opened.
    is_listed: bool,
}

impl WatchedSet {
    pub(super) fn start(set: Box<dyn AnySetConfig>, indexers: &mut Indexers) -> Self {
        let (id, request) = (set.id(), set.request());
        let (slot, decoder) = set.start(indexers);
        Self { id, slot, request, decoder, is_listed: false }
    }

    /// Replaces the cache's content by the list, and shows the cache to readers.
    fn finish_list(&mut self) -> [CacheUpdate; 2] {
        self.is_listed = true;
        let (id, slot) = (self.id.clone(), self.slot);
        let show: CacheUpdate = Box::new(move |indexers, _| {
            indexers.slots.insert(id, slot);
        });
        [show, self.decoder.finish_list()]
    }
}

/// A list that arrives on the watch.
enum Listing {
    /// The newest revision of an object so far.
    Arriving(u64),
    /// It is whole, and waits until the other caches have reached its revision.
    Whole(u64),
    Applied,
}

impl Stream {
    pub(super) async fn run(mut self, mut changes: UnboundedReceiver<CoverageChange>, shutdown: Shutdown) {
        let mut backoff = Backoff::new(RECONNECT_MIN, RECONNECT_MAX);
        while !shutdown.is_triggered() {
            let outcome = tokio::select! {
                () = shutdown.triggered() => break,
                Some(change) = changes.recv() => {
                    // The watch is opened again once for all of them.
                    self.change_coverage(change);
                    while let Ok(change) = changes.try_recv() {
                        self.change_coverage(change);
                    }
                    self.reflector.0.continuity.lock().disconnected();
                    continue;
                }
                outcome = self.follow(&mut backoff) => outcome,
            };
            self.reflector.0.continuity.lock().disconnected();
            match outcome {
                Err(error) if error.is_expired() => {
                    info!(revision = self.resume, "watch revision was compacted; relisting");
                    self.list_again();
                }
                Err(error) if error.is_not_found() || error.is_invalid() => {
                    if backoff.failures() == 3 {
                        warn!(%error, "the server keeps rejecting the watch; retrying with backoff");
                    }
                    // As after the deletion of a CustomResourceDefinition.
                    debug!(%error, "the server rejected the watch; retrying without the resources that the server does not serve");
                    tokio::select! {
                        () = shutdown.triggered() => break,
                        () = self.leave_out_missing() => {}
                    }
                }
                Err(error) if backoff.failures() == 3 => warn!(%error, "watch keeps failing; retrying with backoff"),
                Err(error) => debug!(%error, revision = self.resume, "watch failed; resuming"),
                Ok(()) => debug!(revision = self.resume, "watch ended; resuming"),
            }
            tokio::select! {
                () = shutdown.triggered() => break,
                () = tokio::time::sleep(backoff.wait()) => {}
            }
        }
        self.reflector.0.subscribers.close();
    }

    fn list_again(&mut self) {
        self.resume = 0;
        self.sets.iter_mut().for_each(|set| set.is_listed = false);
    }

    /// Reads one watch stream until it ends. It can be dropped at any time: lists that are not whole begin anew.
    async fn follow(&mut self, backoff: &mut Backoff) -> Result<(), Error> {
        if self.sets.is_empty() {
            // Nothing to watch, until something is added.
            return std::future::pending().await;
        }
        let from = |set: &WatchedSet| if set.is_listed { self.resume } else { 0 };
        let sets = self.sets.iter().map(|set| WatchSet { from_revision: from(set), ..set.request.clone() }).collect();
        let mut stream = self.client.watch(WatchRequest { sets }).await?;
        self.sets.iter_mut().filter(|set| !set.is_listed).for_each(|set| set.decoder.begin_list());
        let is_listing = self.sets.iter().any(|set| !set.is_listed);
        let mut listing = if is_listing { Listing::Arriving(0) } else { Listing::Applied };
        loop {
            let Ok(message) = tokio::time::timeout(SILENCE_MAX, stream.next()).await else {
                return Err(Error::internal(format!("no watch messages received for {SILENCE_MAX:?}")));
            };
            let Some(message) = message.transpose()? else { return Ok(()) };
            backoff.reset();
            self.reflector.0.continuity.lock().received(Instant::now());
            if message.revision < self.resume {
                // The store was restored from a backup: cached changes may not exist any more.
                warn!(
                    from = self.resume,
                    to = message.revision,
                    "store revision went backward, possibly because of a restore; relisting"
                );
                self.list_again();
                return Ok(());
            }
            let mut updates = Vec::new();
            if let Listing::Arriving(revision) = &mut listing {
                self.list_items(&message);
                *revision = message.revision.max(*revision);
                if !message.synced {
                    continue;
                }
                listing = Listing::Whole(*revision);
            } else {
                updates = self.decode(&message);
            }
            // What other caches lack must not seem missing: an object's owner, for one.
            if let Listing::Whole(revision) = listing
                && revision <= message.revision
            {
                let unlisted = self.sets.iter_mut().filter(|set| !set.is_listed);
                let mut lists: Vec<CacheUpdate> = unlisted.flat_map(WatchedSet::finish_list).collect();
                if revision == message.revision {
                    lists.append(&mut updates);
                }
                self.apply(lists, revision);
                listing = Listing::Applied;
            }
            if message.revision > self.resume || !updates.is_empty() {
                self.apply(updates, message.revision);
            }
        }
    }

    fn list_items(&mut self, message: &WatchResponse) {
        for event in &message.events {
            let (Some(object), Some(set)) = (&event.object, self.sets.get_mut(event.set as usize)) else {
                continue;
            };
            if let Err(error) = set.decoder.list_item(object) {
                error!(kind = object.kind, %error, "cannot decode an object; skipping it");
            }
        }
    }

    fn decode(&self, message: &WatchResponse) -> Vec<CacheUpdate> {
        let mut updates = Vec::with_capacity(message.events.len());
        for event in &message.events {
            let (Some(object), Some(set)) = (&event.object, self.sets.get(event.set as usize)) else {
                continue;
            };
            let is_deletion = event.r#type() == watch_event::Type::Deleted;
            match set.decoder.event(is_deletion, object) {
                Ok(update) => updates.push(update),
                Err(error) => error!(kind = object.kind, %error, "cannot decode an object; skipping it"),
            }
        }
        updates
    }

    /// Makes one revision visible: first in the caches, then to listeners and subscribers, then as progress.
    fn apply(&mut self, updates: Vec<CacheUpdate>, revision: u64) {
        self.update(updates, Some(revision));
        self.resume = revision;
        self.reflector.0.progress.send_modify(|progress| {
            let is_synced = progress.is_synced || revision >= self.revision_min;
            *progress = Progress { revision, is_synced };
        });
    }

    /// Updates the caches, then tells listeners and subscribers.
    fn update(&self, updates: Vec<CacheUpdate>, revision: Option<u64>) {
        let shared = &self.reflector.0;
        let mut notifications = Vec::new();
        {
            let mut indexers = shared.indexers.write();
            updates.into_iter().for_each(|update| update(&mut indexers, &mut notifications));
            if let Some(revision) = revision {
                shared.applied.store(revision, Ordering::Release);
            }
        }
        let mut changes = Vec::with_capacity(notifications.len());
        for Notification { change, call_listeners } in notifications {
            if let Some(call_listeners) = call_listeners {
                call_listeners(&self.reflector);
            }
            changes.extend(change);
        }
        shared.subscribers.notify(&changes);
    }

    fn change_coverage(&mut self, change: CoverageChange) {
        match change {
            CoverageChange::Add(sets) => {
                let mut indexers = self.reflector.0.indexers.write();
                self.sets.extend(sets.into_iter().map(|set| WatchedSet::start(set, &mut indexers)));
            }
            CoverageChange::Remove(id) => self.end(|set| set.id == id),
        }
    }

    /// Ends the watch of some sets, and empties their caches.
    fn end(&mut self, is_ended: impl Fn(&WatchedSet) -> bool) {
        for set in self.sets.extract_if(.., |set| is_ended(set)).collect::<Vec<_>>() {
            let id = set.id.clone();
            let hide: CacheUpdate = Box::new(move |indexers, _| {
                indexers.slots.remove(&id);
            });
            self.update(vec![hide, set.decoder.end()], None);
        }
    }

    /// One resource that the server does not have, such as that of a deleted CustomResourceDefinition, fails the watch of
    /// all. Only resources watched as metadata are left out: readers do without them. Others are waited for.
    async fn leave_out_missing(&mut self) {
        let Ok(resources) = self.client.resources().await else { return };
        let is_missing = |(group, plural): &ResourceId| {
            !resources.iter().any(|resource| resource.group == *group && resource.plural == *plural)
        };
        let shared = self.reflector.0.clone();
        self.end(|set| {
            let is_ended = set.slot.entry == TypeId::of::<Partial>() && is_missing(&set.id);
            if is_ended {
                info!(
                    group = set.id.0,
                    resource = set.id.1,
                    "no longer watching a resource that the server does not serve"
                );
                shared.requested.lock().remove(&set.id);
            }
            is_ended
        });
    }
}
