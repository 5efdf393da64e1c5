//! A packet filter for what the kernel would otherwise do with packets for load balancer addresses.

use std::{collections::BTreeSet, net::IpAddr};

use netfilter::{header, nft};
use objects::ip_family::Family;
use tracing::{debug, warn};

const TABLE: &str = "forestay_announce";

/// What has to be filtered, by proxy mode.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rules {
    /// IPVS makes the addresses local on every node, and the kernel of each would answer ARP requests for them.
    DropArpReplies,
    /// With nftables the addresses are not local: connections to ports that no Service has would go back to the segment.
    RefuseOtherPorts,
}

/// The table for the addresses that Services have.
#[derive(Debug)]
pub struct Filter {
    rules: Rules,
    addresses: BTreeSet<IpAddr>,
    has_failed: bool,
}

impl Filter {
    pub fn new(rules: Rules) -> Self {
        Self { rules, addresses: BTreeSet::new(), has_failed: false }
    }

    /// Filters packets for exactly these addresses.
    pub async fn set(&mut self, addresses: BTreeSet<IpAddr>) {
        if addresses == self.addresses {
            return;
        }
        let all = addresses.union(&self.addresses);
        let families = all.map(|address| Family::of(*address)).collect();
        let outcome = nft(&["--file", "-"], &self.rules.script(&families, &addresses)).await;
        if let Err(error) = &outcome
            && !self.has_failed
        {
            let reason = format!("{error:#}");
            match self.rules {
                Rules::DropArpReplies => {
                    warn!(reason, "this node is also answering ARP requests for other nodes' load balancer addresses")
                }
                Rules::RefuseOtherPorts => {
                    warn!(reason, "cannot reject connections to unused ports on load balancer addresses")
                }
            }
        }
        (self.addresses, self.has_failed) = (addresses, outcome.is_err());
    }

    /// Forgets the table if it is missing, so that it is written again: firewalls flush those of others.
    pub async fn check(&mut self) {
        let families: BTreeSet<Family> = self.addresses.iter().map(|address| Family::of(*address)).collect();
        for table in families.into_iter().filter_map(|family| self.rules.table(family)) {
            if nft(&["list", "chain", table, TABLE, "output"], "").await.is_err() {
                self.addresses.clear();
            }
        }
    }
}

/// Removes the tables of the filter and the relay.
///
/// # Errors
/// Where it exists and cannot be removed.
pub async fn remove() -> anyhow::Result<()> {
    netfilter::remove_table(super::relay::POOL_TABLE).await?;
    netfilter::remove_table(TABLE).await
}

/// Removes the rules of [`Rules::RefuseOtherPorts`] that an earlier process left. Services work without them.
pub async fn stop_rejecting() {
    let script = Rules::RefuseOtherPorts.script(&Family::ALL.into(), &BTreeSet::new());
    if let Err(error) = nft(&["--file", "-"], &script).await {
        // This is normal on machines without nftables.
        debug!(%error, "cannot remove the packet filter for load balancer addresses");
    }
}

impl Rules {
    /// The kind of the table for an IP family. For IPv6 the kernel answers only for addresses of its interfaces.
    fn table(self, family: Family) -> Option<&'static str> {
        match (self, family) {
            (Self::DropArpReplies, Family::IPv4) => Some("arp"),
            (Self::DropArpReplies, Family::IPv6) => None,
            (Self::RefuseOtherPorts, _) => Some(header(family)),
        }
    }

    /// The script that replaces the tables of these IP families.
    fn script(self, families: &BTreeSet<Family>, addresses: &BTreeSet<IpAddr>) -> String {
        families.iter().map(|family| self.script_of(*family, addresses)).collect()
    }

    fn script_of(self, family: Family, addresses: &BTreeSet<IpAddr>) -> String {
        let Some(table) = self.table(family) else { return String::new() };
        let ip = header(family);
        let removal = format!("add table {table} {TABLE}\ndelete table {table} {TABLE}\n");
        let addresses: Vec<String> =
            addresses.iter().filter(|address| Family::of(**address) == family).map(IpAddr::to_string).collect();
        if addresses.is_empty() {
            return removal;
        }
        let addresses = addresses.join(", ");
        let chains = match self {
            // Requests of the kernel still pass, and the packets of this process are not filtered.
            Self::DropArpReplies => format!(
                " chain output {{
  type filter hook output priority 0; policy accept;
  arp operation reply arp saddr ip {{ {addresses} }} drop
 }}
"
            ),
            // After load balancing, a packet of a Service has the address of an endpoint. Relayed packets are untracked.
            Self::RefuseOtherPorts => format!(
                " chain guard {{
  {ip} daddr != {{ {addresses} }} return
  ct state untracked return
  meta l4proto tcp reject with tcp reset
  reject
 }}
 chain forward {{
  type filter hook forward priority 0; policy accept;
  jump guard
 }}
 chain output {{
  type filter hook output priority 0; policy accept;
  jump guard
 }}
"
            ),
        };
        format!("{removal}table {table} {TABLE} {{\n{chains}}}\n")
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    #[test]
    fn each_mode_has_its_rules() {
        let addresses = ["192.0.2.7", "192.0.2.8", "2001:db8::7"].map(|address| address.parse().unwrap()).into();
        let (both, ipv4) = (Family::ALL.into(), [Family::IPv4].into());
        expect![[r#"
            add table arp forestay_announce
            delete table arp forestay_announce
            table arp forestay_announce {
             chain output {
              type filter hook output priority 0; policy accept;
              arp operation reply arp saddr ip { 192.0.2.7, 192.0.2.8 } drop
             }
            }
        "#]]
        .assert_eq(&Rules::DropArpReplies.script(&both, &addresses));
        expect![[r#"
            add table ip forestay_announce
            delete table ip forestay_announce
            table ip forestay_announce {
             chain guard {
              ip daddr != { 192.0.2.7, 192.0.2.8 } return
              ct state untracked return
              meta l4proto tcp reject with tcp reset
              reject
             }
             chain forward {
              type filter hook forward priority 0; policy accept;
              jump guard
             }
             chain output {
              type filter hook output priority 0; policy accept;
              jump guard
             }
            }
        "#]]
        .assert_eq(&Rules::RefuseOtherPorts.script(&ipv4, &addresses));
        let ipv6 = Rules::RefuseOtherPorts.script(&[Family::IPv6].into(), &addresses);
        assert!(ipv6.contains("table ip6 forestay_announce {") && ipv6.contains("ip6 daddr != { 2001:db8::7 } return"));
        assert_eq!(Rules::DropArpReplies.script(&ipv4, &BTreeSet::new()).lines().count(), 2);
    }
}
