//! Finds pods that several budgets cover. The Eviction API rejects their eviction.

use std::collections::BTreeSet;

use api_client::{
    Reflector,
    events::{EventRecord, WARNING},
};
use controller_runtime::Key;
use objects::disruption::selector;
use proto::{
    Kind,
    k8s::{core::v1::Pod, policy::v1::PodDisruptionBudget},
};

use crate::selection::{SelectorIndex, Terms};

/// The warning for a pod of `budget`, if another budget also covers it.
pub fn warning(caches: &Reflector, selectors: &SelectorIndex<Key>, budget: &Key, pod: &Pod) -> Option<EventRecord> {
    let mut names = BTreeSet::<String>::new();
    selectors.find(&Terms::of(pod.meta()), |key| names.extend((key != budget).then(|| key.name.clone())));
    names.retain(|name| {
        let other = caches.cache::<PodDisruptionBudget>().get(&budget.namespace, name);
        other.is_some_and(|other| selector(&other).matches(&pod.meta().labels))
    });
    if names.is_empty() {
        return None;
    }
    names.insert(budget.name.clone());
    let names = names.into_iter().collect::<Vec<_>>().join(", ");
    let message = format!("The pod cannot be evicted because several PodDisruptionBudgets select it: {names}");
    Some(EventRecord::new(pod, WARNING, "MultiplePodDisruptionBudgets", message))
}
