//! The eviction timers of one node's pods, on the monotonic clock. Pure.
//!
//! A timer starts when its pod first tolerates the node's taints only for a limited time. A different limit does not change it:
//! <https://github.com/kubernetes/kubernetes/blob/v1.36.0/pkg/controller/tainteviction/taint_eviction.go>.

use std::{collections::BTreeMap, time::Instant};

use api_client::{
    ObjectName,
    events::{EventRecord, NORMAL},
};
use jiff::{SignedDuration, Timestamp};
use objects::{node::tolerates, pod::spec};
use process_runtime::clock::later;
use proto::{Kind, k8s::core::v1::Pod};

use super::{
    eviction::{EVENT_REASON, tolerated_for},
    plan::Snapshot,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Timer {
    started_at: Instant,
    duration: SignedDuration,
}

/// Each timer with the event that reports its cancellation.
#[derive(Debug, Default)]
pub struct Timers(BTreeMap<ObjectName, (Timer, EventRecord)>);

impl Timer {
    /// The time of the eviction, or the present if it has passed.
    pub fn deadline(self, snapshot: &Snapshot) -> Timestamp {
        let elapsed = snapshot.instant.saturating_duration_since(self.started_at.max(snapshot.restarted_at));
        let left = self.duration.saturating_sub(SignedDuration::try_from(elapsed).unwrap_or(SignedDuration::MAX));
        later(snapshot.now, left.max(SignedDuration::ZERO))
    }
}

impl Timers {
    /// Starts, keeps or cancels the timer of a pod, which is `None` if it was deleted.
    pub fn update(
        &mut self,
        name: &ObjectName,
        pod: Option<&Pod>,
        snapshot: &Snapshot,
        events: &mut Vec<EventRecord>,
    ) -> Option<Timer> {
        let limit =
            pod.and_then(|pod| tolerated_for(pod, snapshot.evicting_taints(), snapshot.timeouts.eviction_after));
        let tolerates_all = |pod: &Pod| {
            snapshot.evicting_taints().all(|taint| spec(pod).tolerations.iter().any(|it| tolerates(it, taint)))
        };
        if let Some((timer, cancellation)) = self.0.get(name)
            && limit.is_some_and(|limit| !limit.is_zero() || pod.is_some_and(tolerates_all))
            && pod.is_some_and(|pod| pod.meta().uid == cancellation.regarding.uid)
        {
            return Some(*timer);
        }
        events.extend(self.0.remove(name).and_then(|entry| cancel(entry, snapshot)));
        let (pod, timer) = (pod?, Timer { started_at: snapshot.instant, duration: limit? });
        if !timer.duration.is_zero() {
            let message = format!("Cancelling deletion of Pod {}", objects::meta::key(pod.meta()));
            self.0.insert(name.clone(), (timer, EventRecord::new(pod, NORMAL, EVENT_REASON, message)));
        }
        Some(timer)
    }

    pub fn cancel_all(&mut self, snapshot: &Snapshot, events: &mut Vec<EventRecord>) {
        events.extend(std::mem::take(&mut self.0).into_values().filter_map(|entry| cancel(entry, snapshot)));
    }
}

fn cancel((timer, event): (Timer, EventRecord), snapshot: &Snapshot) -> Option<EventRecord> {
    (snapshot.node.is_some() && timer.deadline(snapshot) > snapshot.now).then_some(event)
}
