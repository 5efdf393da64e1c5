//! Keeps TCP connections open when their address moves between two running machines.
//!
//! The new holder passes packets of connections that it does not know to the previous one, which replies to the client directly.
//! Standbys install the rule in advance, so that it is in force when they announce the address.

use std::{net::IpAddr, time::Duration};

use netfilter::{header, nft};
use objects::ip_family::Family;
use process_runtime::tick;
use tokio::sync::watch;
use tracing::warn;

use super::packet::Mac;

/// The table for pool addresses.
pub const POOL_TABLE: &str = "forestay_relay";
/// How often to check that no firewall has flushed the table.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// The other machine that has connections to an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Relay {
    pub machine: IpAddr,
    pub mac: Mac,
}

/// Returns the script that fills `table`. A packet never returns to the machine that it came from.
pub fn script(table: &str, interface: &str, relays: impl Iterator<Item = (IpAddr, Relay)>) -> String {
    let usable = relays.filter(|(address, relay)| address.is_ipv4() == relay.machine.is_ipv4());
    let rules = usable.map(|(address, Relay { machine, mac })| {
        let (ip, hops) = (header(Family::of(address)), if address.is_ipv4() { "ttl" } else { "hoplimit" });
        format!(
            "add table {ip} {table}
add chain {ip} {table} relay {{ type filter hook prerouting priority -150; }}
add rule {ip} {table} relay {ip} daddr {address} iifname \"{interface}\" ether saddr != {mac} {ip} {hops} > 1 \
tcp flags & syn == 0 ct state new,invalid dup to {machine} device \"{interface}\" drop
"
        )
    });
    rules.collect()
}

/// Replaces `table` with each script. Removes the table and returns when the sender is dropped.
pub async fn install(table: &'static str, mut scripts: watch::Receiver<String>) {
    let removal =
        Family::ALL.map(header).map(|ip| format!("add table {ip} {table}\ndelete table {ip} {table}\n")).concat();
    let (mut is_open, mut has_warned) = (true, false);
    let mut script = String::new();
    while is_open {
        is_open = tokio::select! {
            changed = scripts.changed() => changed.is_ok(),
            () = until_missing(table, &script) => true,
        };
        script = if is_open { scripts.borrow_and_update().clone() } else { String::new() };
        if let Err(error) = nft(&["--file", "-"], &format!("{removal}{script}")).await
            && is_open
            && !std::mem::replace(&mut has_warned, true)
        {
            warn!(error = format!("{error:#}"), "cannot relay connections: they will be reset when an address moves");
        }
    }
}

/// Completes when the first chain of `script` does not exist.
async fn until_missing(table: &str, script: &str) {
    let first = script.lines().find_map(|line| line.strip_prefix("add chain ")).unwrap_or_default();
    let words: Vec<&str> = first.split(' ').collect();
    let [ip, _, chain, ..] = words[..] else { return std::future::pending().await };
    loop {
        tick::sleep(CHECK_INTERVAL).await;
        if nft(&["list", "chain", ip, table, chain], "").await.is_err() {
            return;
        }
    }
}
