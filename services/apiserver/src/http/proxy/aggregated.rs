//! Requests for groups that other API servers in the cluster serve. They are authorized here, and by the other server again.

use std::{future::Future, time::Duration};

use apiserver_auth::attributes::Attributes;
use apiserver_request::{
    RequestContext,
    percent::percent_decoded_bytes,
    state::RequestState,
    status_error::{Result, StatusError},
};
use apiserver_verbs::{
    Api,
    aggregation::{AggregatedApi, front_proxy::set_identity},
};
use axum::{body::Body, response::Response};
use futures::future::BoxFuture;
use http::{Request, StatusCode, header, request::Parts};
use hyper::upgrade::OnUpgrade;
use objects::selector::{Fields, Labels};
use process_runtime::grpc::ConnectInfo;

use super::{headers, until_server_stops, upgrade};
use crate::{query::Query, request_info::RequestInfo};

/// How long a server may take to begin its answer. Clients ask for the resources of all servers at once, so that one without an
/// answer would delay them.
const DISCOVERY_TIMEOUT: Duration = Duration::from_secs(5);
const TIMEOUT: Duration = Duration::from_secs(60);

/// Passes a request on to the server of its API.
///
/// # Errors
/// 403, 404 for an ambiguous path, 429, 502 for a redirect, 503 while the server does not answer, 504.
pub fn serve<'a>(
    api: &'a Api,
    context: &'a RequestState,
    aggregated: &'a AggregatedApi,
    info: &'a RequestInfo,
    mut parts: Parts,
    body: &'a mut Body,
) -> BoxFuture<'a, Result<Response>> {
    Box::pin(async move {
        if !is_unambiguous(parts.uri.path()) {
            return Err(StatusError::unknown_resource());
        }
        authorize(api, context, info, &parts).await?;
        if !aggregated.is_available() {
            let message = format!(
                "the server behind APIService {} is unavailable: check the APIService's conditions",
                aggregated.name
            );
            return Err(StatusError::unavailable(message));
        }
        let client = aggregated.client(&api.aggregation)?;
        let caller = if headers::is_upgrade(&parts.headers) { parts.extensions.remove::<OnUpgrade>() } else { None };
        let request = request(&parts, context, caller.is_some(), std::mem::take(body))?;
        let failed = |error: anyhow::Error| {
            StatusError::unavailable(format!(
                "error trying to reach the server behind APIService {}: {error:#}",
                aggregated.name
            ))
        };
        if info.is_watch() {
            // A server that does not begin to answer must not keep others waiting.
            drop(context.take_seat());
        }
        if let Some(caller) = caller {
            let answer = aggregated.wait_for(&api.aggregation, Some(context), client.send_upgrade(request));
            let answer = within(TIMEOUT, aggregated, answer).await??.map_err(failed)?;
            return Ok(match answer.status() {
                StatusCode::SWITCHING_PROTOCOLS => upgrade(api, caller, answer),
                _ => response(api, answer)?,
            });
        }
        let answer = aggregated.wait_for(&api.aggregation, Some(context), client.send(request));
        let answer = match info.is_long_running() {
            true => answer.await,
            false if info.is_resource => within(TIMEOUT, aggregated, answer).await?,
            false => within(DISCOVERY_TIMEOUT, aggregated, answer).await?,
        };
        response(api, answer?.map_err(failed)?)
    })
}

async fn within<T>(timeout: Duration, aggregated: &AggregatedApi, answer: impl Future<Output = T>) -> Result<T> {
    tokio::time::timeout(timeout, answer).await.map_err(|_| {
        let (name, seconds) = (&aggregated.name, timeout.as_secs());
        StatusError::timeout(format!("the server behind APIService {name} did not respond within {seconds} s"))
    })
}

/// Whether all servers read the same from a path: no empty segments, dots or hidden slashes.
fn is_unambiguous(path: &str) -> bool {
    let path = path.strip_prefix('/').unwrap_or(path);
    path.strip_suffix('/').unwrap_or(path).split('/').all(|segment| {
        let decoded = percent_decoded_bytes(segment);
        decoded.is_some_and(|decoded| !matches!(&decoded[..], b"" | b"." | b"..") && !decoded.contains(&b'/'))
    })
}

async fn authorize(api: &Api, context: &RequestContext, info: &RequestInfo, parts: &Parts) -> Result<()> {
    if !info.is_resource {
        return api.authorize_path(context, &info.verb, &info.path).await;
    }
    let selection = Query::of(&parts.uri)?.selection();
    let fields = Fields::parse(&selection.fields).unwrap_or_default();
    let labels = Labels::parse(&selection.labels).unwrap_or_default();
    let selected = fields.required("metadata.name").filter(|_| matches!(info.verb.as_str(), "list" | "watch"));
    let attributes = Attributes {
        verb: &info.verb,
        group: &info.group,
        version: &info.version,
        resource: &info.resource,
        subresource: &info.subresource,
        namespace: &info.namespace,
        name: selected.unwrap_or(&info.name),
        fields: Some(&fields),
        labels: Some(&labels),
    };
    api.authorize_attributes(context, &attributes).await
}

fn request(parts: &Parts, context: &RequestContext, is_upgrade: bool, body: Body) -> Result<Request<Body>> {
    let client = parts.extensions.get::<ConnectInfo>().map(|info| info.address.ip());
    let mut headers = headers::of_request(&parts.headers, client, is_upgrade);
    // That of the other server is set when the request is sent.
    headers.remove(header::HOST);
    set_identity(&mut headers, context)?;
    let path = parts.uri.path_and_query().map_or("/", |path| path.as_str());
    let request = Request::builder().method(&parts.method).uri(path).body(body);
    let mut request =
        request.map_err(|error| StatusError::bad_request(format!("cannot forward the request: {error}")))?;
    *request.headers_mut() = headers;
    Ok(request)
}

/// The answer as the client gets it.
///
/// # Errors
/// 502 for a redirect: clients would follow it with their credentials.
fn response(api: &Api, answer: Response) -> Result<Response> {
    let (mut parts, body) = answer.into_parts();
    if parts.status.is_redirection() && parts.headers.contains_key(header::LOCATION) {
        let message = "the backend attempted to redirect this request, which is not permitted";
        return Err(StatusError::new(502, "InternalError", message));
    }
    parts.headers = headers::of_response(parts.headers);
    Ok(Response::from_parts(parts, until_server_stops(body, api.shutdown.clone())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_paths_that_all_servers_read_alike_are_passed_on() {
        for path in ["/apis/a.b/v1", "/apis/a.b/v1/", "/apis/a.b/v1/roles/system%3Anode", "/apis/a.b/v1/ships/a..b"] {
            assert!(is_unambiguous(path), "{path}");
        }
        for path in
            ["/apis/a.b/v1//ships", "/apis/a.b/v1/../v2", "/apis/a.b/v1/%2E%2e/v2", "/apis/a.b/v1/a%2Fb", "/%zz"]
        {
            assert!(!is_unambiguous(path), "{path}");
        }
    }
}
