//! The check before a folder of a pod is removed: no container of the pod may run.

use std::time::Duration;

use crate::{ContainerSummary, PodKey, Runtime, events::with_timeout};

const ANSWER_MAX: Duration = Duration::from_secs(10);

/// Why the files of a pod stay.
#[derive(Debug, thiserror::Error)]
pub enum InUse {
    #[error(
        "container {id} of pod {pod} is still running. If this machine had a different node name when the container \
         started, restore that name with --node-name, or remove the container with `docker rm -f {id}` (`crictl rm -f {id}` for containerd)"
    )]
    Running { pod: PodKey, id: String },
    #[error("cannot determine whether the pod has a running container: {0}")]
    Unknown(#[from] crate::Error),
}

/// Asks the runtime, whatever node name its containers carry. `is_ignored` tells those that do not need the files.
///
/// # Errors
/// The files have to stay.
pub async fn check_unused(
    runtime: &dyn Runtime,
    uid: &str,
    is_ignored: impl Fn(&ContainerSummary) -> bool,
) -> Result<(), InUse> {
    let containers = with_timeout(ANSWER_MAX, runtime.containers_of_any_node(uid)).await?;
    let running = containers.into_iter().find(|summary| summary.running && !is_ignored(summary));
    running.map_or(Ok(()), |ContainerSummary { pod, id, .. }| Err(InUse::Running { pod, id }))
}
