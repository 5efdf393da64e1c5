//! HTTPS clients of servers that the cluster's users run: webhooks and aggregated API servers. Connections are kept and shared.

use std::{
    collections::HashMap,
    fmt,
    future::Future,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use anyhow::{Context as _, bail, ensure};
use axum::body::Body;
use bytes::Bytes;
use http::{Request, Response, Uri, uri::PathAndQuery};
use http_body_util::{BodyExt, Limited};
use hyper_util::{
    client::legacy::{
        Client,
        connect::{self, Connection},
    },
    rt::{TokioExecutor, TokioIo, TokioTimer},
};
use parking_lot::Mutex;
use process_runtime::tls::{Identity, Trust};
use rustls::{ClientConfig, pki_types::ServerName};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpStream,
};
use tokio_rustls::TlsConnector;
use tower::Service;

use crate::backends::{Backends, CONNECT_TIMEOUT, Stream};

/// Unused connections are closed after this time.
const IDLE_TIMEOUT: Duration = Duration::from_secs(90);
/// An HTTP/2 connection without traffic is tried at this interval, and given up without an answer.
const PING_INTERVAL: Duration = Duration::from_secs(30);
const PING_TIMEOUT: Duration = Duration::from_secs(15);
/// Clients that are kept. When there are more, most belong to configurations of the past: all are made anew.
const CLIENTS_MAX: usize = 1000;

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
    backends: Backends,
    clients: Mutex<HashMap<ServerAddress, ServiceClient>>,
}

impl ServiceClients {
    pub fn new(backends: Backends) -> Self {
        Self { backends, clients: Mutex::default() }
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
    http: Client<Connector, Body>,
    /// Connections of HTTP/1.1, which may change to another protocol.
    upgrades: Client<Connector, Body>,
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
            Trust::Certificates(rustls_native_certs::load_native_certs().certs)
        } else {
            Trust::from_pem(std::str::from_utf8(&server.ca_bundle).context("the caBundle is no text")?)?
        };
        let location = Arc::new(server.location.clone());
        let name = ServerName::try_from(location.host()).with_context(|| format!("{location} has no valid name"))?;
        let client = |alpn: &[&str]| {
            let tls = trust.clone().client_config(identity, alpn)?;
            let connector =
                Connector { backends: backends.clone(), location: location.clone(), name: name.clone(), tls };
            let mut builder = Client::builder(TokioExecutor::new());
            builder.timer(TokioTimer::new()).pool_timer(TokioTimer::new()).pool_idle_timeout(IDLE_TIMEOUT);
            builder.http2_keep_alive_interval(PING_INTERVAL).http2_keep_alive_timeout(PING_TIMEOUT);
            Ok::<_, anyhow::Error>(builder.build(connector))
        };
        Ok(Self { http: client(&["h2", "http/1.1"])?, upgrades: client(&["http/1.1"])?, location })
    }

    /// Sends a request. Its URI is a path with a query. Redirects are not followed.
    ///
    /// # Errors
    /// The server cannot be reached, has a wrong certificate, or does not answer with HTTP.
    pub async fn send(&self, request: Request<Body>) -> anyhow::Result<Response<Body>> {
        Self::send_with(&self.http, &self.location, request).await
    }

    /// As [`Self::send`], for a request to change the protocol.
    ///
    /// # Errors
    /// As [`Self::send`].
    pub async fn send_upgrade(&self, request: Request<Body>) -> anyhow::Result<Response<Body>> {
        Self::send_with(&self.upgrades, &self.location, request).await
    }

    async fn send_with(
        client: &Client<Connector, Body>,
        location: &Location,
        mut request: Request<Body>,
    ) -> anyhow::Result<Response<Body>> {
        let path = request.uri().path_and_query().map_or("/", PathAndQuery::as_str);
        *request.uri_mut() = format!("{location}{path}").parse()?;
        Ok(client.request(request).await?.map(Body::new))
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
            let (parts, body) = self.send(request).await?.into_parts();
            let body = Limited::new(body, bytes_max).collect().await;
            let body = body.map_err(|error| anyhow::anyhow!("read the answer of {}: {error}", self.location))?;
            Ok(Response::from_parts(parts, body.to_bytes()))
        };
        let timed_out = || format!("{} did not answer within {} s", self.location, timeout.as_secs_f32());
        tokio::time::timeout(timeout, answer).await.with_context(timed_out)?
    }
}

/// Opens connections to one server.
#[derive(Clone)]
struct Connector {
    /// `None` if the server is no Service.
    backends: Option<Backends>,
    location: Arc<Location>,
    name: ServerName<'static>,
    tls: Arc<ClientConfig>,
}

impl Connector {
    async fn connect(self) -> anyhow::Result<TokioIo<Connected>> {
        let stream: Box<dyn Stream> = match &*self.location {
            Location::Service { namespace, name, port } => {
                let backends = self.backends.context("this client has no way to Services")?;
                backends.of_service(namespace, name, *port).await?.connect().await?
            }
            Location::Host { name, port, .. } => Box::new(TcpStream::connect((name.as_str(), *port)).await?),
        };
        if !self.location.is_encrypted() {
            return Ok(TokioIo::new(Connected { stream, is_http2: false }));
        }
        let stream = TlsConnector::from(self.tls).connect(self.name, stream).await?;
        let is_http2 = stream.get_ref().1.alpn_protocol() == Some(b"h2");
        Ok(TokioIo::new(Connected { stream: Box::new(stream), is_http2 }))
    }
}

impl Service<Uri> for Connector {
    type Response = TokioIo<Connected>;
    type Error = anyhow::Error;
    type Future = Pin<Box<dyn Future<Output = anyhow::Result<Self::Response>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<anyhow::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        let connector = self.clone();
        Box::pin(async move {
            let location = connector.location.clone();
            let connected = tokio::time::timeout(CONNECT_TIMEOUT, connector.connect()).await;
            connected.with_context(|| format!("{location} does not accept connections"))?
        })
    }
}

/// A connection, which tells its HTTP version.
struct Connected {
    stream: Box<dyn Stream>,
    is_http2: bool,
}

impl Connection for Connected {
    fn connected(&self) -> connect::Connected {
        let connected = connect::Connected::new();
        if self.is_http2 { connected.negotiated_h2() } else { connected }
    }
}

impl AsyncRead for Connected {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<std::io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buffer)
    }
}

impl AsyncWrite for Connected {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<std::io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<std::io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<std::io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
