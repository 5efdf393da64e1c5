//! Attributes a watch's error to one of its sets, so that the client can continue with the others (design 0092).

use std::time::Duration;

use apiserver_request::status_error::{Result, StatusError, qualified};
use proto::{codec::ResourceInfo, k8s::meta::v1::StatusCause};

/// Clients read this cause with `api_client::unreadable`.
const CAUSE: &str = "UnreadableWatchSet";
/// How long a conversion may hold up the other sets of a watch.
const CONVERSION_MAX: Duration = Duration::from_secs(10);

/// Names the set that caused an error. Outages and compaction concern all sets, so those errors stay as they are.
pub fn of_set(index: usize, error: StatusError) -> StatusError {
    if matches!(error.code(), 400 | 403 | 404 | 405 | 500) { with_cause(index, error) } else { error }
}

pub(super) fn with_cause(index: usize, error: StatusError) -> StatusError {
    error.with_grpc_cause(StatusCause { reason: CAUSE.to_owned(), message: index.to_string(), field: String::new() })
}

/// Limits the duration of a conversion that other sets wait for.
pub(super) async fn bounded<T>(resource: &ResourceInfo, conversion: impl Future<Output = Result<T>>) -> Result<T> {
    tokio::time::timeout(CONVERSION_MAX, conversion).await.unwrap_or_else(|_| {
        let (resource, seconds) = (qualified(resource), CONVERSION_MAX.as_secs());
        Err(StatusError::internal(format!("the conversion webhook for {resource} did not respond within {seconds} s")))
    })
}
