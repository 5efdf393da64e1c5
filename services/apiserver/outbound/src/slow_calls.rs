//! Keeps a slow webhook or aggregated API server from occupying the seats of unrelated requests (docs/design/0095).

use std::{pin::pin, time::Duration};

use apiserver_request::{
    state::RequestState,
    status_error::{Result, StatusError},
};
use parking_lot::Mutex;

/// After this time, a call is slow, and its request gives up its seat.
const SLOW: Duration = Duration::from_secs(1);
const PER_TENANT_MAX: usize = 128;
const PER_SERVER_MAX: usize = 512;
const TOTAL_MAX: usize = 2048;
/// The threshold and the limit per server for calls whose requests keep their seats.
const SEATED_SLOW: Duration = Duration::from_secs(3);
const SEATED_MAX: usize = 16;
const RETRY_AFTER_SECONDS: i32 = 2;

/// The calls that have been waiting for too long.
#[derive(Default)]
pub struct SlowCalls(Mutex<Vec<Call>>);

#[derive(Clone, PartialEq)]
struct Call {
    server: String,
    /// `None` if the request keeps its seat.
    tenant: Option<String>,
}

/// Removes a slow call when it ends or is canceled.
struct Entry<'a>(&'a SlowCalls, Call);

impl SlowCalls {
    /// Waits for `response`, without a timeout. `server` is a name for messages, such as `APIService v1.a.org`.
    /// If the response is slow, `request` gives up its seat. Without a `request`, far fewer calls may be slow.
    ///
    /// # Errors
    /// Returns 429 if too many calls are slow. A failure policy must not ignore this error, because any client can cause it.
    pub async fn limit<T>(
        &self,
        server: String,
        request: Option<&RequestState>,
        response: impl Future<Output = T>,
    ) -> Result<T> {
        let call = Call { server, tenant: request.map(|request| tenant(&request.user).to_owned()) };
        if !call.fits(&self.0.lock()) {
            return Err(call.rejection());
        }
        let mut response = pin!(response);
        let threshold = if request.is_some() { SLOW } else { SEATED_SLOW };
        if let Ok(response) = tokio::time::timeout(threshold, &mut response).await {
            return Ok(response);
        }
        let _entry = self.enter(call)?;
        if let Some(request) = request {
            request.release_seat();
        }
        Ok(response.await)
    }

    /// The total is checked only here, so it never affects a server that responds quickly.
    fn enter(&self, call: Call) -> Result<Entry<'_>> {
        let mut slow = self.0.lock();
        if slow.len() >= TOTAL_MAX || !call.fits(&slow) {
            return Err(call.rejection());
        }
        slow.push(call.clone());
        Ok(Entry(self, call))
    }
}

impl Call {
    fn fits(&self, slow: &[Self]) -> bool {
        let own_max = if self.tenant.is_some() { PER_TENANT_MAX } else { SEATED_MAX };
        slow.iter().filter(|other| *other == self).count() < own_max
            && slow.iter().filter(|other| other.server == self.server).count() < PER_SERVER_MAX
    }

    fn rejection(&self) -> StatusError {
        let message =
            format!("too many requests are waiting for {}: check that it responds, and try again", self.server);
        StatusError::too_many_requests(message, RETRY_AFTER_SECONDS)
    }
}

impl Drop for Entry<'_> {
    fn drop(&mut self) {
        let mut slow = self.0.0.lock();
        if let Some(index) = slow.iter().position(|call| *call == self.1) {
            slow.swap_remove(index);
        }
    }
}

/// The service accounts of a namespace are one tenant, since its users can create more. Controllers count separately.
fn tenant(user: &str) -> &str {
    let is_shared = |prefix: &&str| prefix.strip_prefix("system:serviceaccount:").is_some_and(|it| it != "kube-system");
    user.rsplit_once(':').map(|(prefix, _)| prefix).filter(is_shared).unwrap_or(user)
}

#[cfg(test)]
mod tests {
    use std::{
        future::{pending, ready},
        sync::Arc,
    };

    use apiserver_request::{
        RequestContext,
        memory::{Budget, Owner, Pool, RequestMemory},
        user::Tenant,
    };
    use tokio::task::JoinSet;

    use super::*;

    fn request(user: &str) -> RequestState {
        RequestState::of(&RequestContext { user: user.to_owned(), ..RequestContext::default() })
    }

    #[derive(Default)]
    struct Hanging {
        calls: Arc<SlowCalls>,
        seats: Arc<()>,
        tasks: JoinSet<Result<()>>,
    }

    impl Hanging {
        /// Starts 200 calls that never end, and returns how many are kept.
        async fn flood(&mut self, server: &str, user: Option<&str>) -> usize {
            let before = self.tasks.len();
            for _ in 0..200 {
                let (calls, server, request) = (self.calls.clone(), server.to_owned(), user.map(request));
                if let Some(request) = &request {
                    request.hold_seat(Box::new(self.seats.clone()));
                }
                self.tasks.spawn(async move { calls.limit(server, request.as_ref(), pending()).await });
            }
            tokio::time::sleep(2 * SEATED_SLOW).await;
            while let Some(ended) = self.tasks.try_join_next() {
                assert_eq!(ended.unwrap().unwrap_err().code(), 429);
            }
            self.tasks.len() - before
        }

        async fn accepts(&self, server: &str, user: &str) -> bool {
            self.calls.limit(server.to_owned(), Some(&request(user)), ready(())).await.is_ok()
        }
    }

    #[tokio::test(start_paused = true)]
    async fn slow_calls_free_their_seats_and_limit_only_their_tenant() {
        let mut hanging = Hanging::default();
        assert_eq!(hanging.flood("a", Some("system:serviceaccount:shop:one")).await, PER_TENANT_MAX);
        assert_eq!(Arc::strong_count(&hanging.seats), 1);
        assert!(!hanging.accepts("a", "system:serviceaccount:shop:two").await);
        assert!(hanging.accepts("a", "system:serviceaccount:blog:one").await);
        assert!(hanging.accepts("b", "system:serviceaccount:shop:one").await);
        assert_eq!(hanging.flood("a", None).await, SEATED_MAX);
        hanging.tasks.shutdown().await;
        assert!(hanging.calls.0.lock().is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn slow_call_keeps_its_memory_reserved() {
        let (budget, mut request) = (Budget::new(512 << 20), request("ann"));
        let account = budget.account(Owner::Tenant(Tenant::User("ann".to_owned())));
        request.memory = RequestMemory::new(account, 0).unwrap();
        request.memory.reserve_now(1 << 20).unwrap();
        SlowCalls::default().limit("a".to_owned(), Some(&request), tokio::time::sleep(2 * SLOW)).await.unwrap();
        assert_eq!(budget.used(Pool::Work), 1 << 20);
    }

    #[tokio::test(start_paused = true)]
    async fn total_limit_does_not_affect_a_fast_server() {
        let mut hanging = Hanging::default();
        for (index, server) in ["a", "b", "c", "d", "e"].into_iter().enumerate() {
            for user in ["1", "2", "3", "4", "5"] {
                hanging.flood(server, Some(user)).await;
            }
            assert_eq!(hanging.tasks.len(), TOTAL_MAX.min((index + 1) * PER_SERVER_MAX));
        }
        assert!(hanging.accepts("fast", "1").await);
    }
}
