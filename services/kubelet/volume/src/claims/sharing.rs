//! Rules for pods of one node that use the same `local` PersistentVolume.

use std::{
    fs, io,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use api_client::events::WARNING;
use objects::volume::READ_WRITE_ONCE_POD;
use proto::{Kind, k8s::core::v1::PersistentVolume};

use super::{ClaimedVolumes, Prepared};
use crate::{HOSTS, blocking, ownership, pod_events::PodEvents};

impl ClaimedVolumes {
    /// Reserves a ReadWriteOncePod volume until the pod finishes. A pod that names its node bypasses the scheduler's check.
    pub(super) fn reserve(&self, uid: &str, volume: &PersistentVolume, pod_dir: &Path) -> Result<(), String> {
        if volume.spec.as_ref().is_none_or(|spec| spec.access_modes != [READ_WRITE_ONCE_POD]) {
            return Ok(());
        }
        // A pod that started under an earlier kubelet keeps its volume.
        let has_started = pod_dir.join(HOSTS).exists();
        let (name, mut pods) = (&volume.meta().name, self.prepared.lock());
        if !has_started
            && pods.iter().any(|(other, pod)| other != uid && !pod.is_released && pod.exclusive.contains(name))
        {
            return Err("volume uses the ReadWriteOncePod access mode and is already in use by another pod".to_owned());
        }
        pods.entry(uid.to_owned()).or_default().exclusive.insert(name.clone());
        Ok(())
    }

    /// Whether another pod has mounted the same local volume.
    pub(super) fn is_shared(&self, uid: &str, prepared: &Prepared) -> bool {
        let pods = self.prepared.lock();
        let others = pods.iter().filter(|(other, pod)| *other != uid && !pod.is_released);
        others.flat_map(|(_, pod)| pod.volumes.values()).any(|known| known.place == prepared.place)
    }
}

/// Skips `fsGroup` for a local volume that another pod is using, and warns if the volume has a different group:
/// <https://github.com/kubernetes/kubernetes/blob/v1.36.0/pkg/volume/local/local.go>.
pub(super) async fn keep_group(
    root: PathBuf,
    group: u32,
    done: PathBuf,
    volume: &str,
    events: &PodEvents,
) -> io::Result<()> {
    let present = blocking(move || ownership::remember(&done).and_then(|()| fs::metadata(root))).await?.gid();
    if present != group {
        let message = format!(
            "fsGroup {group} was not applied: another pod is using volume {volume:?}, whose group is {present}"
        );
        events.record(WARNING, "AlreadyMountedVolume", message);
    }
    Ok(())
}
