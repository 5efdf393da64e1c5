//! Several identities on one connection: a client names the user to impersonate in each request.

use std::sync::atomic::{AtomicBool, Ordering};

use http::{HeaderMap, HeaderValue};
use tracing::warn;

use crate::{Error, error::failure};

const USER: &str = "impersonate-user";

/// The user that a client acts as; see [`crate::Client::acting_as`].
pub(crate) struct ActingAs {
    user: HeaderValue,
    has_warned: AtomicBool,
}

impl ActingAs {
    pub fn new(user: &str) -> Result<Self, Error> {
        let wrong = |_| Error::from_status(failure(400, "BadRequest", format!("{user:?} cannot be sent as {USER}")));
        Ok(Self { user: HeaderValue::from_str(user).map_err(wrong)?, has_warned: AtomicBool::new(false) })
    }
}

/// Sends a request with the headers for that user; and once more without, if the server refuses the impersonation. Such a
/// refusal comes before the request has any effect.
pub(crate) async fn send<T, Sent>(acting: Option<&ActingAs>, send: impl Fn(HeaderMap) -> Sent) -> Result<T, Error>
where
    Sent: Future<Output = Result<T, Error>>,
{
    let mut headers = HeaderMap::new();
    if let Some(acting) = acting {
        headers.insert(USER, acting.user.clone());
    }
    loop {
        let is_acting = !headers.is_empty();
        let error = match send(std::mem::take(&mut headers)).await {
            Err(error) if is_acting && is_refused_impersonation(&error) => error,
            answer => return answer,
        };
        if acting.is_some_and(|acting| !acting.has_warned.swap(true, Ordering::Relaxed)) {
            warn!(%error, "impersonation refused; sending requests with the client's own identity");
        }
    }
}

/// `users "jane" is forbidden: User "joe" cannot impersonate resource "users" in ...`
fn is_refused_impersonation(error: &Error) -> bool {
    let message = &error.status().message;
    let is_of = |resource: &&str| {
        message.starts_with(&format!("{resource} \""))
            && message.contains(&format!("cannot impersonate resource \"{resource}\""))
    };
    error.is_forbidden() && ["users", "serviceaccounts"].iter().any(is_of)
}

#[cfg(test)]
mod tests {
    use parking_lot::Mutex;

    use super::*;

    /// Whether each request named a user, if the server answers all with this refusal.
    async fn requests(acting: Option<&ActingAs>, refusal: &str) -> Vec<bool> {
        let sent = Mutex::new(Vec::new());
        let refuse = |headers: HeaderMap| {
            sent.lock().push(headers.contains_key(USER));
            std::future::ready(Err::<(), _>(Error::from_status(failure(403, "Forbidden", refusal))))
        };
        send(acting, refuse).await.unwrap_err();
        sent.into_inner()
    }

    #[tokio::test]
    async fn only_a_refused_impersonation_is_repeated_with_the_own_identity() {
        let jane = ActingAs::new("jane").unwrap();
        let refused = r#"users "jane" is forbidden: User "joe" cannot impersonate resource "users" in API group """#;
        assert_eq!(requests(Some(&jane), refused).await, [true, false]);
        assert_eq!(requests(None, refused).await, [false]);
        assert_eq!(
            requests(Some(&jane), r#"pods is forbidden: User "jane" cannot create resource "pods""#).await,
            [true]
        );
        assert_eq!(requests(Some(&jane), &format!("admission webhook denied the request: {refused}")).await, [true]);
    }
}
