//! Bearer tokens: of service accounts, from a file, for joining, and of issuers outside of the cluster.

mod bootstrap;
pub(crate) mod claims;
pub(crate) mod discovery;
pub(crate) mod jose;
pub mod oidc;
mod secret;
mod service_account;
pub mod signing_keys;
pub mod static_tokens;
pub(crate) mod verified;

use std::sync::Arc;

use proto::{Resource, codec::schema, k8s::core::v1::Secret};
use sha2::{Digest, Sha256};

pub(crate) use self::secret::{SentToken, forget_token};
use self::{
    bootstrap::BootstrapToken,
    verified::{ObjectKey, TokenHash, VerifiedToken},
};
use super::authentication::unauthorized;
use crate::{
    handlers::Api,
    status_error::{Result, StatusError},
    storage::keys,
};

/// A token is shorter than this. Longer ones are not worth a hash.
const TOKEN_BYTES_MAX: usize = 64 << 10;

impl Api {
    /// Whose token this is, and for whom it is.
    ///
    /// # Errors
    /// 401 for an invalid token, 5xx if that cannot be found out.
    pub(crate) async fn verify_token(&self, token: &str) -> Result<Arc<VerifiedToken>> {
        if token.len() > TOKEN_BYTES_MAX {
            return Err(unauthorized("this is no token: it is too long"));
        }
        let (hash, now, known) = (Sha256::digest(token).into(), self.now_seconds(), &self.authentication.verified);
        if let Some(found) = known.get(&hash, now) {
            return Ok(found);
        }
        let changes = known.changes();
        let verified = Arc::new(self.verify_new_token(token, &hash).await?);
        known.insert(hash, verified.clone(), now, changes);
        Ok(verified)
    }

    async fn verify_new_token(&self, token: &str, hash: &TokenHash) -> Result<VerifiedToken> {
        let of = |user| VerifiedToken { user, audiences: None, expires: None, depends_on: Vec::new() };
        if let Some(user) = self.authentication.options.static_tokens.user(hash) {
            return Ok(of(user));
        }
        if let Some(verified) = self.verify_account_token(token).await? {
            return Ok(verified);
        }
        let options = &self.authentication.options;
        if let Some(bootstrap) = BootstrapToken::parse(token) {
            let name = bootstrap.secret_name();
            let kept = self.stored::<Secret>(bootstrap::NAMESPACE, &name).await?;
            if let Some(kept) = &kept {
                let user = bootstrap.user(kept, self.clock.now()).map_err(unauthorized)?;
                let depends_on = vec![ObjectKey::of::<Secret>(bootstrap::NAMESPACE, &name)];
                return Ok(VerifiedToken { depends_on, ..of(Arc::new(user)) });
            }
            if options.webhook.is_none() {
                return Err(unauthorized("there is no such bootstrap token: create a new one"));
            }
        }
        if let Some(issuer) = &self.authentication.oidc
            && let Some(verified) = issuer.verify(token, self.now_seconds()).await?
        {
            return Ok(verified);
        }
        match &options.webhook {
            Some(webhook) => Box::pin(webhook.verify(token, hash, &options.audiences)).await,
            None => Err(unauthorized("the token is of no issuer that this cluster accepts: request a new one")),
        }
    }

    /// An object as the store has it.
    pub(crate) async fn stored<K: Resource>(&self, namespace: &str, name: &str) -> Result<Option<K>> {
        let info = schema().resource(K::GROUP, K::PLURAL).ok_or_else(StatusError::unknown_resource)?;
        let Some(entry) = self.objects.get(&keys::object(info, namespace, name)).await? else { return Ok(None) };
        K::decode(entry.raw).map(Some).map_err(StatusError::internal)
    }
}

/// Compares secrets in a time that tells nothing about them.
fn same_text(one: &str, other: &str) -> bool {
    Sha256::digest(one) == Sha256::digest(other)
}
