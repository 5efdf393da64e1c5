//! One kind in a reflector's watch: what it requests, who follows it, and how its events are decoded.

use std::{any::TypeId, collections::HashSet, sync::Arc};

use proto::{Kind, Object, k8s::core::v1::Pod};
use tracing::error;

use super::{
    Entry, ObjectName, Reflector,
    aggregate::Feed,
    cache::{Caches, Indexers, ResourceId, Slot},
    cached::{Cached, TypeMeta, Version},
    entry::{AnyEntry, INFORMER},
    indexer::{IndexName, Indexer},
    outline::{self, Identity},
    shared,
};
use crate::{Error, Partial, client::WatchSet, panics};

/// Called for a change, with the state before and the state after.
pub(super) type Listener = Box<dyn Fn(&Reflector, Option<&Version>, Option<&Version>) + Send + Sync>;

/// Called when all objects of the kind have been listed, and when it is no longer watched.
pub(super) type CoverageListener = Box<dyn Fn(&Reflector) + Send + Sync>;

/// Lists the values that an object has in an index.
pub(super) type IndexBy = Box<dyn Fn(&Version) -> Vec<String> + Send + Sync>;

/// The type of a cache's entries.
#[derive(Clone, Copy)]
pub(super) struct EntryType {
    pub(super) id: TypeId,
    /// For [`super::Change::arm`].
    pub(super) arm: u32,
    pub(super) view: i32,
    read: fn(&Object) -> Result<Arc<dyn AnyEntry>, Error>,
}

impl EntryType {
    pub(super) fn of<E: Entry>(arm: u32) -> Self {
        Self { id: TypeId::of::<E>(), arm, view: E::VIEW.into(), read: read_entry::<E> }
    }

    pub(super) fn is_partial(&self) -> bool {
        self.id == TypeId::of::<Partial>()
    }
}

fn read_entry<E: Entry>(object: &Object) -> Result<Arc<dyn AnyEntry>, Error> {
    let entry: Arc<E> = E::read_shared(object)?;
    Ok(entry)
}

/// What follows the changes of one kind.
#[derive(Default)]
pub(super) struct Consumers {
    pub(super) indices: Vec<(IndexName<'static>, IndexBy)>,
    pub(super) aggregates: Vec<Feed>,
    pub(super) listeners: Vec<Listener>,
    pub(super) coverage_listeners: Vec<CoverageListener>,
}

impl Consumers {
    pub(super) fn add_index(&mut self, name: IndexName<'static>, by: IndexBy) {
        if !self.indices.iter().any(|(present, _)| *present == name) {
            self.indices.push((name, by));
        }
    }

    pub(super) fn add_aggregate(&mut self, feed: Feed) {
        if !self.aggregates.iter().any(|present| present.id == feed.id) {
            self.aggregates.push(feed);
        }
    }

    pub(super) fn follow_objects(&self) -> bool {
        !(self.indices.is_empty() && self.aggregates.is_empty() && self.listeners.is_empty())
    }

    pub(super) fn notify_coverage(&self, reflector: &Reflector) {
        for listener in &self.coverage_listeners {
            let _ = panics::contain(INFORMER, "the list of a resource", || listener(reflector));
        }
    }
}

/// How one kind is watched.
pub(super) struct SetConfig {
    pub(super) id: ResourceId,
    pub(super) request: WatchSet,
    pub(super) entry: EntryType,
    pub(super) consumers: Consumers,
}

/// The new state of one object.
pub(super) struct Update {
    /// The position among the watched sets.
    pub(super) set: usize,
    pub(super) name: ObjectName,
    /// `None` after a deletion.
    pub(super) object: Option<Arc<Cached>>,
}

/// One kind in the watch.
pub(super) struct WatchedSet {
    pub(super) config: SetConfig,
    pub(super) slot: Slot,
    /// Whether the cache has all objects up to the stream's revision. Otherwise they are listed when the watch is opened.
    pub(super) is_listed: bool,
    /// How often the set has left the watch because it could not be read.
    pub(super) suspensions: u32,
    listed: Vec<Arc<Cached>>,
    // Those of the last object, which the next one usually shares.
    type_meta: Arc<TypeMeta>,
    namespace: Arc<str>,
}

impl WatchedSet {
    /// Adds the empty [`Indexer`] of the kind.
    pub(super) fn start(config: SetConfig, indexers: &mut Indexers) -> Self {
        let at = indexers.add(Indexer::new(config.consumers.indices.iter().map(|(name, _)| *name)));
        config.consumers.aggregates.iter().for_each(|feed| (feed.create)(&mut indexers.aggregates));
        let slot = Slot { at, entry: config.entry.id };
        let (listed, type_meta, namespace) = Default::default();
        Self { config, slot, is_listed: false, suspensions: 0, listed, type_meta, namespace }
    }

    /// Discards what has been listed so far.
    pub(super) fn begin_list(&mut self) {
        self.listed = Vec::new();
    }

    pub(super) fn list_item(&mut self, caches: &Caches, object: &Object) {
        let object = self.read(caches, object);
        self.listed.extend(object);
    }

    /// The updates that replace the cache's content by the list: objects that the list lacks have been deleted.
    pub(super) fn finish_list(&mut self, caches: &Caches, set: usize) -> Vec<Update> {
        let listed = std::mem::take(&mut self.listed);
        self.is_listed = true;
        let names: HashSet<&ObjectName> = listed.iter().map(|object| &object.name).collect();
        let indexers = caches.indexers.read();
        let deleted = indexers.kinds[self.slot.at].iter().filter(|object| !names.contains(&object.name));
        let deleted = deleted.map(|object| Update { set, name: object.name.clone(), object: None });
        let present =
            listed.iter().map(|object| Update { set, name: object.name.clone(), object: Some(object.clone()) });
        deleted.chain(present).collect()
    }

    /// All versions of an object share one copy of its name.
    pub(super) fn name(&mut self, caches: &Caches, identity: &Identity<'_>) -> ObjectName {
        if let Some(present) = caches.indexers.read().kinds[self.slot.at].get(identity.namespace, identity.name) {
            return present.name.clone();
        }
        if *self.namespace != *identity.namespace {
            self.namespace = identity.namespace.into();
        }
        ObjectName { namespace: self.namespace.clone(), name: identity.name.into() }
    }

    pub(super) fn read(&mut self, caches: &Caches, object: &Object) -> Option<Arc<Cached>> {
        let read = self.decode(caches, object);
        read.inspect_err(|error| {
            let Identity { namespace, name, uid, .. } = Identity::of(object);
            error!(kind = object.kind, namespace, name, %error, "cannot decode an object; skipping it");
            caches.undecodable.write().insert(uid.to_owned());
        })
        .ok()
    }

    fn decode(&mut self, caches: &Caches, object: &Object) -> Result<Arc<Cached>, Error> {
        let (identity, entry) = (Identity::of(object), self.config.entry);
        if self.type_meta.api_version != object.api_version || self.type_meta.kind != object.kind {
            self.type_meta = Arc::new(TypeMeta { api_version: object.api_version.clone(), kind: object.kind.clone() });
        }
        if entry.id == TypeId::of::<Pod>() && object.arm == Pod::ARM {
            let is_same = |known: &Cached| known.pod_bytes().is_some_and(|bytes| outline::is_same(&bytes, &object.raw));
            let create = || Cached::of_pod(self.name(caches, &identity), self.type_meta.clone(), &object.raw);
            let pod = shared::get_or_create(&identity, is_same, create);
            pod.check(&caches.decoded).map_err(|error| Error::internal(format!("cannot decode {pod}: {error}")))?;
            return Ok(pod);
        }
        let shown = std::fmt::from_fn(|f| write!(f, "{} {}/{}", object.kind, identity.namespace, identity.name));
        let decoded = panics::contain(INFORMER, shown, || (entry.read)(object));
        let decoded = decoded.map_err(|panic| Error::internal(panic.to_string()))??;
        let cached = Cached::new(self.name(caches, &identity), self.type_meta.clone(), decoded);
        if entry.is_partial() {
            caches.decoded.note_received(&cached);
        }
        Ok(cached)
    }
}
