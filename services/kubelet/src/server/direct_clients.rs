//! Serves clients other than API servers and administrators, such as Prometheus.
//!
//! Anyone can open such a connection, so it gets small buffers, and a deadline for its first authorized request.

use std::{pin::pin, sync::Arc, time::Duration};

use axum::Router;
use hyper::{
    body::Incoming,
    service::{Service as _, service_fn},
};
use hyper_util::{
    rt::{TokioExecutor, TokioIo, TokioTimer},
    server::conn::auto,
    service::TowerToHyperService,
};
use kubelet_host::tasks;
use process_runtime::{
    connection_limit::ClientLimiter,
    grpc::{CONNECTION_AGE_MAX, Connection},
    shutdown::Shutdown,
};
use tokio::{sync::Notify, time::timeout};
use tracing::debug;

/// Connections without an authorized request: of all addresses, and of one.
const UNAUTHORIZED_MAX: usize = 128;
pub(super) const CLIENT_UNAUTHORIZED_MAX: usize = 16;
pub(super) const AUTHORIZATION_TIMEOUT: Duration = Duration::from_secs(10);
const STREAMS_MAX: u32 = 8;
/// For unread input of a connection, including an HTTP/1 header. HTTP/2 starts with a window of this size.
const BUFFER_BYTES: u32 = 65_535;
/// Only health checks and reflection have request bodies here.
const BODY_BYTES_MAX: usize = 8 << 10;

/// A request extension through which a handler reports that it has authorized the request.
#[derive(Clone, Default)]
pub struct Authorized(pub Arc<Notify>);

pub struct DirectClients {
    router: Router,
    unauthorized: Arc<ClientLimiter>,
    shutdown: Shutdown,
}

impl DirectClients {
    pub fn new(router: Router, shutdown: Shutdown) -> Self {
        Self { router, unauthorized: ClientLimiter::new(UNAUTHORIZED_MAX, CLIENT_UNAUTHORIZED_MAX), shutdown }
    }

    /// Serves a connection in the background, or closes it if there are too many.
    pub fn accept(&self, connection: Connection) {
        let address = connection.info().address;
        let Some(permit) = self.unauthorized.acquire(address.ip()) else {
            return debug!(%address, "closed a connection: too many connections without an authorized request");
        };
        let (authorized, shutdown) = (Authorized::default(), self.shutdown.clone());
        let serving = serve(connection, self.router.clone(), authorized.clone());
        let authorization = async move {
            let _permit = permit;
            authorized.0.notified().await;
        };
        tasks::spawn(async move {
            tokio::select! {
                () = serving => {}
                () = shutdown.triggered() => {}
                Err(_) = timeout(AUTHORIZATION_TIMEOUT, authorization) => {
                    debug!(%address, "closed a connection that sent no authorized request");
                }
            }
        });
    }
}

async fn serve(connection: Connection, router: Router, authorized: Authorized) {
    let (client, router) = (Some(connection.info().clone()), TowerToHyperService::new(router));
    let service = service_fn(move |mut request: http::Request<Incoming>| {
        request.extensions_mut().insert(client.clone());
        request.extensions_mut().insert(authorized.clone());
        let limited = |body| axum::body::Body::new(http_body_util::Limited::new(body, BODY_BYTES_MAX));
        router.call(request.map(limited))
    });
    let mut builder = auto::Builder::new(TokioExecutor::new());
    builder.http1().max_buf_size(BUFFER_BYTES as usize);
    builder
        .http2()
        .timer(TokioTimer::new())
        .keep_alive_interval(super::KEEP_ALIVE)
        .max_concurrent_streams(STREAMS_MAX)
        .initial_stream_window_size(BUFFER_BYTES)
        .initial_connection_window_size(BUFFER_BYTES);
    let mut serving = pin!(builder.serve_connection(TokioIo::new(connection), service));
    if timeout(CONNECTION_AGE_MAX, &mut serving).await.is_err() {
        serving.as_mut().graceful_shutdown();
        let _ = serving.await;
    }
}
