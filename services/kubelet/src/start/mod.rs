//! Starts the parts of a kubelet in order, and connects them. What differs on a hollow node comes from its [`Host`].

mod context;
mod hollow;
mod host;
mod k3s;
mod network;
mod node;
mod pods;
mod real;
mod replicas;
mod server;

use std::time::Duration;

use anyhow::Context as _;
use api_client::Client;
use process_runtime::shutdown::{Shutdown, Tasks};
use tokio::sync::{mpsc, watch};
use tracing::info;

use crate::{Options, RuntimeChoice, pod_workers::ChangeSources};
use context::Context;
use hollow::HollowHost;
use host::Host;
use real::RealHost;

/// Only the usage history is saved; the other tasks stop at once.
const STOP_GRACE: Duration = Duration::from_secs(2);
/// Evictions that wait for their worker: there is one at a time, or all that exceed a limit.
const EVICTIONS_MAX: usize = 64;
/// Pods that wait to look at objects of the API, tokens or devices again.
const CONFIG_CHANGES_MAX: usize = 256;

/// Runs a kubelet until `shutdown`. Containers keep running after it.
///
/// # Errors
/// The container runtime is not available at the start, or the node cannot be set up.
pub async fn run(options: Options, client: Client, shutdown: Shutdown) -> anyhow::Result<()> {
    let host: Box<dyn Host> = match &options.runtime {
        RuntimeChoice::Docker { .. } | RuntimeChoice::Cri { .. } | RuntimeChoice::Builtin(_) => Box::new(RealHost),
        RuntimeChoice::Fake(fake) => {
            Box::new(HollowHost { runtime: fake.clone(), has_realistic_load: options.has_realistic_load })
        }
    };
    let shutdown = shutdown.child();
    let tasks = Tasks::of(&shutdown);
    let outcome = tokio::select! {
        () = shutdown.triggered() => Ok(()),
        outcome = Box::pin(start(&*host, &options, client, &tasks, &shutdown)) => outcome,
    };
    if outcome.is_ok() {
        shutdown.triggered().await;
    }
    tasks.join(STOP_GRACE).await;
    outcome?;
    Ok(tasks.check()?)
}

async fn start(
    host: &dyn Host,
    options: &Options,
    client: Client,
    tasks: &Tasks,
    shutdown: &Shutdown,
) -> anyhow::Result<()> {
    let _permit = match &options.node_starts {
        Some(slots) => Some(slots.acquire().await?),
        None => None,
    };
    let opened = async {
        let runtime = host.open_runtime(options, tasks, shutdown).await?;
        anyhow::Ok((runtime.version().await.context("cannot read the container runtime's version")?, runtime))
    };
    let (version, runtime) = match opened.await {
        Ok(opened) => opened,
        Err(error) => {
            node::report_runtime_error(&client, options, &error).await;
            return Err(error);
        }
    };
    let listener = server::listen(options).await?;
    let profile = node::profile(host, options, version, server::port(listener.as_ref()));
    let (context, changes) = Context::start(host, options, client, runtime, profile, tasks, shutdown);
    host.start_volume_cleaner(&context);
    let replicas = replicas::start(&context);

    let pressures = watch::Sender::new(host.pressures(&context));
    let network_problem = network::start_status(&context).await;
    let registered = node::start(host, &context, &pressures, &network_problem).await;
    let has_address = !context.profile.ips.get().is_empty();
    anyhow::ensure!(has_address, "cannot detect the node's address: set it with --advertise-address");
    let network = network::start(host, &context, &registered).await?;

    let (config_sender, config_changes) = mpsc::channel(CONFIG_CHANGES_MAX);
    let (eviction_sender, evictions) = mpsc::channel(EVICTIONS_MAX);
    let (runtime_error_sender, runtime_error) = watch::channel(None);
    let executor =
        pods::start_executor(host, &context, network, network_problem, pressures, replicas, config_sender).await?;
    node::start_status(host, &context, &executor, registered.pod_cidr, runtime_error);
    pods::start_shutdown_manager(&context, &executor, &registered.node, eviction_sender.clone());
    host.start_eviction(&context, &executor, registered.node, eviction_sender);
    if let Some(listener) = listener {
        server::start(&context, &executor, listener, registered.pod_cidr);
    }

    let (reflector, static_changes) = (context.reflector.clone(), pods::start_static_pods(&context));
    let sources = ChangeSources { reflector, changes, static_changes, config_changes, evictions };
    pods::start_workers(&context, executor, sources, runtime_error_sender);
    let (pod_cidr, runtime) = (registered.pod_cidr, &context.profile.version);
    info!(node = options.node_name, %pod_cidr, runtime = runtime.name, version = runtime.version, "kubelet started");
    Ok(())
}
