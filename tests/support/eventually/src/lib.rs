//! Polls a condition in a test until it holds. [`blocking`] has the same functions for synchronous tests.
//!
//! A check returns `bool`, `Option<T>` or `Result<T, E>`. Prefer `Result`: a timeout reports the last `Err`.
//!
//! ```text
//! eventually("the file exists", async || path.exists()).await;
//! let pod = eventually("the pod is ready", async || satisfies(get_pod().await, is_ready)).await;
//! ```
//!
//! The asynchronous functions use Tokio's clock, so they take no real time while it is paused.

pub mod blocking;
#[cfg(test)]
mod tests;

use std::{fmt::Debug, panic::Location, time::Duration};

use tokio::time::{self, Instant};

/// The default timeout, long enough for a busy machine.
pub const TIMEOUT: Duration = Duration::from_secs(60);

/// The result of one check.
pub trait Observation {
    type Value;

    /// The awaited value, or a description of the state that was observed instead.
    fn into_result(self) -> Result<Self::Value, String>;
}

impl Observation for bool {
    type Value = ();

    fn into_result(self) -> Result<(), String> {
        self.then_some(()).ok_or_else(|| "false".to_owned())
    }
}

impl<T> Observation for Option<T> {
    type Value = T;

    fn into_result(self) -> Result<T, String> {
        self.ok_or_else(|| "None".to_owned())
    }
}

impl<T, E: Debug> Observation for Result<T, E> {
    type Value = T;

    fn into_result(self) -> Result<T, String> {
        self.map_err(|state| format!("{state:?}"))
    }
}

/// Returns `state` as `Ok` if it meets `condition`, and otherwise as `Err`, so that a timeout reports it.
pub fn satisfies<T>(state: T, condition: impl FnOnce(&T) -> bool) -> Result<T, T> {
    if condition(&state) { Ok(state) } else { Err(state) }
}

/// The condition did not hold in time.
#[derive(Debug, thiserror::Error)]
#[error("timed out after {timeout:?}; last observed: {last_observed}")]
pub struct TimedOut {
    timeout: Duration,
    last_observed: String,
}

/// Repeats `check` until it succeeds, and returns its value.
///
/// # Panics
/// After [`TIMEOUT`], with `what`, the caller's location and the last observed state.
#[track_caller]
pub fn eventually<O: Observation>(what: &str, check: impl AsyncFnMut() -> O) -> impl Future<Output = O::Value> {
    eventually_within(TIMEOUT, what, check)
}

/// [`eventually`] with a custom timeout.
#[track_caller]
pub fn eventually_within<O: Observation>(
    timeout: Duration,
    what: &str,
    check: impl AsyncFnMut() -> O,
) -> impl Future<Output = O::Value> {
    let caller = Location::caller();
    async move { poll(timeout, check).await.unwrap_or_else(|error| panic!("{caller}: waiting until {what}: {error}")) }
}

/// [`eventually_within`] for callers that handle the timeout, for example to print logs.
///
/// # Errors
/// Fails after `timeout`, and cancels a check that is still running.
pub async fn poll<O: Observation>(timeout: Duration, mut check: impl AsyncFnMut() -> O) -> Result<O::Value, TimedOut> {
    let start = Instant::now();
    let mut last_observed = "nothing, because the first check did not return".to_owned();
    let polling = async {
        loop {
            let check_start = Instant::now();
            match check().await.into_result() {
                Ok(value) => return value,
                Err(state) => last_observed = state,
            }
            time::sleep(interval(start.elapsed(), check_start.elapsed())).await;
        }
    };
    let result = time::timeout(timeout, polling).await;
    result.map_err(|_| TimedOut { timeout, last_observed })
}

/// Grows with the time spent waiting, so that short waits end promptly and long ones use little CPU. Expensive checks, such as
/// those that start a process, are repeated less often.
fn interval(elapsed: Duration, check: Duration) -> Duration {
    let limit = (4 * check).clamp(Duration::from_millis(100), Duration::from_secs(1));
    (elapsed / 10).clamp(Duration::from_millis(5), limit)
}
