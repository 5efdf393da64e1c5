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
        let wrong = |_| {
            Error::from_status(failure(
                400,
                "BadRequest",
                format!("{user:?} is not a valid value for the {USER} header"),
            ))
        };
        Ok(Self { user: HeaderValue::from_str(user).map_err(wrong)?, has_warned: AtomicBool::new(false) })
    }

    /// The details of a refused impersonation name the user or service account, as in Kubernetes' `WithImpersonation`.
    fn is_refused(&self, error: &Error) -> bool {
        let Error::Forbidden(status) = error else { return false };
        let Some(details) = &status.details else { return is_refusal_of_older_server(&status.message) };
        let user = String::from_utf8_lossy(self.user.as_bytes());
        let account = user.strip_prefix("system:serviceaccount:").and_then(|account| account.split_once(':'));
        let (kind, name) = account.map_or(("users", &*user), |(_, name)| ("serviceaccounts", name));
        details.group.is_empty() && details.kind == kind && details.name == name && details.causes.is_empty()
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
            Err(error) if is_acting && acting.is_some_and(|acting| acting.is_refused(&error)) => error,
            answer => return answer,
        };
        if acting.is_some_and(|acting| !acting.has_warned.swap(true, Ordering::Relaxed)) {
            warn!(%error, "impersonation denied; sending requests with the client's own identity");
        }
    }
}

/// API servers of earlier releases, which a client meets during an upgrade, send no details. Their text cannot change.
fn is_refusal_of_older_server(message: &str) -> bool {
    let is_of = |resource: &&str| {
        message.starts_with(&format!("{resource} \""))
            && message.contains(&format!("cannot impersonate resource \"{resource}\""))
    };
    ["users", "serviceaccounts"].iter().any(is_of)
}

#[cfg(test)]
mod tests {
    use parking_lot::Mutex;
    use proto::k8s::meta::v1::{Status, StatusDetails};

    use super::*;

    /// Whether each request named a user, if the server answers all with this refusal.
    async fn requests(acting: Option<&ActingAs>, refusal: &str) -> Vec<bool> {
        requests_with(acting, failure(403, "Forbidden", refusal)).await
    }

    async fn requests_with(acting: Option<&ActingAs>, refusal: Status) -> Vec<bool> {
        let sent = Mutex::new(Vec::new());
        let refuse = |headers: HeaderMap| {
            sent.lock().push(headers.contains_key(USER));
            std::future::ready(Err::<(), _>(Error::from_status(refusal.clone())))
        };
        send(acting, refuse).await.unwrap_err();
        sent.into_inner()
    }

    #[tokio::test]
    async fn a_refused_impersonation_is_known_by_its_details() {
        let acting = ActingAs::new("system:serviceaccount:kube-system:job").unwrap();
        for (kind, name, count) in [("serviceaccounts", "job", 2), ("serviceaccounts", "web", 1), ("pods", "job", 1)] {
            let mut refusal = failure(403, "Forbidden", "no");
            refusal.details = Some(StatusDetails { kind: kind.into(), name: name.into(), ..Default::default() });
            assert_eq!(requests_with(Some(&acting), refusal).await.len(), count, "{kind} {name}");
        }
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
