//! ingress-nginx's annotations for authentication and client limits.

use gateway_table::{BasicAuth, ClientLimits, ExternalAuth, Template};

use super::{
    annotations::is_network,
    reader::{Reader, USER_HEADER},
};
use crate::route::is_token;

pub fn basic_auth(reader: &mut Reader<'_>, namespace: &str) -> Option<BasicAuth> {
    let has_secret = reader.has("auth-secret");
    reader.parse("auth-type", "basic with an auth-secret", |kind| (kind == "basic" && has_secret).then_some(()))?;
    let secret = reader.parse("auth-secret", &format!("a Secret in namespace {namespace}"), |secret| {
        let (home, name) = secret.split_once('/').unwrap_or((namespace, secret));
        (home == namespace).then(|| name.to_owned())
    });
    let is_map = reader.parse("auth-secret-type", "auth-file or auth-map", |kind| {
        matches!(kind, "auth-file" | "auth-map").then_some(kind == "auth-map")
    });
    Some(BasicAuth {
        is_map: is_map.unwrap_or(false),
        realm: reader.parse("auth-realm", "printable ASCII text", header_value).unwrap_or_default(),
        user_header: reader.parse_key(USER_HEADER, "a header name", token).unwrap_or_default(),
        secret: secret?,
        ..BasicAuth::default()
    })
}

pub fn external_auth(reader: &mut Reader<'_>) -> Option<ExternalAuth> {
    Some(ExternalAuth {
        url: template(reader, "auth-url")?,
        sign_in_url: template(reader, "auth-signin").unwrap_or_default(),
        redirect_parameter: reader.parse("auth-signin-redirect-param", "a name", token).unwrap_or_default(),
        response_headers: reader.list("auth-response-headers", "a list of names", is_token).unwrap_or_default(),
        method: reader.parse("auth-method", "an HTTP method", token).unwrap_or_default(),
        request_redirect: template(reader, "auth-request-redirect").unwrap_or_default(),
        always_sets_cookie: reader.is_set("auth-always-set-cookie"),
        ..ExternalAuth::default()
    })
}

pub fn limits(reader: &mut Reader<'_>) -> Option<ClientLimits> {
    let [requests_per_second, requests_per_minute, connections, burst_multiplier] =
        ["limit-rps", "limit-rpm", "limit-connections", "limit-burst-multiplier"]
            .map(|name| reader.number(name).unwrap_or(0));
    let [exempt, legacy] = ["limit-allowlist", "limit-whitelist"]
        .map(|name| reader.list(name, "a list of addresses or CIDRs", is_network));
    let exempt_sources = exempt.or(legacy).unwrap_or_default();
    let limits =
        ClientLimits { requests_per_second, requests_per_minute, burst_multiplier, connections, exempt_sources };
    (requests_per_second > 0 || requests_per_minute > 0 || connections > 0).then_some(limits)
}

pub fn template(reader: &mut Reader<'_>, name: &str) -> Option<String> {
    reader.parse(name, "text without spaces or unsupported nginx variables", |text| {
        Template::parse(text).map(|_| text.to_owned())
    })
}

pub fn header_value(text: &str) -> Option<String> {
    text.bytes().all(|byte| byte == b' ' || byte.is_ascii_graphic()).then(|| text.to_owned())
}

fn token(text: &str) -> Option<String> {
    is_token(text).then(|| text.to_owned())
}
