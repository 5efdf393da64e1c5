//! Starts the kubelet's server.

use std::sync::Arc;

use anyhow::Context as _;
use objects::ip_family::Cidrs;
use tokio::net::TcpListener;
use tracing::error;

use super::Context;
use crate::{
    Options,
    executor::PodExecutor,
    imported_images::{ImageUsers, ImportedImages},
    server::{
        NodeService,
        claim_usage::ClaimMeter,
        ephemeral_usage::EphemeralMeter,
        http_api::{HttpApi, NodeDetails, access::Access, configuration::configuration, system_logs::SystemLogs},
        stats::StatsProvider,
        traffic::TrafficCollector,
        usage_sampler::UsageSampler,
    },
    volume_data::{UsageMeter, VolumeData},
};

/// None if the node has no server.
pub async fn listen(options: &Options) -> anyhow::Result<Option<TcpListener>> {
    let Some(address) = options.listen else { return Ok(None) };
    TcpListener::bind(address).await.map(Some).with_context(|| format!("cannot listen on {address}"))
}

/// The port that the Node reports; 0 without a server.
pub fn port(listener: Option<&TcpListener>) -> u16 {
    listener.and_then(|listener| listener.local_addr().ok()).map_or(0, |address| address.port())
}

pub fn start(context: &Context, executor: &PodExecutor, listener: TcpListener, pod_cidr: Cidrs) {
    let Context { options, client, runtime, profile, pods, tasks, shutdown, .. } = context;
    let data = VolumeData { client: client.clone(), node: options.node_name.clone(), root: options.volume_folders() };
    let meter = UsageMeter::new(options.volume_folders());
    let claims =
        || ClaimMeter::new(executor.claimed_volumes.clone()).with_built_in(meter.clone(), context.reflector.clone());
    let mut service =
        NodeService::new(runtime.clone(), executor.node_config.clone(), pods.clone(), options.tls.is_some())
            .with_volumes(data, meter.clone(), options.eviction.thresholds.clone())
            .with_volume_retention(executor.volumes.is_some().then_some(options.deleted_volume_retention))
            .with_replicas(executor.claimed_volumes.replicas().cloned())
            .with_dns(options.dns());
    let node_pods = pods.clone();
    let users = ImageUsers {
        pods: Box::new(move || node_pods.list()),
        pulls: executor.image_pulls.records.clone(),
        arrived: executor.image_pulls.arrived.clone(),
    };
    let images = ImportedImages::open(&options.root_dir, runtime.clone(), options.eviction.thresholds.clone(), users);
    service = service.with_imported_images(images);
    if let Some(deleted_pods) = executor.deleted_pods.clone() {
        let sampler = UsageSampler {
            node: options.node_name.clone(),
            root_dir: options.root_dir.clone(),
            reflector: context.reflector.clone(),
            pods: pods.clone(),
            stats: StatsProvider::new(runtime.clone(), executor.node_config.clone()),
            claims: claims(),
            deleted_pods: deleted_pods.clone(),
            history: Arc::default(),
        };
        service = service.with_history(deleted_pods, sampler.history.clone());
        tasks.spawn("usage history", sampler.run(shutdown.clone()));
    }
    if let Some(proxies) = options.gateway_traffic.clone() {
        let collector = TrafficCollector::new(&options.root_dir, proxies);
        service = service.with_traffic(collector.clone());
        tasks.spawn("traffic history", collector.run(shutdown.clone()));
    }
    let details = NodeDetails {
        name: options.node_name.clone(),
        machine: profile.machine.clone(),
        directories: [options.root_dir.clone(), profile.version.image_dir.clone()],
        claims: claims(),
        ephemeral: executor.volumes.clone().map(EphemeralMeter::new),
        probes: executor.prober.counts(),
        terminations: executor.terminations.clone(),
        starts: executor.starts.clone(),
        work: executor.metrics.clone(),
        identity: options.tls.as_ref().map(|tls| tls.identity.clone()),
        is_beside_control_plane: options.is_beside_control_plane,
        gateway_metrics: options.gateway_metrics.clone(),
        system_logs: options.system_logs.clone().map(SystemLogs::new),
        config: configuration(options, pod_cidr, profile.port, profile.version.cgroup_driver),
    };
    let access = Access::new(options.node_name.clone(), client.clone());
    let http = HttpApi::new(service.clone(), access, details, shutdown.clone());
    let (tls, shutdown) = (options.tls.clone(), shutdown.clone());
    tasks.spawn("kubelet server", async move {
        if let Err(error) = service.serve(http, listener, tls, shutdown).await {
            error!(%error, "the kubelet's server failed");
        }
    });
}
