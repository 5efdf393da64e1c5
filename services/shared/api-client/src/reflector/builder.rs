//! [`Builder`]: which kinds a reflector watches, with their indices and listeners.

use std::{
    any::Any,
    collections::BTreeSet,
    sync::{Arc, atomic::AtomicU64},
    time::Instant,
};

use parking_lot::{Mutex, RwLock};
use process_runtime::shutdown::{Shutdown, Tasks};
use proto::{Resource, codec::schema, forestay::api::v1::View, k8s::meta::v1::ObjectMeta};
use tokio::sync::{mpsc, watch};

use super::{
    Entry, Progress, Reflector, Shared,
    cache::{Indexers, ResourceId},
    cached::DECODED,
    changes::Subscribers,
    continuity::Continuity,
    entry::IndexBy,
    stream::{Stream, WatchedSet},
    watch_set::{AnySetConfig, CoverageListener, MetaListener, SetConfig},
};
use crate::{
    Client, Partial,
    client::{Selection, Target, WatchSet, target},
    dynamic::CUSTOM_ARM,
};

/// Configures a [`Reflector`].
pub struct Builder {
    client: Client,
    sets: Vec<Box<dyn AnySetConfig>>,
    meta_listeners: Vec<(ResourceId, MetaListener)>,
    coverage_listeners: Vec<(ResourceId, CoverageListener)>,
    revision_min: u64,
}

impl Builder {
    pub(super) fn new(client: Client) -> Self {
        let (sets, meta_listeners, coverage_listeners) = Default::default();
        Self { client, sets, meta_listeners, coverage_listeners, revision_min: 0 }
    }

    /// The caches count as synced only from `revision` on, since the server may lag behind.
    #[must_use]
    pub fn not_older_than(mut self, revision: u64) -> Self {
        self.revision_min = revision;
        self
    }

    /// Watches a kind in all namespaces.
    ///
    /// If another selection of the kind is watched already, all its objects are watched.
    #[must_use]
    pub fn watch<K: Resource>(self, selection: Selection) -> Self {
        self.watch_in::<K>("", selection)
    }

    /// Watches a kind in one namespace.
    #[must_use]
    pub fn watch_in<K: Resource>(mut self, namespace: &str, selection: Selection) -> Self {
        self.add::<K>(target::<K>(namespace, ""), selection, K::ARM);
        self
    }

    /// Watches the metadata of any resource; see [`Reflector::metadata`].
    #[must_use]
    pub fn watch_metadata(self, group: &str, plural: &str) -> Self {
        self.watch_entries::<Partial>(group, plural, Selection::default())
    }

    /// Watches any resource as entries of type `E`: [`crate::DynamicObject`] for custom resources, or a type that keeps only
    /// what is needed. See [`Reflector::entries`].
    #[must_use]
    pub fn watch_entries<E: Entry>(mut self, group: &str, plural: &str, selection: Selection) -> Self {
        let target = Target { group: group.to_owned(), resource: plural.to_owned(), ..Default::default() };
        let arm = match E::VIEW {
            View::Metadata => 0,
            View::Full => schema().resource(group, plural).map_or(CUSTOM_ARM, |info| info.arm),
        };
        self.add::<E>(target, selection, arm);
        self
    }

    /// Indexes the kind's objects by the values that `by` lists for each; see [`crate::Cache::by_index`].
    ///
    /// # Panics
    /// Where the kind is not watched yet.
    #[must_use]
    pub fn index<K: Resource>(
        mut self,
        name: &'static str,
        by: impl Fn(&K) -> Vec<String> + Send + Sync + 'static,
    ) -> Self {
        let indices = &mut self.set::<K>(K::GROUP, K::PLURAL).indices;
        if !indices.iter().any(|(present, _)| *present == name) {
            let by: IndexBy<K> = Box::new(by);
            indices.push((name, by));
        }
        self
    }

    /// As [`Builder::index`], for a resource watched as metadata.
    ///
    /// # Panics
    /// Where the resource is not watched as metadata yet.
    #[must_use]
    pub fn index_metadata(
        mut self,
        group: &str,
        plural: &str,
        name: &'static str,
        by: impl Fn(&Partial) -> Vec<String> + Send + Sync + 'static,
    ) -> Self {
        let indices = &mut self.set::<Partial>(group, plural).indices;
        if !indices.iter().any(|(present, _)| *present == name) {
            let by: IndexBy<Partial> = Box::new(by);
            indices.push((name, by));
        }
        self
    }

    /// Calls `listener` for each change in order, with the object before and after it. The caches have the change
    /// already.
    ///
    /// # Panics
    /// Where the kind is not watched yet.
    #[must_use]
    pub fn on<K: Resource>(
        mut self,
        listener: impl Fn(&Reflector, Option<&Arc<K>>, Option<&Arc<K>>) + Send + Sync + 'static,
    ) -> Self {
        self.set::<K>(K::GROUP, K::PLURAL).listeners.push(Box::new(listener));
        self
    }

    /// As [`Builder::on`], for a resource watched as metadata.
    ///
    /// # Panics
    /// Where the resource is not watched as metadata yet.
    #[must_use]
    pub fn on_metadata(
        self,
        group: &str,
        plural: &str,
        listener: impl Fn(&Reflector, Option<&Arc<Partial>>, Option<&Arc<Partial>>) + Send + Sync + 'static,
    ) -> Self {
        self.on_entries::<Partial>(group, plural, listener)
    }

    /// As [`Builder::on`], for a resource watched as entries of type `E`.
    ///
    /// # Panics
    /// Where the resource is not watched as such entries yet.
    #[must_use]
    pub fn on_entries<E: Entry>(
        mut self,
        group: &str,
        plural: &str,
        listener: impl Fn(&Reflector, Option<&Arc<E>>, Option<&Arc<E>>) + Send + Sync + 'static,
    ) -> Self {
        self.set::<E>(group, plural).listeners.push(Box::new(listener));
        self
    }

    /// Calls `listener` with the metadata before and after each change of a resource, whether it is watched whole or as
    /// metadata. If it is not watched yet, its metadata is. See [`Reflector::count_in`].
    #[must_use]
    pub fn on_meta(
        mut self,
        group: &str,
        plural: &str,
        listener: impl Fn(&Reflector, Option<&ObjectMeta>, Option<&ObjectMeta>) + Send + Sync + 'static,
    ) -> Self {
        self.meta_listeners.push(((group.to_owned(), plural.to_owned()), Box::new(listener)));
        self
    }

    /// Calls `listener` once all objects of a resource are in the cache, and when the resource is no longer watched; for
    /// those that [`Reflector::extend`] adds and [`Reflector::unwatch`] removes.
    #[must_use]
    pub fn on_coverage(
        mut self,
        group: &str,
        plural: &str,
        listener: impl Fn(&Reflector) + Send + Sync + 'static,
    ) -> Self {
        self.coverage_listeners.push(((group.to_owned(), plural.to_owned()), Box::new(listener)));
        self
    }

    /// The sets with all their listeners.
    pub(super) fn into_sets(mut self) -> Vec<Box<dyn AnySetConfig>> {
        for (id, listener) in std::mem::take(&mut self.meta_listeners) {
            if !self.sets.iter().any(|set| set.id() == id) {
                self = self.watch_metadata(&id.0, &id.1);
            }
            if let Some(set) = self.sets.iter_mut().find(|set| set.id() == id) {
                set.on_meta(listener);
            }
        }
        for (id, listener) in self.coverage_listeners {
            if let Some(set) = self.sets.iter_mut().find(|set| set.id() == id) {
                set.on_coverage(listener);
            }
        }
        self.sets
    }

    /// Starts the watch, which runs until `shutdown`.
    pub fn start(self, tasks: &Tasks, shutdown: Shutdown) -> Reflector {
        let (client, revision_min) = (self.client.clone(), self.revision_min);
        let mut indexers = Indexers::default();
        let sets: Vec<_> = self.into_sets().into_iter().map(|set| WatchedSet::start(set, &mut indexers)).collect();
        // Readers find these at once, though empty at first: see `Reflector::synced`.
        indexers.slots.extend(sets.iter().map(|set| (set.id.clone(), set.slot)));
        let requested: BTreeSet<ResourceId> = sets.iter().map(|set| set.id.clone()).collect();
        let (coverage, changes) = mpsc::unbounded_channel();
        let reflector = Reflector(Arc::new(Shared {
            indexers: Arc::new(RwLock::new(indexers)),
            applied: AtomicU64::new(0),
            progress: watch::Sender::new(Progress::default()),
            continuity: Mutex::new(Continuity::new(Instant::now())),
            subscribers: Subscribers::default(),
            requested: Mutex::new(requested),
            coverage,
        }));
        let stream = Stream { client, sets, reflector: reflector.clone(), resume: 0, revision_min };
        tasks.spawn("reflector", async move {
            tokio::select! {
                biased;
                () = stream.run(changes, shutdown) => {}
                never = DECODED.keep_encoding() => match never {},
            }
        });
        reflector
    }

    fn add<E: Entry>(&mut self, target: Target, selection: Selection, arm: u32) {
        let present = self.sets.iter_mut().find(|set| set.id() == (target.group.clone(), target.resource.clone()));
        match present {
            Some(set) => {
                set.widen(&WatchSet { target: Some(target), selection: Some(selection), ..Default::default() })
            }
            None => self.sets.push(Box::new(SetConfig::<E>::new(target, selection, arm))),
        }
    }

    fn set<E: Entry>(&mut self, group: &str, plural: &str) -> &mut SetConfig<E> {
        let set = self.sets.iter_mut().find(|set| set.id() == (group.to_owned(), plural.to_owned()));
        let set: Option<&mut SetConfig<E>> = set.and_then(|set| (set.as_mut() as &mut dyn Any).downcast_mut());
        set.unwrap_or_else(|| panic!("`watch` comes before `index` and `on` for {plural}"))
    }
}
