//! Volumes of type `image`.

use proto::k8s::core::v1::{Container as ContainerSpec, Pod};

use super::{ActionError, PodExecutor, StartEvents, action_error};
use crate::{
    pod::snapshot::{FailureReason, key, spec},
    volume::is_mount_point,
};

impl PodExecutor {
    /// Pulls and mounts the images that a container has as volumes. They stay until the pod has finished.
    pub(super) async fn mount_images(&self, pod: &Pod, container: &ContainerSpec) -> Result<(), ActionError> {
        let Some(volumes) = &self.volumes else { return Ok(()) };
        for volume in &spec(pod).volumes {
            let Some(source) = volume.volume_source.as_ref().and_then(|source| source.image.as_ref()) else { continue };
            let path = volumes.image_folder(&key(pod).uid, &volume.name);
            let path = path.map_err(|error| action_error(FailureReason::Config)(error.to_string()))?;
            if container.volume_mounts.iter().all(|mount| mount.name != volume.name)
                || is_mount_point(&path).is_ok_and(|is_mounted| is_mounted)
            {
                continue;
            }
            let wanted = ContainerSpec {
                name: container.name.clone(),
                image: source.reference.clone(),
                image_pull_policy: source.pull_policy.clone(),
                ..Default::default()
            };
            let image = self.ensure_image(pod, &wanted, &StartEvents::new(&self.events, pod, &wanted)).await?;
            let mounted = match std::fs::create_dir_all(&path) {
                Ok(()) => self.runtime.mount_image(&image.id, &path).await.map_err(|error| error.to_string()),
                Err(error) => Err(format!("cannot create {}: {error}", path.display())),
            };
            mounted.map_err(|error| {
                let message = format!("cannot mount the image volume \"{}\": {error}", volume.name);
                self.events.container_error(pod, container, &message);
                action_error(FailureReason::Create)(message)
            })?;
        }
        Ok(())
    }
}
