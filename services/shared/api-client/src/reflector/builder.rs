//! [`Builder`]: which kinds a reflector watches, with their indices and listeners.

use std::{
    any::TypeId,
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, atomic::AtomicU64},
    time::Instant,
};

use parking_lot::Mutex;
use process_runtime::shutdown::{Shutdown, Tasks};
use proto::{Resource, codec::schema, forestay::api::v1::View, k8s::meta::v1::ObjectMeta};
use tokio::sync::{mpsc, watch};

use super::{
    Aggregate, Entry, MetaAggregate, Progress, Reflector, Shared,
    aggregate::Feed,
    cache::{Caches, ResourceId},
    cached::Version,
    changes::Subscribers,
    continuity::Continuity,
    indexer::IndexName,
    stream::Stream,
    watch_set::{Consumers, EntryType, SetConfig, WatchedSet},
};
use crate::{
    Client, Partial,
    client::{Selection, Target, WatchSet, target},
    dynamic::CUSTOM_ARM,
};

/// Configures a [`Reflector`].
pub struct Builder {
    client: Client,
    sets: Vec<SetConfig>,
    /// They join their sets at the start, since those of metadata may be added first.
    consumers: BTreeMap<ResourceId, Consumers>,
    revision_min: u64,
    isolates_failures: bool,
    mentioned: BTreeSet<ResourceId>,
}

impl Builder {
    pub(super) fn new(client: Client) -> Self {
        let (sets, consumers, mentioned) = Default::default();
        Self { client, sets, consumers, revision_min: 0, isolates_failures: false, mentioned }
    }

    /// Keeps the other caches up to date while a resource cannot be read. By default they all wait for it.
    ///
    /// That resource's cache keeps its content, so it is not at the revision of the others. Readers that depend on this must check
    /// [`Reflector::is_unreadable`]. [`Reflector::synced`] still waits for a first list of every resource.
    #[must_use]
    pub fn isolate_failures(mut self) -> Self {
        self.isolates_failures = true;
        self
    }

    /// The group and plural of each resource that was watched, indexed or listened to since the last call.
    pub fn take_mentioned(&mut self) -> BTreeSet<(String, String)> {
        std::mem::take(&mut self.mentioned)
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
        self.add(target::<K>(namespace, ""), selection, EntryType::of::<K>(K::ARM));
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
        self.add(target, selection, EntryType::of::<E>(arm));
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
        let consumers = self.consumers_of_type(K::GROUP, K::PLURAL, TypeId::of::<K>());
        consumers.add_index(IndexName::Whole(name), Box::new(move |version| by(&version.typed::<K>())));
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
        let consumers = self.consumers_of_type(group, plural, TypeId::of::<Partial>());
        consumers.add_index(IndexName::Metadata(name), Box::new(move |version| by(&version.typed::<Partial>())));
        self
    }

    /// As [`Builder::index_metadata`], without a copy of the metadata. If the resource is not watched otherwise, its metadata is.
    #[must_use]
    pub fn index_meta(
        mut self,
        group: &str,
        plural: &str,
        name: &'static str,
        by: impl Fn(&ObjectMeta) -> Vec<String> + Send + Sync + 'static,
    ) -> Self {
        self.consumers(group, plural).add_index(IndexName::Metadata(name), Box::new(move |version| by(version.meta())));
        self
    }

    /// Feeds the kind's changes to the aggregate `A`. A repeated call has no effect.
    ///
    /// # Panics
    /// Panics if the kind is not watched yet.
    #[must_use]
    pub fn aggregate<K: Resource, A: Aggregate<K>>(mut self) -> Self {
        let consumers = self.consumers_of_type(K::GROUP, K::PLURAL, TypeId::of::<K>());
        consumers.add_aggregate(Feed::of::<K, A>());
        self
    }

    /// As [`Builder::aggregate`], for the metadata of any resource. If the resource is not watched otherwise, its metadata is.
    #[must_use]
    pub fn aggregate_meta<A: MetaAggregate>(mut self, group: &str, plural: &str) -> Self {
        self.consumers(group, plural).add_aggregate(Feed::of_meta::<A>());
        self
    }

    /// Calls `listener` for each change in order, with the object before and after it. The caches have the change
    /// already, and possibly later ones.
    ///
    /// # Panics
    /// Where the kind is not watched yet.
    #[must_use]
    pub fn on<K: Resource>(
        self,
        listener: impl Fn(&Reflector, Option<&Arc<K>>, Option<&Arc<K>>) + Send + Sync + 'static,
    ) -> Self {
        self.on_entries::<K>(K::GROUP, K::PLURAL, listener)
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
        self.consumers_of_type(group, plural, TypeId::of::<E>()).listeners.push(Box::new(
            move |caches, before, after| {
                listener(caches, before.map(Version::typed::<E>).as_ref(), after.map(Version::typed::<E>).as_ref());
            },
        ));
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
        self.consumers(group, plural).listeners.push(Box::new(move |caches, before, after| {
            listener(caches, before.map(Version::meta), after.map(Version::meta));
        }));
        self
    }

    /// Calls `listener` once all objects of a resource are in the cache, and when the resource is no longer watched; for
    /// those that [`Reflector::extend`] adds and [`Reflector::unwatch`] removes, and those that become unreadable.
    #[must_use]
    pub fn on_coverage(
        mut self,
        group: &str,
        plural: &str,
        listener: impl Fn(&Reflector) + Send + Sync + 'static,
    ) -> Self {
        self.consumers(group, plural).coverage_listeners.push(Box::new(listener));
        self
    }

    /// The sets with all their listeners.
    pub(super) fn into_sets(mut self) -> Vec<SetConfig> {
        for ((group, plural), consumers) in std::mem::take(&mut self.consumers) {
            if consumers.follow_objects() && self.set(&group, &plural).is_none() {
                self = self.watch_metadata(&group, &plural);
            }
            if let Some(set) = self.set(&group, &plural) {
                set.consumers = consumers;
            }
        }
        self.sets
    }

    /// Starts the watch, which runs until `shutdown`.
    pub fn start(self, tasks: &Tasks, shutdown: Shutdown) -> Reflector {
        let (client, revision_min, isolates_failures) =
            (self.client.clone(), self.revision_min, self.isolates_failures);
        let mut caches = Caches::default();
        let (indexers, decoded) = (caches.indexers.get_mut(), caches.decoded.clone());
        let sets: Vec<_> = self.into_sets().into_iter().map(|set| WatchedSet::start(set, indexers)).collect();
        // Readers find these at once, though empty at first: see `Reflector::synced`.
        sets.iter().for_each(|set| indexers.show(&set.config.id, set.slot));
        let requested: BTreeSet<ResourceId> = sets.iter().map(|set| set.config.id.clone()).collect();
        let (coverage, changes) = mpsc::unbounded_channel();
        let reflector = Reflector(Arc::new(Shared {
            caches: Arc::new(caches),
            aggregate_reads: AtomicU64::new(0),
            applied: AtomicU64::new(0),
            progress: watch::Sender::new(Progress::default()),
            unreadable: watch::Sender::default(),
            continuity: Mutex::new(Continuity::new(Instant::now())),
            subscribers: Subscribers::default(),
            requested: Mutex::new(requested),
            coverage,
        }));
        let stream = Stream {
            client,
            sets,
            reflector: reflector.clone(),
            resume: 0,
            revision_min,
            isolates_failures,
            suspended: Default::default(),
        };
        tasks.spawn("reflector", async move {
            tokio::select! {
                biased;
                () = stream.run(changes, shutdown) => {}
                never = decoded.keep_sweeping() => match never {},
            }
        });
        reflector
    }

    /// A second request for the same resource widens the first.
    fn add(&mut self, target: Target, selection: Selection, entry: EntryType) {
        let id = (target.group.clone(), target.resource.clone());
        self.mentioned.insert(id.clone());
        let mut request =
            WatchSet { target: Some(target), selection: Some(selection), from_revision: 0, view: entry.view };
        let Some(set) = self.set(&id.0, &id.1) else {
            return self.sets.push(SetConfig { id, request, entry, consumers: Consumers::default() });
        };
        // Whole objects also serve the readers of metadata.
        if set.entry.is_partial() {
            set.entry = entry;
            std::mem::swap(&mut set.request, &mut request);
        }
        if set.request.target != request.target
            && let Some(target) = &mut set.request.target
        {
            target.namespace.clear();
        }
        if set.request.selection != request.selection {
            set.request.selection = Some(Selection::default());
        }
    }

    fn set(&mut self, group: &str, plural: &str) -> Option<&mut SetConfig> {
        self.sets.iter_mut().find(|set| set.id.0 == group && set.id.1 == plural)
    }

    fn consumers(&mut self, group: &str, plural: &str) -> &mut Consumers {
        self.mentioned.insert((group.to_owned(), plural.to_owned()));
        self.consumers.entry((group.to_owned(), plural.to_owned())).or_default()
    }

    fn consumers_of_type(&mut self, group: &str, plural: &str, entry: TypeId) -> &mut Consumers {
        let is_watched =
            self.set(group, plural).is_some_and(|set| entry == set.entry.id || entry == TypeId::of::<Partial>());
        assert!(is_watched, "`watch` comes before `index`, `aggregate` and `on` for {plural}");
        self.consumers(group, plural)
    }
}
