//! The resource metrics API, `metrics.k8s.io`: CPU and memory that nodes and pods use, as their kubelets measure it. Not stored.
//!
//! Its versions `v1` (KEP-5207) and `v1beta1` have the same fields, so one encoding serves both. A metrics-server with an APIService
//! for either takes the place of both: clients get the same numbers, whichever version they prefer.
//!
//! A node or pod that is not measured, since its kubelet does not answer or no container runs, has no object here.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
};

use apiserver_kinds::RegisteredResource;
use apiserver_outbound::kubelet_client::kubelet_error;
use apiserver_request::{
    CUSTOM_ARM, ListOptions, ObjectList, RequestContext, StoredObject, Target, protobuf_field,
    status_error::{Result, StatusError},
    verbs::Verb,
};
use objects::condition;
use prost::Message;
use proto::{
    Resource as _,
    codec::ResourceInfo,
    forestay::node::v1::{PodStats, StatsRequest, StatsResponse, Usage},
    k8s::{
        core::v1::Node,
        meta::v1::{Duration, ObjectMeta, Time},
        metrics::v1beta1::{ContainerMetrics, NodeMetrics, PodMetrics},
        resource::Quantity,
    },
    quantity::{Amount, Format},
};

use super::Api;
use crate::aggregation::AggregatedApi;

/// `spec.nodeName` in a Pod's message.
const POD_NODE_NAME: &[u32] = &[2, 10];

pub(super) fn is_measured(resource: &ResourceInfo) -> bool {
    resource.arm != CUSTOM_ARM && resource.resource.group == PodMetrics::GROUP
}

impl Api {
    pub(super) async fn get_resource_metrics(
        &self,
        context: &RequestContext,
        target: Target<'_>,
    ) -> Result<StoredObject> {
        self.authorize(context, Verb::Get, &target).await?;
        if let Some(other) = self.other_metrics_server(target.resource) {
            return other.get(&self.aggregation, context, target).await;
        }
        let measured = self.measured_resource(target.resource)?;
        let entry = self.entry(&measured, target.namespace, target.name).await?;
        let metrics = self.metrics_of(target.resource, vec![entry.object(measured.info)?]).await?.pop();
        metrics.ok_or_else(|| {
            let name = if target.namespace.is_empty() { String::new() } else { format!("{}/", target.namespace) };
            let (kind, group) = (target.resource.resource.kind.to_lowercase(), &target.resource.resource.group);
            StatusError::new(404, "NotFound", format!("{kind}.{group} \"{name}{}\" not found", target.name))
        })
    }

    /// Selects by the labels and fields of the nodes or pods.
    pub(super) async fn list_resource_metrics(
        &self,
        context: &RequestContext,
        target: Target<'_>,
        options: &ListOptions,
    ) -> Result<ObjectList> {
        self.authorize(context, Verb::List, &target).await?;
        if let Some(other) = self.other_metrics_server(target.resource) {
            return other.list(&self.aggregation, context, target, options).await;
        }
        let measured = self.measured_resource(target.resource)?;
        let (target_measured, mut options) = (Target { resource: measured.info, ..target }, options.clone());
        let mut metrics = Vec::new();
        loop {
            let listed = self.list_authorized(&measured, &target_measured, &options).await?;
            let count = listed.items.len() as i64;
            metrics.extend(self.metrics_of(target.resource, listed.items).await?);
            if listed.rest.is_empty() {
                return Ok(ObjectList { items: metrics, ..listed });
            }
            options.limit = (options.limit - count).max(0);
            options.continue_ = listed.rest;
        }
    }

    /// The server that an APIService puts in the place of this one.
    fn other_metrics_server(&self, metrics: &ResourceInfo) -> Option<Arc<AggregatedApi>> {
        let versions = [metrics.resource.version.as_str(), "v1", "v1beta1"];
        versions.into_iter().find_map(|version| self.aggregation.find(PodMetrics::GROUP, version))
    }

    /// The nodes or pods that the metrics are about.
    fn measured_resource(&self, metrics: &ResourceInfo) -> Result<Arc<RegisteredResource>> {
        self.catalog.find("", &metrics.resource.plural).ok_or_else(StatusError::unknown_resource)
    }

    /// The metrics of those nodes or pods that are measured.
    async fn metrics_of(
        &self,
        metrics: &'static ResourceInfo,
        objects: Vec<StoredObject>,
    ) -> Result<Vec<StoredObject>> {
        let is_pod = metrics.resource.plural == PodMetrics::PLURAL;
        let mut measured: Vec<(String, ObjectMeta)> = Vec::with_capacity(objects.len());
        for object in objects {
            let meta = object.metadata()?;
            let node =
                if is_pod { protobuf_field::text(&object.raw, POD_NODE_NAME).to_owned() } else { meta.name.clone() };
            if !node.is_empty() {
                measured.push((node, meta));
            }
        }
        let nodes: BTreeSet<String> = measured.iter().map(|(node, _)| node.clone()).collect();
        let stats = self.connections.kubelet_stats.of(nodes, |node| self.stats_of_node(node)).await;
        let pods = stats.values().flat_map(|stats| &stats.pods).filter(|_| is_pod);
        let pods: HashMap<&str, &PodStats> = pods.map(|pod| (pod.uid.as_str(), pod)).collect();
        let now = self.now();
        let encode = |(node, meta): (String, ObjectMeta)| {
            let raw = if is_pod {
                let stats = pods.get(meta.uid.as_str())?;
                pod_metrics(meta, stats, now)?.encode_to_vec()
            } else {
                node_metrics(meta, stats.get(&node)?.node?, now).encode_to_vec()
            };
            Some(StoredObject::new(metrics, 0, raw.into()))
        };
        Ok(measured.into_iter().filter_map(encode).collect())
    }

    /// Asks a node's kubelet.
    async fn stats_of_node(&self, name: String) -> Result<StatsResponse> {
        let nodes = &*self.catalog.find("", "nodes").ok_or_else(StatusError::unknown_resource)?;
        let node = Node::decode(self.entry(nodes, "", &name).await?.raw).map_err(StatusError::internal)?;
        let conditions = node.status.as_ref().map_or(&[][..], |status| &status.conditions);
        // The node controller has not heard of it for long: an answer would only be waited for.
        if condition::find(conditions, condition::READY).is_some_and(|ready| ready.status == condition::UNKNOWN) {
            return Err(StatusError::unavailable(format!("node {name:?} is unreachable")));
        }
        let mut kubelet = self.connections.backends.kubelets.client(&name, &node)?;
        let answer = kubelet.stats(StatsRequest { node: name.clone() }).await;
        Ok(answer.map_err(|status| kubelet_error(&name, status))?.into_inner())
    }
}

fn node_metrics(node: ObjectMeta, used: Usage, now: Time) -> NodeMetrics {
    let (timestamp, window) = interval(used, now);
    NodeMetrics { metadata: Some(metadata(node, now)), timestamp, window, usage: quantities(used) }
}

/// `None` for a pod of which no container runs.
fn pod_metrics(pod: ObjectMeta, stats: &PodStats, now: Time) -> Option<PodMetrics> {
    let container = |name: &String, used: Usage| ContainerMetrics { name: name.clone(), usage: quantities(used) };
    let containers: Vec<ContainerMetrics> =
        stats.containers.iter().filter_map(|stats| Some(container(&stats.name, stats.r#use?))).collect();
    if containers.is_empty() {
        return None;
    }
    let (timestamp, window) = interval(stats.r#use.unwrap_or_default(), now);
    Some(PodMetrics { metadata: Some(metadata(pod, now)), timestamp, window, containers })
}

fn metadata(measured: ObjectMeta, now: Time) -> ObjectMeta {
    ObjectMeta {
        name: measured.name,
        namespace: measured.namespace,
        labels: measured.labels,
        creation_timestamp: Some(now),
        ..ObjectMeta::default()
    }
}

/// When the measuring ended, and how long it took. Kubelets of version 0.1 do not say it.
fn interval(used: Usage, now: Time) -> (Option<Time>, Option<Duration>) {
    let end = if used.time_ms == 0 { now } else { Time { seconds: used.time_ms.div_euclid(1000), nanos: 0 } };
    let nanoseconds = i64::try_from(used.window_ms).unwrap_or(i64::MAX).saturating_mul(1_000_000);
    (Some(end), Some(Duration { duration: nanoseconds }))
}

fn quantities(used: Usage) -> BTreeMap<String, Quantity> {
    let amount = |amount: u64| i64::try_from(amount).unwrap_or(i64::MAX);
    let cpu = Amount::nanos(amount(used.cpu_nanocores));
    let memory = Amount::units(amount(used.memory_bytes), Format::Binary);
    BTreeMap::from([("cpu".to_owned(), cpu.into()), ("memory".to_owned(), memory.into())])
}
