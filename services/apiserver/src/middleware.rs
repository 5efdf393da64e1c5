//! What every request passes, REST and gRPC alike, before its route: impersonation, audit, memory, priority and fairness, metrics.

use std::{
    panic::AssertUnwindSafe,
    sync::{Arc, Weak},
};

use apiserver_auth::authentication::{Impersonator, Requester};
use apiserver_kinds::warnings::printable;
use apiserver_request::{
    RequestContext,
    author::Author,
    memory::{Budget, Pool, RequestMemory},
    state::{self, RequestState},
    status_error::{Result, StatusError},
    user::is_superuser,
};
use apiserver_verbs::Api;
use axum::{
    Router,
    body::{Body, HttpBody},
};
use futures::{FutureExt, future::BoxFuture};
use http::{HeaderName, HeaderValue, Request, Response, StatusCode, header};
use http_body_util::BodyExt;
use tokio::time::Instant;
use tower::ServiceExt;
use tracing::{Instrument, Span, error, error_span};

use crate::{
    Options,
    audit::AuditLog,
    audit_hints::Caller,
    backpressure::{self, response::Delivery},
    flow_control::{
        Classification, FlowControl, Seat,
        lease::{COMPONENT_LEASE, Lease, TENANT_LEASE},
    },
    grpc, history_reads, http as rest,
    metrics::{Metrics, RequestLabels},
    query::Query,
    request_info::{DRY_RUN, RequestInfo},
};

/// Of each field of a request's span.
const LOGGED_BYTES_MAX: usize = 512;
const OVERLOADED: &str = "Too many requests, please try again later.";
const OVER_AUDIT_BUDGET: &str = "Too many requests: this user or namespace has exceeded its share of the audit log. Try again \
                                 later, or ask an administrator to raise --audit-tenant-budget.";
const SCHEMA_UID: HeaderName = HeaderName::from_static("x-kubernetes-pf-flowschema-uid");
const LEVEL_UID: HeaderName = HeaderName::from_static("x-kubernetes-pf-prioritylevel-uid");

/// What the middleware keeps between requests.
pub(crate) struct Middleware {
    pub audit: Option<AuditLog>,
    pub budget: Arc<Budget>,
    pub flow_control: Arc<FlowControl>,
    pub metrics: Arc<Metrics>,
}

impl Middleware {
    /// Its metrics are shown with those of `api`.
    pub fn new(api: &Api, options: &Options, memory_bytes: usize) -> Arc<Self> {
        let metrics = Arc::new(Metrics::new(&api.metrics.registry));
        let seats = options.requests_max.saturating_add(options.mutating_requests_max);
        let flow_control = Arc::new(FlowControl::new(seats, metrics.clone()));
        let budget = Budget::new(memory_bytes);
        let middleware = Arc::new(Self { audit: options.audit.clone(), budget, flow_control, metrics });
        let measured = middleware.clone();
        api.metrics.before_scrape(move || measured.measure());
        middleware
    }

    fn measure(&self) {
        self.flow_control.measure();
        for pool in Pool::ALL {
            self.metrics.memory_reserved.with_label_values(&[pool.name()]).set(self.budget.used(pool) as i64);
            self.metrics.memory_budget.with_label_values(&[pool.name()]).set(self.budget.capacity(pool) as i64);
        }
        if let Some(audit) = &self.audit {
            audit.measure(&self.metrics);
        }
    }
}

/// How a request has come.
#[derive(Default)]
pub(crate) struct Arrival {
    pub is_grpc: bool,
    /// It is part of another request, which holds the seat.
    pub is_seated: bool,
    pub memory: RequestMemory,
}

/// What serves a request after the middleware.
pub(crate) enum Route<'a> {
    Router(Router),
    Objects(grpc::ObjectsService),
    /// A gRPC method that has its message already. `infos` says what that asks for.
    Typed {
        infos: Result<Vec<RequestInfo>>,
        call: TypedCall<'a>,
    },
}

pub(crate) type TypedCall<'a> = Box<dyn FnOnce(Request<Body>) -> BoxFuture<'a, Response<Body>> + Send + 'a>;

/// Serves a request with `route`, if its user is known and there is room for it. Refusals are audited, too.
pub(crate) async fn serve(
    api: &Arc<Api>,
    middleware: &Middleware,
    mut request: Request<Body>,
    authenticated: Result<Arc<RequestContext>>,
    arrival: Arrival,
    mut route: Route<'_>,
) -> Response<Body> {
    let (arrived, is_grpc) = (Instant::now(), arrival.is_grpc);
    // A failed login is audited without a user.
    let login = authenticated.as_ref().map_or_else(|_| Arc::default(), Arc::clone);
    let requester = match authenticated {
        Ok(user) => api.impersonate(user, request.headers_mut()).await,
        Err(error) => Err(error),
    };
    let (user, refusal) = match requester {
        Ok(Requester { user, impersonator }) => {
            request.extensions_mut().insert(user.clone());
            if let Some(login) = impersonator {
                request.extensions_mut().insert(Impersonator(login));
            }
            (user, None)
        }
        Err(error) => (login, Some(error)),
    };
    let memory = &arrival.memory;
    let (infos, unreadable) =
        read(api, &mut request, &mut route, &arrival, Some(&*user).filter(|_| refusal.is_none())).await;
    let audit = middleware.audit.as_ref();
    let mut record = audit.and_then(|audit| audit.begin(&mut request, &infos, &user, &api.clock, is_grpc));
    let query = request.uri().query().and_then(|_| Query::of(request.uri()).ok()).unwrap_or_default();
    let timeout = state::timeout(query.get("timeout").filter(|_| !infos.iter().any(RequestInfo::is_long_running)));
    let fencing_token = state::fencing_token(request.headers());
    let invalid = || timeout.clone().and(fencing_token.clone()).err();
    if let Some(error) = refusal.or(unreadable).or_else(invalid) {
        if let (429, Some(info)) = (error.code(), infos.first()) {
            middleware.metrics.terminated(RequestLabels::of(info, &api.catalog), StatusCode::TOO_MANY_REQUESTS);
        }
        let response = refuse(error, request, is_grpc).await;
        return match record {
            Some(record) => record.answered(response, false).await,
            None => response,
        };
    }
    let (classification, seat) = if memory.is_limited() && !infos.iter().any(RequestInfo::is_long_running) && !is_grpc {
        let admitted = admit(api, middleware, &user, &infos, &arrival);
        Box::pin(backpressure::request::receive_during(request.body_mut(), memory, admitted)).await
    } else {
        admit(api, middleware, &user, &infos, &arrival).await
    };
    // Metrics count a request with several parts as its first.
    let info = infos.into_iter().next().unwrap_or_default();
    let labels = RequestLabels::of(&info, &api.catalog);
    let is_dry_run = if is_grpc { info.query == DRY_RUN } else { query.get("dryRun") == Some("All") };

    let seat = seat.and_then(|seat| {
        let dispatched = record.as_mut().map_or(Ok(()), |record| record.dispatch());
        dispatched.map(|()| seat).map_err(|wait| too_many_requests(OVER_AUDIT_BUDGET, wait.as_secs() + 1))
    });
    let waited = arrived.elapsed();
    let running = middleware.metrics.running(&info, labels);
    let deadline = (!info.is_long_running()).then(|| arrived + timeout.unwrap_or_default());
    let mut state = RequestState::new(user, deadline);
    state.memory = memory.clone();
    state.fencing_token = fencing_token.unwrap_or_default();
    state.is_in_process = request.extensions().get::<state::InProcess>().is_some();
    if info.is_mutating() {
        let impersonator = Caller::of(request.extensions()).impersonator.map(|Impersonator(login)| login);
        let address = request.extensions().get::<process_runtime::grpc::ConnectInfo>().map(|client| client.address);
        state.author = Author::of(request.headers(), impersonator, address);
    }
    let state = Arc::new(state);
    let is_rejected = seat.is_err();
    let mut response = match seat {
        Ok(seat) => {
            let lease = seat.and_then(|seats| hold_seats(&state, &info, seats));
            let response = contained(api, &middleware.metrics, route, (&info, &state), request, is_grpc)
                .instrument(span(&info, &state))
                .await;
            drop(state.take_seat());
            if let Some(lease) = lease.and_then(|lease| lease.upgrade()) {
                lease.expire_after(if memory.is_limited() { TENANT_LEASE } else { COMPONENT_LEASE });
            }
            match memory.buffer_error() {
                Some(error) if !is_grpc && !response.status().is_success() => rest::shed(&error, false),
                _ => response,
            }
        }
        Err(error) => {
            drop(memory.take_work());
            reject(error, request, is_grpc).await
        }
    };
    if let Some(classification) = classification {
        set_headers(&mut response, &classification);
    }
    let failure = if is_grpc { grpc::status_of(response.headers()) } else { None };
    let code = failure.and_then(|status| StatusCode::from_u16(u16::try_from(status.code).ok()?).ok());
    let code = code.unwrap_or(response.status());
    middleware.metrics.answered(&info, labels, is_dry_run, code, [arrived.elapsed(), waited]);
    if is_rejected || code == StatusCode::GATEWAY_TIMEOUT {
        middleware.metrics.terminated(labels, code);
    }
    if let Some(mut record) = record {
        record.annotate(&state.notes.take_annotations());
        response = record.answered(response, info.is_long_running()).await;
    }
    warn(&mut response, &state.notes.take_warnings(), is_grpc);
    if info.is_long_running() && !response.body().is_end_stream() {
        if memory.is_limited() && (code.is_success() || !info.is_watch()) {
            response.extensions_mut().insert(if info.is_watch() { Delivery::Watch } else { Delivery::Session });
        }
        response = response.map(|body| {
            Body::new(body.map_frame(move |frame| {
                // It counts as long as the body lasts.
                let _ = &running;
                frame
            }))
        });
    }
    response
}

/// Gives a request its seats. Returns their lease if the response may keep them.
fn hold_seats(state: &RequestState, info: &RequestInfo, seats: Vec<Seat>) -> Option<Weak<Lease>> {
    if state.is_in_process || !matches!(info.verb.as_str(), "list" | "watch") || is_superuser(state) {
        state.hold_seat(Box::new(seats));
        return None;
    }
    let lease = Lease::new(seats);
    state.hold_seat(Box::new(lease.clone()));
    Some(Arc::downgrade(&lease))
}

/// What a request asks for, at least one thing, and why it cannot be read. A refused request has no `user`.
async fn read(
    api: &Api,
    request: &mut Request<Body>,
    route: &mut Route<'_>,
    arrival: &Arrival,
    user: Option<&RequestContext>,
) -> (Vec<RequestInfo>, Option<StatusError>) {
    use backpressure::request::{held_bytes, is_session, meter, receive_call};
    let memory = &arrival.memory;
    if !arrival.is_grpc {
        let info = RequestInfo::of_rest(request.method(), request.uri());
        let query = if info.is_history() && info.verb == "list" { Query::of(request.uri()).ok() } else { None };
        let read = query.and_then(|query| history_reads::of_scope(api, &rest::history::scope(&info, &query)));
        let is_buffered = user.is_some() && !is_session(&info);
        let infos: Vec<_> = [info].into_iter().chain(read).collect();
        let mut reserved = memory.hold(held_bytes(&infos));
        if is_buffered {
            reserved = reserved.and_then(|()| meter(request.body_mut(), memory, false));
        }
        return (infos, reserved.err());
    }
    let reserved = memory.hold(0).and_then(|()| meter(request.body_mut(), memory, true));
    let read = match (reserved, route, user) {
        (Err(error), ..) => Err(error),
        (_, Route::Typed { infos, .. }, _) => std::mem::replace(infos, Ok(Vec::new())),
        (_, _, Some(user)) => grpc::read(api, request, user).await,
        (_, _, None) => grpc::read(api, request, &RequestContext::anonymous()).await,
    };
    let error = match read {
        Ok(infos) if !infos.is_empty() => match memory.hold(held_bytes(&infos)) {
            Ok(()) => return (infos, None),
            Err(error) => Some(error),
        },
        // Reflection is a dialog, and responds without waiting for a message.
        Ok(_) if memory.is_limited() && user.is_some() && !request.uri().path().starts_with("/grpc.reflection.") => {
            Box::pin(receive_call(request.body_mut(), memory)).await.err()
        }
        read => read.err(),
    };
    (vec![RequestInfo::of_path("post", request.uri().path())], memory.buffer_error().or(error))
}

/// Names the request in each log line that it causes, at every level. The query and a proxied path may hold secrets, and are left
/// out.
fn span(info: &RequestInfo, user: &RequestContext) -> Span {
    let path = info.path.strip_suffix(&info.remainder).unwrap_or(&info.path);
    let [verb, path, user] =
        [info.verb.as_str(), path, &user.user].map(|text| &text[..text.floor_char_boundary(LOGGED_BYTES_MAX)]);
    error_span!("request", ?verb, ?path, ?user)
}

/// A panic fails this request alone, with 500.
async fn contained(
    api: &Arc<Api>,
    metrics: &Metrics,
    route: Route<'_>,
    (info, state): (&RequestInfo, &Arc<RequestState>),
    mut request: Request<Body>,
    is_grpc: bool,
) -> Response<Body> {
    let response = async move {
        if !is_grpc {
            if let Some(path) = rest::object_path(api, info, request.method()) {
                return rest::serve_object(api, state, path, info, request).await;
            }
            request.extensions_mut().insert(Arc::new(info.clone()));
        }
        request.extensions_mut().insert(state.clone());
        match route {
            Route::Router(router) => router.oneshot(request).await.unwrap_or_else(|never| match never {}),
            Route::Objects(service) => grpc::object_calls::serve(&service, request).await,
            Route::Typed { call, .. } => call(request).await,
        }
    };
    match AssertUnwindSafe(response).catch_unwind().await {
        Ok(response) => response,
        Err(_) => {
            metrics.request_panics.inc();
            error!("a request panicked: this is a bug; please report it");
            refuse(StatusError::internal("the request panicked: see the server's log"), Request::default(), is_grpc)
                .await
        }
    }
}

async fn refuse(error: StatusError, request: Request<Body>, is_grpc: bool) -> Response<Body> {
    if is_grpc { grpc::refused(error) } else { rest::refused(&error, request).await }
}

/// Adds warnings to an answer, as the handlers do with their own.
fn warn(response: &mut Response<Body>, warnings: &[String], is_grpc: bool) {
    if !is_grpc {
        return rest::response::add_warnings(response, warnings);
    }
    for warning in warnings {
        if let Ok(text) = HeaderValue::try_from(printable(warning)) {
            response.headers_mut().append(header::WARNING, text);
        }
    }
}

/// Waits for seats, and then for memory. Of the requests that last, only watches need either.
async fn admit(
    api: &Api,
    middleware: &Middleware,
    user: &RequestContext,
    infos: &[RequestInfo],
    arrival: &Arrival,
) -> (Option<Classification>, Result<Option<Vec<Seat>>>) {
    if infos.iter().all(backpressure::request::is_session) {
        return (None, Ok(None));
    }
    let stored = |info: &RequestInfo| {
        if info.verb == "list" { api.metrics.stored_objects(&info.group, &info.resource) } else { 0 }
    };
    let (classification, mut seats) = if arrival.is_seated {
        (None, Ok(None))
    } else {
        let (classification, seats) = middleware.flow_control.admit(user, infos, stored).await;
        let seats = seats.map_err(|rejected| too_many_requests(OVERLOADED, rejected.retry_after_seconds.into()));
        (Some(classification), seats.map(Some))
    };
    if let Some(info) = infos.first().filter(|_| seats.is_ok() && arrival.memory.is_limited()) {
        seats = arrival.memory.reserve_read(backpressure::request::read_bytes(api, info)).await.and(seats);
    }
    (classification, seats)
}

fn too_many_requests(message: &str, retry_after_seconds: u64) -> StatusError {
    StatusError::too_many_requests(message, i32::try_from(retry_after_seconds).unwrap_or(i32::MAX))
}

async fn reject(error: StatusError, request: Request<Body>, is_grpc: bool) -> Response<Body> {
    let seconds = error.status().details.as_ref().map_or(1, |details| details.retry_after_seconds);
    let mut response = refuse(error, request, is_grpc).await;
    response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from(seconds));
    response
}

/// The names of schema and level are no business of the client, which may learn their uids.
fn set_headers(response: &mut Response<Body>, classification: &Classification) {
    for (name, uid) in [(SCHEMA_UID, &classification.schema_uid), (LEVEL_UID, &classification.level_uid)] {
        if let Ok(uid) = HeaderValue::from_maybe_shared(uid.clone()) {
            response.headers_mut().insert(name, uid);
        }
    }
}
