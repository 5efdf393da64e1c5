//! What a ReplicaSet or a ReplicationController does about the pods it sees. Pure.

use std::{cmp::Ordering, collections::HashMap, sync::Arc};

use controller_runtime::Action;
use jiff::Timestamp;
use objects::{
    condition,
    meta::{is_controlled_by, is_deleting},
    pod::is_live,
    reason,
};
use proto::{
    Kind,
    k8s::{
        apps::v1::{ReplicaSetCondition, ReplicaSetStatus},
        core::v1::Pod,
    },
};

use super::{
    classes::{Class, Loss},
    owner::ReplicaOwner,
};
use crate::{
    ownership::{ClaimedObjects, adopt, claim, create_pod, delete_pod, pod_from_template, release},
    tally::Counts,
    time::api_time,
};

/// Pods created or deleted by one plan: what follows is planned on what has become of these.
pub const BURST: usize = 500;

#[derive(Debug, Clone)]
pub struct Snapshot<O> {
    pub owner: Arc<O>,
    /// The totals of all pods that it controls.
    pub counts: Counts<Class>,
    /// At least the pods to adopt, to release and to delete.
    pub pods: Vec<Arc<Pod>>,
    /// How many live pods each node has of this owner and of those that belong together with it.
    pub pods_per_node: HashMap<String, usize>,
    /// Why the last plan could not be done.
    pub failure: Option<String>,
    pub now: Timestamp,
}

/// Steps from what is to what is wanted; empty once they agree.
pub fn plan<O: ReplicaOwner>(snapshot: &Snapshot<O>) -> Vec<Action> {
    let Snapshot { owner, counts, pods, pods_per_node, failure, now } = snapshot;
    let selector = owner.selector();
    let ClaimedObjects { members, adoptable, strays } = claim(&**owner, pods, |labels| selector.matches(labels));
    let mut actions = status_update(&**owner, counts, failure.as_deref(), *now);
    if is_deleting(owner.meta()) {
        return actions;
    }
    actions.extend(strays.iter().filter(|pod| is_live(pod)).map(|pod| release(&**owner, &**pod)));

    let mut live: Vec<&Arc<Pod>> = members.iter().chain(&adoptable).filter(|pod| is_live(pod)).collect();
    let wanted = usize::try_from(owner.replicas()).unwrap_or(0);
    let present = present(counts, &adoptable);
    let missing = wanted.saturating_sub(present).min(BURST);

    live.sort_by_cached_key(|pod| (Loss::of(pod).rank(pods_per_node, *now), pod.meta().name.clone()));
    let (removed, kept) = live.split_at(surplus(&**owner, present).min(live.len()));
    actions.extend(removed.iter().map(|pod| delete_pod(&**owner, pod)));
    let adopted = kept.iter().filter(|pod| !is_controlled_by(pod.meta(), &owner.meta().uid));
    actions.extend(adopted.map(|pod| adopt(&**owner, &***pod)));
    if missing > 0 {
        let create = create_pod(&**owner, &pod_from_template(&**owner, owner.template()));
        actions.extend(std::iter::repeat_n(create, missing));
    }
    actions
}

/// The number of live pods after adoption.
pub fn present(counts: &Counts<Class>, adoptable: &[Arc<Pod>]) -> usize {
    counts.count(|class| class.is_live) + adoptable.iter().filter(|pod| is_live(pod)).count()
}

/// The number of pods that the next plan deletes.
pub fn surplus(owner: &impl ReplicaOwner, present: usize) -> usize {
    let wanted = usize::try_from(owner.replicas()).unwrap_or(0);
    if is_deleting(owner.meta()) { 0 } else { present.saturating_sub(wanted).min(BURST) }
}

/// The conditions, with one that says why there are too few pods or too many, while they cannot be made or deleted.
fn conditions<O: ReplicaOwner>(
    owner: &O,
    live: usize,
    failure: Option<&str>,
    now: Timestamp,
) -> Vec<ReplicaSetCondition> {
    let mut conditions = owner.status().conditions;
    let wanted = usize::try_from(owner.replicas()).unwrap_or(0);
    let reason = match live.cmp(&wanted) {
        Ordering::Less => reason::FAILED_CREATE,
        Ordering::Equal => "",
        Ordering::Greater => "FailedDelete",
    };
    let Some(failure) = failure.filter(|_| !reason.is_empty()) else {
        conditions.retain(|condition| condition.r#type != condition::REPLICA_FAILURE);
        return conditions;
    };
    // The refused pod has another name each time: that is no news.
    if condition::find(&conditions, condition::REPLICA_FAILURE).is_none_or(|present| present.reason != reason) {
        let condition = ReplicaSetCondition {
            r#type: condition::REPLICA_FAILURE.to_owned(),
            status: condition::TRUE.to_owned(),
            reason: reason.to_owned(),
            message: failure.to_owned(),
            ..Default::default()
        };
        condition::set(&mut conditions, condition, api_time(now));
    }
    conditions
}

/// The status as counted now, where it is not what is stored; and when a ready pod will have been so for long enough.
fn status_update<O: ReplicaOwner>(
    owner: &O,
    counts: &Counts<Class>,
    failure: Option<&str>,
    now: Timestamp,
) -> Vec<Action> {
    let wanted = ReplicaSetStatus {
        replicas: counts.count_i32(|class| class.is_live),
        fully_labeled_replicas: counts.count_i32(|class| class.is_fully_labeled),
        ready_replicas: counts.count_i32(|class| class.is_ready),
        available_replicas: counts.count_i32(|class| class.is_available),
        terminating_replicas: Some(counts.count_i32(|class| class.is_terminating)),
        observed_generation: owner.meta().generation,
        conditions: conditions(owner, counts.count(|class| class.is_live), failure, now),
    };
    let mut actions: Vec<Action> = counts.expires_at.map(Action::WakeAt).into_iter().collect();
    let remark =
        format!("replicas={} ready={} available={}", wanted.replicas, wanted.ready_replicas, wanted.available_replicas);
    let updated = owner.with_status(wanted);
    if updated != *owner {
        actions.push(Action::update_status(&updated).remark(remark));
    }
    actions
}
