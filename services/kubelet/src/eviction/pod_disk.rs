//! Measures the ephemeral storage of a pod.

use files::disk_use::disk_use;
use kubelet_host::tasks;
use proto::{Kind, k8s::core::v1::Pod};

use super::limits::{PodDiskUse, empty_dirs_on_disk};
use crate::{runtime::Runtime, volume::Volumes};

/// What the pod's running containers, volumes and files take of the disk. What cannot be measured counts as nothing.
pub async fn measure(runtime: &dyn Runtime, volumes: &Volumes, pod: &Pod) -> PodDiskUse {
    let uid = &pod.meta().uid;
    let mut used = PodDiskUse { files: volumes.disk_use_of_files(uid).await, ..PodDiskUse::default() };
    let state = runtime.pod(uid).await.unwrap_or_default();
    for container in state.containers.iter().filter(|container| container.is_running()) {
        let files = runtime.disk_use(&container.id).await.unwrap_or_default();
        used.containers.insert(container.name.clone(), files);
    }
    for (name, _) in empty_dirs_on_disk(pod) {
        let Ok(folder) = volumes.empty_dir(uid, name) else { continue };
        let files = tasks::blocking(move || disk_use(&folder)).await;
        used.empty_dirs.insert(name.to_owned(), files.ok().and_then(Result::ok).unwrap_or_default());
    }
    used
}
