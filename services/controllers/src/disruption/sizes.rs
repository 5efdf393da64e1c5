//! The running total of the workloads that a budget covers, and the changes that invalidate parts of it.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
};

use api_client::{Aggregate, ObjectName, Reflector};
use controller_runtime::Key;
use objects::meta::controller_of;
use parking_lot::Mutex;
use proto::{
    Resource,
    k8s::{
        apps::v1::{Deployment, ReplicaSet, StatefulSet},
        core::v1::ReplicationController,
    },
};

use super::{Scale, covered::Owner};

/// A kind whose size is watched.
pub trait Workload: Resource {
    fn replicas(&self) -> i32;
}

macro_rules! workloads {
    ($($kind:ty),*) => {$(
        impl Workload for $kind {
            fn replicas(&self) -> i32 {
                self.spec.as_ref().and_then(|spec| spec.replicas).unwrap_or(1)
            }
        }
    )*};
}

workloads!(Deployment, ReplicaSet, ReplicationController, StatefulSet);

#[derive(Default)]
pub struct Sizes {
    /// The uid and size of each owner's workload.
    counted: BTreeMap<Arc<Owner>, (String, i32)>,
    /// The number of owners of each workload. The ReplicaSets of a Deployment share one.
    workloads: BTreeMap<(String, i32), usize>,
    total: i64,
    /// The owners that are missing, or not watched (`None`).
    pub uncounted: BTreeMap<Arc<Owner>, Option<Scale>>,
}

impl Sizes {
    /// The owner must not be present.
    pub fn insert(&mut self, owner: Arc<Owner>, scale: Option<Scale>) {
        let Some(Scale::Of { uid, replicas }) = scale else {
            self.uncounted.insert(owner, scale);
            return;
        };
        let owners = self.workloads.entry((uid.clone(), replicas)).or_default();
        if *owners == 0 {
            self.total += i64::from(replicas);
        }
        *owners += 1;
        self.counted.insert(owner, (uid, replicas));
    }

    pub fn remove(&mut self, owner: &Owner) {
        self.uncounted.remove(owner);
        let Some(workload) = self.counted.remove(owner) else { return };
        match self.workloads.remove(&workload) {
            Some(owners @ 2..) => _ = self.workloads.insert(workload, owners - 1),
            _ => self.total -= i64::from(workload.1),
        }
    }

    pub fn total(&self) -> i32 {
        i32::try_from(self.total).unwrap_or(i32::MAX)
    }

    /// Whether the total includes the workload of this scale.
    pub fn includes(&self, scale: &Scale) -> bool {
        let Scale::Of { uid, .. } = scale else { return false };
        self.workloads.range((uid.clone(), i32::MIN)..=(uid.clone(), i32::MAX)).next().is_some()
    }
}

/// The workloads that each budget looked up for each owner, by name, whether or not they existed.
#[derive(Default)]
pub struct Dependencies {
    by_budget: HashMap<Key, BTreeMap<Arc<Owner>, Vec<Key>>>,
    by_workload: HashMap<Key, BTreeSet<(Key, Arc<Owner>)>>,
    /// The owners that each budget has to look up again.
    changed: HashMap<Key, BTreeSet<Arc<Owner>>>,
}

impl Dependencies {
    pub fn with<T>(caches: &Reflector, access: impl FnOnce(&mut Self) -> T) -> T {
        caches.aggregate(|changes: &SizeChanges| access(&mut changes.0.lock()))
    }

    pub fn set(&mut self, budget: &Key, owner: &Arc<Owner>, workloads: Vec<Key>) {
        let (owners, dependent) = (self.by_budget.entry(budget.clone()).or_default(), (budget.clone(), owner.clone()));
        for workload in owners.remove(owner).into_iter().flatten() {
            if self.by_workload.get_mut(&workload).is_some_and(|all| all.remove(&dependent) && all.is_empty()) {
                self.by_workload.remove(&workload);
            }
        }
        for workload in &workloads {
            self.by_workload.entry(workload.clone()).or_default().insert(dependent.clone());
        }
        if !workloads.is_empty() {
            owners.insert(owner.clone(), workloads);
        }
    }

    pub fn forget(&mut self, budget: &Key) {
        let owners: Vec<_> = self.by_budget.get(budget).into_iter().flat_map(BTreeMap::keys).cloned().collect();
        for owner in owners {
            self.set(budget, &owner, Vec::new());
        }
        self.by_budget.remove(budget);
        self.changed.remove(budget);
    }

    pub fn take_changed(&mut self, budget: &Key) -> BTreeSet<Arc<Owner>> {
        self.changed.remove(budget).unwrap_or_default()
    }

    pub fn budgets_of(&self, workload: &Key) -> Vec<Key> {
        self.by_workload.get(workload).into_iter().flatten().map(|(budget, _)| budget.clone()).collect()
    }
}

/// Records changes under the caches' write lock, so that a budget never combines new pods with an old size.
#[derive(Default)]
pub struct SizeChanges(Mutex<Dependencies>);

impl<K: Workload> Aggregate<K> for SizeChanges {
    type Summary = (String, i32, Option<Owner>);

    fn summarize(workload: &K) -> Option<Self::Summary> {
        Some((workload.meta().uid.clone(), workload.replicas(), controller_of(workload.meta()).map(Owner::from)))
    }

    fn update(&mut self, name: &ObjectName, _: Option<Self::Summary>, _: Option<Self::Summary>) {
        let Dependencies { by_workload, changed, .. } = self.0.get_mut();
        for (budget, owner) in by_workload.get(&Key::from(name)).into_iter().flatten() {
            changed.entry(budget.clone()).or_default().insert(owner.clone());
        }
    }
}
