//! [`Batch`]: changes that become visible together. Decoding, index functions and summaries run before the write lock is taken,
//! and listeners after it is released.

use std::{collections::HashMap, sync::Arc};

use super::{
    ObjectName, Reflector,
    aggregate::AggregateUpdate,
    cache::{Caches, Indexers},
    cached::{Cached, DECODED_AT_ONCE_MAX, Version},
    entry::INFORMER,
    indexer::IndexChange,
    watch_set::{IndexBy, Update, WatchedSet},
};
use crate::panics;

pub(super) struct Batch<'a>(Vec<Prepared<'a>>);

/// The change of one object.
struct Prepared<'a> {
    set: &'a WatchedSet,
    name: ObjectName,
    before: Option<Version>,
    after: Option<Version>,
    indices: Vec<IndexChange>,
    aggregates: Vec<AggregateUpdate>,
}

impl<'a> Batch<'a> {
    /// Leaves out updates that change nothing. The caller must be the only writer of the caches.
    pub(super) fn prepare(caches: &Caches, sets: &'a [WatchedSet], updates: Vec<Update>) -> Self {
        let count = updates.len();
        let mut batch = Vec::with_capacity(count);
        // An object can change several times in one batch.
        let mut newest: HashMap<(usize, ObjectName), Option<Arc<Cached>>> = HashMap::new();
        for Update { set, name, object } in updates {
            let earlier = if count > 1 { newest.insert((set, name.clone()), object.clone()) } else { None };
            let set = &sets[set];
            let cached = || caches.indexers.read().kinds[set.slot.at].get(&name.namespace, &name.name).cloned();
            let (before, after) = (earlier.unwrap_or_else(cached).map(Version::new), object.map(Version::new));
            match (&before, &after) {
                (None, None) => continue,
                (Some(before), Some(after)) if before.is_same(after) => continue,
                _ => {}
            }
            let (consumers, versions) = (&set.config.consumers, [before.as_ref(), after.as_ref()]);
            let indices = consumers.indices.iter().enumerate();
            let indices = indices.filter_map(|(at, (_, by))| index_change(at, by, versions)).collect();
            let aggregates = consumers.aggregates.iter().filter_map(|feed| (feed.prepare)(versions)).collect();
            let release = |old: Version| if count > DECODED_AT_ONCE_MAX { Version::new(old.cached) } else { old };
            let (before, after) = (before.map(release), after.map(release));
            batch.push(Prepared { set, name, before, after, indices, aggregates });
        }
        Self(batch)
    }

    pub(super) fn write(&mut self, indexers: &mut Indexers) {
        for Prepared { set, name, after, indices, aggregates, .. } in &mut self.0 {
            let (indexer, indices) = (&mut indexers.kinds[set.slot.at], std::mem::take(indices));
            match after {
                Some(after) => indexer.insert(&after.cached, indices),
                None => indexer.remove(name, indices),
            }
            let name = &*name;
            for update in std::mem::take(aggregates) {
                let _ =
                    panics::contain(INFORMER, &name.name, || update(&mut indexers.aggregates, &set.config.id, name));
            }
        }
    }

    /// Calls the listeners, then tells the subscribers.
    pub(super) fn notify(mut self, reflector: &Reflector) {
        for Prepared { set, before, after, .. } in &mut self.0 {
            // Taken, so that a long list is not decoded all at once.
            let (before, after) = (before.take(), after.take());
            let (before, after) = (before.as_ref(), after.as_ref());
            let Some(version) = after.or(before) else { continue };
            for listener in &set.config.consumers.listeners {
                version.contain(&mut || listener(reflector, before, after));
            }
        }
        reflector.0.subscribers.notify(self.0.iter().map(|change| (change.set.config.entry.arm, change.name.clone())));
    }
}

/// An object on which the function panics is not in the index.
fn index_change(at: usize, by: &IndexBy, versions: [Option<&Version>; 2]) -> Option<IndexChange> {
    let [mut removed, current] = versions.map(|version| {
        let mut values: Vec<String> = Vec::new();
        if let Some(version) = version {
            version.contain(&mut || values = by(version));
        }
        values
    });
    removed.retain(|value| !current.contains(value));
    (!removed.is_empty() || !current.is_empty()).then_some(IndexChange { at, removed, current })
}
