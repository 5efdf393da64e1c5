//! [`Indexer`]: the objects of one kind, by name and by index.
#![allow(clippy::mutable_key_type, reason = "objects are ordered by namespace and name, which never change")]

use std::{
    borrow::Borrow,
    cmp::Ordering,
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::{Arc, atomic::AtomicU64},
};

use super::{ObjectName, cached::Cached, shared};

#[derive(Default)]
pub(super) struct Indexer {
    by_namespace: BTreeMap<Arc<str>, BTreeSet<InNamespace>>,
    len: usize,
    indices: Vec<(IndexName<'static>, Index)>,
    pub(super) reads: AtomicU64,
}

/// Readers of whole objects and readers of metadata choose their names independently.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum IndexName<'a> {
    Whole(&'a str),
    Metadata(&'a str),
}

type Index = HashMap<Box<str>, Members>;

/// The objects with one value in an index. Most values, such as uids, have one object, which needs no allocation.
#[allow(clippy::box_collection, reason = "the box makes every entry of the index smaller")]
enum Members {
    One(InIndex),
    Many(Box<BTreeSet<InIndex>>),
}

impl Members {
    fn len(&self) -> usize {
        match self {
            Self::One(_) => 1,
            Self::Many(objects) => objects.len(),
        }
    }

    fn iter(&self) -> impl Iterator<Item = &InIndex> {
        let (one, many) = match self {
            Self::One(object) => (Some(object), None),
            Self::Many(objects) => (None, Some(objects.iter())),
        };
        one.into_iter().chain(many.into_iter().flatten())
    }

    /// Adds an object, or replaces its previous version.
    fn replace(&mut self, object: InIndex) {
        match self {
            Self::One(only) if *only == object => *only = object,
            Self::One(only) => *self = Self::Many(Box::new(BTreeSet::from([Keyed(only.0.clone()), object]))),
            Self::Many(objects) => drop(objects.replace(object)),
        }
    }

    /// Returns whether that was the last object. The caller must then drop the entry.
    fn remove(&mut self, object: &InIndex) -> bool {
        match self {
            Self::One(only) => *only == *object,
            Self::Many(objects) => objects.remove(object) && objects.is_empty(),
        }
    }
}

/// The values of a changed object in one index.
pub(super) struct IndexChange {
    /// The position of the index.
    pub(super) at: usize,
    pub(super) removed: Vec<String>,
    pub(super) current: Vec<String>,
}

/// An object as its own key: the name, after the namespace unless the set has only one.
struct Keyed<const HAS_NAMESPACE: bool>(Arc<Cached>);
type InNamespace = Keyed<false>;
type InIndex = Keyed<true>;

impl<const HAS_NAMESPACE: bool> Ord for Keyed<HAS_NAMESPACE> {
    fn cmp(&self, other: &Self) -> Ordering {
        if HAS_NAMESPACE { self.0.name.cmp(&other.0.name) } else { self.0.name.name.cmp(&other.0.name.name) }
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
        &self.0.name.name
    }
}

impl Indexer {
    pub(super) fn new(indices: impl Iterator<Item = IndexName<'static>>) -> Self {
        Self { indices: indices.map(|name| (name, Index::new())).collect(), ..Self::default() }
    }

    pub(super) fn get(&self, namespace: &str, name: &str) -> Option<&Arc<Cached>> {
        Some(&self.by_namespace.get(namespace)?.get(name)?.0)
    }

    /// The number of objects in a namespace, or of all.
    pub(super) fn count(&self, namespace: Option<&str>) -> usize {
        namespace.map_or(self.len, |namespace| self.by_namespace.get(namespace).map_or(0, BTreeSet::len))
    }

    /// All objects with `value` in an index.
    pub(super) fn by_index(&self, index: IndexName<'_>, value: &str) -> impl Iterator<Item = &Arc<Cached>> {
        self.indexed(index, value).into_iter().flat_map(Members::iter).map(|object| &object.0)
    }

    pub(super) fn count_by_index(&self, index: IndexName<'_>, value: &str) -> usize {
        self.indexed(index, value).map_or(0, Members::len)
    }

    fn indexed(&self, index: IndexName<'_>, value: &str) -> Option<&Members> {
        self.indices.iter().find(|(name, _)| *name == index)?.1.get(value)
    }

    pub(super) fn in_namespace(&self, namespace: &str) -> impl Iterator<Item = &Arc<Cached>> {
        self.by_namespace.get(namespace).into_iter().flatten().map(|object| &object.0)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Arc<Cached>> {
        self.by_namespace.values().flatten().map(|object| &object.0)
    }

    pub(super) fn insert(&mut self, object: &Arc<Cached>, indices: Vec<IndexChange>) {
        let objects = self.by_namespace.entry(object.name.namespace.clone()).or_default();
        self.len += usize::from(objects.replace(Keyed(object.clone())).is_none());
        self.update_indices(object, indices);
    }

    pub(super) fn remove(&mut self, name: &ObjectName, indices: Vec<IndexChange>) {
        shared::count_deletion();
        let Some(objects) = self.by_namespace.get_mut(&name.namespace) else { return };
        let Some(before) = objects.take(&*name.name) else { return };
        if objects.is_empty() {
            self.by_namespace.remove(&name.namespace);
        }
        self.len -= 1;
        self.update_indices(&before.0, indices);
    }

    fn update_indices(&mut self, object: &Arc<Cached>, changes: Vec<IndexChange>) {
        for IndexChange { at, removed, current } in changes {
            let index = &mut self.indices[at].1;
            for value in removed {
                if index.get_mut(value.as_str()).is_some_and(|members| members.remove(&Keyed(object.clone()))) {
                    index.remove(value.as_str());
                }
            }
            for value in current {
                if let Some(members) = index.get_mut(value.as_str()) {
                    members.replace(Keyed(object.clone()));
                } else {
                    index.insert(value.into_boxed_str(), Members::One(Keyed(object.clone())));
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const APP: IndexName<'static> = IndexName::Whole("app");

    fn insert(indexer: &mut Indexer, name: &str) -> Arc<Cached> {
        let object = Cached::of_pod(ObjectName::new("shop", name), Arc::default(), &[]);
        indexer.insert(&object, vec![IndexChange { at: 0, removed: Vec::new(), current: vec!["web".into()] }]);
        object
    }

    #[test]
    fn index_has_the_newest_versions_in_order_and_no_set_for_one_object() {
        for names in [&["a"][..], &["c", "b", "a"][..]] {
            let (mut indexer, mut newest) = (Indexer::new([APP].into_iter()), Vec::new());
            for name in names {
                insert(&mut indexer, name);
                newest.insert(0, insert(&mut indexer, name));
            }
            assert_eq!(matches!(indexer.indexed(APP, "web"), Some(Members::One(_))), names.len() == 1);
            assert!(indexer.by_index(APP, "web").map(Arc::as_ptr).eq(newest.iter().map(Arc::as_ptr)));
            while let Some(object) = newest.pop() {
                indexer.remove(
                    &object.name,
                    vec![IndexChange { at: 0, removed: vec!["web".into()], current: Vec::new() }],
                );
                assert_eq!(indexer.count_by_index(APP, "web"), newest.len());
            }
            assert!(indexer.indexed(APP, "web").is_none());
        }
    }
}
