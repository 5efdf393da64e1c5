//! Notices that the machine has another address, and gives that to the roles of this process (design 0026).

use std::{fs, net::IpAddr, time::Duration};

use anyhow::Result;
use api_client::Client;
use files::Durability;
use forestay_machine::local_machine::{Live, LocalMachine};
use forestay_operations::restart;
use objects::{annotation::LOST_ADDRESS, ip_family::Family};
use process_runtime::tick;
use proto::{Kind as _, k8s::core::v1::Node};
use proxy::AddressChanges;
use tokio::{
    sync::watch,
    task::JoinSet,
    time::{timeout, timeout_at},
};
use tracing::{debug, info, warn};

use super::{
    connections,
    detect::{Address, ClusterRanges, Network},
    problems, reconnect,
};

/// File with the last advertised address that an interface had. It tells a lost address from one of NAT.
const ADDRESS: &str = "address";
/// How often to look while the address is lost or about to change: a new route causes no event.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How often to look otherwise, in case an event was missed.
const IDLE_INTERVAL: Duration = Duration::from_secs(60);
/// A new address must be there at so many looks in a row.
const STEADY_LOOKS: usize = 4;
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);

/// Where the address of this process comes from.
pub enum OwnAddress {
    Flag,
    /// `None` on a machine without a network.
    Detected(Option<Address>),
}

/// What a process has to do at a new address depends on this.
pub enum ProcessKind {
    /// It issues its own certificates, with this function.
    ControlPlane(Live<Result<()>>),
    /// With a kubelet's client, a loss of the address is noted on its Node.
    Node(Option<Box<Client>>),
    /// The masters issue its certificate once they have found it.
    Witness,
    /// The parent process of `up --masters`, whose children have the address in their flags.
    Supervisor,
}

impl OwnAddress {
    /// Decides the address of this process.
    pub fn settle(local: &mut LocalMachine, ranges: &ClusterRanges) -> Self {
        if pinning_flag(local).is_some() {
            return Self::Flag;
        }
        let best = Network::read().and_then(|network| network.best(ranges).cloned());
        let own = best.as_ref().map_or_else(|| local.advertise_address(), |best| best.ip);
        local.detected_address = Some(watch::Sender::new(own));
        Self::Detected(best)
    }

    /// Watches the machine's addresses until the result is dropped.
    pub fn follow(self, current: Live<(LocalMachine, ClusterRanges)>, kind: ProcessKind) -> JoinSet<()> {
        let (mut tasks, lost) = (JoinSet::new(), watch::Sender::new(None));
        if let ProcessKind::Node(Some(client)) = &kind {
            tasks.spawn(annotate(Client::clone(client), current().0.node_name(), lost.subscribe()));
        }
        tasks.spawn(self.watch(current, lost, kind));
        tasks
    }

    async fn watch(
        mut self,
        current: Live<(LocalMachine, ClusterRanges)>,
        lost: watch::Sender<Option<IpAddr>>,
        kind: ProcessKind,
    ) {
        let (mut changes, mut candidate, mut looks) = (AddressChanges::open().ok(), None, 0);
        loop {
            let (local, ranges) = current();
            let own = local.advertise_address();
            if let Some(network) = Network::read() {
                record(&local, &network);
                let now_lost = is_lost(&local, &network).then_some(own);
                if lost.send_if_modified(|was| std::mem::replace(was, now_lost) != now_lost) {
                    match now_lost {
                        Some(_) => warn!("{}", problems::lost(&local)),
                        None => info!(address = %own, "this machine has regained its address"),
                    }
                }
                let next = match &self {
                    Self::Flag => None,
                    Self::Detected(best) => network.successor(&ranges, best.as_ref()).filter(|next| *next != own),
                };
                (looks, candidate) = (if next == candidate { looks + 1 } else { 1 }, next);
                // A Lease renewal that hangs until the move would be too late for fast failover, which probes the lost address.
                let is_replaced = now_lost.is_some() && next.is_some() && !own.is_loopback();
                if is_replaced && looks == 1 && matches!(kind, ProcessKind::Node(_)) {
                    connections::end_at(&[own]);
                }
                if let Some(next) = next.filter(|_| looks >= STEADY_LOOKS) {
                    // Listeners and routes are made for the families that the machine had at the start.
                    if matches!(kind, ProcessKind::Supervisor) || Family::of(next) != Family::of(own) {
                        return restart::request_in_turn(&format!(
                            "this machine's address has changed from {own} to {next}"
                        ));
                    }
                    move_to(next, &local, &kind);
                    self = Self::Detected(network.best(&ranges).cloned());
                    lost.send_replace(None);
                    continue;
                }
            }
            let is_settled = candidate.is_none() && lost.borrow().is_none();
            match changes.as_mut().filter(|_| is_settled) {
                Some(changes) => _ = timeout_at(tick::deadline(IDLE_INTERVAL), changes.changed()).await,
                None => tokio::time::sleep(POLL_INTERVAL).await,
            }
        }
    }
}

/// Makes `next` the address of this process.
fn move_to(next: IpAddr, local: &LocalMachine, kind: &ProcessKind) {
    let before = local.advertise_address();
    // They name all addresses of the machine. A failure is retried with the other renewals.
    if let ProcessKind::ControlPlane(issue_certificates) = kind
        && let Err(error) = issue_certificates()
    {
        warn!(error = format!("{error:#}"), "cannot issue certificates for the new address");
    }
    // Those at the new address began with a certificate that lacks it.
    let ended: Vec<IpAddr> = [before, next].into_iter().filter(|ip| !ip.is_loopback()).collect();
    let connections = connections::end_at(&ended);
    if let Some(detected) = &local.detected_address {
        detected.send_replace(next);
    }
    if matches!(kind, ProcessKind::Node(_)) {
        reconnect::follow_master_beside(local);
    }
    info!(%before, now = %next, connections, "this machine has a new address; closed the connections on the old address");
}

/// The flag that fixes this machine's address.
pub fn pinning_flag(local: &LocalMachine) -> Option<&'static str> {
    let bound = (!local.bind_address.is_unspecified()).then_some("--bind-address");
    local.advertise_address.as_ref().map(|_| "--advertise-address").or(bound)
}

/// Whether the machine had the address that it advertises, and has it no longer.
pub fn is_lost(local: &LocalMachine, network: &Network) -> bool {
    let own = local.advertise_address();
    !network.has(own) && (pinning_flag(local).is_none() || recorded(local) == Some(own))
}

pub fn recorded(local: &LocalMachine) -> Option<IpAddr> {
    fs::read_to_string(local.data_dir.join(ADDRESS)).ok()?.trim().parse().ok()
}

fn record(local: &LocalMachine, network: &Network) {
    let own = local.advertise_address();
    let before = recorded(local);
    // A first record that a power failure damages counts as missing, and is written again.
    let durability = if before.is_some() { Durability::Durable } else { Durability::Unsynced };
    if !own.is_loopback()
        && network.has(own)
        && before != Some(own)
        && let Err(error) = files::write(&local.data_dir.join(ADDRESS), format!("{own}\n"), 0o600, durability)
    {
        warn!(%error, "cannot save this machine's address");
    }
}

/// Keeps the annotation for `stay doctor`, which cannot ask a kubelet that has lost its address.
async fn annotate(client: Client, name: String, mut lost: watch::Receiver<Option<IpAddr>>) {
    loop {
        let wanted = lost.borrow_and_update().map(|address| address.to_string());
        let write = async {
            let mut node = match client.get::<Node>("", &name).await {
                Err(api_client::Error::NotFound(_)) if wanted.is_none() => return Ok(()),
                node => node?,
            };
            let annotations = &mut node.meta_mut().annotations;
            if annotations.remove(LOST_ADDRESS) == wanted {
                return Ok(());
            }
            annotations.extend(wanted.clone().map(|address| (LOST_ADDRESS.to_owned(), address)));
            client.update(&node).await.map(drop)
        };
        let outcome = timeout(REPORT_TIMEOUT, write).await;
        if !matches!(outcome, Ok(Ok(()))) {
            debug!(?outcome, "cannot record the address status on the Node");
            tokio::time::sleep(REPORT_TIMEOUT).await;
        } else if lost.changed().await.is_err() {
            return;
        }
    }
}
