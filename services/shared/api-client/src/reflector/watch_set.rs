//! One kind in a reflector's watch: what it requests, and how its events update the kind's cache.

use std::{
    any::{Any, TypeId},
    collections::HashSet,
    fmt,
    sync::Arc,
};

use proto::{
    Object,
    k8s::{core::v1::Pod, meta::v1::ObjectMeta},
};

use super::{
    Change, Entry, Reflector,
    cache::{Indexers, ResourceId, Slot},
    cached::{Cached, DECODED},
    entry::{AnyEntry, INFORMER, IndexBy, contain, downcast, for_any_entry},
    indexer::Indexer,
    shared,
};
use crate::{
    Error, Partial,
    client::{Selection, Target, WatchSet},
    panics,
};

/// Called for a change, with the state before and the state after.
pub(super) type Listener<E> = Box<dyn Fn(&Reflector, Option<&Arc<E>>, Option<&Arc<E>>) + Send + Sync>;

/// As [`Listener`], for entries of any type.
pub(super) type MetaListener = Box<dyn Fn(&Reflector, Option<&ObjectMeta>, Option<&ObjectMeta>) + Send + Sync>;

/// Called when all objects of the kind have been listed, and when it is no longer watched.
pub(super) type CoverageListener = Box<dyn Fn(&Reflector) + Send + Sync>;

/// Changes the indexers, and adds the changes that others are notified of.
pub(super) type CacheUpdate = Box<dyn FnOnce(&mut Indexers, &mut Vec<Notification>) + Send>;

/// Calls all listeners for one change.
pub(super) type ListenerCall = Box<dyn FnOnce(&Reflector) + Send>;

/// One changed object, for subscribers and listeners; without an object, a change of what is watched.
pub(super) struct Notification {
    pub(super) change: Option<Change>,
    pub(super) call_listeners: Option<ListenerCall>,
}

/// How one kind is watched, before the start.
pub(super) struct SetConfig<E> {
    request: WatchSet,
    arm: u32,
    pub(super) indices: Vec<(&'static str, IndexBy<E>)>,
    pub(super) listeners: Vec<Listener<E>>,
    coverage_listeners: Vec<CoverageListener>,
}

impl<E: Entry> SetConfig<E> {
    pub(super) fn new(target: Target, selection: Selection, arm: u32) -> Self {
        let request =
            WatchSet { target: Some(target), selection: Some(selection), from_revision: 0, view: E::VIEW.into() };
        Self { request, arm, indices: Vec::new(), listeners: Vec::new(), coverage_listeners: Vec::new() }
    }
}

/// A [`SetConfig`] of any kind.
pub(super) trait AnySetConfig: Any + Send {
    fn id(&self) -> ResourceId;
    fn request(&self) -> WatchSet;
    /// Includes what another request for the same kind selects.
    fn widen(&mut self, other: &WatchSet);
    fn on_meta(&mut self, listener: MetaListener);
    fn on_coverage(&mut self, listener: CoverageListener);
    /// Adds the empty [`Indexer`] of the kind. Returns its slot, and what fills it.
    fn start(self: Box<Self>, indexers: &mut Indexers) -> (Slot, EventDecoder);
}

impl<E: Entry> AnySetConfig for SetConfig<E> {
    fn id(&self) -> ResourceId {
        let target = self.request.target.as_ref();
        target.map(|target| (target.group.clone(), target.resource.clone())).unwrap_or_default()
    }

    fn request(&self) -> WatchSet {
        self.request.clone()
    }

    fn widen(&mut self, other: &WatchSet) {
        if self.request.target != other.target
            && let Some(target) = &mut self.request.target
        {
            target.namespace.clear();
        }
        if self.request.selection != other.selection {
            self.request.selection = Some(Selection::default());
        }
    }

    fn on_meta(&mut self, listener: MetaListener) {
        self.listeners.push(Box::new(move |caches: &Reflector, before: Option<&Arc<E>>, after: Option<&Arc<E>>| {
            listener(caches, before.map(|object| object.meta()), after.map(|object| object.meta()));
        }));
    }

    fn on_coverage(&mut self, listener: CoverageListener) {
        self.coverage_listeners.push(listener);
    }

    fn start(self: Box<Self>, indexers: &mut Indexers) -> (Slot, EventDecoder) {
        let Self { arm, indices, listeners, coverage_listeners, .. } = *self;
        let indices = indices.into_iter().map(|(name, by)| (name, for_any_entry(by))).collect();
        let at = indexers.add(Indexer::new(indices));
        let listeners = (!listeners.is_empty()).then(|| call_each(listeners));
        let writer = Arc::new(CacheWriter { slot: at, arm, listeners, coverage_listeners });
        let read_entry: ReadEntry = if TypeId::of::<E>() == TypeId::of::<Pod>() {
            // Caches share the holder of a pod: an `Arc` in each would keep it decoded.
            |object| shared::get_or_decode(object, || Ok(Cached::new(Arc::new(Pod::read(object)?), &DECODED)))
        } else {
            |object| Ok(Cached::new(E::read_shared(object)?, &DECODED))
        };
        (Slot { at, entry: TypeId::of::<E>() }, EventDecoder { read_entry, writer, listed: Vec::new() })
    }
}

/// Turns the watch events of one kind into updates of its cache.
pub(super) struct EventDecoder {
    read_entry: ReadEntry,
    writer: Arc<CacheWriter>,
    listed: Vec<Arc<Cached>>,
}

impl EventDecoder {
    /// A new list begins.
    pub(super) fn begin_list(&mut self) {
        self.listed.clear();
    }

    /// One object of the list.
    pub(super) fn list_item(&mut self, object: &Object) -> Result<(), Error> {
        self.listed.push(read(self.read_entry, object)?);
        Ok(())
    }

    /// The list is complete and replaces the cache's content: objects that it lacks have been deleted.
    pub(super) fn finish_list(&mut self) -> CacheUpdate {
        let (listed, writer) = (std::mem::take(&mut self.listed), self.writer.clone());
        Box::new(move |indexers, notifications| {
            let indexer = &mut indexers.kinds[writer.slot];
            let names: HashSet<(&str, &str)> =
                listed.iter().map(|object| (&*object.namespace, &*object.name)).collect();
            let is_deleted = |object: &&Arc<Cached>| !names.contains(&(&*object.namespace, &*object.name));
            for object in indexer.iter().filter(is_deleted).cloned().collect::<Vec<_>>() {
                writer.remove(indexers, &object, notifications);
            }
            for object in listed {
                writer.insert(indexers, object, notifications);
            }
            writer.notify_coverage(notifications);
        })
    }

    /// One event after the list.
    pub(super) fn event(&self, is_deletion: bool, object: &Object) -> Result<CacheUpdate, Error> {
        let (object, writer) = (read(self.read_entry, object)?, self.writer.clone());
        Ok(Box::new(move |indexers, notifications| {
            if is_deletion {
                writer.remove(indexers, &object, notifications);
            } else {
                writer.insert(indexers, object, notifications);
            }
        }))
    }

    /// The kind is no longer watched: its cache is emptied. That is no deletion of its objects.
    pub(super) fn end(&self) -> CacheUpdate {
        let writer = self.writer.clone();
        Box::new(move |indexers, notifications| {
            indexers.kinds[writer.slot] = Indexer::new(Vec::new());
            writer.notify_coverage(notifications);
        })
    }
}

/// One listener that calls all of these, whichever of them panics.
fn call_each<E: Entry>(listeners: Vec<Listener<E>>) -> Listener<dyn AnyEntry> {
    Box::new(move |reflector, before, after| {
        let Some(object) = after.or(before) else { return };
        let (before, after) = (before.cloned().map(downcast), after.cloned().map(downcast));
        for listener in &listeners {
            contain(&**object, || listener(reflector, before.as_ref(), after.as_ref()));
        }
    })
}

type ReadEntry = fn(&Object) -> Result<Arc<Cached>, Error>;

fn read(read_entry: ReadEntry, object: &Object) -> Result<Arc<Cached>, Error> {
    let name = fmt::from_fn(|f| {
        let meta = Partial::of(object).unwrap_or_default().metadata;
        write!(f, "{} {}/{}", object.kind, meta.namespace, meta.name)
    });
    panics::contain(INFORMER, name, || read_entry(object)).map_err(|panic| Error::internal(panic.to_string()))?
}

/// Writes one kind's indexer, and says what changed.
struct CacheWriter {
    slot: usize,
    arm: u32,
    listeners: Option<Listener<dyn AnyEntry>>,
    coverage_listeners: Vec<CoverageListener>,
}

impl CacheWriter {
    fn notify_coverage(self: &Arc<Self>, notifications: &mut Vec<Notification>) {
        if self.coverage_listeners.is_empty() {
            return;
        }
        let writer = self.clone();
        let call_listeners = move |reflector: &Reflector| {
            for listener in &writer.coverage_listeners {
                let _ = panics::contain(INFORMER, "the list of a resource", || listener(reflector));
            }
        };
        notifications.push(Notification { change: None, call_listeners: Some(Box::new(call_listeners)) });
    }

    /// Inserts or replaces an object; nothing where it is known in this state.
    fn insert(self: &Arc<Self>, indexers: &mut Indexers, object: Arc<Cached>, notifications: &mut Vec<Notification>) {
        let indexer = &mut indexers.kinds[self.slot];
        if indexer.get(&object.namespace, &object.name).is_some_and(|present| is_same_version(present, &object)) {
            return;
        }
        let before = indexer.insert(&object);
        notifications.push(self.notification(before, Some(object)));
    }

    fn remove(self: &Arc<Self>, indexers: &mut Indexers, object: &Cached, notifications: &mut Vec<Notification>) {
        if let Some(before) = indexers.kinds[self.slot].remove(&object.namespace, &object.name) {
            notifications.push(self.notification(Some(before), None));
        }
    }

    fn notification(self: &Arc<Self>, before: Option<Arc<Cached>>, after: Option<Arc<Cached>>) -> Notification {
        let names = after.as_ref().or(before.as_ref()).map(|object| (&*object.namespace, &*object.name));
        let (namespace, name) = names.unwrap_or_default();
        let change = Some(Change { arm: self.arm, namespace: namespace.to_owned(), name: name.to_owned() });
        if self.listeners.is_none() {
            return Notification { change, call_listeners: None };
        }
        let writer = self.clone();
        let call_listeners = move |reflector: &Reflector| {
            if let Some(listeners) = &writer.listeners {
                let [before, after] = [before, after].map(|object| object.as_ref().map(Cached::read));
                listeners(reflector, before.as_ref(), after.as_ref());
            }
        };
        Notification { change, call_listeners: Some(Box::new(call_listeners)) }
    }
}

fn is_same_version(present: &Arc<Cached>, object: &Arc<Cached>) -> bool {
    // A second list finds the pods of the first, which then stay encoded.
    Arc::ptr_eq(present, object) || {
        let (present, object) = (present.read(), object.read());
        let (present, meta) = (present.object_meta(), object.object_meta());
        present.uid == meta.uid
            && present.resource_version == meta.resource_version
            && !meta.resource_version.is_empty()
    }
}
