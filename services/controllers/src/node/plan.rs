//! Node lifecycle: conditions, taints and evictions when a node stops renewing its lease. Pure.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Instant,
};

use api_client::events::{EventRecord, NORMAL, WARNING};
use controller_runtime::Action;
use jiff::{SignedDuration, Timestamp};
use objects::{
    condition, label,
    pod::{is_ready, status},
    reason, taint,
};
use process_runtime::clock::later;
use proto::{
    Kind,
    k8s::{
        core::v1::{Node, NodeCondition, Pod, PodCondition, Taint},
        meta::v1::Time,
    },
};

use super::eviction::{evict, is_silence_taint, tolerated_for};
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
    /// When the pods' eviction timers expire, by uid.
    pub deadlines: BTreeMap<String, Timestamp>,
    /// Events that have not been recorded yet.
    pub events: Vec<EventRecord>,
    pub eviction: Eviction,
    pub now: Timestamp,
    /// `now` on the monotonic clock.
    pub instant: Instant,
    /// Time before this does not count, because the masters may have been cut off.
    pub restarted_at: Instant,
    pub timeouts: NodeTimeouts,
}

impl Snapshot {
    /// The end of the node's grace period.
    pub fn silent_at(&self) -> Timestamp {
        later(self.heard_at, self.timeouts.grace)
    }

    /// The node's NoExecute taints, except those that are about to be removed.
    pub fn evicting_taints(&self) -> impl Iterator<Item = &Taint> {
        let is_lost = self.eviction == Eviction::Allowed && self.node.as_deref().is_some_and(is_not_ready);
        let taints = self.node.iter().flat_map(|node| &node.spec).flat_map(|spec| &spec.taints);
        taints.filter(move |it| it.effect == taint::NO_EXECUTE && (is_lost || !is_silence_taint(&it.key)))
    }

    /// When a pod with this deadline is evicted. A node that may still renew in time is not unreachable, whatever an earlier
    /// controller found.
    pub fn eviction_time(&self, deadline: Timestamp) -> Timestamp {
        let is_only_unreachable = self.evicting_taints().all(|it| it.key == taint::UNREACHABLE);
        if is_only_unreachable { deadline.max(self.silent_at()) } else { deadline }
    }
}

/// Steps from what is to what is wanted.
///
/// Status and taints are two writes of one object, so they follow each other in two plans.
pub fn plan(snapshot: &Snapshot) -> Vec<Action> {
    let mut actions: Vec<Action> = snapshot.events.iter().cloned().map(Action::Event).collect();
    let Some(node) = &snapshot.node else {
        actions.extend(abandoned(snapshot));
        return actions;
    };
    let silent_at = snapshot.silent_at();
    let is_silent = silent_at <= snapshot.now;
    if !is_silent {
        actions.push(Action::WakeAt(next_check(silent_at, snapshot.now)));
    }
    let unknown = if is_silent { unknown(node, snapshot.now) } else { None };
    if let Some(unknown) = unknown {
        actions.push(Action::update_status(unknown.as_ref()).remark("Ready=Unknown"));
        if ready_status(node) == Some(condition::TRUE) {
            let message = format!("Node {} status is now: NodeNotReady", node.meta().name);
            actions.push(Action::event(unknown.as_ref(), NORMAL, reason::NODE_NOT_READY, message));
        }
    } else {
        actions.extend(update_taints_and_labels(node, snapshot));
    }
    if is_unreachable(node) {
        let unmarked = snapshot.pods.iter().filter(|pod| snapshot.unmarked.contains(&pod.meta().uid));
        actions.extend(unmarked.flat_map(|pod| unready(pod, snapshot.now)));
    }
    actions.extend(evictions(snapshot));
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
    let taints = node.spec.iter().flat_map(|spec| &spec.taints);
    is_unreachable(node) && is_ready(pod) || tolerated_for(pod, taints, SignedDuration::ZERO).is_some()
}

/// Only the pods of such a node are marked as unready. A kubelet that reports NotReady also reports on its pods:
/// <https://github.com/kubernetes/kubernetes/blob/v1.36.0/pkg/controller/nodelifecycle/node_lifecycle_controller.go>.
pub fn is_unreachable(node: &Node) -> bool {
    ready_status(node) == Some(condition::UNKNOWN)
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
    let gone_at = snapshot.silent_at();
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
pub fn unknown(node: &Arc<Node>, now: Timestamp) -> Option<Arc<Node>> {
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
            last_heartbeat_time: known.map_or(node.meta().creation_timestamp, |known| known.last_heartbeat_time),
            ..Default::default()
        };
        is_news |= condition::set(conditions, condition, api_time(now));
    }
    is_news.then(|| Arc::new(unknown))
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

/// Sets the taints that follow from the node's state, and the deprecated copies of its platform labels. Other taints stay.
fn update_taints_and_labels(node: &Node, Snapshot { eviction, now, .. }: &Snapshot) -> Option<Action> {
    let (wanted, now) = (wanted_taints(node, *eviction), *now);
    let before = node.spec.as_ref().map(|spec| spec.taints.as_slice()).unwrap_or_default();
    let mut taints = before.to_vec();
    let is_ours = |Taint { key, effect, .. }: &Taint| match effect.as_str() {
        taint::NO_EXECUTE => is_silence_taint(key),
        taint::NO_SCHEDULE => {
            is_silence_taint(key) || key == taint::UNSCHEDULABLE || PRESSURES.iter().any(|(_, it)| key == it)
        }
        _ => false,
    };
    taints.retain(|taint| !is_ours(taint) || wanted.contains(&(taint.key.as_str(), taint.effect.as_str())));
    for (key, effect) in wanted {
        if !taints.iter().any(|taint| taint.key == key && taint.effect == effect) {
            let time_added = Some(api_time(now));
            taints.push(Taint { key: key.into(), effect: effect.into(), value: String::new(), time_added });
        }
    }
    let labels = &node.meta().labels;
    let copies = [(label::OS, label::BETA_OS), (label::ARCH, label::BETA_ARCH)].map(|(stable, beta)| {
        let value = labels.get(stable)?;
        (labels.get(beta) != Some(value)).then(|| (beta.to_owned(), value.clone()))
    });
    if taints == before && copies.iter().all(Option::is_none) {
        return None;
    }
    let named: Vec<String> = taints.iter().map(|taint| format!("{}:{}", taint.key, taint.effect)).collect();
    let remark = format!("taints=[{}]", named.join(" "));
    let mut tainted = Node::clone(node);
    tainted.spec.get_or_insert_default().taints = taints;
    tainted.meta_mut().labels.extend(copies.into_iter().flatten());
    Some(Action::update(&tainted).remark(remark))
}

/// Whether the pod's readiness is what [`unready`] has written.
pub fn is_marked(pod: &Pod) -> bool {
    let ready = condition::find(&status(pod).conditions, condition::READY);
    ready.is_some_and(|ready| ready.status == condition::FALSE && ready.reason == reason::NODE_NOT_READY)
}

/// A pod whose node is not ready must not get traffic, unless its kubelet still answers and says otherwise: this is
/// written once.
fn unready(pod: &Arc<Pod>, now: Timestamp) -> [Action; 2] {
    let mut unready = Pod::clone(pod);
    let before = condition::find(&status(pod).conditions, condition::READY).cloned().unwrap_or_default();
    let condition = PodCondition {
        r#type: condition::READY.into(),
        status: condition::FALSE.into(),
        reason: reason::NODE_NOT_READY.into(),
        ..before
    };
    condition::set(&mut unready.status.get_or_insert_default().conditions, condition, api_time(now));
    [
        Action::update_status(&unready).remark("Ready=False"),
        Action::event(&unready, WARNING, reason::NODE_NOT_READY, "Node is not ready"),
    ]
}

/// Evicts the pods whose timers have expired, and wakes up for the next one.
fn evictions(snapshot: &Snapshot) -> Vec<Action> {
    let (mut actions, mut pending) = (Vec::new(), Vec::new());
    if let Eviction::At(time) = snapshot.eviction {
        pending.push(time);
    }
    for pod in &snapshot.pods {
        match snapshot.deadlines.get(&pod.meta().uid).map(|deadline| snapshot.eviction_time(*deadline)) {
            Some(time) if time <= snapshot.now => actions.extend(evict(pod, snapshot.now)),
            time => pending.extend(time),
        }
    }
    actions.extend(pending.into_iter().min().map(Action::WakeAt));
    actions
}
