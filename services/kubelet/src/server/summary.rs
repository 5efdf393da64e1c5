//! `/stats/summary`: what the node and its pods use, as one JSON object. Pure.

use std::collections::HashMap;

use files::disk_use::FileUse;
use jiff::Timestamp;
use kubelet_host::machine_info::DiskSpace;
use proto::{Kind, forestay::node::v1::Usage, k8s::meta::v1::Time};
use serde_json::{Map, Value, json};

use super::{
    claim_usage::ClaimUsage,
    metrics::started_at,
    stats::{MeasuredContainer, MeasuredPod, Measurement},
};
use crate::{
    eviction::{decision::Observation, limits::PodDiskUse},
    network::veth::{InterfaceStats, POD_INTERFACE},
    pod::snapshot::{container, spec, status},
    runtime::MemoryStats,
};

/// What the summary says of the machine, besides its measured use.
#[derive(Clone, Debug, Default)]
pub struct NodeInfo {
    pub name: String,
    pub started_at: i64,
    pub memory_bytes: u64,
    /// The file systems of the pods' files and of images.
    pub disks: Option<[DiskSpace; 2]>,
    pub process_ids: Option<Observation>,
    /// By pod uid.
    pub ephemeral: HashMap<String, PodDiskUse>,
}

/// A `Summary` of Kubernetes' `stats/v1alpha1`. Without `facts.disks` it has CPU and memory only.
pub fn summary(measured: &Measurement, facts: &NodeInfo, claims: &[ClaimUsage]) -> Value {
    let at = time(measured.node.time_ms / 1000);
    let mut node = Map::new();
    node.insert("nodeName".to_owned(), json!(facts.name));
    node.insert("startTime".to_owned(), json!(time(facts.started_at)));
    node.insert("cpu".to_owned(), cpu(&measured.node, measured.node_cpu_ns));
    let available = facts.memory_bytes.saturating_sub(measured.node.memory_bytes);
    node.insert("memory".to_owned(), memory(&measured.node, &measured.node_memory, Some(available)));
    if let Some([pods, images]) = &facts.disks {
        let interfaces: Vec<Value> = measured.traffic.of_node().map(|(name, stats)| interface(name, stats)).collect();
        if let Some(first) = interfaces.first().and_then(Value::as_object) {
            let mut network = Map::from_iter([("time".to_owned(), json!(at))]);
            network.extend(first.clone());
            network.insert("interfaces".to_owned(), json!(interfaces));
            node.insert("network".to_owned(), Value::Object(network));
        }
        node.insert("fs".to_owned(), file_system(pods, &at));
        let images = file_system(images, &at);
        node.insert("runtime".to_owned(), json!({ "imageFs": images, "containerFs": images }));
    }
    if let Some(ids) = &facts.process_ids {
        let running = ids.capacity.saturating_sub(ids.available);
        // Clients decode a signed number.
        let limit = i64::try_from(ids.capacity).ok();
        node.insert("rlimit".to_owned(), json!({ "time": at, "maxpid": limit, "curproc": running }));
    }
    let claims = if facts.disks.is_some() { claims } else { &[] };
    let pods: Vec<Value> = measured.pods.iter().map(|measured| pod(measured, claims, &at, facts)).collect();
    json!({ "node": node, "pods": pods })
}

fn pod(measured: &MeasuredPod, claims: &[ClaimUsage], at: &str, facts: &NodeInfo) -> Value {
    let meta = measured.pod.meta();
    let seconds = |at: &Option<Time>| at.as_ref().map_or(0, |at| at.seconds);
    let storage = facts.ephemeral.get(&meta.uid).zip(facts.disks);
    let with_storage = |one: &MeasuredContainer| {
        let mut stats = container_stats(measured, one);
        if let Some((used, [node_fs, image_fs])) = storage
            && let Some(own) = used.containers.get(&one.name)
        {
            stats["rootfs"] = share_of(&image_fs, own.layer, at);
            stats["logs"] = share_of(&node_fs, own.log, at);
        }
        stats
    };
    let containers: Vec<Value> = measured.containers.iter().map(with_storage).collect();
    let mut pod = Map::new();
    let reference = json!({ "name": meta.name, "namespace": meta.namespace, "uid": meta.uid });
    pod.insert("podRef".to_owned(), reference);
    pod.insert("startTime".to_owned(), json!(time(seconds(&status(&measured.pod).start_time))));
    pod.insert("containers".to_owned(), json!(containers));
    if !containers.is_empty() {
        let (usage, parts) = (measured.usage(), measured.containers.iter().map(|one| one.total.memory));
        let parts = parts.fold(MemoryStats::default(), |sum, one| MemoryStats {
            usage: sum.usage + one.usage,
            rss: sum.rss + one.rss,
            page_faults: sum.page_faults + one.page_faults,
            major_page_faults: sum.major_page_faults + one.major_page_faults,
            ..sum
        });
        pod.insert("cpu".to_owned(), cpu(&usage, measured.cpu_ns));
        pod.insert("memory".to_owned(), memory(&usage, &parts, None));
    }
    if let Some(traffic) = measured.traffic.filter(|_| facts.disks.is_some()) {
        let own = interface(POD_INTERFACE, &traffic);
        let mut network = Map::from_iter([("time".to_owned(), json!(at))]);
        network.extend(own.as_object().cloned().unwrap_or_default());
        network.insert("interfaces".to_owned(), json!([own]));
        pod.insert("network".to_owned(), Value::Object(network));
    }
    let volumes = claims.iter().filter(|usage| usage.pod_uid == meta.uid).map(|usage| {
        let mut volume = file_system(&usage.space, at);
        volume["name"] = json!(usage.volume);
        volume["pvcRef"] = json!({ "name": usage.claim, "namespace": usage.namespace });
        volume
    });
    let mut volumes: Vec<Value> = volumes.collect();
    if let Some((used, [node_fs, _])) = storage {
        pod.insert("ephemeral-storage".to_owned(), share_of(&node_fs, used.total(), at));
        for (name, own) in &used.empty_dirs {
            let mut volume = share_of(&node_fs, *own, at);
            volume["name"] = json!(name);
            volumes.push(volume);
        }
    }
    if !volumes.is_empty() {
        pod.insert("volume".to_owned(), json!(volumes));
    }
    Value::Object(pod)
}

fn container_stats(pod: &MeasuredPod, measured: &MeasuredContainer) -> Value {
    let limit = container(spec(&pod.pod), &measured.name)
        .and_then(|spec| u64::try_from(spec.resources.as_ref()?.limits.get("memory")?.value()).ok());
    let available = limit.map(|limit| limit.saturating_sub(measured.r#use.memory_bytes));
    json!({
        "name": measured.name,
        "startTime": time(started_at(pod, measured).unwrap_or_default()),
        "cpu": cpu(&measured.r#use, measured.total.cpu_ns),
        "memory": memory(&measured.r#use, &measured.total.memory, available),
    })
}

fn cpu(usage: &Usage, total_ns: u64) -> Value {
    let at = time(usage.time_ms / 1000);
    json!({ "time": at, "usageNanoCores": usage.cpu_nanocores, "usageCoreNanoSeconds": total_ns })
}

/// Parts that are not known are left out.
fn memory(usage: &Usage, parts: &MemoryStats, available: Option<u64>) -> Value {
    let mut memory = json!({ "time": time(usage.time_ms / 1000), "workingSetBytes": usage.memory_bytes });
    if let Some(available) = available {
        memory["availableBytes"] = json!(available);
    }
    if parts.usage > 0 {
        memory["usageBytes"] = json!(parts.usage);
        memory["rssBytes"] = json!(parts.rss);
        memory["pageFaults"] = json!(parts.page_faults);
        memory["majorPageFaults"] = json!(parts.major_page_faults);
    }
    memory
}

fn interface(name: &str, stats: &InterfaceStats) -> Value {
    let InterfaceStats { received, sent } = stats;
    json!({
        "name": name,
        "rxBytes": received.bytes,
        "rxErrors": received.errors,
        "txBytes": sent.bytes,
        "txErrors": sent.errors,
    })
}

fn file_system(space: &DiskSpace, at: &str) -> Value {
    json!({
        "time": at,
        "availableBytes": space.available_bytes,
        "capacityBytes": space.capacity_bytes,
        "usedBytes": space.used_bytes,
        "inodesFree": space.inodes_free,
        "inodes": space.inodes,
        "inodesUsed": space.inodes_used(),
    })
}

/// The size and free space of a file system, with the usage of only some of its files.
fn share_of(space: &DiskSpace, used: FileUse, at: &str) -> Value {
    let mut share = file_system(space, at);
    share["usedBytes"] = json!(used.bytes);
    share["inodesUsed"] = json!(used.inodes);
    share
}

fn time(second: i64) -> String {
    Timestamp::from_second(second).unwrap_or_default().to_string()
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use crate::server::metrics::tests::measurement;

    #[test]
    fn the_summary_has_kubernetes_fields() {
        let facts =
            NodeInfo { name: "n1".into(), started_at: 1_699_999_000, memory_bytes: 4 << 30, ..Default::default() };
        let shown = |facts: &NodeInfo| serde_json::to_string_pretty(&summary(&measurement(), facts, &[])).unwrap();
        expect![[r#"
            {
              "node": {
                "nodeName": "n1",
                "startTime": "2023-11-14T21:56:40Z",
                "cpu": {
                  "time": "2023-11-14T22:14:20Z",
                  "usageNanoCores": 250,
                  "usageCoreNanoSeconds": 9000000000
                },
                "memory": {
                  "time": "2023-11-14T22:14:20Z",
                  "workingSetBytes": 1073741824,
                  "availableBytes": 3221225472
                }
              },
              "pods": [
                {
                  "podRef": {
                    "name": "web",
                    "namespace": "shop",
                    "uid": "u1"
                  },
                  "startTime": "1970-01-01T00:00:00Z",
                  "containers": [
                    {
                      "name": "c",
                      "startTime": "2023-11-14T22:13:20Z",
                      "cpu": {
                        "time": "2023-11-14T22:14:20Z",
                        "usageNanoCores": 250,
                        "usageCoreNanoSeconds": 2500000000
                      },
                      "memory": {
                        "time": "2023-11-14T22:14:20Z",
                        "workingSetBytes": 7,
                        "availableBytes": 67108857,
                        "usageBytes": 9,
                        "rssBytes": 5,
                        "pageFaults": 0,
                        "majorPageFaults": 0
                      }
                    }
                  ],
                  "cpu": {
                    "time": "2023-11-14T22:14:20Z",
                    "usageNanoCores": 250,
                    "usageCoreNanoSeconds": 3000000000
                  },
                  "memory": {
                    "time": "2023-11-14T22:14:20Z",
                    "workingSetBytes": 7,
                    "usageBytes": 9,
                    "rssBytes": 5,
                    "pageFaults": 0,
                    "majorPageFaults": 0
                  }
                }
              ]
            }"#]]
        .assert_eq(&shown(&facts));
        let space = DiskSpace { capacity_bytes: 100, available_bytes: 60, used_bytes: 30, inodes: 9, inodes_free: 5 };
        let whole = summary(&measurement(), &NodeInfo { disks: Some([space; 2]), ..facts }, &[]);
        assert_eq!(whole["node"]["fs"]["usedBytes"], 30);
        assert_eq!(whole["pods"][0]["network"]["rxBytes"], 10);
    }

    #[test]
    fn summary_has_ephemeral_storage_and_process_ids() {
        let [log, layer, scratch] = [1, 20, 300].map(|bytes| FileUse { bytes, inodes: 1 });
        let used = PodDiskUse {
            containers: [("c".to_owned(), crate::runtime::ContainerDiskUse { layer, log })].into(),
            empty_dirs: [("scratch".to_owned(), scratch)].into(),
            ..Default::default()
        };
        let facts = NodeInfo {
            disks: Some([DiskSpace::default(); 2]),
            process_ids: Some(Observation { available: 60, capacity: 100 }),
            ephemeral: [("u1".to_owned(), used)].into(),
            ..Default::default()
        };
        let whole = summary(&measurement(), &facts, &[]);
        let paths = ["containers/0/logs", "containers/0/rootfs", "volume/0", "ephemeral-storage"];
        let bytes = paths.map(|path| whole.pointer(&format!("/pods/0/{path}/usedBytes")).and_then(Value::as_u64));
        assert_eq!(bytes, [1, 20, 300, 321].map(Some));
        assert_eq!(whole["node"]["rlimit"]["curproc"], 40);
    }
}
