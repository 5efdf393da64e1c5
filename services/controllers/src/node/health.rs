//! Health of nodes and zones: when each node renewed its lease, how many nodes of its zone are ready, and whose pods
//! may be evicted. Pure: the clocks are arguments.
//!
//! The time since a renewal is measured by this machine's monotonic clock. It counts only while the caches follow the
//! server: a controller that was cut off starts its timers anew.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    sync::Arc,
    time::{Duration, Instant},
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
        meta::v1::MicroTime,
    },
};

use super::plan::{Eviction, NodeTimeouts, Snapshot, heartbeat, is_marked, is_silence_taint, ready_status};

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
    /// The `renewTime` of its lease and the heartbeat of its status, and when they last changed.
    renewal: String,
    renewed_at: Instant,
    /// Its zone, and whether it is ready; `None` if there is no such Node.
    counted: Option<(String, bool)>,
    /// When each of its NoExecute taints was first seen.
    tainted_at: HashMap<String, Instant>,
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
        if known.counted == counted {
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
        if let Some((zone, is_ready)) = before {
            let health = self.zones.entry(zone.clone()).or_default();
            *health.nodes.count_mut(is_ready) -= 1;
            if health.nodes.total() == 0 {
                self.zones.remove(&zone);
            }
        }
        if let Some((zone, is_ready)) = counted {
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
        !self.zones.is_empty() && self.zones.values().all(|zone| zone.nodes.state() == ZoneState::FullDisruption)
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

    pub fn with_pods(&self, snapshot: Snapshot, pods: Vec<Arc<Pod>>) -> Snapshot {
        let unmarked = pods.iter().filter(|pod| self.is_unmarked(pod)).map(|pod| pod.meta().uid.clone()).collect();
        Snapshot { pods, unmarked, ..snapshot }
    }

    /// Everything the plan for one node depends on, except its pods: see [`Self::with_pods`].
    pub fn snapshot(
        &mut self,
        name: &str,
        NodeObjects { node, lease, deferred }: NodeObjects,
        clocks: Clocks,
        timeouts: NodeTimeouts,
    ) -> Snapshot {
        let restarted_at = clocks.current_since.max(self.recovered_at.unwrap_or(clocks.current_since));
        let known = self.nodes.entry(name.to_owned()).or_insert_with(|| NodeHealth::new(clocks.instant));
        known.renewed(renewal(node.as_deref(), lease.as_deref()), clocks.instant);
        let renewed_at = last_renewal(lease.as_deref(), known.renewed_at, deferred.filter(|_| node.is_some()));
        let heard_at = clocks.on_wall_clock(renewed_at.max(restarted_at));
        let taints = node.as_ref().and_then(|node| node.spec.as_ref()).map(|spec| spec.taints.as_slice());
        let taints = taints.unwrap_or_default().iter().filter(|taint| taint.effect == taint::NO_EXECUTE);
        let keys: Vec<&String> = taints.map(|taint| &taint.key).collect();
        known.tainted_at.retain(|key, _| keys.contains(&key));
        let mut tainted_at = BTreeMap::new();
        for key in &keys {
            let seen_at = *known.tainted_at.entry((*key).clone()).or_insert(clocks.instant);
            tainted_at.insert((*key).clone(), clocks.on_wall_clock(seen_at.max(restarted_at)));
        }
        let (pods, unmarked) = Default::default();
        let is_tainted = keys.iter().any(|key| is_silence_taint(key));
        let is_not_ready =
            node.as_ref().and_then(|node| ready_status(node)).is_some_and(|status| status != condition::TRUE);
        let eviction = if is_not_ready { self.eviction(name, is_tainted, &clocks) } else { Eviction::Stopped };
        Snapshot { node, pods, unmarked, heard_at, tainted_at, eviction, now: clocks.now, timeouts }
    }

    /// Whether the pods of a node that is not ready may be evicted; one node of a zone after the other.
    fn eviction(&mut self, name: &str, is_tainted: bool, clocks: &Clocks) -> Eviction {
        let counted = self.nodes.get(name).and_then(|known| known.counted.clone());
        let interval = counted.as_ref().and_then(|(zone, _)| self.eviction_interval(zone));
        let (Some((zone, _)), Some(known)) = (counted, self.nodes.get_mut(name)) else { return Eviction::Stopped };
        let Some(interval) = interval else {
            known.is_evicted = false;
            return Eviction::Stopped;
        };
        let zone = self.zones.entry(zone).or_default();
        if !known.is_evicted && !is_tainted {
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
        self.zones.get(zone).filter(|_| !self.is_disrupted())?.nodes.eviction_interval()
    }
}

impl NodeHealth {
    fn new(instant: Instant) -> Self {
        Self {
            renewal: String::new(),
            renewed_at: instant,
            counted: None,
            tainted_at: HashMap::new(),
            is_evicted: false,
            marked_pods: HashSet::new(),
            mark_resets: 0,
        }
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
        (Some(node), None) => format!("status {:?}", heartbeat(node)),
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
