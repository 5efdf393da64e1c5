//! The documents by which others verify service-account tokens: OpenID Connect discovery, and the public keys.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::signing_keys::KeySet;

/// The path of the public keys.
pub(crate) const KEYS_PATH: &str = "/openid/v1/jwks";

/// `/.well-known/openid-configuration`
pub fn configuration(issuer: &str, keys_uri: &str, keys: &KeySet) -> Value {
    let algorithms: BTreeSet<String> = keys.iter().map(|key| format!("{:?}", key.algorithm())).collect();
    json!({
        "issuer": issuer,
        "jwks_uri": keys_uri,
        "response_types_supported": ["id_token"],
        "subject_types_supported": ["public"],
        "id_token_signing_alg_values_supported": algorithms,
    })
}

/// `/openid/v1/jwks`
pub fn public_keys(keys: &KeySet) -> Value {
    json!({ "keys": keys.iter().map(|key| key.to_jwk()).collect::<Vec<_>>() })
}
