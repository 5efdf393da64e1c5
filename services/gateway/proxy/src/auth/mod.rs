//! Authenticates a request before it is forwarded. Anything but an explicit success stops it. See docs/design/0114.

mod basic;
mod external;
mod subrequest;

use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Response, StatusCode, header, request::Parts};

use self::subrequest::Subrequest;
use crate::{
    budget::Payer,
    config::{Config, access::Authentication},
    download::Source,
    exchange::Exchange,
    failure::Failure,
    headers,
    state::Worker,
};

/// The prefixes of headers that applications commonly trust. They are removed even if the route does not list them.
const IDENTITY_PREFIXES: [&str; 7] =
    ["remote-", "x-remote-", "x-auth-request-", "x-webauth-", "x-authentik-", "x-forwarded-user", "x-forwarded-email"];

/// The authentication of one request.
pub struct Check {
    settings: Arc<Authentication>,
    payer: Arc<Payer>,
    subrequest: Option<Subrequest>,
}

pub enum Verdict {
    Allowed(Option<Box<SessionCookies>>),
    Denied(Box<Response<Source>>),
}

/// The cookies with which the authentication server renews a session.
pub struct SessionCookies {
    pub headers: HeaderMap,
    accompany_errors: bool,
}

impl Check {
    /// `head` must not be rewritten yet.
    pub fn new(
        settings: Arc<Authentication>,
        config: &Config,
        exchange: &Exchange,
        head: &Parts,
    ) -> Result<Self, Failure> {
        // Each route has its own account, so that waiting requests do not displace those of the namespace's other routes.
        let payer = exchange.assign(exchange.rule.as_ref().map_or("", |rule| rule.metrics.name.as_str()).into());
        payer.admit()?;
        let subrequest = settings.external.as_ref().map(|external| Subrequest::new(external, config, exchange, head));
        Ok(Self { subrequest: subrequest.transpose()?, settings, payer })
    }

    /// Replaces the identity headers in `head`. The client can send `body_bytes` in the meantime.
    pub async fn run(self, worker: &Worker, head: &mut Parts, body_bytes: usize) -> Result<Verdict, Failure> {
        let _reservation = self.payer.reserve(body_bytes + self.subrequest.as_ref().map_or(0, Subrequest::size));
        headers::remove_if(&mut head.headers, |name| {
            let name = name.as_str().as_bytes();
            IDENTITY_PREFIXES.iter().any(|prefix| name.get(..prefix.len()).is_some_and(|start| is_alike(start, prefix)))
        });
        if let Some(settings) = &self.settings.basic
            && !basic::verify(settings, &worker.shared.passwords, &self.payer.holder, &mut head.headers).await?
        {
            let challenge = HeaderMap::from_iter([(header::WWW_AUTHENTICATE, settings.challenge.clone())]);
            return Ok(denied(StatusCode::UNAUTHORIZED, challenge, head));
        }
        match self.settings.external.as_ref().zip(self.subrequest) {
            Some((settings, subrequest)) => external::verify(settings, subrequest, worker, &self.payer, head).await,
            None => Ok(Verdict::Allowed(None)),
        }
    }
}

impl SessionCookies {
    pub fn add_to(&self, response: &mut Response<Source>) {
        if self.accompany_errors || response.status().as_u16() < 400 {
            copy(&self.headers, &header::SET_COOKIE, response.headers_mut());
        }
    }
}

fn denied(status: StatusCode, headers: HeaderMap, request: &Parts) -> Verdict {
    let body = if request.method == Method::HEAD { Bytes::new() } else { format!("{status}\n").into() };
    let mut response = Response::new(Source::Local(body));
    *response.status_mut() = status;
    *response.headers_mut() = headers;
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("text/plain"));
    Verdict::Denied(Box::new(response))
}

fn copy(from: &HeaderMap, name: &HeaderName, to: &mut HeaderMap) {
    for value in from.get_all(name) {
        to.append(name, value.clone());
    }
}

/// Removes `name`, and the names that a backend could confuse with it.
fn remove_variants(all: &mut HeaderMap, name: &HeaderName) {
    headers::remove_if(all, |other| is_alike(other.as_str().as_bytes(), name.as_str()));
}

/// CGI-style servers turn `-`, and some also other punctuation, into `_`.
fn is_alike(first: &[u8], second: &str) -> bool {
    let fold = |byte: u8| if byte.is_ascii_alphanumeric() { byte } else { b'_' };
    first.iter().copied().map(fold).eq(second.bytes().map(fold))
}
