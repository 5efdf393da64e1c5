//! `--virtual-address`: the master that can best serve the API and the gateway answers for it.

use std::{
    convert::Infallible,
    io::ErrorKind,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use api_client::Selection;
use forestay_machine::{calls::has_quorum, local_machine::LocalMachine};
use forestay_pki::certificates::Holder;
use process_runtime::{
    shutdown::Shutdown,
    tls::{Servers, endpoints},
};
use proto::{
    Kind as _,
    k8s::core::v1::{Namespace, Node},
};
use proxy::virtual_address::{Candidacy, Candidate, Fitness, Translations, node_fitness, park, release};
use raft_store::Member;
use tokio::sync::watch;
use tracing::warn;

use super::problems::Problem;
use crate::master_list::NAMESPACE;

/// How often a master checks that it can serve, and tries again after a fault.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// Shorter than the time for which `stay` waits for the status.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(4);
/// How often a master asks the service proxy on its machine for the node's fitness.
const FITNESS_INTERVAL: Duration = Duration::from_millis(250);
/// How long a stopping holder waits for a standby to take over.
const HANDOVER_TIMEOUT: Duration = Duration::from_millis(2500);
/// How long it then waits for requests in flight.
const LINGER: Duration = Duration::from_secs(1);

/// Takes part in holding the addresses that the settings name, and hands them over at `shutdown`. `addresses_in` also returns
/// the service proxy's health port. With `keeps_rules`, the gateway outlives the process. A fault does not stop the master.
pub async fn hold<T>(
    local: &LocalMachine,
    mut current: watch::Receiver<T>,
    addresses_in: fn(&T) -> (Vec<IpAddr>, u16),
    keeps_rules: bool,
    shutdown: &Shutdown,
) {
    let Some(store) = &local.store else { return };
    while !shutdown.is_triggered() {
        let (addresses, health_port) = addresses_in(&current.borrow_and_update());
        let fitness = Fitness { is_running: true, ..Fitness::default() };
        let candidacy = watch::Sender::new(Candidacy { fitness, ..Candidacy::default() });
        let held = watch::Sender::new(Translations::new());
        // Other changes apply in place, so that an address that remains is not interrupted.
        let families_changed = async {
            loop {
                let (wanted, _) = addresses_in(&current.borrow_and_update());
                let usable: Translations = wanted.iter().filter_map(|it| Some((*it, server(local, *it)?))).collect();
                if wanted.first().map(IpAddr::is_ipv4) != addresses.first().map(IpAddr::is_ipv4) {
                    break;
                }
                candidacy.send_modify(|candidacy| candidacy.addresses = usable);
                if current.changed().await.is_err() {
                    std::future::pending::<()>().await;
                }
            }
        };
        let standing_by = async {
            let usable = addresses.iter().find(|address| server(local, **address).is_some());
            let Some(address) = usable.or(addresses.first()) else { std::future::pending::<!>().await };
            tokio::select! {
                never = stand_by(local, *address, &candidacy, &held) => never,
                never = follow_store(store, &candidacy) => never,
                never = follow_node(local.listen(health_port), &candidacy, shutdown) => never,
            }
        };
        tokio::select! {
            () = hand_over(store, &candidacy, held.subscribe(), keeps_rules, shutdown) => {}
            () = families_changed => {}
            () = local.until_moved() => {}
            never = standing_by => match never {},
        }
        if !addresses.is_empty() {
            give_up().await;
        }
    }
}

async fn stand_by(
    local: &LocalMachine,
    address: IpAddr,
    candidacy: &watch::Sender<Candidacy>,
    held: &watch::Sender<Translations>,
) -> Infallible {
    let mut logged = String::new();
    loop {
        let ended = async { candidate(local, address).await?.run(candidacy.subscribe(), held.clone()).await }.await;
        let reason = ended.err().map(|error| format!("{error:#}")).unwrap_or_default();
        if reason != logged {
            warn!(%address, reason, "this master cannot hold the virtual address");
            logged = reason;
        }
        give_up().await;
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

/// Completes after `shutdown`, once another master has taken over or none is going to. The only master parks its addresses.
async fn hand_over(
    store: &Member,
    candidacy: &watch::Sender<Candidacy>,
    mut held: watch::Receiver<Translations>,
    keeps_rules: bool,
    shutdown: &Shutdown,
) {
    shutdown.triggered().await;
    candidacy.send_modify(|candidacy| candidacy.fitness.is_running = false);
    let addresses = held.borrow().clone();
    if addresses.is_empty() || store.members().unwrap_or_default().len() < 2 {
        let keeps_serving = keeps_rules && candidacy.borrow().fitness.serves_gateway && store.members().is_ok();
        if keeps_serving {
            for (address, server) in addresses {
                if let Err(error) = park(address, server.ip()).await {
                    warn!(%address, error = format!("{error:#}"), "the virtual address is down until this master restarts");
                }
            }
        }
        return;
    }
    let released = async { drop(held.wait_for(Translations::is_empty).await) };
    if tokio::time::timeout(HANDOVER_TIMEOUT, released).await.is_ok() {
        tokio::time::sleep(LINGER).await;
    }
}

fn server(local: &LocalMachine, address: IpAddr) -> Option<SocketAddr> {
    let own = local.advertise_addresses().into_iter().find(|own| own.is_ipv4() == address.is_ipv4())?;
    Some(SocketAddr::new(own, local.api_port))
}

async fn candidate(local: &LocalMachine, address: IpAddr) -> Result<Candidate> {
    ensure!(!local.is_supervised, "masters started by `up --masters` share one machine");
    let server = server(local, address).context("the master does not advertise an address in this IP family")?;
    Candidate::new(address, server).await
}

/// Masters stand by in the order of their ids. One without a quorum remains a candidate, because its gateway still serves.
async fn follow_store(store: &Member, candidacy: &watch::Sender<Candidacy>) -> Infallible {
    loop {
        let place = store.members().unwrap_or_default().iter().position(|member| member.id == store.member_id());
        let can_serve = has_quorum(store).await;
        candidacy.send_modify(|candidacy| (candidacy.place, candidacy.fitness.has_quorum) = (place, can_serve));
        process_runtime::tick::sleep(CHECK_INTERVAL).await;
    }
}

/// A proxy that answers late or drops the connection is overloaded, and its last answer stays valid.
async fn follow_node(mut health: SocketAddr, candidacy: &watch::Sender<Candidacy>, shutdown: &Shutdown) -> Infallible {
    if health.ip().is_unspecified() {
        health.set_ip(Ipv4Addr::LOCALHOST.into());
    }
    loop {
        let answer = match tokio::time::timeout(ANSWER_TIMEOUT, node_fitness(health)).await {
            Ok(Ok(fitness)) => Some(fitness.unwrap_or_default()),
            Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => Some(Fitness::default()),
            _ => None,
        };
        if let Some(node) = answer.filter(|_| !shutdown.is_triggered()) {
            candidacy.send_if_modified(|Candidacy { fitness, .. }| {
                let new = Fitness { is_running: fitness.is_running, has_quorum: fitness.has_quorum, ..node };
                std::mem::replace(fitness, new) != new
            });
        }
        let is_measured = answer.is_some_and(|node| node.is_running);
        tokio::time::sleep(if is_measured { FITNESS_INTERVAL } else { FITNESS_INTERVAL * 4 }).await;
    }
}

async fn give_up() {
    if let Err(error) = release().await {
        warn!(error = format!("{error:#}"), "cannot remove the rules for the virtual address");
    }
}

/// Refuses the address of a master or node, which could not start with that setting.
pub async fn check_is_free(local: &LocalMachine, address: IpAddr) -> Result<()> {
    const REMEDY: &str = "choose a free address on the masters' network";
    let text = address.to_string();
    for member in local.store.as_ref().map(Member::members).transpose()?.unwrap_or_default() {
        let has_it = endpoints(&member.peer_ur_ls).unwrap_or_default().iter().any(|(host, _)| *host == text);
        ensure!(!has_it, "--virtual-address {address} belongs to master {}: {REMEDY}", member.name);
    }
    let client = local.client_as(&Holder::Admin)?;
    let (nodes, _) = client.list::<Node>("", Selection::default()).await.context("cannot list the nodes")?;
    for node in nodes {
        let has_it = node.status.iter().flat_map(|status| &status.addresses).any(|known| known.address == text);
        ensure!(!has_it, "--virtual-address {address} belongs to node {}: {REMEDY}", node.meta().name);
    }
    Ok(())
}

/// Whether this master could hold the address, and whether the API answers there.
pub async fn problem(local: &LocalMachine, address: IpAddr) -> Option<Problem> {
    let name = local.node_name();
    if let Err(error) = candidate(local, address).await {
        return Some(Problem {
            what: format!("master {name} cannot hold the virtual address {address}: {error:#}"),
            remedy: "the master needs an address on that network segment, the nft command, and the capabilities listed in docs/operate/addresses.md".to_owned(),
        });
    }
    let (mut through, servers) = (local.clone(), Servers::default());
    servers.set(vec![(address.to_string(), local.api_port)]);
    through.known_servers = Some(servers);
    // If the API answers nowhere, the address is not the cause.
    let (there, here) = tokio::join!(answers(&through), answers(local));
    (here && !there).then(|| Problem {
        what: format!("master {name} cannot reach the API at the virtual address {address}"),
        remedy:
            "choose an unused address on the masters' network segment: `forestay settings set virtual-address=ADDRESS`"
                .to_owned(),
    })
}

async fn answers(local: &LocalMachine) -> bool {
    let Ok(client) = local.client_as(&Holder::Admin) else { return false };
    matches!(tokio::time::timeout(ANSWER_TIMEOUT, client.get::<Namespace>("", NAMESPACE)).await, Ok(Ok(_)))
}
