//! Pod executor: carries out the [actions](Action) of a plan with the runtime, network and volumes.
//!
//! All pods of a node share one [`PodExecutor`]. It makes no decisions. The pod's worker records failed actions, and
//! the next plan takes them into account.

mod cgroups;
pub mod image_pull;
mod image_volumes;
mod mounts;
mod retain;
pub mod runtime_class;
mod sandbox;
mod service_links;
pub mod start_counts;
pub mod start_slots;
mod stop;
pub mod volumes;

use std::{
    collections::BTreeMap,
    net::IpAddr,
    sync::Arc,
    time::{Duration, Instant},
};

use api_client::{Cache, Client, Reflector};
use jiff::Timestamp;
use kubelet_history::deleted_pods::DeletedPods;
use kubelet_host::{cgroup, path_name::InvalidName, retry::Retry, turns::Turns};
use kubelet_network::node_ips::NodeIps;
use objects::reason;
use proto::k8s::{
    core::v1::{Container as ContainerSpec, Node, Pod, Service},
    resource::Quantity,
};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tracing::warn;

use crate::{
    config_watcher::{ConfigObjects, ConfigWatcher},
    cpu_manager::CpuManager,
    devices::DeviceManager,
    events::{Events, StartEvents},
    metrics::WorkMetrics,
    network::Network,
    pod::{
        env::ValueSources,
        plan::{Action, StopReason},
        runtime_config::{Attempt, NodeConfig, container_config, volume_devices},
        snapshot::{FailureReason, NodeIdentity, container, key, spec, target_container},
        terminations::Terminations,
    },
    pressure::Pressures,
    probe::Prober,
    resource_claims::ClaimManager,
    runtime::{self, PodState, Runtime, network_status::NetworkProblem},
    static_pods::NodePods,
    volume::{Volumes, certificates::PodCertificates, claims::ClaimedVolumes, env_files, tokens::PodTokens},
};
pub use cgroups::BurstableCpu;
use image_pull::ImagePulls;
use mounts::mounts;
use runtime_class::KnownHandlers;
use start_slots::{HOLD_MAX, Start, StartSlots};
use stop::Stop;

/// Everything that actions need.
pub struct PodExecutor {
    pub client: Client,
    pub runtime: Arc<dyn Runtime>,
    /// The built-in network; None where CNI plugins of others connect the pods.
    pub network: Option<Arc<Network>>,
    pub network_problem: NetworkProblem,
    /// None on hollow nodes: their pods have no files.
    pub volumes: Option<Volumes>,
    /// Serializes the updates of each volume of a pod.
    pub volume_turns: Turns<String>,
    pub claimed_volumes: Arc<ClaimedVolumes>,
    pub config_watcher: ConfigWatcher,
    pub tokens: Arc<PodTokens>,
    pub requests_tokens: bool,
    pub certificates: Arc<PodCertificates>,
    /// None on hollow nodes.
    pub services: Option<Cache<Service>>,
    pub pods: NodePods,
    pub devices: Arc<DeviceManager>,
    /// None: all containers share all CPUs.
    pub cpus: Option<Arc<CpuManager>>,
    pub claims: Arc<ClaimManager>,
    pub reflector: Reflector,
    /// This node, and perhaps others.
    pub nodes: Cache<Node>,
    pub events: Events,
    pub prober: Prober,
    pub terminations: Terminations,
    /// None if the node has no server from which they could be read.
    pub deleted_pods: Option<Arc<DeletedPods>>,
    pub starts: start_counts::StartCounts,
    pub metrics: WorkMetrics,
    pub start_slots: StartSlots,
    pub image_pulls: ImagePulls,
    pub runtime_handlers: KnownHandlers,
    pub node_config: NodeConfig,
    pub node_name: String,
    pub node_ips: NodeIps,
    pub allocatable: BTreeMap<String, Quantity>,
    /// What the node is short of.
    pub pressures: watch::Sender<Pressures>,
    pub is_shutting_down: watch::Sender<bool>,
}

/// Files and variables that were read a shorter time ago need not be read again before a container starts.
const FILES_FRESH: Duration = Duration::from_secs(1);

/// Delay before stopping a container after a failed postStart hook is retried.
const STOP_RETRY: Duration = Duration::from_secs(1);
const STOP_RETRY_MAX: Duration = Duration::from_secs(60);

/// Why an action failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ActionError {
    pub reason: FailureReason,
    pub message: String,
}

fn action_error(reason: FailureReason) -> impl Fn(String) -> ActionError {
    move |message| ActionError { reason, message }
}

/// The label of an action's duration. Stops have none: a long grace period must not raise the alert on slow pod starts.
fn operation_type(action: &Action) -> Option<&'static str> {
    match action {
        Action::StartSandbox { attempt: 0, .. } | Action::StartContainer { attempt: 0, .. } => Some("create"),
        Action::StartSandbox { .. } | Action::StartContainer { .. } => Some("sync"),
        Action::ResizeContainer { .. } => Some("update"),
        _ => None,
    }
}

fn is_sandbox(state: &PodState, id: &str) -> bool {
    state.sandboxes.iter().any(|sandbox| sandbox.id == id)
}

fn stop_error(what: &'static str) -> impl Fn(runtime::Error) -> ActionError {
    move |error| ActionError { reason: FailureReason::Stop, message: format!("{what}: {error}") }
}

impl PodExecutor {
    /// Carries out one action. Deleting the pod cancels `deleted`, which aborts image pulls and postStart hooks.
    ///
    /// # Errors
    /// Gives the reason and message for the container's waiting state.
    pub async fn perform(
        &self,
        pod: &Pod,
        state: &PodState,
        orphaned: bool,
        action: &Action,
        deleted: &CancellationToken,
    ) -> Result<(), ActionError> {
        let _timer = operation_type(action)
            .map(|operation| self.metrics.pod_worker_duration.with_label_values(&[operation]).start_timer());
        let outcome = self.carry_out(pod, state, orphaned, action, deleted).await;
        self.starts.add(action, spec(pod).host_users == Some(false), outcome.is_err());
        outcome
    }

    async fn carry_out(
        &self,
        pod: &Pod,
        state: &PodState,
        orphaned: bool,
        action: &Action,
        deleted: &CancellationToken,
    ) -> Result<(), ActionError> {
        let ip = state.live_sandbox().and_then(|sandbox| sandbox.ips.first().copied());
        match action {
            Action::StartSandbox { attempt, is_retry } => {
                if *attempt > 0 && !*is_retry {
                    self.events.pod(pod, "SandboxChanged", "Pod sandbox changed, it will be killed and re-created.");
                }
                if deleted.run_until_cancelled(self.wait_for_network(pod)).await.is_none() {
                    return Ok(());
                }
                // A claim may never be bound, nor its volume attached.
                let report = |why: &str| self.events.warning(pod, reason::FAILED_MOUNT, why);
                let available = match self.volumes {
                    Some(_) => deleted.run_until_cancelled(self.claimed_volumes.available(pod, report)).await,
                    None => Some(Ok(())),
                };
                match available {
                    Some(Ok(())) => self.start_sandbox(pod, state, *attempt, *is_retry).await,
                    Some(Err(exceeded)) => {
                        // What stays is released when the pod is removed.
                        let _ = self.release_volumes(pod).await;
                        Err(ActionError { reason: FailureReason::AttachLimit, message: exceeded.to_string() })
                    }
                    None => self.release_volumes(pod).await,
                }
            }
            Action::StartContainer { name, attempt, failures } => {
                let Some(sandbox) = state.live_sandbox() else { return Ok(()) };
                let Some(container) = container(spec(pod), name) else { return Ok(()) };
                let target = target_container(spec(pod), name);
                let running = state.newest(target).filter(|target| target.is_running()).map(|target| target.id.clone());
                let shares_pids = spec(pod).host_pid || spec(pod).share_process_namespace();
                if !target.is_empty() && running.is_none() && !shares_pids {
                    let message = format!("unable to find target container {target}: it is not running");
                    self.events.container_error(pod, &container, &message);
                    return Err(ActionError { reason: FailureReason::Config, message });
                }
                let attempt = Attempt {
                    number: *attempt,
                    failures: *failures,
                    sandbox_id: sandbox.id.clone(),
                    target_id: running.unwrap_or_default(),
                };
                self.start_container(pod, &container, attempt, sandbox, deleted).await
            }
            Action::ResizeContainer { name, id, resources } => self.resize_container(pod, name, id, resources).await,
            Action::RunPreStopHook { name, id, grace_seconds } => {
                self.pre_stop(pod, name, id, *grace_seconds, ip).await;
                Ok(())
            }
            Action::StopContainer { name, id, grace_seconds, reason, is_hook_due } => {
                let stop = Stop { grace_seconds: *grace_seconds, reason: *reason, is_hook_due: *is_hook_due };
                self.stop_container(pod, name, id, stop, ip).await
            }
            Action::KillContainer { id } if is_sandbox(state, id) => {
                self.runtime.stop_sandbox(id).await.map_err(stop_error("cannot stop sandbox"))
            }
            Action::RemoveContainer { id } if is_sandbox(state, id) => {
                self.runtime.remove_sandbox(id).await.map_err(stop_error("cannot remove sandbox"))
            }
            Action::KillContainer { id } => {
                self.runtime.stop_container(id, Duration::ZERO).await.map_err(stop_error("cannot kill container"))
            }
            Action::RemoveContainer { id } => self.remove_container(pod, state, id).await,
            Action::StopSandbox => self.stop_sandbox(pod, state).await,
            Action::RemovePod => self.remove_pod(pod, state, orphaned).await,
            Action::WakeAt(_) => Ok(()),
        }
    }

    fn sources<'a>(
        &'a self,
        pod: &'a Pod,
        pod_ips: &'a [IpAddr],
        node: &'a NodeIdentity,
        objects: &'a ConfigObjects,
    ) -> ValueSources<'a> {
        ValueSources {
            pod,
            node,
            pod_ips,
            config_maps: &objects.config_maps,
            secrets: &objects.secrets,
            services: &[],
            allocatable: &self.allocatable,
            env_files: None,
        }
    }

    async fn start_container(
        &self,
        pod: &Pod,
        container: &ContainerSpec,
        attempt: Attempt,
        sandbox: &runtime::Sandbox,
        deleted: &CancellationToken,
    ) -> Result<(), ActionError> {
        let (ips, events) = (&sandbox.ips, StartEvents::new(&self.events, pod, container));
        let images = async {
            let image = self.ensure_image(pod, container, &events).await?;
            self.mount_images(pod, container).await.map(|()| image)
        };
        let began = Instant::now();
        let prepare = || self.prepare_files(pod, ips, Some(container));
        let needed = async { tokio::join!(async { (images.await, began.elapsed()) }, prepare()) };
        // An image pull may never end.
        let Some(((image, pull_time), prepared)) = deleted.run_until_cancelled(needed).await else { return Ok(()) };
        let image = image?;
        let (objects, files) = match prepared {
            prepared if pull_time < FILES_FRESH => prepared?,
            // ConfigMaps may have changed during the pull.
            _ => prepare().await?,
        };
        let number = attempt.number;
        let fail = |reason: FailureReason, message: String| {
            events.flush();
            self.events.container_error(pod, container, &message);
            ActionError { reason, message }
        };
        let env_files = self.volumes.as_ref().map(|_| env_files::read(pod, container, &files.volumes));
        let env_files = env_files.transpose().map_err(|error| fail(FailureReason::Config, error.to_string()))?;
        let services = self.services.as_ref().map(|cache| service_links::of(pod, cache)).unwrap_or_default();
        let prepared = self.devices.prepare(pod, container).await;
        let prepared = prepared.map_err(|message| fail(FailureReason::Config, message))?;
        let mut config = container_config(
            &ValueSources {
                env_files: env_files.as_ref(),
                services: &services,
                ..self.sources(pod, ips, &self.node(), &objects)
            },
            container,
            &image,
            &self.node_config,
            attempt,
            &prepared.env,
        )
        .map_err(|error| {
            events.flush();
            self.events.config_error(pod, container, &error);
            ActionError { reason: FailureReason::Config, message: error.to_string() }
        })?;
        let sandbox = self.sandbox_config(pod, sandbox.attempt, ips.clone()).await;
        config.sandbox = sandbox.map_err(|message| fail(FailureReason::Config, message))?;
        let mut sub_paths = Vec::new();
        if let Some(volumes) = &self.volumes {
            if let runtime::Seccomp::Profile(path) = &mut config.security.seccomp {
                *path = volumes.seccomp_profile(path);
            }
            let invalid = |error: InvalidName| fail(FailureReason::Config, error.to_string());
            let termination_log = volumes.termination_log(&key(pod).uid, &container.name, number).map_err(invalid)?;
            let sub_path_dir = volumes.sub_paths(&key(pod).uid, &container.name).map_err(invalid)?;
            (config.mounts, sub_paths) = mounts(container, &config.env, &files, &termination_log, &sub_path_dir)
                .map_err(|message| fail(FailureReason::Config, message))?;
            config.mounts.iter_mut().for_each(|mount| mount.relabel &= self.node_config.has_se_linux);
            // Follows `GetExtraSupplementalGroupsForPod`.
            for group in files.volumes.values().filter_map(|volume| Some(volume.group?.to_string())) {
                if !config.security.groups.contains(&group) {
                    config.security.groups.push(group);
                }
            }
            let devices = volume_devices(container, &files.volumes);
            config.devices.extend(devices.map_err(|error| fail(FailureReason::Config, error.to_string()))?);
        }
        if self.volumes.is_some() {
            mounts::make_missing_sources(&prepared.mounts).map_err(|message| fail(FailureReason::Config, message))?;
        }
        config.add_devices(prepared);
        config.cdi_devices.extend(self.claims.devices(pod, container));
        if let Some(cpus) = &self.cpus {
            config.cpus =
                cpus.prepare(pod, &container.name).await.map_err(|message| fail(FailureReason::Create, message))?;
            // The CPU set is the limit. A quota would only add throttling.
            if cpus.exclusive(&key(pod).uid, &container.name).is_some() {
                config.resources.cpu_quota_us = 0;
            }
        }
        let mut slot = self.start_slots.acquire(Start::Container).await;
        let id = slot.hold(HOLD_MAX, self.runtime.create_container(&config)).await;
        let id = id.map_err(|error| fail(FailureReason::Create, error.to_string()))?;
        events.add("Created", "Container created");
        // The pod's cgroup may be new with its first container. One that restarts for a resize must fit into its limits.
        let has_cgroup = self.set_pod_limits(pod).await;
        let classes = async {
            if has_cgroup {
                self.update_qos_cgroups().await;
            }
        };
        let (started, ()) = tokio::join!(slot.hold(HOLD_MAX, self.runtime.start_container(&id)), classes);
        started.map_err(|error| fail(FailureReason::Run, error.to_string()))?;
        events.add("Started", "Container started");
        events.flush();
        drop((slot, sub_paths));
        self.limit_huge_pages(pod, container, &config.cgroup_parent, &id);
        self.cpus.iter().for_each(|cpus| cpus.started());
        if self.volumes.is_some() && !self.node_config.single_process_oom_kill {
            cgroup::kill_as_a_whole(&config.cgroup_parent, &id);
        }
        // A hook may never end, either.
        deleted.run_until_cancelled(self.post_start(pod, container, &id, ips.first().copied())).await.unwrap_or(Ok(()))
    }

    async fn post_start(
        &self,
        pod: &Pod,
        container: &ContainerSpec,
        id: &str,
        ip: Option<IpAddr>,
    ) -> Result<(), ActionError> {
        let Some(hook) = container.lifecycle.as_ref().and_then(|lifecycle| lifecycle.post_start.as_ref()) else {
            return Ok(());
        };
        // As in Kubernetes, the hook has no timeout.
        if let Err(error) = self.prober.run_hook(hook, container, id, ip, Duration::MAX).await {
            // Not in the Event: its output may have secrets.
            warn!(container = container.name, error = ?error.to_string(), "the postStart hook failed");
            self.events.container_warning(pod, container, "FailedPostStartHook", "PostStartHook failed");
            let grace_seconds = spec(pod).termination_grace_period_seconds.unwrap_or(30);
            let mut stop = Stop { grace_seconds, reason: StopReason::FailedPostStart, is_hook_due: true };
            let mut retry = Retry::new(STOP_RETRY, STOP_RETRY_MAX);
            // The start action must last until the container has stopped, or the container would count as started.
            while let Err(ActionError { message: error, .. }) =
                self.stop_container(pod, &container.name, id, stop, ip).await
            {
                stop.is_hook_due = false;
                if retry.should_log(&error) {
                    warn!(container = container.name, %error, "cannot stop the container after its postStart hook failed, retrying");
                }
                tokio::time::sleep(retry.wait()).await;
            }
            let message = format!("the postStart hook of container {:?} failed: {error}", container.name);
            return Err(ActionError { reason: FailureReason::PostStart, message });
        }
        Ok(())
    }

    /// Writes a pod's status: that of a static pod stays here, and its mirror follows.
    ///
    /// # Errors
    /// The API refuses, or does not answer.
    pub async fn write_status(&self, pod: &Pod) -> Result<Pod, api_client::Error> {
        match self.pods.static_pods().update_status(pod) {
            Some(updated) => Ok(updated),
            None => self.client.update_status(pod).await,
        }
    }

    /// The node's name, and the addresses that it has now.
    pub fn node(&self) -> NodeIdentity {
        NodeIdentity { name: self.node_name.clone(), ips: self.node_ips.get() }
    }

    pub fn now(&self) -> Timestamp {
        process_runtime::clock::now()
    }
}
