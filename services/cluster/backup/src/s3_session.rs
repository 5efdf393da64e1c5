//! Sends the requests of one run to S3, with retries and time limits. Blocks the thread, which must be one of Tokio's.

use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};
use bytes::Bytes;
use http::{Request, Response};
use http_client::{Backoff, Client, ErrorKind, RetryPolicy, Url};
use parking_lot::Mutex;
use rusty_s3::Credentials;
use tokio::runtime::Handle;
use tracing::warn;

use crate::{flags::S3Flags, s3_access::CredentialSource, s3_error::S3Error};

/// Objects are transferred in parts of this size, one at a time. No response may be larger.
pub const PART_BYTES: usize = 8 << 20;
/// Enough for a part at 250 kbit/s.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(300);
/// Time until the response headers, for a request that uploads nothing. Each run starts with such a request.
const HEADERS_TIMEOUT: Duration = Duration::from_secs(30);
/// All requests of a session may take this long, plus the time for their data at [`BYTES_PER_SECOND_MIN`].
const TOTAL_TIMEOUT: Duration = Duration::from_secs(1800);
const BYTES_PER_SECOND_MIN: u64 = PART_BYTES as u64 / REQUEST_TIMEOUT.as_secs();
const FIRST_RETRY_DELAY: Duration = Duration::from_millis(200);
/// Limits the retries for a server that has never responded, whose address may be wrong.
const FIRST_CONTACT_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone, Copy)]
enum Health {
    Unknown,
    Up,
    /// The last request used up its retries. Later ones get none until one succeeds, so an outage is waited for once.
    Down,
}

pub struct Session {
    /// The origin, for messages.
    pub server: String,
    client: Client,
    credentials: CredentialSource,
    retry_timeout: Duration,
    health: Mutex<Health>,
    opened: Instant,
    transferred_bytes: AtomicU64,
}

impl Session {
    /// Reads files and variables, and sends nothing.
    pub fn open(url: &Url, flags: &S3Flags) -> Result<Self> {
        Ok(Self {
            server: url.origin().ascii_serialization(),
            client: flags.client(url)?,
            credentials: flags.credential_source()?,
            retry_timeout: flags.s3_retry_timeout,
            health: Mutex::new(Health::Unknown),
            opened: Instant::now(),
            transferred_bytes: AtomicU64::new(0),
        })
    }

    /// Extends the session's time limit for this much data of an object.
    pub fn count_transferred(&self, bytes: usize) {
        self.transferred_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// Calls `sign` for each attempt, because credentials expire. The cause of an error is an [`S3Error`] if S3 responded.
    pub fn send(&self, sign: impl Fn(&Credentials) -> Result<Request<Bytes>>) -> Result<Response<Bytes>> {
        let earned = Duration::from_secs(self.transferred_bytes.load(Ordering::Relaxed) / BYTES_PER_SECOND_MIN);
        ensure!(
            self.opened.elapsed() < TOTAL_TIMEOUT + earned,
            "S3 at {} is responding too slowly: check the server and the network",
            self.server
        );
        let (runtime, mut backoff) = (Handle::current(), None);
        loop {
            let request = sign(&runtime.block_on(self.credentials.current())?)?;
            let method = request.method().clone();
            let result = runtime.block_on(http_client::within(REQUEST_TIMEOUT, self.fetch(request)));
            let has_response = result.is_ok();
            let (is_transient, retry_after, error) = match result {
                Ok(response) => {
                    let Some(error) = S3Error::of(&method, &response) else {
                        *self.health.lock() = Health::Up;
                        return Ok(response);
                    };
                    let context = format!("S3 at {} rejected the request", self.server);
                    (error.is_transient(), error.retry_after, anyhow::Error::new(error).context(context))
                }
                Err(error) => (error.is_transient(), None, self.connection_error(error)),
            };
            if !is_transient {
                return Err(error);
            }
            let is_first_failure = backoff.is_none();
            let Some(delay) = backoff.get_or_insert_with(|| self.backoff(has_response)).next_delay(retry_after) else {
                *self.health.lock() = Health::Down;
                return Err(error);
            };
            if is_first_failure {
                warn!(error = format!("{error:#}"), "retrying a request to S3");
            }
            std::thread::sleep(delay);
        }
    }

    async fn fetch(&self, request: Request<Bytes>) -> Result<Response<Bytes>, http_client::Error> {
        if !request.body().is_empty() {
            return self.client.fetch(request, PART_BYTES).await;
        }
        let response = self.client.send(request.map(|_| String::new()));
        let (head, body) = http_client::within(HEADERS_TIMEOUT, response).await?.into_parts();
        Ok(Response::from_parts(head, http_client::read_body(body, PART_BYTES).await?))
    }

    fn backoff(&self, has_response: bool) -> Backoff {
        let timeout = match *self.health.lock() {
            Health::Unknown if !has_response => self.retry_timeout.min(FIRST_CONTACT_TIMEOUT),
            Health::Unknown | Health::Up => self.retry_timeout,
            Health::Down => Duration::ZERO,
        };
        Backoff::new(RetryPolicy { first_delay: FIRST_RETRY_DELAY, attempts_max: u32::MAX, timeout })
    }

    fn connection_error(&self, error: http_client::Error) -> anyhow::Error {
        let hint = if error.kind == ErrorKind::Tls { ": TLS failed (a private CA needs --s3-ca-file)" } else { "" };
        anyhow::Error::new(error).context(format!("cannot reach S3 at {}{hint}", self.server))
    }
}
