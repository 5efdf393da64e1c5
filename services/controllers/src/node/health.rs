//! Health of nodes and zones: when each node renewed its lease, how many nodes of its zone are ready, and whose pods
//! may be evicted. Pure: the clocks are arguments.
//!
//! The time since a renewal is measured by this machine's monotonic clock. It counts only while the caches follow the
//! server: a controller that was cut off starts its timers anew.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
    time::{Duration, Instant},
};

use api_client::{
    ObjectName,
    events::{EventRecord, NORMAL},
};
use jiff::{SignedDuration, Timestamp};
use objects::{
    condition,
    pod::{is_ready, spec},
    taint,
    zone::{self, NodeCounts, ZoneState},
};
use proto::{
    Kind,
    k8s::{
        coordination::v1::Lease,
        core::v1::{Node, Pod},
        meta::v1::{MicroTime, Time},
    },
};

use super::{
    eviction::is_silence_taint,
    plan::{Eviction, NodeTimeouts, Snapshot, heartbeat, is_marked, ready_status},
    timers::{Timer, Timers},
};

/// Older nodes get no `RegisteredNode` event, so that a new leader does not write one for every node.
const NEW_NODE_AGE: SignedDuration = SignedDuration::from_secs(300);

/// The present time by the wall clock and the monotonic clock.
#[derive(Clone, Copy, Debug)]
pub struct Clocks {
    /// The wall clock, for times in objects.
    pub now: Timestamp,
    /// The monotonic clock, for durations.
    pub instant: Instant,
    /// Since when the caches have followed the server without a gap.
    pub current_since: Instant,
}

impl Clocks {
    /// Converts a time of the monotonic clock to the wall clock.
    fn on_wall_clock(&self, instant: Instant) -> Timestamp {
        let signed = |duration: Duration| SignedDuration::try_from(duration).unwrap_or(SignedDuration::MAX);
        match instant.checked_duration_since(self.instant) {
            Some(ahead) => process_runtime::clock::later(self.now, signed(ahead)),
            None => self.now.checked_sub(signed(self.instant - instant)).unwrap_or(Timestamp::MIN),
        }
    }
}

/// The cached objects of one node.
#[derive(Debug)]
pub struct NodeObjects {
    pub node: Option<Arc<Node>>,
    pub lease: Option<Arc<Lease>>,
    /// The last renewal that the API server knows of, stored or not: its `renewTime`, and when it arrived.
    pub deferred: Option<(MicroTime, Instant)>,
}

#[derive(Debug, Default)]
pub struct NodeHealthMap {
    nodes: HashMap<String, NodeHealth>,
    zones: HashMap<String, ZoneHealth>,
    /// When a node became ready after none was.
    recovered_at: Option<Instant>,
}

#[derive(Debug)]
struct NodeHealth {
    /// The `renewTime` of its lease, and when it last changed.
    renewal: String,
    renewed_at: Instant,
    /// The heartbeat of its status, and when it last changed.
    heartbeat: Option<(Time, Instant)>,
    /// Its zone, and whether it is ready; `None` if there is no such Node.
    counted: Option<(String, bool)>,
    /// It does not count toward the health of its zone.
    is_excluded: bool,
    timers: Timers,
    /// The event to record when the Node is deleted.
    removal: Option<EventRecord>,
    /// Events that have not been recorded yet.
    events: Vec<EventRecord>,
    /// Its pods may be evicted.
    is_evicted: bool,
    /// The uids of pods that were marked as not ready with the node. Later changes of their readiness are by the
    /// kubelet.
    marked_pods: HashSet<String>,
    /// How often `marked_pods` was cleared.
    mark_resets: u64,
}

#[derive(Debug, Default)]
struct ZoneHealth {
    nodes: NodeCounts,
    /// When evictions from the last node began.
    evicted_at: Option<Instant>,
}

impl NodeHealthMap {
    /// Updates the state of a node; `None` if it was deleted.
    ///
    /// Returns the nodes to reconcile: unready ones of zones whose eviction rate changes.
    pub fn update(&mut self, name: &str, node: Option<&Node>, instant: Instant) -> Vec<String> {
        let counted = node.map(|node| (zone::key(node), ready_status(node) == Some(condition::TRUE)));
        let known = self.nodes.entry(name.to_owned()).or_insert_with(|| NodeHealth::new(instant));
        let is_excluded = node.is_some_and(zone::is_excluded);
        let was_excluded = std::mem::replace(&mut known.is_excluded, is_excluded);
        if known.counted == counted && was_excluded == is_excluded {
            return Vec::new();
        }
        if counted.as_ref().is_none_or(|(_, is_ready)| *is_ready) {
            known.is_evicted = false;
            known.marked_pods.clear();
            known.mark_resets += 1;
        }
        let before = std::mem::replace(&mut known.counted, counted.clone());
        let zones: Vec<String> = before.iter().chain(&counted).map(|(zone, _)| zone.clone()).collect();
        let was_disrupted = self.is_disrupted();
        let intervals = |health: &Self| zones.iter().map(|zone| health.eviction_interval(zone)).collect::<Vec<_>>();
        let intervals_before = intervals(self);
        if let Some((zone, is_ready)) = before.filter(|_| !was_excluded) {
            let health = self.zones.entry(zone.clone()).or_default();
            *health.nodes.count_mut(is_ready) -= 1;
            if health.nodes.total() == 0 {
                self.zones.remove(&zone);
            }
        }
        if let Some((zone, is_ready)) = counted.filter(|_| !is_excluded) {
            *self.zones.entry(zone).or_default().nodes.count_mut(is_ready) += 1;
        }
        let is_disrupted = self.is_disrupted();
        if was_disrupted && !is_disrupted {
            self.recovered_at = Some(instant);
        }
        if was_disrupted == is_disrupted && intervals(self) == intervals_before {
            return Vec::new();
        }
        let is_not_ready = |health: &NodeHealth| matches!(health.counted, Some((_, false)));
        self.nodes.iter().filter(|(_, health)| is_not_ready(health)).map(|(name, _)| name.clone()).collect()
    }

    /// Takes over one state of a pod; all of them in order, or a kubelet's answer is taken for the state before.
    pub fn update_pod(&mut self, pod: &Pod, instant: Instant) {
        if is_marked(pod) {
            let name = spec(pod).node_name.clone();
            let known = self.nodes.entry(name).or_insert_with(|| NodeHealth::new(instant));
            known.marked_pods.insert(pod.meta().uid.clone());
        }
    }

    /// There is neither a Node of this name nor a pod on it.
    pub fn forget(&mut self, name: &str) {
        if self.nodes.get(name).is_some_and(|known| known.counted.is_none()) {
            self.nodes.remove(name);
        }
    }

    /// The zone of a node and its state.
    pub fn zone_state(&self, name: &str) -> Option<(&str, ZoneState)> {
        let (zone, _) = self.nodes.get(name)?.counted.as_ref()?;
        Some((zone, self.zones.get(zone)?.nodes.state()))
    }

    /// Whether no node at all is ready: then the masters rather than all nodes have lost their network.
    pub fn is_disrupted(&self) -> bool {
        let mut zones = self.zones.values().filter(|zone| zone.nodes.total() > 0).peekable();
        zones.peek().is_some() && zones.all(|zone| zone.nodes.state() == ZoneState::FullDisruption)
    }

    /// Whether a pod is ready, and has not been marked as unready since its node was last ready.
    pub fn is_unmarked(&self, pod: &Pod) -> bool {
        let known = self.nodes.get(&spec(pod).node_name);
        is_ready(pod) && known.is_none_or(|known| !known.marked_pods.contains(&pod.meta().uid))
    }

    /// Changes whenever the marked pods of a node become unmarked.
    pub fn mark_resets(&self, name: &str) -> u64 {
        self.nodes.get(name).map_or(0, |known| known.mark_resets)
    }

    /// Whether the deletion of the Node, or anything else, has yet to be reported.
    pub fn has_events_left(&self, name: &str) -> bool {
        self.nodes.get(name).is_some_and(|known| known.removal.is_some() || !known.events.is_empty())
    }

    /// Drops the first `count` events, which a plan has recorded.
    pub fn forget_events(&mut self, name: &str, count: usize) {
        if let Some(known) = self.nodes.get_mut(name) {
            let count = count.min(known.events.len());
            known.events.drain(..count);
        }
    }

    /// See [`Timers::update`].
    pub fn update_timer(
        &mut self,
        node: &str,
        name: &ObjectName,
        pod: Option<&Pod>,
        snapshot: &Snapshot,
    ) -> Option<Timer> {
        let known = self.nodes.get_mut(node)?;
        known.timers.update(name, pod, snapshot, &mut known.events)
    }

    pub fn with_pods(&mut self, name: &str, snapshot: Snapshot, pods: Vec<Arc<Pod>>) -> Snapshot {
        let unmarked = pods.iter().filter(|pod| self.is_unmarked(pod)).map(|pod| pod.meta().uid.clone()).collect();
        let deadline = |pod: &Arc<Pod>| {
            let meta = pod.meta();
            let timer =
                self.update_timer(name, &ObjectName::new(&meta.namespace, &meta.name), Some(&**pod), &snapshot)?;
            Some((meta.uid.clone(), timer.deadline(&snapshot)))
        };
        let deadlines = pods.iter().filter_map(deadline).collect();
        let events = self.nodes.get(name).map(|known| known.events.clone()).unwrap_or_default();
        Snapshot { pods, unmarked, deadlines, events, ..snapshot }
    }

    /// Everything the plan for one node depends on, except its pods: see [`Self::with_pods`].
    pub fn snapshot(
        &mut self,
        name: &str,
        NodeObjects { node, lease, deferred }: NodeObjects,
        clocks: Clocks,
        mut timeouts: NodeTimeouts,
    ) -> Snapshot {
        let restarted_at = clocks.current_since.max(self.recovered_at.unwrap_or(clocks.current_since));
        let known = self.nodes.entry(name.to_owned()).or_insert_with(|| NodeHealth::new(clocks.instant));
        known.renewed(renewal(node.as_deref(), lease.as_deref()), clocks.instant);
        let renewed_at = last_renewal(lease.as_deref(), known.renewed_at, deferred.filter(|_| node.is_some()));
        let reported = node.as_deref().and_then(heartbeat);
        if reported != known.heartbeat.map(|(time, _)| time) {
            known.heartbeat = reported.map(|time| (time, clocks.instant));
        }
        let reported_at = known.heartbeat.map_or(renewed_at, |(_, seen_at)| seen_at);
        let heard_at = clocks.on_wall_clock(renewed_at.max(reported_at).max(restarted_at));
        known.track_registration(node.as_deref(), clocks.now);
        if node.as_deref().is_some_and(|node| ready_status(node).is_none()) {
            // A kubelet has longer for its first report: by default, a minute.
            timeouts.grace = timeouts.grace.saturating_add(timeouts.grace / 2);
        }
        let taints = node.as_ref().and_then(|node| node.spec.as_ref()).map(|spec| spec.taints.as_slice());
        let is_tainted =
            taints.unwrap_or_default().iter().any(|it| it.effect == taint::NO_EXECUTE && is_silence_taint(&it.key));
        let is_not_ready =
            node.as_ref().and_then(|node| ready_status(node)).is_some_and(|status| status != condition::TRUE);
        let eviction = if is_not_ready { self.eviction(name, is_tainted, &clocks) } else { Eviction::Stopped };
        let (pods, unmarked, deadlines, events) = Default::default();
        let Clocks { now, instant, .. } = clocks;
        let snapshot = Snapshot {
            node,
            pods,
            unmarked,
            heard_at,
            deadlines,
            events,
            eviction,
            now,
            instant,
            restarted_at,
            timeouts,
        };
        if snapshot.evicting_taints().next().is_none()
            && let Some(known) = self.nodes.get_mut(name)
        {
            known.timers.cancel_all(&snapshot, &mut known.events);
        }
        snapshot
    }

    /// Whether the pods of a node that is not ready may be evicted; one node of a zone after the other.
    fn eviction(&mut self, name: &str, is_tainted: bool, clocks: &Clocks) -> Eviction {
        // The state of a zone limits only new taints.
        if is_tainted && !self.is_disrupted() {
            return Eviction::Allowed;
        }
        let counted = self.nodes.get(name).and_then(|known| known.counted.clone());
        let interval = counted.as_ref().and_then(|(zone, _)| self.eviction_interval(zone));
        let (Some((zone, _)), Some(known)) = (counted, self.nodes.get_mut(name)) else { return Eviction::Stopped };
        let Some(interval) = interval else {
            known.is_evicted = false;
            return Eviction::Stopped;
        };
        let zone = self.zones.entry(zone).or_default();
        if !known.is_evicted {
            let next = zone.evicted_at.map(|at| at + interval);
            if let Some(next) = next.filter(|next| *next > clocks.instant) {
                return Eviction::At(clocks.on_wall_clock(next));
            }
            zone.evicted_at = Some(clocks.instant);
        }
        known.is_evicted = true;
        Eviction::Allowed
    }

    /// The time between evictions from two nodes of a zone; `None` if evictions are suspended.
    fn eviction_interval(&self, zone: &str) -> Option<Duration> {
        let nodes = self.zones.get(zone).map(|zone| zone.nodes).unwrap_or_default();
        nodes.eviction_interval().filter(|_| !self.is_disrupted())
    }
}

impl NodeHealth {
    fn new(instant: Instant) -> Self {
        Self {
            renewal: String::new(),
            renewed_at: instant,
            heartbeat: None,
            counted: None,
            is_excluded: false,
            timers: Timers::default(),
            removal: None,
            events: Vec::new(),
            is_evicted: false,
            marked_pods: HashSet::new(),
            mark_resets: 0,
        }
    }

    fn track_registration(&mut self, node: Option<&Node>, now: Timestamp) {
        if self.removal.as_ref().map(|event| &event.regarding.uid) == node.map(|node| &node.meta().uid) {
            return;
        }
        self.events.extend(self.removal.take());
        let Some(node) = node else { return };
        let name = &node.meta().name;
        let created_at = node.meta().creation_timestamp.as_ref().map(crate::time::instant);
        if created_at.is_some_and(|time| now.duration_since(time) < NEW_NODE_AGE) {
            self.events.push(EventRecord::new(node, NORMAL, "RegisteredNode", format!("Node {name} was registered")));
        }
        self.removal = Some(EventRecord::new(node, NORMAL, "RemovingNode", format!("Node {name} was removed")));
    }

    fn renewed(&mut self, renewal: String, instant: Instant) {
        if self.renewal != renewal {
            (self.renewal, self.renewed_at) = (renewal, instant);
        }
    }
}

/// Changes with every renewal. A missing Node counts as one that does not renew, from when it was first noticed.
fn renewal(node: Option<&Node>, lease: Option<&Lease>) -> String {
    match (node, lease) {
        (None, _) => "absent".to_owned(),
        (Some(_), Some(lease)) => format!("lease {:?}", lease.spec.as_ref().and_then(|spec| spec.renew_time)),
        (Some(_), None) => "no lease".to_owned(),
    }
}

/// When a node last renewed `lease`, which was first seen at `seen_at`.
fn last_renewal(lease: Option<&Lease>, seen_at: Instant, deferred: Option<(MicroTime, Instant)>) -> Instant {
    let Some((renew_time, arrived_at)) = deferred else { return seen_at };
    // A renewal that is stored long after it arrived is no new sign of life.
    let is_stored = lease.and_then(|lease| lease.spec.as_ref()?.renew_time) == Some(renew_time);
    if is_stored { arrived_at } else { seen_at.max(arrived_at) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_deferred_renewal_counts_from_its_arrival() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let with_stored = |seconds, seen_at| {
            let mut lease = Lease::default();
            lease.spec.get_or_insert_default().renew_time = Some(MicroTime { seconds, nanos: 0 });
            last_renewal(Some(&lease), at(seen_at), Some((MicroTime { seconds: 50, nanos: 0 }, at(50))))
        };
        assert_eq!([with_stored(10, 10), with_stored(50, 80), with_stored(60, 60)], [at(50), at(50), at(60)]);
    }
}
