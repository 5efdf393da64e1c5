//! Space of the volumes that the pods' claims have.

use std::{collections::BTreeSet, path::PathBuf, sync::Arc, time::Duration};

use objects::volume::claims_of;
use proto::{Kind, k8s::core::v1::Pod};
use tokio::sync::Semaphore;

use crate::{machine_info::DiskSpace, tasks, volume::claims::ClaimedVolumes};

/// A file server that does not answer blocks for longer, and its volumes are left out.
const ANSWER_MAX: Duration = Duration::from_secs(2);
/// Volumes of CSI drivers that do not answer in this time are measured like others.
const DRIVERS_MAX: Duration = Duration::from_millis(500);

/// The file system of a claim's volume.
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
}

impl ClaimMeter {
    pub fn new(volumes: Arc<ClaimedVolumes>) -> Self {
        Self { volumes, slot: Arc::new(Semaphore::new(1)) }
    }

    pub async fn measure(&self, pods: &[Arc<Pod>]) -> Vec<ClaimUsage> {
        let mut mounted: Vec<(ClaimUsage, PathBuf)> = pods.iter().flat_map(|pod| self.mounted(pod)).collect();
        if mounted.is_empty() {
            return Vec::new();
        }
        let mut measured = Vec::new();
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

    /// Moves the volumes that their CSI drivers measure from `mounted` to `measured`.
    async fn ask_drivers(&self, mounted: &mut Vec<(ClaimUsage, PathBuf)>, measured: &mut Vec<ClaimUsage>) {
        let pods: BTreeSet<String> = mounted.iter().map(|(usage, _)| usage.pod_uid.clone()).collect();
        for uid in pods {
            let spaces = self.volumes.spaces_by_drivers(&uid).await;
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
