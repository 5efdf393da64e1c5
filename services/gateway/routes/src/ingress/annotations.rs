//! The meaning of ingress-nginx's annotations.

use std::net::IpAddr;

use gateway_table::{Affinity, Cors, Filters, Header, PathKind, PathRewrite, Policy, Redirect};
use ipnet::IpNet;

use super::{
    access,
    reader::{Reader, is_word, split},
};
use crate::{
    key::{Key, Kind},
    route::{Transport, is_token},
};

/// The defaults of ingress-nginx.
const CORS_METHODS: &str = "GET,PUT,POST,DELETE,PATCH,OPTIONS";
const CORS_HEADERS: &str =
    "DNT,Keep-Alive,User-Agent,X-Requested-With,If-Modified-Since,Cache-Control,Content-Type,Range,Authorization";
const CORS_MAX_AGE_SECONDS: u32 = 1_728_000;
const TIMEOUT_MS: u64 = 60_000;

/// What applies to all HTTP paths of an Ingress.
#[derive(Default)]
pub struct Behavior {
    pub filters: Filters,
    pub policy: Policy,
    pub uses_regex: bool,
    pub app_root: Option<String>,
    pub redirects_www: bool,
    pub ssl_redirect: Option<bool>,
    pub forces_https: bool,
}

/// TLS to the backends of an Ingress.
#[derive(PartialEq, Eq)]
pub struct UpstreamTls {
    pub secret: Option<Key>,
    pub verifies: bool,
    pub name: Option<String>,
    pub sends_name: bool,
}

pub fn behavior(reader: &mut Reader<'_>, namespace: &str) -> Behavior {
    Behavior {
        filters: filters(reader),
        policy: policy(reader, namespace),
        uses_regex: reader.is_set("use-regex"),
        app_root: reader.parse("app-root", "a path below /", |path| {
            (is_word(path) && path.starts_with('/') && path != "/").then(|| path.to_owned())
        }),
        redirects_www: reader.is_set("from-to-www-redirect"),
        ssl_redirect: reader.flag("ssl-redirect"),
        forces_https: reader.is_set("force-ssl-redirect"),
    }
}

fn filters(reader: &mut Reader<'_>) -> Filters {
    let rewrite_path = reader.parse("rewrite-target", "a path with no variables except $1 to $9", |target| {
        let has_only_groups = target.split('$').skip(1).all(|rest| rest.starts_with(|c: char| c.is_ascii_digit()));
        let is_valid = target.starts_with(['/', '$']) && target.split('$').all(is_word) && has_only_groups;
        is_valid.then(|| PathRewrite { kind: PathKind::Regex.into(), value: target.to_owned() })
    });
    let mut filters = Filters {
        rewrite_path,
        rewrite_host: reader.word("upstream-vhost").unwrap_or_default(),
        redirect: redirect(reader, "temporal-redirect", 302).or_else(|| redirect(reader, "permanent-redirect", 301)),
        cors: reader.is_set("enable-cors").then(|| cors(reader)),
        ..Filters::default()
    };
    if let Some(value) = reader.word("x-forwarded-prefix") {
        filters
            .request_headers
            .get_or_insert_default()
            .set
            .push(Header { name: "x-forwarded-prefix".to_owned(), value });
    }
    // The proxy already keeps connections alive, and forwards upgrades.
    reader.parse("connection-proxy-header", "keep-alive or upgrade", |value| {
        ["keep-alive", "upgrade"].into_iter().find(|known| known.eq_ignore_ascii_case(value))
    });
    filters
}

fn redirect(reader: &mut Reader<'_>, name: &str, default_status: u32) -> Option<Redirect> {
    let redirect = reader.parse(name, "a URL, or SCHEME://HOST$request_uri", |url| {
        let (scheme, rest) = url.split_once("://").filter(|(scheme, _)| ["http", "https"].contains(scheme))?;
        let Some(authority) = rest.strip_suffix("$request_uri") else {
            return is_word(url).then(|| Redirect { location: url.to_owned(), ..Redirect::default() });
        };
        let (host, port) = authority.split_once(':').unwrap_or((authority, "0"));
        let port = port.parse::<u16>().ok()?.into();
        let is_valid = objects::validate::dns_subdomain(host).is_empty();
        is_valid.then(|| Redirect { scheme: scheme.to_owned(), hostname: host.to_owned(), port, ..Redirect::default() })
    })?;
    let status = reader.parse(&format!("{name}-code"), "301, 302, 303, 307 or 308", |code| {
        code.parse().ok().filter(|code| [301, 302, 303, 307, 308].contains(code))
    });
    Some(Redirect { status: status.unwrap_or(default_status), ..redirect })
}

fn cors(reader: &mut Reader<'_>) -> Cors {
    // An invalid list allows no origin, rather than the default of all.
    let mut is_restricted = false;
    let origins = reader.parse("cors-allow-origin", "a list of origins", |list| {
        is_restricted = true;
        Some(split(list)).filter(|origins| origins.iter().all(|origin| is_word(origin)))
    });
    let allow_origins = origins.unwrap_or_else(|| split(if is_restricted { "" } else { "*" }));
    // ingress-nginx sends a literal `*`, with which browsers reject credentials. The proxy would echo the origin instead.
    let allow_credentials =
        reader.flag("cors-allow-credentials").unwrap_or(true) && !allow_origins.iter().any(|origin| origin == "*");
    let mut names = |name, default| reader.list(name, "a list of names", is_token).unwrap_or_else(|| split(default));
    Cors {
        allow_methods: names("cors-allow-methods", CORS_METHODS),
        allow_headers: names("cors-allow-headers", CORS_HEADERS),
        expose_headers: names("cors-expose-headers", ""),
        max_age_seconds: reader.number("cors-max-age").unwrap_or(CORS_MAX_AGE_SECONDS),
        allow_origins,
        allow_credentials,
    }
}

fn policy(reader: &mut Reader<'_>, namespace: &str) -> Policy {
    let [connect, read, send] = ["proxy-connect-timeout", "proxy-read-timeout", "proxy-send-timeout"].map(|name| {
        reader.parse(name, "a number of seconds", |value| {
            Some(u64::from(value.trim_end_matches('s').parse::<u32>().ok()?) * 1000)
        })
    });
    let [allowed, legacy, denied] = ["allowlist-source-range", "whitelist-source-range", "denylist-source-range"]
        .map(|name| reader.list(name, "a list of addresses or CIDRs", is_network));
    reader.parse("satisfy", "all", |mode| (mode == "all").then_some(()));
    Policy {
        connect_timeout_ms: connect.unwrap_or(0),
        read_timeout_ms: read.or(send.map(|send| send.max(TIMEOUT_MS))).unwrap_or(0),
        body_bytes_max: reader.parse("proxy-body-size", "a size such as 8m", bytes).unwrap_or(0),
        allowed_sources: allowed.or(legacy).unwrap_or_default(),
        denied_sources: denied.unwrap_or_default(),
        affinity: affinity(reader),
        basic_auth: access::basic_auth(reader, namespace).map(Box::new),
        external_auth: access::external_auth(reader).map(Box::new),
        limits: access::limits(reader).map(Box::new),
        hash_key: access::template(reader, "upstream-hash-by").unwrap_or_default(),
        hsts: hsts(reader).unwrap_or_default(),
        ..Policy::default()
    }
}

/// There is no default, because a browser that has seen the header accepts neither HTTP nor an untrusted certificate.
fn hsts(reader: &mut Reader<'_>) -> Option<String> {
    reader.parse_key("forestay.dev/hsts", "a value such as max-age=31536000", |value| {
        access::header_value(value).filter(|value| value.starts_with("max-age="))
    })
}

pub fn is_network(text: &str) -> bool {
    text.parse::<IpNet>().is_ok() || text.parse::<IpAddr>().is_ok()
}

fn bytes(size: &str) -> Option<u64> {
    let size = size.to_ascii_lowercase();
    let scaled =
        [('k', 10), ('m', 20), ('g', 30)].into_iter().find_map(|(unit, shift)| Some((size.strip_suffix(unit)?, shift)));
    let (digits, shift) = scaled.unwrap_or((&size, 0));
    digits.parse::<u64>().ok()?.checked_mul(1 << shift)
}

fn affinity(reader: &mut Reader<'_>) -> Option<Affinity> {
    reader.parse("affinity", "cookie", |kind| (kind == "cookie").then_some(()))?;
    let name = reader.parse("session-cookie-name", "a cookie name", |name| is_token(name).then_some(name));
    let age = reader.number("session-cookie-max-age").or(reader.number("session-cookie-expires"));
    let mut attributes = vec![format!("Path={}", reader.word("session-cookie-path").as_deref().unwrap_or("/"))];
    attributes.extend(age.map(|seconds| format!("Max-Age={seconds}")));
    attributes.extend(reader.word("session-cookie-samesite").map(|mode| format!("SameSite={mode}")));
    attributes.extend(reader.word("session-cookie-domain").map(|domain| format!("Domain={domain}")));
    attributes.extend(reader.is_set("session-cookie-secure").then(|| "Secure".to_owned()));
    Some(Affinity { cookie_name: name.unwrap_or("INGRESSCOOKIE").to_owned(), cookie_attributes: attributes.join("; ") })
}

pub fn upstream(reader: &mut Reader<'_>, namespace: &str) -> (Transport, Option<UpstreamTls>) {
    let protocol = reader.parse("backend-protocol", "HTTP, HTTPS, GRPC or GRPCS", |name| {
        match name.to_ascii_uppercase().as_str() {
            "HTTP" => Some((Transport::Http, false)),
            "HTTPS" => Some((Transport::Http, true)),
            "GRPC" => Some((Transport::Grpc, false)),
            "GRPCS" => Some((Transport::Grpc, true)),
            _ => None,
        }
    });
    let (transport, uses_tls) = protocol.unwrap_or_default();
    (transport, uses_tls.then(|| upstream_tls(reader, namespace)))
}

fn upstream_tls(reader: &mut Reader<'_>, namespace: &str) -> UpstreamTls {
    let secret = reader.word("proxy-ssl-secret").and_then(|secret| {
        let (home, name) = secret.split_once('/').unwrap_or((namespace, &secret));
        if home != namespace {
            reader.errors.push(format!("annotation proxy-ssl-secret must name a Secret in namespace {namespace}"));
            return None;
        }
        Some(Key::new(Kind::Secret, namespace, name))
    });
    UpstreamTls {
        secret,
        verifies: reader.is_set("proxy-ssl-verify"),
        name: reader.word("proxy-ssl-name"),
        sends_name: reader.is_set("proxy-ssl-server-name"),
    }
}
