//! [`Cache`]: one kind's objects at the reflector's revision, by name and by index.

use std::{any::TypeId, collections::BTreeMap, marker::PhantomData, sync::Arc};

use parking_lot::RwLock;

use super::{
    cached::Cached,
    entry::{Entry, downcast},
    indexer::Indexer,
};

/// Group and plural of a resource.
pub(super) type ResourceId = (String, String);

/// Where the objects of a resource are.
#[derive(Clone, Copy)]
pub(super) struct Slot {
    pub(super) at: usize,
    pub(super) entry: TypeId,
}

/// All caches of a reflector. They share one lock, so that a reader sees all of them at one revision.
#[derive(Default)]
pub(super) struct Indexers {
    /// Resources whose objects have been listed, and those that are watched from the start.
    pub(super) slots: BTreeMap<ResourceId, Slot>,
    /// By [`Slot::at`].
    pub(super) kinds: Vec<Indexer>,
}

impl Indexers {
    /// Adds an indexer that no slot leads to yet. Returns its place.
    pub(super) fn add(&mut self, indexer: Indexer) -> usize {
        self.kinds.push(indexer);
        self.kinds.len() - 1
    }

    pub(super) fn slot(&self, group: &str, plural: &str) -> Option<&Slot> {
        self.slots.get(&(group.to_owned(), plural.to_owned()))
    }
}

/// The cached objects of one kind. Clones share them.
///
/// # Guarantees
/// Cached objects are immutable. Two reads may see different revisions, unless a [`crate::ReadGuard`] is held.
pub struct Cache<E> {
    indexers: Arc<RwLock<Indexers>>,
    slot: usize,
    entry: PhantomData<fn() -> E>,
}

impl<E> Clone for Cache<E> {
    fn clone(&self) -> Self {
        Self { indexers: self.indexers.clone(), slot: self.slot, entry: PhantomData }
    }
}

impl<E: Entry> Cache<E> {
    pub(super) fn new(indexers: Arc<RwLock<Indexers>>, slot: usize) -> Self {
        Self { indexers, slot, entry: PhantomData }
    }

    /// Recursive: this thread may hold a [`crate::ReadGuard`].
    fn read<T>(&self, read: impl FnOnce(&Indexer) -> T) -> T {
        let indexers = self.indexers.read_recursive();
        read(&indexers.kinds[self.slot])
    }

    /// `namespace` is empty for cluster-scoped kinds.
    pub fn get(&self, namespace: &str, name: &str) -> Option<Arc<E>> {
        self.read(|indexer| indexer.get(namespace, name).map(typed))
    }

    /// All objects, ordered by namespace and name.
    pub fn list(&self) -> Vec<Arc<E>> {
        self.read(|indexer| indexer.iter().map(typed).collect())
    }

    /// All objects of a namespace, ordered by name.
    pub fn list_in(&self, namespace: &str) -> Vec<Arc<E>> {
        self.read(|indexer| indexer.in_namespace(namespace).map(typed).collect())
    }

    /// The objects of a namespace whose labels are wanted, ordered by name. For pods that is much cheaper than a filter over
    /// [`Cache::list_in`], which decodes those that nobody has read lately.
    pub fn select_in(&self, namespace: &str, are_wanted: impl Fn(&BTreeMap<String, String>) -> bool) -> Vec<Arc<E>> {
        let is_wanted = |object: &&Arc<Cached>| object.has_labels(&are_wanted);
        self.read(|indexer| indexer.in_namespace(namespace).filter(is_wanted).map(typed).collect())
    }

    /// Namespace and name of all objects, in that order. It decodes none.
    pub fn names(&self) -> Vec<(String, String)> {
        self.read(|indexer| {
            indexer.iter().map(|object| (object.namespace.to_string(), object.name.to_string())).collect()
        })
    }

    /// All objects with `value` in an index of [`crate::Builder::index`]; none if there is no such index.
    pub fn by_index(&self, index: &str, value: &str) -> Vec<Arc<E>> {
        self.read(|indexer| indexer.by_index(index, value).map(typed).collect())
    }

    /// As [`Cache::select_in`], among the objects of [`Cache::by_index`].
    pub fn select_by_index(
        &self,
        index: &str,
        value: &str,
        are_wanted: impl Fn(&BTreeMap<String, String>) -> bool,
    ) -> Vec<Arc<E>> {
        let is_wanted = |object: &&Arc<Cached>| object.has_labels(&are_wanted);
        self.read(|indexer| indexer.by_index(index, value).filter(is_wanted).map(typed).collect())
    }

    /// The number of the objects of [`Cache::by_index`]. It decodes none.
    pub fn count_by_index(&self, index: &str, value: &str) -> usize {
        self.read(|indexer| indexer.by_index(index, value).count())
    }

    pub fn len(&self) -> usize {
        self.read(|indexer| indexer.count(None))
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

pub(super) fn typed<E: Entry>(object: &Arc<Cached>) -> Arc<E> {
    downcast(object.read())
}
