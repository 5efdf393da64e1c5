//! Sets up and updates the volumes of a pod, each from its own inputs.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::Arc,
};

use futures::future::join_all;
use proto::{
    Kind,
    k8s::core::v1::{Container as ContainerSpec, Pod, Volume},
};
use tokio::{
    sync::Semaphore,
    time::{Instant, timeout},
};

use super::{ActionError, PodExecutor, action_error};
use crate::{
    config_watcher::{ConfigObjects, FALLBACK_DELAY, Freshness},
    pod::snapshot::{FailureReason, spec},
    volume::{
        self, MountPoints, PodFiles, PodVolume, Volumes,
        claims::is_claimed,
        payload::{self, FileSources},
        used_by,
    },
};

/// Limits the concurrent requests and mounts of a pod with many volumes.
const VOLUMES_AT_ONCE: usize = 16;

/// What the volumes of one version of a pod have in common.
pub struct VolumeInputs {
    pub pod: Arc<Pod>,
    ips: Vec<IpAddr>,
    used: BTreeSet<String>,
    mount_points: MountPoints,
    slots: Semaphore,
}

fn is_host_path(volume: &Volume) -> bool {
    volume.volume_source.as_ref().is_some_and(|source| source.host_path.is_some())
}

/// The volumes without which `container`, or else the sandbox, cannot start.
fn needed<'a>(pod: &'a Pod, container: Option<&ContainerSpec>) -> Vec<&'a Volume> {
    let of_pod: BTreeSet<&str> = objects::pod::containers(pod).flat_map(used_by).collect();
    let own: BTreeSet<&str> = container.into_iter().flat_map(used_by).collect();
    // Unlike other volumes, a hostPath can disappear after the sandbox has started.
    let is_shared = |volume: &Volume| container.is_none() || !is_host_path(volume);
    let is_needed = |volume: &&Volume| {
        own.contains(volume.name.as_str()) || (of_pod.contains(volume.name.as_str()) && is_shared(volume))
    };
    spec(pod).volumes.iter().filter(is_needed).collect()
}

impl PodExecutor {
    /// Also watches the pod's ConfigMaps and Secrets from now on.
    pub fn volume_inputs(&self, pod: Arc<Pod>, ips: &[IpAddr]) -> VolumeInputs {
        self.watch_objects(&pod);
        VolumeInputs {
            ips: ips.to_vec(),
            used: volume::used(&pod),
            mount_points: MountPoints::of(&pod),
            slots: Semaphore::new(VOLUMES_AT_ONCE),
            pod,
        }
    }

    pub(super) fn watch_objects(&self, pod: &Pod) {
        let references = if self.volumes.is_some() { payload::references } else { payload::references_of_environment };
        self.config_watcher.watch_for_pod(pod, references(pod));
    }

    /// Writes the volumes and files for the start of `container`, or else of the sandbox. Also returns the objects that
    /// the environment needs.
    pub(super) async fn prepare_files(
        &self,
        pod: &Pod,
        ips: &[IpAddr],
        container: Option<&ContainerSpec>,
    ) -> Result<(ConfigObjects, PodFiles), ActionError> {
        let (inputs, began) = (self.volume_inputs(Arc::new(pod.clone()), ips), Instant::now());
        let failed = |error: volume::Error| {
            let message = error.to_string();
            self.events.warning(pod, error.event_reason(), &message);
            ActionError { reason: FailureReason::Mount, message }
        };
        let needed = needed(pod, container);
        let updates = needed.iter().map(|volume| self.update_or_keep(&inputs, volume, began, container.is_some()));
        let environment = self.config_watcher.read_for_start(pod, payload::references_of_environment(pod), began);
        let (updated, objects) = tokio::join!(join_all(updates), environment);
        // Every failed volume gets an event.
        let updated: Vec<_> = updated.into_iter().map(|updated| updated.map_err(failed)).collect();
        let mut mounted = BTreeMap::new();
        for (volume, updated) in needed.into_iter().zip(updated) {
            mounted.insert(volume.name.clone(), updated?);
        }
        let objects = objects.map_err(|error| {
            self.events.warning(pod, crate::events::FAILED, &format!("Error: {}", error.message));
            action_error(FailureReason::Config)(error.message)
        })?;
        let Some(volumes) = &self.volumes else { return Ok((objects, PodFiles::default())) };
        self.publish_volumes(volumes, pod, &mounted).await;
        Ok((objects, volumes.files(pod, ips, mounted, container.is_none()).map_err(failed)?))
    }

    /// A volume that already has files cannot fail a start. Its refresh task reports the error and retries.
    async fn update_or_keep(
        &self,
        inputs: &VolumeInputs,
        volume: &Volume,
        began: Instant,
        has_sandbox: bool,
    ) -> Result<PodVolume, volume::Error> {
        let update = Box::pin(self.update_volume(inputs, volume, Freshness::Since(began)));
        match self.volumes.as_ref().and_then(|volumes| volumes.written(&inputs.pod.meta().uid, volume, has_sandbox)) {
            Some(written) => Ok(timeout(FALLBACK_DELAY, update).await.ok().and_then(Result::ok).unwrap_or(written)),
            None => update.await,
        }
    }

    async fn update_volume(
        &self,
        inputs: &VolumeInputs,
        volume: &Volume,
        freshness: Freshness,
    ) -> Result<PodVolume, volume::Error> {
        if !self.requests_tokens {
            return Ok(PodVolume::default());
        }
        let (pod, uid) = (&*inputs.pod, &inputs.pod.meta().uid);
        // Otherwise a slow update could overwrite a later one. A pod may also list one claim twice.
        let claim = volume.volume_source.as_ref().and_then(|source| source.persistent_volume_claim.as_ref());
        let name = claim.map_or_else(|| volume.name.clone(), |claim| format!("claims/{}", claim.claim_name));
        let _slot = inputs.slots.acquire().await;
        let _turn = self.volume_turns.take(format!("{uid}/{name}")).await;
        let tokens = self.tokens.for_volume(pod, volume).await?;
        let Some(volumes) = &self.volumes else { return Ok(PodVolume::default()) };
        let pod_dir = volumes.create_pod_dir(uid)?;
        // Boxed, so that other kinds of volumes have no room for these calls.
        if is_claimed(volume) {
            return Box::pin(self.claimed_volumes.prepare_volume(pod, volume, &pod_dir)).await;
        }
        let certificates = Box::pin(self.certificates.for_volume(pod, volume, &pod_dir)).await?;
        let objects = self.config_watcher.read(pod, payload::references_of_volume(volume), freshness).await;
        let objects =
            objects.map_err(|error| volume::Error::Volume { volume: volume.name.clone(), why: error.message })?;
        let node = self.node();
        let values = self.sources(pod, &inputs.ips, &node, &objects);
        volumes.prepare(
            &FileSources { values, tokens: &tokens, certificates: &certificates },
            volume,
            &inputs.mount_points,
        )
    }

    /// Updates one volume of a running pod. `is_first` holds until that has succeeded in this process.
    ///
    /// # Errors
    /// Returns an error if the volume may be outdated. It keeps its files.
    pub async fn refresh_volume(
        &self,
        inputs: &VolumeInputs,
        volume: &Volume,
        is_first: bool,
    ) -> Result<(), volume::Error> {
        if is_host_path(volume) || !inputs.used.contains(&volume.name) {
            return Ok(());
        }
        let updated = self.update_volume(inputs, volume, Freshness::Watched).await?;
        if let Some(volumes) = self.volumes.as_ref().filter(|_| is_first && payload::directory(volume).is_none()) {
            self.publish_volumes(volumes, &inputs.pod, &[(volume.name.clone(), updated)].into()).await;
        }
        self.claimed_volumes.republish(&inputs.pod, &volume.name).await
    }

    /// The pod runs without this, too.
    async fn publish_volumes(&self, volumes: &Volumes, pod: &Pod, mounted: &BTreeMap<String, PodVolume>) {
        let (uid, mut folders) = (&pod.meta().uid, self.claimed_volumes.places(pod));
        let empty_dirs =
            mounted.iter().filter(|(name, volume)| volumes.empty_dir(uid, name).is_ok_and(|path| path == volume.path));
        folders.extend(
            empty_dirs.map(|(name, volume)| ((volume::published::EMPTY_DIR, name.clone()), volume.path.clone())),
        );
        let _turn = self.volume_turns.take(uid.clone()).await;
        if let Err(error) = volumes.publish(uid, folders).await {
            let message = format!("Backup tools will not find the pod's volumes under /var/lib/kubelet: {error}");
            self.events.warning(pod, "FailedPublishVolumes", &message);
        }
    }
}
