//! The documents of the issuer of service-account tokens, by which others verify them.

use apiserver_auth::tokens::discovery;
use apiserver_verbs::Api;
use axum::response::Response;
use http::{HeaderValue, StatusCode, header};
use serde_json::Value;

use super::{accept, response};

/// `/.well-known/openid-configuration`
pub fn configuration(api: &Api) -> Response {
    let options = &api.authentication.options;
    let issuer = options.issuers.first().map(String::as_str).unwrap_or_default();
    document(accept::JSON, &discovery::configuration(issuer, &options.keys_uri, &api.authentication.keys.current()))
}

/// `/openid/v1/jwks`
pub fn keys(api: &Api) -> Response {
    document("application/jwk-set+json", &discovery::public_keys(&api.authentication.keys.current()))
}

/// Those who verify tokens read the documents again after a minute, and so learn of new keys.
fn document(media_type: &str, document: &Value) -> Response {
    let mut response = response::with_body(StatusCode::OK, media_type, document.to_string());
    response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static("public, max-age=60"));
    response
}
