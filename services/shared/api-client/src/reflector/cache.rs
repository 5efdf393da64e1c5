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

/// An entry of any type: indexers hold these, so that their maps are compiled once and not for each kind.
pub(super) trait AnyEntry: Any + Send + Sync {
    fn object_meta(&self) -> &ObjectMeta;
    fn type_name(&self) -> &'static str;
}

impl<E: Entry> AnyEntry for E {
    fn object_meta(&self) -> &ObjectMeta {
        self.meta()
    }

    fn type_name(&self) -> &'static str {
        std::any::type_name::<E>()
    }
}

const SAME_TYPE: &str = "a slot keeps the type it was made with";

pub(super) fn downcast<E: Entry>(entry: &Arc<dyn AnyEntry>) -> Arc<E> {
    let entry: Arc<dyn AnyEntry> = Arc::clone(entry);
    Arc::<dyn Any + Send + Sync>::downcast(entry).expect(SAME_TYPE)
}

pub(super) fn for_any_entry<E: Entry>(by: IndexBy<E>) -> IndexBy<dyn AnyEntry> {
    Box::new(move |entry| by((entry as &dyn Any).downcast_ref().expect(SAME_TYPE)))
}

/// The objects of one kind, with their indices.
pub(super) struct Indexer {
    by_namespace: BTreeMap<String, BTreeMap<String, Arc<dyn AnyEntry>>>,
    len: usize,
    indices: HashMap<&'static str, Index>,
}

struct Index {
    by: IndexBy<dyn AnyEntry>,
    names: HashMap<String, BTreeSet<(String, String)>>,
}

impl Index {
    /// An object on which the function panics is not in this index.
    fn values(&self, object: &dyn AnyEntry) -> Vec<String> {
        contain(object, || (self.by)(object)).unwrap_or_default()
    }
}

/// What panics of decoders, indices and listeners are counted as.
pub(super) const INFORMER: &str = "informer";

/// Runs an index function or a listener on an object, so that its panic does not end the watch.
pub(super) fn contain<T>(object: &dyn AnyEntry, work: impl FnOnce() -> T) -> Option<T> {
    panics::contain(INFORMER, Named(object), work).ok()
}

/// Shows an entry by type, namespace and name.
struct Named<'entry>(&'entry dyn AnyEntry);

impl fmt::Display for Named<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (path, meta) = (self.0.type_name(), self.0.object_meta());
        write!(f, "{} {}/{}", path.rsplit("::").next().unwrap_or(path), meta.namespace, meta.name)
    }
}

impl Indexer {
    pub(super) fn new(indices: Vec<(&'static str, IndexBy<dyn AnyEntry>)>) -> Self {
        let indices = indices.into_iter().map(|(name, by)| (name, Index { by, names: HashMap::new() })).collect();
        Self { by_namespace: BTreeMap::new(), len: 0, indices }
    }

    pub(super) fn get(&self, namespace: &str, name: &str) -> Option<&Arc<dyn AnyEntry>> {
        self.by_namespace.get(namespace)?.get(name)
    }

    /// The number of objects in a namespace, or of all.
    pub(super) fn count(&self, namespace: Option<&str>) -> usize {
        namespace.map_or(self.len, |namespace| self.by_namespace.get(namespace).map_or(0, BTreeMap::len))
    }

    /// All objects with `value` in an index.
    pub(super) fn by_index(&self, index: &str, value: &str) -> impl Iterator<Item = &Arc<dyn AnyEntry>> {
        let names = self.indices.get(index).and_then(|index| index.names.get(value));
        names.into_iter().flatten().filter_map(move |(namespace, name)| self.get(namespace, name))
    }

    pub(super) fn insert(&mut self, object: Arc<dyn AnyEntry>) -> Option<Arc<dyn AnyEntry>> {
        let (namespace, name) = (object.object_meta().namespace.clone(), object.object_meta().name.clone());
        let before = self.take(&namespace, &name);
        for index in self.indices.values_mut() {
            for value in index.values(&*object) {
                index.names.entry(value).or_default().insert((namespace.clone(), name.clone()));
            }
        }
        self.by_namespace.entry(namespace).or_default().insert(name, object);
        self.len += 1;
        before
    }

    pub(super) fn remove(&mut self, namespace: &str, name: &str) -> Option<Arc<dyn AnyEntry>> {
        shared::count_deletion();
        self.take(namespace, name)
    }

    fn take(&mut self, namespace: &str, name: &str) -> Option<Arc<dyn AnyEntry>> {
        let names = self.by_namespace.get_mut(namespace)?;
        let object = names.remove(name)?;
        if names.is_empty() {
            self.by_namespace.remove(namespace);
        }
        self.len -= 1;
        for index in self.indices.values_mut() {
            for value in index.values(&*object) {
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

    pub(super) fn iter(&self) -> impl Iterator<Item = &Arc<dyn AnyEntry>> {
        self.by_namespace.values().flat_map(BTreeMap::values)
    }
}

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
        self.read(|indexer| indexer.get(namespace, name).map(downcast))
    }

    /// All objects, ordered by namespace and name.
    pub fn list(&self) -> Vec<Arc<E>> {
        self.read(|indexer| indexer.iter().map(downcast).collect())
    }

    /// All objects of a namespace, ordered by name.
    pub fn list_in(&self, namespace: &str) -> Vec<Arc<E>> {
        self.read(|indexer| {
            indexer.by_namespace.get(namespace).map(|names| names.values().map(downcast).collect()).unwrap_or_default()
        })
    }

    /// All objects with `value` in an index of [`crate::Builder::index`]; none if there is no such index.
    pub fn by_index(&self, index: &str, value: &str) -> Vec<Arc<E>> {
        self.read(|indexer| indexer.by_index(index, value).map(downcast).collect())
    }

    pub fn len(&self) -> usize {
        self.read(|indexer| indexer.len)
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}
