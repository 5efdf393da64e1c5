//! The time of an Event, which has several fields for it.

use proto::k8s::core::v1::Event;

/// When an event was seen last, in seconds since 1970.
pub fn last_seen(event: &Event) -> i64 {
    let series = event.series.as_ref().and_then(|series| series.last_observed_time).map(|time| time.seconds);
    let times = [series, event.last_timestamp.map(|time| time.seconds), event.event_time.map(|time| time.seconds)];
    times.into_iter().flatten().find(|seconds| *seconds != 0).unwrap_or(0)
}
