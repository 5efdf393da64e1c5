//! The kinds of work for a pod in which a panic fails that pod only. [`api_client::panics`] catches, logs and counts it.

use std::time::Duration;

use api_client::Backoff;

/// Accepting a new or resized pod.
pub const ADMISSION: &str = "pod-admission";
/// Planning, and making the status.
pub const WORKER: &str = "pod-worker";
/// Starting and stopping containers, and writing files, limits and the status.
pub const ACTION: &str = "pod-action";
pub const PROBE: &str = "pod-probe";
pub const EVICTION: &str = "pod-eviction";

/// The pause before work that has panicked `count` times in a row is tried again.
pub fn delay(count: u32) -> Duration {
    const FIRST: Duration = Duration::from_secs(1);
    const MAX: Duration = Duration::from_secs(60);
    count.checked_sub(1).map_or(Duration::ZERO, |earlier| Backoff::delay(FIRST, MAX, earlier))
}

/// The panics of this process so far, by kind of work.
pub fn counts() -> [(&'static str, u64); 5] {
    let counts = api_client::panics::counts();
    [ACTION, ADMISSION, EVICTION, PROBE, WORKER].map(|work| (work, counts.get(work).copied().unwrap_or(0)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pause_after_panics_doubles_up_to_a_minute() {
        assert_eq!([0, 1, 2, 3, 7, u32::MAX].map(|count| delay(count).as_secs()), [0, 1, 2, 4, 60, 60]);
    }
}
