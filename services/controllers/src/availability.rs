//! When pods count as available: ready for as long as their owner asks.

use jiff::{SignedDuration, Timestamp};
use objects::pod::{is_ready, status};
use process_runtime::clock::later;
use proto::k8s::core::v1::Pod;

use crate::time::instant;

/// From when on the pod is available; `None` while it is not ready.
pub fn available_at(pod: &Pod, min_ready_seconds: i32) -> Option<Timestamp> {
    if !is_ready(pod) {
        return None;
    }
    if min_ready_seconds == 0 {
        return Some(Timestamp::MIN);
    }
    let ready = objects::condition::find(&status(pod).conditions, "Ready")?;
    let since = instant(ready.last_transition_time.as_ref()?);
    Some(later(since, SignedDuration::from_secs(min_ready_seconds.into())))
}

pub fn is_available(pod: &Pod, min_ready_seconds: i32, now: Timestamp) -> bool {
    available_at(pod, min_ready_seconds).is_some_and(|time| time <= now)
}

/// When the next of the ready pods becomes available.
pub fn next_available<'a>(
    pods: impl IntoIterator<Item = &'a Pod>,
    min_ready_seconds: i32,
    now: Timestamp,
) -> Option<Timestamp> {
    pods.into_iter().filter_map(|pod| available_at(pod, min_ready_seconds)).filter(|time| *time > now).min()
}
