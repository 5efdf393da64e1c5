//! Measures this node's [`Fitness`] while it may have to hold an address, and reports it to the master on the same machine.

use std::{
    collections::BTreeSet,
    io,
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use api_client::{Client, Reflector, Selection};
use axum::{Router, routing::get};
use objects::load_balancer::{self, GATEWAY_LABEL};
use process_runtime::shutdown::{Shutdown, Tasks};
use proto::{
    Kind,
    k8s::core::v1::{Node, Service},
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    sync::watch,
};
use tracing::{info, warn};

use super::{
    fitness::Fitness,
    ping::{Pinger, TARGETS_MAX},
};
use crate::{gateways::Proxies, node_addresses, nodes::NodeSummary, reconciler::SyncStatus};

const ROUND: Duration = Duration::from_millis(500);
/// On the proxy's health port.
const PATH: &str = "/forestay/fitness";
const RESPONSE_BYTES_MAX: u64 = 1024;

pub struct FitnessMonitor {
    pub client: Client,
    pub node_name: String,
    pub node_ip: IpAddr,
    /// The proxy's caches.
    pub reflector: Reflector,
    pub sync_status: watch::Receiver<SyncStatus>,
    /// The gateway proxies to which this node can forward the virtual address.
    pub proxies: watch::Receiver<Proxies>,
    /// Whether this node is the holder or a close standby of a pool address.
    pub is_contender: watch::Receiver<bool>,
    /// `None` while nothing is measured.
    pub fitness: watch::Sender<Option<Fitness>>,
}

impl FitnessMonitor {
    pub async fn run(mut self, tasks: Tasks, shutdown: Shutdown) {
        tokio::select! {
            () = shutdown.triggered() => {}
            () = self.measure(&tasks, &shutdown) => {}
        }
    }

    async fn measure(&mut self, tasks: &Tasks, shutdown: &Shutdown) {
        self.until_needed().await;
        let nodes = Reflector::builder(self.client.clone())
            .watch_entries::<NodeSummary>("", "nodes", Selection::default())
            .start(tasks, shutdown.clone());
        nodes.synced().await;
        let mut pinger = Pinger::open(self.node_ip)
            .inspect_err(|error| warn!(%error, "cannot ping other nodes: they will be preferred as address holders"))
            .ok();
        loop {
            let targets = self.targets(&nodes);
            if let Some(pinger) = &pinger {
                pinger.send(&targets);
            }
            // Checked at both ends of the round, because the rules for a new proxy are applied a moment later.
            let was_serving = self.gateway_state() == Some(true);
            tokio::time::sleep(ROUND).await;
            let own = self.reflector.cache::<Node>().get("", &self.node_name).unwrap_or_default();
            let fitness = Fitness {
                is_running: true,
                serves_gateway: was_serving && self.gateway_state() == Some(true),
                reachable_nodes: pinger.as_mut().map_or(0, |pinger| pinger.collect(&targets)),
                is_schedulable: own.spec.as_ref().is_none_or(|spec| !spec.unschedulable),
                has_quorum: false,
            };
            if self.fitness.send_if_modified(|sent| sent.replace(fitness) != Some(fitness)) {
                let Fitness { serves_gateway, reachable_nodes, is_schedulable, .. } = fitness;
                info!(serves_gateway, reachable_nodes, is_schedulable, "fitness to hold addresses changed");
            }
            if !self.is_needed() {
                self.fitness.send_replace(None);
                self.until_needed().await;
            }
        }
    }

    fn is_needed(&self) -> bool {
        *self.is_contender.borrow() || self.gateway_state().is_some()
    }

    async fn until_needed(&mut self) {
        let mut changes = self.reflector.changes();
        while !self.is_needed() {
            tokio::select! {
                batch = changes.recv_all() => if batch.is_empty() { std::future::pending::<()>().await },
                Ok(()) = self.proxies.changed() => {}
                Ok(()) = self.is_contender.changed() => {}
            }
        }
    }

    /// Whether this node's proxy for the virtual address is serving; `None` if there is no such proxy.
    fn gateway_state(&self) -> Option<bool> {
        let services =
            self.reflector.cache::<Service>().by_index(node_addresses::INDEX, load_balancer::VIRTUAL_ADDRESS);
        let uid = services.first()?.meta().labels.get(GATEWAY_LABEL)?;
        let proxies = self.proxies.borrow();
        let proxy = proxies.get(uid)?;
        Some(proxy.error.is_empty() && !proxy.sockets.is_empty() && self.sync_status.borrow().at.is_some())
    }

    fn targets(&self, nodes: &Reflector) -> BTreeSet<IpAddr> {
        let (nodes, is_ipv4) = (NodeSummary::cache(nodes).list(), self.node_ip.is_ipv4());
        let all = nodes.iter().filter_map(|node| node.addresses.iter().copied().find(|it| it.is_ipv4() == is_ipv4));
        BTreeSet::from_iter(all).into_iter().take(TARGETS_MAX).collect()
    }
}

/// Serves what [`node_fitness`] reads.
pub fn fitness_route(fitness: watch::Receiver<Option<Fitness>>) -> Router {
    let answer = move || {
        let current = *fitness.borrow();
        std::future::ready(current.map(|fitness| hex::encode(fitness.to_bytes())).unwrap_or_default())
    };
    Router::new().route(PATH, get(answer))
}

/// Asks the service proxy at this health address, which may be another process. Returns `None` if it measures nothing.
///
/// # Errors
/// Returns an error if no proxy is listening.
pub async fn node_fitness(health: SocketAddr) -> io::Result<Option<Fitness>> {
    let mut stream = TcpStream::connect(health).await?;
    stream.write_all(format!("GET {PATH} HTTP/1.0\r\n\r\n").as_bytes()).await?;
    let mut response = String::new();
    stream.take(RESPONSE_BYTES_MAX).read_to_string(&mut response).await?;
    let body = response.split_once("\r\n\r\n").and_then(|(_, body)| hex::decode(body).ok());
    Ok(body.and_then(|body| <[u8; 5]>::try_from(body).ok()).map(Fitness::from_bytes))
}
