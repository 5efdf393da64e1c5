//! Label indexes in both directions (docs/design/tuning.md).
//!
//! A controller key subscribes to a selector through a [`Feed`]. A relevant change of a selected object is recorded and enqueues
//! the key, under the caches' write lock. Totals that `observe` updates from a feed are therefore at the caches' revision.

mod interest;
pub mod terms;
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet},
    marker::PhantomData,
    sync::{Arc, OnceLock},
};

use api_client::{Aggregate, Handle, ObjectName, Reflector};
use controller_runtime::{Key, Queue, Watches};
use objects::selector::Labels;
use parking_lot::Mutex;

use self::{
    interest::Fingerprints,
    terms::{Postings, clauses},
};
pub use self::{
    interest::{Interest, Selectable},
    terms::{SelectorIndex, Terms},
};

/// The name of a changed object, and the object if it is selected now. Load one at a time, because a feed may report all pods.
pub type Change<K> = (Arc<str>, Option<Handle<K>>);

/// The label index of a kind, and the subscriptions to it.
#[derive(Default)]
pub struct Selections<K>(Index, PhantomData<fn() -> K>);

#[derive(PartialEq)]
pub struct Summary {
    terms: Terms,
    fingerprints: Fingerprints,
}

#[derive(Default)]
struct Index {
    names: Postings<Arc<str>>,
    subscriptions: Mutex<Subscriptions>,
}

#[derive(Default)]
struct Subscriptions {
    selectors: SelectorIndex<(Interest, Key)>,
    by_key: BTreeMap<(Interest, Key), Subscription>,
    /// Selectors tested by updates, which cannot count their own reads.
    tested: usize,
}

struct Subscription {
    selector: Arc<Labels>,
    queue: Queue<Key>,
    changed: BTreeSet<Arc<str>>,
}

impl<K: Selectable> Aggregate<K> for Selections<K> {
    type Summary = Summary;

    fn summarize(object: &K) -> Option<Summary> {
        Some(Summary { terms: Terms::of(object.meta()), fingerprints: object.fingerprints() })
    }

    fn update(&mut self, name: &ObjectName, before: Option<Summary>, after: Option<Summary>) {
        self.0.update(&name.name, before.as_ref(), after.as_ref());
    }
}

impl Index {
    fn update(&mut self, name: &Arc<str>, before: Option<&Summary>, after: Option<&Summary>) {
        let is_relabeled = before.map(|it| &it.terms) != after.map(|it| &it.terms);
        if is_relabeled {
            for term in before.iter().flat_map(|it| it.terms.labels()) {
                self.names.remove(term, name);
            }
            for term in after.iter().flat_map(|it| it.terms.labels()) {
                self.names.insert(term, name.clone());
            }
        }
        let Subscriptions { selectors, by_key, tested } = self.subscriptions.get_mut();
        for summary in before.filter(|_| is_relabeled).into_iter().chain(after) {
            let count = selectors.find(&summary.terms, |id| {
                let [old, new] = [before, after].map(|state| state?.fingerprints.of(id.0));
                if (old != new || is_relabeled && new.is_some())
                    && let Some(subscription) = by_key.get_mut(id)
                {
                    subscription.changed.insert(name.clone());
                    subscription.queue.add(id.1.clone());
                }
            });
            *tested = tested.saturating_add(count);
        }
    }

    /// The names that may match; `None` if any object of the namespace may.
    fn candidates(&self, namespace: &str, selector: &Labels) -> Option<BTreeSet<Arc<str>>> {
        let clauses = clauses(namespace, selector);
        let rarest = clauses.iter().min_by_key(|clause| self.names.count(clause))?;
        let has_all =
            |name: &&Arc<str>| clauses.iter().all(|clause| self.names.sets(clause).any(|set| set.contains(*name)));
        Some(self.names.sets(rarest).flatten().filter(has_all).cloned().collect())
    }
}

/// Maintains the label index that [`matching`] needs.
pub fn index_labels<K: Selectable>(watches: Watches) -> Watches {
    watches.aggregate::<K, Selections<K>>()
}

/// The objects of a namespace that a selector matches, ordered by name.
pub fn matching<K: Selectable>(caches: &Reflector, namespace: &str, selector: &Labels) -> Vec<Arc<K>> {
    matching_handles::<K>(caches, namespace, selector).iter().map(Handle::load).collect()
}

fn matching_handles<K: Selectable>(caches: &Reflector, namespace: &str, selector: &Labels) -> Vec<Handle<K>> {
    let cache = caches.cache::<K>();
    let mut objects = match caches.aggregate(|all: &Selections<K>| all.0.candidates(namespace, selector)) {
        Some(names) => names.iter().filter_map(|name| cache.handle(namespace, name)).collect(),
        None => cache.handles_in(namespace),
    };
    objects.retain(|object| object.has_labels(|labels| selector.matches(labels)));
    objects
}

/// The subscribers that may select an object.
pub fn subscribers<K: Selectable>(caches: &Reflector, interest: Interest, object: &K) -> Vec<Key> {
    let (terms, mut keys) = (Terms::of(object.meta()), Vec::new());
    let tested = with_subscriptions::<K, _>(caches, |all| {
        all.selectors.find(&terms, |id| keys.extend((id.0 == interest).then(|| id.1.clone())))
    });
    caches.count_reads(tested);
    keys
}

fn with_subscriptions<K: Selectable, T>(caches: &Reflector, access: impl FnOnce(&mut Subscriptions) -> T) -> T {
    caches.aggregate(|all: &Selections<K>| access(&mut all.0.subscriptions.lock()))
}

/// The subscriptions of one controller to one kind. Use it only while the caches are read-locked, as in `observe`.
pub struct Feed<K> {
    interest: Interest,
    queue: OnceLock<Queue<Key>>,
    kind: PhantomData<fn() -> K>,
}

impl<K: Selectable> Feed<K> {
    pub fn new(interest: Interest) -> Self {
        Self { interest, queue: OnceLock::new(), kind: PhantomData }
    }

    pub fn watch(&self, watches: Watches) -> Watches {
        self.queue.get_or_init(|| watches.queue());
        index_labels::<K>(watches)
    }

    /// Subscribes a key to a selector in its namespace, replacing any earlier one. Returns all selected objects.
    pub fn subscribe(&self, caches: &Reflector, key: &Key, selector: Labels) -> Vec<Change<K>> {
        let objects = matching_handles::<K>(caches, &key.namespace, &selector);
        let queue = self.queue.get().expect("the controller's `watches` has called `Feed::watch`").clone();
        let id = (self.interest, key.clone());
        with_subscriptions::<K, _>(caches, |all| {
            all.selectors.insert(id.clone(), &key.namespace, &selector);
            all.by_key.insert(id, Subscription { selector: Arc::new(selector), queue, changed: BTreeSet::new() });
        });
        objects.into_iter().map(|object| (object.name().name.clone(), Some(object))).collect()
    }

    /// Takes the changes since the last call. They are reported only once, so a caller removes its totals from their map while it
    /// updates them: after a panic it then subscribes again.
    pub fn changes(&self, caches: &Reflector, key: &Key) -> Vec<Change<K>> {
        let taken = with_subscriptions::<K, _>(caches, |all| {
            caches.count_reads(std::mem::take(&mut all.tested));
            let subscription = all.by_key.get_mut(&(self.interest, key.clone()))?;
            Some((subscription.selector.clone(), std::mem::take(&mut subscription.changed)))
        });
        let Some((selector, names)) = taken else { return Vec::new() };
        let cache = caches.cache::<K>();
        let read = |name: Arc<str>| {
            let object = cache.handle(&key.namespace, &name);
            (name, object.filter(|object| object.has_labels(|labels| selector.matches(labels))))
        };
        names.into_iter().map(read).collect()
    }

    pub fn unsubscribe(&self, caches: &Reflector, key: &Key) {
        let id = (self.interest, key.clone());
        with_subscriptions::<K, _>(caches, |all| {
            all.selectors.remove(&id);
            all.by_key.remove(&id);
        });
    }
}
