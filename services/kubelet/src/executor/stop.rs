//! The ends of containers and pods.

use std::{
    borrow::Cow,
    net::IpAddr,
    time::{Duration, Instant},
};

use api_client::events::ProbeType;
use files::file_tree::{self, UntrustedFile};
use objects::condition::{self, DISRUPTION_TARGET};
use proto::k8s::{
    core::v1::{Container as ContainerSpec, Pod},
    meta::v1::{DeleteOptions, Preconditions},
};
use tracing::{info, warn};

use super::{ActionError, PodExecutor, action_error, stop_error};
use crate::{
    pod::{
        plan::{self, StopReason},
        snapshot::{FailureReason, container, key, restart_policy_of, spec},
    },
    runtime::{self, ContainerSummary, PodState, in_use::check_unused},
    volume::TERMINATION_MESSAGE_BYTES_MAX,
};

/// The shortest time between the stop signal and SIGKILL, even with a grace period of zero. Follows `killContainer`.
const GRACE_MIN: Duration = Duration::from_secs(plan::GRACE_SECONDS_MIN.unsigned_abs());

/// How long an evicted container keeps serving, while proxies learn that its endpoint is terminating.
const EVICTION_DELAY: Duration = Duration::from_secs(3);

/// How a container is stopped.
#[derive(Clone, Copy)]
pub(super) struct Stop {
    pub grace_seconds: i64,
    pub reason: StopReason,
    /// Its preStop hook runs first, if it has one.
    pub is_hook_due: bool,
}

fn duration(seconds: i64) -> Duration {
    Duration::from_secs(u64::try_from(seconds).unwrap_or(0))
}

/// Whether this is a long-running pod that is being evicted through the API, as in a drain.
fn is_evicted_server(pod: &Pod) -> bool {
    let target = condition::find(&objects::pod::status(pod).conditions, DISRUPTION_TARGET);
    spec(pod).restart_policy == "Always"
        && target.is_some_and(|found| found.status == condition::TRUE && found.reason == "EvictionByEvictionAPI")
}

impl PodExecutor {
    pub(super) async fn stop_container(
        &self,
        pod: &Pod,
        name: &str,
        id: &str,
        Stop { grace_seconds, reason, is_hook_due }: Stop,
        ip: Option<IpAddr>,
    ) -> Result<(), ActionError> {
        let container = container(spec(pod), name)
            .map(Cow::into_owned)
            .unwrap_or_else(|| ContainerSpec { name: name.to_owned(), ..Default::default() });
        let then = if reason.restarts(restart_policy_of(spec(pod), &container)) { ", will be restarted" } else { "" };
        let is_init = spec(pod).init_containers.iter().any(|init| init.name == name);
        let (kind, then) = if is_init { ("Init container", "") } else { ("Container", then) };
        let message = match reason {
            StopReason::UnknownState => format!("{kind} {name} is in an unknown state{then}"),
            StopReason::Resized => format!("Container {name} resize requires restart"),
            StopReason::PodRestarts => format!("Stopping container {name}: all containers in the pod are restarting"),
            StopReason::Deleted | StopReason::PodFinished | StopReason::LostSandbox => {
                format!("Stopping container {name}")
            }
            StopReason::FailedLiveness => format!("{kind} {name} failed liveness probe{then}"),
            StopReason::FailedStartup => format!("{kind} {name} failed startup probe{then}"),
            StopReason::FailedPostStart => "FailedPostStartHook".to_owned(),
            StopReason::SpecChanged => format!("{kind} {name} definition changed{then}"),
            StopReason::Superseded => format!("Stopping an earlier instance of restarted container {name}"),
        };
        let failed_probe = match reason {
            StopReason::FailedLiveness => Some(ProbeType::Liveness),
            StopReason::FailedStartup => Some(ProbeType::Startup),
            _ => None,
        };
        self.events.killing(pod, &container, failed_probe, &message);
        if matches!(reason, StopReason::Deleted)
            && !is_hook_due
            && !is_init
            && grace_seconds > 0
            && is_evicted_server(pod)
        {
            tokio::time::sleep(EVICTION_DELAY.min(duration(grace_seconds))).await;
        }
        let grace = match is_hook_due {
            true => self.pre_stop(pod, name, id, grace_seconds, ip).await,
            false => duration(grace_seconds),
        };
        self.runtime.stop_container(id, grace.max(GRACE_MIN)).await.map_err(stop_error("cannot stop container"))
    }

    /// Runs the container's preStop hook, if it has one. Returns what is left of the grace period.
    pub(super) async fn pre_stop(
        &self,
        pod: &Pod,
        name: &str,
        id: &str,
        grace_seconds: i64,
        ip: Option<IpAddr>,
    ) -> Duration {
        let grace = duration(grace_seconds);
        let Some(container) = container(spec(pod), name).filter(|_| !grace.is_zero()) else { return grace };
        let Some(hook) = container.lifecycle.as_ref().and_then(|hooks| hooks.pre_stop.as_ref()) else { return grace };
        let start = Instant::now();
        if let Err(error) = self.prober.run_hook(hook, &container, id, ip, grace).await {
            // Not in the Event: its output may have secrets.
            warn!(container = name, error = ?error.to_string(), "the preStop hook failed");
            self.events.container_warning(pod, &container, "FailedPreStopHook", "PreStopHook failed");
        }
        grace.saturating_sub(start.elapsed())
    }

    /// Removes a dead container with its termination log.
    pub(super) async fn remove_container(&self, pod: &Pod, state: &PodState, id: &str) -> Result<(), ActionError> {
        self.runtime.remove_container(id).await.map_err(stop_error("cannot remove container"))?;
        let dead = state.containers.iter().find(|container| container.id == id);
        let (Some(volumes), Some(dead)) = (&self.volumes, dead) else { return Ok(()) };
        let Ok(log) = volumes.termination_log(&key(pod).uid, &dead.name, dead.attempt) else { return Ok(()) };
        let removed = file_tree::remove(&log);
        removed
            .map_err(|error| action_error(FailureReason::Stop)(format!("cannot remove the termination log: {error}")))
    }

    /// Stops the sandbox of a finished pod, releases its IP address and removes what its containers have written. Dead
    /// containers stay for their logs.
    pub(super) async fn stop_sandbox(&self, pod: &Pod, state: &PodState) -> Result<(), ActionError> {
        let removed = match &self.volumes {
            Some(volumes) => {
                // Those of this node have ended, though the runtime's list may say so a moment later.
                let is_ignored = |summary: &ContainerSummary| {
                    summary.container.is_none() || state.containers.iter().any(|own| own.id == summary.id)
                };
                let unused = check_unused(self.runtime.as_ref(), &key(pod).uid, is_ignored).await;
                unused.map_err(|error| action_error(FailureReason::Sandbox)(error.to_string()))?;
                volumes.remove_written_files(&key(pod).uid).await
            }
            None => Ok(()),
        };
        // Before the sandbox: as long as that runs, this is tried again.
        self.release_volumes(pod).await?;
        for sandbox in state.sandboxes.iter().filter(|sandbox| sandbox.running) {
            let stopped = self.runtime.stop_sandbox(&sandbox.id).await;
            stopped.map_err(|error| action_error(FailureReason::Sandbox)(error.to_string()))?;
        }
        self.detach(pod).await.map_err(action_error(FailureReason::Sandbox))?;
        self.devices.release(&key(pod).uid);
        self.cpus.iter().for_each(|cpus| cpus.retain(|uid| uid != key(pod).uid));
        self.claims.unprepare(&key(pod).uid).await.map_err(action_error(FailureReason::Sandbox))?;
        // Files that stay must not hold up the rest. They are tried again when the disk is full.
        let failed = |error| ActionError {
            reason: FailureReason::Sandbox,
            message: format!("cannot remove the containers' writable layers: {error}"),
        };
        removed.map_err(failed)
    }

    /// Has CSI drivers unmount the volumes of a pod whose containers have ended.
    pub(super) async fn release_volumes(&self, pod: &Pod) -> Result<(), ActionError> {
        let released = self.claimed_volumes.release(&key(pod).uid).await.map_err(|error| error.to_string());
        released.map_err(action_error(FailureReason::Sandbox))
    }

    /// Removes the pod's containers, network, cgroups and files, then deletes it from the API.
    pub(super) async fn remove_pod(&self, pod: &Pod, state: &PodState, orphaned: bool) -> Result<(), ActionError> {
        let key = key(pod);
        let failed = |message: String| action_error(FailureReason::Sandbox)(message);
        for container in &state.containers {
            self.runtime.remove_container(&container.id).await.map_err(|error| failed(error.to_string()))?;
        }
        for sandbox in &state.sandboxes {
            self.runtime.remove_sandbox(&sandbox.id).await.map_err(|error| failed(error.to_string()))?;
        }
        self.detach(pod).await.map_err(failed)?;
        self.devices.release(&key.uid);
        self.cpus.iter().for_each(|cpus| cpus.retain(|uid| uid != key.uid));
        self.claims.unprepare(&key.uid).await.map_err(failed)?;
        self.prober.forget(&key.uid);
        if let Some(volumes) = &self.volumes {
            check_unused(self.runtime.as_ref(), &key.uid, |_| false)
                .await
                .map_err(|error| failed(error.to_string()))?;
            self.remove_cgroups(&key.uid).await;
            self.release_volumes(pod).await?;
            volumes
                .remove(&key.uid)
                .await
                .map_err(|error| failed(format!("cannot remove the pod's files: {error}")))?;
            self.claimed_volumes.forget(&key.uid);
            self.certificates.forget(&key.uid);
        }
        self.tokens.forget(&key.uid);
        if !orphaned {
            let options = DeleteOptions {
                grace_period_seconds: Some(0),
                preconditions: Some(Preconditions { uid: Some(key.uid.clone()), resource_version: None }),
                ..Default::default()
            };
            match self.client.delete::<Pod>(&key.namespace, &key.name, options).await {
                Err(error) if !error.is_not_found() && !error.is_conflict() => {
                    return Err(failed(format!("cannot delete the pod from the API: {error}")));
                }
                _ => {}
            }
        }
        info!("pod removed");
        Ok(())
    }

    /// The termination message of a dead container: the content of its termination log file, or the end of its log if
    /// `terminationMessagePolicy` says so.
    pub async fn termination_message(&self, pod: &Pod, dead: &runtime::Container) -> String {
        const LOG_BYTES_MAX: usize = 2048;
        const LOG_LINES_MAX: i64 = 80;
        let Some(volumes) = &self.volumes else { return String::new() };
        let Ok(path) = volumes.termination_log(&key(pod).uid, &dead.name, dead.attempt) else { return String::new() };
        let message =
            UntrustedFile::at(&path).and_then(|log| log.read_end(TERMINATION_MESSAGE_BYTES_MAX)).unwrap_or_default();
        if !message.is_empty() {
            return String::from_utf8_lossy(&message).into_owned();
        }
        let spec = container(spec(pod), &dead.name);
        let falls_back = spec.is_some_and(|spec| spec.termination_message_policy == "FallbackToLogsOnError");
        if !falls_back || dead.exit_code == 0 {
            return String::new();
        }
        let options = runtime::LogOptions { tail_lines: Some(LOG_LINES_MAX), ..Default::default() };
        let mut tail = Vec::new();
        if let Ok(mut log) = self.runtime.logs(&dead.id, &options).await {
            while let Some(Ok(chunk)) = futures::StreamExt::next(&mut log).await {
                tail.extend_from_slice(&chunk);
                tail.drain(..tail.len().saturating_sub(LOG_BYTES_MAX));
            }
        }
        String::from_utf8_lossy(&tail).into_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_evicted_servers_get_a_delayed_stop_signal() {
        let is_delayed = |policy: &str, reason: &str| {
            let mut pod = Pod::default();
            pod.spec.get_or_insert_default().restart_policy = policy.into();
            objects::disruption::mark_target(&mut pod, reason, "", Default::default());
            is_evicted_server(&pod)
        };
        assert!(is_delayed("Always", "EvictionByEvictionAPI"));
        assert!(!is_delayed("Never", "EvictionByEvictionAPI"));
        assert!(!is_delayed("Always", "PreemptionByScheduler"));
    }
}
