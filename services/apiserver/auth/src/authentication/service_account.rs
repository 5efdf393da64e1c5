//! Verifies tokens of service accounts: signature and claims, and whether the objects still exist with which they end.

use std::sync::Arc;

use apiserver_request::status_error::{Result, unauthorized};
use async_trait::async_trait;
use jsonwebtoken::{Algorithm, DecodingKey};
use proto::{
    Kind, Resource,
    k8s::{
        core::v1::{Node, Pod, Secret, ServiceAccount},
        meta::v1::ObjectMeta,
    },
};
use serde::de::DeserializeOwned;
use tracing::debug;

use super::{Authentication, secret};
use crate::tokens::{
    claims::{Binding, Claims, LEEWAY_SECONDS, LEGACY_ISSUER, LegacyClaims, Reference, account_context, account_user},
    jose::{self, UnverifiedClaims},
    same_text,
    signing_keys::SigningKey,
    verified::{ObjectKey, VerifiedToken},
};

/// On a Secret whose token is no longer accepted, with the date since when.
const INVALID_SINCE: &str = "kubernetes.io/legacy-token-invalid-since";
/// On a Secret, with the date when its token was last used.
const LAST_USED: &str = "kubernetes.io/legacy-token-last-used";

/// Labels Secrets: the one write that authentication needs.
#[async_trait]
pub trait SecretLabels: Sync {
    async fn set_label(&self, namespace: &str, name: &str, key: &str, value: &str) -> Result<()>;
}

impl Authentication {
    /// `None` if the token is not of this cluster's own issuers.
    ///
    /// # Errors
    /// 401 for an invalid token, 5xx if the store does not answer.
    pub(super) async fn verify_account_token(
        &self,
        token: &str,
        labels: &dyn SecretLabels,
    ) -> Result<Option<VerifiedToken>> {
        let Some(unverified) = UnverifiedClaims::of(token) else { return Ok(None) };
        let is_legacy = unverified.issuer == LEGACY_ISSUER;
        if !is_legacy && !self.options.issuers.contains(&unverified.issuer) {
            return Ok(None);
        }
        let key = match unverified.key_id.as_deref().filter(|id| !id.is_empty()) {
            Some(id) => self.keys.find(id, self.clock.now().as_second()).await?,
            // Old versions of Kubernetes named no key.
            None => self.keys.current().iter().find(|key| key.is_imported()).map(SigningKey::public_key),
        };
        let key = key.filter(|key| algorithm_of(key) == unverified.algorithm);
        let key = key.ok_or_else(|| unauthorized("the token was not signed by this cluster: request a new token"))?;
        let verified = if is_legacy {
            self.verify_legacy(read(token, &key)?, token, labels).await?
        } else {
            self.verify_bound(read(token, &key)?).await?
        };
        Ok(Some(verified))
    }

    /// A token from a TokenRequest.
    async fn verify_bound(&self, claims: Claims) -> Result<VerifiedToken> {
        let now = self.clock.now().as_second();
        claims.check_times(now)?;
        let Binding { namespace, serviceaccount, pod, secret, node, .. } = &claims.kubernetes;
        let account = self.objects.read::<ServiceAccount>(namespace, &serviceaccount.name).await?;
        check(account.as_ref(), serviceaccount, now)?;
        let mut depends_on = vec![ObjectKey::of::<ServiceAccount>(namespace, &serviceaccount.name)];
        if let Some(bound) = secret {
            depends_on.push(self.check_bound::<Secret>(namespace, bound, now).await?);
        }
        if let Some(bound) = pod {
            depends_on.push(self.check_bound::<Pod>(namespace, bound, now).await?);
        } else if let Some(bound) = node {
            depends_on.push(self.check_bound::<Node>("", bound, now).await?);
        }
        Ok(VerifiedToken {
            user: Arc::new(claims.context()),
            expires: Some(claims.exp.saturating_add(LEEWAY_SECONDS)),
            audiences: Some(claims.aud),
            depends_on,
        })
    }

    async fn check_bound<K: Resource>(&self, namespace: &str, bound: &Reference, now: i64) -> Result<ObjectKey> {
        check(self.objects.read::<K>(namespace, &bound.name).await?.as_ref(), bound, now)?;
        Ok(ObjectKey::of::<K>(namespace, &bound.name))
    }

    /// A token that a Secret holds: valid as long as it does.
    async fn verify_legacy(
        &self,
        claims: LegacyClaims,
        token: &str,
        labels: &dyn SecretLabels,
    ) -> Result<VerifiedToken> {
        let LegacyClaims { namespace, secret: name, account, account_uid, sub, .. } = &claims;
        let found = self.objects.read::<Secret>(namespace, name).await?;
        let kept = found.as_ref().and_then(|kept| kept.data.get(secret::TOKEN)).map(Vec::as_slice).unwrap_or_default();
        let kept = std::str::from_utf8(kept).unwrap_or_default();
        let meta = found.as_ref().map(Kind::meta).filter(|meta| meta.deletion_timestamp.is_none());
        let meta = meta.filter(|_| same_text(kept, token) && *sub == account_user(namespace, account));
        let why = "the token's Secret was deleted or now holds a different token: read the Secret again";
        let meta = meta.ok_or_else(|| unauthorized(why))?;
        if meta.labels.get(INVALID_SINCE).is_some_and(|since| !since.is_empty()) {
            let why = format!(
                "the token was invalidated after a long period of inactivity: remove the label {INVALID_SINCE} from Secret {name}"
            );
            return Err(unauthorized(&why));
        }
        let bound = Reference { name: account.clone(), uid: account_uid.clone() };
        check(
            self.objects.read::<ServiceAccount>(namespace, account).await?.as_ref(),
            &bound,
            self.clock.now().as_second(),
        )?;
        self.record_use(namespace, name, meta.labels.get(LAST_USED), labels).await;
        Ok(VerifiedToken {
            user: Arc::new(account_context(namespace, account, account_uid)),
            audiences: None,
            expires: None,
            depends_on: vec![
                ObjectKey::of::<ServiceAccount>(namespace, account),
                ObjectKey::of::<Secret>(namespace, name),
            ],
        })
    }

    /// Notes the date on a Secret whose token is used, so that unused ones can be found.
    async fn record_use(&self, namespace: &str, name: &str, last: Option<&String>, labels: &dyn SecretLabels) {
        let today = self.clock.now().strftime("%Y-%m-%d").to_string();
        if last != Some(&today)
            && let Err(error) = labels.set_label(namespace, name, LAST_USED, &today).await
        {
            debug!(namespace, name, %error, "cannot record the use of a Secret's token");
        }
    }
}

fn algorithm_of(key: &DecodingKey) -> Algorithm {
    if key.family() == Algorithm::RS256.family() { Algorithm::RS256 } else { Algorithm::ES256 }
}

/// The claims of a token that this key has signed.
fn read<T: DeserializeOwned>(token: &str, key: &DecodingKey) -> Result<T> {
    jose::verify(token, key, algorithm_of(key)).map_err(|error| {
        debug!(%error, "rejected a service account token");
        unauthorized("the token's signature or claims are invalid: request a new token")
    })
}

/// # Errors
/// 401 if the object with which a token ends is gone, for a minute at least if it had a grace period.
fn check<K: Kind>(found: Option<&K>, bound: &Reference, now: i64) -> Result<()> {
    let is_over = |meta: &ObjectMeta| {
        meta.deletion_timestamp.is_some_and(|deleted| deleted.seconds < now.saturating_sub(LEEWAY_SECONDS))
    };
    match found.map(Kind::meta) {
        Some(meta) if meta.uid == bound.uid && !is_over(meta) => Ok(()),
        _ => {
            let why = format!(
                "the token is bound to {} {}, which no longer exists: request a new token",
                K::KIND,
                bound.name
            );
            Err(unauthorized(&why))
        }
    }
}
