//! Registers the node, and starts the updates of its Lease and status.

use std::time::Duration;

use api_client::{Client, Reflector};
use kubelet_host::{machine_info::MachineInfo, retry::Retry};
use objects::ip_family::Cidrs;
use proto::k8s::core::v1::{Node, NodeSpec};
use tokio::sync::watch;
use tracing::{info, warn};

use super::{Context, Host};
use crate::{
    LeaseClient, Options,
    events::Events,
    executor::PodExecutor,
    network,
    node::{
        Health, Profile,
        lease::{self, LeaseConfig},
        missing_features::FORWARDING,
        remembered, report_failed_start,
        status::{self, HealthSources},
    },
    pressure::Pressures,
    runtime::{self, Version, network_status::NetworkProblem},
};

const REGISTER_RETRY: Duration = Duration::from_millis(500);
const REGISTER_RETRY_MAX: Duration = Duration::from_secs(5);
const REPORT_TIMEOUT: Duration = Duration::from_secs(3);

pub struct RegisteredNode {
    pub node: Node,
    pub pod_cidr: Cidrs,
    /// False: no API server has answered, and the node is as an earlier kubelet saved it.
    pub has_api: bool,
}

pub fn profile(host: &dyn Host, options: &Options, mut version: Version, port: u16) -> Profile {
    version.image_dir = options.image_dir.clone().unwrap_or(version.image_dir);
    let machine = MachineInfo::read(&version.root_dir, &options.node_ips, options.cluster_cidr.families());
    let thresholds = host.thresholds(options);
    let headroom = || crate::node::volume_support::headroom_bytes(&options.volume_folders(), thresholds);
    let volume_headroom_bytes = host.volumes(options).is_some().then(headroom);
    Profile { volume_headroom_bytes, ..Profile::new(options, thresholds, machine, version, port) }
}

/// If the kubelet ends because of its runtime, its Node shows the reason, for those who do not read this machine's log.
pub async fn report_runtime_error(client: &Client, options: &Options, error: &anyhow::Error) {
    if !error.is::<runtime::Error>() {
        return;
    }
    let why = format!("container runtime is down: {error:#}");
    match tokio::time::timeout(REPORT_TIMEOUT, report_failed_start(client, &options.node_name, &why)).await {
        Ok(Err(error)) if !error.is_not_found() => warn!(%error, "cannot report that the node is not ready"),
        Err(_) => warn!("cannot report that the node is not ready: no API server is responding"),
        Ok(_) => {}
    }
}

/// Registers the node, starts its heartbeat and waits for its pod CIDR.
pub async fn start(
    host: &dyn Host,
    context: &Context<'_>,
    pressures: &watch::Sender<Pressures>,
    network_problem: &NetworkProblem,
) -> RegisteredNode {
    let Context { options, client, reflector, events, tasks, shutdown, .. } = context;
    let mut health =
        Health::of(options, host.kernel_check(), network_problem.borrow().clone(), pressures.borrow().clone());
    // IP forwarding is enabled later, with the pod network.
    health.missing_features.retain(|missing| missing.feature != FORWARDING);
    let (node, has_api) = register_or_recall(context, &health).await;
    events.node(&node, "Starting", "Starting kubelet.");
    let config = LeaseConfig {
        node: options.node_name.clone(),
        interval: options.lease_interval,
        duration: options.lease_duration,
    };
    let lease_client = options.lease_client.clone().unwrap_or_else(|| LeaseClient::sharing(client.clone()));
    lease::start(config, host.usage_meter(), lease_client, tasks, shutdown);

    let pod_cidr = match network::routes::pod_cidrs(&node) {
        Some(remembered) if !has_api => remembered,
        _ => pod_cidr(options, reflector).await,
    };
    if has_api && host.remembers_node(options) {
        remembered::remember(&options.root_dir, &node, &pod_cidr.to_string());
    }
    RegisteredNode { node, pod_cidr, has_api }
}

pub fn start_status(
    host: &dyn Host,
    context: &Context,
    executor: &PodExecutor,
    pod_cidr: Cidrs,
    runtime_error: watch::Receiver<Option<String>>,
) {
    let sources = HealthSources {
        runtime_error,
        is_shutting_down: executor.is_shutting_down.subscribe(),
        network_problem: executor.network_problem.clone(),
        kernel_check: host.kernel_check(),
        pressures: executor.pressures.subscribe(),
        devices: executor.devices.counts(),
        ips: context.profile.ips.clone(),
        nodes: context.reflector.cache(),
    };
    let status = status::run(
        context.profile.clone(),
        context.client.clone(),
        context.runtime.clone(),
        sources,
        Options { pod_cidr: Some(pod_cidr), ..context.options.clone() },
        context.events.clone(),
        context.shutdown.clone(),
    );
    context.tasks.spawn("node status", status);
}

/// Registers the node. One with static pods does not wait long if it was registered before: then the result is what it
/// remembers, and false.
async fn register_or_recall(context: &Context<'_>, health: &Health) -> (Node, bool) {
    let Context { options, profile, client, events, .. } = context;
    let known = options.manifests.as_ref().and_then(|_| remembered::recall(&options.root_dir, &options.node_name));
    let registered = register(profile, client, events, health);
    let Some(known) = known else { return (registered.await, true) };
    tokio::select! {
        node = registered => (node, true),
        () = tokio::time::sleep(options.api_wait) => {
            warn!(node = options.node_name, "no API server is responding: starting static pods only");
            (known, false)
        }
    }
}

/// Registers the node; retries until the API is available.
async fn register(profile: &Profile, client: &Client, events: &Events, health: &Health) -> Node {
    let mut retry = Retry::new(REGISTER_RETRY, REGISTER_RETRY_MAX);
    loop {
        match profile.register(client, events, health, NodeSpec::default()).await {
            Ok(node) => return node,
            Err(error) if retry.should_log(&error) => {
                warn!(node = profile.name, %error, "cannot register the node, retrying")
            }
            Err(_) => {}
        }
        tokio::time::sleep(retry.wait()).await;
    }
}

/// The pod CIDR from the options, or else from the Node's `spec.podCIDRs`.
async fn pod_cidr(options: &Options, reflector: &Reflector) -> Cidrs {
    if let Some(net) = options.pod_cidr {
        return net;
    }
    let mut changes = reflector.changes();
    reflector.synced().await;
    let mut has_logged = false;
    loop {
        let node = reflector.cache::<Node>().get("", &options.node_name);
        match node.as_deref().and_then(network::routes::pod_cidrs) {
            Some(cidrs) => return cidrs,
            None => {
                let text = node.and_then(|node| Some(node.spec.as_ref()?.pod_cidr.clone())).unwrap_or_default();
                if !text.is_empty() {
                    warn!(node = options.node_name, text, "spec.podCIDR is not a valid CIDR");
                }
            }
        }
        if !std::mem::replace(&mut has_logged, true) {
            info!(node = options.node_name, "waiting for a pod CIDR (spec.podCIDR of the Node)");
        }
        if changes.recv().await.is_none() {
            // The kubelet is shutting down and drops this future.
            std::future::pending::<()>().await;
        }
    }
}
