//! [`Server`]: serves REST and gRPC on one TLS port, and runs the background tasks.

mod date;

use std::{
    convert::Infallible,
    future::Future,
    pin::Pin,
    sync::{Arc, Weak},
    time::Duration,
};

use apiserver_auth::{authentication, revocation::CertificateCheck};
use apiserver_request::{
    RequestContext,
    memory::{Owner, RequestMemory},
    status_error::StatusError,
};
use apiserver_storage::{Store, WatchCache};
use apiserver_verbs::{Api, tasks};
use axum::{Router, body::Body};
use futures::{Stream, StreamExt, future::OptionFuture, stream};
use http::{Request, Response, header};
use hyper_util::{
    rt::{TokioExecutor, TokioIo, TokioTimer},
    server::conn::auto,
};
use jiff::{SignedDuration, Timestamp};
use process_runtime::{
    clock::{self, Clock, later},
    grpc::{ConnectInfo, accept},
    long_running::grpc_until_shutdown,
    shutdown::{Shutdown, Tasks},
    tick,
    write_coalescing::{CoalescedWrites, PREFACE},
};
use rustls::ServerConfig;
use tokio::{
    io::{AsyncRead, AsyncWrite, DuplexStream},
    net::TcpListener,
    sync::{OnceCell, oneshot},
    task::JoinSet,
};
use tokio_util::{io::InspectReader, task::TaskTracker};
use tonic::{
    service::Routes,
    transport::{Channel, Endpoint},
};
use tracing::{debug, info, warn};

use crate::{
    Options,
    audit_hints::Caller,
    backpressure::{
        self,
        connection::{Connection, Connections, Limits},
        response::{Delivery, metered},
        socket::Socket,
    },
    flow_control, grpc, http as rest,
    local::LocalObjects,
    middleware::{self, Middleware, Route},
};

/// How long running requests may take when the server stops.
pub(crate) const GRACE: Duration = Duration::from_secs(5);
/// While the store is lost, open connections are closed at this interval, since clients may connect again.
const DISCONNECT_INTERVAL: Duration = Duration::from_secs(1);
/// Buffer of in-process connections, per direction.
const DUPLEX_BYTES: usize = 256 << 10;
/// How long a client may take to send the HTTP/2 preface, or the header of an HTTP/1 request.
const HEADER_TIMEOUT: Duration = Duration::from_secs(30);
const PING_INTERVAL: Duration = Duration::from_secs(30);
/// For components on this machine, whose connections the kernel closes when they exit.
const LOCAL_PING_INTERVAL: Duration = Duration::from_mins(5);
const STREAM_WINDOW_BYTES: u32 = 1 << 20;
/// How often the expiry of a client's certificate is compared with the clock, which may be set.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(60);
/// Requests are refused so long after the expiry: by then the connection is being closed, and clients use a new one.
const EXPIRY_GRACE: SignedDuration = SignedDuration::from_secs(120);

/// An apiserver.
#[derive(Clone)]
pub struct Server {
    api: Arc<Api>,
    middleware: Arc<Middleware>,
    /// REST and gRPC; set by [`Server::start`].
    routers: Arc<OnceCell<(Router, Router)>>,
    /// Other gRPC services on the same port.
    other_services: Routes,
    /// Other paths of HTTP on the same port.
    other_routes: Router,
    tasks: Tasks,
}

impl Server {
    pub fn new(options: Options, store: Arc<dyn Store>) -> Self {
        Self::with_clock(options, store, clock::system())
    }

    pub fn with_clock(options: Options, store: Arc<dyn Store>, clock: Arc<dyn Clock>) -> Self {
        Self::with_memory(options, store, clock, process_runtime::memory_limit::memory_bytes())
    }

    /// A server whose process may use `memory_bytes`.
    pub(crate) fn with_memory(
        options: Options,
        store: Arc<dyn Store>,
        clock: Arc<dyn Clock>,
        memory_bytes: usize,
    ) -> Self {
        let api = Api::new(options.api.clone(), store, clock);
        let middleware = Middleware::new(&api, &options, memory_bytes);
        let tasks = Tasks::of(&api.shutdown);
        let (other_services, other_routes) = (Routes::default(), Router::new());
        Self { api: Arc::new(api), middleware, routers: Arc::default(), other_services, other_routes, tasks }
    }

    /// Serves other gRPC services on the same port. They authorize requests themselves, by the [`ConnectInfo`] in each
    /// request's extensions.
    #[must_use]
    pub fn with_services(mut self, routes: Routes) -> Self {
        self.other_services = routes;
        self
    }

    /// Serves other paths of HTTP on the same port. They authorize requests themselves, by the `Arc<RequestContext>` in each
    /// request's extensions.
    #[must_use]
    pub fn with_routes(mut self, routes: Router) -> Self {
        self.other_routes = routes;
        self
    }

    /// A handle that does not keep the server, for its own routes.
    pub fn downgrade(&self) -> WeakServer {
        WeakServer {
            api: self.api.clone(),
            middleware: self.middleware.clone(),
            routers: Arc::downgrade(&self.routers),
            tasks: self.tasks.clone(),
        }
    }

    pub fn api(&self) -> &Arc<Api> {
        &self.api
    }

    /// Fills admission's cache and starts the background tasks. Waits until the store answers. Later calls do nothing.
    pub async fn start(&self) {
        self.routers
            .get_or_init(|| async {
                let fairness = &self.middleware.flow_control;
                tasks::start(&self.api, &self.tasks, vec![fairness.clone()]).await;
                self.tasks.spawn("flow schemas", flow_control::defaults::run(self.api.clone(), fairness.clone()));
                let is_audited = self.middleware.audit.is_some();
                (
                    rest::router(self.api.clone(), self.other_routes.clone()),
                    grpc::routes(self.api.clone(), self.other_services.clone(), is_audited).await.into_axum_router(),
                )
            })
            .await;
    }

    /// Serves until `shutdown`, then waits a few seconds for running requests.
    ///
    /// # Errors
    /// If the listener or a background task fails.
    pub async fn serve(&self, listener: TcpListener, tls: Arc<ServerConfig>, shutdown: Shutdown) -> anyhow::Result<()> {
        tokio::select! {
            () = shutdown.triggered() => return Ok(()),
            () = self.start() => {}
        }
        info!(address = %listener.local_addr()?, "serving the API");
        let (mut open, mut closing) = (OpenConnections::default(), JoinSet::new());
        let mut disconnects = Box::pin(disconnects(self.api.watch_cache.clone()));
        let limited = Connections::new(self.middleware.budget.clone());
        let mut connections = Box::pin(accept(listener, tls, shutdown.clone()));
        loop {
            let connection = tokio::select! {
                () = shutdown.triggered() => break,
                // A background task failed.
                () = self.api.shutdown.triggered() => break,
                // The store is lost: closing the connections makes clients use another apiserver.
                Some(()) = disconnects.next() => {
                    while closing.try_join_next().is_some() {}
                    closing.spawn(std::mem::take(&mut open).close());
                    continue;
                }
                connection = connections.next() => connection,
            };
            match connection {
                Some(Ok(connection)) => {
                    let info = connection.info().clone();
                    let context = authentication::of_certificate(info.peer.as_ref());
                    let permit = limited.admit(&context, info.address.ip());
                    self.serve_connection(connection, context, Origin::Socket(info, &open, permit));
                }
                Some(Err(error)) => warn!(%error, "cannot accept a connection"),
                None => break,
            }
        }
        // Watches, followed logs and exec sessions end at once; other requests may finish within the grace period.
        self.api.shutdown.trigger();
        closing.spawn(open.close());
        self.api.connections.exec_sessions.close();
        let ended = async { tokio::join!(closing.join_all(), self.api.connections.exec_sessions.wait()) };
        if tokio::time::timeout(GRACE, ended).await.is_err() {
            warn!(
                seconds = GRACE.as_secs(),
                "requests were still running after the grace period and have been aborted"
            );
        }
        self.tasks.join(GRACE).await;
        if let Some(audit) = &self.middleware.audit
            && tokio::time::timeout(GRACE, audit.flush()).await.is_err()
        {
            warn!("timed out sending the last audit events to the webhook; those events were lost");
        }
        Ok(self.tasks.check()?)
    }

    /// Waits until the initial namespaces exist.
    pub async fn bootstrapped(&self) {
        tasks::bootstrapped(&self.api).await;
    }

    /// Stops the background tasks, for a server that was started without [`Server::serve`].
    pub async fn stop(&self) {
        self.api.shutdown.trigger();
        self.tasks.join(GRACE).await;
    }

    /// An in-process gRPC channel to the API, as the user `context`.
    pub fn channel_as(&self, context: RequestContext) -> Channel {
        self.channel(context, None)
    }

    /// As [`Server::channel_as`], for a route of [`Server::with_routes`] while it serves a request of that user. The calls
    /// take no seats: the request holds one, and would wait for itself. They are audited with its impersonator and address.
    pub fn channel_within_request(&self, context: RequestContext, request: &http::Extensions) -> Channel {
        self.channel(context, Some(Caller::of(request)))
    }

    fn channel(&self, context: RequestContext, caller: Option<Caller>) -> Channel {
        let server = self.clone();
        let connector = tower::service_fn(move |_: http::Uri| {
            let (server, context, caller) = (server.clone(), context.clone(), caller.clone());
            async move { Ok::<_, Infallible>(TokioIo::new(server.connect(context, caller).await)) }
        });
        Endpoint::from_static("http://apiserver.in-process").connect_with_connector_lazy(connector)
    }

    /// An in-process connection, as the user `context`.
    #[cfg(test)]
    pub(crate) async fn connect_as(&self, context: RequestContext) -> DuplexStream {
        self.connect(context, None).await
    }

    /// An in-process connection with the limits of a socket.
    #[cfg(test)]
    pub(crate) fn connect_limited(&self, context: RequestContext) -> DuplexStream {
        let info = ConnectInfo { address: ([192, 0, 2, 1], 1).into(), peer: None, certificate: None };
        let permit = Connections::new(self.middleware.budget.clone()).admit(&context, info.address.ip());
        let (near, far) = tokio::io::duplex(DUPLEX_BYTES);
        self.serve_connection(far, context, Origin::Socket(info, &OpenConnections::default(), permit));
        near
    }

    async fn connect(&self, context: RequestContext, caller: Option<Caller>) -> DuplexStream {
        self.start().await;
        let (near, far) = tokio::io::duplex(DUPLEX_BYTES);
        self.serve_connection(far, context, Origin::InProcess { caller });
        near
    }

    /// Answers a request as a connection of this user would, without the cost of HTTP's framing.
    ///
    /// # Panics
    /// Before [`Server::start`] has returned.
    pub async fn answer_as(&self, context: RequestContext, request: Request<Body>) -> Response<Body> {
        let service = self.service(context, None, None, None).expect("the server has started");
        let Ok(response) = hyper::service::Service::call(&service, request).await;
        response
    }

    /// Serves typed calls of a role in this process as `user`, from 127.0.0.1. They fail with 503 while the server is not running.
    #[must_use]
    pub fn local_objects(&self, user: RequestContext) -> LocalObjects {
        LocalObjects {
            service: grpc::ObjectsService { api: self.api.clone(), is_audited: self.middleware.audit.is_some() },
            middleware: self.middleware.clone(),
            user: Arc::new(user),
            routers: Arc::downgrade(&self.routers),
            info: ConnectInfo { address: (std::net::Ipv4Addr::LOCALHOST, 0).into(), peer: None, certificate: None },
        }
    }

    /// `None` before the server has started.
    fn service(
        &self,
        context: RequestContext,
        info: Option<ConnectInfo>,
        permit: Option<Arc<Connection>>,
        caller: Option<Caller>,
    ) -> Option<ConnectionService> {
        let (rest, grpc) = self.routers.get().cloned()?;
        let certificate = CertificateCheck::new(self.api.revocations(), info.as_ref(), self.api.clock.now());
        let expiry = info.as_ref().and_then(|info| info.certificate.as_ref()?.ends());
        let service = ConnectionService {
            api: self.api.clone(),
            middleware: self.middleware.clone(),
            rest,
            grpc,
            context: Arc::new(context),
            info,
            certificate,
            expiry,
            permit,
            caller,
        };
        Some(service)
    }

    fn serve_connection(
        &self,
        connection: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
        context: RequestContext,
        origin: Origin<'_>,
    ) {
        let (info, open, permit, caller) = match origin {
            Origin::Socket(info, open, permit) => (Some(info), open.clone(), permit, None),
            Origin::InProcess { caller } => (None, OpenConnections::default(), None, caller),
        };
        let is_local = info.as_ref().is_none_or(|info| info.address.ip().is_loopback() && info.peer.is_some());
        let limits = permit.as_ref().map_or(Limits::FULL, |permit| permit.limits);
        let connection = Socket::new(connection, permit.clone());
        let closed = OptionFuture::from(permit.clone().map(|permit| Box::pin(permit.closed())));
        let Some(service) = self.service(context, info, permit, caller) else { return };
        let (connection, expiry) = (service.certificate.guard(connection), service.expiry);
        // Hyper detects the HTTP version without a timeout: it waits for the HTTP/2 preface or something else.
        let (waiting, detected) = oneshot::channel::<()>();
        let (mut waiting, mut preface) = (Some(waiting), PREFACE);
        let connection = InspectReader::new(CoalescedWrites::if_http2(connection), move |received| {
            preface = preface.strip_prefix(received).unwrap_or_default();
            if preface.is_empty() {
                drop(waiting.take());
            }
        });
        let mut builder = auto::Builder::new(TokioExecutor::new());
        builder
            .http1()
            .timer(TokioTimer::new())
            .header_read_timeout(HEADER_TIMEOUT)
            .max_buf_size(limits.http1_buffer_bytes);
        builder
            .http2()
            .timer(TokioTimer::new())
            .keep_alive_interval(Some(if is_local { LOCAL_PING_INTERVAL } else { PING_INTERVAL }))
            .auto_date_header(false)
            .max_concurrent_streams(limits.streams)
            .max_send_buf_size(limits.send_buffer_bytes)
            .initial_stream_window_size(STREAM_WINDOW_BYTES.min(limits.window_bytes / 2))
            .initial_connection_window_size(limits.window_bytes);
        // Pinning it inside the task would reserve its 3 KiB twice.
        let mut serving =
            Box::pin(builder.serve_connection_with_upgrades(TokioIo::new(connection), service).into_owned());
        let (clock, shutdown) = (self.api.clock.clone(), open.shutdown.clone());
        open.tasks.spawn(async move {
            let served = async {
                tokio::select! {
                    served = &mut serving => return served,
                    () = shutdown.triggered() => {}
                    () = expired(&*clock, expiry) => debug!("a client certificate has expired"),
                }
                // Running requests may finish. New ones need a new connection.
                serving.as_mut().graceful_shutdown();
                serving.await
            };
            tokio::select! {
                served = served => {
                    if let Err(error) = served {
                        debug!(%error, "a connection failed");
                    }
                }
                Some(reason) = closed => debug!(reason, "closed a connection"),
                Err(_) = tokio::time::timeout(HEADER_TIMEOUT, detected) => debug!("closed a connection that sent no request"),
            }
        });
    }
}

impl AsRef<Api> for Server {
    fn as_ref(&self) -> &Api {
        &self.api
    }
}

/// Where a connection comes from.
enum Origin<'a> {
    Socket(ConnectInfo, &'a OpenConnections, Option<Arc<Connection>>),
    InProcess { caller: Option<Caller> },
}

/// See [`Server::downgrade`].
#[derive(Clone)]
pub struct WeakServer {
    api: Arc<Api>,
    middleware: Arc<Middleware>,
    routers: Weak<OnceCell<(Router, Router)>>,
    tasks: Tasks,
}

impl WeakServer {
    /// `None` once the server has gone.
    pub fn upgrade(&self) -> Option<Server> {
        Some(Server {
            api: self.api.clone(),
            middleware: self.middleware.clone(),
            routers: self.routers.upgrade()?,
            // The routers exist by the time that a route is called.
            other_services: Routes::default(),
            other_routes: Router::new(),
            tasks: self.tasks.clone(),
        })
    }
}

/// Connections that are closed together. Clones share them.
#[derive(Clone, Default)]
struct OpenConnections {
    shutdown: Shutdown,
    tasks: TaskTracker,
}

impl OpenConnections {
    /// Closes each connection after its running requests, and waits for the last one.
    async fn close(self) {
        self.shutdown.trigger();
        self.tasks.close();
        self.tasks.wait().await;
    }
}

/// Waits until a certificate has expired; forever if there is none.
async fn expired(clock: &dyn Clock, expiry: Option<Timestamp>) {
    let Some(expiry) = expiry else { return std::future::pending().await };
    loop {
        let left = Duration::try_from(expiry.duration_since(clock.now())).unwrap_or_default();
        if left.is_zero() {
            return;
        }
        tick::sleep(left.min(EXPIRY_INTERVAL)).await;
    }
}

/// Yields at every interval while the store is lost.
fn disconnects(watch_cache: Arc<WatchCache>) -> impl Stream<Item = ()> {
    stream::unfold(watch_cache, |watch_cache| async move {
        tokio::time::sleep(DISCONNECT_INTERVAL).await;
        watch_cache.store_lost().await;
        Some(((), watch_cache))
    })
}

/// Authenticates the requests of one connection, and routes them to gRPC or REST, by their content type.
#[derive(Clone)]
struct ConnectionService {
    api: Arc<Api>,
    middleware: Arc<Middleware>,
    rest: Router,
    grpc: Router,
    /// The owner of the connection's certificate, or the anonymous user.
    context: Arc<RequestContext>,
    info: Option<ConnectInfo>,
    certificate: CertificateCheck,
    /// When the client's certificate expires.
    expiry: Option<Timestamp>,
    /// `None` in this process, and for the certificates of administrators and components.
    permit: Option<Arc<Connection>>,
    /// Set if its requests are part of another one, which holds the seat.
    caller: Option<Caller>,
}

impl<B> hyper::service::Service<Request<B>> for ConnectionService
where
    B: hyper::body::Body<Data = bytes::Bytes, Error: Into<axum::BoxError>> + Send + 'static,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Infallible>> + Send>>;

    fn call(&self, request: Request<B>) -> Self::Future {
        let mut request = request.map(Body::new);
        if let Some(caller) = &self.caller {
            request.extensions_mut().insert(caller.clone());
        }
        let is_grpc = request
            .headers()
            .get(header::CONTENT_TYPE)
            .is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"));
        let is_http2 = request.version() == http::Version::HTTP_2;
        let shed = move |error| if is_grpc { grpc::refused(error) } else { rest::shed(&error, is_http2) };
        let stream_bytes = backpressure::request::stream_bytes(&request);
        let unauthenticated = match self.permit.as_ref().map_or(Ok(None), |permit| permit.open_stream(stream_bytes)) {
            Ok(reservation) => reservation,
            Err(error) => return Box::pin(std::future::ready(Ok(shed(error)))),
        };
        if let Some(permit) = self.permit.as_ref().filter(|_| request.headers().contains_key(header::UPGRADE)) {
            request.extensions_mut().insert(permit.unsent.clone());
        }
        let is_object_call = is_grpc && request.uri().path().starts_with(grpc::object_calls::PATH_PREFIX);
        if let Some(ConnectInfo { address, peer, certificate }) = &self.info {
            // Only the other gRPC services authorize by the certificate's subject. The rest use the `RequestContext`.
            let (peer, certificate) =
                if is_grpc && !is_object_call { (peer.clone(), certificate.clone()) } else { (None, None) };
            request.extensions_mut().insert(ConnectInfo { address: *address, peer, certificate });
        }
        let route = if is_object_call {
            Route::Objects(grpc::ObjectsService { api: self.api.clone(), is_audited: self.middleware.audit.is_some() })
        } else {
            Route::Router(if is_grpc { self.grpc.clone() } else { self.rest.clone() })
        };
        let (api, connected, permit) = (self.api.clone(), self.context.clone(), self.permit.clone());
        let middleware = self.middleware.clone();
        let is_seated = self.caller.is_some();
        let address = self.info.as_ref().map_or(std::net::Ipv4Addr::LOCALHOST.into(), |info| info.address.ip());
        if let Some(expiry) = self.expiry {
            let remaining = expiry.duration_since(api.clock.now());
            middleware.metrics.client_certificate_expiration.observe(remaining.as_secs_f64());
        }
        let has_expired = self.expiry.is_some_and(|expiry| later(expiry, EXPIRY_GRACE) < api.clock.now());
        let checked =
            if has_expired { Err(StatusError::unauthorized()) } else { self.certificate.check(request.uri().path()) };
        Box::pin(async move {
            let authenticated = match checked {
                Err(refusal) => Err(refusal),
                Ok(()) => api.authenticate(&connected, request.headers_mut()).await,
            };
            drop(unauthenticated);
            let owner = Owner::of(authenticated.as_deref().ok(), address);
            let memory = match request_memory(&middleware, permit.as_deref(), owner, stream_bytes) {
                Ok(memory) => memory,
                Err(error) => return Ok(shed(error)),
            };
            let arrival = middleware::Arrival { is_grpc, is_seated, memory: memory.clone() };
            let response = middleware::serve(&api, &middleware, request, authenticated, arrival, route).await;
            let mut response = charged(response, &memory, permit.as_deref());
            Ok(if is_grpc {
                response.map(|body| Body::new(grpc_until_shutdown(body, api.shutdown.clone())))
            } else {
                if is_http2 {
                    date::add(response.headers_mut(), api.clock.now());
                }
                response
            })
        })
    }
}

/// Charges a request, and its connection if that is new, to their owner.
fn request_memory(
    middleware: &Middleware,
    connection: Option<&Connection>,
    owner: Option<Owner>,
    stream_bytes: usize,
) -> Result<RequestMemory, StatusError> {
    let account = owner.map(|owner| middleware.budget.account(owner));
    if let Some(connection) = connection {
        connection.authenticated(account.as_ref())?;
    }
    account.map_or(Ok(RequestMemory::default()), |account| RequestMemory::new(account, stream_bytes))
}

/// Passes a request's reservations on to its response, or to its connection after an upgrade.
fn charged(response: Response<Body>, memory: &RequestMemory, connection: Option<&Connection>) -> Response<Body> {
    if !memory.is_limited() {
        return response;
    }
    if let Some(connection) = connection.filter(|_| response.status() == http::StatusCode::SWITCHING_PROTOCOLS) {
        connection.session.get_or_init(|| memory.clone());
    }
    let delivery = response.extensions().get().copied().unwrap_or(Delivery::Finite);
    response.map(|body| metered(body, memory, connection.map(|connection| connection.unsent.clone()), delivery))
}

#[cfg(test)]
mod tests {
    use apiserver_storage::testing::MemoryStore;
    use bytes::Bytes;
    use http_body_util::Empty;
    use process_runtime::tls::{Ca, PeerCertificate, Subject};
    use rustls::pki_types::{CertificateDer, pem::PemObject};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    #[tokio::test]
    async fn only_rest_responses_have_a_date() {
        let server = Server::new(Options::default(), Arc::new(MemoryStore::new()));
        let stream = TokioIo::new(server.connect_as(RequestContext::apiserver()).await);
        let (mut requests, connection) =
            hyper::client::conn::http2::handshake(TokioExecutor::new(), stream).await.unwrap();
        tokio::spawn(connection);
        for (media_type, has_date) in [("application/json", true), ("application/grpc", false)] {
            let request = Request::get("http://apiserver/version").header(header::CONTENT_TYPE, media_type);
            let response = requests.send_request(request.body(Empty::<Bytes>::new()).unwrap()).await.unwrap();
            assert_eq!(response.headers().contains_key(header::DATE), has_date);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_without_a_request_is_closed() {
        let server = Server::new(Options::default(), Arc::new(MemoryStore::new()));
        server.start().await;
        let connect = || {
            let (near, far) = tokio::io::duplex(DUPLEX_BYTES);
            server.serve_connection(far, RequestContext::apiserver(), Origin::InProcess { caller: None });
            near
        };
        for sent in ["", "PRI *"] {
            let mut idle = connect();
            idle.write_all(sent.as_bytes()).await.unwrap();
            let ended = tokio::time::timeout(2 * HEADER_TIMEOUT, idle.read(&mut [0])).await;
            assert_eq!(ended.expect("it is closed").unwrap(), 0);
        }
        let client = hyper::client::conn::http2::handshake(TokioExecutor::new(), TokioIo::new(connect()));
        let (mut requests, connection) = client.await.unwrap();
        tokio::spawn(connection);
        tokio::time::sleep(2 * HEADER_TIMEOUT).await;
        let request = Request::get("http://apiserver/version").body(Empty::<Bytes>::new()).unwrap();
        assert_eq!(requests.send_request(request).await.unwrap().status(), http::StatusCode::OK);
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_is_closed_when_its_client_certificate_expires() {
        let (lifetime, time) = (Duration::from_secs(3600), clock::Manual::at(Timestamp::now()));
        let server = Server::with_clock(Options::default(), Arc::new(MemoryStore::new()), Arc::new(time.clone()));
        server.start().await;

        let identity = Ca::create("test").unwrap().issue(&Subject::client("ann", &[]), lifetime).unwrap();
        let certificate = CertificateDer::from_pem_slice(identity.cert_pem.as_bytes()).unwrap();
        let certificate = Some(PeerCertificate::new(&certificate));
        let info = ConnectInfo { address: ([127, 0, 0, 1], 1).into(), peer: None, certificate };
        let (near, far) = tokio::io::duplex(DUPLEX_BYTES);
        server.serve_connection(
            far,
            RequestContext::apiserver(),
            Origin::Socket(info, &OpenConnections::default(), None),
        );
        let client = hyper::client::conn::http2::handshake(TokioExecutor::new(), TokioIo::new(near));
        let (mut requests, connection) = client.await.unwrap();
        let mut connection = tokio::spawn(connection);
        time.advance(lifetime / 2);
        assert!(tokio::time::timeout(2 * EXPIRY_INTERVAL, &mut connection).await.is_err(), "it is still valid");
        let request = || Request::get("http://apiserver/version").body(Empty::<Bytes>::new()).unwrap();
        assert_eq!(requests.send_request(request()).await.unwrap().status(), http::StatusCode::OK);
        time.advance(lifetime);
        assert_eq!(requests.send_request(request()).await.unwrap().status(), http::StatusCode::UNAUTHORIZED);
        assert!(tokio::time::timeout(2 * EXPIRY_INTERVAL, connection).await.is_ok(), "it stays open");
    }
}
