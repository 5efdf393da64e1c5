//! Updates the node's status: at once when its health changes, otherwise periodically.

use std::{net::IpAddr, sync::Arc, time::Duration};

use api_client::{Cache, Client};
use kubelet_host::retry::Retry;
use kubelet_network::node_ips::NodeIps;
use objects::condition;
use process_runtime::{shutdown::Shutdown, tick};
use proto::k8s::core::v1::{Node, NodeStatus};
use tokio::sync::watch;
use tracing::warn;

use super::{
    Profile, StatusWrite,
    conditions::{Health, event_reasons},
    missing_features::KernelCheck,
};
use crate::{
    Options,
    devices::ledger::DeviceCounts,
    events::Events,
    pressure::Pressures,
    runtime::{Image, Runtime, network_status::NetworkProblem},
};

/// Delay before a failed update is retried.
const RETRY: Duration = Duration::from_secs(1);

/// What the node's health depends on.
pub struct HealthSources {
    /// Why the container runtime is unavailable; None if it is available.
    pub runtime_error: watch::Receiver<Option<String>>,
    pub network_problem: NetworkProblem,
    pub is_shutting_down: watch::Receiver<bool>,
    pub kernel_check: KernelCheck,
    pub pressures: watch::Receiver<Pressures>,
    pub devices: watch::Receiver<DeviceCounts>,
    pub ips: NodeIps,
    /// Has the node's own object, which others write, too.
    pub nodes: Cache<Node>,
}

impl HealthSources {
    fn health(&self, options: &Options) -> Health {
        let not_ready = self.is_shutting_down.borrow().then(|| condition::NODE_IS_SHUTTING_DOWN.to_owned());
        let not_ready =
            not_ready.or_else(|| self.runtime_error.borrow().clone()).or_else(|| self.network_problem.borrow().clone());
        Health::of(options, self.kernel_check, not_ready, self.pressures.borrow().clone())
    }

    /// # Errors
    /// The kubelet is shutting down.
    async fn changed(&mut self) -> Result<(), watch::error::RecvError> {
        tokio::select! {
            changed = self.runtime_error.changed() => changed,
            // Nobody follows a network without plugins.
            Ok(()) = self.network_problem.changed() => Ok(()),
            changed = self.is_shutting_down.changed() => changed,
            changed = self.pressures.changed() => changed,
            changed = self.devices.changed() => changed,
            () = self.ips.changed() => Ok(()),
        }
    }
}

/// What the last update has reported.
struct Reported {
    health: Health,
    images: Vec<Image>,
    devices: DeviceCounts,
    ips: Vec<IpAddr>,
    /// What the API has made of it.
    status: Option<NodeStatus>,
}

impl Reported {
    /// Whether nothing has changed since, neither on the node nor in the API.
    fn is_current(&self, health: &Health, images: &[Image], devices: &DeviceCounts, node: &Node) -> bool {
        self.health == *health && self.images == images && self.devices == *devices && self.status == node.status
    }
}

/// Whether the node controller has overwritten the conditions, so that the next update changes all of them.
fn is_marked_unreachable(node: &Node) -> bool {
    let mut conditions = node.status.iter().flat_map(|status| &status.conditions);
    conditions.any(|one| one.r#type == condition::READY && one.status == condition::UNKNOWN)
}

/// Keeps the node's status up to date until shutdown.
pub async fn run(
    profile: Arc<Profile>,
    client: Client,
    runtime: Arc<dyn Runtime>,
    mut sources: HealthSources,
    options: Options,
    events: Events,
    shutdown: Shutdown,
) {
    let mut reported: Option<Reported> = None;
    let mut written_at = tokio::time::Instant::now();
    let mut retry = Retry::new(RETRY.min(options.lease_interval), options.lease_interval);
    // Kept in case the Node object is deleted: running pods have addresses of this CIDR.
    let mut pod_cidrs: Vec<String> =
        options.pod_cidr.iter().flat_map(|cidrs| cidrs.iter()).map(|net| net.to_string()).collect();
    // An update that failed may have been written all the same.
    let mut has_failed = false;
    let mut was_cordoned = false;
    loop {
        let health = sources.health(&options);
        let known = reported.as_ref().map(|last| last.images.clone()).unwrap_or_default();
        let images = match health.not_ready {
            Some(_) => known,
            // A runtime that stops answering must not delay the status update that reports it.
            None => tokio::select! {
                images = runtime.images() => images.unwrap_or(known),
                changed = sources.changed() => match changed {
                    Ok(()) => continue,
                    Err(_) => return,
                },
            },
        };
        let is_due = reported.is_none() || written_at.elapsed() >= options.status_interval;
        let write = if is_due { StatusWrite::Always } else { StatusWrite::IfChanged };
        let mut retry_at = None;
        let devices = sources.devices.borrow().clone();
        let ips = sources.ips.get();
        let last = reported.as_ref().filter(|last| !is_due && !has_failed && last.ips == ips);
        let is_current = |node: &Arc<Node>| last.is_some_and(|last| last.is_current(&health, &images, &devices, node));
        let cached = sources.nodes.get("", &profile.name);
        let was_unreachable = cached.as_deref().is_some_and(is_marked_unreachable);
        let has_metadata =
            |node: &Arc<Node>| profile.lost_labels(node).is_empty() && profile.new_volume_support(node).is_none();
        let updated = match cached.filter(is_current).filter(has_metadata) {
            Some(node) => Ok(Node::clone(&node)),
            None => Box::pin(profile.update_status(&client, &events, &health, &images, &devices, write)).await,
        };
        has_failed = updated.is_err();
        match updated {
            Ok(node) => {
                retry.reset();
                let before = reported.as_ref().filter(|_| !was_unreachable).map(|last| &last.health);
                let mut reasons = event_reasons(before, &health);
                let is_cordoned = node.spec.as_ref().is_some_and(|spec| spec.unschedulable);
                if std::mem::replace(&mut was_cordoned, is_cordoned) != is_cordoned {
                    reasons.push(if is_cordoned { "NodeNotSchedulable" } else { "NodeSchedulable" });
                }
                for reason in reasons {
                    let message = format!("Node {} status is now: {reason}", profile.name);
                    events.node(&node, reason, &message);
                }
                if let Some(spec) = node.spec.filter(|spec| !spec.pod_cidrs.is_empty()) {
                    pod_cidrs = spec.pod_cidrs;
                }
                reported = Some(Reported { health, images, devices, ips, status: node.status });
                if is_due {
                    written_at = tokio::time::Instant::now();
                }
            }
            Err(error) => {
                retry_at = Some(tokio::time::Instant::now() + retry.wait());
                if error.is_not_found() {
                    let registered = Box::pin(profile.register_again(&client, &events, &health, &pod_cidrs)).await;
                    match registered {
                        Ok(_) => {
                            warn!(node = profile.name, "the Node object was deleted; registered the node again")
                        }
                        Err(error) if retry.should_log(&error) => {
                            warn!(node = profile.name, %error, "cannot register the node again, retrying");
                        }
                        Err(_) => {}
                    }
                } else if !error.is_conflict() && retry.should_log(&error) {
                    warn!(node = profile.name, %error, "cannot update the node's status, retrying");
                }
            }
        }
        tokio::select! {
            () = shutdown.triggered() => return,
            changed = sources.changed() => if changed.is_err() { return },
            () = tokio::time::sleep_until(retry_at.unwrap_or_else(|| tick::deadline(options.lease_interval))) => {}
        }
    }
}
