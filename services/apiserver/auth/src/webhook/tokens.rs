//! Asks a webhook whose token this is, by TokenReviews: for tokens that this server does not know.

use std::{fmt, sync::Arc, time::Duration};

use apiserver_outbound::webhook::{CallError, WebhookServer, client::WebhookClient};
use apiserver_request::{
    RequestContext,
    status_error::{Result, StatusError, unauthorized},
    user::AUTHENTICATED,
};
use apiserver_storage::expiring_cache::ExpiringCache;
use bytes::Bytes;
use serde::Deserialize;
use serde_json::json;
use tracing::warn;

use super::{FIRST_PAUSE, Group, UserInfo, answer_of, or_empty, review_of};
use crate::tokens::verified::{TokenHash, VerifiedToken};

const CACHE_SIZE_MAX: usize = 32_768;
const GROUP: Group = Group { name: "authentication.k8s.io", kind: "TokenReview" };

/// The webhook, and how it is asked. The fields are those of kube-apiserver's flags.
#[derive(Clone, Debug)]
pub struct TokenWebhookOptions {
    pub server: WebhookServer,
    /// Of the TokenReviews: "v1" or "v1beta1".
    pub version: String,
    /// How long an answer is valid.
    pub cache_ttl: Duration,
}

pub struct TokenWebhook {
    client: WebhookClient,
    options: TokenWebhookOptions,
    /// By the hashes of tokens; `Err` says why a token is none.
    answers: ExpiringCache<TokenHash, Result<Arc<VerifiedToken>, String>>,
}

impl fmt::Debug for TokenWebhook {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.options.fmt(f)
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ReviewStatus {
    authenticated: bool,
    user: UserInfo,
    #[serde(deserialize_with = "or_empty")]
    audiences: Vec<String>,
    error: String,
}

impl TokenWebhook {
    /// # Errors
    /// The address or the certificates are invalid.
    pub fn new(options: TokenWebhookOptions) -> anyhow::Result<Self> {
        let client = WebhookClient::new(&options.server)?;
        Ok(Self { client, options, answers: ExpiringCache::new(CACHE_SIZE_MAX) })
    }

    /// Whose token this is. `audiences` are those of this API.
    ///
    /// # Errors
    /// 401 if it is nobody's, or the webhook does not answer.
    pub async fn verify(&self, token: &str, hash: &TokenHash, audiences: &[String]) -> Result<VerifiedToken> {
        let answer = self.answers.get(*hash, self.ask(token, audiences)).await?;
        answer.map(|verified| VerifiedToken::clone(&verified)).map_err(|why| unauthorized(&why))
    }

    async fn ask(&self, token: &str, audiences: &[String]) -> Result<(Result<Arc<VerifiedToken>, String>, Duration)> {
        let review = review_of(GROUP, &self.options.version, json!({ "token": token, "audiences": audiences }));
        let answer = self.client.post_with_retries(&Bytes::from(review), FIRST_PAUSE, CallError::may_pass).await;
        let status = answer.map_err(|error| error.message).and_then(|answer| answer_of::<ReviewStatus>(&answer));
        match status {
            Ok(status) => Ok((verified(status), self.options.cache_ttl)),
            Err(why) => {
                warn!(why, "cannot call the token webhook");
                Err(StatusError::new(
                    401,
                    "Unauthorized",
                    "Unauthorized: the token webhook is not responding; try again later",
                ))
            }
        }
    }
}

/// # Errors
/// Why the token is none.
fn verified(status: ReviewStatus) -> Result<Arc<VerifiedToken>, String> {
    let ReviewStatus { authenticated, user, audiences, error } = status;
    if !authenticated {
        let unknown = || "no trusted issuer recognizes the token: request a new one".to_owned();
        return Err(if error.is_empty() { unknown() } else { error });
    }
    if user.username.is_empty() {
        return Err("the token webhook did not return a user".to_owned());
    }
    let mut context: RequestContext = user.into();
    if !context.groups.iter().any(|group| group == AUTHENTICATED) {
        context.groups.push(AUTHENTICATED.to_owned());
    }
    Ok(Arc::new(VerifiedToken {
        user: Arc::new(context),
        audiences: (!audiences.is_empty()).then_some(audiences),
        expires: None,
        depends_on: Vec::new(),
    }))
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    #[test]
    fn a_review_without_a_user_is_no_login() {
        let status = |status: Value| verified(serde_json::from_value(status).unwrap());
        let user = json!({ "username": "jane", "groups": null, "extra": { "scope": ["read"] } });
        let known = status(json!({ "authenticated": true, "user": user })).unwrap();
        assert_eq!((known.user.user.as_str(), &*known.user.groups), ("jane", &[AUTHENTICATED.to_owned()][..]));
        assert_eq!((&*known.user.extra["scope"], &known.audiences), (&["read".to_owned()][..], &None));
        assert_eq!(status(json!({ "authenticated": true })).unwrap_err(), "the token webhook did not return a user");
        assert_eq!(status(json!({ "error": "expired" })).unwrap_err(), "expired");
    }
}
