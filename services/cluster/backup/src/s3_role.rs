//! Temporary credentials of an instance's role, from EC2's metadata service (IMDSv2).
//!
//! The service has no default address here: only `--s3-instance-metadata` causes a request to it.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use http::{Request, request};
use http_client::{Backoff, Client, Options, RetryPolicy, Route, Trust, Url};
use jiff::Timestamp;
use rusty_s3::{Credentials, credentials::Ec2SecurityCredentialsMetadataResponse as RoleCredentials};
use tokio::sync::Mutex;

const TIMEOUT: Duration = Duration::from_secs(5);
const RETRIES: RetryPolicy = RetryPolicy { first_delay: Duration::from_millis(500), attempts_max: 4, timeout: TIMEOUT };
const RESPONSE_BYTES_MAX: usize = 64 << 10;
/// Credentials are renewed this long before they expire.
const RENEWAL_MARGIN_SECONDS: i64 = 300;

pub struct InstanceRole {
    client: Client,
    origin: String,
    cached: Mutex<Option<RoleCredentials>>,
}

impl InstanceRole {
    /// Sends nothing.
    pub fn new(service: &Url) -> Result<Self> {
        // A proxy would see the credentials, or return those of its own instance.
        let client = Client::new(Options { route: Route::Direct, ..Options::new(Trust::Certificates(Vec::new())) })?;
        Ok(Self { client, origin: service.origin().ascii_serialization(), cached: Mutex::default() })
    }

    pub async fn credentials(&self) -> Result<Credentials> {
        let mut cached = self.cached.lock().await;
        let current = match cached.take() {
            Some(current)
                if current.expiration().as_second() > Timestamp::now().as_second() + RENEWAL_MARGIN_SECONDS =>
            {
                current
            }
            _ => self
                .fetch()
                .await
                .with_context(|| format!("cannot get credentials from --s3-instance-metadata {}", self.origin))?,
        };
        Ok(cached.insert(current).clone().into_credentials())
    }

    async fn fetch(&self) -> Result<RoleCredentials> {
        let session = Request::put(format!("{}/latest/api/token", self.origin))
            .header("x-aws-ec2-metadata-token-ttl-seconds", "60")
            .header(http::header::CONTENT_LENGTH, "0");
        let token = self.send(session).await.context("cannot start an IMDSv2 session")?;
        let get = |role: &str| {
            let url = format!("{}/latest/meta-data/iam/security-credentials/{role}", self.origin);
            Request::get(url).header("x-aws-ec2-metadata-token", token.trim())
        };
        let roles = self.send(get("")).await.context("cannot find the instance's role (is one attached?)")?;
        let role = roles.lines().next().context("the instance has no role: attach one")?;
        // The parser's error could quote a secret.
        RoleCredentials::deserialize(&self.send(get(role)).await?)
            .ok()
            .context("the response does not contain credentials")
    }

    async fn send(&self, request: request::Builder) -> Result<String> {
        let (request, mut backoff) = (request.body(Bytes::new())?, Backoff::new(RETRIES));
        loop {
            let result = http_client::within(TIMEOUT, self.client.fetch(request.clone(), RESPONSE_BYTES_MAX)).await;
            let is_transient = match &result {
                Ok(response) => http_client::is_transient(response.status()),
                Err(error) => error.is_transient(),
            };
            if !is_transient || !backoff.wait(None).await {
                let response = result?;
                ensure!(response.status().is_success(), "the metadata service responded with {}", response.status());
                return Ok(String::from_utf8_lossy(response.body()).into_owned());
            }
        }
    }
}
