//! Webhooks that the administrator of this server names in a file: for tokens, for authorization, and for the audit log.

use std::time::Duration;

use anyhow::Context;
use bytes::Bytes;
use http::{HeaderValue, Request, header};
use http_client::{Backoff, RetryPolicy};
use process_runtime::tls::Identity;

use super::{CallError, refusal};
use crate::service_client::{Location, ServerAddress, ServiceClient};

/// How long such a webhook may take to answer.
const TIMEOUT: Duration = Duration::from_secs(30);
const ANSWER_BYTES_MAX: usize = 3 << 20;
const ATTEMPTS: u32 = 5;

/// Where a webhook is, and how this server shows it who is calling.
#[derive(Clone, Debug)]
pub struct WebhookServer {
    /// "https://authn.example.com/authenticate"
    pub url: String,
    /// The authority of its certificate in PEM. Empty: those that this machine trusts.
    pub ca_pem: String,
    pub identity: Option<Identity>,
}

/// Calls one webhook. Clones share connections.
#[derive(Clone)]
pub struct WebhookClient {
    client: ServiceClient,
    identity: Option<Identity>,
    url: String,
    /// "/authenticate?timeout=30s"
    target: String,
}

impl WebhookClient {
    /// # Errors
    /// The URL, a certificate or the key is invalid.
    pub fn new(server: &WebhookServer) -> anyhow::Result<Self> {
        let WebhookServer { url, ca_pem, identity } = server;
        let uri = url.parse().with_context(|| format!("the server address {url:?} is not a valid URL"))?;
        let location = Location::of_http_url(&uri)?;
        let ca_bundle = Bytes::copy_from_slice(ca_pem.trim().as_bytes());
        let address = ServerAddress { location, ca_bundle, skips_verification: false };
        let certificate = identity.as_ref().filter(|identity| !identity.cert_pem.is_empty());
        let path = uri.path_and_query().map_or("/", |path| path.as_str());
        let separator = if path.contains('?') { '&' } else { '?' };
        Ok(Self {
            client: ServiceClient::of_host(&address, certificate)?,
            identity: identity.clone(),
            url: url.clone(),
            target: format!("{path}{separator}timeout={}s", TIMEOUT.as_secs()),
        })
    }

    /// Posts JSON, and returns the answer.
    ///
    /// # Errors
    /// The webhook cannot be reached, takes too long, or answers with an error.
    async fn post(&self, body: Bytes) -> Result<Bytes, CallError> {
        let failed = |why: String| CallError { message: format!("Post {:?}: {why}", self.url), code: 503 };
        let json = HeaderValue::from_static("application/json");
        let mut request = Request::post(&self.target)
            .header(header::CONTENT_TYPE, json.clone())
            .header(header::ACCEPT, json)
            .header(header::USER_AGENT, "kube-apiserver")
            .body(body)
            .map_err(|error| failed(error.to_string()))?;
        if let Some(identity) = &self.identity {
            let credentials = identity.request_headers().await.map_err(|error| failed(error.to_string()))?;
            request.headers_mut().extend(credentials);
        }
        let answer = self.client.review(request, TIMEOUT, ANSWER_BYTES_MAX).await;
        let answer = answer.map_err(|error| failed(format!("{error:#}")))?;
        let code = answer.status();
        if code.is_success() {
            return Ok(answer.into_body());
        }
        Err(CallError { message: refusal(code.as_u16(), &answer.into_body()), code: code.as_u16() })
    }

    /// As [`Self::post`]. Tries again after errors that may pass, with longer and longer pauses.
    ///
    /// # Errors
    /// Those of the last attempt.
    pub async fn post_with_retries(
        &self,
        body: &Bytes,
        first_pause: Duration,
        may_pass: fn(&CallError) -> bool,
    ) -> Result<Bytes, CallError> {
        let mut backoff =
            Backoff::new(RetryPolicy { first_delay: first_pause, attempts_max: ATTEMPTS, timeout: Duration::MAX });
        loop {
            let result = self.post(body.clone()).await;
            if !result.as_ref().is_err_and(may_pass) || !backoff.wait(None).await {
                return result;
            }
        }
    }
}

impl CallError {
    /// Whether a webhook says that it may answer soon.
    pub fn may_pass(&self) -> bool {
        matches!(self.code, 429 | 500 | 504)
    }
}
