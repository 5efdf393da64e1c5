//! The pods of a StatefulSet, and the next steps towards those it wants: in order, or in parallel. Pure.

use std::{
    collections::{BTreeMap, BTreeSet, HashSet},
    ops::Range,
    sync::Arc,
};

use api_client::events::WARNING;
use controller_runtime::Action;
use jiff::Timestamp;
use objects::{
    int_or_percent::{Rounding, scaled_value},
    meta::is_deleting,
    pod::{is_terminal, phase},
    reason,
};
use proto::{
    Kind,
    k8s::{
        apps::v1::StatefulSet,
        core::v1::{PersistentVolumeClaim, Pod, PodTemplateSpec},
    },
};

use super::{
    claims,
    classes::Class,
    identity::{new_pod, ordinals, pod_name, revision, spec},
    upkeep::Upkeep,
};
use crate::{availability::is_available, tally::Counts};

/// Pods created or deleted by one plan: what follows is planned on what has become of these.
pub const BURST: usize = 500;
const PARALLEL: &str = "Parallel";
const ON_DELETE: &str = "OnDelete";

/// A revision, and the template that it keeps.
#[derive(Clone, Debug)]
pub struct Revision {
    pub name: String,
    pub template: PodTemplateSpec,
}

pub struct Rollout<'a> {
    pub set: &'a StatefulSet,
    pub counts: &'a Counts<Class>,
    /// At least the ordinals to act on or to wait for.
    pub ordinals: &'a BTreeSet<i32>,
    /// Its pods with these ordinals.
    pub pods: BTreeMap<i32, &'a Pod>,
    /// Names that pods of others have.
    pub taken: HashSet<&'a str>,
    /// The claims of its pods, those that will be made included.
    pub claims: &'a BTreeMap<String, Arc<PersistentVolumeClaim>>,
    /// What pods below the partition are made of.
    pub current: Revision,
    pub update: Revision,
    pub now: Timestamp,
}

impl<'a> Rollout<'a> {
    /// The next steps.
    ///
    /// In order: each pod waits until all before it are available, and goes after all behind it have gone. In parallel: all at
    /// once, but for updates.
    pub fn next(&self) -> Vec<Action> {
        let mut actions = Vec::new();
        for &ordinal in self.ordinals.range(ordinals(self.set)) {
            actions.extend(self.keep(ordinal));
            if (is_ordered(self.set) && !self.is_available(ordinal)) || actions.len() >= BURST {
                return actions;
            }
        }
        let wanted = ordinals(self.set);
        let condemned: Vec<&'a Pod> =
            self.pods.iter().rev().filter(|(ordinal, _)| !wanted.contains(ordinal)).map(|(_, pod)| *pod).collect();
        if let Some(last) = condemned.first().filter(|_| is_ordered(self.set)) {
            // All claims come first: a pod that is evicted before its turn would otherwise leave its claims behind.
            let surplus = self.pods.iter().rev().filter(|(ordinal, _)| !wanted.contains(ordinal));
            let reowned: Vec<Action> = surplus
                .flat_map(|(ordinal, pod)| self.upkeep().reown_claims(pod, *ordinal, true))
                .take(BURST)
                .collect();
            if !reowned.is_empty() {
                actions.extend(reowned);
                return actions;
            }
            let first_unavailable = condemned.iter().rev().find(|pod| !self.is_up(pod));
            if self.is_up(last) || first_unavailable.is_some_and(|first| first.meta().name == last.meta().name) {
                actions.extend(self.upkeep().remove(last));
            }
            return actions;
        }
        actions.extend(condemned.into_iter().take(BURST).flat_map(|pod| self.upkeep().remove(pod)));
        if actions.is_empty() { self.replace_outdated() } else { actions }
    }

    fn upkeep(&self) -> Upkeep<'a> {
        Upkeep { set: self.set, claims: self.claims }
    }

    fn is_available(&self, ordinal: i32) -> bool {
        self.pods.get(&ordinal).is_some_and(|pod| self.is_up(pod))
    }

    fn is_up(&self, pod: &Pod) -> bool {
        phase(pod) == phase::RUNNING
            && !is_deleting(pod.meta())
            && is_available(pod, spec(self.set).min_ready_seconds, self.now)
    }

    /// What the pod of an ordinal lacks; all of it where there is none.
    fn keep(&self, ordinal: i32) -> Vec<Action> {
        let Some(pod) = self.pods.get(&ordinal) else { return self.create(ordinal) };
        self.upkeep().repair(pod, ordinal)
    }

    fn create(&self, ordinal: i32) -> Vec<Action> {
        let name = pod_name(self.set, ordinal);
        if self.taken.contains(name.as_str()) {
            return Vec::new();
        }
        for (_, claim) in claims::wanted(self.set, ordinal) {
            let Some(present) = self.claims.get(&claim.meta().name) else { continue };
            if claims::is_left_behind(present, self.set, &name) {
                return Vec::new();
            }
            if is_deleting(present.meta()) {
                let set = &self.set.meta().name;
                let why = format!("pvc {} is being deleted", claim.meta().name);
                let message = format!("Create Pod {name} in StatefulSet {set} failed error: {why}");
                return vec![Action::event(self.set, WARNING, reason::FAILED_CREATE, message)];
            }
        }
        // A pod whose claims are refused is not made.
        let claims = self.upkeep().missing_claims(ordinal);
        if !claims.is_empty() {
            return claims;
        }
        let made_of = if self.is_held_back(ordinal) { &self.current } else { &self.update };
        let pod = new_pod(self.set, &made_of.template, &made_of.name, ordinal);
        // The retention policy also applies if the pod is rejected.
        let mut actions = self.upkeep().reown_claims(&pod, ordinal, false);
        if actions.is_empty() {
            actions = self.upkeep().conflicts(&pod, ordinal);
        }
        actions.push(self.create_pod(&pod));
        actions
    }

    /// Whether a new pod with this ordinal is one of the earlier revision.
    fn is_held_back(&self, ordinal: i32) -> bool {
        let strategy = spec(self.set).update_strategy.clone().unwrap_or_default();
        if strategy.r#type == ON_DELETE {
            return false;
        }
        let held_back = strategy.rolling_update.map_or_else(
            // Without a partition the update has come as far as there are pods of the earlier revision.
            || {
                self.counts
                    .count_i32(|class| class.has_pod && !class.is_deleting && class.revision == self.current.name)
            },
            |rolling| rolling.partition.unwrap_or(0),
        );
        ordinal < ordinals(self.set).start.saturating_add(held_back)
    }

    /// Deletes pods of earlier revisions, the last one first, as far as the update strategy allows.
    fn replace_outdated(&self) -> Vec<Action> {
        let Some(updated) = updated_ordinals(self.set) else { return Vec::new() };
        let is_outdated =
            |pod: &Pod| revision(pod) != self.update.name && !is_deleting(pod.meta()) && !is_terminal(pod);
        let Some(Allowance { mut pods, mut available_pods }) = Allowance::of(self.set, self.counts) else {
            if self.counts.count(|class| class.is_wanted) < ordinals(self.set).len() {
                // The highest ordinals have no pods, and are not counted yet.
                return Vec::new();
            }
            // One after the other, whether it is available or not.
            let waits = |ordinal: &i32| self.pods.get(ordinal).is_none_or(|pod| is_outdated(pod) || !self.is_up(pod));
            let next =
                self.ordinals.range(updated).rev().copied().find(waits).and_then(|ordinal| self.pods.get(&ordinal));
            return next.filter(|pod| is_outdated(pod)).map(|pod| self.upkeep().delete_pod(pod)).into_iter().collect();
        };
        let mut actions = Vec::new();
        for (_, pod) in self.pods.range(updated).rev().filter(|(_, pod)| is_outdated(pod)) {
            // One that is not available is replaced without loss.
            let cost = usize::from(self.is_up(pod));
            if pods > 0 && cost <= available_pods {
                (pods, available_pods) = (pods - 1, available_pods - cost);
                actions.push(self.upkeep().delete_pod(pod));
            }
        }
        actions
    }

    fn create_pod(&self, pod: &Pod) -> Action {
        Action::create(pod).with_event(
            self.set,
            ("SuccessfulCreate", "Create Pod {name} in StatefulSet {owner} successful"),
            (reason::FAILED_CREATE, "Create Pod {name} in StatefulSet {owner} failed error: {error}"),
        )
    }
}

pub fn is_ordered(set: &StatefulSet) -> bool {
    spec(set).pod_management_policy != PARALLEL
}

/// The ordinals from the partition on; `None` for the strategy `OnDelete`.
pub fn updated_ordinals(set: &StatefulSet) -> Option<Range<i32>> {
    let (strategy, Range { start, end }) = (spec(set).update_strategy.as_ref(), ordinals(set));
    let partition = strategy.and_then(|strategy| strategy.rolling_update.as_ref()?.partition).unwrap_or(0);
    strategy.is_none_or(|strategy| strategy.r#type != ON_DELETE).then(|| start.saturating_add(partition).min(end)..end)
}

/// What remains of `maxUnavailable`.
pub struct Allowance {
    /// How many pods an update may delete now.
    pub pods: usize,
    /// How many of them may be available.
    pub available_pods: usize,
}

impl Allowance {
    /// `None` without `maxUnavailable`.
    pub fn of(set: &StatefulSet, counts: &Counts<Class>) -> Option<Self> {
        let max = spec(set).update_strategy.as_ref()?.rolling_update.as_ref()?.max_unavailable.as_ref()?;
        let wanted = i32::try_from(ordinals(set).len()).unwrap_or(i32::MAX);
        let max = scaled_value(max, wanted, Rounding::Down).unwrap_or(1).max(1);
        let remaining = |is_present: fn(&Class) -> bool| {
            let absent = wanted - counts.count_i32(|class| class.is_wanted && is_present(class));
            usize::try_from(max - absent).unwrap_or(0)
        };
        Some(Self { pods: remaining(|class| class.is_live), available_pods: remaining(Class::is_up) })
    }
}
