//! The token authentication of registries: where a challenge says to get a token, and what comes back. Pure.

use std::collections::BTreeSet;

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Request, header};
use http_client::Url;
use serde::Deserialize;

use crate::Error;

/// Bounds the work for a malformed header.
const DROPPED_PARAMETERS_MAX: usize = 8;

#[derive(Clone)]
pub struct Login {
    pub username: String,
    pub password: String,
}

impl Login {
    pub(crate) fn basic_auth(&self) -> HeaderValue {
        http_client::basic_auth(&self.username, &self.password)
    }
}

/// Like containerd, keeps the parameters before a malformed one, such as an unquoted scope.
fn parse(header: &str) -> Option<Vec<http_auth::ChallengeRef<'_>>> {
    let prefixes = std::iter::successors(Some(header), |text| Some(text.rsplit_once(',')?.0));
    prefixes.take(1 + DROPPED_PARAMETERS_MAX).find_map(|text| http_auth::parse_challenges(text).ok())
}

/// The URL of a token for the challenge's scopes and for pulling `repository`. `None` if `server` sent no Bearer challenge.
pub fn token_url(server: &Url, headers: &HeaderMap, repository: &str) -> Result<Option<Url>, Error> {
    let values = headers.get_all(header::WWW_AUTHENTICATE);
    let mut challenges = values.iter().filter_map(|value| parse(value.to_str().ok()?)).flatten();
    let Some(bearer) = challenges.find(|challenge| challenge.scheme.eq_ignore_ascii_case("bearer")) else {
        return Ok(None);
    };
    let parameter = |wanted: &str| {
        bearer.params.iter().find(|(name, _)| name.eq_ignore_ascii_case(wanted)).map(|(_, value)| value.to_unescaped())
    };
    let realm = parameter("realm").and_then(|realm| Url::parse(&realm).ok());
    let realm = realm.filter(|realm| realm.scheme() == "https" || server.scheme() == "http");
    let mut url = realm.ok_or_else(|| Error("the registry's token server must have an https URL".into()))?;
    let scopes = format!("repository:{repository}:pull {}", parameter("scope").unwrap_or_default());
    let scopes: BTreeSet<&str> = scopes.split_whitespace().collect();
    url.query_pairs_mut()
        .extend_pairs(parameter("service").map(|service| ("service", service)))
        .extend_pairs(scopes.into_iter().map(|scope| ("scope", scope)));
    Ok(Some(url))
}

/// The OAuth 2 form of the request for a [`token_url`], for servers that do not support GET.
pub fn password_grant(url: &Url, login: &Login) -> Result<Request<Bytes>, Error> {
    let scopes: Vec<_> = url.query_pairs().filter(|(name, _)| name == "scope").map(|(_, scope)| scope).collect();
    let mut form = url.clone();
    form.query_pairs_mut()
        .clear()
        .extend_pairs([("grant_type", "password"), ("client_id", "forestay")])
        .extend_pairs([("username", &login.username), ("password", &login.password), ("scope", &scopes.join(" "))])
        .extend_pairs(url.query_pairs().filter(|(name, _)| name == "service"));
    let request = Request::post(url.as_str()).header(header::CONTENT_TYPE, "application/x-www-form-urlencoded");
    request.body(form.query().unwrap_or_default().to_owned().into()).map_err(|error| Error(error.to_string()))
}

/// The value of `Authorization` for a token server's response.
pub fn bearer(response: &[u8]) -> Result<HeaderValue, Error> {
    #[derive(Deserialize)]
    struct Grant {
        token: Option<String>,
        access_token: Option<String>,
    }
    let grant = serde_json::from_slice::<Grant>(response).ok();
    let token = grant.and_then(|grant| grant.token.filter(|token| !token.is_empty()).or(grant.access_token));
    let value = token.and_then(|token| HeaderValue::try_from(format!("Bearer {token}")).ok());
    value.ok_or_else(|| Error("the response does not contain a token".into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn url_for(challenge: &[u8]) -> Option<Url> {
        let headers = HeaderMap::from_iter([(header::WWW_AUTHENTICATE, HeaderValue::from_bytes(challenge).ok()?)]);
        token_url(&"https://registry.test".parse().unwrap(), &headers, "web").ok()?
    }

    #[test]
    fn fuzz_challenges_of_an_https_registry_lead_only_to_https() {
        assert_eq!(url_for(br#"Bearer realm="http://a.test""#), None);
        fuzzing::fuzz(&[r#"Bearer realm="https://a.test/t",service=s,scope=a:b"#], &[",", "\"", "http:"], |bytes| {
            url_for(bytes).inspect(|url| assert_eq!(url.scheme(), "https")).is_some()
        });
    }
}
