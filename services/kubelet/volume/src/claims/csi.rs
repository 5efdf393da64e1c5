//! Volumes that have a CSI driver: mounts them, lets them be refreshed, and gives them back.

use std::{
    collections::{HashMap, hash_map::Entry},
    path::Path,
    sync::Arc,
    time::Duration,
};

use kubelet_host::{machine_info::DiskSpace, tasks};
use process_runtime::{shutdown::Shutdown, tick};
use proto::{Kind, k8s::core::v1::Pod};
use tokio::sync::mpsc;
use tracing::warn;

use super::{ClaimedVolumes, Prepared, pod_group};
use crate::{
    Error, PodVolume,
    csi::{CsiVolume, not_registered},
};

/// How often is checked whether volumes have to grow, or drivers want to refresh them.
const INTERVAL: Duration = Duration::from_secs(30);

impl ClaimedVolumes {
    /// Has its driver mount a volume.
    pub(super) async fn mount_csi(&self, pod: &Pod, volume: CsiVolume, pod_dir: &Path) -> Result<Prepared, String> {
        let csi = self.csi.as_ref().ok_or_else(|| not_registered(&volume.record.driver_name))?;
        let path = csi.publish(pod, &volume, pod_group(pod)?, pod_dir).await?;
        let (read_only, is_block) = (volume.read_only, volume.record.is_block());
        let mounted = PodVolume { path, read_only, may_relabel: !read_only, is_block, ..Default::default() };
        Ok(Prepared { csi_volume: Some(volume), ..Prepared::new(mounted) })
    }

    /// Grows volumes whose claims ask for more, until shutdown. Sends the uids of pods whose drivers want to refresh
    /// volumes: their files have to be prepared again.
    pub async fn run(self: Arc<Self>, due: mpsc::Sender<String>, shutdown: Shutdown) {
        loop {
            tokio::select! {
                () = shutdown.triggered() => return,
                () = tick::sleep(INTERVAL) => {}
            }
            if let Some(csi) = &self.csi {
                for (uid, pod) in self.pods_with(|prepared| prepared.csi_volume.is_some()) {
                    let mut volumes = pod.volumes.values().filter_map(|prepared| prepared.csi_volume.as_ref());
                    if volumes.any(|volume| csi.is_republished(volume)) && due.send(uid).await.is_err() {
                        return;
                    }
                }
            }
            tokio::select! {
                () = shutdown.triggered() => return,
                () = self.grow_all() => {}
            }
        }
    }

    /// Publishes a volume again if its driver requires that.
    ///
    /// # Errors
    /// Returns the driver's error. The volume stays mounted.
    pub async fn republish(&self, pod: &Arc<Pod>, name: &str) -> Result<(), Error> {
        let of_driver = |known: &super::PreparedPod| known.volumes.get(name)?.csi_volume.clone();
        let volume = self.prepared.lock().get(&pod.meta().uid).filter(|known| !known.is_released).and_then(of_driver);
        let wanted = self.csi.clone().zip(volume).filter(|(csi, volume)| csi.is_republished(volume));
        let Some((csi, volume)) = wanted else { return Ok(()) };
        let (pod, (sender, outcome)) = (pod.clone(), tokio::sync::oneshot::channel());
        // The call outlives its caller, so that it cannot overlap with the unmount.
        tasks::spawn(async move {
            let _ = sender.send(csi.republish(&pod, &volume, pod_group(&pod).unwrap_or_default()).await);
        });
        outcome.await.unwrap_or(Ok(())).map_err(|why| Error::Volume { volume: name.to_owned(), why })
    }

    /// The space of a pod's volumes that their drivers measure, by the volumes' names in the pod.
    pub async fn spaces_by_drivers(&self, uid: &str) -> HashMap<String, DiskSpace> {
        let known = self.prepared.lock().get(uid).cloned().filter(|pod| !pod.is_released);
        let (Some(csi), Some(pod)) = (&self.csi, known) else { return HashMap::new() };
        let mut spaces = HashMap::new();
        for (name, prepared) in pod.volumes {
            if let Some(csi_volume) = prepared.csi_volume
                && let Some(space) = csi.space(uid, &csi_volume).await
            {
                spaces.insert(name, space);
            }
        }
        spaces
    }

    /// Has drivers unmount the volumes of a pod whose containers have ended: other nodes may wait for them.
    ///
    /// # Errors
    /// A volume is still mounted.
    pub async fn release(&self, uid: &str) -> Result<(), Error> {
        if let Some(pod) = self.prepared.lock().get_mut(uid) {
            pod.is_released = true;
        }
        let Some(csi) = &self.csi else { return Ok(()) };
        csi.release(uid).await
    }

    /// Releases the volumes of a pod that is gone. False while drivers are at it, which may take long.
    pub fn is_released(self: &Arc<Self>, uid: &str) -> bool {
        if self.csi.as_ref().is_none_or(|csi| !csi.has_volumes(uid)) {
            self.releasing.lock().remove(uid);
            return true;
        }
        let last_error = match self.releasing.lock().entry(uid.to_owned()) {
            Entry::Occupied(mut known) => match known.get_mut().take() {
                Some(error) => Some(error),
                // It is running.
                None => return false,
            },
            Entry::Vacant(new) => new.insert(None).take(),
        };
        let (volumes, uid) = (self.clone(), uid.to_owned());
        tasks::spawn(async move {
            let outcome = volumes.release(&uid).await.map_err(|error| error.to_string());
            if let Err(error) = &outcome
                && last_error.as_ref() != Some(error)
            {
                warn!(error, "cannot unmount the volumes of a deleted pod, retrying");
            }
            volumes.releasing.lock().insert(uid, Some(outcome.err().unwrap_or_default()));
        });
        false
    }
}
