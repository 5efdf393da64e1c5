//! [`Cache`]: one kind's objects at the reflector's revision, by name and by index.

use std::{
    any::TypeId,
    collections::BTreeMap,
    fmt,
    marker::PhantomData,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use parking_lot::{RecursiveRwLock, RwLock};

use super::{
    ObjectName,
    aggregate::Aggregates,
    cached::{Cached, Decoded},
    entry::Entry,
    indexer::{IndexName, Indexer},
};
use crate::Partial;

/// Group and plural of a resource.
pub(super) type ResourceId = (String, String);

type LabelFilter<'a> = &'a dyn Fn(&BTreeMap<String, String>) -> bool;

pub(super) fn count_reads(counter: &AtomicU64, count: usize) {
    let count = u64::try_from(count).unwrap_or_default();
    counter.fetch_add(count, Ordering::Relaxed);
}

/// Where the objects of a resource are.
#[derive(Clone, Copy)]
pub(super) struct Slot {
    pub(super) at: usize,
    pub(super) entry: TypeId,
}

/// All caches of a reflector.
#[derive(Default)]
pub(super) struct Caches {
    /// One lock, so that a reader sees all caches and aggregates at one revision.
    pub(super) indexers: RecursiveRwLock<Indexers>,
    pub(super) decoded: Arc<Decoded>,
    /// The uids of objects that exist, but had a version that could not be decoded.
    pub(super) undecodable: RwLock<std::collections::HashSet<String>>,
}

#[derive(Default)]
pub(super) struct Indexers {
    /// Resources whose objects have been listed, and those that are watched from the start. Sorted.
    pub(super) slots: Vec<(ResourceId, Slot)>,
    /// By [`Slot::at`].
    pub(super) kinds: Vec<Indexer>,
    pub(super) aggregates: Aggregates,
}

impl Indexers {
    /// Adds an indexer that no slot leads to yet. Returns its place.
    pub(super) fn add(&mut self, indexer: Indexer) -> usize {
        self.kinds.push(indexer);
        self.kinds.len() - 1
    }

    pub(super) fn slot(&self, group: &str, plural: &str) -> Option<&Slot> {
        Some(&self.slots[self.position(group, plural).ok()?].1)
    }

    /// Makes a resource visible to readers.
    pub(super) fn show(&mut self, id: &ResourceId, slot: Slot) {
        match self.position(&id.0, &id.1) {
            Ok(at) => self.slots[at].1 = slot,
            Err(at) => self.slots.insert(at, (id.clone(), slot)),
        }
    }

    fn position(&self, group: &str, plural: &str) -> Result<usize, usize> {
        self.slots.binary_search_by(|(id, _)| (id.0.as_str(), id.1.as_str()).cmp(&(group, plural)))
    }
}

/// The cached objects of one kind. Clones share them.
///
/// # Guarantees
/// Cached objects are immutable. Two reads may see different revisions, unless a [`crate::ReadGuard`] is held. Objects are
/// decoded after the cache has released its lock.
pub struct Cache<E> {
    untyped: Untyped,
    entry: PhantomData<fn() -> E>,
}

impl<E> Clone for Cache<E> {
    fn clone(&self) -> Self {
        Self { untyped: self.untyped.clone(), entry: PhantomData }
    }
}

impl<E: Entry> Cache<E> {
    pub(super) fn new(caches: Arc<Caches>, slot: usize) -> Self {
        Self { untyped: Untyped { caches, slot }, entry: PhantomData }
    }

    /// `namespace` is empty for cluster-scoped kinds.
    pub fn get(&self, namespace: &str, name: &str) -> Option<Arc<E>> {
        Some(self.untyped.get(namespace, name)?.typed(&self.untyped.caches.decoded))
    }

    /// As [`Cache::get`], without decoding the object.
    pub fn handle(&self, namespace: &str, name: &str) -> Option<Handle<E>> {
        Some(self.handle_of(self.untyped.get(namespace, name)?))
    }

    pub fn contains(&self, namespace: &str, name: &str) -> bool {
        self.untyped.get(namespace, name).is_some()
    }

    /// All objects, ordered by namespace and name.
    pub fn list(&self) -> Vec<Arc<E>> {
        self.select(Scope::All, None)
    }

    /// All objects of a namespace, ordered by name.
    pub fn list_in(&self, namespace: &str) -> Vec<Arc<E>> {
        self.select(Scope::Namespace(namespace), None)
    }

    /// As [`Cache::list_in`], without decoding the objects.
    pub fn handles_in(&self, namespace: &str) -> Vec<Handle<E>> {
        self.untyped.find(Scope::Namespace(namespace), None).into_iter().map(|object| self.handle_of(object)).collect()
    }

    /// The objects of a namespace whose labels are wanted, ordered by name. For pods that is much cheaper than a filter over
    /// [`Cache::list_in`], which decodes those that nobody has read lately.
    pub fn select_in(&self, namespace: &str, are_wanted: impl Fn(&BTreeMap<String, String>) -> bool) -> Vec<Arc<E>> {
        self.select(Scope::Namespace(namespace), Some(&are_wanted))
    }

    /// Namespace and name of all objects, in that order. It decodes none.
    pub fn names(&self) -> Vec<(String, String)> {
        let objects = self.untyped.find(Scope::All, None);
        objects.iter().map(|object| (object.name.namespace.to_string(), object.name.name.to_string())).collect()
    }

    /// All objects with `value` in an index of [`crate::Builder::index`]; none if there is no such index.
    pub fn by_index(&self, index: &str, value: &str) -> Vec<Arc<E>> {
        self.select(Scope::Index { index: Self::index(index), value, limit: usize::MAX }, None)
    }

    /// As [`Cache::by_index`], for an index of [`crate::Builder::index_meta`].
    pub fn by_meta_index(&self, index: &str, value: &str) -> Vec<Arc<E>> {
        self.select(Scope::Index { index: IndexName::Metadata(index), value, limit: usize::MAX }, None)
    }

    /// As [`Cache::by_index`], without decoding the objects.
    pub fn handles_by_index(&self, index: &str, value: &str) -> Vec<Handle<E>> {
        let objects = self.untyped.find(Scope::Index { index: Self::index(index), value, limit: usize::MAX }, None);
        objects.into_iter().map(|object| self.handle_of(object)).collect()
    }

    /// The names of the first `limit` objects of [`Cache::by_index`]. It decodes none.
    pub fn names_by_index(&self, index: &str, value: &str, limit: usize) -> Vec<ObjectName> {
        self.untyped
            .find(Scope::Index { index: Self::index(index), value, limit }, None)
            .iter()
            .map(|object| object.name.clone())
            .collect()
    }

    /// As [`Cache::select_in`], among the objects of [`Cache::by_index`].
    pub fn select_by_index(
        &self,
        index: &str,
        value: &str,
        are_wanted: impl Fn(&BTreeMap<String, String>) -> bool,
    ) -> Vec<Arc<E>> {
        self.select(Scope::Index { index: Self::index(index), value, limit: usize::MAX }, Some(&are_wanted))
    }

    /// The number of the objects of [`Cache::by_index`], in constant time.
    pub fn count_by_index(&self, index: &str, value: &str) -> usize {
        self.untyped.read(|indexer| indexer.count_by_index(Self::index(index), value))
    }

    pub fn len(&self) -> usize {
        self.untyped.read(|indexer| indexer.count(None))
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// How many objects this cache has returned or tested so far. Tests use it to detect work that grows with the cluster.
    pub fn reads(&self) -> u64 {
        self.untyped.read(|indexer| indexer.reads.load(Ordering::Relaxed))
    }

    fn index(name: &str) -> IndexName<'_> {
        if TypeId::of::<E>() == TypeId::of::<Partial>() { IndexName::Metadata(name) } else { IndexName::Whole(name) }
    }

    fn select(&self, scope: Scope<'_>, filter: Option<LabelFilter<'_>>) -> Vec<Arc<E>> {
        self.untyped.find(scope, filter).iter().map(|object| object.typed(&self.untyped.caches.decoded)).collect()
    }

    fn handle_of(&self, cached: Arc<Cached>) -> Handle<E> {
        Handle { cached, decoded: self.untyped.caches.decoded.clone(), entry: PhantomData }
    }
}

/// The part of [`Cache`] that is compiled once for all kinds.
#[derive(Clone)]
struct Untyped {
    caches: Arc<Caches>,
    slot: usize,
}

#[derive(Clone, Copy)]
enum Scope<'a> {
    All,
    Namespace(&'a str),
    Index { index: IndexName<'a>, value: &'a str, limit: usize },
}

impl Untyped {
    /// Recursive: this thread may hold a [`crate::ReadGuard`].
    fn read<T>(&self, read: impl FnOnce(&Indexer) -> T) -> T {
        read(&self.caches.indexers.read().kinds[self.slot])
    }

    fn get(&self, namespace: &str, name: &str) -> Option<Arc<Cached>> {
        self.read(|indexer| {
            count_reads(&indexer.reads, 1);
            indexer.get(namespace, name).cloned()
        })
    }

    fn find(&self, scope: Scope<'_>, filter: Option<LabelFilter<'_>>) -> Vec<Arc<Cached>> {
        let mut objects = self.read(|indexer| {
            let objects: Vec<Arc<Cached>> = match scope {
                Scope::All => indexer.iter().cloned().collect(),
                Scope::Namespace(namespace) => indexer.in_namespace(namespace).cloned().collect(),
                Scope::Index { index, value, limit } => indexer.by_index(index, value).take(limit).cloned().collect(),
            };
            count_reads(&indexer.reads, objects.len());
            objects
        });
        if let Some(are_wanted) = filter {
            objects.retain(|object| object.has_labels(are_wanted));
        }
        objects
    }
}

/// One version of a cached object. Take it under a [`crate::ReadGuard`], and decode it afterward if it is needed.
pub struct Handle<E> {
    cached: Arc<Cached>,
    decoded: Arc<Decoded>,
    entry: PhantomData<fn() -> E>,
}

impl<E: Entry> Handle<E> {
    #[must_use]
    pub fn name(&self) -> &ObjectName {
        &self.cached.name
    }

    /// Tests the labels without decoding the object.
    pub fn has_labels(&self, are_wanted: impl Fn(&BTreeMap<String, String>) -> bool) -> bool {
        self.cached.has_labels(&are_wanted)
    }

    /// The object as it was when the handle was taken.
    #[must_use]
    pub fn load(&self) -> Arc<E> {
        self.cached.typed(&self.decoded)
    }
}

impl<E: Entry> From<Arc<E>> for Handle<E> {
    fn from(entry: Arc<E>) -> Self {
        let name = ObjectName::new(&E::meta(&entry).namespace, &E::meta(&entry).name);
        Self { cached: Cached::new(name, Arc::default(), entry), decoded: Arc::default(), entry: PhantomData }
    }
}

impl<E> Clone for Handle<E> {
    fn clone(&self) -> Self {
        Self { cached: self.cached.clone(), decoded: self.decoded.clone(), entry: PhantomData }
    }
}

impl<E> fmt::Debug for Handle<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.cached.name.namespace, self.cached.name.name)
    }
}
