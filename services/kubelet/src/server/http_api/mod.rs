//! The HTTPS API of Kubernetes' kubelet, at the port of the gRPC service: pods, logs, metrics and stats of this node.
//!
//! Exec, attach and port-forward are offered by gRPC only: the API server uses that, and its clients ask the API server.

pub mod access;
pub mod configuration;
mod running_pods;
pub mod system_logs;
#[cfg(test)]
mod tests;

use std::{path::PathBuf, sync::Arc};

use axum::{
    Router,
    body::Body,
    extract::{Query, Request, State},
    middleware::{self, Next},
    response::{IntoResponse, Response},
};
use futures::StreamExt;
use http::{Method, StatusCode, Uri, header, request::Parts};
use jiff::Timestamp;
use kubelet_host::{
    grpc::server::{is_grpc, tls_client},
    machine_info::{DiskSpace, MachineInfo, boot_time, read_line},
};
use process_runtime::{
    long_running::{stopping, until_shutdown},
    shutdown::Shutdown,
    tls::Identity,
};
use prost::Message;
use proto::{
    Kind, codec,
    forestay::node::v1::{Container as Target, LogsRequest},
    k8s::{core::v1::Pod, meta::v1::Time},
};
use serde::Deserialize;
use tonic::{Code, Status};

use super::{
    NodeService,
    claim_usage::{ClaimMeter, ClaimUsage},
    direct_clients::Authorized,
    ephemeral_usage::EphemeralMeter,
    metrics::{self, RunningContainers},
    stats::Measurement,
    summary::{NodeInfo, summary},
};
use crate::{
    eviction::process_ids,
    executor::start_counts::StartCounts,
    inspection,
    metrics::{WorkMetrics, renewal_errors},
    pod::terminations::Terminations,
    probe::ProbeCounts,
};
use access::Access;
use running_pods::running_pods;
use system_logs::SystemLogs;

/// `/healthz` passes whenever the kubelet answers.
const HEALTH_METRICS: &str = "# HELP kubernetes_healthcheck Whether a health check passes.
# TYPE kubernetes_healthcheck gauge
kubernetes_healthcheck{name=\"ping\",type=\"healthz\"} 1
";

/// What the paths show, besides the pods and their containers.
pub struct NodeDetails {
    pub name: String,
    pub machine: MachineInfo,
    /// Directories of the pods' files and of images.
    pub directories: [PathBuf; 2],
    pub claims: ClaimMeter,
    /// None on a hollow node.
    pub ephemeral: Option<EphemeralMeter>,
    pub probes: ProbeCounts,
    pub terminations: Terminations,
    pub starts: StartCounts,
    pub work: WorkMetrics,
    /// The node's certificate. None without TLS.
    pub identity: Option<Identity>,
    /// None if they are not served.
    pub system_logs: Option<SystemLogs>,
    pub is_beside_control_plane: bool,
    pub gateway_metrics: Option<crate::options::GatewayMetrics>,
    /// A `KubeletConfiguration`.
    pub config: serde_json::Value,
}

/// Answers HTTP requests.
#[derive(Clone)]
pub struct HttpApi {
    service: NodeService,
    access: Arc<Access>,
    details: Arc<NodeDetails>,
    shutdown: Shutdown,
}

impl HttpApi {
    pub fn new(service: NodeService, access: Access, details: NodeDetails, shutdown: Shutdown) -> Self {
        Self { service, access: Arc::new(access), details: Arc::new(details), shutdown }
    }

    /// Adds the API to the routes of the gRPC services, which need a client certificate.
    pub fn add_to(self, grpc: Router) -> Router {
        let service = self.service.clone();
        let grpc = grpc.layer(middleware::from_fn_with_state(service, require_certificate));
        grpc.fallback(move |request: Request| async move { self.answer(request.into_parts().0).await })
    }

    async fn answer(&self, request: Parts) -> Response {
        if is_grpc(&request.headers) {
            return Status::unimplemented("").into_http::<Body>();
        }
        let connection = tls_client(&request.extensions);
        let path = request.uri.path();
        if self.service.requires_administrator
            && let Err(refusal) = self.access.check(connection, &request.headers, &request.method, path).await
        {
            return refusal.into_response();
        }
        if let Some(Authorized(authorized)) = request.extensions.get() {
            authorized.notify_one();
        }
        if !matches!(request.method, Method::GET | Method::HEAD) {
            return StatusCode::METHOD_NOT_ALLOWED.into_response();
        }
        let found = self.read(&request.uri).await;
        found.unwrap_or_else(|| (StatusCode::NOT_FOUND, "404 page not found\n").into_response())
    }

    /// The answer to a GET request; None for unknown paths.
    async fn read(&self, uri: &Uri) -> Option<Response> {
        let path = uri.path().trim_end_matches('/');
        let segments: Vec<&str> = path.split('/').skip(1).collect();
        Some(match segments.as_slice() {
            ["healthz"] | ["healthz", "ping" | "log" | "syncloop"] => "ok".into_response(),
            ["pods"] => pods(&self.service.pods.list()),
            ["runningpods"] => match self.service.runtime.pods().await {
                Ok(summaries) => pods(&running_pods(&summaries, &self.service.pods.list())),
                Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into_response(),
            },
            ["logs", ..] => match &self.details.system_logs {
                Some(logs) => logs.answer(uri, self.shutdown.clone()).await,
                None => (StatusCode::METHOD_NOT_ALLOWED, "logs endpoint is disabled.\n").into_response(),
            },
            ["configz"] => json(self.details.config.to_string().into_bytes()),
            ["debug", "machine"] => {
                let probes_disk = uri.query() != Some("no-sync-probe");
                inspection::node(&self.details.directories, probes_disk).await.encode_to_vec().into_response()
            }
            ["debug", "log"] if self.details.is_beside_control_plane => {
                inspection::node_log().encode_to_vec().into_response()
            }
            ["debug", "log"] => inspection::log().encode_to_vec().into_response(),
            ["metrics"] => text(self.own_metrics().await),
            ["metrics", "resource"] => text(metrics::resource(&*self.measure().await)),
            ["metrics", "cadvisor"] => text(metrics::cadvisor(&*self.measure().await, &self.details.machine)),
            ["metrics", "probes"] => text(metrics::probes(&self.details.probes)),
            ["metrics", "gateways"] => text(self.details.gateway_metrics.as_ref()?().await),
            ["metrics", "slis"] => text(HEALTH_METRICS.to_owned()),
            ["stats"] | ["stats", "summary"] => json(self.summary(uri).await.to_string().into_bytes()),
            ["containerLogs", namespace, pod, container] => {
                let target = Target {
                    namespace: (*namespace).to_owned(),
                    pod: (*pod).to_owned(),
                    container: (*container).to_owned(),
                    ..Default::default()
                };
                self.logs(uri, target).await.unwrap_or_else(|status| {
                    (http_code(status.code()), format!("{}\n", status.message())).into_response()
                })
            }
            _ => return None,
        })
    }

    async fn measure(&self) -> Arc<Measurement> {
        self.service.stats.measure(&self.service.pods.list()).await
    }

    async fn claims(&self) -> Vec<ClaimUsage> {
        self.details.claims.measure(&self.service.pods.list()).await
    }

    async fn own_metrics(&self) -> String {
        let summaries = self.service.runtime.pods().await.unwrap_or_default();
        let count = |is_container: bool, is_running: bool| {
            let counted = |running: bool, container: bool| (container, running) == (is_container, is_running);
            summaries.iter().filter(|summary| counted(summary.running, summary.container.is_some())).count()
        };
        let containers =
            RunningContainers { pods: count(false, true), running: count(true, true), exited: count(true, false) };
        let NodeDetails { name, starts, terminations, work, identity, .. } = &*self.details;
        let mut text = metrics::kubelet(name, containers, starts.get(), terminations, &self.claims().await, work);
        text += &metrics::replicas(&self.service.replica_statuses());
        if let Some(validity) = identity.as_ref().and_then(|identity| identity.renewed().validity().ok()) {
            text += &metrics::certificate(validity.ends.duration_since(Timestamp::now()), renewal_errors());
        }
        text
    }

    async fn summary(&self, uri: &Uri) -> serde_json::Value {
        let query = uri.query().unwrap_or_default();
        let is_short = query.split('&').any(|pair| pair == "only_cpu_and_memory=true");
        let [pods, images] = &self.details.directories;
        let disks = DiskSpace::of(pods).zip(DiskSpace::of(images)).map(|(pods, images)| [pods, images]);
        let ephemeral = match &self.details.ephemeral {
            Some(meter) if !is_short => meter.measure(self.service.runtime.clone(), self.service.pods.list()).await,
            _ => Default::default(),
        };
        let facts = NodeInfo {
            name: self.details.name.clone(),
            started_at: boot_time(),
            memory_bytes: self.details.machine.memory_bytes,
            disks: disks.filter(|_| !is_short),
            process_ids: (!is_short).then(|| process_ids(read_line)),
            ephemeral,
        };
        let claims = if is_short { Vec::new() } else { self.claims().await };
        summary(&*self.measure().await, &facts, &claims)
    }

    async fn logs(&self, uri: &Uri, target: Target) -> Result<Response, Status> {
        let Query(query) =
            Query::<LogQuery>::try_from_uri(uri).map_err(|error| Status::invalid_argument(error.to_string()))?;
        let request = query.request(target.clone())?;
        let pod = self.service.pod(&target)?;
        super::container_name(&pod, &target).map_err(|status| Status::not_found(status.message()))?;
        let log = self.service.open_log(&target, &request).await?;
        let log = log.map(|answer| answer.map(|answer| answer.chunk));
        let log = until_shutdown(log, self.shutdown.clone(), || Err(stopping()));
        Ok(([(header::CONTENT_TYPE, "text/plain")], Body::from_stream(log)).into_response())
    }
}

/// Parameters of `/containerLogs`, as those of the API server.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct LogQuery {
    follow: bool,
    previous: bool,
    timestamps: bool,
    tail_lines: Option<i64>,
    /// The older name of `tailLines`, which also accepts "all".
    tail: String,
    since_seconds: Option<i64>,
    since_time: Option<String>,
    limit_bytes: Option<i64>,
}

impl LogQuery {
    fn request(self, target: Target) -> Result<LogsRequest, Status> {
        let time = |text: String| {
            let at = text.parse::<Timestamp>().map_err(|error| {
                Status::invalid_argument(format!("sinceTime: {text:?} is not an RFC 3339 time: {error}"))
            })?;
            Ok::<_, Status>(Time { seconds: at.as_second(), nanos: at.subsec_nanosecond() })
        };
        let tail_lines = match self.tail.as_str() {
            "" => self.tail_lines,
            "all" => None,
            text => {
                Some(text.parse::<i64>().map_err(|_| Status::invalid_argument("tail must be a number or \"all\""))?)
            }
        };
        if self.since_seconds.is_some() && self.since_time.is_some() {
            return Err(Status::out_of_range("set only one of sinceSeconds and sinceTime"));
        }
        for (name, value, least) in
            [("tailLines", tail_lines, 0), ("sinceSeconds", self.since_seconds, 1), ("limitBytes", self.limit_bytes, 1)]
        {
            if value.is_some_and(|value| value < least) {
                return Err(Status::out_of_range(format!("{name} must be at least {least}")));
            }
        }
        Ok(LogsRequest {
            target: Some(target),
            follow: self.follow,
            previous: self.previous,
            timestamps: self.timestamps,
            tail_lines,
            since_seconds: self.since_seconds,
            since_time: self.since_time.map(time).transpose()?,
            limit_bytes: self.limit_bytes,
        })
    }
}

/// Refuses gRPC requests of clients that have shown no certificate. Each service decides about those that have.
async fn require_certificate(State(service): State<NodeService>, request: Request, next: Next) -> Response {
    let connection = tls_client(request.extensions());
    let is_certified = connection.is_some_and(|connection| connection.peer.is_some());
    if service.requires_administrator && !is_certified {
        return Status::unauthenticated("a client certificate signed by the cluster's CA is required")
            .into_http::<Body>();
    }
    next.run(request).await
}

fn json(body: Vec<u8>) -> Response {
    ([(header::CONTENT_TYPE, "application/json")], body).into_response()
}

fn pods(pods: &[Arc<Pod>]) -> Response {
    pod_list(pods).map_or_else(|error| (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into_response(), json)
}

fn text(body: String) -> Response {
    ([(header::CONTENT_TYPE, metrics::CONTENT_TYPE)], body).into_response()
}

fn http_code(code: Code) -> StatusCode {
    match code {
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::OutOfRange => StatusCode::UNPROCESSABLE_ENTITY,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::InvalidArgument | Code::FailedPrecondition => StatusCode::BAD_REQUEST,
        Code::Unavailable | Code::DeadlineExceeded => StatusCode::SERVICE_UNAVAILABLE,
        _ => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

/// A `PodList` as JSON.
fn pod_list(pods: &[Arc<Pod>]) -> Result<Vec<u8>, codec::Error> {
    let message = codec::schema().message(Pod::MESSAGE).expect("the schema has every kind");
    let mut json = br#"{"kind":"PodList","apiVersion":"v1","metadata":{},"items":["#.to_vec();
    for (index, pod) in pods.iter().enumerate() {
        if index > 0 {
            json.push(b',');
        }
        codec::proto_to_json(message, &pod.encode_to_vec(), None, &mut json)?;
    }
    json.extend_from_slice(b"]}");
    Ok(json)
}
