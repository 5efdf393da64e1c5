//! A kernel rule that gives the host's own sockets precedence over Services on node addresses.
//!
//! It applies from the moment that a program listens, even while Forestay is stopped. Only the first translation of a connection
//! counts, so translating the destination to itself bypasses the Service rules of nftables and iptables.

use std::collections::BTreeSet;

use netfilter::{RulesetCheck, header, nft};
use objects::ip_family::Family;
use tokio::time::Instant;
use tracing::warn;

use crate::{dataplane::CHECK_INTERVAL, rules::Frontend};

const TABLE: &str = "forestay_host_first";

#[derive(Default)]
pub struct Guard {
    frontends: BTreeSet<Frontend>,
    written_at: Option<Instant>,
    has_warned: bool,
    is_in_force: bool,
    check: RulesetCheck,
}

impl Guard {
    /// Whether the kernel has the rule, if one is needed.
    pub fn is_in_force(&self) -> bool {
        self.is_in_force || self.frontends.is_empty()
    }

    /// Guards exactly these frontends, and restores the rule if a firewall has flushed it.
    pub async fn set(&mut self, frontends: BTreeSet<Frontend>) {
        if frontends == self.frontends {
            let is_settled = match self.written_at {
                Some(_) if self.is_in_force => self.check.passes(exists(&frontends)).await,
                Some(failed_at) => failed_at.elapsed() < CHECK_INTERVAL,
                None => true,
            };
            if is_settled {
                return;
            }
        }
        let families: BTreeSet<Family> =
            frontends.union(&self.frontends).filter_map(|it| it.address).map(Family::of).collect();
        let script: String = families.into_iter().map(|family| script(family, &frontends)).collect();
        let written = nft(&["--file", "-"], &script).await;
        self.is_in_force = written.is_ok();
        if let Err(error) = written
            && !std::mem::replace(&mut self.has_warned, true)
        {
            warn!(
                error = format!("{error:#}"),
                "cannot use the nftables socket match: host processes can reclaim load balancer ports only while Forestay is running"
            );
        }
        self.written_at = (!frontends.is_empty()).then(Instant::now);
        self.frontends = frontends;
    }
}

async fn exists(frontends: &BTreeSet<Frontend>) -> bool {
    let families: BTreeSet<Family> = frontends.iter().filter_map(|it| it.address).map(Family::of).collect();
    for family in families {
        let listed = nft(&["list", "chain", header(family), TABLE, "prerouting"], "").await.unwrap_or_default();
        if !String::from_utf8_lossy(&listed).contains("dnat") {
            return false;
        }
    }
    true
}

/// Removes the table.
pub async fn remove() -> anyhow::Result<()> {
    netfilter::remove_table(TABLE).await
}

fn script(family: Family, frontends: &BTreeSet<Frontend>) -> String {
    let ip = header(family);
    let removal = format!("add table {ip} {TABLE}\ndelete table {ip} {TABLE}\n");
    let element = |frontend: &Frontend| {
        let address = frontend.address.filter(|address| Family::of(*address) == family)?;
        Some(format!("{address} . {} . {}", frontend.protocol.name().to_lowercase(), frontend.port))
    };
    let elements = frontends.iter().filter_map(element).collect::<Vec<_>>().join(", ");
    if elements.is_empty() {
        return removal;
    }
    format!(
        "{removal}table {ip} {TABLE} {{
 chain prerouting {{
  type nat hook prerouting priority -110; policy accept;
  {ip} daddr . meta l4proto . th dport {{ {elements} }} socket transparent 0 dnat to {ip} daddr
 }}
}}
"
    )
}
