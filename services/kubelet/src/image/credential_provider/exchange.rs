//! What a plugin is asked, and what it answers. Pure.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use serde::Deserialize;
use serde_json::json;

use super::config::ProviderConfig;
use crate::{
    image::pull_credentials::{Logins, problem},
    runtime::RegistryCredentials,
};

const RESPONSE_KIND: &str = "CredentialProviderResponse";

/// For which images a response counts: its `cacheKeyType`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Scope {
    Image,
    Registry,
    Global,
}

#[derive(Debug)]
pub struct Response {
    pub scope: Scope,
    /// Zero: it is used once.
    pub cache_duration: Duration,
    pub logins: Arc<Logins>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct WireResponse {
    api_version: Option<String>,
    kind: Option<String>,
    cache_key_type: Option<String>,
    cache_duration: Option<String>,
    auth: Option<BTreeMap<String, WireLogin>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct WireLogin {
    username: Option<String>,
    password: Option<String>,
}

/// One line of JSON. As in `makeLookupPullCredentialsFunc`, the image has neither tag nor digest.
pub fn request(config: &ProviderConfig, repository: &str) -> String {
    let request = json!({ "kind": "CredentialProviderRequest", "apiVersion": config.api_version, "image": repository });
    format!("{request}\n")
}

/// Follows `ExecPlugin`, `decodeResponse` and `provide`. No error quotes the output: it has passwords.
pub fn response(config: &ProviderConfig, output: &[u8]) -> Result<Response, String> {
    let wire: WireResponse = serde_json::from_slice(output).map_err(|error| {
        let unknown = if error.is_data() { "an unknown field or " } else { "" };
        format!("error decoding credential provider plugin response from stdout: {unknown}{}", problem(&error))
    })?;
    if wire.api_version.as_ref() != Some(&config.api_version) {
        return Err(format!("the response's apiVersion must be {}, as in the configuration", config.api_version));
    }
    if wire.kind.as_deref() != Some(RESPONSE_KIND) {
        return Err(format!("the response's kind must be {RESPONSE_KIND}"));
    }
    let scope = match wire.cache_key_type.as_deref() {
        Some("Image") => Scope::Image,
        Some("Registry") => Scope::Registry,
        Some("Global") => Scope::Global,
        _ => return Err("the response's cacheKeyType must be Image, Registry or Global".to_owned()),
    };
    let cache_duration = match wire.cache_duration.as_deref().map(proto::duration::parse) {
        None => config.default_cache_duration,
        // A negative one has passed already.
        Some(Ok(nanos)) => Duration::from_nanos(nanos.max(0).unsigned_abs()),
        Some(Err(_)) => return Err("the response's cacheDuration must be a duration such as 10m".to_owned()),
    };
    let logins = wire.auth.unwrap_or_default().into_iter().map(|(place, login)| {
        let (username, password) = (login.username.unwrap_or_default(), login.password.unwrap_or_default());
        (place, RegistryCredentials { username, password })
    });
    Ok(Response { scope, cache_duration, logins: Arc::new(logins.collect()) })
}
