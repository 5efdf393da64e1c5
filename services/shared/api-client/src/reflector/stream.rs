//! The list-and-watch loop: the one task that writes the caches.

use std::{
    sync::atomic::Ordering,
    time::{Duration, Instant},
};

use futures::{FutureExt, StreamExt};
use process_runtime::shutdown::Shutdown;
use proto::forestay::api::v1::watch_event;
use tokio::{
    runtime::{Handle, RuntimeFlavor},
    sync::mpsc::UnboundedReceiver,
};
use tracing::{debug, info, warn};

use super::{
    CoverageChange, Progress, Reflector,
    batch::Batch,
    cache::ResourceId,
    cached::DECODED_AT_ONCE_MAX,
    outline::Identity,
    suspended::Suspended,
    watch_set::{Update, WatchedSet},
};
use crate::{
    Backoff, Client, Error,
    client::{WatchRequest, WatchResponse, WatchSet},
    unreadable::{failed_set, qualified},
};

/// Timeout for the next message. The server sends progress notifications at least every 10 s.
const SILENCE_MAX: Duration = Duration::from_secs(30);
const RECONNECT_MIN: Duration = Duration::from_millis(50);
const RECONNECT_MAX: Duration = Duration::from_secs(5);
/// Messages that are applied together, if they have arrived already.
const BATCH_MESSAGES_MAX: usize = 64;
/// No message joins a batch of this size, so that its pods are still decoded when it is applied.
const BATCH_UPDATES_MAX: usize = DECODED_AT_ONCE_MAX / 8;

pub(super) struct Stream {
    pub(super) client: Client,
    pub(super) sets: Vec<WatchedSet>,
    pub(super) reflector: Reflector,
    /// The revision up to which everything has been applied; 0 before the first list.
    pub(super) resume: u64,
    /// The caches count as synced from this revision on.
    pub(super) revision_min: u64,
    pub(super) isolates_failures: bool,
    pub(super) suspended: Suspended,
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
            let failed = outcome.as_ref().err().and_then(failed_set).and_then(|at| self.sets.get(at));
            let failed = failed.map(|set| set.config.id.clone());
            let resource = failed.as_ref().map(|(group, plural)| qualified(group, plural));
            if outcome.as_ref().is_err_and(|error| error.is_not_found() || error.is_invalid()) {
                tokio::select! {
                    () = shutdown.triggered() => break,
                    () = self.leave_out_missing() => {}
                }
            }
            if let (Err(error), Some(id), true) = (&outcome, failed, self.isolates_failures) {
                debug!(resource, %error, "watch failed; resuming without one resource");
                self.suspend(id);
                continue;
            }
            match outcome {
                Err(error) if error.is_expired() => {
                    info!(revision = self.resume, "watch revision was compacted; relisting");
                    self.list_again();
                }
                Err(error) if backoff.failures() == 3 => {
                    warn!(resource, %error, "watch keeps failing; retrying with backoff")
                }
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
            // Nothing to watch, until something is added or can be read again.
            let Some(set) = self.suspended.next_readable().await else { return std::future::pending().await };
            self.sets.push(set);
        }
        let from = |set: &WatchedSet| if set.is_listed { self.resume } else { 0 };
        let sets =
            self.sets.iter().map(|set| WatchSet { from_revision: from(set), ..set.config.request.clone() }).collect();
        let mut stream = self.client.watch(WatchRequest { sets }).await?;
        self.sets.iter_mut().filter(|set| !set.is_listed).for_each(WatchedSet::begin_list);
        let is_listing = self.sets.iter().any(|set| !set.is_listed);
        let mut listing = if is_listing { Listing::Arriving(0) } else { Listing::Applied };
        // What has arrived but could not join the last batch.
        let mut arrived = None;
        loop {
            let message = match arrived.take() {
                Some(message) => message,
                None => tokio::select! {
                    biased;
                    Some(set) = self.suspended.next_readable(), if matches!(listing, Listing::Applied) => {
                        self.sets.push(set);
                        return Ok(());
                    }
                    message = tokio::time::timeout(SILENCE_MAX, stream.next()) => {
                        message.map_err(|_| Error::internal(format!("no watch messages received for {SILENCE_MAX:?}")))?
                    }
                },
            };
            let Some(mut message) = message.transpose()? else { return Ok(()) };
            // A list can fail at the same object each time.
            if !message.initial {
                backoff.reset();
            }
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
                    // A server in this process always has the next part ready.
                    tokio::task::yield_now().await;
                    continue;
                }
                listing = Listing::Whole(*revision);
            } else {
                self.decode(&message, &mut updates);
            }
            // What other caches lack must not seem missing: an object's owner, for one.
            if let Listing::Whole(revision) = listing
                && revision <= message.revision
            {
                let with_lists = if revision == message.revision { std::mem::take(&mut updates) } else { Vec::new() };
                self.apply_lists(with_lists, revision);
                listing = Listing::Applied;
            } else if matches!(listing, Listing::Applied) {
                for _ in 1..BATCH_MESSAGES_MAX {
                    if updates.len() >= BATCH_UPDATES_MAX {
                        break;
                    }
                    match stream.next().now_or_never() {
                        Some(Some(Ok(next))) if next.revision >= message.revision => message = next,
                        other => {
                            arrived = other;
                            break;
                        }
                    }
                    self.decode(&message, &mut updates);
                }
            }
            if message.revision > self.resume || !updates.is_empty() {
                self.apply(updates, &[], message.revision);
            }
        }
    }

    fn list_items(&mut self, message: &WatchResponse) {
        for event in &message.events {
            let (Some(object), Some(set)) = (&event.object, self.sets.get_mut(event.set as usize)) else {
                continue;
            };
            set.list_item(&self.reflector.0.caches, object);
        }
    }

    fn decode(&mut self, message: &WatchResponse, updates: &mut Vec<Update>) {
        let caches = &self.reflector.0.caches;
        for event in &message.events {
            let at = event.set as usize;
            let (Some(object), Some(set)) = (&event.object, self.sets.get_mut(at)) else { continue };
            if event.r#type() == watch_event::Type::Deleted {
                let identity = Identity::of(object);
                caches.undecodable.write().remove(identity.uid);
                updates.push(Update { set: at, name: set.name(caches, &identity), object: None });
                continue;
            }
            if let Some(object) = set.read(caches, object) {
                updates.push(Update { set: at, name: object.name.clone(), object: Some(object) });
            }
        }
    }

    /// Replaces the content of the caches that were listed, together with the `others`' changes of the same revision.
    fn apply_lists(&mut self, others: Vec<Update>, revision: u64) {
        let (mut listed, mut updates) = (Vec::new(), Vec::new());
        for (at, set) in self.sets.iter_mut().enumerate().filter(|(_, set)| !set.is_listed) {
            listed.push(at);
            updates.extend(set.finish_list(&self.reflector.0.caches, at));
        }
        updates.extend(others);
        // A long list takes seconds, in which other tasks must renew the leader's lease.
        if updates.len() > DECODED_AT_ONCE_MAX && Handle::current().runtime_flavor() == RuntimeFlavor::MultiThread {
            tokio::task::block_in_place(|| self.apply(updates, &listed, revision));
        } else {
            self.apply(updates, &listed, revision);
        }
    }

    /// Makes a revision visible: first in the caches, then to listeners and subscribers, then as progress.
    fn apply(&mut self, updates: Vec<Update>, listed: &[usize], revision: u64) {
        self.resume = revision;
        let (shared, sets) = (&self.reflector.0, &self.sets);
        let mut batch = Batch::prepare(&shared.caches, sets, updates);
        {
            let mut indexers = shared.caches.indexers.write();
            listed.iter().for_each(|at| indexers.show(&sets[*at].config.id, sets[*at].slot));
            batch.write(&mut indexers);
            shared.applied.store(revision, Ordering::Release);
        }
        batch.notify(&self.reflector);
        listed.iter().for_each(|at| self.announce(&sets[*at], false));
        shared.progress.send_modify(|progress| {
            let is_settled = progress.is_settled || revision >= self.revision_min;
            let is_synced = progress.is_synced || (is_settled && shared.unreadable.borrow().is_empty());
            *progress = Progress { revision, is_synced, is_settled };
        });
    }

    /// Takes a set out of the watch until it can be read again. Its cache keeps its content.
    fn suspend(&mut self, id: ResourceId) {
        let Some(at) = self.sets.iter().position(|set| set.config.id == id) else { return };
        let set = self.sets.remove(at);
        self.announce(&set, true);
        self.suspended.add(self.client.clone(), set);
    }

    /// Publishes that a set was listed, suspended or removed.
    fn announce(&self, set: &WatchedSet, is_unreadable: bool) {
        let (shared, id) = (&self.reflector.0, &set.config.id);
        let indexers = shared.caches.indexers.write();
        shared.unreadable.send_if_modified(|all| if is_unreadable { all.insert(id.clone()) } else { all.remove(id) });
        drop(indexers);
        set.config.consumers.notify_coverage(&self.reflector);
    }

    fn change_coverage(&mut self, change: CoverageChange) {
        match change {
            CoverageChange::Add(sets) => {
                let mut indexers = self.reflector.0.caches.indexers.write();
                self.sets.extend(sets.into_iter().map(|set| WatchedSet::start(set, &mut indexers)));
            }
            CoverageChange::Remove(id) => self.end(|set| set.config.id == id),
        }
    }

    /// Ends the watch of some sets, and removes their objects from caches and aggregates. Listeners see no deletions.
    fn end(&mut self, is_ended: impl Fn(&WatchedSet) -> bool) {
        let caches = &self.reflector.0.caches;
        let mut ended = self.suspended.remove(&is_ended);
        ended.extend(self.sets.extract_if(.., |set| is_ended(set)));
        for mut set in ended {
            set.begin_list();
            let removals = set.finish_list(caches, 0);
            let mut batch = Batch::prepare(caches, std::slice::from_ref(&set), removals);
            {
                let mut indexers = caches.indexers.write();
                batch.write(&mut indexers);
                indexers.slots.retain(|(id, _)| *id != set.config.id);
                let indexer = &mut indexers.kinds[set.slot.at];
                indexer.reads = std::mem::take(indexer).reads;
            }
            self.announce(&set, false);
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
            let is_ended = set.config.entry.is_partial() && is_missing(&set.config.id);
            if is_ended {
                info!(
                    group = set.config.id.0,
                    resource = set.config.id.1,
                    "no longer watching a resource that the server does not serve"
                );
                shared.requested.lock().remove(&set.config.id);
            }
            is_ended
        });
    }
}
