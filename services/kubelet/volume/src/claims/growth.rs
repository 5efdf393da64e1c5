//! Lets the volumes of pods grow when their claims say so.

use api_client::events::{NORMAL, WARNING};
use futures::future::join_all;
use kubelet_host::turns::Turns;
use kubelet_pod::spans::uid_span;
use objects::{resources::Amount, volume::STORAGE};
use proto::{
    Kind,
    k8s::core::v1::{PersistentVolumeClaim, Pod},
};
use tracing::{Instrument, debug};

use super::{ClaimedVolumes, Prepared, device};
use crate::{
    csi::expansion::{self, Outcome, size_due},
    pod_events::PodEvents,
};

/// The claim of a volume that can grow, and the size that the volume has on this node.
#[derive(Clone)]
pub(super) struct FollowedClaim {
    namespace: String,
    name: String,
    size: Amount,
    events: PodEvents,
}

impl ClaimedVolumes {
    /// Grows a volume that was just mounted, and has it follow its claim from now on.
    pub(super) async fn follow(&self, pod: &Pod, mut prepared: Prepared, claim: &PersistentVolumeClaim) -> Prepared {
        let reported = claim.status.as_ref().and_then(|status| status.capacity.get(STORAGE));
        let (known, events) = (reported.and_then(Amount::of).unwrap_or_default(), self.events(pod));
        if prepared.volume.read_only && size_due(claim, known).is_some() {
            let message = format!(
                "Cannot expand claim {:?}: it is mounted read-only. Mount it with write access",
                claim.meta().name
            );
            events.record_with_claim(claim, WARNING, "FileSystemResizeFailed", message);
        }
        let size = self.grow(&pod.meta().uid, &prepared, claim, known, &events).await;
        let meta = claim.meta();
        prepared.followed =
            Some(FollowedClaim { namespace: meta.namespace.clone(), name: meta.name.clone(), size, events });
        prepared
    }

    /// Grows all volumes whose claims ask for it, concurrently because a driver may hang.
    pub async fn grow_all(&self) {
        let (pods, turns) = (self.pods_with(|prepared| prepared.followed.is_some()), Turns::default());
        let mut growing = Vec::new();
        for (uid, pod) in &pods {
            growing.extend(pod.volumes.iter().map(|(name, prepared)| self.grow_if_due(uid, name, prepared, &turns)));
        }
        join_all(growing).await;
    }

    /// Pods that share a claim take `turns`.
    async fn grow_if_due(&self, uid: &str, name: &str, prepared: &Prepared, turns: &Turns<(String, String)>) {
        let Some(followed) = &prepared.followed else { return };
        let _turn = turns.take((followed.namespace.clone(), followed.name.clone())).await;
        let Ok(claim) = self.client.get::<PersistentVolumeClaim>(&followed.namespace, &followed.name).await else {
            return;
        };
        let size = self.grow(uid, prepared, &claim, followed.size, &followed.events).instrument(uid_span(uid)).await;
        let mut pods = self.prepared.lock();
        let known = pods.get_mut(uid).and_then(|pod| pod.volumes.get_mut(name));
        if let Some(followed) = known.and_then(|known| known.followed.as_mut()) {
            followed.size = size;
        }
    }

    /// Returns the new size. After an error, which the claim's status has, the volume is usable with the `known` one.
    async fn grow(
        &self,
        uid: &str,
        prepared: &Prepared,
        claim: &PersistentVolumeClaim,
        known: Amount,
        events: &PodEvents,
    ) -> Amount {
        let grown = match (&prepared.csi_volume, &self.csi) {
            (Some(volume), Some(csi)) => csi.grow(uid, volume, claim, known).await,
            _ => self.grow_local(prepared, claim, known).await,
        };
        let volume = claim.spec.as_ref().map_or("", |spec| spec.volume_name.as_str());
        match &grown {
            Ok(size) if *size > known => {
                let message = format!("MountVolume.NodeExpandVolume succeeded for volume {volume:?} {}", self.node);
                events.record_with_claim(claim, NORMAL, "FileSystemResizeSuccessful", message);
            }
            Ok(_) => {}
            Err(error) => {
                debug!(claim = claim.meta().name, %error, "cannot expand a volume, retrying");
                events.record(WARNING, "VolumeResizeFailed", format!("Cannot expand volume {volume:?}: {error}"));
            }
        }
        grown.unwrap_or(known)
    }

    /// Somebody has enlarged a local volume. Of a folder and a raw device only the number changes. Follows `NodeExpand`.
    async fn grow_local(
        &self,
        prepared: &Prepared,
        claim: &PersistentVolumeClaim,
        known: Amount,
    ) -> Result<Amount, String> {
        let Some(size) = size_due(claim, known).filter(|_| !prepared.volume.read_only) else { return Ok(known) };
        let target = prepared.volume.path.clone();
        let grown = match (&prepared.replica, prepared.image.clone(), prepared.device.clone()) {
            (Some(volume), ..) => {
                self.grow_replica(volume, size.value().unsigned_abs()).await.map_err(|error| format!("{error:#}"))
            }
            (None, Some(entry), _) => self.grow_image(entry, size).await.map_err(|error| format!("{error:#}")),
            (None, None, Some(path)) => super::on_device(move || device::grow(&path, &target)).await,
            (None, None, None) => Ok(()),
        };
        if let Err(why) = grown {
            expansion::report(&self.client, claim, Outcome::FailedLocally(&why)).await?;
            return Err(why);
        }
        expansion::report(&self.client, claim, Outcome::Done(size)).await?;
        Ok(size)
    }
}
