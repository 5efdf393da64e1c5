//! Kubernetes' REST API for kubectl, Helm and client libraries.
//!
//! Decodes requests, calls [`Api`], and encodes the results. All rules are behind [`Api`], where gRPC uses them too.

mod accept;
pub(crate) mod body;
#[cfg(test)]
mod custom_resource_tests;
#[cfg(test)]
mod custom_schema_tests;
mod discovery;
mod exec;
mod format;
#[cfg(test)]
mod fuzz_tests;
mod health;
pub(crate) mod history;
mod issuer;
mod list;
mod logs;
mod objects;
mod openapi;
mod path;
mod port_forward;
mod proxy;
mod readiness;
pub(crate) mod response;
mod streams;
mod table;
#[cfg(test)]
mod tests;
mod watch;

use std::{sync::Arc, time::Duration};

use apiserver_request::{
    RequestContext,
    state::RequestState,
    status_error::{Result, StatusError},
    user::is_anonymous,
};
use apiserver_verbs::{Api, aggregation::discovery::Form};
use axum::{
    Router,
    body::Body,
    extract::{Request, State},
    middleware::{Next, from_fn},
    response::Response,
};
use http::{HeaderMap, HeaderValue, Method, StatusCode, header, request::Parts};
use proto::{codec, envelope};
use serde_json::Value;

use self::{
    accept::{DiscoveryFormat, Encoding},
    discovery::Discovery,
    format::ResponseFormat,
    path::{ObjectPath, Path},
};
use crate::{query::Query, request_info::RequestInfo};

/// How long a request for one of the other routes may hold its seat.
const OTHER_ROUTE_TIMEOUT: Duration = Duration::from_secs(60);

/// State shared by all requests.
#[derive(Clone)]
struct HttpState {
    api: Arc<Api>,
    openapi: Arc<openapi::Published>,
    health: Arc<health::Health>,
}

/// The REST API, and `other_routes` beside it. Each request has its user as an `Arc<RequestContext>` extension; without it the
/// user is anonymous.
pub fn router(api: Arc<Api>, other_routes: Router) -> Router {
    let state = HttpState { health: health::Health::new(api.clone()), api, openapi: Arc::default() };
    Router::new().fallback(serve).with_state(state).merge(other_routes.layer(from_fn(bounded)))
}

/// Other routes read a body before they authorize: none waits for that of an anonymous user, and none waits long.
async fn bounded(mut request: Request, next: Next) -> Response {
    let encoding = ResponseFormat::error_encoding(request.headers());
    if request.extensions().get::<Arc<RequestContext>>().is_none_or(|user| is_anonymous(user)) {
        body::discard(request.body_mut()).await;
        *request.body_mut() = Body::empty();
    }
    tokio::time::timeout(OTHER_ROUTE_TIMEOUT, next.run(request)).await.unwrap_or_else(|_| {
        let error = StatusError::timeout(format!("the request did not finish within {OTHER_ROUTE_TIMEOUT:?}"));
        response::error(&error, encoding)
    })
}

/// The answer to a request whose user is unknown, or may not act as another one.
pub(crate) async fn refused(error: &StatusError, request: Request) -> Response {
    let encoding = ResponseFormat::error_encoding(request.headers());
    if error.code() == 429 && request.version() < http::Version::HTTP_2 {
        body::discard_whole(&mut request.into_body()).await;
    } else {
        body::discard(&mut request.into_body()).await;
    }
    response::error(error, encoding)
}

/// The response when there is no memory even for a rejection. Over HTTP/2 it has no body, which the client could leave unread.
pub(crate) fn shed(error: &StatusError, is_http2: bool) -> Response {
    let mut response = response::error(error, Encoding::Json);
    if is_http2 {
        *response.body_mut() = Body::empty();
        response.headers_mut().remove(header::CONTENT_TYPE);
    }
    response
}

async fn serve(State(state): State<HttpState>, request: Request) -> Response {
    let encoding = ResponseFormat::error_encoding(request.headers());
    let (parts, mut body) = request.into_parts();
    let response = dispatch(&state, parts, &mut body).await;
    finish(response, body, encoding).await
}

async fn finish(response: Result<Response>, mut body: Body, encoding: Encoding) -> Response {
    match response {
        Ok(response) => response,
        Err(error) => {
            body::discard(&mut body).await;
            response::error(&error, encoding)
        }
    }
}

/// The path of a short request for this server's own objects. The middleware passes those to [`serve_object`] without the router.
pub(crate) fn object_path<'a>(api: &Api, info: &'a RequestInfo, method: &Method) -> Option<ObjectPath<'a>> {
    // The router removes the body from a response to HEAD.
    let is_plain = info.is_resource && !info.is_long_running() && method != Method::HEAD;
    if !is_plain || api.aggregation.find_by_path(&info.path).is_some() {
        return None;
    }
    path::object(info, &|group, version, plural| api.resource(group, version, plural))
}

pub(crate) async fn serve_object(
    api: &Arc<Api>,
    state: &RequestState,
    path: ObjectPath<'_>,
    info: &RequestInfo,
    request: Request,
) -> Response {
    let encoding = ResponseFormat::error_encoding(request.headers());
    let (parts, mut body) = request.into_parts();
    let response = objects::serve(api, state, &path, info, parts, &mut body).await;
    finish(response, body, encoding).await
}

async fn dispatch(state: &HttpState, parts: Parts, body: &mut Body) -> Result<Response> {
    let context = RequestState::of_extensions(&parts.extensions);
    let info = parts.extensions.get::<Arc<RequestInfo>>().cloned();
    let info = info.unwrap_or_else(|| Arc::new(RequestInfo::of_rest(&parts.method, &parts.uri)));
    if let Some(aggregated) = state.api.aggregation.find_by_path(parts.uri.path()) {
        return proxy::aggregated::serve(&state.api, &context, &aggregated, &info, parts, body).await;
    }
    let resource = |group: &str, version: &str, plural: &str| state.api.resource(group, version, plural);
    match path::find(&info, &resource) {
        Some(Path::Object(object)) => objects::serve(&state.api, &context, &object, &info, parts, body).await,
        Some(path) => {
            read_only(&parts)?;
            state.api.authorize_path(&context, "get", parts.uri.path()).await?;
            document(state, &path, &parts).await
        }
        None if info.is_history() => history::serve(&state.api, &context, &info, &parts).await,
        None if parts.uri.path() == "/" => {
            read_only(&parts)?;
            state.api.authorize_path(&context, "get", "/").await?;
            let mut paths = discovery(&state.api).root_paths();
            if let Some(paths) = paths["paths"].as_array_mut() {
                state.api.aggregation.merge_paths(paths);
            }
            json(&paths, &parts, state)
        }
        None => Err(StatusError::unknown_resource()),
    }
}

fn read_only(parts: &Parts) -> Result<()> {
    match parts.method {
        Method::GET | Method::HEAD => Ok(()),
        _ => {
            let message = format!("{} is not supported at {}: only GET is allowed", parts.method, parts.uri.path());
            Err(StatusError::new(405, "MethodNotAllowed", message))
        }
    }
}

fn discovery(api: &Api) -> Discovery {
    Discovery::of(api.resources())
}

/// `/apis`: the groups of this server and of aggregated ones.
fn groups(api: &Api, mut document: Value, form: Form) -> Value {
    let groups = document.get_mut(if form == Form::Legacy { "groups" } else { "items" });
    if let Some(groups) = groups.and_then(Value::as_array_mut) {
        api.aggregation.merge_groups(groups, form);
    }
    document
}

/// `/apis/apps`; `None` for an unknown group.
fn group(api: &Api, name: &str) -> Option<Value> {
    let mut groups: Vec<Value> = discovery(api).legacy_group(name).into_iter().collect();
    api.aggregation.merge_groups(&mut groups, Form::Legacy);
    let mut found = groups.into_iter().find(|group| group["name"] == name)?;
    (found["kind"], found["apiVersion"]) = ("APIGroup".into(), "v1".into());
    Some(found)
}

async fn document(state: &HttpState, path: &Path<'_>, parts: &Parts) -> Result<Response> {
    let format = accept::discovery(text(&parts.headers, header::ACCEPT));
    let served = || discovery(&state.api);
    let found = match (path, format) {
        (Path::CoreVersions, DiscoveryFormat::Aggregated(version)) => {
            return aggregated(&served().aggregated(true, version), version, &parts.headers);
        }
        (Path::Groups, DiscoveryFormat::Aggregated(version)) => {
            let document = groups(&state.api, served().aggregated(false, version), Form::Aggregated);
            return aggregated(&document, version, &parts.headers);
        }
        (Path::CoreVersions, DiscoveryFormat::Legacy) => {
            let host = text(&parts.headers, header::HOST).or(parts.uri.authority().map(|authority| authority.as_str()));
            Some(discovery::core_versions(host.unwrap_or_default()))
        }
        (Path::Groups, DiscoveryFormat::Legacy) => Some(groups(&state.api, served().legacy_groups(), Form::Legacy)),
        (Path::Group(name), _) => group(&state.api, name),
        (Path::Resources { group, version }, _) => served().legacy_resources(group, version, &state.api.catalog),
        (Path::OpenApiV2, _) => return openapi_v2(state, parts).await,
        (Path::OpenApiIndex, _) => {
            let mut index = state.openapi.index(&state.api).await?;
            if let Some(documents) = index["paths"].as_object_mut() {
                state.api.aggregation.merge_openapi(documents);
            }
            Some(index)
        }
        (Path::OpenApi(name), _) => return openapi_document(state, name, parts).await,
        (Path::Version, _) => Some(discovery::version()),
        (Path::Health, _) => return health::health(&state.health, parts).await,
        (Path::HealthMetrics, _) => return Ok(health::metrics(&state.health).await),
        (Path::Metrics, _) => {
            let of_store = state.api.objects.store().metrics_text().await;
            return Ok(plain(StatusCode::OK, state.api.metrics_text() + &of_store));
        }
        (Path::IssuerConfiguration, _) => return Ok(issuer::configuration(&state.api)),
        (Path::IssuerKeys, _) => return Ok(issuer::keys(&state.api)),
        (Path::Object(_), _) => None,
    };
    json(&found.ok_or_else(StatusError::unknown_resource)?, parts, state)
}

fn json(value: &Value, parts: &Parts, state: &HttpState) -> Result<Response> {
    let query = Query::of(&parts.uri)?;
    // Clients that accept no supported media type get JSON.
    match ResponseFormat::of(&parts.headers, &query, state.api.now_seconds()) {
        Ok(format) if format.encoding == Encoding::Protobuf && value["kind"].is_string() => protobuf(value),
        Ok(format) => response::document(StatusCode::OK, value, format),
        Err(_) => Ok(response::with_body(StatusCode::OK, accept::JSON, value.to_string())),
    }
}

/// A document of legacy discovery in protobuf.
fn protobuf(value: &Value) -> Result<Response> {
    let kind = value["kind"].as_str().unwrap_or_default();
    let message = codec::schema().message(&format!("k8s.api.meta.v1.{kind}"));
    let encoded = codec::value_to_proto(message.ok_or_else(StatusError::unknown_resource)?, value);
    let raw = encoded.map_err(StatusError::internal)?.bytes;
    Ok(response::with_body(StatusCode::OK, accept::PROTOBUF, envelope::wrap("v1", kind, &raw)))
}

/// Clients keep the document, and ask by its ETag whether it has changed.
fn aggregated(value: &Value, version: &str, request: &HeaderMap) -> Result<Response> {
    let media_type = format!("{};g=apidiscovery.k8s.io;v={version};as=APIGroupDiscoveryList", accept::JSON);
    Ok(openapi::tagged_response(value.to_string(), &media_type, request))
}

/// Generates documents at their first use, which takes too long for a thread that serves requests.
async fn generated<T: Send + 'static>(generate: impl FnOnce() -> T + Send + 'static) -> Result<T> {
    tokio::task::spawn_blocking(generate).await.map_err(StatusError::internal)
}

async fn openapi_v2(state: &HttpState, parts: &Parts) -> Result<Response> {
    let accept = text(&parts.headers, header::ACCEPT).unwrap_or_default();
    state.openapi.v2(&state.api, accept, &parts.headers).await?.ok_or_else(|| {
        StatusError::not_acceptable("only application/json and the OpenAPI v2 protobuf format are served at this path")
    })
}

/// Documents may be cached forever if the URL has their hash.
async fn openapi_document(state: &HttpState, name: &str, parts: &Parts) -> Result<Response> {
    let (mut response, hash) = state.openapi.v3(&state.api, name, &parts.headers).await?;
    if Query::of(&parts.uri)?.get("hash").is_some_and(|known| known == hash) {
        let cache = HeaderValue::from_static("public, immutable, max-age=31536000");
        response.headers_mut().insert(header::CACHE_CONTROL, cache);
    }
    Ok(response)
}

fn plain(code: StatusCode, text: String) -> Response {
    response::with_body(code, "text/plain; charset=utf-8", text)
}

fn text(headers: &HeaderMap, name: header::HeaderName) -> Option<&str> {
    headers.get(name).and_then(|value| value.to_str().ok())
}
