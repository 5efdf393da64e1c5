//! Lets pods use a replicated volume only while this node's copy is the primary.

use std::{path::PathBuf, sync::Arc, time::Duration};

use anyhow::{Context, Result};
use objects::volume::{ClaimUse, Layout};
use process_runtime::shutdown::Shutdown;
use proto::{
    Kind,
    k8s::core::v1::{PersistentVolume, Pod},
};
use tokio::{sync::mpsc, time::timeout};

use super::ClaimedVolumes;
use crate::{Error, PodVolume, replicas::Replicas};

/// How often a waiting pod reports its reason, and reads its volume again.
const RECHECK: Duration = Duration::from_secs(5);

impl ClaimedVolumes {
    #[must_use]
    pub fn with_replicas(self, replicas: Option<Arc<Replicas>>) -> Self {
        Self { replicas, ..self }
    }

    pub fn replicas(&self) -> Option<&Arc<Replicas>> {
        self.replicas.as_ref()
    }

    /// Sends the uids of pods whose volume may have returned, which ends their back-off.
    pub async fn announce_promotions(self: Arc<Self>, due: mpsc::Sender<String>, shutdown: Shutdown) {
        let Some(mut promotions) = self.replicas().map(|replicas| replicas.promotions()) else { return };
        loop {
            tokio::select! {
                () = shutdown.triggered() => return,
                Ok(()) = promotions.changed() => {}
            }
            for (uid, _) in self.pods_with(|prepared| prepared.replica.is_some()) {
                let _ = due.send(uid).await;
            }
        }
    }

    /// Returns at once for a volume that is not replicated.
    pub(super) async fn until_primary(
        &self,
        pod: &Pod,
        used: &ClaimUse,
        mut volume: PersistentVolume,
        report: &mut impl FnMut(String),
    ) {
        let Some(replicas) = self.replicas() else { return };
        let (name, mut promotions) = (volume.meta().name.clone(), replicas.promotions());
        let obstacle = || replicas.member(&name).and_then(|member| member.device()).err();
        while Layout::of(&volume) == Layout::Replicated && obstacle().is_some() {
            let _ = timeout(RECHECK, promotions.changed()).await;
            let Some(why) = obstacle() else { return };
            report(Error::Volume { volume: name.clone(), why: format!("{why:#}") }.to_string());
            if let Ok((_, newer)) = self.volume(pod, used).await {
                volume = newer;
            }
        }
    }

    pub(super) async fn mount_replica(&self, volume: &str) -> Result<PathBuf> {
        self.require_replicas()?.member(volume)?.mount().await
    }

    pub(super) async fn grow_replica(&self, volume: &str, capacity_bytes: u64) -> Result<()> {
        self.require_replicas()?.member(volume)?.grow_file_system(capacity_bytes).await
    }

    /// The copy may have been demoted or rebuilt since the pod's last container started. None for other volumes.
    pub(super) async fn remount_replica(&self, uid: &str, name: &str) -> Result<Option<PodVolume>, Error> {
        let replica = {
            let pods = self.prepared.lock();
            pods.get(uid).filter(|pod| !pod.is_released).and_then(|pod| pod.volumes.get(name)?.replica.clone())
        };
        let Some(volume) = replica else { return Ok(None) };
        let mounted = self.mount_replica(&volume).await;
        let path = mounted.map_err(|error| Error::Volume { volume, why: format!("{error:#}") })?;
        let mut pods = self.prepared.lock();
        let Some(prepared) = pods.get_mut(uid).and_then(|pod| pod.volumes.get_mut(name)) else { return Ok(None) };
        prepared.volume.path = path;
        Ok(Some(prepared.volume.clone()))
    }

    fn require_replicas(&self) -> Result<&Arc<Replicas>> {
        self.replicas().context("this node does not support replicated volumes")
    }
}
