//! Volumes that have a CSI driver: mounts them, lets them grow and be refreshed, and gives them back.

use std::{
    collections::{BTreeMap, hash_map::Entry},
    path::Path,
    sync::Arc,
    time::Duration,
};

use model::{resources::Amount, volume::STORAGE};
use process_runtime::shutdown::Shutdown;
use proto::{
    Kind,
    k8s::core::v1::{PersistentVolumeClaim, Pod},
};
use tokio::sync::mpsc;
use tracing::{debug, warn};

use super::{ClaimedVolumes, Driven, Prepared, PreparedPod, pod_group};
use crate::{
    node::DiskSpace,
    pod::snapshot::key,
    volume::{
        PodVolume,
        csi::{CsiVolume, CsiVolumes, not_registered},
    },
};

/// How often is checked whether volumes have to grow, or drivers want to refresh them.
const INTERVAL: Duration = Duration::from_secs(30);

impl ClaimedVolumes {
    /// Has its driver mount a volume. Without a claim it is the pod's own.
    pub(super) async fn mount_driven(
        &self,
        pod: &Pod,
        volume: CsiVolume,
        claim: Option<&PersistentVolumeClaim>,
        pod_dir: &Path,
    ) -> Result<Prepared, String> {
        let csi = self.csi.as_ref().ok_or_else(|| not_registered(&volume.record.driver_name))?;
        let path = csi.publish(pod, &volume, pod_group(pod)?, pod_dir).await?;
        let mut size = Amount::default();
        if let Some(claim) = claim {
            let reported = claim.status.as_ref().and_then(|status| status.capacity.get(STORAGE));
            let known = reported.and_then(Amount::of).unwrap_or_default();
            // The volume is usable with its present size, too.
            size = csi.grow(&key(pod).uid, &volume, claim, known).await.unwrap_or_else(|error| {
                warn!(pod = %key(pod), volume = volume.record.name, error, "cannot grow a volume, retrying");
                known
            });
        }
        let claim = claim.map(|claim| (claim.meta().namespace.clone(), claim.meta().name.clone()));
        Ok(Prepared {
            volume: PodVolume {
                path,
                read_only: volume.read_only,
                may_relabel: !volume.read_only,
                is_block: volume.record.is_block(),
            },
            driven: Some(Driven { volume, claim, size }),
        })
    }

    /// Grows volumes whose claims ask for more, until shutdown. Sends the uids of pods whose drivers want to refresh
    /// volumes: their files have to be prepared again.
    pub async fn run(self: Arc<Self>, due: mpsc::Sender<String>, shutdown: Shutdown) {
        let Some(csi) = self.csi.clone() else { return };
        loop {
            tokio::select! {
                () = shutdown.triggered() => return,
                () = tokio::time::sleep(INTERVAL) => {}
            }
            for (uid, pod) in self.driven_pods() {
                let mut driven = pod.volumes.values().filter_map(|prepared| prepared.driven.as_ref());
                if driven.any(|driven| csi.is_republished(&driven.volume)) && due.send(uid).await.is_err() {
                    return;
                }
            }
            self.grow_all().await;
        }
    }

    /// Pods that have volumes with drivers.
    fn driven_pods(&self) -> Vec<(String, PreparedPod)> {
        let pods = self.prepared.lock();
        let is_driven =
            |pod: &PreparedPod| !pod.is_released && pod.volumes.values().any(|known| known.driven.is_some());
        pods.iter().filter(|(_, pod)| is_driven(pod)).map(|(uid, pod)| (uid.clone(), pod.clone())).collect()
    }

    /// Grows all volumes whose claims ask for it.
    pub async fn grow_all(&self) {
        let Some(csi) = &self.csi else { return };
        for (uid, pod) in self.driven_pods() {
            self.grow(csi, &uid, &pod).await;
        }
    }

    async fn grow(&self, csi: &CsiVolumes, uid: &str, pod: &PreparedPod) {
        for (name, prepared) in &pod.volumes {
            let Some(Driven { volume, claim: Some((namespace, claim)), size }) = &prepared.driven else { continue };
            let Ok(claim) = self.client.get::<PersistentVolumeClaim>(namespace, claim).await else { continue };
            match csi.grow(uid, volume, &claim, *size).await {
                Ok(grown) => {
                    let mut pods = self.prepared.lock();
                    let known = pods.get_mut(uid).and_then(|pod| pod.volumes.get_mut(name));
                    if let Some(driven) = known.and_then(|known| known.driven.as_mut()) {
                        driven.size = grown;
                    }
                }
                // The claim's status has it.
                Err(error) => debug!(volume = volume.record.name, error, "cannot grow a volume, retrying"),
            }
        }
    }

    /// Has drivers refresh their volumes that want it. The pod does not wait for it.
    pub(super) fn refresh(&self, pod: &Pod, known: &PreparedPod) {
        let Some(csi) = self.csi.as_ref().filter(|_| !known.is_released) else { return };
        let driven = known.volumes.values().filter_map(|prepared| prepared.driven.as_ref());
        for Driven { volume, .. } in driven.filter(|driven| csi.is_republished(&driven.volume)) {
            let (csi, pod, volume) = (csi.clone(), pod.clone(), volume.clone());
            tokio::spawn(async move {
                let group = pod_group(&pod).unwrap_or_default();
                if let Err(error) = csi.republish(&pod, &volume, group).await {
                    debug!(pod = %key(&pod), volume = volume.record.name, error, "cannot refresh a volume, retrying");
                }
            });
        }
    }

    /// The space of a pod's volumes that their drivers measure, by the volumes' names in the pod.
    pub async fn spaces_by_drivers(&self, uid: &str) -> BTreeMap<String, DiskSpace> {
        let known = self.prepared.lock().get(uid).cloned().filter(|pod| !pod.is_released);
        let (Some(csi), Some(pod)) = (&self.csi, known) else { return BTreeMap::new() };
        let mut spaces = BTreeMap::new();
        for (name, prepared) in pod.volumes {
            if let Some(driven) = prepared.driven
                && let Some(space) = csi.space(uid, &driven.volume).await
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
    pub async fn release(&self, uid: &str) -> Result<(), String> {
        let Some(csi) = &self.csi else { return Ok(()) };
        if let Some(pod) = self.prepared.lock().get_mut(uid) {
            pod.is_released = true;
        }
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
        tokio::spawn(async move {
            let outcome = volumes.release(&uid).await;
            if let Err(error) = &outcome
                && last_error.as_ref() != Some(error)
            {
                warn!(uid, error, "cannot unmount the volumes of a deleted pod, retrying");
            }
            volumes.releasing.lock().insert(uid, Some(outcome.err().unwrap_or_default()));
        });
        false
    }
}
