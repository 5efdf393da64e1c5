//! Users of an OpenID Connect issuer outside of the cluster.
//!
//! The issuer is asked for its public keys alone: at the first token, and when a token names a key that is not known yet.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use anyhow::{Context, Result as AnyResult, bail, ensure};
use apiserver_request::{
    RequestContext,
    status_error::{Result, StatusError, unauthorized},
    user::AUTHENTICATED,
};
use bytes::Bytes;
use http::{Request, StatusCode, Uri, header};
use http_client::{Backoff, Client, Options, RetryPolicy, Trust, Url};
use jsonwebtoken::{
    Algorithm, DecodingKey,
    jwk::{Jwk, PublicKeyUse},
};
use parking_lot::{Mutex, RwLock};
use serde::Deserialize;
use serde_json::{Map, Value};
use tokio::{sync::watch, time::Instant};
use tracing::warn;

use super::{
    jose::{self, UnverifiedClaims},
    verified::VerifiedToken,
};

/// How long the issuer may take to answer.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Short, because requests wait for the keys.
const RETRIES: RetryPolicy =
    RetryPolicy { first_delay: Duration::from_millis(200), attempts_max: 3, timeout: Duration::from_secs(5) };
/// Keys are not read again within this time, whatever tokens name.
const FETCH_INTERVAL: Duration = Duration::from_secs(10);
/// How long requests wait for the keys if the previous fetch failed.
const OUTAGE_WAIT: Duration = Duration::from_secs(1);
/// The issuer's documents are shorter.
const DOCUMENT_BYTES_MAX: usize = 1 << 20;

/// An issuer, and how its tokens become users. The fields have the names of kube-apiserver's flags.
#[derive(Clone, Debug)]
pub struct OidcOptions {
    /// "https://accounts.example.com"
    pub issuer_url: String,
    /// The audience that tokens must have.
    pub client_id: String,
    pub username_claim: String,
    pub username_prefix: Option<String>,
    /// Empty: users have no groups.
    pub groups_claim: String,
    pub groups_prefix: String,
    pub required_claims: BTreeMap<String, String>,
    /// "RS256"
    pub signing_algs: Vec<String>,
    /// The authority of the issuer's certificate, in PEM; `None`: those that the machine trusts.
    pub ca_pem: Option<String>,
}

impl OidcOptions {
    /// # Errors
    /// Names the flag with a wrong value.
    pub fn check(&self) -> AnyResult<()> {
        let uri: Option<Uri> = self.issuer_url.parse().ok();
        let is_https = uri.is_some_and(|uri| uri.scheme_str() == Some("https") && uri.query().is_none());
        ensure!(
            is_https,
            "invalid --oidc-issuer-url {:?}: expected a URL of the form https://host/path",
            self.issuer_url
        );
        ensure!(
            !self.client_id.is_empty(),
            "--oidc-issuer-url requires --oidc-client-id, which sets the expected token audience"
        );
        ensure!(!self.username_claim.is_empty(), "--oidc-username-claim must name a claim, such as sub");
        self.algorithms()?;
        self.client().map(drop)
    }

    fn algorithms(&self) -> AnyResult<Vec<Algorithm>> {
        let read = |name: &String| {
            let known = name.parse::<Algorithm>().ok().filter(|_| !name.starts_with("HS"));
            known.with_context(|| {
                format!("--oidc-signing-algs {name} is not supported: choose from RS256, RS384, RS512, PS256, PS384, PS512, ES256, ES384, EdDSA")
            })
        };
        self.signing_algs.iter().map(read).collect()
    }

    fn client(&self) -> AnyResult<Client> {
        let trust = match &self.ca_pem {
            Some(pem) => Trust::from_pem(pem).context("read --oidc-ca-file")?,
            None => {
                let roots = http_client::system_roots();
                ensure!(
                    !roots.is_empty(),
                    "no trusted CA certificates found on this machine: install ca-certificates, or pass --oidc-ca-file"
                );
                Trust::Certificates(roots)
            }
        };
        Ok(Client::new(Options::new(trust))?)
    }

    /// The user whom the claims of a verified token describe.
    fn context(&self, claims: &Map<String, Value>, now: i64) -> Result<RequestContext> {
        self.check_claims(claims, now)?;
        let name = claims.get(&self.username_claim).and_then(Value::as_str).filter(|name| !name.is_empty());
        let name = name.ok_or_else(|| {
            let why = format!("the token has no username claim {:?}", self.username_claim);
            unauthorized(&why)
        })?;
        if self.username_claim == "email" && claims.get("email_verified").is_some_and(|verified| *verified != true) {
            return Err(unauthorized("the issuer has not verified the user's email address"));
        }
        let prefix = match &self.username_prefix {
            Some(prefix) if prefix == "-" => String::new(),
            Some(prefix) => prefix.clone(),
            None if self.username_claim == "email" => String::new(),
            // Names of other issuers, and of the cluster itself, cannot be taken.
            None => format!("{}#", self.issuer_url),
        };
        let groups = texts(claims.get(&self.groups_claim).filter(|_| !self.groups_claim.is_empty()));
        let groups = groups.iter().map(|group| format!("{}{group}", self.groups_prefix));
        let mut context = RequestContext {
            user: format!("{prefix}{name}"),
            groups: groups.chain([AUTHENTICATED.to_owned()]).collect(),
            ..RequestContext::default()
        };
        if let Some(id) = claims.get("jti").and_then(Value::as_str) {
            let key = "authentication.kubernetes.io/credential-id".to_owned();
            context.extra.insert(key, vec![format!("JTI={id}")]);
        }
        Ok(context)
    }

    fn check_claims(&self, claims: &Map<String, Value>, now: i64) -> Result<()> {
        let expires = expiry(claims).ok_or_else(|| unauthorized("the token has no expiration time"))?;
        if expires <= now {
            return Err(unauthorized("the token has expired: log in again"));
        }
        if !texts(claims.get("aud")).contains(&self.client_id.as_str()) {
            return Err(unauthorized(
                "the token was issued for a different client: request a token for this cluster's client ID",
            ));
        }
        for (claim, value) in &self.required_claims {
            if claims.get(claim).and_then(Value::as_str) != Some(value.as_str()) {
                return Err(unauthorized(&format!(
                    "the token does not contain the claim {claim:?} with the required value"
                )));
            }
        }
        Ok(())
    }
}

/// When a token expires, in seconds since 1970. Some issuers write a fraction.
fn expiry(claims: &Map<String, Value>) -> Option<i64> {
    let value = claims.get("exp")?;
    value.as_i64().or_else(|| value.as_f64().map(|seconds| seconds as i64))
}

/// A claim with one text or several.
fn texts(claim: Option<&Value>) -> Vec<&str> {
    match claim {
        Some(Value::String(text)) => vec![text],
        Some(Value::Array(texts)) => texts.iter().filter_map(Value::as_str).collect(),
        _ => Vec::new(),
    }
}

/// An issuer with its public keys.
pub(crate) struct OidcIssuer {
    options: OidcOptions,
    keys: Arc<RwLock<Vec<Jwk>>>,
    last_fetch: Mutex<Option<Fetch>>,
}

/// One attempt to fetch the keys. It runs in its own task, so a client that disconnects cannot cancel it for the others.
#[derive(Clone)]
struct Fetch {
    started: Instant,
    /// Requests wait for it until this time.
    deadline: Instant,
    /// `None` while it runs.
    succeeded: watch::Receiver<Option<bool>>,
}

impl OidcIssuer {
    pub fn new(options: OidcOptions) -> Self {
        Self { options, keys: Arc::default(), last_fetch: Mutex::default() }
    }

    /// `None` if the token is of another issuer.
    ///
    /// # Errors
    /// 401 for an invalid token, 503 if the issuer's keys cannot be read.
    pub async fn verify(&self, token: &str, now: i64) -> Result<Option<VerifiedToken>> {
        let Some(unverified) = UnverifiedClaims::of(token).filter(|token| token.issuer == self.options.issuer_url)
        else {
            return Ok(None);
        };
        let allowed = self.options.algorithms().map_err(StatusError::internal)?;
        if !allowed.contains(&unverified.algorithm) {
            return Err(unauthorized(
                "the token is signed with an algorithm that is not listed in --oidc-signing-algs",
            ));
        }
        let key = self.key(&unverified).await?;
        let claims: Map<String, Value> = jose::verify(token, &key, unverified.algorithm)
            .map_err(|_| unauthorized("the token's signature is invalid: log in again"))?;
        let context = self.options.context(&claims, now)?;
        Ok(Some(VerifiedToken {
            user: Arc::new(context),
            audiences: None,
            expires: expiry(&claims),
            depends_on: Vec::new(),
        }))
    }

    async fn key(&self, unverified: &UnverifiedClaims) -> Result<DecodingKey> {
        let known = self.known_key(unverified);
        if let Some(key) = known {
            return Ok(key);
        }
        let Fetch { deadline, mut succeeded, .. } = self.current_fetch();
        let _ = tokio::time::timeout_at(deadline, succeeded.changed()).await;
        if *succeeded.borrow() != Some(true) {
            let message = format!("cannot fetch the signing keys from {}: try again later", self.options.issuer_url);
            return Err(StatusError::unavailable(message));
        }
        let known = self.known_key(unverified);
        known.ok_or_else(|| unauthorized("the token was not signed by any of the issuer's keys: log in again"))
    }

    /// Starts a fetch, unless one is running or recent.
    fn current_fetch(&self) -> Fetch {
        let (mut last, started) = (self.last_fetch.lock(), Instant::now());
        let mut wait = TIMEOUT;
        if let Some(last) = &*last {
            let succeeded = *last.succeeded.borrow();
            if succeeded.is_none() || started < last.started + FETCH_INTERVAL {
                return last.clone();
            }
            if succeeded == Some(false) {
                wait = OUTAGE_WAIT;
            }
        }
        let (report, succeeded) = watch::channel(None);
        let (options, keys) = (self.options.clone(), self.keys.clone());
        tokio::spawn(async move {
            let fetched = options.fetch_keys().await.map(|fetched| *keys.write() = fetched);
            if let Err(error) = &fetched {
                warn!(
                    issuer = options.issuer_url,
                    error = format!("{error:#}"),
                    "cannot fetch the issuer's signing keys"
                );
            }
            report.send_replace(Some(fetched.is_ok()));
        });
        last.insert(Fetch { started, deadline: started + wait, succeeded }).clone()
    }

    fn known_key(&self, unverified: &UnverifiedClaims) -> Option<DecodingKey> {
        let keys = self.keys.read();
        let mut keys = keys.iter().filter(|key| !matches!(key.common.public_key_use, Some(PublicKeyUse::Encryption)));
        // An issuer with a single key need not name it.
        let key = match &unverified.key_id {
            Some(id) => keys.find(|key| key.common.key_id.as_ref() == Some(id)),
            None => keys.next(),
        };
        DecodingKey::from_jwk(key?).ok()
    }
}

impl OidcOptions {
    async fn fetch_keys(&self) -> AnyResult<Vec<Jwk>> {
        let issuer = &self.issuer_url;
        let configuration = format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/'));
        let configuration: Value = self.fetch(&configuration).await?;
        let named = configuration["issuer"].as_str().unwrap_or_default();
        ensure!(named == issuer, "the issuer identifies itself as {named:?}: correct --oidc-issuer-url");
        let keys = configuration["jwks_uri"].as_str().context("the issuer's discovery document has no jwks_uri")?;
        usable_keys(&self.fetch(keys).await?)
    }

    async fn fetch(&self, url: &str) -> AnyResult<Value> {
        let fetched = tokio::time::timeout(TIMEOUT, get(url, self.client()?)).await;
        let body = fetched.context("the request timed out").flatten().with_context(|| format!("get {url}"))?;
        serde_json::from_slice(&body).with_context(|| format!("cannot read {url}"))
    }
}

/// Skips malformed and unsupported keys. A set without any others is an error, so it does not replace the cached keys.
fn usable_keys(set: &Value) -> AnyResult<Vec<Jwk>> {
    let keys = set["keys"].as_array().into_iter().flatten().filter_map(|key| Jwk::deserialize(key).ok());
    let keys: Vec<Jwk> = keys.filter(|key| DecodingKey::from_jwk(key).is_ok()).collect();
    ensure!(!keys.is_empty(), "the document at the issuer's jwks_uri has no usable key");
    Ok(keys)
}

/// Follows redirects only to https, because whoever supplies the keys can log in as any user.
async fn get(url: &str, client: Client) -> AnyResult<Bytes> {
    let url: Url = url.parse()?;
    ensure!(url.scheme() == "https", "the URL must use https");
    let prepare =
        |url: &Url| (url.scheme() == "https").then(|| Request::builder().header(header::ACCEPT, "application/json"));
    let mut backoff = Backoff::new(RETRIES);
    loop {
        let response = match client.follow(url.clone(), &prepare).await {
            Ok((_, response)) => response,
            Err(error) if error.is_transient() && backoff.wait(None).await => continue,
            Err(error) => return Err(error.into()),
        };
        let (status, delay) = (response.status(), http_client::retry_after(response.headers()));
        let body = http_client::read_body(response.into_body(), DOCUMENT_BYTES_MAX).await;
        if status == StatusCode::OK {
            return Ok(body?);
        }
        if !http_client::is_transient(status) || !backoff.wait(delay).await {
            bail!("the issuer responded with status {status}");
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn options() -> OidcOptions {
        OidcOptions {
            issuer_url: "https://issuer.example".into(),
            client_id: "cluster".into(),
            username_claim: "sub".into(),
            username_prefix: None,
            groups_claim: "groups".into(),
            groups_prefix: "oidc:".into(),
            required_claims: BTreeMap::from([("team".to_owned(), "a".to_owned())]),
            signing_algs: vec!["RS256".into()],
            ca_pem: None,
        }
    }

    fn context(options: &OidcOptions, claims: Value) -> Result<RequestContext> {
        options.context(claims.as_object().unwrap(), 1000)
    }

    #[test]
    fn claims_become_a_user_with_prefixes() {
        let claims = json!({ "sub": "jane", "aud": ["x", "cluster"], "exp": 1001.5, "team": "a", "groups": "devs" });
        let jane = context(&options(), claims.clone()).unwrap();
        assert_eq!(jane.user, "https://issuer.example#jane");
        assert_eq!(jane.groups, ["oidc:devs", AUTHENTICATED]);
        let plain = OidcOptions { username_prefix: Some("-".into()), ..options() };
        assert_eq!(context(&plain, claims).unwrap().user, "jane");
    }

    #[test]
    fn claims_that_do_not_suit_are_rejected() {
        let good = json!({ "sub": "jane", "aud": "cluster", "exp": 1001, "team": "a" });
        assert!(context(&options(), good.clone()).is_ok());
        let wrong = [
            ("exp", json!(1000)),
            ("exp", json!("soon")),
            ("aud", json!("other")),
            ("team", json!("b")),
            ("sub", json!(7)),
        ];
        for (claim, value) in wrong {
            let mut claims = good.clone();
            claims[claim] = value;
            assert_eq!(context(&options(), claims.clone()).unwrap_err().code(), 401, "{claims}");
        }
        let by_mail = OidcOptions { username_claim: "email".into(), ..options() };
        let mut claims = good;
        claims["email"] = json!("jane@example.com");
        assert_eq!(context(&by_mail, claims.clone()).unwrap().user, "jane@example.com");
        claims["email_verified"] = json!(false);
        assert!(context(&by_mail, claims).is_err());
    }

    #[test]
    fn malformed_keys_are_skipped() {
        let good = json!({ "kty": "RSA", "n": "AQAB", "e": "AQAB" });
        assert_eq!(usable_keys(&json!({ "keys": [7, { "kty": "future" }, good] })).unwrap().len(), 1);
        assert!(usable_keys(&json!({ "keys": [] })).is_err());
    }

    #[test]
    fn wrong_flags_are_named() {
        let problem = |options: OidcOptions| options.check().unwrap_err().to_string();
        assert!(problem(OidcOptions { issuer_url: "http://issuer".into(), ..options() }).contains("--oidc-issuer-url"));
        assert!(problem(OidcOptions { client_id: String::new(), ..options() }).contains("--oidc-client-id"));
        assert!(problem(OidcOptions { signing_algs: vec!["HS256".into()], ..options() }).contains("HS256"));
        assert!(problem(OidcOptions { ca_pem: Some("none".into()), ..options() }).contains("--oidc-ca-file"));
    }
}
