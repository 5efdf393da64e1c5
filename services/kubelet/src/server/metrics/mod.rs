//! Metrics in Prometheus' text format, under the names of Kubernetes' kubelet and cAdvisor. Pure, but for those of this process.

mod cadvisor;
mod kubelet;
mod replicas;
mod resource;

pub use cadvisor::cadvisor;
pub use kubelet::{RunningContainers, certificate, kubelet, probes};
use proto::k8s::core::v1::ContainerStatus;
pub use replicas::replicas;
pub use resource::resource;

use prometheus::{
    TextEncoder,
    proto::{Counter, Gauge, LabelPair, Metric, MetricFamily, MetricType},
};

use super::stats::{MeasuredContainer, MeasuredPod};
use crate::pod::snapshot::status;

/// The media type of the text format.
pub const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

type Labels<'a> = Vec<(&'static str, &'a str)>;

/// Name and help of a metric, and its value in a measured `T`.
type Definition<T> = (&'static str, &'static str, fn(&T) -> f64);

/// One value of a metric.
struct Sample<'a> {
    labels: Labels<'a>,
    value: f64,
    /// When it was measured, in milliseconds since 1970; 0 for the time of the request.
    time_ms: i64,
}

impl<'a> Sample<'a> {
    fn now(labels: Labels<'a>, value: f64) -> Self {
        Self { labels, value, time_ms: 0 }
    }
}

/// Metrics in the order in which they were added. Those without samples are left out.
#[derive(Default)]
struct Metrics(Vec<MetricFamily>);

impl Metrics {
    fn counter<'a>(&mut self, name: &str, help: &str, samples: impl IntoIterator<Item = Sample<'a>>) {
        self.add(MetricType::COUNTER, name, help, samples);
    }

    fn gauge<'a>(&mut self, name: &str, help: &str, samples: impl IntoIterator<Item = Sample<'a>>) {
        self.add(MetricType::GAUGE, name, help, samples);
    }

    fn add<'a>(&mut self, kind: MetricType, name: &str, help: &str, samples: impl IntoIterator<Item = Sample<'a>>) {
        let metric = |sample: Sample| {
            let mut metric = Metric::from_label(sample.labels.into_iter().map(label).collect());
            if kind == MetricType::COUNTER {
                let mut counter = Counter::default();
                counter.set_value(sample.value);
                metric.set_counter(counter);
            } else {
                let mut gauge = Gauge::default();
                gauge.set_value(sample.value);
                metric.set_gauge(gauge);
            }
            metric.set_timestamp_ms(sample.time_ms);
            metric
        };
        let mut family = MetricFamily::default();
        family.set_name(name.to_owned());
        family.set_help(help.to_owned());
        family.set_field_type(kind);
        family.set_metric(samples.into_iter().map(metric).collect());
        self.0.push(family);
    }

    fn text(mut self) -> String {
        self.0.retain(|family| !family.get_metric().is_empty());
        TextEncoder::new().encode_to_string(&self.0).expect("every metric has a name and samples")
    }
}

fn label((name, value): (&str, &str)) -> LabelPair {
    let mut pair = LabelPair::default();
    pair.set_name(name.to_owned());
    pair.set_value(value.to_owned());
    pair
}

fn seconds(nanoseconds: u64) -> f64 {
    nanoseconds as f64 / 1e9
}

/// The status that the API has of a measured container.
fn status_of<'a>(pod: &'a MeasuredPod, container: &MeasuredContainer) -> Option<&'a ContainerStatus> {
    let status = status(&pod.pod);
    let mut statuses = status.container_statuses.iter().chain(&status.init_container_statuses);
    statuses.find(|status| status.name == container.name)
}

/// When a container was started, in seconds since 1970.
pub fn started_at(pod: &MeasuredPod, container: &MeasuredContainer) -> Option<i64> {
    let state = status_of(pod, container)?.state.as_ref()?;
    state.running.as_ref()?.started_at.as_ref().map(|at| at.seconds)
}

#[cfg(test)]
pub mod tests {
    use std::sync::Arc;

    use proto::{
        Kind,
        forestay::node::v1::Usage,
        k8s::{
            core::v1::{
                Container, ContainerState, ContainerStateRunning, Pod, PodSpec, PodStatus, ResourceRequirements,
            },
            meta::v1::Time,
            resource::Quantity,
        },
    };

    use super::*;
    use crate::{
        network::veth::{InterfaceStats, Traffic},
        runtime::{DiskStats, MemoryStats, Stats, Throttling},
        server::stats::Measurement,
    };

    /// A node with the pod "web", whose container "c" runs.
    pub fn measurement() -> Measurement {
        let limits = [("memory".to_owned(), Quantity { string: "64Mi".into() })].into();
        let resources = Some(ResourceRequirements { limits, ..Default::default() });
        let spec = Container { name: "c".into(), image: "web:1".into(), resources, ..Default::default() };
        let started_at = Some(Time { seconds: 1_700_000_000, nanos: 0 });
        let running = Some(ContainerStateRunning { started_at });
        let state = Some(ContainerState { running, ..Default::default() });
        let container_statuses =
            vec![ContainerStatus { name: "c".into(), image: "web:1".into(), state, ..Default::default() }];
        let mut pod = Pod {
            spec: Some(PodSpec { containers: vec![spec], ..Default::default() }),
            status: Some(PodStatus { container_statuses, ..Default::default() }),
            ..Default::default()
        };
        let meta = pod.meta_mut();
        (meta.namespace, meta.name, meta.uid) = ("shop".into(), "web".into(), "u1".into());
        let usage = Usage { cpu_nanocores: 250, memory_bytes: 7, time_ms: 1_700_000_060_000, window_ms: 1000 };
        let total = Stats {
            cpu_ns: 2_500_000_000,
            cpu_user_ns: 2_000_000_000,
            cpu_system_ns: 500_000_000,
            throttling: Throttling::default(),
            memory_bytes: 7,
            memory: MemoryStats { usage: 9, rss: 5, cache: 4, ..Default::default() },
            threads: 3,
            disks: vec![DiskStats { device: (0, 0), read_bytes: 512, reads: 1, ..Default::default() }],
        };
        let container = MeasuredContainer { id: "abc".into(), name: "c".into(), attempt: 0, total, r#use: usage };
        let traffic = |bytes| Traffic { bytes, packets: 1, ..Default::default() };
        let pod = MeasuredPod {
            pod: Arc::new(pod),
            cgroup: "/kubepods/burstable/podu1".into(),
            cpu_ns: 3_000_000_000,
            traffic: Some(InterfaceStats { received: traffic(10), sent: traffic(20) }),
            containers: vec![container],
        };
        let node = Usage { memory_bytes: 1 << 30, ..usage };
        Measurement { node, node_cpu_ns: 9_000_000_000, pods: vec![pod], ..Default::default() }
    }
}
