//! The gRPC service `forestay.proxy.v1`: the rules of this node, with their status and connection counts.

use std::sync::Arc;

use anyhow::Context as _;
use objects::ip_family::Family;
use parking_lot::RwLock;
use process_runtime::shutdown::{Shutdown, Tasks};
use proto::forestay::proxy::v1::{
    self as api,
    proxy_server::{Proxy, ProxyServer},
};
use tokio::{net::TcpListener, sync::watch};
use tonic::{Request, Response, Status};
use tracing::{error, info};

use crate::{
    dataplane::ConnectionCounts,
    health::proxy_mode,
    iptables, ipvs, nftables,
    options::Options,
    reconciler::{Counters, RuleState, SyncStatus},
    rules::{Frontend, Rule, RuleSet},
};

pub struct ProxyService {
    pub backend: &'static str,
    /// The IP families that Services have on this node.
    pub families: Vec<Family>,
    pub rule_state: Arc<RwLock<RuleState>>,
    pub sync_status: watch::Receiver<SyncStatus>,
}

/// Serves the gRPC service, with health checking, reflection and `/proxyMode`, until `shutdown`.
///
/// # Errors
/// Where the port is in use, or there is no certificate.
pub async fn serve(options: &Options, service: ProxyService, tasks: &Tasks, shutdown: &Shutdown) -> anyhow::Result<()> {
    let Some(address) = options.listen else { return Ok(()) };
    let tls = options.tls.clone().context("the proxy's --listen flag requires a serving certificate")?;
    let listener = TcpListener::bind(address)
        .await
        .with_context(|| format!("cannot listen on {address} for forestay.proxy.v1"))?;
    let (health, health_service) = tonic_health::server::health_reporter();
    let reflection = process_runtime::reflection::Reflection::new(proto::DESCRIPTORS);
    health.set_not_serving::<ProxyServer<ProxyService>>().await;
    let mut sync_status = service.sync_status.clone();
    let plain = proxy_mode(service.backend);
    let mut routes = tonic::service::RoutesBuilder::default();
    routes
        .add_service(health_service)
        .add_service(reflection)
        .add_service(ProxyServer::with_interceptor(service, process_runtime::grpc::require_system_masters));
    // Serving means that the rules are applied.
    tasks.spawn("proxy health", {
        let shutdown = shutdown.clone();
        async move {
            loop {
                let is_in_force = sync_status.borrow_and_update().is_in_force;
                match is_in_force {
                    true => health.set_serving::<ProxyServer<ProxyService>>().await,
                    false => health.set_not_serving::<ProxyServer<ProxyService>>().await,
                }
                tokio::select! {
                    () = shutdown.triggered() => return,
                    changed = sync_status.changed() => if changed.is_err() { return },
                }
            }
        }
    });
    info!(%address, "serving forestay.proxy.v1");
    let shutdown = shutdown.clone();
    tasks.spawn("proxy service", async move {
        if let Err(error) = process_runtime::grpc::serve_with_plain_http(listener, tls, routes, plain, shutdown).await {
            error!(%error, "the proxy's gRPC server failed");
        }
    });
    Ok(())
}

#[tonic::async_trait]
impl Proxy for ProxyService {
    async fn rules(&self, request: Request<api::RulesRequest>) -> Result<Response<api::RulesResponse>, Status> {
        let api::RulesRequest { namespace, service, connections } = request.into_inner();
        let counted = if connections { self.connections().await? } else { None };
        let rule_state = self.rule_state.read();
        let all = rule_state.merged.rules();
        let connections = counted.map(|counted| by_rule(counted, all));
        let rules = all
            .iter()
            .filter(|(_, rule)| namespace.is_empty() || rule.service.namespace == namespace)
            .filter(|(_, rule)| service.is_empty() || rule.service.name == service)
            .map(|(key, rule)| api::Rule {
                connections: connections.as_ref().map(|by_key| by_key.get(key).copied().unwrap_or_default()),
                ..shown(key, rule)
            })
            .collect();
        let (sync_status, Counters { changes, rebuilds, failures }) = (*self.sync_status.borrow(), rule_state.counters);
        Ok(Response::new(api::RulesResponse {
            revision: rule_state.revision,
            backend: self.backend.to_owned(),
            rules,
            revision_in_force: sync_status.revision,
            is_in_force: sync_status.is_in_force,
            counters: Some(api::Counters { changes, rebuilds, failures }),
        }))
    }
}

impl ProxyService {
    /// Connections per frontend, as counted by the kernel.
    async fn connections(&self) -> Result<Option<ConnectionCounts>, Status> {
        let counted = match self.backend {
            "nftables" => nftables::connections(&self.families).await,
            "ipvs" => ipvs::connections(&self.families).await,
            "iptables" => Ok(iptables::connections(&self.families).await),
            _ => return Ok(None),
        };
        counted.map(Some).map_err(|error| Status::unavailable(format!("cannot count connections: {error:#}")))
    }
}

fn by_rule(counted: ConnectionCounts, rules: &RuleSet) -> ConnectionCounts {
    let mut sums = ConnectionCounts::new();
    for (key, connections) in counted {
        // An address of no Service is the node's: count it for the node port.
        let key = if rules.contains_key(&key) { key } else { Frontend { address: None, ..key } };
        *sums.entry(key).or_default() += connections;
    }
    sums
}

fn shown(key: &Frontend, rule: &Rule) -> api::Rule {
    api::Rule {
        namespace: rule.service.namespace.clone(),
        service: rule.service.name.clone(),
        port_name: rule.port_name.clone(),
        // All addresses of the node.
        address: key.address.map_or_else(|| "0.0.0.0".to_owned(), |address| address.to_string()),
        port: key.port.into(),
        protocol: key.protocol.name().to_owned(),
        backends: rule.backends.iter().map(|backend| backend.address.to_string()).collect(),
        affinity_seconds: rule.affinity_seconds.unwrap_or_default(),
        connections: None,
    }
}
