//! [`RequestState`]: what belongs to one running request. The middleware makes it, and the verbs pass it on.

use std::{ops::Deref, sync::Arc, time::Duration};

use objects::fencing;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::{
    RequestContext,
    author::Author,
    memory::RequestMemory,
    notes::Notes,
    status_error::{Result, StatusError},
    write::Staged,
};

/// The longest time for a request. Clients may want an earlier answer.
const TIMEOUT_MAX: Duration = Duration::from_secs(60);

/// What a request holds of its priority level. Dropping it lets another one run.
pub type Seat = Box<dyn Send + Sync>;

/// An extension of the requests that scheduler and controllers send to the API server in their process.
#[derive(Clone, Copy, Debug)]
pub struct InProcess;

/// One running request. It dereferences to its user.
pub struct RequestState {
    identity: Arc<RequestContext>,
    pub notes: Notes,
    pub memory: RequestMemory,
    pub staged: Staged,
    /// The term of the leader that sent it.
    pub fencing_token: Option<fencing::Token>,
    /// See [`InProcess`].
    pub is_in_process: bool,
    /// Of a write.
    pub author: Author,
    /// Webhooks one after the other could take much longer than any client waits. A write that has been handed to the store
    /// is never given up.
    deadline: Option<Instant>,
    seat: Mutex<Option<Seat>>,
}

impl RequestState {
    pub fn new(user: Arc<RequestContext>, deadline: Option<Instant>) -> Self {
        Self {
            identity: user,
            notes: Notes::default(),
            memory: RequestMemory::default(),
            staged: Staged::default(),
            fencing_token: None,
            is_in_process: false,
            author: Author::default(),
            deadline,
            seat: Mutex::default(),
        }
    }

    /// A request without a deadline.
    pub fn of(user: &RequestContext) -> Self {
        Self::new(Arc::new(user.clone()), None)
    }

    /// A request of the API server itself.
    pub fn apiserver() -> Self {
        Self::new(Arc::new(RequestContext::apiserver()), None)
    }

    /// The state that the middleware has added. A request that has not passed it gets one for its `Arc<RequestContext>`, or
    /// for the anonymous user.
    pub fn of_extensions(extensions: &http::Extensions) -> Arc<Self> {
        extensions.get::<Arc<Self>>().cloned().unwrap_or_else(|| {
            let user = extensions.get::<Arc<RequestContext>>().cloned();
            Arc::new(Self::new(user.unwrap_or_else(|| Arc::new(RequestContext::anonymous())), None))
        })
    }

    pub fn hold_seat(&self, seat: Seat) {
        *self.seat.lock() = Some(seat);
    }

    /// For a request that waits for another server. Its objects stay in memory, so it keeps its reservations.
    pub fn release_seat(&self) {
        let seat = self.seat.lock().take();
        drop(seat);
    }

    /// For a list or watch that goes on after its answer has begun: it keeps the seat until it has sent the objects that exist.
    /// The memory that it has reserved to read them goes with the seat.
    pub fn take_seat(&self) -> Option<Seat> {
        let seat = self.seat.lock().take();
        match self.memory.take_work() {
            Some(work) => Some(Box::new((seat, work))),
            None => seat,
        }
    }

    /// The smaller one of `timeout` and what is left for the request.
    ///
    /// # Errors
    /// 504 if nothing is left.
    pub fn limit_timeout(&self, timeout: Duration) -> Result<Duration> {
        let Some(deadline) = self.deadline else { return Ok(timeout) };
        let left = deadline.saturating_duration_since(Instant::now());
        if left.is_zero() {
            let message = "Timeout: request did not complete within requested timeout - context deadline exceeded";
            return Err(StatusError::timeout(message));
        }
        Ok(timeout.min(left))
    }
}

impl Deref for RequestState {
    type Target = RequestContext;

    fn deref(&self) -> &RequestContext {
        &self.identity
    }
}

/// How long a request may take whose parameter `timeout` has this value: "10s". Follows `withRequestDeadline`.
///
/// # Errors
/// 400 if it is no duration.
pub fn timeout(wanted: Option<&str>) -> Result<Duration> {
    let Some(wanted) = wanted else { return Ok(TIMEOUT_MAX) };
    let nanos = proto::duration::parse(wanted).map_err(|_| {
        let why = format!("invalid timeout specified in the request URL - time: invalid duration {wanted:?}");
        StatusError::bad_request(why)
    })?;
    let nanos = u64::try_from(nanos).ok().filter(|nanos| *nanos > 0);
    Ok(nanos.map_or(TIMEOUT_MAX, Duration::from_nanos).min(TIMEOUT_MAX))
}

/// The fencing token of a request with these headers.
///
/// # Errors
/// 400 if it is invalid.
pub fn fencing_token(headers: &http::HeaderMap) -> Result<Option<fencing::Token>> {
    let token = headers.get(fencing::HEADER).map(|value| String::from_utf8_lossy(value.as_bytes()).parse());
    token.transpose().map_err(|error: fencing::InvalidToken| StatusError::bad_request(error.to_string()))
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
