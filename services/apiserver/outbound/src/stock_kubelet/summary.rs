//! Reads the answer to `/stats/summary`. Pure.

use jiff::Timestamp;
use proto::forestay::node::v1::{ContainerStats, PodStats, StatsResponse, Usage};
use serde::Deserialize;

/// The summary does not say it. This is cAdvisor's default interval.
const WINDOW_MS: u64 = 10_000;

#[derive(Default, Deserialize)]
#[serde(default)]
struct Summary {
    node: Measured,
    /// `null` on a node without pods.
    pods: Option<Vec<Measured>>,
}

/// A node, pod or container.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Measured {
    name: String,
    pod_ref: PodReference,
    containers: Option<Vec<Measured>>,
    cpu: Sample,
    memory: Sample,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct PodReference {
    namespace: String,
    name: String,
    uid: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Sample {
    time: Option<String>,
    usage_nano_cores: Option<u64>,
    working_set_bytes: Option<u64>,
}

impl Measured {
    /// `None` until it has been sampled twice.
    fn usage(&self) -> Option<Usage> {
        Some(Usage {
            cpu_nanocores: self.cpu.usage_nano_cores?,
            memory_bytes: self.memory.working_set_bytes?,
            time_ms: self.cpu.time.as_ref()?.parse::<Timestamp>().ok()?.as_millisecond(),
            window_ms: WINDOW_MS,
        })
    }
}

pub fn read(json: &[u8]) -> serde_json::Result<StatsResponse> {
    let summary: Summary = serde_json::from_slice(json)?;
    let of_container = |container: Measured| ContainerStats { r#use: container.usage(), name: container.name };
    let of_pod = |pod: Measured| PodStats {
        r#use: pod.usage(),
        namespace: pod.pod_ref.namespace,
        name: pod.pod_ref.name,
        uid: pod.pod_ref.uid,
        containers: pod.containers.into_iter().flatten().map(of_container).collect(),
    };
    Ok(StatsResponse { node: summary.node.usage(), pods: summary.pods.into_iter().flatten().map(of_pod).collect() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_not_measured_yet_has_no_usage() {
        let json = r#"{"node": {"cpu": {"time": "1970-01-01T00:00:07Z", "usageNanoCores": 5}, "memory": {"workingSetBytes": 9}},
            "pods": [{"podRef": {"uid": "u"}, "containers": [{"name": "a", "cpu": {"time": null}}]}, {"containers": null}]}"#;
        let stats = read(json.as_bytes()).unwrap();
        assert_eq!(stats.node, Some(Usage { cpu_nanocores: 5, memory_bytes: 9, time_ms: 7000, window_ms: WINDOW_MS }));
        assert_eq!(stats.pods[0].containers, [ContainerStats { name: "a".into(), r#use: None }]);
        assert_eq!(read(br#"{"pods": null}"#).unwrap(), StatsResponse::default());
    }
}
