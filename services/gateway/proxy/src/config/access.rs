//! The authentication and the client limits of a rule.

use std::{collections::BTreeMap, sync::Arc};

use gateway_table::{self as table, Message, Template};
use http::{HeaderName, HeaderValue, Method, header};
use ipnet::IpNet;

use super::{Invalid, networks};
use crate::{headers, limits::HEADERS_MAX, password, password_queue::StoredPassword, rate_limit::Allowance};

const BURST_MULTIPLIER: u32 = 5;

pub struct Authentication {
    /// Equal for equal settings.
    fingerprint: Vec<u8>,
    pub basic: Option<Basic>,
    pub external: Option<External>,
}

pub struct Basic {
    pub challenge: HeaderValue,
    pub user_header: Option<HeaderName>,
    pub users: BTreeMap<String, Arc<StoredPassword>>,
}

pub struct External {
    /// If empty, the Gateway's routes lead to the server.
    pub backend: String,
    pub url: Template,
    /// `None` keeps the client's method.
    pub method: Option<Method>,
    /// Set for Gateway API's filter, which sends only these of the client's headers.
    pub allowed_headers: Option<Vec<HeaderName>>,
    pub added_headers: Vec<(HeaderName, Template)>,
    pub response_headers: Vec<HeaderName>,
    pub sign_in_url: Option<Template>,
    pub always_sets_cookie: bool,
}

#[derive(PartialEq, Eq)]
pub struct ClientLimits {
    pub allowance: Allowance,
    pub exempt_sources: Vec<IpNet>,
}

impl PartialEq for Authentication {
    fn eq(&self, other: &Self) -> bool {
        self.fingerprint == other.fingerprint
    }
}

impl Authentication {
    /// Removes the settings from `source`, together with the entry that closes the rule on older proxies.
    pub(super) fn take(source: &mut table::Policy) -> Result<Option<Arc<Self>>, Invalid> {
        if !source.authenticates() {
            return Ok(None);
        }
        source.denied_sources.retain(|entry| entry != table::UNAUTHENTICATED);
        let (basic_auth, external_auth) = (source.basic_auth.take(), source.external_auth.take());
        let own = table::Policy { basic_auth, external_auth, ..table::Policy::default() };
        Ok(Some(Arc::new(Self {
            fingerprint: password::fingerprint(&own.encode_to_vec()),
            basic: own.basic_auth.map(|basic| Basic::new(*basic)).transpose()?,
            external: own.external_auth.map(|external| External::new(*external)).transpose()?,
        })))
    }
}

impl Basic {
    fn new(source: table::BasicAuth) -> Result<Self, Invalid> {
        let realm = source.realm.replace('\\', "\\\\").replace('"', "\\\"");
        Ok(Self {
            challenge: HeaderValue::try_from(format!("Basic realm=\"{realm}\""))?,
            user_header: (!source.user_header.is_empty()).then(|| identity_header(&source.user_header)).transpose()?,
            users: source.users.into_iter().map(|(name, hash)| (name, StoredPassword::new(hash))).collect(),
        })
    }
}

impl External {
    fn new(source: table::ExternalAuth) -> Result<Self, Invalid> {
        let method: Method = or(&source.method, "GET").parse()?;
        if method == Method::CONNECT || source.response_headers.len() > HEADERS_MAX {
            return Err(format!("authentication cannot use CONNECT, or copy more than {HEADERS_MAX} headers").into());
        }
        let (mut added_headers, mut allowed_headers) = (Vec::new(), None);
        let url = if let Some(filter) = &source.filter {
            let names = filter.request_headers.iter().map(|name| name.parse::<HeaderName>());
            allowed_headers = Some(names.collect::<Result<Vec<_>, _>>()?);
            let prefix = format!("/{}", filter.path_prefix.trim_start_matches('/').replace('$', "%24"));
            template(&format!("http://$http_host{}$request_uri", prefix.trim_end_matches('/')))?
        } else {
            for (name, value) in [
                ("x-original-url", "$scheme://$http_host$request_uri"),
                ("x-original-uri", "$request_uri"),
                ("x-original-method", "$request_method"),
                ("x-scheme", "$scheme"),
                ("x-auth-request-redirect", or(&source.request_redirect, "$request_uri")),
            ] {
                added_headers.push((HeaderName::from_static(name), template(value)?));
            }
            template(&source.url)?
        };
        Ok(Self {
            url,
            method: source.filter.is_none().then_some(method),
            allowed_headers,
            added_headers,
            response_headers: source
                .response_headers
                .iter()
                .map(|name| identity_header(name))
                .collect::<Result<_, _>>()?,
            sign_in_url: (!source.sign_in_url.is_empty()).then(|| sign_in_url(&source)).transpose()?,
            always_sets_cookie: source.always_sets_cookie,
            backend: source.backend,
        })
    }

    pub fn is_filter(&self) -> bool {
        self.allowed_headers.is_some()
    }
}

impl ClientLimits {
    pub(super) fn new(source: &table::ClientLimits, route: &str) -> Result<Self, Invalid> {
        let allowance = Allowance {
            // The hosts of an Ingress are separate routes below `KIND/NAMESPACE/NAME`.
            owner: route.split('/').take(3).collect::<Vec<_>>().join("/"),
            rates: [source.requests_per_second, source.requests_per_minute],
            burst_multiplier: if source.burst_multiplier == 0 { BURST_MULTIPLIER } else { source.burst_multiplier },
            connections: source.connections,
        };
        Ok(Self { allowance, exempt_sources: networks(&source.exempt_sources)? })
    }
}

pub(super) fn template(text: &str) -> Result<Template, Invalid> {
    Template::parse(text).ok_or_else(|| format!("{text:?} is too long, or has an unsupported variable").into())
}

fn or<'a>(text: &'a str, default: &'a str) -> &'a str {
    if text.is_empty() { default } else { text }
}

/// Appends the original URL as a parameter, unless the sign-in URL has that parameter.
fn sign_in_url(source: &table::ExternalAuth) -> Result<Template, Invalid> {
    let (mut url, parameter) = (template(&source.sign_in_url)?, format!("{}=", or(&source.redirect_parameter, "rd")));
    if !source.sign_in_url.split(['?', '&']).any(|pair| pair.starts_with(&parameter)) {
        let separator = if source.sign_in_url.contains('?') { '&' } else { '?' };
        url.0.extend(template(&format!("{separator}{parameter}$scheme://$http_host$escaped_request_uri"))?.0);
    }
    Ok(url)
}

fn identity_header(name: &str) -> Result<HeaderName, Invalid> {
    let name: HeaderName = name.parse()?;
    if headers::is_hop_by_hop(&name) || name == header::CONTENT_LENGTH || name == header::HOST {
        return Err(format!("authentication cannot set the header {name}").into());
    }
    Ok(name)
}
