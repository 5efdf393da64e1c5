//! Routes: which requests they match, and how these are handled.

use prost::{Enumeration, Message};

use crate::access::{BasicAuth, ClientLimits, ExternalAuth};

/// An HTTPRoute, GRPCRoute, TLSRoute, or one host of an Ingress.
///
/// The proxy orders the matches of a host name by: `priority`; exact paths, then regular expressions, then prefixes;
/// length of the path; presence of a method; number of headers and cookies; number of query parameters; `created`; the
/// route's key; position in the route. TLS and TCP listeners use the targets of the first rule in that order.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Route {
    #[prost(message, repeated, tag = "1")]
    pub attachments: Vec<Attachment>,
    #[prost(message, repeated, tag = "2")]
    pub rules: Vec<Rule>,
    /// Creation time in Unix seconds. The older route wins a tie.
    #[prost(int64, tag = "3")]
    pub created: i64,
    /// Whether `*.example.com` matches only one label, as in an Ingress.
    #[prost(bool, tag = "4")]
    pub single_label_wildcards: bool,
}

#[derive(Clone, PartialEq, Eq, Message)]
pub struct Attachment {
    /// The key of a listener.
    #[prost(string, tag = "1")]
    pub listener: String,
    /// Exact or wildcard names in lower case. If empty, all names of the listener.
    #[prost(string, repeated, tag = "2")]
    pub hostnames: Vec<String>,
}

#[derive(Clone, PartialEq, Eq, Message)]
pub struct Rule {
    /// Alternatives. If empty, every request matches.
    #[prost(message, repeated, tag = "1")]
    pub matches: Vec<Match>,
    #[prost(message, optional, boxed, tag = "2")]
    pub filters: Option<Box<Filters>>,
    /// Without a target of positive weight or a redirect, the response is 500.
    #[prost(message, repeated, tag = "3")]
    pub targets: Vec<Target>,
    #[prost(message, optional, boxed, tag = "4")]
    pub policy: Option<Box<Policy>>,
    /// If not 0, every request gets this status.
    #[prost(uint32, tag = "5")]
    pub status: u32,
}

/// Conditions that must all hold.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Match {
    #[prost(enumeration = "PathKind", tag = "1")]
    pub path_kind: i32,
    /// Compared with the normalized path.
    #[prost(string, tag = "2")]
    pub path: String,
    /// Empty for any method.
    #[prost(string, tag = "3")]
    pub method: String,
    #[prost(message, repeated, tag = "4")]
    pub headers: Vec<ValueMatch>,
    #[prost(message, repeated, tag = "5")]
    pub query: Vec<ValueMatch>,
    #[prost(message, repeated, tag = "6")]
    pub cookies: Vec<ValueMatch>,
    /// Higher values are tried first. Negative for default backends.
    #[prost(int32, tag = "7")]
    pub priority: i32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Enumeration)]
#[repr(i32)]
pub enum PathKind {
    /// Whole segments: `/a` matches `/a/b`, but not `/ab`.
    Prefix = 0,
    Exact = 1,
    /// See [`crate::compile_regex`].
    Regex = 2,
    /// Characters, as in nginx: `/a` also matches `/ab`.
    StringPrefix = 3,
}

#[derive(Clone, PartialEq, Eq, Message)]
pub struct ValueMatch {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(string, tag = "2")]
    pub value: String,
    /// See [`crate::compile_regex`].
    #[prost(bool, tag = "3")]
    pub is_regex: bool,
}

#[derive(Clone, PartialEq, Eq, Message)]
pub struct Target {
    /// The key of a backend. If the table lacks it, this target's share of the requests gets 500.
    #[prost(string, tag = "1")]
    pub backend: String,
    #[prost(uint32, tag = "2")]
    pub weight: u32,
    /// Applied after the filters of the rule.
    #[prost(message, optional, boxed, tag = "3")]
    pub filters: Option<Box<Filters>>,
}

#[derive(Clone, PartialEq, Eq, Message)]
pub struct Filters {
    #[prost(message, optional, tag = "1")]
    pub request_headers: Option<HeaderChanges>,
    #[prost(message, optional, tag = "2")]
    pub response_headers: Option<HeaderChanges>,
    #[prost(message, optional, tag = "3")]
    pub redirect: Option<Redirect>,
    /// Replaces the `Host` header, unless empty.
    #[prost(string, tag = "4")]
    pub rewrite_host: String,
    #[prost(message, optional, tag = "5")]
    pub rewrite_path: Option<PathRewrite>,
    #[prost(message, repeated, tag = "6")]
    pub mirrors: Vec<Mirror>,
    #[prost(message, optional, tag = "7")]
    pub cors: Option<Cors>,
}

#[derive(Clone, PartialEq, Eq, Message)]
pub struct HeaderChanges {
    #[prost(message, repeated, tag = "1")]
    pub set: Vec<Header>,
    #[prost(message, repeated, tag = "2")]
    pub add: Vec<Header>,
    #[prost(string, repeated, tag = "3")]
    pub remove: Vec<String>,
}

#[derive(Clone, PartialEq, Eq, Message)]
pub struct Header {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(string, tag = "2")]
    pub value: String,
}

/// Empty fields keep that part of the request's URL.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Redirect {
    /// 0 means 302.
    #[prost(uint32, tag = "1")]
    pub status: u32,
    #[prost(string, tag = "2")]
    pub scheme: String,
    #[prost(string, tag = "3")]
    pub hostname: String,
    /// 0 means the default port of `scheme` if that is set, and otherwise the listener's port.
    #[prost(uint32, tag = "4")]
    pub port: u32,
    #[prost(message, optional, tag = "5")]
    pub path: Option<PathRewrite>,
    /// A literal `Location`, instead of the parts above.
    #[prost(string, tag = "6")]
    pub location: String,
}

#[derive(Clone, PartialEq, Eq, Message)]
pub struct PathRewrite {
    /// `Exact` replaces the whole path, and `Prefix` the matched prefix. `Regex` replaces the whole path, with `$1` to
    /// `$9` standing for the groups of the matched expression.
    #[prost(enumeration = "PathKind", tag = "1")]
    pub kind: i32,
    #[prost(string, tag = "2")]
    pub value: String,
}

/// Copies `numerator` of every `denominator` requests to a backend.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Mirror {
    #[prost(string, tag = "1")]
    pub backend: String,
    #[prost(uint32, tag = "2")]
    pub numerator: u32,
    #[prost(uint32, tag = "3")]
    pub denominator: u32,
}

/// Every list may contain `*`, and an origin may have a wildcard, as in `https://*.example.com`.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Cors {
    #[prost(string, repeated, tag = "1")]
    pub allow_origins: Vec<String>,
    #[prost(string, repeated, tag = "2")]
    pub allow_methods: Vec<String>,
    #[prost(string, repeated, tag = "3")]
    pub allow_headers: Vec<String>,
    #[prost(string, repeated, tag = "4")]
    pub expose_headers: Vec<String>,
    #[prost(bool, tag = "5")]
    pub allow_credentials: bool,
    #[prost(uint32, tag = "6")]
    pub max_age_seconds: u32,
}

/// Limits and access rules. For numbers, 0 means not set.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Policy {
    /// Limit for the whole exchange, including retries and the response body.
    #[prost(uint64, tag = "1")]
    pub request_timeout_ms: u64,
    /// Limit for one attempt, including the response body.
    #[prost(uint64, tag = "2")]
    pub backend_timeout_ms: u64,
    #[prost(uint64, tag = "3")]
    pub connect_timeout_ms: u64,
    /// How long the backend may be silent, before or during its response.
    #[prost(uint64, tag = "4")]
    pub read_timeout_ms: u64,
    #[prost(uint64, tag = "5")]
    pub body_bytes_max: u64,
    /// CIDRs or addresses. If there are any, other clients get 403.
    #[prost(string, repeated, tag = "6")]
    pub allowed_sources: Vec<String>,
    #[prost(string, repeated, tag = "7")]
    pub denied_sources: Vec<String>,
    #[prost(message, optional, tag = "8")]
    pub affinity: Option<Affinity>,
    /// If set, requests without TLS are redirected to HTTPS on this port, with status 308.
    #[prost(uint32, tag = "9")]
    pub https_redirect_port: u32,
    /// If both kinds of authentication are set, both must succeed. See [`crate::UNAUTHENTICATED`].
    #[prost(message, optional, boxed, tag = "10")]
    pub basic_auth: Option<Box<BasicAuth>>,
    #[prost(message, optional, boxed, tag = "11")]
    pub external_auth: Option<Box<ExternalAuth>>,
    #[prost(message, optional, boxed, tag = "12")]
    pub limits: Option<Box<ClientLimits>>,
    /// A [`crate::Template`]. Requests with equal values go to the same endpoint.
    #[prost(string, tag = "13")]
    pub hash_key: String,
    /// The `Strict-Transport-Security` of HTTPS responses that have none, unless empty.
    #[prost(string, tag = "14")]
    pub hsts: String,
}

impl Policy {
    #[must_use]
    pub fn authenticates(&self) -> bool {
        self.basic_auth.is_some() || self.external_auth.is_some()
    }
}

/// Keeps a client on one target and endpoint with a cookie.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Affinity {
    #[prost(string, tag = "1")]
    pub cookie_name: String,
    /// Appended to the cookie, as in `Path=/; Max-Age=3600`. The proxy adds `HttpOnly`, and `Secure` with TLS.
    #[prost(string, tag = "2")]
    pub cookie_attributes: String,
}
