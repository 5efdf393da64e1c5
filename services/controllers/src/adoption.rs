//! Label indexes for adoption: the orphans that a selector matches, and the owners whose selectors match an orphan.

use std::{collections::BTreeSet, marker::PhantomData, sync::Arc};

use api_client::{Aggregate, ObjectName, Reflector};
use controller_runtime::{Key, Watches};
use objects::{
    meta::{controller_of, is_deleting},
    selector::Labels,
};
use proto::{
    Resource,
    k8s::{
        apps::v1::{ControllerRevision, DaemonSet, Deployment, ReplicaSet, StatefulSet},
        batch::v1::Job,
        core::v1::{Pod, ReplicationController},
        meta::v1::ObjectMeta,
    },
};

use crate::{
    ownership::by_owner,
    selection::terms::{Postings, SelectorIndex, Terms, clauses},
};

/// A kind that adopts objects by their labels.
pub trait Adopter: Resource {
    /// Selects nothing if the selector is missing or invalid.
    fn selector(&self) -> Labels;
}

macro_rules! adopters {
    ($($kind:ty),*) => {$(
        impl Adopter for $kind {
            fn selector(&self) -> Labels {
                let selector = Labels::of(self.spec.as_ref().and_then(|spec| spec.selector.as_ref()));
                selector.ok().filter(|selector| !selector.is_everything()).unwrap_or_else(Labels::nothing)
            }
        }
    )*};
}

adopters!(DaemonSet, Deployment, ReplicaSet, StatefulSet);

impl Adopter for ReplicationController {
    fn selector(&self) -> Labels {
        let selector = self.spec.as_ref().map(|spec| &spec.selector);
        selector.filter(|selector| !selector.is_empty()).map_or_else(Labels::nothing, Labels::exactly)
    }
}

impl Adopter for Job {
    fn selector(&self) -> Labels {
        Labels::of(objects::job::spec(self).selector.as_ref()).unwrap_or_else(|_| Labels::nothing())
    }
}

/// A kind that is adopted.
pub trait Adoptee: Resource {
    fn is_finished(&self) -> bool {
        false
    }
}

impl Adoptee for ControllerRevision {}
impl Adoptee for ReplicaSet {}

impl Adoptee for Pod {
    fn is_finished(&self) -> bool {
        objects::pod::is_terminal(self)
    }
}

/// For each changed `K`, enqueues the `O` that controls it, or those that would adopt it.
pub fn watch<O: Adopter, K: Adoptee>(watches: Watches) -> Watches {
    by_owner::<K>(watches)
        .aggregate::<K, Orphans<K>>()
        .aggregate::<O, Adopters<O>>()
        .map::<K>(|caches, object| owners::<O>(caches, object.meta()))
}

/// The objects that an owner can adopt, ordered by name.
pub fn orphans<K: Adoptee>(caches: &Reflector, owner: &ObjectMeta, selector: &Labels) -> Vec<Arc<K>> {
    find_orphans(caches, owner, selector, true)
}

/// As [`orphans`], without the finished ones.
pub fn live_orphans(caches: &Reflector, owner: &ObjectMeta, selector: &Labels) -> Vec<Arc<Pod>> {
    find_orphans(caches, owner, selector, false)
}

fn find_orphans<K: Adoptee>(
    caches: &Reflector,
    owner: &ObjectMeta,
    selector: &Labels,
    includes_finished: bool,
) -> Vec<Arc<K>> {
    if is_deleting(owner) {
        return Vec::new();
    }
    let mut clauses = clauses(&owner.namespace, selector);
    // Every orphan also has the term of its namespace.
    clauses
        .push(Terms::of(&ObjectMeta { namespace: owner.namespace.clone(), ..ObjectMeta::default() }).all().collect());
    let mut names = BTreeSet::<Arc<str>>::new();
    caches.aggregate(|Orphans([live, finished], _): &Orphans<K>| {
        for index in std::iter::once(live).chain(includes_finished.then_some(finished)) {
            let rarest = clauses.iter().min_by_key(|clause| index.count(clause));
            names.extend(rarest.into_iter().flat_map(|clause| index.sets(clause)).flatten().cloned());
        }
    });
    let candidates = names.iter().filter_map(|name| caches.cache::<K>().get(&owner.namespace, name));
    candidates.filter(|object| is_adoptable(object.meta()) && selector.matches(&object.meta().labels)).collect()
}

fn owners<O: Adopter>(caches: &Reflector, meta: &ObjectMeta) -> Vec<Key> {
    match controller_of(meta) {
        Some(owner) if owner.kind == O::KIND => vec![Key::new(&meta.namespace, &owner.name)],
        Some(_) => Vec::new(),
        None if caches.cache::<O>().is_empty() => Vec::new(),
        None => {
            let (terms, mut names) = (Terms::of(meta), Vec::new());
            let tested = caches.aggregate(|Adopters(index, _): &Adopters<O>| {
                index.find(&terms, |owner| names.push(owner.name.clone()))
            });
            caches.count_reads(tested);
            let candidates = names.iter().filter_map(|name| caches.cache::<O>().get(&meta.namespace, name));
            candidates.filter(|owner| owner.selector().matches(&meta.labels)).map(|owner| Key::of(&*owner)).collect()
        }
    }
}

fn is_adoptable(meta: &ObjectMeta) -> bool {
    controller_of(meta).is_none() && !is_deleting(meta)
}

/// The names of live and of finished orphans, by namespace and by label.
#[derive(Default)]
struct Orphans<K>([Postings<Arc<str>>; 2], PhantomData<fn() -> K>);

impl<K: Adoptee> Aggregate<K> for Orphans<K> {
    type Summary = (Terms, bool);

    fn summarize(object: &K) -> Option<Self::Summary> {
        is_adoptable(object.meta()).then(|| (Terms::of(object.meta()), object.is_finished()))
    }

    fn update(&mut self, object: &ObjectName, before: Option<Self::Summary>, after: Option<Self::Summary>) {
        if let Some((terms, is_finished)) = before {
            for term in terms.all() {
                self.0[usize::from(is_finished)].remove(term, &object.name);
            }
        }
        if let Some((terms, is_finished)) = after {
            for term in terms.all() {
                self.0[usize::from(is_finished)].insert(term, object.name.clone());
            }
        }
    }
}

/// The selectors of all owners of one kind.
#[derive(Default)]
struct Adopters<O>(SelectorIndex<ObjectName>, PhantomData<fn() -> O>);

impl<O: Adopter> Aggregate<O> for Adopters<O> {
    type Summary = Labels;

    fn summarize(owner: &O) -> Option<Labels> {
        Some(owner.selector())
    }

    fn update(&mut self, owner: &ObjectName, _: Option<Labels>, after: Option<Labels>) {
        match after {
            Some(selector) => self.0.insert(owner.clone(), &owner.namespace, &selector),
            None => self.0.remove(owner),
        }
    }
}
