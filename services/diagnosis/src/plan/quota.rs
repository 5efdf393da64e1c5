//! How far the quotas of a namespace reach for the pods of a plan.

use std::collections::BTreeMap;

use objects::{
    quota::{covers, usage::of_pod},
    resources::Resources,
};
use proto::{
    Kind, envelope,
    k8s::core::v1::{Pod, ResourceQuota},
};

use super::Declared;
use crate::{
    refusal::quota::{hard, used},
    snapshot::Snapshot,
};

/// What is left of each quota.
#[derive(Clone, Default)]
pub struct Quotas {
    now: i64,
    /// By namespace.
    quotas: BTreeMap<String, Vec<Used>>,
}

#[derive(Clone)]
struct Used {
    quota: ResourceQuota,
    hard: Resources,
    used: Resources,
}

impl Quotas {
    /// The quotas of the namespaces of the declared objects, also declared ones.
    pub fn of(snapshot: &Snapshot, declared: &[Declared]) -> Self {
        let mut quotas = BTreeMap::new();
        let namespace = |one: &Declared| envelope::metadata(&one.object.raw).map(|meta| meta.namespace).ok();
        for namespace in declared.iter().filter_map(namespace).filter(|namespace| !namespace.is_empty()) {
            let known = snapshot.list::<ResourceQuota>(&namespace).unwrap_or_default();
            let known: Vec<Used> = known.into_iter().map(|quota| Used::of(quota)).collect();
            quotas.insert(namespace, known);
        }
        for quota in declared.iter().filter_map(|one| one.object.decode_as::<ResourceQuota>().ok()) {
            let of_namespace = quotas.entry(quota.meta().namespace.clone()).or_default();
            of_namespace.retain(|known| known.quota.meta().name != quota.meta().name);
            of_namespace.push(Used::of(&quota));
        }
        Self { now: snapshot.now, quotas }
    }

    /// Counts a pod.
    ///
    /// # Errors
    /// The quota that it would exceed, in a sentence.
    pub(crate) fn take(&mut self, pod: &Pod) -> Result<(), String> {
        let usage = of_pod(pod, self.now);
        let quotas = self.quotas.get_mut(&pod.meta().namespace).into_iter().flatten();
        let mut covering: Vec<&mut Used> = quotas.filter(|used| covers(&used.quota, pod)).collect();
        for Used { quota, hard, used } in covering.iter().map(|one| &**one) {
            let mut total = used.clone();
            total.add(&usage);
            if let Some(name) = total.above(hard).find(|name| usage.0.contains_key(*name)) {
                let (quota, used, hard) = (&quota.meta().name, used.get(name), hard.get(name));
                return Err(format!("The quota {quota:?} is exhausted: {used} of {hard} {name} are in use."));
            }
        }
        covering.iter_mut().for_each(|quota| quota.used.add(&usage));
        Ok(())
    }

    /// Stops counting a pod.
    pub fn release(&mut self, pod: &Pod) {
        let usage = of_pod(pod, self.now);
        let quotas = self.quotas.get_mut(&pod.meta().namespace).into_iter().flatten();
        quotas.filter(|used| covers(&used.quota, pod)).for_each(|quota| quota.used.subtract(&usage));
    }
}

impl Used {
    fn of(quota: &ResourceQuota) -> Self {
        Self { hard: hard(quota), used: used(quota), quota: quota.clone() }
    }
}
