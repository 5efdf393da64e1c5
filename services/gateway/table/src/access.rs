//! Authentication, and limits for each client.

use std::{collections::BTreeMap, fmt};

use prost::Message;

/// An entry of `denied_sources` in every policy that authenticates. A proxy that lacks the authentication fields, or did
/// not receive them, rejects it as an invalid address, and the rule fails closed.
pub const UNAUTHENTICATED: &str = "unauthenticated";

/// HTTP basic authentication (RFC 7617).
#[derive(Clone, PartialEq, Eq, Message)]
#[prost(skip_debug)]
pub struct BasicAuth {
    /// The name of a Secret in the route's namespace.
    #[prost(string, tag = "1")]
    pub secret: String,
    /// Whether the Secret's keys are user names. Otherwise its key `auth` is an htpasswd file.
    #[prost(bool, tag = "2")]
    pub is_map: bool,
    #[prost(string, tag = "3")]
    pub realm: String,
    /// The request header that receives the user name, unless empty.
    #[prost(string, tag = "4")]
    pub user_header: String,
    /// The password hash of each user, which the compiler reads from the Secret.
    #[prost(btree_map = "string, string", tag = "5")]
    pub users: BTreeMap<String, String>,
}

impl fmt::Debug for BasicAuth {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("BasicAuth").field("secret", &self.secret).finish_non_exhaustive()
    }
}

/// Asks another server whether a request may proceed. URLs are [`crate::Template`]s.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ExternalAuth {
    /// As in ingress-nginx. Unused with a `filter`.
    #[prost(string, tag = "1")]
    pub url: String,
    /// Where a client is redirected after status 401, unless empty.
    #[prost(string, tag = "2")]
    pub sign_in_url: String,
    /// The parameter of `sign_in_url` that receives the original URL. Empty means `rd`.
    #[prost(string, tag = "3")]
    pub redirect_parameter: String,
    /// Removed from the client's request, and then copied to it from the server's response.
    #[prost(string, repeated, tag = "4")]
    pub response_headers: Vec<String>,
    /// Empty means `GET`.
    #[prost(string, tag = "5")]
    pub method: String,
    /// The template of `X-Auth-Request-Redirect`. Empty means `$request_uri`.
    #[prost(string, tag = "6")]
    pub request_redirect: String,
    /// Whether the server's cookies also accompany the application's error responses.
    #[prost(bool, tag = "7")]
    pub always_sets_cookie: bool,
    /// The key of the server's backend, which the compiler sets. If empty, `url` is looked up among the Gateway's routes.
    #[prost(string, tag = "8")]
    pub backend: String,
    #[prost(message, optional, tag = "9")]
    pub filter: Option<AuthFilter>,
}

/// Selects the protocol of Gateway API's `ExternalAuth` filter: the server receives the request's method, host and path,
/// and the client receives any response other than 200.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct AuthFilter {
    #[prost(string, tag = "1")]
    pub path_prefix: String,
    /// Sent in addition to `Authorization` and the proxy's forwarding headers.
    #[prost(string, repeated, tag = "2")]
    pub request_headers: Vec<String>,
}

/// Limits for each client address, over all rules of a route or Ingress on one proxy. For numbers, 0 means not set.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ClientLimits {
    #[prost(uint32, tag = "1")]
    pub requests_per_second: u32,
    #[prost(uint32, tag = "2")]
    pub requests_per_minute: u32,
    /// A burst may exceed a rate by this multiple of it. The default is 5.
    #[prost(uint32, tag = "3")]
    pub burst_multiplier: u32,
    /// Requests in progress, which is what nginx counts as connections.
    #[prost(uint32, tag = "4")]
    pub connections: u32,
    /// CIDRs or addresses.
    #[prost(string, repeated, tag = "5")]
    pub exempt_sources: Vec<String>,
}
