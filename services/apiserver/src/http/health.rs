//! Health checks: `/healthz`, `/livez`, `/readyz`, and their results as metrics at `/metrics/slis`.

use std::time::Duration;

use axum::response::Response;
use http::{StatusCode, request::Parts};

use super::{plain, query::Query};
use crate::{handlers::Api, status_error::StatusError};

/// The server is not ready if the store takes longer than this to answer.
const STORE_TIMEOUT: Duration = Duration::from_secs(2);

/// Single checks, such as `/readyz/store`. `etcd` is Kubernetes' name for the store's check.
const CHECKS: &[&str] = &["ping", "store", "etcd", "kms-providers"];

/// The server is live if it answers, and ready if its store and the KMS plugins do.
///
/// # Errors
/// 404 for an unknown check.
pub async fn health(api: &Api, parts: &Parts) -> Result<Response, StatusError> {
    let path = parts.uri.path().trim_matches('/');
    let (endpoint, check) = path.split_once('/').unwrap_or((path, ""));
    if !check.is_empty() && !CHECKS.contains(&check) {
        return Err(StatusError::unknown_resource());
    }
    let is_wanted = |names: &[&str]| if check.is_empty() { endpoint == "readyz" } else { names.contains(&check) };
    let mut results = vec![("ping", Ok(()))];
    if is_wanted(&["store", "etcd"]) {
        results.push(("store", check_store(api).await.map_err(|error| error.to_string())));
    }
    if is_wanted(&["kms-providers"])
        && let Some(health) = api.objects.store().plugin_health()
    {
        results.push(("kms-providers", health));
    }
    let verbose = Query::of(&parts.uri).is_ok_and(|query| query.flag("verbose").ok().flatten() == Some(true));
    let has_failed = results.iter().any(|(_, result)| result.is_err());
    if !has_failed && !verbose {
        return Ok(plain(StatusCode::OK, "ok".to_owned()));
    }
    let line = |(name, result): &(&str, Result<(), String>)| match result {
        Ok(()) => format!("[+]{name} ok\n"),
        Err(why) => format!("[-]{name} failed: {why}\n"),
    };
    let (code, end) =
        if has_failed { (StatusCode::INTERNAL_SERVER_ERROR, "failed") } else { (StatusCode::OK, "passed") };
    Ok(plain(code, results.iter().map(line).collect::<String>() + &format!("{endpoint} check {end}\n")))
}

/// The results of all checks, under Kubernetes' names.
pub async fn metrics(api: &Api) -> Response {
    let mut results = ["healthz", "livez", "readyz"].map(|endpoint| ("ping", endpoint, true)).to_vec();
    results.push(("etcd", "readyz", check_store(api).await.is_ok()));
    results.extend(api.objects.store().plugin_health().map(|health| ("kms-providers", "readyz", health.is_ok())));
    let line = |&(name, endpoint, passes): &(&str, &str, bool)| {
        format!("kubernetes_healthcheck{{name=\"{name}\",type=\"{endpoint}\"}} {}\n", u8::from(passes))
    };
    let head = "# HELP kubernetes_healthcheck Whether a health check passes.\n# TYPE kubernetes_healthcheck gauge\n";
    plain(StatusCode::OK, head.to_owned() + &results.iter().map(line).collect::<String>())
}

async fn check_store(api: &Api) -> Result<(), StatusError> {
    match tokio::time::timeout(STORE_TIMEOUT, api.check_store()).await {
        Ok(result) => result,
        Err(_) => Err(StatusError::timeout(format!("no answer within {} s", STORE_TIMEOUT.as_secs()))),
    }
}
