//! Delays that batch the writes caused by a large rollout (docs/design/tuning.md).

use std::time::Duration;

/// Delays stop growing at this number of pods.
const PODS_MAX: u32 = 1000;

/// Cooldown for the endpoints of a Service. Each write lists up to 1,000 pods, and every node receives the slices.
pub fn for_endpoints(pods: usize) -> Duration {
    Duration::from_millis(1) * u32::try_from(pods).unwrap_or(PODS_MAX).min(PODS_MAX)
}

/// Cooldown for an object whose status counts pods.
pub fn for_status(pods: impl TryInto<usize>) -> Duration {
    for_endpoints(pods.try_into().unwrap_or(0)) / 10
}
