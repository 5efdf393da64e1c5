//! Detects that this machine is cut off from its peers: the masters, the witness and the gateway nodes. Their kernels answer
//! the probes, so stopped processes, overload and a lost quorum have no effect.

use std::{
    collections::BTreeSet,
    io::ErrorKind,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use api_client::Reflector;
use futures::{FutureExt as _, future::join_all};
use objects::{
    gateway::SHARED_NAMESPACE,
    load_balancer::{self, GATEWAY_LABEL},
};
use process_runtime::shutdown::{Shutdown, Tasks};
use proto::{
    Kind as _,
    k8s::{core::v1::Service, discovery::v1::EndpointSlice},
};
use tokio::{
    net::TcpStream,
    sync::{Notify, watch},
    time::{Instant, sleep, timeout},
};

use crate::{
    announce::{Pinger, TARGETS_MAX},
    control_plane::{ControlPlane, own_addresses},
    node_addresses,
    reconciler::BY_SERVICE,
};

const ROUND: Duration = Duration::from_secs(1);
/// Allows one retransmission.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(1500);
/// Probing ends when no health check has arrived for this long.
const IDLE_AFTER: Duration = Duration::from_secs(600);
/// Peers that fall silent this many rounds apart have failed separately.
const SEPARATE_ROUNDS: u8 = 10;

pub struct Isolation {
    demand: Arc<Notify>,
    is_cut_off: watch::Receiver<bool>,
}

impl Isolation {
    pub fn start(reflector: Reflector, control_plane: ControlPlane, tasks: &Tasks, shutdown: &Shutdown) -> Self {
        let (demand, (verdict, is_cut_off)) = (Arc::new(Notify::new()), watch::channel(false));
        let (prober, shutdown) =
            (Prober { reflector, control_plane, demand: demand.clone(), verdict }, shutdown.clone());
        tasks.spawn("isolation probes", async move {
            tokio::select! {
                () = shutdown.triggered() => {}
                () = prober.run() => {}
            }
        });
        Self { demand, is_cut_off }
    }

    /// Returns the latest result. The first call starts the probes.
    pub fn is_cut_off(&self) -> bool {
        self.demand.notify_one();
        *self.is_cut_off.borrow()
    }
}

struct Prober {
    reflector: Reflector,
    control_plane: ControlPlane,
    demand: Arc<Notify>,
    verdict: watch::Sender<bool>,
}

impl Prober {
    async fn run(self) {
        loop {
            self.demand.notified().await;
            let (mut asked_at, mut history, mut pinger) = (Instant::now(), History::default(), None::<Pinger>);
            while asked_at.elapsed() < IDLE_AFTER {
                let (masters, peers) = self.peers();
                pinger = pinger.or_else(|| Pinger::open(*peers.first()?).ok());
                if let Some(pinger) = &pinger {
                    pinger.send(&peers);
                }
                sleep(ROUND).await;
                let reachable = match pinger.as_mut().map_or(0, |pinger| pinger.collect(&peers)) {
                    // A firewall may block ICMP.
                    0 => count_answering(masters).await,
                    count => usize::from(count),
                };
                self.verdict.send_replace(history.record(peers.len(), reachable));
                if self.demand.notified().now_or_never().is_some() {
                    asked_at = Instant::now();
                }
            }
            self.verdict.send_replace(false);
        }
    }

    /// The control plane's endpoints on other machines, and the addresses of all peers. The only master has no peers,
    /// because the cluster continues on its side of any partition.
    fn peers(&self) -> (BTreeSet<SocketAddr>, BTreeSet<IpAddr>) {
        let (mut ignored, mut gateways) = (own_addresses(), BTreeSet::new());
        let services = self.reflector.cache::<Service>().by_index(node_addresses::INDEX, GATEWAY_LABEL);
        for service in services.iter().filter(|service| service.meta().namespace == SHARED_NAMESPACE) {
            ignored.extend(load_balancer::virtual_addresses(service));
            let key = format!("{SHARED_NAMESPACE}/{}", service.meta().name);
            for slice in self.reflector.cache::<EndpointSlice>().by_index(BY_SERVICE, &key) {
                let addresses = slice.endpoints.iter().flat_map(|endpoint| &endpoint.addresses);
                gateways.extend(addresses.filter_map(|address| address.parse::<IpAddr>().ok()));
            }
        }
        let mut masters = self.control_plane.borrow().clone();
        masters.retain(|master| !ignored.contains(&master.ip()) && !master.ip().is_loopback());
        let is_ipv4 = masters.first().map(SocketAddr::is_ipv4);
        gateways.retain(|address| !ignored.contains(address) && Some(address.is_ipv4()) == is_ipv4);
        let peers = masters.iter().map(SocketAddr::ip).chain(gateways).take(TARGETS_MAX).collect();
        (masters, peers)
    }
}

/// The number of machines that accept or refuse a connection.
async fn count_answering(endpoints: BTreeSet<SocketAddr>) -> usize {
    let probes = join_all(endpoints.into_iter().map(|endpoint| async move {
        let error = timeout(CONNECT_TIMEOUT, TcpStream::connect(endpoint)).await.ok()?.err();
        error.is_none_or(|error| error.kind() == ErrorKind::ConnectionRefused).then_some(endpoint.ip())
    }));
    probes.await.into_iter().flatten().collect::<BTreeSet<IpAddr>>().len()
}

/// Distinguishes an isolated machine, which loses several peers at once, from the last survivor.
#[derive(Default)]
struct History {
    rounds_with_one_peer: u8,
}

impl History {
    /// Records a round, and returns whether the machine is cut off.
    fn record(&mut self, peers: usize, reachable: usize) -> bool {
        match reachable {
            0 => return peers > 1 && self.rounds_with_one_peer < SEPARATE_ROUNDS,
            1 => self.rounds_with_one_peer = self.rounds_with_one_peer.saturating_add(1),
            _ => self.rounds_with_one_peer = 0,
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_losing_several_peers_at_once_is_isolation() {
        let mut history = History::default();
        assert!(!history.record(0, 0) && !history.record(1, 0));
        assert_eq!([2, 1, 0, 0, 2].map(|reachable| history.record(2, reachable)), [false, false, true, true, false]);
        for _ in 0..SEPARATE_ROUNDS {
            history.record(2, 1);
        }
        assert_eq!([0, 0, 2, 0].map(|reachable| history.record(2, reachable)), [false, false, false, true]);
    }

    #[tokio::test]
    async fn machine_with_a_stopped_master_answers() {
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        assert_eq!(count_answering([socket.local_addr().unwrap()].into()).await, 1);
    }
}
