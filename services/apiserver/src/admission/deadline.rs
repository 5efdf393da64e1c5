//! Until when a request must be answered. Webhooks one after the other could take much longer than any client waits.
//!
//! The middleware sets it. A write that has been handed to the store is never given up.

use std::time::Duration;

use apiserver_request::status_error::{Result, StatusError};
use tokio::time::Instant;

tokio::task_local! {
    static DEADLINE: Instant;
}

/// The longest time for a request. Clients may want an earlier answer.
const TIMEOUT_MAX: Duration = Duration::from_secs(60);

/// Runs a request with its deadline.
pub(crate) async fn scope<T>(deadline: Instant, request: impl Future<Output = T>) -> T {
    DEADLINE.scope(deadline, request).await
}

/// How long a request may take whose parameter `timeout` has this value: "10s". Follows `withRequestDeadline`.
///
/// # Errors
/// 400 if it is no duration.
pub(crate) fn timeout(wanted: Option<&str>) -> Result<Duration> {
    let Some(wanted) = wanted else { return Ok(TIMEOUT_MAX) };
    let nanos = expressions::parse_duration(wanted).ok_or_else(|| {
        let why = format!("invalid timeout specified in the request URL - time: invalid duration {wanted:?}");
        StatusError::bad_request(why)
    })?;
    let nanos = u64::try_from(nanos).ok().filter(|nanos| *nanos > 0);
    Ok(nanos.map_or(TIMEOUT_MAX, Duration::from_nanos).min(TIMEOUT_MAX))
}

/// The smaller one of `timeout` and what is left for the request. Requests of the server itself, and connections, have no
/// deadline.
///
/// # Errors
/// 504 if nothing is left.
pub(super) fn limit(timeout: Duration) -> Result<Duration> {
    let Ok(left) = DEADLINE.try_with(|deadline| deadline.saturating_duration_since(Instant::now())) else {
        return Ok(timeout);
    };
    if left.is_zero() {
        let message = "Timeout: request did not complete within requested timeout - context deadline exceeded";
        return Err(StatusError::timeout(message));
    }
    Ok(timeout.min(left))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_can_only_shorten_the_time_for_a_request() {
        let seconds = |wanted| timeout(wanted).unwrap().as_secs_f32();
        assert_eq!([None, Some("1.5s"), Some("2m")].map(seconds), [60.0, 1.5, 60.0]);
        assert_eq!([Some("0s"), Some("-1s")].map(seconds), [60.0; 2]);
    }
}
