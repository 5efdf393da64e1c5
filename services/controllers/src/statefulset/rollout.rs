//! The pods of a StatefulSet, and the next steps towards those it wants: in order, or in parallel. Pure.

use std::{
    collections::{BTreeMap, HashSet},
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
    identity::{new_pod, ordinals, pod_name, relabelled, revision, spec},
};
use crate::availability::is_available;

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
    /// Its pods by ordinal.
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
        for ordinal in considered(self.set, self.pods.len()) {
            actions.extend(self.keep(ordinal));
            if (self.is_ordered() && !self.is_available(ordinal)) || actions.len() >= BURST {
                return actions;
            }
        }
        let wanted = ordinals(self.set);
        let condemned: Vec<&'a Pod> =
            self.pods.iter().rev().filter(|(ordinal, _)| !wanted.contains(ordinal)).map(|(_, pod)| *pod).collect();
        if let Some(last) = condemned.first().filter(|_| self.is_ordered()) {
            let first_unavailable = condemned.iter().rev().find(|pod| !self.is_up(pod));
            if self.is_up(last) || first_unavailable.is_some_and(|first| first.meta().name == last.meta().name) {
                actions.extend(self.remove(last));
            }
            return actions;
        }
        actions.extend(condemned.into_iter().take(BURST).flat_map(|pod| self.remove(pod)));
        if actions.is_empty() { self.replace_outdated() } else { actions }
    }

    fn is_ordered(&self) -> bool {
        spec(self.set).pod_management_policy != PARALLEL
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
        if is_terminal(pod) {
            // Whatever the exit code was: the next one gets the name once this one is gone.
            return if is_deleting(pod.meta()) { Vec::new() } else { vec![self.delete_pod(pod)] };
        }
        let mut actions = self.reown_claims(pod, ordinal, false);
        if phase(pod) == phase::PENDING {
            actions.extend(self.missing_claims(ordinal));
        }
        actions.extend(relabelled(pod, ordinal).map(|labelled| self.update_pod(&labelled)));
        actions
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
                return vec![Action::event(self.set, WARNING, "FailedCreate", message)];
            }
        }
        // A pod whose claims are refused is not made.
        let claims = self.missing_claims(ordinal);
        if !claims.is_empty() {
            return claims;
        }
        let made_of = if self.is_held_back(ordinal) { &self.current } else { &self.update };
        let pod = new_pod(self.set, &made_of.template, &made_of.name, ordinal);
        vec![self.create_pod(&pod)]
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
                let pods = self.pods.values().filter(|pod| !is_deleting(pod.meta()));
                i32::try_from(pods.filter(|pod| revision(pod) == self.current.name).count()).unwrap_or(i32::MAX)
            },
            |rolling| rolling.partition.unwrap_or(0),
        );
        ordinal < ordinals(self.set).start.saturating_add(held_back)
    }

    fn missing_claims(&self, ordinal: i32) -> Vec<Action> {
        let pod = pod_name(self.set, ordinal);
        let missing =
            claims::wanted(self.set, ordinal).filter(|(_, claim)| !self.claims.contains_key(&claim.meta().name));
        let create = |(_, claim): (&str, PersistentVolumeClaim)| {
            Action::create(&claim).remark(format!("Pod {pod}")).with_event(
                self.set,
                ("SuccessfulCreate", "Create Claim {name} {remark} in StatefulSet {owner} success"),
                ("FailedCreate", "Create Claim {name} for {remark} in StatefulSet {owner} failed error: {error}"),
            )
        };
        missing.map(create).collect()
    }

    /// Gives a pod's claims the owners that the retention policy asks for.
    fn reown_claims(&self, pod: &Pod, ordinal: i32, is_condemned: bool) -> Vec<Action> {
        let claims = claims::wanted(self.set, ordinal).filter_map(|(_, claim)| self.claims.get(&claim.meta().name));
        let changed = claims.filter_map(|claim| claims::with_owner(claim, self.set, pod, is_condemned));
        changed.map(|claim| Action::update(&claim).remark("owner")).collect()
    }

    /// Deletes a pod that the set is scaled down by, once its claims are noted to go with it or to stay.
    fn remove(&self, pod: &Pod) -> Vec<Action> {
        let ordinal = super::identity::parse(&pod.meta().name).map_or(-1, |(_, ordinal)| ordinal);
        let claims = self.reown_claims(pod, ordinal, true);
        if !claims.is_empty() || is_deleting(pod.meta()) {
            return claims;
        }
        vec![self.delete_pod(pod)]
    }

    /// Deletes pods of earlier revisions, the last one first, as far as the update strategy allows.
    fn replace_outdated(&self) -> Vec<Action> {
        let strategy = spec(self.set).update_strategy.clone().unwrap_or_default();
        if strategy.r#type == ON_DELETE {
            return Vec::new();
        }
        let rolling = strategy.rolling_update.unwrap_or_default();
        let Range { start, end } = ordinals(self.set);
        let updated = start.saturating_add(rolling.partition.unwrap_or(0)).min(end)..end;
        let is_outdated =
            |pod: &Pod| revision(pod) != self.update.name && !is_deleting(pod.meta()) && !is_terminal(pod);
        let Some(max_unavailable) = rolling.max_unavailable else {
            // One after the other, whether it is available or not.
            let waits = |ordinal: &i32| self.pods.get(ordinal).is_none_or(|pod| is_outdated(pod) || !self.is_up(pod));
            let next = updated.rev().find(waits).and_then(|ordinal| self.pods.get(&ordinal));
            return next.filter(|pod| is_outdated(pod)).map(|pod| self.delete_pod(pod)).into_iter().collect();
        };
        let wanted = i32::try_from(ordinals(self.set).len()).unwrap_or(i32::MAX);
        let max = scaled_value(&max_unavailable, wanted, Rounding::Down).unwrap_or(1).max(1);
        let count = |is_counted: &dyn Fn(&Pod) -> bool| {
            let counted = self.pods.range(start..end).filter(|(_, pod)| is_counted(pod)).count();
            i32::try_from(counted).unwrap_or(i32::MAX)
        };
        let mut spare = max - (wanted - count(&|pod| self.is_up(pod)));
        let mut replaced = wanted - count(&|pod| !is_deleting(pod.meta()) && !is_terminal(pod));
        let mut actions = Vec::new();
        for (_, pod) in self.pods.range(updated).rev().filter(|(_, pod)| is_outdated(pod)) {
            // One that is not available is replaced without loss.
            let costs = i32::from(self.is_up(pod));
            if replaced < max && costs <= spare.max(0) {
                (spare, replaced) = (spare - costs, replaced + 1);
                actions.push(self.delete_pod(pod));
            }
        }
        actions
    }

    fn update_pod(&self, pod: &Pod) -> Action {
        Action::update(pod).with_event(
            self.set,
            ("SuccessfulUpdate", "Update Pod {name} in StatefulSet {owner} successful"),
            ("FailedUpdate", "Update Pod {name} in StatefulSet {owner} failed error: {error}"),
        )
    }

    fn create_pod(&self, pod: &Pod) -> Action {
        Action::create(pod).with_event(
            self.set,
            ("SuccessfulCreate", "Create Pod {name} in StatefulSet {owner} successful"),
            ("FailedCreate", "Create Pod {name} in StatefulSet {owner} failed error: {error}"),
        )
    }

    fn delete_pod(&self, pod: &Pod) -> Action {
        Action::delete(pod).with_event(
            self.set,
            ("SuccessfulDelete", "Delete Pod {name} in StatefulSet {owner} successful"),
            ("FailedDelete", "Delete Pod {name} in StatefulSet {owner} failed error: {error}"),
        )
    }
}

/// The ordinals that one plan looks at: all that have pods, and as many others as it may create.
pub fn considered(set: &StatefulSet, pods: usize) -> Range<i32> {
    let Range { start, end } = ordinals(set);
    let count = i32::try_from(pods.saturating_add(BURST)).unwrap_or(i32::MAX);
    start..start.saturating_add(count).min(end)
}
