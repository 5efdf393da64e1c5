//! Space of the volumes that the pods' claims have.

use std::{collections::BTreeSet, path::PathBuf, sync::Arc, time::Duration};

use api_client::Reflector;
use files::disk_use::FileUse;
use futures::{StreamExt, stream::FuturesUnordered};
use kubelet_host::{machine_info::DiskSpace, tasks};
use objects::volume::{capacity, claims_of, local};
use proto::{
    Kind,
    k8s::core::v1::{PersistentVolume, Pod},
};
use tokio::sync::Semaphore;

use crate::{
    volume::claims::ClaimedVolumes,
    volume_data::{Directory, UsageMeter},
};

/// A file server that does not answer blocks for longer, and its volumes are left out.
const ANSWER_MAX: Duration = Duration::from_secs(2);
/// Volumes of CSI drivers that do not answer in this time are measured like others.
const DRIVERS_MAX: Duration = Duration::from_millis(500);

/// The space of a claim's volume.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClaimUsage {
    pub namespace: String,
    pub claim: String,
    pub pod_uid: String,
    /// The volume's name in the pod.
    pub volume: String,
    pub space: DiskSpace,
}

/// Measures one request after the other, so that a file server that hangs blocks one thread only.
pub struct ClaimMeter {
    volumes: Arc<ClaimedVolumes>,
    slot: Arc<Semaphore>,
    built_in: Option<(Arc<UsageMeter>, Reflector)>,
}

impl ClaimMeter {
    pub fn new(volumes: Arc<ClaimedVolumes>) -> Self {
        Self { volumes, slot: Arc::new(Semaphore::new(1)), built_in: None }
    }

    /// Measures built-in volumes by their directories. `reflector` watches the node's PersistentVolumes if it mounts any.
    #[must_use]
    pub fn with_built_in(self, meter: Arc<UsageMeter>, reflector: Reflector) -> Self {
        Self { built_in: Some((meter, reflector)), ..self }
    }

    pub async fn measure(&self, pods: &[Arc<Pod>]) -> Vec<ClaimUsage> {
        let mut mounted: Vec<(ClaimUsage, PathBuf)> = pods.iter().flat_map(|pod| self.mounted(pod)).collect();
        if mounted.is_empty() {
            return Vec::new();
        }
        let mut measured = self.take_built_in(&mut mounted).await;
        let _ = tokio::time::timeout(DRIVERS_MAX, self.ask_drivers(&mut mounted, &mut measured)).await;
        let slot = self.slot.clone();
        let measure = async {
            let slot = slot.acquire_owned().await;
            let spaces = tasks::blocking(move || {
                let _slot = slot;
                let measured = mounted.into_iter().filter_map(|(usage, path)| {
                    let space = DiskSpace::of(&path)?;
                    Some(ClaimUsage { space, ..usage })
                });
                measured.collect::<Vec<_>>()
            });
            spaces.await.unwrap_or_default()
        };
        measured.extend(tokio::time::timeout(ANSWER_MAX, measure).await.unwrap_or_default());
        measured
    }

    /// Removes the built-in volumes from `mounted`, and returns those that have been measured.
    async fn take_built_in(&self, mounted: &mut Vec<(ClaimUsage, PathBuf)>) -> Vec<ClaimUsage> {
        let Some((meter, reflector)) = &self.built_in else { return Vec::new() };
        let volumes = reflector.cache::<PersistentVolume>().list();
        let mut built_in = Vec::new();
        for volume in volumes.iter().filter(|volume| local::is_local(volume)) {
            let directory = Directory::in_place(local::directory(volume).unwrap_or_default());
            let (own, size) = (directory.path(&meter.root), capacity(volume).value().unsigned_abs());
            let users = mounted.extract_if(.., |(_, path)| *path == own);
            built_in.extend(users.map(|(usage, _)| (usage, directory.clone(), size)));
        }
        if built_in.is_empty() {
            return Vec::new();
        }
        let (used, disk) = (meter.usage().await, DiskSpace::of(&meter.root));
        let measured = |(usage, directory, size)| {
            Some(ClaimUsage { space: space_of_directory(size, *used.get(&directory)?, disk?), ..usage })
        };
        built_in.into_iter().filter_map(measured).collect()
    }

    /// Moves the volumes that their CSI drivers measure from `mounted` to `measured`.
    async fn ask_drivers(&self, mounted: &mut Vec<(ClaimUsage, PathBuf)>, measured: &mut Vec<ClaimUsage>) {
        let pods: BTreeSet<String> = mounted.iter().map(|(usage, _)| usage.pod_uid.clone()).collect();
        let ask = |uid: String| async move { (self.volumes.spaces_by_drivers(&uid).await, uid) };
        let mut responses: FuturesUnordered<_> = pods.into_iter().map(ask).collect();
        while let Some((spaces, uid)) = responses.next().await {
            let is_measured =
                |(usage, _): &mut (ClaimUsage, PathBuf)| usage.pod_uid == uid && spaces.contains_key(&usage.volume);
            let known = mounted.extract_if(.., is_measured);
            measured.extend(known.map(|(usage, _)| ClaimUsage { space: spaces[&usage.volume], ..usage }));
        }
    }

    /// The pod's claims, not measured yet, with the folders of their volumes.
    fn mounted(&self, pod: &Pod) -> Vec<(ClaimUsage, PathBuf)> {
        let meta = pod.meta();
        let folders = self.volumes.folders(&meta.uid);
        let mounted = claims_of(pod).into_iter().filter_map(|used| {
            let folder = folders.get(&used.volume)?.clone();
            let usage = ClaimUsage {
                namespace: meta.namespace.clone(),
                claim: used.claim,
                pod_uid: meta.uid.clone(),
                volume: used.volume,
                space: DiskSpace::default(),
            };
            Some((usage, folder))
        });
        mounted.collect()
    }
}

/// Usage can exceed the claim's size, which is not enforced. Available space is limited by both the size and the disk.
fn space_of_directory(capacity_bytes: u64, used: FileUse, disk: DiskSpace) -> DiskSpace {
    DiskSpace {
        capacity_bytes,
        available_bytes: capacity_bytes.saturating_sub(used.bytes).min(disk.available_bytes),
        used_bytes: used.bytes,
        // Some file systems have no fixed number of inodes, and report 0.
        inodes: if disk.inodes == 0 { 0 } else { used.inodes.saturating_add(disk.inodes_free) },
        inodes_free: disk.inodes_free,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn built_in_volume_is_measured_against_its_size_and_the_disk() {
        let disk = DiskSpace { capacity_bytes: 900, available_bytes: 50, used_bytes: 850, inodes: 90, inodes_free: 7 };
        let space = |size| space_of_directory(size, FileUse { bytes: 60, inodes: 2 }, disk);
        assert_eq!(
            space(10),
            DiskSpace { capacity_bytes: 10, available_bytes: 0, used_bytes: 60, inodes: 9, inodes_free: 7 }
        );
        assert_eq!([space(100).available_bytes, space(500).available_bytes], [40, 50]);
    }
}
