//! Opens the connections of a client: TCP, then a proxy's tunnel, then TLS.

use std::{
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use futures::future::BoxFuture;
use http::Uri;
use hyper_util::{
    client::legacy::connect::{
        self, HttpConnector,
        proxy::{SocksV5, Tunnel},
    },
    rt::TokioIo,
};
use rustls::{ClientConfig, pki_types::ServerName};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_rustls::TlsConnector;
use tower::{Service, ServiceExt};

use crate::{
    error::{BoxError, Error, ErrorKind},
    proxy::{Proxies, Proxy, host, is_https, port},
};

/// Includes the proxy's and the TLS handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);
const TCP_KEEPALIVE: Duration = Duration::from_secs(30);

pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// Opens connections to a server that DNS cannot find, such as a Service.
pub trait Dial: Send + Sync {
    fn dial(&self) -> BoxFuture<'_, Result<Box<dyn Stream>, BoxError>>;
}

/// How a client reaches servers.
#[derive(Clone)]
pub enum Route {
    Direct,
    Proxies(Arc<Proxies>),
    Custom(Arc<dyn Dial>),
}

impl Route {
    pub(crate) fn proxy(&self, server: &Uri) -> Result<Option<Proxy>, Error> {
        match self {
            Self::Proxies(proxies) => proxies.select(server),
            Self::Direct | Self::Custom(_) => Ok(None),
        }
    }
}

#[derive(Clone)]
pub(crate) struct Connector {
    pub route: Route,
    pub tls: Arc<ClientConfig>,
    pub offers_http2: bool,
}

impl Connector {
    async fn connect(mut self, server: Uri) -> Result<Connection, Error> {
        let proxy = self.route.proxy(&server)?;
        let stream = match (&self.route, &proxy) {
            (Route::Custom(custom), _) => custom.dial().await.map_err(|error| unreachable(&*error))?,
            (_, Some(proxy)) => (self.connect_through(proxy, &server).await)
                .map_err(|error| Error::new(error.kind, format!("proxy {}: {error}", proxy.uri)))?,
            (_, None) => connect_tcp(server.clone()).await?,
        };
        if !is_https(&server) {
            let is_forwarded = proxy.is_some_and(|proxy| proxy.forwards(&server));
            return Ok(Connection { stream, is_http2: false, is_forwarded });
        }
        if self.offers_http2 {
            Arc::make_mut(&mut self.tls).alpn_protocols.insert(0, b"h2".to_vec());
        }
        let name = ServerName::try_from(host(&server).to_owned()).map_err(Error::invalid)?;
        let stream = TlsConnector::from(self.tls).connect(name, stream).await.map_err(|error| unreachable(&error))?;
        let is_http2 = stream.get_ref().1.alpn_protocol() == Some(b"h2");
        Ok(Connection { stream: Box::new(stream), is_http2, is_forwarded: false })
    }

    async fn connect_through(&self, proxy: &Proxy, server: &Uri) -> Result<Box<dyn Stream>, Error> {
        let direct = Self { route: Route::Direct, tls: self.tls.clone(), offers_http2: false };
        let target = format!("{}:{}", server.host().unwrap_or_default(), port(server));
        let target: Uri = target.parse().map_err(Error::invalid)?;
        let connection = if proxy.forwards(server) {
            direct.oneshot(proxy.uri.clone()).await?
        } else if proxy.is_socks() {
            let mut socks = SocksV5::new(proxy.uri.clone(), direct);
            if let Some((username, password)) = proxy.login.clone() {
                socks = socks.with_auth(username, password);
            }
            socks.oneshot(target).await.map_err(|error| unreachable(&error))?
        } else {
            let mut tunnel = Tunnel::new(proxy.uri.clone(), direct);
            if let Some(authorization) = proxy.authorization() {
                tunnel = tunnel.with_auth(authorization);
            }
            tunnel.oneshot(target).await.map_err(|error| unreachable(&error))?
        };
        Ok(connection.into_inner().stream)
    }
}

/// Races IPv6 and IPv4 if the host has both (RFC 6555).
async fn connect_tcp(server: Uri) -> Result<Box<dyn Stream>, Error> {
    let mut tcp = HttpConnector::new();
    tcp.enforce_http(false);
    tcp.set_nodelay(true);
    tcp.set_keepalive(Some(TCP_KEEPALIVE));
    // The host's addresses share this time, so one that drops packets does not use all of it.
    tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));
    Ok(Box::new(tcp.oneshot(server).await.map_err(|error| unreachable(&error))?.into_inner()))
}

fn unreachable(error: &(dyn std::error::Error + 'static)) -> Error {
    Error::from_causes(ErrorKind::Unreachable, error)
}

impl Service<Uri> for Connector {
    type Response = TokioIo<Connection>;
    type Error = Error;
    type Future = BoxFuture<'static, Result<Self::Response, Error>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, server: Uri) -> Self::Future {
        let connecting = tokio::time::timeout(CONNECT_TIMEOUT, self.clone().connect(server));
        Box::pin(async move {
            let late = |_| Error::new(ErrorKind::Unreachable, format!("connection timeout after {CONNECT_TIMEOUT:?}"));
            connecting.await.map_err(late)?.map(TokioIo::new)
        })
    }
}

pub(crate) struct Connection {
    stream: Box<dyn Stream>,
    is_http2: bool,
    /// The peer is a proxy that needs absolute URLs in requests.
    is_forwarded: bool,
}

impl connect::Connection for Connection {
    fn connected(&self) -> connect::Connected {
        let connected = connect::Connected::new().proxy(self.is_forwarded);
        if self.is_http2 { connected.negotiated_h2() } else { connected }
    }
}

impl AsyncRead for Connection {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match Pin::new(&mut self.stream).poll_read(cx, buffer) {
            // Many servers close without TLS's close_notify, which Go accepts. HTTP detects a truncated body by its length.
            Poll::Ready(Err(error)) if error.kind() == io::ErrorKind::UnexpectedEof => Poll::Ready(Ok(())),
            other => other,
        }
    }
}

impl AsyncWrite for Connection {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
