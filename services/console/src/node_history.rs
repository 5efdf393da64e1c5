//! `/ui/api/deleted-pods` and `/ui/api/usage`: `forestay.node.v1.NodeHistory` as JSON, with the user's permissions.

use api_client::{Client, Error, error::failure};
use axum::{
    Router,
    extract::{Query, State},
    response::Response,
    routing::get,
};
use http::{Extensions, HeaderValue, StatusCode, header};
use prost::Message;
use proto::{
    Kind as _,
    codec::{proto_to_value, schema},
    forestay::node::v1::{
        Container, DeletedPod, DeletedPodLogsRequest, HistorySelector, ListDeletedPodsRequest, ListUsageRequest,
        LogsRequest, SkippedNode, UsageKind, UsageSeries,
    },
    k8s::core::v1::Pod,
};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::why::{self, Clients, answer, refusal};

const LOG_BYTES_MAX: usize = 1 << 20;

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Parameters {
    namespace: String,
    name: String,
    uid: String,
    labels: String,
    owner: String,
    node: String,
    limit: u32,
    kind: String,
    since_seconds: u32,
    points: u32,
    container: String,
    previous: bool,
    timestamps: bool,
    tail_lines: Option<u32>,
}

impl Parameters {
    fn into_selector(self) -> HistorySelector {
        let Self { namespace, name, uid, labels, owner, node, .. } = self;
        HistorySelector { namespace, name, uid, labels, owner, node }
    }
}

pub fn router(clients: Clients) -> Router {
    Router::new().route("/ui/api/deleted-pods/log", get(log)).route("/ui/api/usage", get(usage)).with_state(clients)
}

pub async fn deleted_pods(State(client): State<Client>, Query(query): Query<Parameters>) -> Response {
    let request = ListDeletedPodsRequest { limit: query.limit, selector: Some(query.into_selector()) };
    let found = async {
        let found = client.node_history().list_deleted_pods(request).await?.into_inner();
        let pods: Value = found.pods.iter().map(describe_pod).collect();
        Ok::<_, Error>(
            json!({"pods": pods, "skippedNodes": skipped(&found.skipped_nodes), "truncated": found.is_truncated}),
        )
    };
    answer(found.await)
}

async fn log(State(clients): State<Clients>, Query(query): Query<Parameters>, user: Extensions) -> Response {
    let Parameters { namespace, name, uid, container, node, previous, timestamps, tail_lines, .. } = query;
    let (target, tail_lines) = (Some(Container { namespace, pod: name, uid, container }), tail_lines.map(i64::from));
    let request = Some(LogsRequest { target, previous, timestamps, tail_lines, ..LogsRequest::default() });
    let text = async {
        let response = clients(&user)?.node_history().deleted_pod_logs(DeletedPodLogsRequest { request, node }).await?;
        let (mut chunks, mut text) = (response.into_inner(), Vec::new());
        while text.len() < LOG_BYTES_MAX
            && let Some(part) = chunks.message().await?
        {
            text.extend_from_slice(&part.chunk);
        }
        Ok::<_, Error>(text)
    };
    match text.await {
        Ok(text) => {
            let mut response = why::json(StatusCode::OK, text);
            response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
            response
        }
        Err(error) => refusal(&error),
    }
}

async fn usage(State(clients): State<Clients>, Query(query): Query<Parameters>, user: Extensions) -> Response {
    let kind = match query.kind.as_str() {
        "" | "pods" => UsageKind::Pod,
        "claims" => UsageKind::Claim,
        "nodes" => UsageKind::Node,
        _ => return refusal(&Error::from_status(failure(400, "BadRequest", "kind must be pods, claims or nodes"))),
    };
    let Parameters { since_seconds, points, limit, .. } = query;
    let request =
        ListUsageRequest { kind: kind.into(), selector: Some(query.into_selector()), since_seconds, points, limit };
    let found = async {
        let found = clients(&user)?.node_history().list_usage(request).await?.into_inner();
        Ok::<_, Error>(Usage {
            step_seconds: found.step_seconds,
            series: found.series.into_iter().map(Series::from).collect(),
            skipped_nodes: skipped(&found.skipped_nodes),
            truncated: found.is_truncated,
        })
    };
    answer(found.await)
}

/// Typed, because 100,000 points would be large as a `Value`.
#[derive(serde::Serialize)]
#[serde(rename_all = "camelCase")]
struct Usage {
    step_seconds: u32,
    series: Vec<Series>,
    skipped_nodes: Value,
    truncated: bool,
}

#[derive(serde::Serialize)]
#[serde(rename_all = "camelCase")]
struct Series {
    namespace: String,
    name: String,
    uid: String,
    node: String,
    ended: bool,
    volume_capacity: u64,
    points: Vec<Point>,
}

#[derive(serde::Serialize)]
struct Point {
    time: i64,
    cpu: f64,
    memory: u64,
    volume: u64,
    restarts: u32,
    ready: f64,
}

impl From<UsageSeries> for Series {
    fn from(series: UsageSeries) -> Self {
        let points = series.points.iter().map(|point| Point {
            time: point.time_seconds.saturating_mul(1000),
            cpu: point.cpu_nanocores as f64 / 1e9,
            memory: point.memory_bytes,
            volume: point.volume_bytes,
            restarts: point.restarts,
            ready: f64::from(point.ready_samples) / f64::from(point.samples.max(1)),
        });
        let meta = series.metadata.unwrap_or_default();
        Self {
            namespace: meta.namespace,
            name: meta.name,
            uid: meta.uid,
            node: series.node,
            ended: series.has_ended,
            volume_capacity: series.volume_capacity_bytes,
            points: points.collect(),
        }
    }
}

fn describe_pod(record: &DeletedPod) -> Value {
    let logs = record.logs.iter().map(|log| {
        json!({"container": log.container, "previous": log.previous, "bytes": log.size_bytes, "truncated": log.is_truncated})
    });
    json!({
        "pod": to_value(Pod::MESSAGE, record.pod.as_ref(), Some((Pod::API_VERSION, Pod::KIND))),
        "statusBeforeDeletion": to_value("k8s.api.core.v1.PodStatus", record.status_before_deletion.as_ref(), None),
        "node": record.node,
        "deleted": record.deleted_ms,
        "logs": logs.collect::<Value>(),
    })
}

fn to_value(name: &str, message: Option<&impl Message>, type_meta: Option<(&str, &str)>) -> Option<Value> {
    proto_to_value(schema().message(name)?, &message?.encode_to_vec(), type_meta).ok()
}

pub fn skipped(nodes: &[SkippedNode]) -> Value {
    nodes.iter().map(|node| json!({"name": node.name, "reason": node.reason})).collect()
}
