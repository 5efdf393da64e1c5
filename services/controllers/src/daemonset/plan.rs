//! What a DaemonSet does about its pods and revisions. Pure.

use std::{
    collections::{BTreeMap, HashMap},
    ops::ControlFlow,
    sync::Arc,
};

use controller_runtime::Action;
use jiff::Timestamp;
use objects::{
    daemon_placement::{Fit, fit, node_of, pin, tolerate},
    label,
    meta::is_deleting,
    pod::{is_ready, is_scheduled, is_terminal},
};
use proto::{
    Kind,
    k8s::{
        apps::v1::{ControllerRevision, DaemonSet, DaemonSetStatus},
        core::v1::{Node, Pod},
    },
};

use super::rollout::{GENERATION, NodePods, Rollout};
use crate::{
    availability::next_available,
    ownership::{ClaimedObjects, adopt, claim, create_pod, delete_pod, pod_from_template, release},
    revisions::{self, HasRevisions, Revisions},
};

/// Pods created, and pods deleted, by one plan: what follows is planned on what has become of these.
const BURST: usize = 250;

#[derive(Clone, Debug)]
pub struct Snapshot {
    pub set: Arc<DaemonSet>,
    pub nodes: Vec<Arc<Node>>,
    /// The pods it controls, and those without a controller.
    pub pods: Vec<Arc<Pod>>,
    pub revisions: Revisions,
    /// When failed pods may be replaced, by their uids.
    pub retries: HashMap<String, Timestamp>,
    pub now: Timestamp,
}

/// Steps from what is to what is wanted; empty once they agree.
pub fn plan(snapshot: &Snapshot) -> Vec<Action> {
    let Snapshot { set, nodes, pods, revisions, retries, now } = snapshot;
    if is_deleting(set.meta()) {
        return Vec::new();
    }
    let selector = set.selector();
    if !selector.matches(revisions::template_labels(&**set)) {
        // An earlier version stored it: its pods would not be its own.
        return Vec::new();
    }
    let ClaimedObjects { members, adoptable, strays } = claim(&**set, pods, |labels| selector.matches(labels));
    if !adoptable.is_empty() || !strays.is_empty() {
        let released = strays.iter().map(|pod| release(&**set, &**pod));
        return released.chain(adoptable.iter().map(|pod| adopt(&**set, &**pod))).collect();
    }
    let history = match revisions::history(&**set, revisions) {
        ControlFlow::Continue(history) => history,
        ControlFlow::Break(first) => return first,
    };
    let hash = hash_of(&history.present);
    let template = template(set, hash);
    let mut by_node = pods_by_node(&members);
    let nodes = nodes.iter().map(|node| NodePods {
        node: &node.meta().name,
        fit: fit(objects::pod::spec(&template), node),
        pods: by_node.remove(node.meta().name.as_str()).unwrap_or_default(),
    });
    let nodes: Vec<NodePods<'_>> = nodes.collect();
    let rollout = Rollout { set, hash, nodes, retries, now: *now };

    let mut changes = rollout.missing_and_surplus();
    // What was made for a node that is gone is never bound.
    changes
        .deleted
        .extend(by_node.into_values().flatten().filter(|pod| !is_scheduled(pod) && !is_deleting(pod.meta())));
    if changes.is_empty() {
        let updates = rollout.replace_outdated();
        (changes.created, changes.deleted) = (updates.created, updates.deleted);
    }
    let mut actions = status(&rollout);
    actions.extend(changes.others);
    actions.extend(changes.deleted.into_iter().take(BURST).map(|pod| delete_pod(&**set, pod)));
    actions.extend(changes.created.into_iter().take(BURST).map(|node| create(set, &template, node)));
    let is_used = |revision: &ControllerRevision| {
        members.iter().any(|pod| {
            pod.meta().labels.get(label::CONTROLLER_REVISION_HASH).is_some_and(|hash| hash == hash_of(revision))
        })
    };
    actions.extend(history.truncation(&**set, is_used));
    actions.extend(history.renumbering);
    actions
}

fn hash_of(revision: &ControllerRevision) -> &str {
    revision.meta().labels.get(DaemonSet::HASH_LABEL).map_or(&revision.meta().name, |hash| hash)
}

/// The pod that each node gets, but for the node.
fn template(set: &DaemonSet, hash: &str) -> Pod {
    let mut pod = pod_from_template(set, set.template());
    let meta = pod.meta_mut();
    meta.labels.insert(label::CONTROLLER_REVISION_HASH.to_owned(), hash.to_owned());
    if let Some(generation) = set.meta().annotations.get(GENERATION) {
        meta.labels.insert(label::POD_TEMPLATE_GENERATION.to_owned(), generation.clone());
    }
    tolerate(pod.spec.get_or_insert_default());
    pod
}

/// The pods of each node, the oldest first; those that are bound come before those that are not.
fn pods_by_node(pods: &[Arc<Pod>]) -> BTreeMap<&str, Vec<&Pod>> {
    let mut by_node: BTreeMap<&str, Vec<&Pod>> = BTreeMap::new();
    for pod in pods.iter().filter(|pod| !(is_terminal(pod) && is_deleting(pod.meta()))) {
        if let Some(node) = node_of(pod) {
            by_node.entry(node).or_default().push(pod);
        }
    }
    for pods in by_node.values_mut() {
        let age = |pod: &Pod| pod.meta().creation_timestamp.map_or(0, |time| time.seconds);
        pods.sort_by_key(|pod| (!is_scheduled(pod), age(pod), pod.meta().name.clone()));
    }
    by_node
}

fn create(set: &DaemonSet, template: &Pod, node: &str) -> Action {
    let mut pod = template.clone();
    pin(pod.spec.get_or_insert_default(), node);
    create_pod(set, &pod).remark(format!("on {node}"))
}

/// The status as counted now, where it is not what is stored; and when the next pod becomes available.
fn status(rollout: &Rollout<'_>) -> Vec<Action> {
    let set = rollout.set;
    let before = set.status.clone().unwrap_or_default();
    let desired = rollout.desired();
    // The oldest pod of each node stands for it.
    let first: Vec<&Pod> = rollout
        .nodes
        .iter()
        .filter(|site| site.fit == Fit::Runs)
        .filter_map(|site| site.pods.first().copied())
        .collect();
    let misplaced = rollout.nodes.iter().filter(|site| site.fit != Fit::Runs && !site.pods.is_empty());
    let count = |count: usize| i32::try_from(count).unwrap_or(i32::MAX);
    let available = first.iter().filter(|pod| rollout.is_available(pod)).count();
    let status = DaemonSetStatus {
        current_number_scheduled: count(first.len()),
        number_misscheduled: count(misplaced.count()),
        desired_number_scheduled: count(desired),
        number_ready: count(first.iter().filter(|pod| is_ready(pod)).count()),
        observed_generation: set.meta().generation,
        updated_number_scheduled: count(first.iter().filter(|pod| rollout.is_updated(pod)).count()),
        number_available: count(available),
        number_unavailable: count(desired - available),
        collision_count: before.collision_count,
        conditions: before.conditions,
    };
    let wake = next_available(first, rollout.min_ready_seconds(), rollout.now);
    let mut actions: Vec<Action> = wake.map(Action::WakeAt).into_iter().collect();
    let remark = format!(
        "desired={} current={} ready={} updated={} available={} misscheduled={}",
        status.desired_number_scheduled,
        status.current_number_scheduled,
        status.number_ready,
        status.updated_number_scheduled,
        status.number_available,
        status.number_misscheduled
    );
    let updated = DaemonSet { status: Some(status), ..set.clone() };
    if updated != *set {
        actions.push(Action::update_status(&updated).remark(remark));
    }
    actions
}
