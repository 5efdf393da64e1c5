//! Node lifecycle: conditions, taints and evictions when a node stops renewing its lease. Pure.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use api_client::events::{NORMAL, WARNING};
use controller_runtime::Action;
use jiff::{SignedDuration, Timestamp};
use objects::{
    condition,
    disruption::mark_target,
    pod::{is_deleting, is_ready, is_terminal, spec, status},
    reason, taint,
};
use process_runtime::clock::later;
use proto::{
    Kind,
    k8s::{
        core::v1::{Node, NodeCondition, Pod, PodCondition, Taint, Toleration},
        meta::v1::Time,
    },
};

use crate::{podgc::give_up, time::api_time};

/// Conditions that become a taint while they are true.
const PRESSURES: [(&str, &str); 4] = [
    (condition::MEMORY_PRESSURE, taint::MEMORY_PRESSURE),
    (condition::DISK_PRESSURE, taint::DISK_PRESSURE),
    (condition::PID_PRESSURE, taint::PID_PRESSURE),
    (condition::NETWORK_UNAVAILABLE, taint::NETWORK_UNAVAILABLE),
];
/// Conditions that become Unknown when the node stops reporting.
const REPORTED: [&str; 4] =
    [condition::READY, condition::MEMORY_PRESSURE, condition::DISK_PRESSURE, condition::PID_PRESSURE];

/// Whether the pods of a node that is not ready may be evicted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Eviction {
    Allowed,
    /// Other nodes of its zone come first.
    At(Timestamp),
    /// So many nodes are not ready that the masters' network is the likely cause, or no node can take the pods.
    Stopped,
}

/// Timeouts for nodes that stop renewing their leases.
#[derive(Clone, Copy, Debug)]
pub struct NodeTimeouts {
    pub grace: SignedDuration,
    pub eviction_after: SignedDuration,
}

#[derive(Clone, Debug)]
pub struct Snapshot {
    /// None where it was deleted, or never was.
    pub node: Option<Arc<Node>>,
    /// At least the pods to mark or remove now, and the next one to evict.
    pub pods: Vec<Arc<Pod>>,
    /// The uids of those that are ready and were not marked as unready since the node is.
    pub unmarked: BTreeSet<String>,
    /// When it last renewed its lease or reported its status.
    pub heard_at: Timestamp,
    /// When each of its NoExecute taints was first seen, by key.
    pub tainted_at: BTreeMap<String, Timestamp>,
    pub eviction: Eviction,
    pub now: Timestamp,
    pub timeouts: NodeTimeouts,
}

/// Steps from what is to what is wanted.
///
/// Status and taints are two writes of one object, so they follow each other in two plans.
pub fn plan(snapshot: &Snapshot) -> Vec<Action> {
    let Some(node) = &snapshot.node else { return abandoned(snapshot) };
    let silent_at = later(snapshot.heard_at, snapshot.timeouts.grace);
    let is_silent = silent_at <= snapshot.now;
    let mut actions = Vec::new();
    if !is_silent {
        actions.push(Action::WakeAt(next_check(silent_at, snapshot.now)));
    }
    let unknown = if is_silent { unknown(node, snapshot.now) } else { None };
    let tainted = tainted(node, snapshot);
    if let Some(unknown) = unknown {
        actions.push(Action::update_status(unknown.as_ref()).remark("Ready=Unknown"));
        actions.push(Action::event(
            unknown.as_ref(),
            NORMAL,
            reason::NODE_NOT_READY,
            format!("Node {} status is now: NodeNotReady", node.meta().name),
        ));
    } else if let Some((tainted, remark)) = tainted {
        actions.push(Action::update(&tainted).remark(remark));
    }
    if is_not_ready(node) {
        let unmarked = snapshot.pods.iter().filter(|pod| snapshot.unmarked.contains(&pod.meta().uid));
        actions.extend(unmarked.map(|pod| unready(pod, snapshot.now)));
    }
    actions.extend(evictions(node, snapshot));
    actions
}

/// Checks a node at the last full second of its grace period, so that many nodes share one wake-up. Only a node that has not
/// renewed its lease by then needs a check at its exact deadline.
fn next_check(silent_at: Timestamp, now: Timestamp) -> Timestamp {
    let shared = Timestamp::from_second(silent_at.as_second()).unwrap_or(silent_at);
    let has_deadline = silent_at < Timestamp::MAX;
    if has_deadline && shared > now { shared } else { silent_at }
}

/// Whether [`plan`] looks at the pods of this node. It does not while the node is ready and drives none away.
pub fn needs_pods(node: Option<&Node>) -> bool {
    node.is_none_or(|node| {
        let mut taints = node.spec.iter().flat_map(|spec| &spec.taints);
        is_not_ready(node) || taints.any(|taint| taint.effect == taint::NO_EXECUTE)
    })
}

/// Whether [`plan`] may have anything to do for this pod of the node.
pub fn concerns(node: Option<&Node>, pod: &Pod) -> bool {
    let Some(node) = node else { return true };
    let may_evict = |taint: &Taint| {
        let mut tolerations = spec(pod).tolerations.iter().filter(|it| tolerates(it, taint)).peekable();
        tolerations.peek().is_none() || tolerations.any(|it| it.toleration_seconds.is_some())
    };
    let mut taints = node.spec.iter().flat_map(|spec| &spec.taints).filter(|it| it.effect == taint::NO_EXECUTE);
    is_not_ready(node) && is_ready(pod) || !is_deleting(pod) && !is_terminal(pod) && taints.any(may_evict)
}

/// False for a node that has not reported yet.
pub fn is_not_ready(node: &Node) -> bool {
    ready_status(node).is_some_and(|status| status != condition::TRUE)
}

/// The last heartbeat that stands in the node's status.
pub fn heartbeat(node: &Node) -> Option<Time> {
    let conditions = node.status.as_ref().map(|status| status.conditions.as_slice()).unwrap_or_default();
    condition::find(conditions, condition::READY).and_then(|ready| ready.last_heartbeat_time)
}

/// No kubelet will report the end of these pods: they are removed after the grace period of the node.
fn abandoned(snapshot: &Snapshot) -> Vec<Action> {
    let gone_at = later(snapshot.heard_at, snapshot.timeouts.grace);
    if gone_at > snapshot.now {
        return vec![Action::WakeAt(gone_at)];
    }
    snapshot.pods.iter().map(|pod| give_up(pod, Some("PodGC: node no longer exists"), snapshot.now)).collect()
}

/// The status of a node's Ready condition; none where it has not reported yet.
pub fn ready_status(node: &Node) -> Option<&str> {
    let conditions = node.status.as_ref().map(|status| status.conditions.as_slice()).unwrap_or_default();
    condition::find(conditions, condition::READY).map(|ready| ready.status.as_str())
}

/// The node with everything it reported made unknown; none where that is so already.
fn unknown(node: &Arc<Node>, now: Timestamp) -> Option<Arc<Node>> {
    let mut unknown = Node::clone(node);
    let conditions = &mut unknown.status.get_or_insert_default().conditions;
    let mut is_news = false;
    for name in REPORTED {
        let known = condition::find(conditions, name);
        if known.is_some_and(|known| known.status == condition::UNKNOWN) {
            continue;
        }
        let (reason, message) = match known {
            Some(_) => ("NodeStatusUnknown", "Kubelet stopped posting node status."),
            None => ("NodeStatusNeverUpdated", "Kubelet never posted node status."),
        };
        let condition = NodeCondition {
            r#type: name.into(),
            status: condition::UNKNOWN.into(),
            reason: reason.into(),
            message: message.into(),
            last_heartbeat_time: known.and_then(|known| known.last_heartbeat_time),
            ..Default::default()
        };
        is_news |= condition::set(conditions, condition, api_time(now));
    }
    is_news.then(|| Arc::new(unknown))
}

/// Whether the taint says that the node itself is not ready, or silent.
pub fn is_silence_taint(key: &str) -> bool {
    [taint::NOT_READY, taint::UNREACHABLE].contains(&key)
}

/// The taints a node's state asks for: name and effect.
fn wanted_taints(node: &Node, eviction: Eviction) -> Vec<(&'static str, &'static str)> {
    let conditions = node.status.as_ref().map(|status| status.conditions.as_slice()).unwrap_or_default();
    let mut wanted = Vec::new();
    match ready_status(node) {
        Some(condition::TRUE) => {}
        Some(condition::FALSE) => {
            wanted.extend([(taint::NOT_READY, taint::NO_SCHEDULE), (taint::NOT_READY, taint::NO_EXECUTE)])
        }
        Some(_) => wanted.extend([(taint::UNREACHABLE, taint::NO_SCHEDULE), (taint::UNREACHABLE, taint::NO_EXECUTE)]),
        // It has not reported yet: nothing may be placed there, and nothing is there to evict.
        None => wanted.push((taint::NOT_READY, taint::NO_SCHEDULE)),
    }
    if eviction != Eviction::Allowed {
        wanted.retain(|(_, effect)| *effect != taint::NO_EXECUTE);
    }
    for (condition, taint) in PRESSURES {
        if condition::is_true(conditions, condition) {
            wanted.push((taint, taint::NO_SCHEDULE));
        }
    }
    if node.spec.as_ref().is_some_and(|spec| spec.unschedulable) {
        wanted.push((taint::UNSCHEDULABLE, taint::NO_SCHEDULE));
    }
    wanted
}

/// The node with the taints that are ours to set; none where it has them. Others' taints stay.
fn tainted(node: &Arc<Node>, Snapshot { eviction, now, .. }: &Snapshot) -> Option<(Node, String)> {
    let (wanted, now) = (wanted_taints(node, *eviction), *now);
    let before = node.spec.as_ref().map(|spec| spec.taints.as_slice()).unwrap_or_default();
    let mut taints = before.to_vec();
    let is_ours = |key: &str| {
        is_silence_taint(key) || key == taint::UNSCHEDULABLE || PRESSURES.iter().any(|(_, taint)| *taint == key)
    };
    taints.retain(|taint| !is_ours(&taint.key) || wanted.contains(&(taint.key.as_str(), taint.effect.as_str())));
    for (key, effect) in wanted {
        if !taints.iter().any(|taint| taint.key == key && taint.effect == effect) {
            let time_added = (effect == taint::NO_EXECUTE).then(|| api_time(now));
            taints.push(Taint { key: key.into(), effect: effect.into(), value: String::new(), time_added });
        }
    }
    // Others set theirs without a time.
    for taint in taints.iter_mut().filter(|taint| taint.effect == taint::NO_EXECUTE) {
        taint.time_added.get_or_insert(api_time(now));
    }
    if taints == before {
        return None;
    }
    let named: Vec<String> = taints.iter().map(|taint| format!("{}:{}", taint.key, taint.effect)).collect();
    let remark = format!("taints=[{}]", named.join(" "));
    let mut tainted = Node::clone(node);
    tainted.spec.get_or_insert_default().taints = taints;
    Some((tainted, remark))
}

/// Whether the pod's readiness is what [`unready`] has written.
pub fn is_marked(pod: &Pod) -> bool {
    let ready = condition::find(&status(pod).conditions, condition::READY);
    ready.is_some_and(|ready| ready.status == condition::FALSE && ready.reason == reason::NODE_NOT_READY)
}

/// A pod whose node is not ready must not get traffic, unless its kubelet still answers and says otherwise: this is
/// written once.
fn unready(pod: &Arc<Pod>, now: Timestamp) -> Action {
    let mut unready = Pod::clone(pod);
    let condition = PodCondition {
        r#type: condition::READY.into(),
        status: condition::FALSE.into(),
        reason: reason::NODE_NOT_READY.into(),
        ..Default::default()
    };
    condition::set(&mut unready.status.get_or_insert_default().conditions, condition, api_time(now));
    Action::update_status(&unready).remark("Ready=False")
}

/// Deletes pods that do not tolerate the node's NoExecute taints, now or when their `tolerationSeconds` have passed.
fn evictions(node: &Node, snapshot: &Snapshot) -> Vec<Action> {
    let mut actions = Vec::new();
    if let Eviction::At(time) = snapshot.eviction {
        actions.push(Action::WakeAt(time));
    }
    for pod in &snapshot.pods {
        match eviction_time(node, pod, snapshot) {
            Some(time) if time <= snapshot.now => {
                // The owner of the pod can tell this end from a failure of its own.
                let mut marked = Pod::clone(pod);
                let why = "Taint manager: deleting due to NoExecute taint";
                if mark_target(&mut marked, "DeletionByTaintManager", why, api_time(snapshot.now)) {
                    actions.push(Action::update_status(&marked).remark("DisruptionTarget=True"));
                    continue;
                }
                let message = format!("Marking for deletion Pod {}", objects::meta::key(pod.meta()));
                actions.push(Action::event(pod.as_ref(), WARNING, "TaintManagerEviction", message));
                actions.push(Action::delete(pod.as_ref()));
            }
            Some(time) => actions.push(Action::WakeAt(time)),
            None => {}
        }
    }
    actions
}

/// Whether [`plan`] evicts this pod now, or removes it because its node is deleted.
pub fn is_due(pod: &Pod, snapshot: &Snapshot) -> bool {
    match &snapshot.node {
        Some(node) => eviction_time(node, pod, snapshot).is_some_and(|time| time <= snapshot.now),
        None => later(snapshot.heard_at, snapshot.timeouts.grace) <= snapshot.now,
    }
}

fn eviction_time(node: &Node, pod: &Pod, snapshot: &Snapshot) -> Option<Timestamp> {
    // A node that is back, or whose zone is disrupted, still has its taint until that is taken off.
    let is_driving = |taint: &&Taint| {
        taint.effect == taint::NO_EXECUTE
            && (!is_silence_taint(&taint.key) || is_not_ready(node) && snapshot.eviction == Eviction::Allowed)
    };
    let driving = node.spec.iter().flat_map(|spec| &spec.taints).filter(is_driving);
    driving.filter_map(|taint| driven_out_at(pod, taint, snapshot)).min()
}

/// When a pod is evicted for a taint; `None` if it tolerates the taint without a limit.
fn driven_out_at(pod: &Pod, taint: &Taint, snapshot: &Snapshot) -> Option<Timestamp> {
    let seen_at = snapshot.tainted_at.get(&taint.key).copied().unwrap_or(snapshot.now);
    // A node that may still renew in time has not been lost yet, whatever an earlier controller found.
    let silent_at = later(snapshot.heard_at, snapshot.timeouts.grace);
    let since = if taint.key == taint::UNREACHABLE { seen_at.max(silent_at) } else { seen_at };
    tolerated_for(pod, taint, snapshot.timeouts).map(|duration| later(since, duration))
}

/// How long a pod may stay on a node with this taint; `None` if the taint never evicts it.
pub fn tolerated_for(pod: &Pod, taint: &Taint, timeouts: NodeTimeouts) -> Option<SignedDuration> {
    if is_deleting(pod) || is_terminal(pod) {
        return None;
    }
    let tolerations: Vec<&Toleration> =
        spec(pod).tolerations.iter().filter(|toleration| tolerates(toleration, taint)).collect();
    if tolerations.is_empty() {
        return Some(if is_silence_taint(&taint.key) { timeouts.eviction_after } else { SignedDuration::ZERO });
    }
    let seconds =
        tolerations.iter().map(|toleration| toleration.toleration_seconds).min_by_key(|it| it.unwrap_or(i64::MAX));
    seconds.flatten().map(|seconds| SignedDuration::from_secs(seconds.max(0)))
}

/// An empty key with `Exists` tolerates every taint, an empty effect every effect.
fn tolerates(toleration: &Toleration, taint: &Taint) -> bool {
    let is_effect = toleration.effect.is_empty() || toleration.effect == taint.effect;
    let is_key = toleration.key == taint.key || (toleration.key.is_empty() && toleration.operator == "Exists");
    is_effect && is_key && (toleration.operator == "Exists" || toleration.value == taint.value)
}
