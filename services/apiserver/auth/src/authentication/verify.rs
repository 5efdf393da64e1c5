//! Finds whose a bearer token is: asks each source of tokens in turn, and remembers the answer.

use std::sync::Arc;

use apiserver_request::status_error::{Result, unauthorized};
use proto::k8s::core::v1::Secret;
use sha2::{Digest, Sha256};

use super::{Authentication, SecretLabels};
use crate::tokens::{
    bootstrap::{self, BootstrapToken},
    verified::{ObjectKey, TokenHash, VerifiedToken},
};

/// A token is shorter than this. Longer ones are not worth a hash.
const TOKEN_BYTES_MAX: usize = 64 << 10;

impl Authentication {
    /// Whose token this is, and for whom it is.
    ///
    /// # Errors
    /// 401 for an invalid token, 5xx if that cannot be found out.
    pub async fn verify_token(&self, token: &str, labels: &dyn SecretLabels) -> Result<Arc<VerifiedToken>> {
        if token.len() > TOKEN_BYTES_MAX {
            return Err(unauthorized("the token is too long"));
        }
        let (hash, now, known) = (Sha256::digest(token).into(), self.clock.now().as_second(), &self.verified);
        if let Some(found) = known.get(&hash, now) {
            return Ok(found);
        }
        let changes = known.changes();
        let verified = Arc::new(self.verify_new_token(token, &hash, labels).await?);
        known.insert(hash, verified.clone(), now, changes);
        Ok(verified)
    }

    async fn verify_new_token(
        &self,
        token: &str,
        hash: &TokenHash,
        labels: &dyn SecretLabels,
    ) -> Result<VerifiedToken> {
        let of = |user| VerifiedToken { user, audiences: None, expires: None, depends_on: Vec::new() };
        if let Some(user) = self.options.static_tokens.user(hash) {
            return Ok(of(user));
        }
        if let Some(verified) = self.verify_account_token(token, labels).await? {
            return Ok(verified);
        }
        let options = &self.options;
        if let Some(bootstrap) = BootstrapToken::parse(token) {
            let name = bootstrap.secret_name();
            let kept = self.objects.read::<Secret>(bootstrap::NAMESPACE, &name).await?;
            if let Some(kept) = &kept {
                let user = bootstrap.user(kept, self.clock.now()).map_err(unauthorized)?;
                let depends_on = vec![ObjectKey::of::<Secret>(bootstrap::NAMESPACE, &name)];
                return Ok(VerifiedToken { depends_on, ..of(Arc::new(user)) });
            }
            if options.webhook.is_none() {
                return Err(unauthorized("the bootstrap token does not exist: create a new one"));
            }
        }
        if let Some(issuer) = &self.oidc
            && let Some(verified) = issuer.verify(token, self.clock.now().as_second()).await?
        {
            return Ok(verified);
        }
        match &options.webhook {
            Some(webhook) => Box::pin(webhook.verify(token, hash, &options.audiences)).await,
            None => Err(unauthorized("the token's issuer is not trusted by this cluster: request a new token")),
        }
    }
}
