//! Informer caches: a [`Reflector`] keeps typed caches of several kinds up to date with one watch stream, all at the
//! same revision.
//!
//! It lists and watches in one request, resumes after the last revision when the stream breaks, and lists again when
//! that revision has been compacted. Resources can be added and removed while it runs: only what is new is listed.

mod aggregate;
mod batch;
mod builder;
mod cache;
mod cached;
mod changes;
mod continuity;
mod delta;
mod entry;
mod indexer;
mod outline;
mod shared;
mod shrink;
mod stream;
mod suspended;
mod watch_set;

use std::{
    any::TypeId,
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Instant,
};

use parking_lot::{Mutex, RecursiveRwLockReadGuard};
use proto::Resource;
use tokio::sync::{mpsc, watch};

use crate::{Client, Partial};

pub use aggregate::{Aggregate, MetaAggregate};
pub use builder::Builder;
pub use cache::{Cache, Handle};
pub use cached::ObjectName;
pub use changes::{Change, Changes};
pub use entry::Entry;

use cache::{Caches, Indexers, ResourceId};
use changes::Subscribers;
use continuity::Continuity;
use indexer::IndexName;
use watch_set::SetConfig;

/// The caches of several kinds. Clones share them.
#[derive(Clone)]
pub struct Reflector(Arc<Shared>);

struct Shared {
    caches: Arc<Caches>,
    /// See [`Reflector::count_reads`].
    aggregate_reads: AtomicU64,
    /// The revision of the indexers; written under their lock.
    applied: AtomicU64,
    progress: watch::Sender<Progress>,
    /// Changes under the indexers' write lock.
    unreadable: watch::Sender<BTreeSet<ResourceId>>,
    continuity: Mutex<Continuity>,
    subscribers: Subscribers,
    /// What is watched, or will be as soon as the stream has been opened again.
    requested: Mutex<BTreeSet<ResourceId>>,
    coverage: mpsc::UnboundedSender<CoverageChange>,
}

/// A change of what is watched.
enum CoverageChange {
    Add(Vec<SetConfig>),
    Remove(ResourceId),
}

#[derive(Clone, Copy, Default)]
struct Progress {
    /// Listeners have been called for everything up to here.
    revision: u64,
    is_synced: bool,
    is_settled: bool,
}

/// A read lock over all caches of a reflector: everything read while it is held is of one revision. Hold it for
/// microseconds, since it blocks updates.
pub struct ReadGuard<'reflector> {
    _indexers: RecursiveRwLockReadGuard<'reflector, Indexers>,
    revision: u64,
}

impl ReadGuard<'_> {
    pub fn revision(&self) -> u64 {
        self.revision
    }
}

impl Reflector {
    pub fn builder(client: Client) -> Builder {
        Builder::new(client)
    }

    /// # Panics
    /// The kind is not watched.
    pub fn cache<K: Resource>(&self) -> Cache<K> {
        self.slot::<K>(K::GROUP, K::PLURAL).unwrap_or_else(|| panic!("{} are not watched here", K::PLURAL))
    }

    /// The metadata of a watched resource. If its objects are watched whole, each read copies the metadata.
    pub fn metadata(&self, group: &str, plural: &str) -> Option<Cache<Partial>> {
        self.slot(group, plural)
    }

    /// The cache of a resource that is watched as entries of type `E`; see [`Builder::watch_entries`].
    pub fn entries<E: Entry>(&self, group: &str, plural: &str) -> Option<Cache<E>> {
        self.slot(group, plural)
    }

    fn slot<E: Entry>(&self, group: &str, plural: &str) -> Option<Cache<E>> {
        Some(Cache::new(self.0.caches.clone(), self.position(group, plural, TypeId::of::<E>())?))
    }

    fn position(&self, group: &str, plural: &str, entry: TypeId) -> Option<usize> {
        let slot = *self.indexers().slot(group, plural)?;
        (entry == slot.entry || entry == TypeId::of::<Partial>()).then_some(slot.at)
    }

    /// Recursive: this thread may hold a [`ReadGuard`].
    fn indexers(&self) -> RecursiveRwLockReadGuard<'_, Indexers> {
        self.0.caches.indexers.read()
    }

    /// The objects with `value` in an index of metadata, of all resources: group, resource and object.
    pub fn metadata_by_index(&self, index: &str, value: &str) -> Vec<(String, String, Arc<Partial>)> {
        let (indexers, mut found) = (self.indexers(), Vec::new());
        for (id, slot) in &indexers.slots {
            let indexer = &indexers.kinds[slot.at];
            for object in indexer.by_index(IndexName::Metadata(index), value) {
                cache::count_reads(&indexer.reads, 1);
                found.push((id.clone(), object.clone()));
            }
        }
        drop(indexers);
        found
            .into_iter()
            .map(|((group, plural), object)| (group, plural, object.typed(&self.0.caches.decoded)))
            .collect()
    }

    /// The number of the objects of [`Self::metadata_by_index`]. It reads none.
    pub fn metadata_count_by_index(&self, index: &str, value: &str) -> usize {
        let indexers = self.indexers();
        indexers
            .slots
            .iter()
            .map(|(_, slot)| indexers.kinds[slot.at].count_by_index(IndexName::Metadata(index), value))
            .sum()
    }

    /// Reads an [`Aggregate`] or a [`MetaAggregate`]. `read` holds the read lock, and may read the caches too.
    pub fn aggregate<A: Default + 'static, T>(&self, read: impl FnOnce(&A) -> T) -> T {
        let indexers = self.indexers();
        match indexers.aggregates.get::<A>() {
            Some(aggregate) => read(aggregate),
            None => read(&A::default()),
        }
    }

    /// The sum of [`Cache::reads`] of all caches and of [`Self::count_reads`].
    pub fn reads(&self) -> u64 {
        let of_caches: u64 = self.indexers().kinds.iter().map(|indexer| indexer.reads.load(Ordering::Relaxed)).sum();
        of_caches + self.0.aggregate_reads.load(Ordering::Relaxed)
    }

    /// Whether the object with this uid may be missing from the caches only because it cannot be decoded.
    pub fn is_undecodable(&self, uid: &str) -> bool {
        self.0.caches.undecodable.read().contains(uid)
    }

    /// Records that the caller has visited `count` entries of an aggregate.
    pub fn count_reads(&self, count: usize) {
        cache::count_reads(&self.0.aggregate_reads, count);
    }

    /// Whether more than the metadata of a resource is watched.
    pub fn is_watched_whole(&self, group: &str, plural: &str) -> bool {
        self.indexers().slot(group, plural).is_some_and(|slot| slot.entry != TypeId::of::<Partial>())
    }

    /// The number of a resource's objects in a namespace, whether it is watched whole or as metadata; 0 if it is not
    /// watched.
    pub fn count_in(&self, group: &str, plural: &str, namespace: &str) -> usize {
        self.counted(group, plural, Some(namespace)).unwrap_or(0)
    }

    /// As [`Self::count_in`], in all namespaces; `None` if the resource is not watched.
    pub fn count(&self, group: &str, plural: &str) -> Option<usize> {
        self.counted(group, plural, None)
    }

    fn counted(&self, group: &str, plural: &str, namespace: Option<&str>) -> Option<usize> {
        let indexers = self.indexers();
        let slot = indexers.slot(group, plural)?;
        Some(indexers.kinds[slot.at].count(namespace))
    }

    /// Whether a resource is watched at all. One that was added later is watched once all its objects are in the cache.
    /// An unreadable resource is not watched.
    pub fn is_watched(&self, group: &str, plural: &str) -> bool {
        self.indexers().slot(group, plural).is_some() && !self.is_unreadable(group, plural)
    }

    /// Whether a resource's cache is outdated or was never filled; see [`Builder::isolate_failures`]. The result does not change
    /// while a [`ReadGuard`] is held.
    pub fn is_unreadable(&self, group: &str, plural: &str) -> bool {
        self.0.unreadable.borrow().iter().any(|id| id.0 == group && id.1 == plural)
    }

    /// The group and plural of each unreadable resource. A resource stays here until listeners and subscribers have its new list.
    pub fn unreadable(&self) -> BTreeSet<(String, String)> {
        self.0.unreadable.borrow().clone()
    }

    /// As [`Self::synced`], but other resources than the `needed` ones may be unreadable.
    pub async fn readable(&self, needed: &BTreeSet<(String, String)>) {
        self.until(|progress| progress.is_settled).await;
        // `self` holds the sender, so this cannot fail.
        let _ = self.0.unreadable.subscribe().wait_for(|unreadable| unreadable.is_disjoint(needed)).await;
    }

    /// Watches more resources. Only those are listed; what is watched already goes on from its revision, and is not
    /// changed by `more`.
    ///
    /// # Guarantees
    /// The objects of a new resource appear in its cache all at once, at a revision that all other caches have reached.
    pub fn extend(&self, more: Builder) {
        let mut sets = more.into_sets();
        sets.retain(|set| self.0.requested.lock().insert(set.id.clone()));
        if !sets.is_empty() {
            // It fails once the reflector has stopped.
            let _ = self.0.coverage.send(CoverageChange::Add(sets));
        }
    }

    /// Ends the watch of a resource and empties its cache. Listeners of its objects are not called.
    pub fn unwatch(&self, group: &str, plural: &str) {
        let id = (group.to_owned(), plural.to_owned());
        if self.0.requested.lock().remove(&id) {
            let _ = self.0.coverage.send(CoverageChange::Remove(id));
        }
    }

    /// Whether a resource is watched, or will be soon. A resource that the server does not have is not, even if it was
    /// requested as metadata.
    pub fn is_requested(&self, group: &str, plural: &str) -> bool {
        self.0.requested.lock().contains(&(group.to_owned(), plural.to_owned()))
    }

    /// Waits until the caches contain a complete list.
    pub async fn synced(&self) {
        self.until(|progress| progress.is_synced).await;
    }

    pub fn is_synced(&self) -> bool {
        self.0.progress.borrow().is_synced
    }

    /// All changes up to this revision are in the caches, and listeners have been called for them.
    pub fn revision(&self) -> u64 {
        self.0.progress.borrow().revision
    }

    /// Since when the caches have been up to date without a gap; now, if they are not.
    ///
    /// To conclude that something has not happened for some time, that time must be after this.
    pub fn current_since(&self) -> Instant {
        self.0.continuity.lock().since(Instant::now())
    }

    /// Waits until all changes up to `revision` are in the caches. If no watched object has changed, that takes until
    /// the next progress notification: about a second, or ten if pods are selected by node. There is no timeout.
    pub async fn reached(&self, revision: u64) {
        self.until(|progress| progress.revision >= revision).await;
    }

    async fn until(&self, is_reached: impl Fn(&Progress) -> bool) {
        let mut progress = self.0.progress.subscribe();
        // `self` holds the sender, so this cannot fail.
        let _ = progress.wait_for(|progress| is_reached(progress)).await;
    }

    /// Subscribes to the names of objects that change from now on.
    pub fn changes(&self) -> Changes {
        self.0.subscribers.subscribe()
    }

    /// Locks the caches against updates, for a consistent read of several of them.
    pub fn read_lock(&self) -> ReadGuard<'_> {
        let indexers = self.indexers();
        ReadGuard { _indexers: indexers, revision: self.0.applied.load(Ordering::Acquire) }
    }
}
