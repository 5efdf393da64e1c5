//! [`Indexer`]: the objects of one kind, by name and by index.
#![allow(clippy::mutable_key_type, reason = "objects are ordered by namespace and name, which never change")]

use std::{
    borrow::Borrow,
    cmp::Ordering,
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
};

use super::{
    cached::Cached,
    entry::{AnyEntry, IndexBy, contain},
    shared,
};

pub(super) struct Indexer {
    by_namespace: BTreeMap<String, BTreeSet<InNamespace>>,
    len: usize,
    indices: HashMap<&'static str, Index>,
}

struct Index {
    by: IndexBy<dyn AnyEntry>,
    objects: HashMap<String, BTreeSet<InIndex>>,
}

/// An object as its own key: the name, after the namespace unless the set has only one.
struct Keyed<const HAS_NAMESPACE: bool>(Arc<Cached>);
type InNamespace = Keyed<false>;
type InIndex = Keyed<true>;

impl<const HAS_NAMESPACE: bool> Ord for Keyed<HAS_NAMESPACE> {
    fn cmp(&self, other: &Self) -> Ordering {
        let by_namespace = if HAS_NAMESPACE { self.0.namespace.cmp(&other.0.namespace) } else { Ordering::Equal };
        by_namespace.then_with(|| self.0.name.cmp(&other.0.name))
    }
}

impl<const HAS_NAMESPACE: bool> PartialOrd for Keyed<HAS_NAMESPACE> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<const HAS_NAMESPACE: bool> PartialEq for Keyed<HAS_NAMESPACE> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl<const HAS_NAMESPACE: bool> Eq for Keyed<HAS_NAMESPACE> {}

impl Borrow<str> for InNamespace {
    fn borrow(&self) -> &str {
        &self.0.name
    }
}

impl Index {
    /// An object on which the function panics is not in this index.
    fn values(&self, object: Option<&dyn AnyEntry>) -> Vec<String> {
        object.and_then(|object| contain(object, || (self.by)(object))).unwrap_or_default()
    }
}

impl Indexer {
    pub(super) fn new(indices: Vec<(&'static str, IndexBy<dyn AnyEntry>)>) -> Self {
        let indices = indices.into_iter().map(|(name, by)| (name, Index { by, objects: HashMap::new() })).collect();
        Self { by_namespace: BTreeMap::new(), len: 0, indices }
    }

    pub(super) fn get(&self, namespace: &str, name: &str) -> Option<&Arc<Cached>> {
        Some(&self.by_namespace.get(namespace)?.get(name)?.0)
    }

    /// The number of objects in a namespace, or of all.
    pub(super) fn count(&self, namespace: Option<&str>) -> usize {
        namespace.map_or(self.len, |namespace| self.by_namespace.get(namespace).map_or(0, BTreeSet::len))
    }

    /// All objects with `value` in an index.
    pub(super) fn by_index(&self, index: &str, value: &str) -> impl Iterator<Item = &Arc<Cached>> {
        let objects = self.indices.get(index).and_then(|index| index.objects.get(value));
        objects.into_iter().flatten().map(|object| &object.0)
    }

    pub(super) fn in_namespace(&self, namespace: &str) -> impl Iterator<Item = &Arc<Cached>> {
        self.by_namespace.get(namespace).into_iter().flatten().map(|object| &object.0)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Arc<Cached>> {
        self.by_namespace.values().flatten().map(|object| &object.0)
    }

    /// Returns the object that it replaces.
    pub(super) fn insert(&mut self, object: &Arc<Cached>) -> Option<Arc<Cached>> {
        let objects = match self.by_namespace.get_mut(&*object.namespace) {
            Some(objects) => objects,
            None => self.by_namespace.entry(object.namespace.to_string()).or_default(),
        };
        let before = objects.replace(Keyed(object.clone())).map(|before| before.0);
        self.len += usize::from(before.is_none());
        self.update_indices(before.as_ref(), Some(object));
        before
    }

    pub(super) fn remove(&mut self, namespace: &str, name: &str) -> Option<Arc<Cached>> {
        shared::count_deletion();
        let objects = self.by_namespace.get_mut(namespace)?;
        let before = objects.take(name)?.0;
        if objects.is_empty() {
            self.by_namespace.remove(namespace);
        }
        self.len -= 1;
        self.update_indices(Some(&before), None);
        Some(before)
    }

    fn update_indices(&mut self, before: Option<&Arc<Cached>>, after: Option<&Arc<Cached>>) {
        let Some(object) = after.or(before).filter(|_| !self.indices.is_empty()) else { return };
        let (before, after) = (before.map(Cached::read), after.map(Cached::read));
        for index in self.indices.values_mut() {
            let kept = index.values(after.as_deref());
            for value in index.values(before.as_deref()).into_iter().filter(|value| !kept.contains(value)) {
                if let Some(objects) = index.objects.get_mut(&value) {
                    objects.remove(&Keyed(object.clone()));
                    if objects.is_empty() {
                        index.objects.remove(&value);
                    }
                }
            }
            for value in kept {
                index.objects.entry(value).or_default().replace(Keyed(object.clone()));
            }
        }
    }
}
