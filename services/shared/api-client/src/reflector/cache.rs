//! [`Cache`]: one kind's objects at the reflector's revision, by name and by index.

use std::{
    any::{Any, TypeId},
    collections::{BTreeMap, BTreeSet, HashMap},
    fmt,
    marker::PhantomData,
    sync::Arc,
};

use parking_lot::RwLock;
use proto::{Kind, Object, forestay::api::v1::View, k8s::meta::v1::ObjectMeta};

use super::{shared, shrink::shrink};
use crate::{DynamicObject, Error, Partial, panics};

/// An object that a cache can contain.
pub trait Entry: Send + Sync + Sized + 'static {
    /// How much of an object is requested.
    const VIEW: View = View::Full;

    fn read(object: &Object) -> Result<Self, Error>;
    fn meta(&self) -> &ObjectMeta;

    /// The object for a cache. Other caches of the process may have the same one.
    ///
    /// # Errors
    /// Those of [`Entry::read`].
    fn read_shared(object: &Object) -> Result<Arc<Self>, Error> {
        Self::read(object).map(Arc::new)
    }
}

impl<K: Kind> Entry for K {
    /// Without managedFields, which would take much of the memory. An update without them keeps the stored ones.
    fn read(object: &Object) -> Result<Self, Error> {
        let mut decoded: K = object.decode_as()?;
        shrink(&mut decoded);
        Ok(decoded)
    }

    fn read_shared(object: &Object) -> Result<Arc<Self>, Error> {
        shared::get_or_decode(object, || Self::read(object))
    }

    fn meta(&self) -> &ObjectMeta {
        Kind::meta(self)
    }
}

impl Entry for Partial {
    const VIEW: View = View::Metadata;

    fn read(object: &Object) -> Result<Self, Error> {
        let mut partial = Self::of(object)?;
        partial.metadata.managed_fields = Vec::new();
        Ok(partial)
    }

    fn meta(&self) -> &ObjectMeta {
        &self.metadata
    }
}

impl Entry for DynamicObject {
    fn read(object: &Object) -> Result<Self, Error> {
        let mut dynamic = Self::of(object)?;
        dynamic.metadata.managed_fields = Vec::new();
        Ok(dynamic)
    }

    fn meta(&self) -> &ObjectMeta {
        &self.metadata
    }
}

/// Lists the values that an object has in an index.
pub(super) type IndexBy<E> = Box<dyn Fn(&E) -> Vec<String> + Send + Sync>;

/// The objects of one kind, with their indices.
pub(super) struct Indexer<E> {
    by_namespace: BTreeMap<String, BTreeMap<String, Arc<E>>>,
    len: usize,
    indices: HashMap<&'static str, Index<E>>,
}

struct Index<E> {
    by: IndexBy<E>,
    names: HashMap<String, BTreeSet<(String, String)>>,
}

impl<E: Entry> Index<E> {
    /// An object on which the function panics is not in this index.
    fn values(&self, object: &E) -> Vec<String> {
        contain(object, || (self.by)(object)).unwrap_or_default()
    }
}

/// What panics of decoders, indices and listeners are counted as.
pub(super) const INFORMER: &str = "informer";

/// Runs an index function or a listener on an object, so that its panic does not end the watch.
pub(super) fn contain<E: Entry, T>(object: &E, work: impl FnOnce() -> T) -> Option<T> {
    panics::contain(INFORMER, Named(object), work).ok()
}

/// Shows an entry by type, namespace and name.
struct Named<'entry, E>(&'entry E);

impl<E: Entry> fmt::Display for Named<'_, E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (path, meta) = (std::any::type_name::<E>(), self.0.meta());
        write!(f, "{} {}/{}", path.rsplit("::").next().unwrap_or(path), meta.namespace, meta.name)
    }
}

impl<E: Entry> Indexer<E> {
    pub(super) fn new(indices: Vec<(&'static str, IndexBy<E>)>) -> Self {
        let indices = indices.into_iter().map(|(name, by)| (name, Index { by, names: HashMap::new() })).collect();
        Self { by_namespace: BTreeMap::new(), len: 0, indices }
    }

    pub(super) fn get(&self, namespace: &str, name: &str) -> Option<&Arc<E>> {
        self.by_namespace.get(namespace)?.get(name)
    }

    /// The number of objects in a namespace, or of all.
    pub(super) fn count(&self, namespace: Option<&str>) -> usize {
        namespace.map_or(self.len, |namespace| self.by_namespace.get(namespace).map_or(0, BTreeMap::len))
    }

    /// All objects with `value` in an index.
    pub(super) fn by_index(&self, index: &str, value: &str) -> impl Iterator<Item = &Arc<E>> {
        let names = self.indices.get(index).and_then(|index| index.names.get(value));
        names.into_iter().flatten().filter_map(move |(namespace, name)| self.get(namespace, name))
    }

    pub(super) fn insert(&mut self, object: Arc<E>) -> Option<Arc<E>> {
        let (namespace, name) = (object.meta().namespace.clone(), object.meta().name.clone());
        let before = self.remove(&namespace, &name);
        for index in self.indices.values_mut() {
            for value in index.values(&object) {
                index.names.entry(value).or_default().insert((namespace.clone(), name.clone()));
            }
        }
        self.by_namespace.entry(namespace).or_default().insert(name, object);
        self.len += 1;
        before
    }

    pub(super) fn remove(&mut self, namespace: &str, name: &str) -> Option<Arc<E>> {
        let names = self.by_namespace.get_mut(namespace)?;
        let object = names.remove(name)?;
        if names.is_empty() {
            self.by_namespace.remove(namespace);
        }
        self.len -= 1;
        for index in self.indices.values_mut() {
            for value in index.values(&object) {
                if let Some(names) = index.names.get_mut(&value) {
                    names.remove(&(namespace.to_owned(), name.to_owned()));
                    if names.is_empty() {
                        index.names.remove(&value);
                    }
                }
            }
        }
        Some(object)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Arc<E>> {
        self.by_namespace.values().flat_map(BTreeMap::values)
    }
}

/// Group and plural of a resource.
pub(super) type ResourceId = (String, String);

/// Counts the objects of one indexer: in a namespace, or all of them.
pub(super) type Count = fn(&Indexers, usize, Option<&str>) -> usize;

/// Where the objects of a resource are.
#[derive(Clone, Copy)]
pub(super) struct Slot {
    pub(super) at: usize,
    pub(super) entry: TypeId,
    pub(super) count: Count,
}

/// All caches of a reflector. They share one lock, so that a reader sees all of them at one revision.
#[derive(Default)]
pub(super) struct Indexers {
    /// Resources whose objects have been listed, and those that are watched from the start.
    pub(super) slots: BTreeMap<ResourceId, Slot>,
    /// Each an [`Indexer`].
    kinds: Vec<Box<dyn Any + Send + Sync>>,
}

impl Indexers {
    /// Adds an indexer that no slot leads to yet. Returns its place.
    pub(super) fn add(&mut self, indexer: Box<dyn Any + Send + Sync>) -> usize {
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
    fn read<T>(&self, read: impl FnOnce(&Indexer<E>) -> T) -> T {
        let indexers = self.indexers.read_recursive();
        read(indexer(&indexers, self.slot))
    }

    /// `namespace` is empty for cluster-scoped kinds.
    pub fn get(&self, namespace: &str, name: &str) -> Option<Arc<E>> {
        self.read(|indexer| indexer.get(namespace, name).cloned())
    }

    /// All objects, ordered by namespace and name.
    pub fn list(&self) -> Vec<Arc<E>> {
        self.read(|indexer| indexer.iter().cloned().collect())
    }

    /// All objects of a namespace, ordered by name.
    pub fn list_in(&self, namespace: &str) -> Vec<Arc<E>> {
        self.read(|indexer| {
            indexer.by_namespace.get(namespace).map(|names| names.values().cloned().collect()).unwrap_or_default()
        })
    }

    /// All objects with `value` in an index of [`crate::Builder::index`]; none if there is no such index.
    pub fn by_index(&self, index: &str, value: &str) -> Vec<Arc<E>> {
        self.read(|indexer| indexer.by_index(index, value).cloned().collect())
    }

    pub fn len(&self) -> usize {
        self.read(|indexer| indexer.len)
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

pub(super) fn indexer<E: Entry>(indexers: &Indexers, slot: usize) -> &Indexer<E> {
    indexers.kinds[slot].downcast_ref().expect("a slot keeps the type it was made with")
}

pub(super) fn indexer_mut<E: Entry>(indexers: &mut Indexers, slot: usize) -> &mut Indexer<E> {
    indexers.kinds[slot].downcast_mut().expect("a slot keeps the type it was made with")
}
