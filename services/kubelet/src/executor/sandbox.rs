//! The start of a pod's sandbox, and its network.

use std::{net::IpAddr, time::Duration};

use objects::reason;
use proto::k8s::core::v1::Pod;
use tracing::warn;

use super::{
    ActionError, PodExecutor,
    start_slots::{CNI_HOLD_MAX, HOLD_MAX, Start},
};
use crate::{
    network,
    pod::{
        runtime_config::sandbox_config,
        snapshot::{FailureReason, key, spec},
    },
    runtime::{PodState, Sandbox, SandboxConfig},
};

/// Events expire, so a pod that waits for the network repeats its warning.
const WARNING_INTERVAL: Duration = Duration::from_secs(300);

impl PodExecutor {
    /// Pods in the host's network do not wait: network add-ons are such pods.
    pub(super) async fn wait_for_network(&self, pod: &Pod) {
        let mut problem = self.network_problem.clone();
        loop {
            let Some(why) = problem.borrow_and_update().clone().filter(|_| !spec(pod).host_network) else { return };
            self.events.warning(pod, "NetworkNotReady", &format!("network is not ready: {why}"));
            if matches!(tokio::time::timeout(WARNING_INTERVAL, problem.changed()).await, Ok(Err(_))) {
                return;
            }
        }
    }

    /// Starts the sandbox while the volumes are made: both take long. After a failure the volumes come first, as they may
    /// wait for objects of the API.
    pub(super) async fn start_sandbox(
        &self,
        pod: &Pod,
        state: &PodState,
        attempt: u32,
        is_retry: bool,
    ) -> Result<(), ActionError> {
        let failed = |message: String| {
            let text = format!("Failed to create pod sandbox: {message}");
            self.events.warning(pod, reason::FAILED_CREATE_POD_SANDBOX, &text);
            ActionError { reason: FailureReason::Sandbox, message }
        };
        if self.volumes.is_some()
            && let Err(error) = self.claims.prepare(pod).await
        {
            let message = format!("Failed to prepare dynamic resources: {error}");
            self.events.warning(pod, "FailedPrepareDynamicResources", &message);
            return Err(ActionError { reason: FailureReason::Sandbox, message });
        }
        self.release_ended_sandboxes(state).await.map_err(failed)?;
        let ips = match self.network.as_ref().filter(|_| !spec(pod).host_network) {
            Some(network) => network.allocate(&key(pod)).map_err(|error| failed(error.to_string()))?,
            None => Vec::new(),
        };
        self.report_dns_warnings(pod);
        let config = self.sandbox_config(pod, attempt, ips).await.map_err(failed)?;
        // Addresses that plugins choose get into the files before the first container starts.
        let prepared = self.prepare_files(pod, &config.ips, None);
        if is_retry {
            prepared.await?;
            return self.run_sandbox(pod, &config).await.map(drop).map_err(failed);
        }
        let (prepared, started, ()) =
            tokio::join!(prepared, self.run_sandbox(pod, &config), self.check_pull_secrets(pod));
        let id = started.map_err(failed)?;
        if let Err(error) = prepared {
            self.remove_sandbox(&id).await;
            return Err(error);
        }
        Ok(())
    }

    pub(super) async fn sandbox_config(
        &self,
        pod: &Pod,
        attempt: u32,
        ips: Vec<IpAddr>,
    ) -> Result<SandboxConfig, String> {
        let runtime_handler = self.runtime_handler(pod).await?;
        let with_own_users = self.volumes.as_ref().filter(|_| spec(pod).host_users == Some(false));
        let first_host_id = with_own_users.map(|volumes| volumes.first_host_id(&key(pod).uid)).transpose();
        let first_host_id = first_host_id.map_err(|error| format!("hostUsers: false: {error}"))?;
        Ok(SandboxConfig { runtime_handler, first_host_id, ..sandbox_config(pod, &self.node_config, attempt, ips)? })
    }

    fn report_dns_warnings(&self, pod: &Pod) {
        for warning in self.volumes.iter().flat_map(|volumes| volumes.dns_warnings(pod)) {
            let (reason, message) = (warning.event_reason(), warning.to_string());
            self.events.warning(pod, reason, &message);
            if warning == kubelet_pod::dns::Warning::MissingClusterDns
                && let Some(node) = self.nodes.get("", &self.node_name)
            {
                self.events.node_warning(&node, reason, &message);
            }
        }
    }

    /// Returns the id of the sandbox.
    async fn run_sandbox(&self, pod: &Pod, config: &SandboxConfig) -> Result<String, String> {
        // A host-network pod may be the agent for which the CNI plugins of the queued sandboxes wait.
        let mut slot =
            self.start_slots.acquire(if config.host_network { Start::Container } else { Start::Sandbox }).await;
        let limit = if self.network.is_none() { CNI_HOLD_MAX } else { HOLD_MAX };
        let sandbox = slot.hold(limit, self.runtime.start_sandbox(config)).await.map_err(|error| error.to_string())?;
        drop(slot);
        let (connected, ()) = tokio::join!(self.connect_sandbox(pod, &sandbox), self.set_cgroup_limits(pod));
        if let Err(error) = connected {
            // A sandbox without a network must not be used.
            self.remove_sandbox(&sandbox.id).await;
            return Err(format!("network: {error}"));
        }
        Ok(sandbox.id)
    }

    async fn remove_sandbox(&self, id: &str) {
        if let Err(error) = self.runtime.remove_sandbox(id).await {
            warn!(%error, "cannot remove an unusable sandbox");
        }
    }

    /// Plugins keep the addresses and host ports of a sandbox that has ended by itself, until it is stopped.
    ///
    /// # Errors
    /// A plugin fails.
    pub async fn release_ended_sandboxes(&self, state: &PodState) -> Result<(), String> {
        for sandbox in state.sandboxes.iter().filter(|sandbox| !sandbox.running && self.runtime.calls_network_plugins())
        {
            let stopped = self.runtime.stop_sandbox(&sandbox.id).await;
            stopped.map_err(|error| format!("cannot release the network of an earlier sandbox: {error}"))?;
        }
        Ok(())
    }

    /// Checks and repairs the network of a pod that was running before the kubelet started.
    ///
    /// # Errors
    /// The kernel refuses.
    pub async fn restore_network(&self, pod: &Pod, state: &PodState) -> Result<(), String> {
        let Some(sandbox) = state.live_sandbox() else { return Ok(()) };
        self.set_cgroup_limits(pod).await;
        self.connect_sandbox(pod, sandbox).await.map_err(|error| error.to_string())
    }

    /// Connects a sandbox to the built-in network, unless it is in another.
    async fn connect_sandbox(&self, pod: &Pod, sandbox: &Sandbox) -> Result<(), network::Error> {
        let Some(network) = self.network.as_ref().filter(|_| !sandbox.ips.is_empty()) else { return Ok(()) };
        network.attach(&key(pod), &sandbox.network_namespace, &sandbox.ips).await?;
        network.open_host_ports(&key(pod), spec(pod), &sandbox.ips).await
    }

    /// Releases what the pod has of the built-in network.
    pub(super) async fn detach(&self, pod: &Pod) -> Result<(), String> {
        let Some(network) = &self.network else { return Ok(()) };
        network.detach(&key(pod)).await.map_err(|error| error.to_string())
    }
}
