//! Image pull.

use std::{collections::BTreeMap, path::PathBuf, sync::Arc, time::Instant};

use kubelet_host::duration::go_duration;
use objects::reason;
use proto::k8s::core::v1::{Container as ContainerSpec, Pod};
use tracing::warn;

use super::{ActionError, PodExecutor};
use crate::{
    config_watcher::{ConfigObjects, FALLBACK_DELAY, Freshness},
    events,
    image::{
        Verification,
        credential_provider::CredentialProviders,
        pull_credentials::{PullCredentials, credentials},
        pull_records::PullRecords,
        pull_slots::PullSlots,
        reference::Reference,
    },
    pod::{
        runtime_config::{PullPolicy, pull_policy},
        snapshot::{FailureReason, key},
    },
    runtime::{Image, PullProgress},
    volume::payload::{References, pull_secrets},
};

/// What all pulls of a node share.
pub struct ImagePulls {
    pub records: Arc<PullRecords>,
    pub verification: Verification,
    /// Limits how many images are pulled at the same time.
    pub slots: PullSlots,
    /// The node's own credentials, as Docker's `config.json`. The file may be missing.
    pub credentials_file: PathBuf,
    /// Plugins that give more credentials of the node.
    pub providers: Arc<CredentialProviders>,
    /// The IDs of the images that this process has imported, by full name.
    pub arrived: tokio::sync::watch::Sender<BTreeMap<String, String>>,
}

/// A CRI runtime may start its error with a more specific reason.
fn pull_failure(error: &str) -> FailureReason {
    let specific = [FailureReason::RegistryUnavailable, FailureReason::ImageSignature];
    specific.into_iter().find(|reason| error.starts_with(reason.as_str())).unwrap_or(FailureReason::ImagePull)
}

impl PodExecutor {
    /// Finds the container's image on the node, or pulls it, according to `imagePullPolicy`.
    pub(super) async fn ensure_image(
        &self,
        pod: &Pod,
        container: &ContainerSpec,
        start: &events::StartEvents<'_>,
    ) -> Result<Image, ActionError> {
        let name = container.image.as_str();
        let fail = |event: &str, reason: FailureReason, message: String| {
            self.events.container_warning(pod, container, event, &message);
            self.events.container_error(pod, container, reason.as_str());
            ActionError { reason, message }
        };
        let reference = Reference::parse(name).map_err(|error| {
            let message = format!("Failed to apply default image tag \"{name}\": {error}");
            fail("InspectFailed", FailureReason::InvalidImageName, message)
        })?;
        let policy = pull_policy(container);
        if policy != PullPolicy::Always {
            let present = self.runtime.image(name).await.map_err(|error| {
                fail(
                    "InspectFailed",
                    FailureReason::ImageInspect,
                    format!("Failed to inspect image \"{name}\": {error}"),
                )
            })?;
            let invalid = |message| fail(events::FAILED, FailureReason::ImagePull, message);
            if let Some(image) = present
                && self.may_use(pod, &image, &reference).await.map_err(invalid)?
            {
                let message =
                    format!("Container image \"{name}\" already present on machine and can be accessed by the pod");
                start.add("Pulled", message);
                return Ok(image);
            }
        }
        if policy == PullPolicy::Never {
            let message = format!("Container image \"{name}\" is not present with pull policy of Never");
            return Err(fail(reason::ERR_IMAGE_NEVER_PULL, FailureReason::ImageNeverPull, message));
        }
        // Before a slot is taken: a plugin that hangs must not hold up the pulls from other registries.
        let provided = self.image_pulls.providers.credentials(&reference.repository).await;
        self.events.container(pod, container, reason::PULLING, &format!("Pulling image \"{name}\""));
        let asked = Instant::now();
        let report = |PullProgress { received_bytes, total_bytes }| {
            let (received, total) = (received_bytes >> 20, total_bytes >> 20);
            let message = format!("Pulling image \"{name}\": {received} of at least {total} MiB downloaded");
            self.events.container(pod, container, reason::PULLING, &message);
        };
        let (mut began, mut running) = (asked, None);
        let attempt = || {
            began = Instant::now();
            // It outlasts the loss of a slot: the runtime may still finish the canceled attempt.
            running.get_or_insert_with(|| self.image_pulls.records.begin_pull(&reference));
            self.pull(pod, name, &reference, provided.clone(), &report)
        };
        let registry = reference.repository.split('/').next().unwrap_or_default();
        let namespace = key(pod).namespace;
        let pulled = tokio::select! {
            biased;
            image = Box::pin(self.wait_for_import(name, &reference)), if policy != PullPolicy::Always => {
                start.add("Pulled", format!("Container image \"{name}\" was imported"));
                return Ok(image);
            }
            pulled = self.image_pulls.slots.run(&namespace, registry, attempt) => pulled,
        };
        let image = pulled.map_err(|error| {
            let message = format!("Failed to pull image \"{name}\": {error}");
            fail(events::FAILED, pull_failure(&error), message)
        })?;
        drop(running);
        let message = format!(
            "Successfully pulled image \"{name}\" in {} ({} including waiting). Image size: {} bytes.",
            go_duration(began.elapsed()),
            go_duration(asked.elapsed()),
            image.size_bytes
        );
        self.events.container(pod, container, "Pulled", &message);
        Ok(image)
    }

    /// A pull of an image that exists in no registry can take long to fail.
    async fn wait_for_import(&self, name: &str, reference: &Reference) -> Image {
        let ImagePulls { records, verification, arrived, .. } = &self.image_pulls;
        let mut arrived = arrived.subscribe();
        loop {
            let id = arrived.borrow_and_update().get(&reference.full_name()).cloned();
            if let Some(id) = id
                && let Ok(Some(image)) = self.runtime.image(name).await
                && image.id == id
                && records.may_use_imported(verification, &image, reference)
            {
                return image;
            }
            // This executor keeps the channel open.
            let _ = arrived.changed().await;
        }
    }

    /// Whether the pod may use a present image without asking the registry.
    async fn may_use(&self, pod: &Pod, image: &Image, reference: &Reference) -> Result<bool, String> {
        let ImagePulls { records, verification, .. } = &self.image_pulls;
        let may_use = |credentials: &[PullCredentials]| records.may_use(verification, image, reference, credentials);
        // Most images need no credentials, and reading them takes a request. Plugins are not asked: what their
        // logins have pulled is open to all.
        Ok(may_use(&[]) || may_use(&self.pull_credentials(pod, reference).await?))
    }

    /// Pulls an image with each of the pod's credentials for it, until one is accepted; without any, anonymously.
    /// Those `provided` by plugins come last, as in `makeLookupPullCredentialsFunc`.
    async fn pull(
        &self,
        pod: &Pod,
        name: &str,
        reference: &Reference,
        provided: Vec<PullCredentials>,
        report: &(dyn Fn(PullProgress) + Sync),
    ) -> Result<Image, String> {
        let mut credentials = self.pull_credentials(pod, reference).await?;
        credentials.extend(provided);
        let records = &self.image_pulls.records;
        let attempts = credentials.iter().map(Some).chain(credentials.is_empty().then_some(None));
        let mut errors = Vec::new();
        for credentials in attempts {
            match self.runtime.pull_image(name, credentials.map(|credentials| &credentials.login), report).await {
                Ok(()) => {
                    let image = self.runtime.image(name).await.map_err(|error| error.to_string())?;
                    let image = image.ok_or_else(|| "the image disappeared after it was pulled".to_owned())?;
                    records.pulled(&image.id, &reference.repository, credentials);
                    return Ok(image);
                }
                Err(error) => errors.push(error.to_string()),
            }
        }
        errors.dedup();
        Err(errors.join(", "))
    }

    async fn pull_credentials(&self, pod: &Pod, reference: &Reference) -> Result<Vec<PullCredentials>, String> {
        if self.volumes.is_none() {
            return Ok(Vec::new());
        }
        let objects = self.read_pull_secrets(pod).await;
        self.report_missing_pull_secrets(pod, &objects);
        let secrets = pull_secrets(pod).filter_map(|name| objects.secrets.get(name));
        let mut found = credentials(&reference.repository, secrets, None)?;
        // trusted: installed by the administrator
        let node = std::fs::read(&self.image_pulls.credentials_file).ok();
        match credentials(&reference.repository, std::iter::empty(), node.as_deref()) {
            Ok(of_node) => found.extend(of_node),
            Err(error) => warn!(%error, "ignoring the node's invalid registry credentials"),
        }
        Ok(found)
    }

    /// Omits unreadable Secrets, since the pull may not need them.
    async fn read_pull_secrets(&self, pod: &Pod) -> ConfigObjects {
        self.watch_objects(pod);
        let (mut objects, began) = (ConfigObjects::default(), tokio::time::Instant::now());
        let names: Vec<String> = pull_secrets(pod).map(str::to_owned).collect();
        for name in names {
            let references = References { secrets: [name].into(), ..Default::default() };
            match self.config_watcher.read_for_start(pod, references, began).await {
                Ok(read) => objects.secrets.extend(read.secrets),
                Err(error) => warn!(%error, "ignoring an unreadable pull secret"),
            }
        }
        objects
    }

    /// Warns about missing Secrets even if the pod needs no pull.
    pub(super) async fn check_pull_secrets(&self, pod: &Pod) {
        let references = References { secrets: pull_secrets(pod).map(str::to_owned).collect(), ..Default::default() };
        if self.volumes.is_none() || references.secrets.is_empty() {
            return;
        }
        self.watch_objects(pod);
        let read = Box::pin(self.config_watcher.read(pod, references, Freshness::Watched));
        if let Ok(Ok(objects)) = tokio::time::timeout(FALLBACK_DELAY, read).await {
            self.report_missing_pull_secrets(pod, &objects);
        }
    }

    fn report_missing_pull_secrets(&self, pod: &Pod, objects: &ConfigObjects) {
        let missing: Vec<&str> = pull_secrets(pod).filter(|name| !objects.secrets.contains_key(*name)).collect();
        if !missing.is_empty() {
            let message = format!(
                "Unable to retrieve some image pull secrets ({}); attempting to pull the image may not succeed.",
                missing.join(", ")
            );
            self.events.warning(pod, "FailedToRetrieveImagePullSecret", &message);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn runtime_can_name_the_reason_of_a_failed_pull() {
        let reasons = ["RegistryUnavailable", "SignatureValidationFailed: no key", "not found"].map(pull_failure);
        assert_eq!(
            reasons.map(FailureReason::as_str),
            ["RegistryUnavailable", "SignatureValidationFailed", "ErrImagePull"]
        );
        assert!(reasons.into_iter().all(FailureReason::is_pull));
    }
}
