//! How the ordinals of a StatefulSet are counted, and which of them a plan needs. A slot is an ordinal with its pod and
//! claims.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    ops::Range,
    sync::Arc,
};

use api_client::{Aggregate, ObjectName, Reflector};
use jiff::Timestamp;
use objects::{
    meta::is_deleting,
    pod::{is_ready, is_terminal, phase},
    selector::Labels,
};
use proto::{
    Kind,
    k8s::{
        apps::v1::StatefulSet,
        core::v1::{PersistentVolumeClaim, Pod},
    },
};

use super::{
    claims,
    identity::{ordinals, parse, revision, spec},
    rollout::{Allowance, BURST, is_ordered, updated_ordinals},
    upkeep::Upkeep,
};
use crate::{
    adoption::Adopter,
    availability::available_at,
    ownership::{Relation, claims_alike, relation},
    tally::{Classified, EveryChange, Rules, Tallies, Tally},
};

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Class {
    /// The set should have a pod with this ordinal.
    pub is_wanted: bool,
    /// Its pod has to be adopted or released.
    changes_owner: bool,
    /// Its pod or claims need a write, regardless of updates.
    needs_write: bool,
    /// Its claims need another owner before a scale-down deletes its pod.
    reowns_claims: bool,
    /// It has a pod of this set, which the remaining fields describe.
    pub has_pod: bool,
    pub revision: String,
    pub is_ready: bool,
    pub is_available: bool,
    pub is_deleting: bool,
    pub is_live: bool,
}

impl Class {
    pub fn is_up(&self) -> bool {
        self.is_available && !self.is_deleting
    }
}

pub struct OrdinalRules {
    set: Arc<StatefulSet>,
    selector: Labels,
    /// Ordinals that are counted even without a pod. `replicas` may be too large to count all.
    pub window: Range<i32>,
}

impl OrdinalRules {
    /// `pods` is the number of pods with names of this set.
    pub fn new(set: &Arc<StatefulSet>, pods: usize) -> Self {
        let Range { start, end } = ordinals(set);
        let length = i32::try_from(pods.saturating_add(BURST)).unwrap_or(i32::MAX);
        Self { set: set.clone(), selector: set.selector(), window: start..start.saturating_add(length).min(end) }
    }

    pub fn classify(
        &self,
        ordinal: i32,
        pod: Option<&Pod>,
        claims: &BTreeMap<String, Arc<PersistentVolumeClaim>>,
        now: Timestamp,
    ) -> Option<Classified<Class>> {
        let mut class = Class { is_wanted: ordinals(&self.set).contains(&ordinal), ..Class::default() };
        let mut expires_at = None;
        let relate = |pod: &Pod| relation(self.set.meta(), pod.meta(), self.selector.matches(&pod.meta().labels));
        match pod.zip(pod.map(relate)) {
            None if self.window.contains(&ordinal) => class.needs_write = true,
            None => return None,
            Some((_, Relation::Unrelated)) => {}
            Some((_, Relation::Adoptable | Relation::Stray)) => class.changes_owner = true,
            Some((pod, Relation::Member)) => {
                let upkeep = Upkeep { set: &self.set, claims };
                let writes = if class.is_wanted { upkeep.repair(pod, ordinal) } else { upkeep.remove(pod) };
                class.needs_write = !writes.is_empty();
                class.reowns_claims = !class.is_wanted && !upkeep.reown_claims(pod, ordinal, true).is_empty();
                class.has_pod = true;
                revision(pod).clone_into(&mut class.revision);
                class.is_ready = phase(pod) == phase::RUNNING && is_ready(pod);
                let available_at = available_at(pod, spec(&self.set).min_ready_seconds).filter(|_| class.is_ready);
                class.is_available = available_at.is_some_and(|time| time <= now);
                class.is_deleting = is_deleting(pod.meta());
                class.is_live = !class.is_deleting && !is_terminal(pod);
                expires_at = available_at.filter(|time| *time > now);
            }
        }
        Some(Classified { class, detail: (), expires_at })
    }
}

/// The ordinals that the next plan may act on or wait for. `update` is the name of the newest revision.
pub fn actionable(tally: &Tally<OrdinalRules>, set: &StatefulSet, update: Option<&str>) -> BTreeSet<i32> {
    let mut found: BTreeSet<i32> = tally.first(BURST, .., &|class| class.changes_owner).into_iter().collect();
    let Some(update) = update.filter(|_| !is_deleting(set.meta())) else { return found };
    let is_condemned = |class: &Class| class.has_pod && !class.is_wanted;
    let mut end = i32::MAX;
    if is_ordered(set) {
        let blocker = tally.first(1, .., &|class| class.is_wanted && !class.is_up());
        end = blocker.first().copied().unwrap_or(end);
        found.extend(blocker);
        found.extend(tally.last(BURST, .., &|class| class.reowns_claims && end == i32::MAX));
        found.extend(tally.last(1, .., &is_condemned));
        found.extend(tally.first(1, .., &|class| is_condemned(class) && !class.is_up()));
    } else {
        found.extend(tally.last(BURST, .., &|class| is_condemned(class) && class.needs_write));
    }
    found.extend(tally.first(BURST, ..end, &|class| class.is_wanted && class.needs_write));

    let Some(updated) = updated_ordinals(set) else { return found };
    let is_outdated = |class: &Class| class.is_live && class.revision != update;
    match Allowance::of(set, &tally.counts()) {
        None => found.extend(tally.last(1, updated, &|class| is_outdated(class) || !class.is_up())),
        Some(Allowance { pods, available_pods }) => {
            found.extend(tally.last(pods, updated.clone(), &|class| is_outdated(class) && !class.is_up()));
            found.extend(tally.last(available_pods, updated, &|class| is_outdated(class) && class.is_up()));
        }
    }
    found
}

impl Rules for OrdinalRules {
    type Slot = i32;
    type Class = Class;
    type Detail = ();
    type Index = ();

    fn slots(&self, caches: &Reflector) -> BTreeSet<i32> {
        let mut slots = PodOrdinals::read(caches, &self.set, BTreeSet::clone);
        slots.extend(self.window.clone());
        slots
    }

    fn differences(&self, earlier: &Self) -> Option<Vec<i32>> {
        let (now, before) = (spec(&self.set), spec(&earlier.set));
        let between = |one: i32, other: i32| one.min(other)..one.max(other);
        let scaled = between(ordinals(&self.set).end, ordinals(&earlier.set).end);
        let is_same = claims_alike(self.set.meta(), earlier.set.meta())
            && self.selector == earlier.selector
            && self.window.start == earlier.window.start
            && now.min_ready_seconds == before.min_ready_seconds
            && now.volume_claim_templates == before.volume_claim_templates
            && now.persistent_volume_claim_retention_policy == before.persistent_volume_claim_retention_policy;
        let is_cheaper_than_recount = scaled.len() <= self.window.len();
        (is_same && is_cheaper_than_recount)
            .then(|| scaled.chain(between(self.window.end, earlier.window.end)).collect())
    }
}

impl Aggregate<Pod> for Tallies<OrdinalRules> {
    type Summary = EveryChange<()>;

    fn summarize(pod: &Pod) -> Option<Self::Summary> {
        parse(&pod.meta().name).map(|_| EveryChange(()))
    }

    fn update(&mut self, pod: &ObjectName, _: Option<Self::Summary>, _: Option<Self::Summary>) {
        if let Some((set, ordinal)) = parse(&pod.name) {
            self.mark(&pod.namespace, set, ordinal);
        }
    }
}

impl Aggregate<PersistentVolumeClaim> for Tallies<OrdinalRules> {
    type Summary = EveryChange<()>;

    fn summarize(_: &PersistentVolumeClaim) -> Option<Self::Summary> {
        Some(EveryChange(()))
    }

    fn update(&mut self, claim: &ObjectName, _: Option<Self::Summary>, _: Option<Self::Summary>) {
        for (set, ordinal) in claims::possible_sets(&claim.name) {
            self.mark(&claim.namespace, set, ordinal);
        }
    }
}

/// The ordinals of all pods, by the StatefulSet that would give them their names: `web` for `web-0`.
#[derive(Default)]
pub struct PodOrdinals(HashMap<ObjectName, BTreeSet<i32>>);

impl PodOrdinals {
    pub fn read<T: Default>(caches: &Reflector, set: &StatefulSet, read: impl FnOnce(&BTreeSet<i32>) -> T) -> T {
        let name = ObjectName::new(&set.meta().namespace, &set.meta().name);
        caches.aggregate(|sets: &Self| sets.0.get(&name).map(read).unwrap_or_default())
    }
}

impl Aggregate<Pod> for PodOrdinals {
    type Summary = ();

    fn summarize(_: &Pod) -> Option<()> {
        Some(())
    }

    fn update(&mut self, pod: &ObjectName, _: Option<()>, after: Option<()>) {
        let Some((set, ordinal)) = parse(&pod.name) else { return };
        let set = ObjectName { namespace: pod.namespace.clone(), name: set.into() };
        if after.is_some() {
            self.0.entry(set).or_default().insert(ordinal);
        } else if self.0.get_mut(&set).is_some_and(|ordinals| ordinals.remove(&ordinal) && ordinals.is_empty()) {
            self.0.remove(&set);
        }
    }
}
