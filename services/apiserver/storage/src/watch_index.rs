//! Which watchers a change concerns, found by resource, namespace, name and node. All others sleep on.
//!
//! A watcher is a position in the watch cache. The index marks the revisions that it has to read, and wakes it; what lies
//! between them it may skip.

use std::{
    collections::{HashMap, VecDeque},
    hash::{DefaultHasher, Hash, Hasher},
    sync::{
        Arc,
        atomic::{AtomicU64, AtomicUsize, Ordering},
    },
};

use apiserver_request::CUSTOM_ARM;
use parking_lot::Mutex;
use proto::codec::ResourceInfo;
use tokio::sync::{Notify, Semaphore};

use crate::{Event, Revision};

/// The objects of one resource that a watcher wants. Each further field narrows it.
#[derive(Clone)]
pub struct Interest {
    pub resource: &'static ResourceInfo,
    /// Empty: all namespaces, or a cluster-scoped resource.
    pub namespace: String,
    pub name: Option<String>,
    /// Only for pods: those whose `spec.nodeName` is or was this.
    pub node: Option<String>,
}

/// Limits the revisions kept for all watchers. Without them, thousands of kubelets that the watch cache has passed would each
/// read their changes from the store.
const SHARED_BYTES_MAX: usize = 128 << 20;
/// This part of the budget is only for short queues, so that a few stalled watchers cannot take all of it.
const RESERVED_BYTES: usize = 32 << 20;
const SHORT_QUEUE_BYTES_MAX: usize = 256 << 10;
/// The limit for one watcher.
const KEPT_BYTES_MAX: usize = 16 << 20;

/// A revision counts once, however many watchers keep it.
struct SharedBudget(Arc<Semaphore>);

impl Default for SharedBudget {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(SHARED_BYTES_MAX)))
    }
}

impl SharedBudget {
    /// Reserves the revision's size until it is dropped. Returns false if that would leave less than `spare_bytes`.
    fn reserve(&self, revision: &Revision, spare_bytes: usize) -> bool {
        if revision.reservation.get().is_some() {
            return self.0.available_permits() >= spare_bytes;
        }
        if self.0.available_permits() < revision.size_bytes + spare_bytes {
            return false;
        }
        let Ok(bytes) = u32::try_from(revision.size_bytes) else { return false };
        self.0.clone().try_acquire_many_owned(bytes).is_ok_and(|permit| revision.reservation.set(permit).is_ok())
    }
}

/// A watcher that keeps up is marked without an allocation.
const SPARE_MARKS: usize = 8;

/// Revisions that a watcher has to read.
#[derive(Default)]
pub struct Marks {
    /// The oldest ones.
    pub kept: VecDeque<Arc<Revision>>,
    kept_bytes: usize,
    /// The first and the last of the others.
    pub range: Option<(u64, u64)>,
}

impl Marks {
    pub fn is_empty(&self) -> bool {
        self.kept.is_empty() && self.range.is_none()
    }

    fn add(&mut self, revision: &Arc<Revision>, budget: &SharedBudget) {
        if self.kept.back().is_some_and(|last| Arc::ptr_eq(last, revision)) {
            return;
        }
        let bytes = self.kept_bytes + revision.size_bytes;
        let spare_bytes = if bytes > SHORT_QUEUE_BYTES_MAX { RESERVED_BYTES } else { 0 };
        if self.range.is_some() || bytes > KEPT_BYTES_MAX || !budget.reserve(revision, spare_bytes) {
            return self.extend_range(revision.revision, revision.revision);
        }
        self.kept_bytes = bytes;
        self.kept.push_back(revision.clone());
    }

    fn extend_range(&mut self, from: u64, to: u64) {
        self.range = Some(self.range.map_or((from, to), |(first, last)| (first, last.max(to))));
    }
}

#[derive(Default)]
struct Unread {
    marks: Mutex<Marks>,
    marked: Notify,
}

type Watchers = Vec<Arc<Unread>>;

/// The field number of the kind. Custom resources share one, so theirs is a hash of their names; watchers of two resources
/// with the same hash would only wake in vain.
pub(super) fn resource_key(resource: &ResourceInfo) -> u64 {
    if resource.arm != CUSTOM_ARM {
        return resource.arm.into();
    }
    let mut hasher = DefaultHasher::new();
    (&resource.resource.group, &resource.resource.plural).hash(&mut hasher);
    hasher.finish()
}

/// The watchers of one resource. Each is in one place for each of its interests.
#[derive(Default)]
struct ByResource {
    /// The namespace "" has the watchers of all namespaces.
    by_namespace: HashMap<String, ByNamespace>,
    by_node: HashMap<String, Watchers>,
}

#[derive(Default)]
struct ByNamespace {
    of_all: Watchers,
    by_name: HashMap<String, Watchers>,
}

/// All watchers of this apiserver.
#[derive(Default)]
pub struct WatchIndex {
    /// By [`resource_key`].
    resources: Mutex<HashMap<u64, ByResource>>,
    /// The newest revision whose watchers have been marked. Written while `resources` is locked.
    head: AtomicU64,
    watchers: AtomicUsize,
    wake_ups: AtomicU64,
    budget: SharedBudget,
}

/// A watcher's place in the index. Dropping it removes the watcher.
pub struct Subscription {
    index: Arc<WatchIndex>,
    pub(super) interests: Vec<Interest>,
    unread: Arc<Unread>,
}

impl WatchIndex {
    /// Adds a watcher that has everything up to `position`.
    pub fn subscribe(self: &Arc<Self>, interests: Vec<Interest>, position: u64) -> Subscription {
        let unread = Arc::<Unread>::default();
        let mut resources = self.resources.lock();
        for interest in &interests {
            resources.entry(resource_key(interest.resource)).or_default().place(interest).push(unread.clone());
        }
        // What came before the subscription is not marked: the watcher reads all of it.
        let head = self.head.load(Ordering::Acquire);
        if head > position {
            unread.marks.lock().extend_range(position + 1, head);
        }
        drop(resources);
        self.watchers.fetch_add(1, Ordering::Relaxed);
        Subscription { index: self.clone(), interests, unread }
    }

    /// Wakes the watchers that a revision concerns. It must be in the watch cache already.
    pub(super) fn publish(&self, revision: &Arc<Revision>) {
        let resources = self.resources.lock();
        let mut wake_ups = 0;
        for event in &revision.events {
            if let Some(watchers) = resources.get(&resource_key(event.resource)) {
                watchers.concerned(event, |unread| {
                    wake_ups += u64::from(unread.mark(|marks| marks.add(revision, &self.budget)));
                });
            }
        }
        self.head.store(revision.revision, Ordering::Release);
        self.wake_ups.fetch_add(wake_ups, Ordering::Relaxed);
    }

    /// Wakes everybody: the cache has missed changes, and continues after `floor`.
    pub(super) fn reset(&self, floor: u64) {
        let resources = self.resources.lock();
        let first = self.head.load(Ordering::Acquire) + 1;
        for unread in resources.values().flat_map(ByResource::all) {
            unread.mark(|marks| marks.extend_range(first, floor.max(first)));
        }
        self.head.store(floor, Ordering::Release);
    }

    pub fn watchers(&self) -> usize {
        self.watchers.load(Ordering::Relaxed)
    }

    /// How often a change has woken a watcher since the start.
    pub fn wake_ups(&self) -> u64 {
        self.wake_ups.load(Ordering::Relaxed)
    }
}

impl Unread {
    /// True if this wakes the watcher.
    fn mark(&self, add: impl FnOnce(&mut Marks)) -> bool {
        let mut marks = self.marks.lock();
        // A watcher with unread revisions is awake, or waits for its client.
        let wakes = marks.is_empty();
        add(&mut marks);
        if wakes {
            self.marked.notify_one();
        }
        wakes
    }
}

impl ByResource {
    /// Where the watchers of an interest are.
    fn place(&mut self, interest: &Interest) -> &mut Watchers {
        match (&interest.name, &interest.node) {
            (None, Some(node)) => self.by_node.entry(node.clone()).or_default(),
            (name, _) => {
                let namespace = self.by_namespace.entry(interest.namespace.clone()).or_default();
                match name {
                    Some(name) => namespace.by_name.entry(name.clone()).or_default(),
                    None => &mut namespace.of_all,
                }
            }
        }
    }

    fn concerned(&self, event: &Event, mut wake: impl FnMut(&Unread)) {
        let namespaces = [Some(""), Some(event.namespace.as_str()).filter(|namespace| !namespace.is_empty())];
        for found in namespaces.into_iter().flatten().filter_map(|namespace| self.by_namespace.get(namespace)) {
            let named = found.by_name.get(&event.name).into_iter().flatten();
            found.of_all.iter().chain(named).for_each(|unread| wake(unread));
        }
        if self.by_node.is_empty() {
            return;
        }
        let Some([new, old]) = event.node_names() else {
            // It may have been on any node.
            return self.by_node.values().flatten().for_each(|unread| wake(unread));
        };
        for node in new.into_iter().chain(old.filter(|old| Some(*old) != new)) {
            self.by_node.get(node).into_iter().flatten().for_each(|unread| wake(unread));
        }
    }

    fn all(&self) -> impl Iterator<Item = &Arc<Unread>> {
        let in_namespaces = self.by_namespace.values();
        in_namespaces
            .flat_map(|namespace| namespace.of_all.iter().chain(namespace.by_name.values().flatten()))
            .chain(self.by_node.values().flatten())
    }

    fn remove(&mut self, interest: &Interest, unread: &Arc<Unread>) {
        self.place(interest).retain(|other| !Arc::ptr_eq(other, unread));
        if let Some(namespace) = self.by_namespace.get_mut(&interest.namespace) {
            if let Some(name) = &interest.name
                && namespace.by_name.get(name).is_some_and(Vec::is_empty)
            {
                namespace.by_name.remove(name);
            }
            if namespace.of_all.is_empty() && namespace.by_name.is_empty() {
                self.by_namespace.remove(&interest.namespace);
            }
        }
        if let Some(node) = &interest.node
            && self.by_node.get(node).is_some_and(Vec::is_empty)
        {
            self.by_node.remove(node);
        }
    }
}

impl Subscription {
    /// Exchanges the empty `marks` for the marked revisions. Without any, nothing up to the returned head concerns the watcher.
    pub fn take_unread(&self, marks: &mut Marks) -> u64 {
        // In this order: all watchers of the head have been marked.
        let head = self.index.head.load(Ordering::Acquire);
        marks.kept_bytes = 0;
        marks.kept.shrink_to(SPARE_MARKS);
        std::mem::swap(marks, &mut *self.unread.marks.lock());
        head
    }

    /// Waits for a change that concerns the watcher. It may also return without one.
    pub async fn marked(&self) {
        self.unread.marked.notified().await;
    }

    /// The number of watchers beside this one, itself included.
    pub fn watchers(&self) -> usize {
        self.index.watchers()
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        let mut resources = self.index.resources.lock();
        for interest in &self.interests {
            if let Some(watchers) = resources.get_mut(&resource_key(interest.resource)) {
                watchers.remove(interest, &self.unread);
            }
        }
        self.index.watchers.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Watchers that have not read the same 20 revisions of 1 MiB.
    fn lagging(count: usize, budget: &SharedBudget) -> Vec<Marks> {
        let mut watchers: Vec<_> = (0..count).map(|_| Marks::default()).collect();
        for revision in 1..=20 {
            let revision = Arc::new(Revision { revision, size_bytes: 1 << 20, ..Revision::default() });
            for marks in &mut watchers {
                marks.add(&revision, budget);
            }
        }
        watchers
    }

    #[test]
    fn lagging_watchers_share_a_bounded_budget() {
        let budget = SharedBudget::default();
        let groups = [(); 6].map(|()| lagging(50, &budget));
        for marks in groups.iter().flatten() {
            assert_eq!((marks.kept.len(), marks.range), (16, Some((17, 20))));
        }
        assert_eq!(lagging(1, &budget)[0].range, Some((1, 20)));
        drop(groups);
        assert_eq!(budget.0.available_permits(), SHARED_BYTES_MAX);
    }

    #[test]
    fn short_queues_are_bounded_together_and_have_a_reserve() {
        let budget = SharedBudget::default();
        let _stalled = [(); 9].map(|()| lagging(1, &budget));
        let mut kubelets: Vec<_> = (0..5_000).map(|_| Marks::default()).collect();
        for marks in &mut kubelets {
            let revision = Revision { revision: 1, size_bytes: SHORT_QUEUE_BYTES_MAX, ..Revision::default() };
            marks.add(&Arc::new(revision), &budget);
            assert!(!marks.is_empty());
        }
        assert_eq!(kubelets.iter().map(|marks| marks.kept_bytes).sum::<usize>(), RESERVED_BYTES);
    }
}
