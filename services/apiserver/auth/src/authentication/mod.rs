//! Authentication: who sends a request. By client certificate, else by bearer token; without either the user is anonymous.
//!
//! REST and gRPC requests take the same way, one by one: a connection may carry requests of several users.

mod bearer;
mod impersonation;
mod secret;
mod service_account;
mod verify;

use std::sync::Arc;

use apiserver_request::{
    RequestContext,
    status_error::{Result, unauthorized},
    user::{AUTHENTICATED, is_anonymous},
};
use apiserver_storage::Objects;
use http::HeaderMap;
use parking_lot::RwLock;
use process_runtime::{clock::Clock, tls::Peer};

use self::impersonation::Impersonation;
pub use self::{
    secret::{SentToken, forget_token},
    service_account::SecretLabels,
};
use crate::{
    authorization::Authorizer,
    revocation::Revocations,
    tokens::{
        oidc::{OidcIssuer, OidcOptions},
        signing_keys::SigningKeys,
        static_tokens::StaticTokens,
        verified::VerifiedTokens,
    },
    webhook::tokens::TokenWebhook,
};

/// Who may log in besides the owners of certificates, and what the cluster's own tokens say.
#[derive(Clone, Debug)]
pub struct AuthenticationOptions {
    /// Issuers whose service-account tokens are accepted. New tokens are of the first.
    pub issuers: Vec<String>,
    /// The audiences of this API. Tokens have them if no other is requested.
    pub audiences: Vec<String>,
    /// Where others find the public keys of service-account tokens.
    pub keys_uri: String,
    /// The authority of the API servers' certificates, for Secrets with tokens.
    pub root_ca_pem: String,
    pub static_tokens: StaticTokens,
    pub oidc: Option<OidcOptions>,
    /// Asked about tokens that are of nobody else.
    pub webhook: Option<Arc<TokenWebhook>>,
}

impl Default for AuthenticationOptions {
    fn default() -> Self {
        let issuer = "https://kubernetes.default.svc.cluster.local".to_owned();
        Self {
            keys_uri: format!("{issuer}{}", crate::tokens::discovery::KEYS_PATH),
            audiences: vec![issuer.clone()],
            issuers: vec![issuer],
            root_ca_pem: String::new(),
            static_tokens: StaticTokens::default(),
            oidc: None,
            webhook: None,
        }
    }
}

/// What authentication keeps between requests.
pub struct Authentication {
    pub options: AuthenticationOptions,
    pub keys: SigningKeys,
    pub revocations: Revocations,
    pub verified: VerifiedTokens,
    /// The cluster's authorities, if they have changed since the options were made.
    pub rotated_ca_pem: RwLock<Option<String>>,
    oidc: Option<OidcIssuer>,
    objects: Objects,
    clock: Arc<dyn Clock>,
}

impl Authentication {
    pub fn new(options: AuthenticationOptions, objects: Objects, clock: Arc<dyn Clock>) -> Self {
        Self {
            keys: SigningKeys::new(objects.store().clone()),
            revocations: Revocations::new(objects.store().clone()),
            verified: VerifiedTokens::default(),
            rotated_ca_pem: RwLock::default(),
            oidc: options.oidc.clone().map(OidcIssuer::new),
            options,
            objects,
            clock,
        }
    }
}

/// The user of a request, and who acts as that user, if somebody does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Requester {
    pub user: Arc<RequestContext>,
    pub impersonator: Option<Arc<RequestContext>>,
}

/// The user who acts as another one, in the extensions of a request.
#[derive(Clone, Debug)]
pub struct Impersonator(pub Arc<RequestContext>);

/// The user whom a certificate names by common name and organizations, or the anonymous user.
pub fn of_certificate(peer: Option<&Peer>) -> RequestContext {
    let Some(peer) = peer.filter(|peer| !peer.common_name.is_empty()) else { return RequestContext::anonymous() };
    let mut groups = peer.organizations.clone();
    groups.push(AUTHENTICATED.to_owned());
    RequestContext { user: peer.common_name.clone(), groups, ..Default::default() }
}

impl Authentication {
    /// Finds the user of one request. `connected` is the user of its connection. Removes the credentials from the headers once
    /// they are checked.
    ///
    /// # Errors
    /// 401 for an invalid token.
    pub async fn authenticate(
        &self,
        connected: &Arc<RequestContext>,
        headers: &mut HeaderMap,
        labels: &dyn SecretLabels,
    ) -> Result<Arc<RequestContext>> {
        match is_anonymous(connected) {
            true => Ok(self.bearer(headers, labels).await?.unwrap_or_else(|| connected.clone())),
            false => Ok(connected.clone()),
        }
    }

    async fn bearer(&self, headers: &mut HeaderMap, labels: &dyn SecretLabels) -> Result<Option<Arc<RequestContext>>> {
        let Some(token) = bearer::take_token(headers)? else { return Ok(None) };
        let verified = self.verify_token(&token, labels).await?;
        let own = &self.options.audiences;
        if verified.accepted_by(own, own).is_empty() {
            let why =
                format!("the token is not valid for this API: request a token for the audience {}", own.join(" or "));
            return Err(unauthorized(&why));
        }
        Ok(Some(verified.user.clone()))
    }
}

/// Finds as whom an authenticated user acts, and removes the headers that say so.
///
/// # Errors
/// 403 if the user may not act as the one that the headers name, 400 if they name nobody.
pub async fn impersonate(
    authorizer: &Authorizer,
    user: Arc<RequestContext>,
    headers: &mut HeaderMap,
) -> Result<Requester> {
    let Some(impersonation) = Impersonation::take(headers)? else {
        return Ok(Requester { user, impersonator: None });
    };
    for attributes in impersonation.attributes() {
        authorizer.authorize(&user, &attributes).await.map_err(|_| impersonation::forbidden(&user, &attributes))?;
    }
    Ok(Requester { user: Arc::new(impersonation.into_context()), impersonator: Some(user) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_names_the_user_and_its_groups() {
        let peer = Peer { common_name: "system:node:n1".into(), organizations: vec!["system:nodes".into()] };
        let context = of_certificate(Some(&peer));
        assert_eq!(context.user, "system:node:n1");
        assert_eq!(context.groups, ["system:nodes", AUTHENTICATED]);
    }

    #[test]
    fn clients_without_a_certificate_are_anonymous() {
        assert_eq!(of_certificate(None), RequestContext::anonymous());
        assert_eq!(of_certificate(Some(&Peer::default())), RequestContext::anonymous());
    }
}
