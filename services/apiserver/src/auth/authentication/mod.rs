//! Authentication: who sends a request. By client certificate, else by bearer token; without either the user is anonymous.
//!
//! REST and gRPC requests take the same way, one by one: a connection may carry requests of several users.

mod bearer;
mod impersonation;

use std::sync::Arc;

use http::HeaderMap;
use process_runtime::tls::Peer;

use self::impersonation::Impersonation;
use super::{
    authorization::is_anonymous,
    revocation::Revocations,
    tokens::{
        oidc::{OidcIssuer, OidcOptions},
        signing_keys::SigningKeys,
        static_tokens::StaticTokens,
        verified::VerifiedTokens,
    },
    webhook::tokens::TokenWebhook,
};
use crate::{
    api::RequestContext,
    handlers::Api,
    status_error::{Result, StatusError},
    storage::Store,
};

/// The group of all users who are known.
pub(crate) const AUTHENTICATED: &str = "system:authenticated";
/// The group of all service accounts, and the beginning of those of a namespace.
pub(crate) const SERVICE_ACCOUNTS: &str = "system:serviceaccounts";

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
            keys_uri: format!("{issuer}{}", super::tokens::discovery::KEYS_PATH),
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
pub(crate) struct Authentication {
    pub options: AuthenticationOptions,
    pub keys: SigningKeys,
    pub revocations: Revocations,
    pub verified: VerifiedTokens,
    pub oidc: Option<OidcIssuer>,
}

impl Authentication {
    pub fn new(options: AuthenticationOptions, store: Arc<dyn Store>) -> Self {
        Self {
            keys: SigningKeys::new(store.clone()),
            revocations: Revocations::new(store),
            verified: VerifiedTokens::default(),
            oidc: options.oidc.clone().map(OidcIssuer::new),
            options,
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

/// 401. `why` is for the client: it names the remedy, and nothing of the token.
pub(crate) fn unauthorized(why: &str) -> StatusError {
    StatusError::new(401, "Unauthorized", format!("Unauthorized: {why}"))
}

impl Api {
    /// Finds the user of one request. `connected` is the user of its connection. Removes the credentials from the headers once
    /// they are checked.
    ///
    /// # Errors
    /// 401 for an invalid token.
    pub(crate) async fn authenticate(
        &self,
        connected: &Arc<RequestContext>,
        headers: &mut HeaderMap,
    ) -> Result<Arc<RequestContext>> {
        match is_anonymous(connected) {
            true => Ok(self.bearer(headers).await?.unwrap_or_else(|| connected.clone())),
            false => Ok(connected.clone()),
        }
    }

    /// Finds as whom an authenticated user acts, and removes the headers that say so.
    ///
    /// # Errors
    /// 403 if the user may not act as the one that the headers name, 400 if they name nobody.
    pub(crate) async fn impersonate(&self, user: Arc<RequestContext>, headers: &mut HeaderMap) -> Result<Requester> {
        let Some(impersonation) = Impersonation::take(headers)? else {
            return Ok(Requester { user, impersonator: None });
        };
        for attributes in impersonation.attributes() {
            self.authorize_attributes(&user, &attributes)
                .await
                .map_err(|_| impersonation::forbidden(&user, &attributes))?;
        }
        Ok(Requester { user: Arc::new(impersonation.into_context()), impersonator: Some(user) })
    }

    async fn bearer(&self, headers: &mut HeaderMap) -> Result<Option<Arc<RequestContext>>> {
        let Some(token) = bearer::take_token(headers)? else { return Ok(None) };
        let verified = self.verify_token(&token).await?;
        let own = &self.authentication.options.audiences;
        if verified.accepted_by(own, own).is_empty() {
            let why = format!("the token is not for this API: request one for the audience {}", own.join(" or "));
            return Err(unauthorized(&why));
        }
        Ok(Some(verified.user.clone()))
    }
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
