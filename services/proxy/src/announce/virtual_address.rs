//! The cluster's virtual addresses, held by one master. Holding them needs neither the API nor a service proxy.
//!
//! As with load balancers the address is on no interface, and connections are translated: the kernel of a machine whose process
//! has died does not answer for it. This module translates the API port, and the service proxy translates the gateway's ports.

use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};
use netfilter::{header, nft};
use objects::ip_family::Family;
use tokio::sync::{oneshot, watch};
use tracing::{info, warn};

use super::{
    claim::{Claim, Reaction},
    fitness::{Bid, with_bid},
    packet::{self, Message},
    relay,
    segment::{Interface, Segment},
};
pub use super::{
    fitness::Fitness,
    monitor::node_fitness,
    parking::{park, unpark},
};
use crate::node_addresses::publish;

/// Exists on the holder. Otherwise this machine's own clients go to the holder.
const TABLE: &str = "forestay_virtual";
/// Exists on all candidates, so that they can serve the first packet after a takeover.
const STANDBY_TABLE: &str = "forestay_standby";
/// How often to look at the interface and the table: others change them.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Virtual addresses, each with the address of this machine's API server in the same IP family.
pub type Translations = BTreeMap<IpAddr, SocketAddr>;

/// The inputs of a [`Candidate`].
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Candidacy {
    pub addresses: Translations,
    /// This machine's position among the masters; `None` if it is not a member.
    pub place: Option<usize>,
    pub fitness: Fitness,
}

/// This machine, able to hold addresses.
pub struct Candidate {
    own: IpAddr,
}

impl Candidate {
    /// Checks that `address` can be held on the interface of `server`.
    ///
    /// # Errors
    /// There is no such interface, or the process cannot send raw packets or use nftables.
    pub async fn new(address: IpAddr, server: SocketAddr) -> Result<Self> {
        Segment::open(Interface::with_address(server.ip())?)?;
        let script = script(TABLE, "output", "", &Translations::from([(address, server)]));
        nft(&["--check", "--file", "-"], &script).await.context("cannot use nftables")?;
        Ok(Self { own: server.ip() })
    }

    /// Holds each address while no other machine answers for it, or only a less fit one, and publishes those in `held`.
    /// Call [`release`] afterwards.
    ///
    /// # Errors
    /// The interface has changed, or the table cannot be written.
    pub async fn run(self, candidacy: watch::Receiver<Candidacy>, held: watch::Sender<Translations>) -> Result<()> {
        let (standby_rules, scripts) = watch::channel(String::new());
        let (mut report, ended) = oneshot::channel::<Result<()>>();
        let translating = translate(held.subscribe());
        // Standbys would take over if the answers to their probes had to wait behind the work of a busy API server.
        let announcing = move || {
            let result = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
                Ok(runtime) => runtime.block_on(async {
                    tokio::select! {
                        ended = self.announce(candidacy, &held, &standby_rules) => ended,
                        () = report.closed() => Ok(()),
                    }
                }),
                Err(error) => Err(error.into()),
            };
            held.send_replace(Translations::new());
            let _ = report.send(result);
        };
        std::thread::Builder::new().name("virtual-address".to_owned()).spawn(announcing)?;
        tokio::select! {
            biased;
            ended = ended => ended?,
            ended = translating => ended,
            () = relay::install(STANDBY_TABLE, scripts) => Ok(()),
        }
    }

    async fn announce(
        &self,
        mut candidacy: watch::Receiver<Candidacy>,
        held: &watch::Sender<Translations>,
        standby_rules: &watch::Sender<String>,
    ) -> Result<()> {
        let own = self.own;
        let mut segment = Segment::open(Interface::with_address(own)?)?;
        let interface = segment.interface().clone();
        let from_segment = format!("iifname \"{}\" ", interface.name);
        let mut claims = BTreeMap::<IpAddr, Claim>::new();
        let mut check_at = Instant::now() + CHECK_INTERVAL;
        loop {
            let now = Instant::now();
            let Candidacy { mut addresses, place, fitness } = candidacy.borrow_and_update().clone();
            claims.retain(|address, _| addresses.contains_key(address));
            for (address, server) in &addresses {
                let claim = claims.entry(*address).or_insert_with(|| Claim::new(now));
                claim.set_bid(Some(Bid { fitness, machine: server.ip() }), now);
                claim.set_place(place.filter(|_| fitness.is_running || claim.is_held()), now);
                segment.send_due(*address, claim, now);
            }
            let relays = claims.iter().filter_map(|(address, claim)| Some((*address, claim.relay(now)?)));
            let relays = relay::script(STANDBY_TABLE, &interface.name, relays);
            let translations = script(STANDBY_TABLE, "prerouting", &from_segment, &addresses);
            publish(standby_rules, translations + &drop_untranslated(&from_segment, &addresses) + &relays);

            addresses.retain(|address, _| claims.get(address).is_some_and(Claim::is_held));
            let before = held.borrow().clone();
            for address in addresses.keys().filter(|address| !before.contains_key(*address)) {
                info!(%address, interface = interface.name, ?fitness, "acquired the virtual address");
            }
            for address in before.keys().filter(|address| !addresses.contains_key(*address)) {
                info!(%address, ?fitness, "released the virtual address");
            }
            segment.follow(addresses.keys().copied());
            publish(held, addresses);

            if check_at <= now {
                check_at = now + CHECK_INTERVAL;
                ensure!(Interface::with_address(own)? == interface, "the interface with address {own} has changed");
            }
            let due = claims.values().filter_map(Claim::due).fold(check_at, Instant::min);
            tokio::select! {
                // After a pause of this process, the answers that have come count before the time that has passed.
                biased;
                messages = segment.receive() => {
                    for message in messages.context("cannot receive packets")? {
                        for (address, claim) in &mut claims {
                            hear(&segment, claim, *address, message);
                        }
                    }
                }
                changed = candidacy.changed() => changed?,
                () = tokio::time::sleep_until(due.into()) => {}
            }
        }
    }
}

/// Stops translating connections to the virtual addresses.
///
/// # Errors
/// A table exists and cannot be removed.
pub async fn release() -> Result<()> {
    netfilter::remove_table(TABLE).await?;
    netfilter::remove_table(STANDBY_TABLE).await
}

/// Keeps [`TABLE`] for the held addresses.
async fn translate(mut held: watch::Receiver<Translations>) -> Result<()> {
    netfilter::remove_table(TABLE).await?;
    // A second interface on the segment also answers for a parked address, which then seems to have another holder.
    let _ = tokio::time::timeout(CHECK_INTERVAL, held.wait_for(|held| !held.is_empty())).await;
    if let Err(error) = unpark().await {
        warn!(error = format!("{error:#}"), "cannot remove the virtual address from the interface; it will expire");
    }
    loop {
        netfilter::remove_table(TABLE).await?;
        let addresses = held.wait_for(|held| !held.is_empty()).await?.clone();
        let rules = ["prerouting", "output"].map(|hook| script(TABLE, hook, "", &addresses)).concat();
        let ip = addresses.keys().next().map_or("ip", |address| header(Family::of(*address)));
        while *held.borrow_and_update() == addresses {
            if nft(&["list", "chain", ip, TABLE, "output"], "").await.is_err() {
                nft(&["--file", "-"], &rules).await?;
            }
            tokio::time::timeout(CHECK_INTERVAL, held.changed()).await.unwrap_or(Ok(()))?;
        }
    }
}

/// The chain comes before those of Services, so that no Service can divert the API port.
fn script(table: &str, hook: &str, condition: &str, addresses: &Translations) -> String {
    let rules = addresses.iter().map(|(address, server)| {
        let (ip, port) = (header(Family::of(*address)), server.port());
        format!(
            "add table {ip} {table}
add chain {ip} {table} {hook} {{ type nat hook {hook} priority -120; }}
add rule {ip} {table} {hook} {condition}{ip} daddr {address} tcp dport {port} dnat to {server}
"
        )
    });
    rules.collect()
}

/// A forwarded packet would leave a conntrack entry without a translation. That entry would then also catch retransmissions, and
/// later connections from the same port, after the gateway's rules exist.
fn drop_untranslated(condition: &str, addresses: &Translations) -> String {
    let rules = addresses.keys().map(|address| {
        let ip = header(Family::of(*address));
        format!(
            "add chain {ip} {STANDBY_TABLE} forward {{ type filter hook forward priority 0; }}
add rule {ip} {STANDBY_TABLE} forward {condition}{ip} daddr {address} drop
"
        )
    });
    rules.collect()
}

fn hear(segment: &Segment, claim: &mut Claim, address: IpAddr, message: Message) {
    let (now, mac) = (Instant::now(), segment.interface().mac);
    match message {
        Message::Query(query) if query.address == address && query.sender_mac != mac && claim.is_held() => {
            segment.send(address, &with_bid(packet::answer(&query, mac), claim.bid()));
            if query.sender.is_none() && query.is_broadcast {
                claim.hear_probe(now);
            }
        }
        Message::Claim(claimed, machine, bid) if claimed == address && machine != mac => {
            let reaction = claim.hear_claim(machine, bid, true, now);
            if reaction == Reaction::Yielded {
                info!(%address, %machine, "another machine is announcing the virtual address");
            }
        }
        _ => {}
    }
}
