//! StatefulSet: pods with names, claims and an order.

mod claims;
mod classes;
mod identity;
mod plan;
mod rollout;
mod status;
mod upkeep;

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
};

use api_client::Reflector;
use controller_runtime::{Action, Controller, Key, Watches};
use jiff::Timestamp;
use proto::{
    Kind,
    k8s::{
        apps::v1::StatefulSet,
        core::v1::{PersistentVolumeClaim, Pod},
    },
};

use crate::{
    ownership::{controller_uid, is_pod_of, retry_on_quota_change},
    revisions,
    tally::Tallies,
};
use classes::{OrdinalRules, PodOrdinals, actionable};
pub use plan::{Snapshot, plan};

/// The index of misnamed pods by the uid of their StatefulSet.
const MISNAMED: &str = "misnamed by statefulset";

#[derive(Default)]
pub struct StatefulSets;

impl Controller for StatefulSets {
    type Snapshot = Snapshot;
    const NAME: &'static str = "statefulset";
    const IS_PACED: bool = true;

    fn watches(&self, watches: Watches) -> Watches {
        let watches = revisions::watch::<StatefulSet>(watches.each::<StatefulSet>())
            .aggregate::<Pod, PodOrdinals>()
            .aggregate::<Pod, Tallies<OrdinalRules>>()
            .aggregate::<PersistentVolumeClaim, Tallies<OrdinalRules>>()
            .index::<Pod>(MISNAMED, |pod| {
                if identity::owner_if_misnamed(pod).is_some() { controller_uid(pod.meta()) } else { Vec::new() }
            })
            .on::<Pod>(|caches, before, after| {
                let Some(pod) = after.or(before) else { return Vec::new() };
                let owner = identity::owner_if_misnamed(pod).map(|set| Key::new(&pod.meta().namespace, set));
                named_by(caches, pod).into_iter().chain(owner).collect()
            })
            .map::<PersistentVolumeClaim>(|caches, claim| {
                let names = claims::possible_sets(&claim.meta().name);
                let sets = names.filter_map(|(set, _)| caches.cache::<StatefulSet>().get(&claim.meta().namespace, set));
                sets.filter(|set| claims::is_of(set, claim)).map(|set| Key::of(set.as_ref())).collect()
            });
        retry_on_quota_change::<StatefulSet>(watches, |set| {
            set.status.as_ref().map_or(0, |status| status.replicas) < identity::spec(set).replicas.unwrap_or(1)
        })
    }

    fn observe(&self, caches: &Reflector, key: &Key, now: Timestamp) -> Option<Snapshot> {
        let Some(set) = caches.cache::<StatefulSet>().get(&key.namespace, &key.name) else {
            Tallies::<OrdinalRules>::forget(caches, key);
            return None;
        };
        let (all_pods, all_claims) = (caches.cache::<Pod>(), caches.cache::<PersistentVolumeClaim>());
        let pod_of = |ordinal: &i32| all_pods.get(&key.namespace, &identity::pod_name(&set, *ordinal));
        let claims_of = |ordinal: &i32| {
            let names = claims::wanted_names(&set, *ordinal);
            names
                .filter_map(|name| all_claims.get(&key.namespace, &name).map(|claim| (name, claim)))
                .collect::<BTreeMap<_, _>>()
        };
        let classify = |rules: &OrdinalRules, ordinal: &i32| {
            rules.classify(*ordinal, pod_of(ordinal).as_deref(), &claims_of(ordinal), now)
        };
        let history = revisions::history(&*set, &revisions::observe(caches, &*set));
        let update = match &history {
            ControlFlow::Continue(history) => Some(history.present.meta().name.as_str()),
            ControlFlow::Break(_) => None,
        };
        let rules = OrdinalRules::new(&set, PodOrdinals::read(caches, &set, BTreeSet::len));
        let (counts, ordinals) = Tallies::read(caches, key, rules, now, &classify, |tally| {
            (tally.counts(), actionable(tally, &set, update))
        });
        let pods = ordinals.iter().filter_map(pod_of).collect();
        let claims = ordinals.iter().flat_map(claims_of).collect();
        let mut misnamed = all_pods.by_index(MISNAMED, &set.meta().uid);
        misnamed.retain(|pod| is_pod_of(&*set, pod));
        Some(Snapshot { set, counts, ordinals, pods, misnamed, claims, history, now })
    }

    fn plan(snapshot: &Snapshot) -> Vec<Action> {
        plan(snapshot)
    }
}

/// The StatefulSet that gives such a name, if there is one.
fn named_by(caches: &Reflector, pod: &Pod) -> Option<Key> {
    let (namespace, (set, _)) = (&pod.meta().namespace, identity::parse(&pod.meta().name)?);
    caches.cache::<StatefulSet>().contains(namespace, set).then(|| Key::new(namespace, set))
}

#[cfg(test)]
mod tests;
