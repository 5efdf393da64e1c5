//! The writes that one pod of a StatefulSet and its claims need, regardless of the other pods. Pure.

use std::{collections::BTreeMap, sync::Arc};

use api_client::events::WARNING;
use controller_runtime::Action;
use objects::{
    meta::is_deleting,
    pod::{is_terminal, phase},
    reason,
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
    identity::{pod_name, relabelled},
};

pub struct Upkeep<'a> {
    pub set: &'a StatefulSet,
    /// At least the claims of the pod, by name.
    pub claims: &'a BTreeMap<String, Arc<PersistentVolumeClaim>>,
}

impl Upkeep<'_> {
    /// The writes for a pod whose ordinal the set wants.
    pub fn repair(&self, pod: &Pod, ordinal: i32) -> Vec<Action> {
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

    pub fn missing_claims(&self, ordinal: i32) -> Vec<Action> {
        let pod = pod_name(self.set, ordinal);
        let missing =
            claims::wanted(self.set, ordinal).filter(|(_, claim)| !self.claims.contains_key(&claim.meta().name));
        let create = |(_, claim): (&str, PersistentVolumeClaim)| {
            Action::create(&claim).remark(format!("Pod {pod}")).with_event(
                self.set,
                ("SuccessfulCreate", "Create Claim {name} {remark} in StatefulSet {owner} success"),
                (
                    reason::FAILED_CREATE,
                    "Create Claim {name} for {remark} in StatefulSet {owner} failed error: {error}",
                ),
            )
        };
        missing.map(create).collect()
    }

    /// Gives a pod's claims the owners that the retention policy asks for.
    pub fn reown_claims(&self, pod: &Pod, ordinal: i32, is_condemned: bool) -> Vec<Action> {
        let claims = claims::wanted_names(self.set, ordinal).filter_map(|name| self.claims.get(&name));
        let changed = claims.filter_map(|claim| claims::with_owner(claim, self.set, pod, is_condemned));
        let update = |claim: PersistentVolumeClaim| {
            let update = Action::update(&claim).remark("owner");
            let failed = ("FailedUpdate", "Failed to apply the retention policy to claim {name}: {error}");
            if is_condemned || phase(pod) == phase::PENDING {
                update.with_failure_event(self.set, failed)
            } else {
                update.with_event(
                    self.set,
                    ("SuccessfulUpdate", "Applied the retention policy to claim {name}"),
                    failed,
                )
            }
        };
        let mut actions: Vec<Action> = changed.map(update).collect();
        if !actions.is_empty() {
            actions.extend(self.conflicts(pod, ordinal));
        }
        actions
    }

    /// Warnings about the pod's claims to which the retention policy cannot be applied.
    pub fn conflicts(&self, pod: &Pod, ordinal: i32) -> Vec<Action> {
        let has_conflict =
            |name: &String| self.claims.get(name).is_some_and(|claim| claims::has_conflict(claim, self.set, pod));
        let warn = |name: String| {
            let message = format!("The retention policy does not apply to claim {name}, which has another controller");
            Action::event(self.set, WARNING, "ConflictingController", message)
        };
        claims::wanted_names(self.set, ordinal).filter(has_conflict).map(warn).collect()
    }

    /// Deletes a pod that the set is scaled down by, once its claims are noted to go with it or to stay.
    pub fn remove(&self, pod: &Pod) -> Vec<Action> {
        let ordinal = super::identity::parse(&pod.meta().name).map_or(-1, |(_, ordinal)| ordinal);
        let claims = self.reown_claims(pod, ordinal, true);
        if !claims.is_empty() || is_deleting(pod.meta()) {
            return claims;
        }
        vec![self.delete_pod(pod)]
    }

    fn update_pod(&self, pod: &Pod) -> Action {
        Action::update(pod).with_event(
            self.set,
            ("SuccessfulUpdate", "Update Pod {name} in StatefulSet {owner} successful"),
            ("FailedUpdate", "Update Pod {name} in StatefulSet {owner} failed error: {error}"),
        )
    }

    pub fn delete_pod(&self, pod: &Pod) -> Action {
        Action::delete(pod).with_event(
            self.set,
            ("SuccessfulDelete", "Delete Pod {name} in StatefulSet {owner} successful"),
            ("FailedDelete", "Delete Pod {name} in StatefulSet {owner} failed error: {error}"),
        )
    }
}
