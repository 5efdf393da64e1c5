//! An address that is no Service's, held by one of several machines for one server on it. It needs neither the API nor a
//! service proxy.
//!
//! As with load balancers the address is on no interface, and connections are translated: the kernel of a machine whose process
//! has died does not answer for it.

use std::{
    net::{IpAddr, SocketAddr},
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};
use netfilter::{header, nft};
use objects::ip_family::Family;
use tokio::sync::watch;
use tracing::info;

use super::{
    claim::{Claim, Reaction, Step},
    packet::{self, Message},
    segment::{Interface, Segment},
};

const TABLE: &str = "forestay_virtual";
/// How often to look at the interface and the table: others change them.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// This machine, able to hold an address.
pub struct Candidate {
    address: IpAddr,
    server: SocketAddr,
    segment: Segment,
}

impl Candidate {
    /// Connections to `address` at the port of `server` will go there. It is held on the interface of `server`.
    ///
    /// # Errors
    /// There is no such interface, or the process cannot send raw packets or use nftables.
    pub async fn new(address: IpAddr, server: SocketAddr) -> Result<Self> {
        let segment = Segment::open(Interface::with_address(server.ip())?)?;
        nft(&["--check", "--file", "-"], &script(address, server)).await.context("cannot use nftables")?;
        Ok(Self { address, server, segment })
    }

    /// Holds the address whenever no other machine answers for it. Call [`release`] afterwards.
    ///
    /// `rank` is this machine's place among the candidates, and `None` while it cannot serve. All are standbys: none takes the
    /// address from a holder, whose connections would end.
    ///
    /// # Errors
    /// The interface has changed, or the table cannot be written.
    pub async fn run(mut self, rank: watch::Receiver<Option<usize>>) -> Result<()> {
        let is_held = watch::Sender::new(false);
        // Side by side: standbys take over if their questions have to wait for nft.
        let translating = translate(self.address, self.server, is_held.subscribe());
        tokio::select! {
            ended = translating => ended,
            ended = self.announce(rank, &is_held) => ended,
        }
    }

    async fn announce(
        &mut self,
        mut rank: watch::Receiver<Option<usize>>,
        is_held: &watch::Sender<bool>,
    ) -> Result<()> {
        let (address, own, segment) = (self.address, self.server.ip(), &mut self.segment);
        let (mac, mut claim) = (segment.interface().mac, Claim::new(Instant::now()));
        let mut check_at = Instant::now() + CHECK_INTERVAL;
        loop {
            let now = Instant::now();
            claim.set_rank(rank.borrow_and_update().map(|rank| rank + 1), true, now);
            for step in claim.next_steps(now) {
                match step {
                    Step::Announce => {
                        packet::announcement(address, mac).iter().for_each(|frame| segment.send(address, frame))
                    }
                    Step::Probe(target) => segment.send(address, &packet::probe(address, mac, target)),
                }
            }
            if is_held.send_if_modified(|was| std::mem::replace(was, claim.is_held()) != claim.is_held()) {
                segment.follow(claim.is_held().then_some(address).into_iter());
                match claim.is_held() {
                    true => info!(%address, interface = segment.interface().name, "acquired the virtual address"),
                    false => info!(%address, "released the virtual address"),
                }
            }
            if check_at <= now {
                check_at = now + CHECK_INTERVAL;
                ensure!(
                    Interface::with_address(own)? == *segment.interface(),
                    "the interface with address {own} has changed"
                );
            }
            let due = claim.due().map_or(check_at, |due| due.min(check_at));
            tokio::select! {
                // After a pause of this process, the answers that have come count before the time that has passed.
                biased;
                messages = segment.receive() => {
                    for message in messages.context("cannot receive packets")? {
                        hear(segment, &mut claim, address, message);
                    }
                }
                changed = rank.changed() => changed?,
                () = tokio::time::sleep_until(due.into()) => {}
            }
        }
    }
}

/// Stops translating connections to the virtual address.
///
/// # Errors
/// The table exists and cannot be removed.
pub async fn release() -> Result<()> {
    netfilter::remove_table(TABLE).await
}

/// Keeps the table for as long as the address is held. Otherwise this machine's own clients go to the holder.
async fn translate(address: IpAddr, server: SocketAddr, mut is_held: watch::Receiver<bool>) -> Result<()> {
    let list = ["list", "chain", header(Family::of(address)), TABLE, "output"];
    loop {
        release().await?;
        is_held.wait_for(|is_held| *is_held).await.map(drop)?;
        while *is_held.borrow_and_update() {
            if nft(&list, "").await.is_err() {
                nft(&["--file", "-"], &script(address, server)).await?;
            }
            tokio::time::timeout(CHECK_INTERVAL, is_held.changed()).await.unwrap_or(Ok(()))?;
        }
    }
}

/// The chains come before those of Services, so that no Service can divert the address.
fn script(address: IpAddr, server: SocketAddr) -> String {
    let (ip, port) = (header(Family::of(address)), server.port());
    let chains = ["prerouting", "output"].map(|hook| {
        format!(
            " chain {hook} {{
  type nat hook {hook} priority -120; policy accept;
  {ip} daddr {address} tcp dport {port} dnat to {server}
 }}
"
        )
    });
    format!("add table {ip} {TABLE}\ndelete table {ip} {TABLE}\ntable {ip} {TABLE} {{\n{}}}\n", chains.concat())
}

fn hear(segment: &Segment, claim: &mut Claim, address: IpAddr, message: Message) {
    let (now, mac) = (Instant::now(), segment.interface().mac);
    match message {
        Message::Query(query) if query.address == address && query.sender_mac != mac && claim.is_held() => {
            segment.send(address, &packet::answer(&query, mac));
            if query.sender.is_none() && query.is_broadcast {
                claim.hear_probe(now);
            }
        }
        Message::Claim(claimed, machine) if claimed == address && machine != mac => {
            let reaction = claim.hear_claim(machine, true, now);
            if reaction == Reaction::Yielded {
                info!(%address, %machine, "another machine is announcing the virtual address");
            }
        }
        _ => {}
    }
}
