//! Bounds what the objects of one namespace add to a kernel table, which all namespaces update in one transaction. Pure.

use std::collections::{BTreeMap, BTreeSet, HashMap};

/// Two quantities, each summed over a namespace.
pub type Cost = [usize; 2];

/// If a namespace exceeds its limit, its most expensive objects are rejected. The order of changes does not matter.
pub struct Budget {
    fits: fn(Cost) -> bool,
    /// By namespace and name: the cost, and whether the object is rejected.
    objects: HashMap<String, BTreeMap<String, (Cost, bool)>>,
    unsettled: BTreeSet<String>,
}

impl Budget {
    pub fn new(fits: fn(Cost) -> bool) -> Self {
        Self { fits, objects: HashMap::new(), unsettled: BTreeSet::new() }
    }

    /// A deleted object has no cost.
    pub fn set(&mut self, namespace: &str, name: &str, cost: Cost) {
        if self.get(namespace, name).0 != cost {
            self.objects.entry(namespace.to_owned()).or_default().entry(name.to_owned()).or_default().0 = cost;
            self.unsettled.insert(namespace.to_owned());
        }
    }

    /// Returns the namespaces and names of the objects that are newly rejected or admitted.
    pub fn settle(&mut self) -> Vec<(String, String)> {
        let mut changed = Vec::new();
        for namespace in std::mem::take(&mut self.unsettled) {
            let mut objects = self.objects.remove(&namespace).unwrap_or_default();
            objects.retain(|_, (cost, _)| *cost != Cost::default());
            let (mut sorted, mut total) = (Vec::from_iter(&mut objects), Cost::default());
            sorted.sort_by_key(|(_, (cost, _))| cost[0].saturating_add(cost[1]));
            for (name, (cost, is_rejected)) in sorted {
                let sum = [0, 1].map(|part| total[part].saturating_add(cost[part]));
                let fits = (self.fits)(sum);
                if fits {
                    total = sum;
                }
                if std::mem::replace(is_rejected, !fits) == fits {
                    changed.push((namespace.clone(), name.clone()));
                }
            }
            if !objects.is_empty() {
                self.objects.insert(namespace, objects);
            }
        }
        changed
    }

    pub fn rejects(&self, namespace: &str, name: &str) -> bool {
        self.get(namespace, name).1
    }

    fn get(&self, namespace: &str, name: &str) -> (Cost, bool) {
        self.objects.get(namespace).and_then(|objects| objects.get(name)).copied().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn largest_object_of_a_namespace_is_rejected_until_there_is_room() {
        let mut budget = Budget::new(|[cost, _]| cost <= 10);
        budget.set("a", "large", [8, 0]);
        budget.set("b", "other", [10, 0]);
        assert!(budget.settle().is_empty());
        for (cost, is_rejected) in [(3, true), (0, false)] {
            budget.set("a", "small", [cost, 0]);
            assert_eq!(budget.settle(), [("a".to_owned(), "large".to_owned())]);
            assert_eq!(budget.rejects("a", "large"), is_rejected);
        }
    }
}
