//! HTTPS clients of servers that the cluster's users run: webhooks and aggregated API servers. Connections are kept and shared.

use std::{collections::HashMap, fmt, sync::Arc, time::Duration};

use anyhow::{Context as _, bail, ensure};
use axum::body::Body;
use bytes::Bytes;
use futures::future::BoxFuture;
use http::{Request, Response, StatusCode, Uri, uri::PathAndQuery};
use http_body_util::Full;
use http_client::{Backoff, BoxError, Client, ClientIdentity, Dial, Options, RetryPolicy, Route, Stream, Trust};
use parking_lot::Mutex;
use process_runtime::tls::Identity;
use tokio::sync::Semaphore;

use crate::{backends::Backends, slow_calls::SlowCalls};

/// Like client-go, a call is repeated up to ten times if the server asks for that with `Retry-After`.
const ATTEMPTS_MAX: u32 = 11;
/// Clients that are kept. When there are more, most belong to configurations of the past: all are made anew.
const CLIENTS_MAX: usize = 1000;
/// Total size of the incomplete responses of one server.
const BUFFERED_BYTES_MAX: usize = 64 << 20;

/// A server, and the certificates that it may have.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ServerAddress {
    pub location: Location,
    /// Certificate authorities in PEM format. Empty: those that this machine trusts.
    pub ca_bundle: Bytes,
    /// Accepts any certificate.
    pub skips_verification: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Location {
    /// A Service of the cluster. The server's certificate is for `NAME.NAMESPACE.svc`.
    Service { namespace: String, name: String, port: u16 },
    /// `https://HOST[:PORT]`, as this machine reaches it. Without encryption `http://`.
    Host { name: String, port: u16, is_encrypted: bool },
}

impl Location {
    /// The host and port of an https URL.
    ///
    /// # Errors
    /// It is no https URL.
    pub(crate) fn of_url(url: &Uri) -> anyhow::Result<Self> {
        ensure!(url.scheme_str() == Some("https"), "the URL {url} does not begin with https://");
        Self::of_http_url(url)
    }

    /// As [`Self::of_url`], also for a URL that begins with `http://`.
    ///
    /// # Errors
    /// It is neither.
    pub(crate) fn of_http_url(url: &Uri) -> anyhow::Result<Self> {
        let is_encrypted = match url.scheme_str() {
            Some("https") => true,
            Some("http") => false,
            _ => bail!("the URL {url} does not begin with https://"),
        };
        let authority = url.authority().context("the URL has no host")?;
        let name = authority.host().trim_matches(['[', ']']).to_owned();
        let port = authority.port_u16().unwrap_or(if is_encrypted { 443 } else { 80 });
        Ok(Self::Host { name, port, is_encrypted })
    }

    fn is_encrypted(&self) -> bool {
        !matches!(self, Self::Host { is_encrypted: false, .. })
    }

    /// What the server's certificate is for.
    fn host(&self) -> String {
        match self {
            Self::Service { namespace, name, .. } => format!("{name}.{namespace}.svc"),
            Self::Host { name, .. } => name.clone(),
        }
    }
}

/// "https://web.default.svc:443"
impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Service { port, .. } | Self::Host { port, .. }) = self;
        let scheme = if self.is_encrypted() { "https" } else { "http" };
        let host = self.host();
        if host.contains(':') { write!(f, "{scheme}://[{host}]:{port}") } else { write!(f, "{scheme}://{host}:{port}") }
    }
}

/// Clients by the address of their server.
pub struct ServiceClients {
    pub slow_calls: SlowCalls,
    backends: Backends,
    clients: Mutex<HashMap<ServerAddress, ServiceClient>>,
}

impl ServiceClients {
    pub fn new(backends: Backends) -> Self {
        Self { slow_calls: SlowCalls::default(), backends, clients: Mutex::default() }
    }

    /// The client of a server. It shows no certificate.
    ///
    /// # Errors
    /// The certificate authorities cannot be read.
    pub fn client(&self, server: &ServerAddress) -> anyhow::Result<ServiceClient> {
        if let Some(client) = self.clients.lock().get(server) {
            return Ok(client.clone());
        }
        let client = self.client_as(server, None)?;
        let mut clients = self.clients.lock();
        if clients.len() >= CLIENTS_MAX {
            clients.clear();
        }
        clients.insert(server.clone(), client.clone());
        Ok(client)
    }

    /// A new client, which shows a certificate. The caller keeps it.
    ///
    /// # Errors
    /// The certificate or the certificate authorities cannot be read.
    pub fn client_as(&self, server: &ServerAddress, identity: Option<&Identity>) -> anyhow::Result<ServiceClient> {
        ServiceClient::new(Some(self.backends.clone()), server, identity)
    }
}

/// Sends requests to one server. Clones share connections.
#[derive(Clone)]
pub struct ServiceClient {
    location: Arc<Location>,
    http: Client,
    /// Connections of HTTP/1.1, which may change to another protocol.
    upgrades: Client,
    /// One permit for each byte of [`BUFFERED_BYTES_MAX`].
    buffer: Arc<Semaphore>,
}

impl ServiceClient {
    /// A client of a server that is no Service.
    ///
    /// # Errors
    /// The certificate or the certificate authorities cannot be read.
    pub(crate) fn of_host(server: &ServerAddress, identity: Option<&Identity>) -> anyhow::Result<Self> {
        Self::new(None, server, identity)
    }

    fn new(backends: Option<Backends>, server: &ServerAddress, identity: Option<&Identity>) -> anyhow::Result<Self> {
        let trust = if server.skips_verification {
            Trust::Anyone
        } else if server.ca_bundle.is_empty() {
            Trust::Certificates(http_client::system_roots())
        } else {
            Trust::from_pem(std::str::from_utf8(&server.ca_bundle).context("the caBundle is not valid PEM data")?)?
        };
        let mut options = Options::new(trust);
        if let Some(identity) = identity {
            options.identity = ClientIdentity::Rotating(Arc::new(identity.clone()));
        }
        if let Location::Service { namespace, name, port } = server.location.clone() {
            let backends = backends.context("this client cannot reach Services")?;
            options.route = Route::Custom(Arc::new(ServiceDialer { backends, namespace, name, port }));
        }
        Ok(Self {
            http: Client::new(Options { offers_http2: true, ..options.clone() })?,
            upgrades: Client::new(options)?,
            buffer: Arc::new(Semaphore::new(BUFFERED_BYTES_MAX)),
            location: Arc::new(server.location.clone()),
        })
    }

    /// Sends a request. Its URI is a path with a query. Redirects are not followed.
    ///
    /// # Errors
    /// The server cannot be reached, has a wrong certificate, or does not answer with HTTP.
    pub async fn send(&self, request: Request<Body>) -> anyhow::Result<Response<Body>> {
        Ok(self.http.send(self.with_absolute_url(request)?).await?.map(Body::new))
    }

    /// As [`Self::send`], for a request to change the protocol.
    ///
    /// # Errors
    /// As [`Self::send`].
    pub async fn send_upgrade(&self, request: Request<Body>) -> anyhow::Result<Response<Body>> {
        Ok(self.upgrades.send(self.with_absolute_url(request)?).await?.map(Body::new))
    }

    fn with_absolute_url<B>(&self, mut request: Request<B>) -> anyhow::Result<Request<B>> {
        let path = request.uri().path_and_query().map_or("/", PathAndQuery::as_str);
        *request.uri_mut() = format!("{}{path}", self.location).parse()?;
        Ok(request)
    }

    /// Sends a request, and reads the whole answer.
    ///
    /// # Errors
    /// As [`Self::send`], or if the answer takes longer than `timeout` or has more than `bytes_max` bytes.
    pub async fn call(
        &self,
        request: Request<Body>,
        timeout: Duration,
        bytes_max: usize,
    ) -> anyhow::Result<Response<Bytes>> {
        let answer = async {
            let response = self.http.send(self.with_absolute_url(request)?).await?;
            self.read(response, bytes_max)
                .await
                .with_context(|| format!("cannot read the response from {}", self.location))
        };
        let timed_out = || format!("{} did not respond within {} s", self.location, timeout.as_secs_f32());
        tokio::time::timeout(timeout, answer).await.with_context(timed_out)?
    }

    /// Sends a review to a webhook and reads the response. Retries within `timeout` if the webhook sends `Retry-After`.
    pub(crate) async fn review(
        &self,
        request: Request<Bytes>,
        timeout: Duration,
        bytes_max: usize,
    ) -> anyhow::Result<Response<Bytes>> {
        let request = self.with_absolute_url(request)?;
        let mut backoff =
            Backoff::new(RetryPolicy { first_delay: Duration::ZERO, attempts_max: ATTEMPTS_MAX, timeout });
        let attempts = async {
            loop {
                let response = self.http.send(request.clone().map(Full::new)).await?;
                let response = self.read(response, bytes_max).await?;
                let is_busy = response.status() == StatusCode::TOO_MANY_REQUESTS || response.status().is_server_error();
                let delay = http_client::retry_after(response.headers()).filter(|_| is_busy);
                if delay.is_none() || !backoff.wait(delay).await {
                    return anyhow::Ok(response);
                }
            }
        };
        // Kubernetes' users know this message.
        tokio::time::timeout(timeout, attempts).await.ok().context("context deadline exceeded")?
    }

    /// Reads a whole response. Fails instead of waiting for buffer space, because a paused HTTP/2 stream blocks the others.
    async fn read(&self, response: http_client::Response, bytes_max: usize) -> anyhow::Result<Response<Bytes>> {
        let (head, mut body) = response.into_parts();
        let (mut bytes, mut reserved) = (Vec::new(), self.buffer.try_acquire_many(0)?);
        while let Some(chunk) = http_client::next_chunk(&mut body).await? {
            ensure!(bytes.len() + chunk.len() <= bytes_max, "the response exceeds {} MiB", bytes_max >> 20);
            let Ok(permit) = self.buffer.try_acquire_many(u32::try_from(chunk.len())?) else {
                bail!("the server's concurrent responses exceed {} MiB", BUFFERED_BYTES_MAX >> 20);
            };
            reserved.merge(permit);
            bytes.extend_from_slice(&chunk);
        }
        Ok(Response::from_parts(head, bytes.into()))
    }
}

/// Connects to an endpoint of a Service, never through a proxy.
struct ServiceDialer {
    backends: Backends,
    namespace: String,
    name: String,
    port: u16,
}

impl ServiceDialer {
    async fn connect(&self) -> anyhow::Result<Box<dyn Stream>> {
        let backend = self.backends.of_service(&self.namespace, &self.name, self.port).await?;
        backend.connect().await
    }
}

impl Dial for ServiceDialer {
    fn dial(&self) -> BoxFuture<'_, Result<Box<dyn Stream>, BoxError>> {
        Box::pin(async move { self.connect().await.map_err(BoxError::from) })
    }
}

#[cfg(test)]
mod tests {
    use futures::{StreamExt, stream};

    use super::*;

    async fn client_of(router: axum::Router) -> ServiceClient {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let location = Location::Host { name: "127.0.0.1".into(), port, is_encrypted: false };
        tokio::spawn(async { axum::serve(listener, router).await });
        let server = ServerAddress { location, ca_bundle: Bytes::new(), skips_verification: false };
        ServiceClient::of_host(&server, None).unwrap()
    }

    #[tokio::test]
    async fn incomplete_responses_share_one_limit() {
        let router = axum::Router::new().fallback(|| {
            let chunks = stream::repeat(Bytes::from(vec![0; 1 << 20])).take(30).chain(stream::pending());
            std::future::ready(Body::from_stream(chunks.map(Ok::<_, BoxError>)))
        });
        let client = client_of(router).await;
        let calls = (0..3).map(|_| client.review(Request::new(Bytes::new()), Duration::from_secs(60), 32 << 20));
        let error = futures::future::try_join_all(calls).await.unwrap_err();
        assert_eq!(error.to_string(), "the server's concurrent responses exceed 64 MiB");
        assert_eq!(client.buffer.available_permits(), BUFFERED_BYTES_MAX);
    }

    #[tokio::test]
    async fn review_is_retried_only_with_retry_after() {
        let responses =
            Arc::new(Mutex::new(vec![(200, "other"), (500, "other"), (503, "retry-after"), (429, "retry-after")]));
        let router = axum::Router::new().fallback(move || {
            let (status, header) = responses.lock().pop().unwrap();
            std::future::ready((StatusCode::from_u16(status).unwrap(), [(header, "0")]))
        });
        let client = client_of(router).await;
        let response = client.review(Request::new(Bytes::new()), Duration::from_secs(60), 100).await;
        assert_eq!(response.unwrap().status(), 500);
    }

    #[test]
    fn a_location_is_an_https_url() {
        let of = |url: &str| Location::of_url(&url.parse().unwrap()).map(|location| location.to_string());
        assert_eq!(of("https://hooks.example/review?x=1").unwrap(), "https://hooks.example:443");
        assert_eq!(of("https://[::1]:8443/").unwrap(), "https://[::1]:8443");
        assert!(of("http://hooks.example").is_err());
        let local = Location::of_http_url(&"http://127.0.0.1/events".parse().unwrap()).unwrap();
        assert_eq!(local.to_string(), "http://127.0.0.1:80");
        let service = Location::Service { namespace: "shop".into(), name: "hooks".into(), port: 8443 };
        assert_eq!(service.to_string(), "https://hooks.shop.svc:8443");
    }
}
