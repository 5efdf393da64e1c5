//! What a Deployment does about its ReplicaSets. Pure.

use std::sync::Arc;

use controller_runtime::Action;
use jiff::Timestamp;
use objects::{annotation, meta::is_deleting, reason, selector::Labels};
use proto::{
    Kind,
    k8s::apps::v1::{Deployment, ReplicaSet},
};

use super::{
    revision, rollback,
    rollout::{Rollout, Step},
    size,
    status::{self, NewReplicaSet},
};
use crate::ownership::{ClaimedObjects, adopt, claim, release};

const CREATION_FAILED: (&str, &str) =
    (reason::REPLICA_SET_CREATE_ERROR, "Failed to create new replica set \"{name}\": {error}");
const SCALING_FAILED: (&str, &str) = ("FailedUpdate", "Failed to scale replica set {name} {remark}: {error}");

#[derive(Debug, Clone)]
pub struct Snapshot {
    pub deployment: Arc<Deployment>,
    /// The ReplicaSets it controls, and those that it can adopt.
    pub replica_sets: Vec<Arc<ReplicaSet>>,
    /// The uids of its ReplicaSets that have unfinished pods; only for the strategy `Recreate`.
    pub running: Vec<String>,
    /// The ReplicaSet under the name that one of the present template would get.
    pub same_name: Option<Arc<ReplicaSet>>,
    /// Why the last plan could not be done.
    pub failure: Option<String>,
    pub now: Timestamp,
}

/// Steps from what is to what is wanted; empty once they agree.
pub fn plan(snapshot: &Snapshot) -> Vec<Action> {
    let Snapshot { deployment, replica_sets, running, same_name, failure, now } = snapshot;
    let selector = deployment.spec.as_ref().and_then(|spec| spec.selector.as_ref());
    let Ok(selector) = Labels::of(selector) else { return Vec::new() };
    if selector.is_everything() {
        return Vec::new();
    }
    let ClaimedObjects { members: sets, adoptable, strays } =
        claim(&**deployment, replica_sets, |labels| selector.matches(labels));
    let mut actions: Vec<Action> = strays.iter().map(|set| release(&**deployment, &**set)).collect();
    actions.extend(adoptable.iter().map(|set| adopt(&**deployment, &**set)));
    if !actions.is_empty() {
        // Among those that are adopted may be the one of the present template.
        return actions;
    }
    let rollout = Rollout::of(deployment, sets.iter().map(|set| &**set));
    if let Some(actions) = rollback::plan(deployment, &rollout) {
        return actions;
    }

    let counted = deployment.status.clone().unwrap_or_default();
    let step = if is_deleting(deployment.meta()) {
        Step::Wait
    } else {
        rollout.next(deployment, running, status::is_complete(deployment, &counted))
    };
    let new_set = match (&step, same_name, failure) {
        (Step::Create(_), Some(other), _) if !revision::is_own(other, deployment) => NewReplicaSet::NameTaken,
        (Step::Create(_), _, Some(failure)) => NewReplicaSet::CreationFailed(failure),
        (Step::Create(_), _, None) => NewReplicaSet::Created,
        _ if rollout.new.is_some() => NewReplicaSet::Exists,
        _ => NewReplicaSet::NotNeeded,
    };
    actions.extend(changes(deployment, &rollout, step, new_set));
    actions.extend(report(deployment, &rollout, new_set, *now));
    actions
}

/// The writes of a step. The ReplicaSet of the present template is kept up to date in the same write.
fn changes(deployment: &Deployment, rollout: &Rollout<'_>, step: Step<'_>, new_set: NewReplicaSet<'_>) -> Vec<Action> {
    let mut actions = Vec::new();
    let mut resized = Vec::new();
    match step {
        Step::Create(_) if new_set == NewReplicaSet::NameTaken => {}
        Step::Create(replicas) => {
            let set = revision::new_set(deployment, replicas, rollout.newest_revision());
            let created = Action::create(&set).with_failure_event(deployment, CREATION_FAILED);
            actions.push(if replicas > 0 { scaled(created, deployment, 0, replicas) } else { created });
        }
        Step::Resize(sizes) => resized = sizes,
        Step::Clean(old) => actions.extend(old.into_iter().map(Action::delete)),
        Step::Wait => {}
    }
    let planned = resized.len();
    let new = rollout.new.filter(|_| !is_deleting(deployment.meta()));
    if let Some(new) = new.filter(|new| !resized.iter().any(|(set, _)| set.meta().uid == new.meta().uid)) {
        resized.push((new, size::size(new)));
    }
    for (position, (set, replicas)) in resized.into_iter().enumerate() {
        let is_new = new.is_some_and(|new| new.meta().uid == set.meta().uid);
        let mut changed =
            if is_new { revision::up_to_date(set, deployment, rollout.newest_revision()) } else { set.clone() };
        let before = size::size(set);
        if position < planned || size::was_scaled(deployment, &[set]) {
            changed.spec.get_or_insert_default().replicas = Some(replicas);
            revision::note_size(&mut changed, deployment);
        }
        if changed != *set {
            let update = Action::update(&changed);
            actions.push(if replicas == before { update } else { scaled(update, deployment, before, replicas) });
        }
    }
    actions
}

/// A write that changes the size of a ReplicaSet, and the event that tells of it.
fn scaled(write: Action, deployment: &Deployment, from: i32, to: i32) -> Action {
    let message = if to > from { "Scaled up replica set " } else { "Scaled down replica set " };
    let failed = if matches!(write, Action::Create(_)) { CREATION_FAILED } else { SCALING_FAILED };
    write.remark(format!("from {from} to {to}")).with_event(deployment, ("ScalingReplicaSet", message), failed)
}

/// The status, where it is not what is stored, with the revision of the present template.
fn report(deployment: &Deployment, rollout: &Rollout<'_>, new_set: NewReplicaSet<'_>, now: Timestamp) -> Vec<Action> {
    let (status, wake) = status::status(deployment, rollout, new_set, now);
    let mut actions: Vec<Action> = wake.map(Action::WakeAt).into_iter().collect();
    let remark = format!(
        "replicas={} updated={} ready={} available={}",
        status.replicas, status.updated_replicas, status.ready_replicas, status.available_replicas
    );
    let mut updated = Deployment { status: Some(status), ..deployment.clone() };
    if let Some(new) = rollout.new.filter(|set| revision::revision(set) > 0) {
        updated.meta_mut().annotations.insert(annotation::REVISION.to_owned(), revision::revision(new).to_string());
    }
    if updated != *deployment {
        actions.push(Action::update_status(&updated).remark(remark));
    }
    actions
}
