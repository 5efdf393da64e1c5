//! Sets up the pod network, and restores it for the pods that already run.

use std::{net::IpAddr, sync::Arc};

use anyhow::Context as _;
use proto::{Kind, k8s::core::v1::Node};

use super::{Context, Host, node::RegisteredNode};
use crate::{
    network::{
        Network,
        host_ports::{self, PodPorts},
        wireguard::{LocalNode, WireguardController},
    },
    pod::snapshot::spec,
    runtime::{
        ContainerSummary,
        network_status::{self, NetworkProblem},
    },
    static_pods::NodePods,
};

pub async fn start(
    host: &dyn Host,
    context: &Context<'_>,
    node: &RegisteredNode,
) -> anyhow::Result<Option<Arc<Network>>> {
    let Some(network) = host.open_network(context, node.pod_cidr).await? else { return Ok(None) };
    if context.options.wireguard {
        start_wireguard(context, &network, node).await?;
    } else {
        start_route_controllers(context, &network, node.has_api).await?;
    }
    let summaries = context.runtime.pods().await.context("cannot list the runtime's containers")?;
    network.restore_addresses(&summaries);
    let uids: Vec<String> = summaries.iter().map(|summary| summary.pod.uid.clone()).collect();
    network.detach_all_except(&uids).await.context("cannot remove the network interfaces left by deleted pods")?;
    let ports = open_host_ports(&summaries, &context.pods);
    network.restore_host_ports(&ports).await.context("cannot apply the NAT rules for pods")?;
    start_monitor(context, network.clone());
    Ok(Some(network))
}

/// Follows whether CNI plugins can connect pods. The built-in network needs none, unless the runtime calls it as one.
pub async fn start_status(context: &Context<'_>) -> NetworkProblem {
    let (sender, problem) = tokio::sync::watch::channel(None);
    if context.runtime.calls_network_plugins() {
        network_status::update(context.runtime.as_ref(), &sender).await;
        context
            .tasks
            .spawn("network status", network_status::follow(context.runtime.clone(), sender, context.shutdown.clone()));
    }
    problem
}

fn start_monitor(context: &Context, network: Arc<Network>) {
    let shutdown = context.shutdown.clone();
    context.tasks.spawn("network monitor", async move {
        tokio::select! {
            () = shutdown.triggered() => {}
            () = network.monitor() => {}
        }
    });
}

pub fn local_node(Context { options, profile, .. }: &Context) -> LocalNode {
    LocalNode {
        name: options.node_name.clone(),
        addresses: profile.ips.get(),
        cluster_cidr: options.cluster_cidr,
        is_behind_nat: options.behind_nat,
    }
}

async fn start_wireguard(context: &Context<'_>, network: &Network, node: &RegisteredNode) -> anyhow::Result<()> {
    let Context { options, client, reflector, tasks, shutdown, .. } = context;
    let local = local_node(context);
    let installed = WireguardController::install(network, local, node.pod_cidr, &options.network()).await;
    if let Some(controller) = installed.context("cannot set up WireGuard")? {
        tasks.spawn("wireguard", controller.run(client.clone(), reflector.clone(), shutdown.clone()));
    }
    Ok(())
}

/// Sets the routes to other nodes' pods before the first pod starts, then keeps them up to date. While no API server
/// answers, they are as an earlier kubelet left them.
async fn start_route_controllers(context: &Context<'_>, network: &Network, has_api: bool) -> anyhow::Result<()> {
    let Context { options, profile, reflector, tasks, shutdown, .. } = context;
    let nodes = reflector.cache::<Node>();
    let controllers = network.route_controllers(&options.node_name, &profile.ips, &options.network(), &nodes);
    for mut controller in controllers.context("cannot start the route controller")? {
        let changes = reflector.changes();
        if has_api {
            reflector.synced().await;
            controller.reconcile().await;
            tasks.spawn("route controller", controller.run(changes, shutdown.clone()));
            continue;
        }
        let (reflector, shutdown) = (reflector.clone(), shutdown.clone());
        tasks.spawn("route controller", async move {
            tokio::select! {
                () = shutdown.triggered() => return,
                () = reflector.synced() => {}
            }
            controller.reconcile().await;
            controller.run(changes, shutdown).await;
        });
    }
    Ok(())
}

/// Host ports of the pods whose sandbox runs, by uid, for each of their addresses. An earlier version did not label sandboxes
/// with them.
fn open_host_ports(summaries: &[ContainerSummary], pods: &NodePods) -> Vec<(String, PodPorts)> {
    let sandboxes = summaries.iter().filter(|summary| summary.running && summary.container.is_none());
    let ports = |(summary, ip): (&ContainerSummary, IpAddr)| {
        let key = &summary.pod;
        let ports = match pods.get(&key.namespace, &key.name).filter(|pod| pod.meta().uid == key.uid) {
            Some(pod) => host_ports::of_pod(spec(&pod), ip),
            None => host_ports::of_label(&summary.host_ports, ip),
        };
        (key.uid.clone(), ports)
    };
    sandboxes.flat_map(|summary| summary.ips.iter().map(move |ip| (summary, *ip))).map(ports).collect()
}
