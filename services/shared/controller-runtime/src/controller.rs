//! [`Controller`]: what a controller watches, observes and plans. [`crate::Manager`] runs it.

use std::{collections::BTreeSet, fmt, sync::Arc, time::Duration};

use api_client::{Aggregate, Builder, Entry, Error, MetaAggregate, ObjectName, Partial, Reflector, Selection};
use jiff::Timestamp;
use proto::{Kind, Resource, k8s::meta::v1::ObjectMeta, schema};

use crate::{Action, Queue};

/// The object (or other unit) that a controller reconciles; what its work queue holds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Key {
    /// Empty for cluster-scoped objects.
    pub namespace: String,
    pub name: String,
}

impl Key {
    pub fn new(namespace: &str, name: &str) -> Self {
        Self { namespace: namespace.to_owned(), name: name.to_owned() }
    }

    pub fn of<K: Kind>(object: &K) -> Self {
        Self::new(&object.meta().namespace, &object.meta().name)
    }
}

impl From<&ObjectName> for Key {
    fn from(name: &ObjectName) -> Self {
        Self::new(&name.namespace, &name.name)
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.namespace.is_empty() {
            write!(f, "{}/", self.namespace)?;
        }
        f.write_str(&self.name)
    }
}

/// Reconciles one kind of object with its specification.
///
/// Level-triggered: it gets a key, not an event, so that a new list, a restart and a new leader take the same path.
/// A panic in the work on one key fails that key, which is retried with backoff.
pub trait Controller: Send + Sync + 'static {
    type Snapshot: fmt::Debug + Send;

    /// "replicationcontroller": in logs and for Explain.
    const NAME: &'static str;

    /// Whether plans that create or delete many pods wait for the scheduler and the nodes. If so, pods are watched.
    const IS_PACED: bool = false;

    /// Has no effect.
    #[deprecated(note = "controllers are paused while the caches are lagging behind the controllers' writes")]
    const GIVES_OUT: bool = false;

    /// Which kinds are watched, and which keys their changes enqueue. The controller is paused while one of these kinds
    /// cannot be read, unless that kind is [optional](Watches::optional).
    fn watches(&self, watches: Watches) -> Watches;

    /// What is watched of each resource that the server has, by its metadata; for controllers that look after objects of all
    /// kinds. Resources that are added while the manager runs are included: see [`crate::Running::follow`].
    ///
    /// These are optional: check [`Reflector::is_watched`] before concluding that an object does not exist.
    fn watches_of(&self, watches: Watches, _resource: &schema::Resource) -> Watches {
        watches
    }

    /// Keys of one tenant may delay each other, but not those of other tenants. By default a tenant is a namespace, or a
    /// cluster-scoped object.
    fn tenant(&self, _caches: &Reflector, key: &Key) -> String {
        if key.namespace.is_empty() { key.name.clone() } else { key.namespace.clone() }
    }

    /// Fetches data that is not in the caches, such as measured usage, before `key` is observed. Other keys do not
    /// wait.
    fn fetch(&self, _caches: &Reflector, _key: &Key, _now: Timestamp) -> impl Future<Output = ()> + Send {
        std::future::ready(())
    }

    /// All data that the plan for `key` depends on, at one revision; `None` if there is nothing to reconcile.
    fn observe(&self, caches: &Reflector, key: &Key, now: Timestamp) -> Option<Self::Snapshot>;

    /// The actions that lead from the observed to the desired state. Pure; empty, but for wake-ups, once they agree.
    fn plan(snapshot: &Self::Snapshot) -> Vec<Action>;

    /// The delay before a key is reconciled again after a successful write. Changes during that time are handled together.
    /// Delays below 20 ms are ignored.
    fn cooldown(_snapshot: &Self::Snapshot) -> Duration {
        Duration::ZERO
    }

    /// Called with the result of a key's plan, for controllers that report it in a status. After a failure the key is
    /// retried.
    fn executed(&self, _key: &Key, _result: Result<(), &Error>) {}

    /// As [`Controller::executed`], with the snapshot that was planned on, for controllers whose plans depend on
    /// earlier ones.
    fn remember(&self, _key: &Key, _snapshot: &Self::Snapshot, _result: Result<(), &Error>) {}
}

/// The watches of one controller. All controllers of a manager share a reflector.
pub struct Watches {
    pub(crate) builder: Builder,
    pub(crate) queue: Queue<Key>,
    needed: BTreeSet<(String, String)>,
}

impl Watches {
    pub(crate) fn new(builder: Builder, queue: Queue<Key>) -> Self {
        Self { builder, queue, needed: BTreeSet::new() }
    }

    /// The group and plural of each resource without which the controller cannot run.
    pub(crate) fn take_needed(&mut self) -> BTreeSet<(String, String)> {
        self.needed.extend(self.builder.take_mentioned());
        std::mem::take(&mut self.needed)
    }

    /// Adds watches that do not pause the controller while their resources cannot be read. Check [`Reflector::is_unreadable`]
    /// before using their caches, and catch up with [`Watches::map_coverage`].
    #[must_use]
    pub fn optional(mut self, add: impl FnOnce(Self) -> Self) -> Self {
        let needed = self.take_needed();
        let mut watches = add(self);
        watches.take_needed();
        Self { needed, ..watches }
    }

    /// Keeps a cache of a kind.
    #[must_use]
    pub fn watch<K: Resource>(mut self) -> Self {
        self.builder = self.builder.watch::<K>(Selection::default());
        self
    }

    /// Watches a kind, and enqueues each changed object itself.
    #[must_use]
    pub fn each<K: Resource>(self) -> Self {
        self.map::<K>(|_, object| vec![Key::of(object)])
    }

    /// Watches a kind, and enqueues these keys for each changed object: those of its state before and after the change.
    #[must_use]
    pub fn map<K: Resource>(self, keys: impl Fn(&Reflector, &K) -> Vec<Key> + Send + Sync + 'static) -> Self {
        self.map_changes(|_, _| false, keys)
    }

    /// As [`Watches::map`], without updates between states that `is_same` finds equal. Nodes, for one, report often and
    /// change rarely.
    #[must_use]
    pub fn map_changes<K: Resource>(
        self,
        is_same: impl Fn(&K, &K) -> bool + Send + Sync + 'static,
        keys: impl Fn(&Reflector, &K) -> Vec<Key> + Send + Sync + 'static,
    ) -> Self {
        let mut watches = self.watch::<K>();
        watches.builder = watches.builder.on::<K>(enqueue(watches.queue.clone(), is_same, keys));
        watches
    }

    /// Watches a kind, and enqueues the keys that one call returns for the states before and after each change.
    #[must_use]
    pub fn on<K: Resource>(
        self,
        keys: impl Fn(&Reflector, Option<&K>, Option<&K>) -> Vec<Key> + Send + Sync + 'static,
    ) -> Self {
        let (queue, mut watches) = (self.queue(), self.watch::<K>());
        watches.builder = watches.builder.on::<K>(move |caches, before, after| {
            add_all(&queue, keys(caches, before.map(|object| &**object), after.map(|object| &**object)));
        });
        watches
    }

    /// As [`Watches::on`], for the metadata of any resource.
    #[must_use]
    pub fn on_meta(
        mut self,
        group: &str,
        plural: &str,
        keys: impl Fn(&Reflector, Option<&ObjectMeta>, Option<&ObjectMeta>) -> Vec<Key> + Send + Sync + 'static,
    ) -> Self {
        let queue = self.queue();
        self.builder = self.builder.on_meta(group, plural, move |caches, before, after| {
            add_all(&queue, keys(caches, before, after));
        });
        self
    }

    /// Watches a kind, and keeps an aggregate of it for [`Reflector::aggregate`].
    #[must_use]
    pub fn aggregate<K: Resource, A: Aggregate<K>>(self) -> Self {
        let mut watches = self.watch::<K>();
        watches.builder = watches.builder.aggregate::<K, A>();
        watches
    }

    /// As [`Watches::aggregate`], for the metadata of any resource.
    #[must_use]
    pub fn aggregate_meta<A: MetaAggregate>(mut self, group: &str, plural: &str) -> Self {
        self.builder = self.builder.aggregate_meta::<A>(group, plural);
        self
    }

    /// Indexes the metadata of any resource for [`Reflector::metadata_by_index`].
    #[must_use]
    pub fn index_meta(
        mut self,
        group: &str,
        plural: &str,
        name: &'static str,
        by: impl Fn(&ObjectMeta) -> Vec<String> + Send + Sync + 'static,
    ) -> Self {
        self.builder = self.builder.index_meta(group, plural, name, by);
        self
    }

    /// Indexes a kind's objects for [`api_client::Cache::by_index`].
    #[must_use]
    pub fn index<K: Resource>(
        self,
        name: &'static str,
        by: impl Fn(&K) -> Vec<String> + Send + Sync + 'static,
    ) -> Self {
        let mut watches = self.watch::<K>();
        watches.builder = watches.builder.index::<K>(name, by);
        watches
    }

    /// Keeps only the metadata of a resource, indexed by the values that `by` lists.
    #[must_use]
    pub fn index_metadata(
        mut self,
        group: &str,
        plural: &str,
        name: &'static str,
        by: impl Fn(&Partial) -> Vec<String> + Send + Sync + 'static,
    ) -> Self {
        self.builder = self.builder.watch_metadata(group, plural).index_metadata(group, plural, name, by);
        self
    }

    /// As [`Watches::map`], for a resource of which only metadata is kept.
    #[must_use]
    pub fn map_metadata(
        self,
        group: &str,
        plural: &str,
        keys: impl Fn(&Reflector, &Partial) -> Vec<Key> + Send + Sync + 'static,
    ) -> Self {
        self.map_entries::<Partial>(group, plural, keys)
    }

    /// As [`Watches::map_changes`], for a resource watched as metadata.
    #[must_use]
    pub fn map_metadata_changes(
        self,
        group: &str,
        plural: &str,
        is_same: impl Fn(&Partial, &Partial) -> bool + Send + Sync + 'static,
        keys: impl Fn(&Reflector, &Partial) -> Vec<Key> + Send + Sync + 'static,
    ) -> Self {
        self.map_entry_changes::<Partial>(group, plural, is_same, keys)
    }

    /// As [`Watches::map`], for a resource watched as entries of type `E`; see [`Builder::watch_entries`].
    #[must_use]
    pub fn map_entries<E: Entry>(
        self,
        group: &str,
        plural: &str,
        keys: impl Fn(&Reflector, &E) -> Vec<Key> + Send + Sync + 'static,
    ) -> Self {
        self.map_entry_changes::<E>(group, plural, |_, _| false, keys)
    }

    /// As [`Watches::on`], for a resource watched as entries of type `E`.
    #[must_use]
    pub fn on_entries<E: Entry>(
        mut self,
        group: &str,
        plural: &str,
        keys: impl Fn(&Reflector, Option<&E>, Option<&E>) -> Vec<Key> + Send + Sync + 'static,
    ) -> Self {
        let queue = self.queue();
        let builder = self.builder.watch_entries::<E>(group, plural, Selection::default());
        self.builder = builder.on_entries::<E>(group, plural, move |caches, before, after| {
            add_all(&queue, keys(caches, before.map(|entry| &**entry), after.map(|entry| &**entry)));
        });
        self
    }

    fn map_entry_changes<E: Entry>(
        mut self,
        group: &str,
        plural: &str,
        is_same: impl Fn(&E, &E) -> bool + Send + Sync + 'static,
        keys: impl Fn(&Reflector, &E) -> Vec<Key> + Send + Sync + 'static,
    ) -> Self {
        let listener = enqueue(self.queue.clone(), is_same, keys);
        let builder = self.builder.watch_entries::<E>(group, plural, Selection::default());
        self.builder = builder.on_entries::<E>(group, plural, listener);
        self
    }

    /// Enqueues these keys once all objects of a resource are in the cache, and when it is no longer watched.
    #[must_use]
    pub fn map_coverage(
        mut self,
        group: &str,
        plural: &str,
        keys: impl Fn(&Reflector) -> Vec<Key> + Send + Sync + 'static,
    ) -> Self {
        let queue = self.queue.clone();
        self.builder = self.builder.on_coverage(group, plural, move |caches| {
            add_all(&queue, keys(caches));
        });
        self
    }

    /// As [`Watches::map`], for the metadata of any resource, however other controllers watch it. With
    /// [`Reflector::count_in`] a controller can count the objects of all resources.
    #[must_use]
    pub fn map_meta(
        mut self,
        group: &str,
        plural: &str,
        keys: impl Fn(&Reflector, &ObjectMeta) -> Vec<Key> + Send + Sync + 'static,
    ) -> Self {
        let queue = self.queue.clone();
        self.builder = self.builder.on_meta(group, plural, move |caches, before, after| {
            for meta in [before, after].into_iter().flatten() {
                add_all(&queue, keys(caches, meta));
            }
        });
        self
    }

    /// The work queue itself, for keys from another source.
    pub fn queue(&self) -> Queue<Key> {
        self.queue.clone()
    }
}

/// What a controller observes and plans for a key.
#[derive(Clone, Debug, Default)]
pub struct Explanation {
    /// The snapshot, as text; empty where there is nothing to reconcile.
    pub snapshot: String,
    /// The planned actions.
    pub plan: Vec<String>,
    pub next_wake: Option<Timestamp>,
    /// The error of the last attempt.
    pub error: String,
}

/// A listener that adds the keys of an object before and after a change, unless it is the same.
fn enqueue<E>(
    queue: Queue<Key>,
    is_same: impl Fn(&E, &E) -> bool,
    keys: impl Fn(&Reflector, &E) -> Vec<Key>,
) -> impl Fn(&Reflector, Option<&Arc<E>>, Option<&Arc<E>>) {
    move |caches, before, after| {
        if before.zip(after).is_some_and(|(before, after)| is_same(before, after)) {
            return;
        }
        for object in [before, after].into_iter().flatten() {
            add_all(&queue, keys(caches, object));
        }
    }
}

fn add_all(queue: &Queue<Key>, keys: Vec<Key>) {
    for key in keys {
        queue.add(key);
    }
}
