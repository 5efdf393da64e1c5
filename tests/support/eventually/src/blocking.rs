//! Polling for synchronous tests. A running check is never interrupted.

use std::{
    thread,
    time::{Duration, Instant},
};

use crate::{Observation, TIMEOUT, TimedOut, interval};

/// Repeats `check` until it succeeds, and returns its value.
///
/// # Panics
/// After [`TIMEOUT`], with `what` and the last observed state.
#[track_caller]
pub fn eventually<O: Observation>(what: &str, check: impl FnMut() -> O) -> O::Value {
    eventually_within(TIMEOUT, what, check)
}

/// [`eventually`] with a custom timeout.
#[track_caller]
pub fn eventually_within<O: Observation>(timeout: Duration, what: &str, check: impl FnMut() -> O) -> O::Value {
    match poll(timeout, check) {
        Ok(value) => value,
        Err(error) => panic!("waiting until {what}: {error}"),
    }
}

/// [`eventually_within`] for callers that handle the timeout, for example to print logs.
///
/// # Errors
/// Fails if a check is still unsuccessful after `timeout`.
pub fn poll<O: Observation>(timeout: Duration, mut check: impl FnMut() -> O) -> Result<O::Value, TimedOut> {
    let start = Instant::now();
    loop {
        let check_start = Instant::now();
        match check().into_result() {
            Ok(value) => return Ok(value),
            Err(last_observed) if start.elapsed() >= timeout => return Err(TimedOut { timeout, last_observed }),
            Err(_) => thread::sleep(interval(start.elapsed(), check_start.elapsed())),
        }
    }
}
