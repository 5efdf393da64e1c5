//! The request to an authentication server. It only ever goes to a backend of the table: no name is resolved.

use std::sync::Arc;

use http::{HeaderName, HeaderValue, Method, Request, Uri, header, request::Parts};

use super::remove_variants;
use crate::{
    config::{Config, access::External, backend::Backend, filters::Url},
    exchange::Exchange,
    failure::Failure,
    headers,
    limits::WAITING_BYTES,
    path, variables,
};

const ALWAYS_SENT: [&str; 4] = ["authorization", "x-forwarded-for", "x-forwarded-proto", "x-real-ip"];
/// A server may prefer these to the headers that the proxy sets, and a trusted load balancer may pass on a client's.
const NEVER_SENT: [&str; 3] = ["x-forwarded-uri", "x-forwarded-method", "content-length"];

pub struct Subrequest {
    pub backend: Arc<Backend>,
    pub head: Parts,
    pub sign_in_url: Option<HeaderValue>,
}

impl Subrequest {
    pub fn new(settings: &External, config: &Config, exchange: &Exchange, original: &Parts) -> Result<Self, Failure> {
        let url = Uri::try_from(variables::expand(&settings.url, original)?.as_bytes()).map_err(|_| path::INVALID)?;
        let authority = url.authority().and_then(|authority| HeaderValue::from_str(authority.as_str()).ok());
        let authority = authority.ok_or(headers::INVALID_HOST)?;
        let target = url.query().map_or_else(|| url.path().to_owned(), |query| format!("{}?{query}", url.path()));
        let (mut head, ()) = Request::new(()).into_parts();
        head.method = settings.method.as_ref().unwrap_or(&original.method).clone();
        head.uri = Uri::try_from(target).map_err(|_| path::INVALID)?;
        head.headers.clone_from(&original.headers);
        headers::remove_if(&mut head.headers, |name| !is_sent(settings, name));
        head.headers.insert(header::HOST, authority.clone());
        // The server may choose its policy by this header, so it must name the host that was routed.
        head.headers.insert(headers::FORWARDED_HOST, exchange.host.clone());
        if settings.is_filter() || head.method != Method::GET {
            head.headers.insert(header::CONTENT_LENGTH, HeaderValue::from_static("0"));
        }
        for (name, value) in &settings.added_headers {
            remove_variants(&mut head.headers, name);
            head.headers.insert(name, variables::expand(value, original)?);
        }
        let backend = if settings.backend.is_empty() && !settings.is_filter() {
            let host = headers::hostname(&authority)?;
            route(config, exchange, &host, &url, &mut head)
                .ok_or_else(|| format!("its URL needs a route without a login, in this namespace, for host {host}"))
        } else {
            config.backends.get(settings.backend.as_str()).cloned().ok_or_else(|| Failure::NoBackend.to_string())
        };
        let sign_in_url = settings.sign_in_url.as_ref().map(|url| variables::expand(url, original)).transpose()?;
        Ok(Self { backend: backend.map_err(Failure::Authentication)?, head, sign_in_url })
    }

    pub fn size(&self) -> usize {
        let urls = variables::target(&self.head).len() + self.sign_in_url.as_ref().map_or(0, HeaderValue::len);
        WAITING_BYTES + headers::size(&self.head.headers) + urls
    }
}

fn is_sent(settings: &External, name: &HeaderName) -> bool {
    if headers::is_hop_by_hop(name) || NEVER_SENT.contains(&name.as_str()) {
        return false;
    }
    ALWAYS_SENT.contains(&name.as_str())
        || settings.allowed_headers.as_ref().is_none_or(|allowed| allowed.contains(name))
}

/// Finds the backend among the Gateway's routes, and applies that route's filters to `head`.
fn route(config: &Config, exchange: &Exchange, host: &str, url: &Uri, head: &mut Parts) -> Option<Arc<Backend>> {
    let is_https = url.scheme_str() == Some("https");
    let path = path::normalize(url.path()).ok().filter(|normalized| path::lenient(normalized) == *normalized)?;
    let (site, candidate) = [if is_https { 443 } else { 80 }, exchange.session.port].into_iter().find_map(|port| {
        let site = config.index.site(port, host)?;
        Some((site, site.find(host, &path, head)?))
    })?;
    let (rule, policy) = (&candidate.rule, candidate.rule.policy());
    // A catch-all route would approve requests that were meant for a server outside the cluster.
    let is_intended = site.names(host, candidate) || headers::hostname(&exchange.host).is_ok_and(|own| own == host);
    // Any tenant can claim a host that is not reserved.
    let is_public = !policy.restricts_sources() && site.listener.source.client_validation.is_none();
    let is_trusted = rule.namespace == exchange.rule.as_ref()?.namespace || site.is_reserved(host) && is_public;
    if !is_intended || !is_trusted || policy.authentication.is_some() || rule.admit(exchange.client).is_err() {
        return None;
    }
    let (target, mut rewrite) = (rule.choose_target()?, None);
    for filters in rule.filters(Some(target)) {
        if filters.redirect.is_some() {
            return None;
        }
        filters.request_headers.apply(&mut head.headers);
        rewrite = filters.rewrite_path.as_ref().or(rewrite);
    }
    let url = Url { is_https, host, port: exchange.session.port, path: &path, query: url.query() };
    head.uri = Uri::try_from(url.target(rewrite, &candidate.matcher.path).ok()?).ok()?;
    config.backends.get(rule.targets[target].backend.as_str()).cloned()
}
