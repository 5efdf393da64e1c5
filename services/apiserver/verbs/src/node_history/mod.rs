//! Deleted pods and past usage, gathered from the nodes that retain them (design 0070).

mod fan_out;
pub mod traffic;
mod visibility;

use std::{cmp::Reverse, collections::BTreeMap};

use apiserver_outbound::kubelet_client::kubelet_error;
use apiserver_request::{
    RequestContext, Target,
    status_error::{Result, StatusError},
    verbs::Verb,
};
use objects::selector::Labels;
use prost::Message as _;
use proto::{
    forestay::node::v1::{
        DeletedPod, DeletedPodLogsRequest, HistorySelector, ListDeletedPodsRequest, ListDeletedPodsResponse,
        ListUsageRequest, ListUsageResponse, LogsResponse, UsageKind, UsagePoint, UsageSeries,
    },
    k8s::meta::v1::ObjectMeta,
};
use tonic::Streaming;

use self::{
    fan_out::{Client, ask_nodes},
    visibility::retain_visible,
};
use crate::Api;

const LIMIT_MAX: u32 = 1000;
const POINTS_MAX: u32 = 100_000;
const SINCE_SECONDS_MAX: u32 = 7 * 24 * 3600;
const PODS_BYTES_MAX: usize = 16 << 20;

/// The verb as which a request is authorized and audited.
pub fn verb(selector: &HistorySelector) -> Verb {
    if selector.name.is_empty() { Verb::List } else { Verb::Get }
}

/// The resource as which a request is authorized and audited.
pub fn resource(kind: UsageKind) -> &'static str {
    match kind {
        UsageKind::Pod => "pods",
        UsageKind::Claim => "persistentvolumeclaims",
        UsageKind::Node => "nodes",
    }
}

/// # Errors
/// Returns 400 or 403. A node that fails is listed in the response instead.
pub async fn deleted_pods(
    api: &Api,
    user: &RequestContext,
    request: ListDeletedPodsRequest,
) -> Result<ListDeletedPodsResponse> {
    let selector = request.selector.unwrap_or_default();
    let target = authorize(api, user, UsageKind::Pod, "", &selector).await?;
    find_pods(api, user, target, &selector, bounded(request.limit, 100, LIMIT_MAX)).await
}

/// # Errors
/// Returns 400, 403, 404 if no node retains the pod, or 503 if a node that may retain it did not respond.
pub async fn logs(
    api: &Api,
    user: &RequestContext,
    mut request: DeletedPodLogsRequest,
) -> Result<Streaming<LogsResponse>> {
    let container = request.request.get_or_insert_default().target.get_or_insert_default();
    let [namespace, name, uid, node] =
        [&container.namespace, &container.pod, &container.uid, &request.node].map(String::clone);
    let selector = HistorySelector { namespace, name, uid, node, ..HistorySelector::default() };
    let target = authorize(api, user, UsageKind::Pod, "log", &selector).await?;
    if selector.name.is_empty() {
        return Err(StatusError::bad_request("target.namespace and target.pod are required"));
    }
    let mut found = find_pods(api, user, target, &selector, 1).await?;
    let pod = found.pods.pop().ok_or_else(|| match found.skipped_nodes.first() {
        Some(node) => StatusError::unavailable(format!(
            "deleted pod {:?} was not found, but may be on node {}: {}",
            selector.name, node.name, node.reason
        )),
        None => StatusError::not_found(target.resource, target.name),
    })?;
    container.uid = metadata(&pod).map(|meta| meta.uid.clone()).unwrap_or_default();
    let response = Client::new(api.kubelet_channel(&pod.node).await?).deleted_pod_logs(request).await;
    Ok(response.map_err(|status| kubelet_error(&pod.node, status))?.into_inner())
}

/// # Errors
/// Returns 400 or 403. A node that fails is listed in the response instead.
pub async fn usage(api: &Api, user: &RequestContext, mut request: ListUsageRequest) -> Result<ListUsageResponse> {
    let kind = UsageKind::try_from(request.kind).map_err(|error| StatusError::bad_request(format!("kind: {error}")))?;
    let selector = request.selector.clone().unwrap_or_default();
    let target = authorize(api, user, kind, "", &selector).await?;
    request.since_seconds = bounded(request.since_seconds, 3600, SINCE_SECONDS_MAX);
    request.limit = bounded(request.limit, 100, LIMIT_MAX);
    request.points = bounded(request.points, 120, POINTS_MAX / request.limit);
    let (mut all, limit) = (ListUsageResponse::default(), request.limit as usize);
    let ask = |mut client: Client| {
        let request = request.clone();
        async move { client.list_usage(request).await }
    };
    let add = |node: &str, found: ListUsageResponse| {
        all.series.extend(found.series.into_iter().map(|series| UsageSeries { node: node.to_owned(), ..series }));
        all.series
            .sort_by_key(|series| (series.has_ended, Reverse(series.points.last().map(|last| last.time_seconds))));
        all.is_truncated |= found.is_truncated || all.series.len() > limit;
        all.series.truncate(limit);
        all.step_seconds = found.step_seconds;
    };
    let node = if kind == UsageKind::Node && selector.node.is_empty() { &selector.name } else { &selector.node };
    all.skipped_nodes = ask_nodes(api, node, ask, add).await?;
    if kind != UsageKind::Node {
        retain_visible(api, user, target, &mut all.series, |series| series.metadata.as_ref()).await?;
        all.is_truncated &= !all.series.is_empty();
    }
    if kind == UsageKind::Claim {
        all.series = by_claim(all.series);
    }
    Ok(all)
}

async fn authorize<'a>(
    api: &Api,
    user: &RequestContext,
    kind: UsageKind,
    subresource: &'a str,
    selector: &'a HistorySelector,
) -> Result<Target<'a>> {
    let HistorySelector { namespace, name, uid, labels, owner, .. } = selector;
    let resource = api.find("", resource(kind)).ok_or_else(StatusError::unknown_resource)?;
    let target = Target { resource, namespace, name, subresource };
    api.authorize(user, verb(selector), &target).await?;
    Labels::parse(labels).map_err(|error| StatusError::bad_request(error.to_string()))?;
    let problem = match kind {
        UsageKind::Node if !namespace.is_empty() => "nodes are not namespaced",
        UsageKind::Pod | UsageKind::Claim if namespace.is_empty() && !name.is_empty() => "a name requires a namespace",
        UsageKind::Node | UsageKind::Claim if [uid, labels, owner].iter().any(|field| !field.is_empty()) => {
            "only pods can be selected by uid, labels or owner"
        }
        _ if !owner.is_empty() && !owner.contains('/') => "owner must have the form KIND/NAME",
        _ => return Ok(target),
    };
    Err(StatusError::bad_request(problem))
}

async fn find_pods(
    api: &Api,
    user: &RequestContext,
    target: Target<'_>,
    selector: &HistorySelector,
    limit: u32,
) -> Result<ListDeletedPodsResponse> {
    let mut all = ListDeletedPodsResponse::default();
    let ask = |mut client: Client| {
        let request = ListDeletedPodsRequest { selector: Some(selector.clone()), limit };
        async move { client.list_deleted_pods(request).await }
    };
    let add = |node: &str, found: ListDeletedPodsResponse| {
        all.pods.extend(found.pods.into_iter().map(|pod| DeletedPod { node: node.to_owned(), ..pod }));
        all.pods.sort_by_key(|pod| Reverse(pod.deleted_ms));
        let mut bytes = 0;
        let fitting = all.pods.iter().take(limit as usize).take_while(|pod| {
            bytes += pod.encoded_len();
            bytes <= PODS_BYTES_MAX
        });
        let count = fitting.count();
        all.is_truncated |= found.is_truncated || count < all.pods.len();
        all.pods.truncate(count);
    };
    all.skipped_nodes = ask_nodes(api, &selector.node, ask, add).await?;
    retain_visible(api, user, target, &mut all.pods, metadata).await?;
    all.is_truncated &= !all.pods.is_empty();
    Ok(all)
}

fn metadata(record: &DeletedPod) -> Option<&ObjectMeta> {
    record.pod.as_ref()?.metadata.as_ref()
}

fn bounded(value: u32, default: u32, max: u32) -> u32 {
    max.min(if value == 0 { default } else { value })
}

/// Nodes keep a claim's usage for each pod that mounts it. Joins these series, and drops the pods' metadata.
fn by_claim(newest_first: Vec<UsageSeries>) -> Vec<UsageSeries> {
    let (mut claims, mut indexes) = (Vec::<UsageSeries>::new(), BTreeMap::new());
    for mut series in newest_first {
        let ObjectMeta { namespace, name, .. } = series.metadata.take().unwrap_or_default();
        let index = *indexes.entry((namespace.clone(), name.clone())).or_insert(claims.len());
        match claims.get_mut(index) {
            Some(claim) => claim.points.append(&mut series.points),
            None => claims.push(UsageSeries {
                metadata: Some(ObjectMeta { namespace, name, ..ObjectMeta::default() }),
                ..series
            }),
        }
    }
    for claim in &mut claims {
        claim.points.sort_by_key(|point: &UsagePoint| (point.time_seconds, Reverse(point.volume_bytes)));
        claim.points.dedup_by_key(|point| point.time_seconds);
    }
    claims
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn series_of_successive_pods_become_one_claim() {
        let series = |uid: &str, points: &[(i64, u64)]| UsageSeries {
            metadata: Some(ObjectMeta { name: "data".into(), uid: uid.into(), ..ObjectMeta::default() }),
            points: points
                .iter()
                .map(|&(time_seconds, volume_bytes)| UsagePoint { time_seconds, volume_bytes, ..UsagePoint::default() })
                .collect(),
            ..UsageSeries::default()
        };
        let joined = by_claim(vec![series("new", &[(30, 3), (60, 4)]), series("old", &[(0, 1), (30, 2)])]);
        assert_eq!(joined, [series("", &[(0, 1), (30, 3), (60, 4)])]);
    }
}
