//! The checkpoint of allocated devices: a restarted kubelet gives none of them to another container.

use std::{io, path::Path};

use base64::{Engine, engine::general_purpose::STANDARD};
use files::Durability;
use kubelet_host::state_file;
use prost::Message;
use serde::{Deserialize, Serialize};
use tracing::warn;

use super::ledger::{Allocation, Devices, Ledger, NumaNodes, Request};
use crate::plugin_api::v1beta1::ContainerAllocateResponse;

#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
struct Checkpoint {
    /// Resources that plugins have registered.
    resources: Vec<String>,
    allocations: Vec<Entry>,
}

#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
struct Entry {
    pod: String,
    container: String,
    resource: String,
    devices: Vec<String>,
    numa_nodes: NumaNodes,
    /// The plugin's `ContainerAllocateResponse` in base64.
    answer: String,
}

/// Writes what containers have. Replaces the file as a whole: a crash leaves the old one.
pub fn write(path: &Path, ledger: &Ledger) -> io::Result<()> {
    let mut checkpoint = Checkpoint { resources: ledger.resources.keys().cloned().collect(), ..Default::default() };
    for (pod, containers) in &ledger.pods {
        for (container, resources) in containers {
            // Without the plugin's answer the container does not have them yet.
            let answered = resources.iter().filter_map(|(name, own)| Some((name, own, own.answer.as_ref()?)));
            checkpoint.allocations.extend(answered.map(|(resource, own, answer)| Entry {
                pod: pod.clone(),
                container: container.clone(),
                resource: resource.clone(),
                devices: own.devices.iter().cloned().collect(),
                numa_nodes: own.numa_nodes.clone(),
                answer: STANDARD.encode(answer.encode_to_vec()),
            }));
        }
    }
    state_file::write(path, &checkpoint, Durability::Intact)
}

/// What containers had. The plugins have to register again: until then no devices are known.
pub fn read(path: &Path) -> Ledger {
    let read = state_file::read::<Checkpoint>(path).map(Option::unwrap_or_default);
    let checkpoint = read.unwrap_or_else(|error| {
        warn!(path = %path.display(), %error, "cannot read the device checkpoint: a device may be allocated twice");
        Checkpoint::default()
    });
    let resources = checkpoint.resources.into_iter().map(|name| (name, Devices::default())).collect();
    let mut ledger = Ledger { resources, ..Default::default() };
    for entry in checkpoint.allocations {
        let answer = STANDARD.decode(&entry.answer).ok();
        let answer = answer.and_then(|answer| ContainerAllocateResponse::decode(answer.as_slice()).ok());
        let request = Request {
            pod: &entry.pod,
            container: &entry.container,
            resource: &entry.resource,
            count: entry.devices.len(),
        };
        let devices = entry.devices.iter().cloned().collect();
        let answer = Some(answer.unwrap_or_default());
        ledger.store(&request, Allocation { devices, numa_nodes: entry.numa_nodes, answer });
    }
    ledger
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn allocations_are_read_back_and_reservations_are_not() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("kubelet/devices.json");
        assert_eq!(read(&path), Ledger::default());
        let envs = [("GPU".to_owned(), "0".to_owned())].into();
        let answer = Some(ContainerAllocateResponse { envs, ..Default::default() });
        let numa_nodes = [("a".to_owned(), vec![1])].into();
        let given = Allocation { devices: ["a".to_owned()].into(), numa_nodes, answer };
        let mut ledger = Ledger::default();
        ledger.resources.insert("example.com/gpu".into(), Devices::default());
        let request = |pod| Request { pod, container: "c", resource: "example.com/gpu", count: 1 };
        ledger.store(&request("p"), given.clone());
        ledger.store(&request("q"), Allocation { answer: None, ..given });
        write(&path, &ledger).unwrap();
        ledger.release("q");
        assert_eq!(read(&path), ledger);
    }
}
