//! Sends requests over a pool of connections, and follows redirects for callers that ask for it.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures::future::BoxFuture;
use http::{HeaderValue, Request, header, request};
use http_body_util::{BodyExt, Empty, Full, combinators::UnsyncBoxBody};
use hyper::body::{Body, Incoming};
use hyper_util::{
    client::legacy,
    rt::{TokioExecutor, TokioTimer},
};
use process_runtime::tls::Trust;
use url::Url;

use crate::{
    body::read_body,
    certificates::{ClientIdentity, tls_config},
    connector::{Connector, Route},
    error::{BoxError, Error, ErrorKind},
    proxy::Proxies,
};

const USER_AGENT: &str = concat!("forestay/", env!("CARGO_PKG_VERSION"));
const IDLE_TIMEOUT: Duration = Duration::from_secs(90);
/// A silent HTTP/2 connection is pinged at this interval, and closed if the ping times out.
const PING_INTERVAL: Duration = Duration::from_secs(30);
const PING_TIMEOUT: Duration = Duration::from_secs(15);
const HEADERS_MAX: usize = 1000;
const REDIRECTS_MAX: usize = 10;

pub type Response = http::Response<Incoming>;

#[derive(Clone)]
pub struct Options {
    pub trust: Trust,
    pub identity: ClientIdentity,
    pub route: Route,
    /// HTTP/2 suits many small requests. Parallel downloads and protocol upgrades need HTTP/1.1.
    pub offers_http2: bool,
}

impl Options {
    /// HTTP/1.1 through the proxies of the environment, without a client certificate.
    pub fn new(trust: Trust) -> Self {
        let route = Route::Proxies(Arc::new(Proxies::from_env()));
        Self { trust, identity: ClientIdentity::Anonymous, route, offers_http2: false }
    }
}

/// Clones share connections. Only connecting has a timeout: callers limit the rest with [`crate::within`].
#[derive(Clone)]
pub struct Client {
    pool: legacy::Client<Connector, UnsyncBoxBody<Bytes, Error>>,
    route: Route,
}

impl Client {
    /// # Errors
    /// Returns an error if the client certificate is invalid.
    pub fn new(Options { trust, identity, route, offers_http2 }: Options) -> Result<Self, Error> {
        let pool = legacy::Client::builder(TokioExecutor::new())
            .timer(TokioTimer::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_TIMEOUT)
            .http2_keep_alive_interval(PING_INTERVAL)
            .http2_keep_alive_timeout(PING_TIMEOUT)
            .http1_title_case_headers(true)
            .http1_allow_obsolete_multiline_headers_in_responses(true)
            .http1_ignore_invalid_headers_in_responses(true)
            .http1_max_headers(HEADERS_MAX)
            .build(Connector { route: route.clone(), tls: tls_config(trust, identity)?, offers_http2 });
        Ok(Self { pool, route })
    }

    /// Sends one request with an absolute URL. Does not follow redirects.
    ///
    /// # Errors
    /// Returns an error if no response arrives. An error status is a response.
    pub fn send<B>(&self, request: Request<B>) -> BoxFuture<'_, Result<Response, Error>>
    where
        B: Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
    {
        let failed = |error: B::Error| Error::from_causes(ErrorKind::Interrupted, &*Into::<BoxError>::into(error));
        Box::pin(self.send_boxed(request.map(|body| body.map_err(failed).boxed_unsync())))
    }

    async fn send_boxed(&self, mut request: Request<UnsyncBoxBody<Bytes, Error>>) -> Result<Response, Error> {
        if !matches!(request.uri().scheme_str(), Some("http" | "https")) {
            return Err(Error::invalid("the URL must use http or https"));
        }
        let proxy = self.route.proxy(request.uri())?.filter(|proxy| proxy.forwards(request.uri()));
        if let Some(authorization) = proxy.and_then(|proxy| proxy.authorization()) {
            request.headers_mut().insert(header::PROXY_AUTHORIZATION, authorization);
        }
        request.headers_mut().entry(header::USER_AGENT).or_insert(HeaderValue::from_static(USER_AGENT));
        self.pool.request(request).await.map_err(|error| Error::from_causes(ErrorKind::Interrupted, &error))
    }

    /// Like [`Self::send`], and reads the whole response.
    ///
    /// # Errors
    /// Also returns an error if the body is truncated or exceeds `bytes_max`.
    pub async fn fetch(&self, request: Request<Bytes>, bytes_max: usize) -> Result<http::Response<Bytes>, Error> {
        let (head, body) = self.send(request.map(Full::new)).await?.into_parts();
        Ok(http::Response::from_parts(head, read_body(body, bytes_max).await?))
    }

    /// Sends a GET or HEAD request and follows redirects. Returns the last URL and its response.
    ///
    /// `prepare` supplies the method and headers for each URL, so no credential is carried over to another server. It
    /// returns `None` for a URL that must not be requested.
    ///
    /// # Errors
    /// Returns an error if a request fails, `prepare` rejects a URL, or there are too many redirects.
    pub async fn follow(
        &self,
        mut url: Url,
        prepare: &(dyn Fn(&Url) -> Option<request::Builder> + Sync),
    ) -> Result<(Url, Response), Error> {
        for _ in 0..=REDIRECTS_MAX {
            let rejected =
                || Error::invalid(format!("a redirect to {} is not allowed", url.origin().ascii_serialization()));
            let request = prepare(&url).ok_or_else(rejected)?.uri(url.as_str()).body(Empty::<Bytes>::new());
            let response = self.send(request.map_err(Error::invalid)?).await?;
            let location = response.headers().get(header::LOCATION).filter(|_| response.status().is_redirection());
            match location.and_then(|location| url.join(str::from_utf8(location.as_bytes()).ok()?).ok()) {
                Some(next) => url = next,
                None => return Ok((url, response)),
            }
        }
        Err(Error::invalid(format!("the request exceeded the limit of {REDIRECTS_MAX} redirects")))
    }
}
