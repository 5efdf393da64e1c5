//! Health checks for load balancers, over plain HTTP, with the same responses as kube-proxy: `/healthz` and `/livez`
//! for the proxy, and a port for each Service with `externalTrafficPolicy: Local`, which tells whether this node has
//! endpoints. `/healthz/gateway` covers the built-in gateway. Programs on the node can also ask for the proxy mode.

use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
    sync::{Arc, LazyLock},
    time::Duration,
};

use anyhow::Context as _;
use api_client::{
    Cache,
    events::{Recorder, WARNING},
};
use axum::{
    Router,
    extract::State,
    http::{
        StatusCode,
        header::{CONTENT_TYPE, X_CONTENT_TYPE_OPTIONS},
    },
    response::{IntoResponse, Response},
    routing::get,
};
use hyper::server::conn::http1;
use hyper_util::{rt::TokioIo, service::TowerToHyperService};
use jiff::Timestamp;
use objects::{gateway::SHARED_NAMESPACE, ip_family::Family, label::EXCLUDE_FROM_EXTERNAL_LOAD_BALANCERS};
use process_runtime::{
    connection_limit::ClientLimiter,
    grpc::PlainHttp,
    shutdown::{Shutdown, Tasks},
};
use proto::{
    Kind,
    k8s::core::v1::{Node, Service},
};
use serde_json::{Value, json};
use tokio::{net::TcpListener, sync::watch, time::Instant};
use tokio_util::task::AbortOnDropHandle;
use tracing::{debug, info, warn};

use crate::{gateways::Proxies, reconciler::SyncStatus, rules::ServiceKey};

/// Limits slow clients: anybody may connect.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const HEADER_BYTES_MAX: usize = 8 << 10;
const CLIENT_CONNECTIONS_MAX: usize = 128;
/// For all health check ports together.
static CONNECTIONS: LazyLock<Arc<ClientLimiter>> = LazyLock::new(|| ClientLimiter::new(1024, CLIENT_CONNECTIONS_MAX));
/// How long to wait if a port is in use.
const BIND_RETRY_DELAY: Duration = Duration::from_secs(5);
/// The previous rules keep working after a failed update, so load balancers are not turned away at once.
const FAILURE_GRACE: Duration = Duration::from_secs(60);
/// Set by the cluster autoscaler on a node that will be deleted.
pub const AUTOSCALER_TAINT: &str = "ToBeDeletedByClusterAutoscaler";

/// What the health check port of a Service reports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HealthCheck {
    pub service: ServiceKey,
    /// Ready endpoints on this node.
    pub endpoints: usize,
}

/// Health checks by port.
pub type HealthChecks = BTreeMap<u16, HealthCheck>;

/// What the responses are computed from.
#[derive(Clone)]
pub struct HealthState {
    pub checks: watch::Receiver<HealthChecks>,
    pub is_cut_off: Arc<dyn Fn() -> bool + Send + Sync>,
    pub proxies: Option<watch::Receiver<Proxies>>,
    pub sync_status: watch::Receiver<SyncStatus>,
    pub nodes: Cache<Node>,
    pub services: Cache<Service>,
    pub families: Vec<Family>,
    /// Served beside `/healthz`.
    pub other_routes: Router,
    pub recorder: Recorder,
    pub node_name: String,
}

/// Serves health checks until `shutdown`: those of the proxy at `address`, those of Services at their own ports.
///
/// # Errors
/// Where `address` is in use.
pub async fn serve(address: SocketAddr, health: HealthState, tasks: &Tasks, shutdown: &Shutdown) -> anyhow::Result<()> {
    let listener =
        TcpListener::bind(address).await.with_context(|| format!("cannot listen on {address} for health checks"))?;
    let routes = Router::new()
        .route("/healthz", get(node_health))
        .route("/livez", get(proxy_health))
        .route("/healthz/gateway", get(gateway_health));
    let routes = routes.with_state::<()>(health.clone()).merge(rules_route(health.sync_status.clone()));
    let own = serve_http(listener, health.other_routes.clone().merge(routes));
    let shutdown = shutdown.clone();
    tasks.spawn("proxy health checks", async move {
        tokio::select! {
            () = shutdown.triggered() => {}
            () = own => {}
            () = serve_endpoint_checks(address.ip(), health) => {}
        }
    });
    Ok(())
}

/// Answers `/proxyMode`, as kube-proxy does on its status port.
pub fn proxy_mode(mode: &'static str) -> PlainHttp {
    let answer = move || std::future::ready(([(X_CONTENT_TYPE_OPTIONS, "nosniff")], mode));
    let routes: Router = Router::new().route("/proxyMode", get(answer));
    Arc::new(move |stream| {
        let service = TowerToHyperService::new(routes.clone());
        let connection = one_request().serve_connection(TokioIo::new(stream), service);
        Box::pin(async move {
            if let Err(error) = connection.await {
                debug!(%error, "cannot respond to a /proxyMode request");
            }
        })
    })
}

/// Listens on the health check ports of the current Services.
async fn serve_endpoint_checks(ip: IpAddr, mut health: HealthState) {
    let mut listening = BTreeMap::new();
    loop {
        let wanted: Vec<u16> = health.checks.borrow_and_update().keys().copied().collect();
        listening.retain(|port, _| wanted.contains(port));
        for port in wanted {
            let answering = || AbortOnDropHandle::new(tokio::spawn(answer(SocketAddr::new(ip, port), health.clone())));
            listening.entry(port).or_insert_with(answering);
        }
        if health.checks.changed().await.is_err() {
            return;
        }
    }
}

fn one_request() -> http1::Builder {
    let mut http = http1::Builder::new();
    http.keep_alive(false).max_buf_size(HEADER_BYTES_MAX);
    http
}

async fn serve_http(listener: TcpListener, routes: Router) {
    loop {
        match listener.accept().await {
            Ok((stream, address)) => {
                let Some(permit) = CONNECTIONS.acquire(address.ip()) else { continue };
                let service = TowerToHyperService::new(routes.clone());
                let connection = one_request().serve_connection(TokioIo::new(stream), service);
                tokio::spawn(async move {
                    let _permit = permit;
                    tokio::time::timeout(REQUEST_TIMEOUT, connection).await
                });
            }
            Err(error) => {
                debug!(%error, "cannot accept a connection");
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        }
    }
}

async fn answer(address: SocketAddr, health: HealthState) {
    let mut warned = false;
    let listener = loop {
        match TcpListener::bind(address).await {
            Ok(listener) => break listener,
            Err(error) => {
                if !std::mem::replace(&mut warned, true) {
                    warn!(%address, %error, "cannot bind a Service's health check port; retrying");
                    health.report_bind_error(address.port(), &error);
                }
                tokio::time::sleep(BIND_RETRY_DELAY).await;
            }
        }
    };
    info!(%address, "serving a Service's health checks");
    let routes =
        Router::new().fallback(move |State(health): State<HealthState>| service_health(address.port(), health));
    serve_http(listener, routes.with_state(health)).await;
}

async fn service_health(port: u16, health: HealthState) -> Response {
    let Some(HealthCheck { service, endpoints }) = health.checks.borrow().get(&port).cloned() else {
        return StatusCode::NOT_FOUND.into_response();
    };
    let is_healthy = is_proxy_healthy(*health.sync_status.borrow(), Instant::now());
    let body = json!({
        "service": {"namespace": service.namespace, "name": service.name},
        "localEndpoints": endpoints,
        "serviceProxyHealthy": is_healthy,
    });
    let weight = [("X-Load-Balancing-Endpoint-Weight", endpoints.to_string())];
    (weight, response(is_healthy && endpoints > 0, &body)).into_response()
}

/// Whether the node should get new external connections.
async fn node_health(State(health): State<HealthState>) -> Response {
    let node = health.nodes.get("", &health.node_name);
    health.answer(node.is_some_and(|node| !is_leaving(&node)))
}

fn is_leaving(node: &Node) -> bool {
    let taints = node.spec.as_ref().map(|spec| spec.taints.as_slice()).unwrap_or_default();
    node.meta().deletion_timestamp.is_some() || taints.iter().any(|taint| taint.key == AUTOSCALER_TAINT)
}

/// Whether the node should get new connections for published hosts.
async fn gateway_health(State(health): State<HealthState>) -> Response {
    let is_healthy = is_proxy_healthy(*health.sync_status.borrow(), Instant::now());
    let proxies = health.proxies.as_ref().map(|proxies| proxies.borrow().clone()).unwrap_or_default();
    let problem = match health.nodes.get("", &health.node_name) {
        _ if (health.is_cut_off)() => Some("the node cannot reach any other master or gateway node"),
        Some(node) if is_healthy => gateway_problem(&node, &proxies),
        _ => Some("the service proxy is not ready"),
    };
    response(problem.is_none(), &json!({"healthy": problem.is_none(), "reason": problem}))
}

fn gateway_problem(node: &Node, proxies: &Proxies) -> Option<&'static str> {
    if is_leaving(node)
        || node.spec.as_ref().is_some_and(|spec| spec.unschedulable)
        || node.meta().labels.contains_key(EXCLUDE_FROM_EXTERNAL_LOAD_BALANCERS)
    {
        return Some("the node is cordoned or excluded from load balancers");
    }
    // A tenant's Gateway must neither hide a failure of the shared one, nor take the node out of service.
    let has_shared = proxies.values().any(|proxy| proxy.namespace == SHARED_NAMESPACE);
    let mut relevant = proxies.values().filter(|proxy| !has_shared || proxy.namespace == SHARED_NAMESPACE);
    let is_serving = relevant.any(|proxy| proxy.error.is_empty() && !proxy.sockets.is_empty());
    (!is_serving).then_some("the gateway proxy is not running on this node")
}

/// Whether the proxy itself works, even if its node will be deleted.
async fn proxy_health(State(health): State<HealthState>) -> Response {
    health.answer(true)
}

/// The check of `stay upgrade`. It has no [`FAILURE_GRACE`], which is longer than the trial of a new build.
fn rules_route(sync_status: watch::Receiver<SyncStatus>) -> Router {
    let check = move || {
        let is_in_force = sync_status.borrow().is_in_force;
        std::future::ready(if is_in_force { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE })
    };
    Router::new().route("/forestay/rules", get(check))
}

fn is_proxy_healthy(status: SyncStatus, now: Instant) -> bool {
    status.at.is_some() && status.failing_since.is_none_or(|since| now < since + FAILURE_GRACE)
}

impl HealthState {
    fn answer(&self, is_eligible: bool) -> Response {
        let sync_status = *self.sync_status.borrow();
        let is_healthy = is_proxy_healthy(sync_status, Instant::now());
        let updated = sync_status.at.map(|at| at.to_string());
        let of_family = json!({"lastUpdated": updated, "healthy": is_healthy});
        let mut body = of_family.clone();
        body["currentTime"] = Timestamp::now().to_string().into();
        for family in &self.families {
            body["status"][family.name()] = of_family.clone();
        }
        body["nodeEligible"] = is_eligible.into();
        response(is_healthy && is_eligible, &body)
    }

    fn report_bind_error(&self, port: u16, error: &std::io::Error) {
        let key = self.checks.borrow().get(&port).map(|check| check.service.clone());
        let Some(service) = key.and_then(|key| self.services.get(&key.namespace, &key.name)) else { return };
        let message = format!("node {} cannot listen on health check port {port}: {error}", self.node_name);
        self.recorder.event(&*service, WARNING, "FailedToStartServiceHealthcheck", message);
    }
}

fn response(is_well: bool, body: &Value) -> Response {
    let status = if is_well { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    let headers = [(CONTENT_TYPE, "application/json"), (X_CONTENT_TYPE_OPTIONS, "nosniff")];
    (status, headers, body.to_string()).into_response()
}

#[cfg(test)]
mod tests {
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::TcpStream,
    };

    use super::*;
    use crate::gateways::Proxy;

    #[test]
    fn gateway_is_healthy_while_the_shared_proxy_runs_on_an_uncordoned_node() {
        let proxy = |namespace: &str, error: &str| {
            let sockets = vec![(80, SocketAddr::from(([192, 0, 2, 1], 80)))];
            (namespace.to_owned(), Proxy { namespace: namespace.into(), sockets, error: error.into() })
        };
        let (mut node, serving) =
            (Node::default(), Proxies::from([proxy(SHARED_NAMESPACE, ""), proxy("shop", "failed")]));
        assert_eq!(gateway_problem(&node, &serving), None);
        assert!(gateway_problem(&node, &Proxies::new()).is_some());
        assert!(gateway_problem(&node, &[proxy(SHARED_NAMESPACE, "failed"), proxy("shop", "")].into()).is_some());
        node.spec.get_or_insert_default().unschedulable = true;
        assert!(gateway_problem(&node, &serving).is_some());
    }

    #[test]
    fn proxy_is_unhealthy_before_its_first_rules_and_after_a_minute_of_failures() {
        let now = Instant::now();
        assert!(!is_proxy_healthy(SyncStatus::default(), now));
        let failing = SyncStatus { at: Some(Timestamp::MIN), failing_since: Some(now), ..SyncStatus::default() };
        assert_eq!(
            [59, 60].map(|seconds| is_proxy_healthy(failing, now + Duration::from_secs(seconds))),
            [true, false]
        );
    }

    #[tokio::test]
    async fn upgrade_check_fails_as_soon_as_rules_cannot_be_applied() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (address, status) = (listener.local_addr().unwrap(), watch::Sender::new(SyncStatus::default()));
        let _answering = AbortOnDropHandle::new(tokio::spawn(serve_http(listener, rules_route(status.subscribe()))));
        let applied = SyncStatus { at: Some(Timestamp::MIN), is_in_force: true, ..SyncStatus::default() };
        let failing = SyncStatus { is_in_force: false, failing_since: Some(Instant::now()), ..applied };
        for (current, expected) in [(applied, "200"), (failing, "503")] {
            status.send_replace(current);
            let (mut stream, mut reply) = (TcpStream::connect(address).await.unwrap(), String::new());
            stream.write_all(b"GET /forestay/rules HTTP/1.0\r\n\r\n").await.unwrap();
            stream.read_to_string(&mut reply).await.unwrap();
            assert_eq!(reply.split(' ').nth(1), Some(expected));
        }
    }

    #[tokio::test]
    async fn one_address_cannot_take_all_connections() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let _answering = AbortOnDropHandle::new(tokio::spawn(serve_http(listener, Router::new())));
        let mut held = Vec::new();
        for _ in 0..=CLIENT_CONNECTIONS_MAX {
            let socket = tokio::net::TcpSocket::new_v4().unwrap();
            socket.bind(([127, 0, 0, 2], 0).into()).unwrap();
            held.push(socket.connect(address).await.unwrap());
        }
        let other = TcpStream::connect(address).await.unwrap();
        for (mut stream, is_served) in [(held.pop().unwrap(), false), (other, true)] {
            let _ = stream.write_all(b"GET / HTTP/1.0\r\n\r\n").await;
            assert_eq!(stream.read_u8().await.is_ok(), is_served);
        }
    }

    /// The paused clock advances while all tasks wait.
    #[tokio::test(start_paused = true)]
    async fn idle_connections_are_closed() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut silent = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let _answering = AbortOnDropHandle::new(tokio::spawn(serve_http(listener, Router::new())));
        let end = tokio::time::timeout(2 * REQUEST_TIMEOUT, silent.read_to_end(&mut Vec::new())).await;
        assert!(end.is_ok(), "the connection is never closed");
    }
}
