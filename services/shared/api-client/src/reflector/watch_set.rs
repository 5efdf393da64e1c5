//! One kind in a reflector's watch: what it requests, and how its events update the kind's cache.

use std::{
    any::{Any, TypeId},
    collections::HashSet,
    fmt,
    sync::Arc,
};

use proto::{Object, k8s::meta::v1::ObjectMeta};

use super::{
    Change, Entry, Reflector,
    cache::{Count, INFORMER, IndexBy, Indexer, Indexers, ResourceId, Slot, contain, indexer, indexer_mut},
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
    fn start(self: Box<Self>, indexers: &mut Indexers) -> (Slot, Box<dyn EventDecoder>);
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

    fn start(self: Box<Self>, indexers: &mut Indexers) -> (Slot, Box<dyn EventDecoder>) {
        let Self { arm, indices, listeners, coverage_listeners, .. } = *self;
        let count: Count = |indexers, at, namespace| indexer::<E>(indexers, at).count(namespace);
        let at = indexers.add(Box::new(Indexer::<E>::new(indices)));
        let writer = Arc::new(CacheWriter { slot: at, arm, listeners, coverage_listeners });
        (Slot { at, entry: TypeId::of::<E>(), count }, Box::new(Decoder { writer, listed: Vec::new() }))
    }
}

/// Turns the watch events of one kind into updates of its cache.
pub(super) trait EventDecoder: Send {
    /// A new list begins.
    fn begin_list(&mut self);
    /// One object of the list.
    fn list_item(&mut self, object: &Object) -> Result<(), Error>;
    /// The list is complete and replaces the cache's content: objects that it lacks have been deleted.
    fn finish_list(&mut self) -> CacheUpdate;
    /// One event after the list.
    fn event(&self, is_deletion: bool, object: &Object) -> Result<CacheUpdate, Error>;
    /// The kind is no longer watched: its cache is emptied. That is no deletion of its objects.
    fn end(&self) -> CacheUpdate;
}

struct Decoder<E> {
    writer: Arc<CacheWriter<E>>,
    listed: Vec<Arc<E>>,
}

impl<E: Entry> EventDecoder for Decoder<E> {
    fn begin_list(&mut self) {
        self.listed.clear();
    }

    fn list_item(&mut self, object: &Object) -> Result<(), Error> {
        self.listed.push(read::<E>(object)?);
        Ok(())
    }

    fn finish_list(&mut self) -> CacheUpdate {
        let (listed, writer) = (std::mem::take(&mut self.listed), self.writer.clone());
        Box::new(move |indexers, notifications| {
            let indexer: &mut Indexer<E> = indexer_mut(indexers, writer.slot);
            let names: HashSet<(&str, &str)> =
                listed.iter().map(|object| (&*object.meta().namespace, &*object.meta().name)).collect();
            let deleted: Vec<(String, String)> = indexer
                .iter()
                .map(|object| object.meta())
                .filter(|meta| !names.contains(&(&*meta.namespace, &*meta.name)))
                .map(|meta| (meta.namespace.clone(), meta.name.clone()))
                .collect();
            for (namespace, name) in deleted {
                writer.remove(indexers, &namespace, &name, notifications);
            }
            for object in listed {
                writer.insert(indexers, object, notifications);
            }
            writer.notify_coverage(notifications);
        })
    }

    fn event(&self, is_deletion: bool, object: &Object) -> Result<CacheUpdate, Error> {
        let (object, writer) = (read::<E>(object)?, self.writer.clone());
        Ok(Box::new(move |indexers, notifications| {
            if is_deletion {
                writer.remove(indexers, &object.meta().namespace, &object.meta().name, notifications);
            } else {
                writer.insert(indexers, object, notifications);
            }
        }))
    }

    fn end(&self) -> CacheUpdate {
        let writer = self.writer.clone();
        Box::new(move |indexers, notifications| {
            *indexer_mut(indexers, writer.slot) = Indexer::<E>::new(Vec::new());
            writer.notify_coverage(notifications);
        })
    }
}

fn read<E: Entry>(object: &Object) -> Result<Arc<E>, Error> {
    let name = fmt::from_fn(|f| {
        let meta = Partial::of(object).unwrap_or_default().metadata;
        write!(f, "{} {}/{}", object.kind, meta.namespace, meta.name)
    });
    panics::contain(INFORMER, name, || E::read_shared(object)).map_err(|panic| Error::internal(panic.to_string()))?
}

/// Writes one kind's indexer, and says what changed.
struct CacheWriter<E> {
    slot: usize,
    arm: u32,
    listeners: Vec<Listener<E>>,
    coverage_listeners: Vec<CoverageListener>,
}

impl<E: Entry> CacheWriter<E> {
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
    fn insert(self: &Arc<Self>, indexers: &mut Indexers, object: Arc<E>, notifications: &mut Vec<Notification>) {
        let indexer: &mut Indexer<E> = indexer_mut(indexers, self.slot);
        let meta = object.meta();
        let present = indexer.get(&meta.namespace, &meta.name).map(|present| present.meta());
        let is_known = present.is_some_and(|present| {
            present.uid == meta.uid
                && present.resource_version == meta.resource_version
                && !meta.resource_version.is_empty()
        });
        if is_known {
            return;
        }
        let before = indexer.insert(object.clone());
        notifications.push(self.notification(before, Some(object)));
    }

    fn remove(
        self: &Arc<Self>,
        indexers: &mut Indexers,
        namespace: &str,
        name: &str,
        notifications: &mut Vec<Notification>,
    ) {
        let indexer: &mut Indexer<E> = indexer_mut(indexers, self.slot);
        if let Some(before) = indexer.remove(namespace, name) {
            notifications.push(self.notification(Some(before), None));
        }
    }

    fn notification(self: &Arc<Self>, before: Option<Arc<E>>, after: Option<Arc<E>>) -> Notification {
        let meta = after.as_ref().or(before.as_ref()).map(|object| object.meta());
        let (namespace, name) = meta.map(|meta| (meta.namespace.clone(), meta.name.clone())).unwrap_or_default();
        let change = Some(Change { arm: self.arm, namespace, name });
        if self.listeners.is_empty() {
            return Notification { change, call_listeners: None };
        }
        let writer = self.clone();
        let call_listeners = move |reflector: &Reflector| {
            let Some(object) = after.as_deref().or(before.as_deref()) else { return };
            for listener in &writer.listeners {
                contain(object, || listener(reflector, before.as_ref(), after.as_ref()));
            }
        };
        Notification { change, call_listeners: Some(Box::new(call_listeners)) }
    }
}
