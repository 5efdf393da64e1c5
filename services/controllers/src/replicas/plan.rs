//! What a ReplicaSet or a ReplicationController does about the pods it sees. Pure.

use std::{
    cmp::{Ordering, Reverse},
    collections::HashMap,
    sync::Arc,
};

use controller_runtime::Action;
use jiff::{SignedDuration, Timestamp};
use objects::{
    annotation, condition,
    meta::{is_controlled_by, is_deleting},
    pod::{is_live, is_ready, is_scheduled, phase, spec, status},
    reason,
};
use process_runtime::clock::later;
use proto::{
    Kind,
    k8s::{
        apps::v1::{ReplicaSetCondition, ReplicaSetStatus},
        core::v1::Pod,
    },
};

use super::owner::ReplicaOwner;
use crate::{
    ownership::{ClaimedObjects, adopt, claim, create_pod, delete_pod, pod_from_template, release},
    time::{api_time, instant},
};

/// Pods created or deleted by one plan: what follows is planned on what has become of these.
pub const BURST: usize = 500;

#[derive(Debug, Clone)]
pub struct Snapshot<O> {
    pub owner: Arc<O>,
    /// The pods it controls, and those without a controller that its selector matches.
    pub pods: Vec<Arc<Pod>>,
    /// How many live pods each node has of this owner and of those that belong together with it.
    pub pods_per_node: HashMap<String, usize>,
    /// Why the last plan could not be done.
    pub failure: Option<String>,
    pub now: Timestamp,
}

/// Steps from what is to what is wanted; empty once they agree.
pub fn plan<O: ReplicaOwner>(snapshot: &Snapshot<O>) -> Vec<Action> {
    let Snapshot { owner, pods, pods_per_node, failure, now } = snapshot;
    let selector = owner.selector();
    let ClaimedObjects { members, adoptable, strays } = claim(&**owner, pods, |labels| selector.matches(labels));
    let mut actions = status_update(&**owner, &members, failure.as_deref(), *now);
    if is_deleting(owner.meta()) {
        return actions;
    }
    actions.extend(strays.iter().map(|pod| release(&**owner, &**pod)));

    let mut live: Vec<&Arc<Pod>> = members.iter().chain(&adoptable).filter(|pod| is_live(pod)).collect();
    let wanted = usize::try_from(owner.replicas()).unwrap_or(0);
    let missing = wanted.saturating_sub(live.len()).min(BURST);
    let surplus = live.len().saturating_sub(wanted).min(BURST);

    live.sort_by_cached_key(|pod| loss(pod, pods_per_node));
    let (removed, kept) = live.split_at(surplus);
    actions.extend(removed.iter().map(|pod| delete_pod(&**owner, pod)));
    let adopted = kept.iter().filter(|pod| !is_controlled_by(pod.meta(), &owner.meta().uid));
    actions.extend(adopted.map(|pod| adopt(&**owner, &***pod)));
    if missing > 0 {
        let create = create_pod(&**owner, &pod_from_template(&**owner, owner.template()));
        actions.extend(std::iter::repeat_n(create, missing));
    }
    actions
}

/// How much is lost with a pod; the smallest loss comes first.
///
/// An unscheduled pod is lost without loss, then one that does not run, then one that is not ready; then the one that
/// its annotation calls cheaper, and one whose node has more of the same. Of equal ones goes the one that became ready
/// last, then the one that restarted most, then the youngest.
fn loss(pod: &Pod, pods_per_node: &HashMap<String, usize>) -> impl Ord + use<> {
    let phase = match phase(pod) {
        phase::PENDING => 0,
        phase::UNKNOWN => 1,
        _ => 2,
    };
    let meta = pod.meta();
    let cost: i32 = meta.annotations.get(annotation::POD_DELETION_COST).and_then(|cost| cost.parse().ok()).unwrap_or(0);
    let neighbors = pods_per_node.get(&spec(pod).node_name).copied().unwrap_or(0);
    let restarts = status(pod).container_statuses.iter().map(|container| container.restart_count).max();
    (
        is_scheduled(pod),
        phase,
        is_ready(pod),
        cost,
        Reverse(neighbors),
        Reverse(ready_since(pod).map(|time| time.as_second())),
        Reverse(restarts.unwrap_or(0)),
        Reverse(meta.creation_timestamp.map(|time| time.seconds)),
        meta.name.clone(),
    )
}

fn ready_since(pod: &Pod) -> Option<Timestamp> {
    let ready = condition::find(&status(pod).conditions, condition::READY)?;
    (ready.status == condition::TRUE).then(|| ready.last_transition_time.as_ref().map(instant)).flatten()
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
    members: &[Arc<Pod>],
    failure: Option<&str>,
    now: Timestamp,
) -> Vec<Action> {
    let live: Vec<&Arc<Pod>> = members.iter().filter(|pod| is_live(pod)).collect();
    let template = owner.template().and_then(|template| template.metadata.as_ref());
    let is_fully_labeled = |pod: &Pod| {
        template.is_none_or(|template| {
            template.labels.iter().all(|(name, value)| pod.meta().labels.get(name) == Some(value))
        })
    };
    let patience = SignedDuration::from_secs(owner.min_ready_seconds().into());
    let available_at = |pod: &Pod| ready_since(pod).map_or(now, |since| later(since, patience));
    let ready: Vec<&&Arc<Pod>> = live.iter().filter(|pod| is_ready(pod)).collect();
    let soon = ready.iter().map(|pod| available_at(pod)).filter(|time| *time > now).min();
    let count = |count: usize| i32::try_from(count).unwrap_or(i32::MAX);
    let is_ending = |pod: &&Arc<Pod>| is_deleting(pod.meta()) && !objects::pod::is_terminal(pod);
    let wanted = ReplicaSetStatus {
        replicas: count(live.len()),
        fully_labeled_replicas: count(live.iter().filter(|pod| is_fully_labeled(pod)).count()),
        ready_replicas: count(ready.len()),
        available_replicas: count(ready.iter().filter(|pod| available_at(pod) <= now).count()),
        terminating_replicas: Some(count(members.iter().filter(is_ending).count())),
        observed_generation: owner.meta().generation,
        conditions: conditions(owner, live.len(), failure, now),
    };
    let mut actions: Vec<Action> = soon.map(Action::WakeAt).into_iter().collect();
    let remark =
        format!("replicas={} ready={} available={}", wanted.replicas, wanted.ready_replicas, wanted.available_replicas);
    let updated = owner.with_status(wanted);
    if updated != *owner {
        actions.push(Action::update_status(&updated).remark(remark));
    }
    actions
}
