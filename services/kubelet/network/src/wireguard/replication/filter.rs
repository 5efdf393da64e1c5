//! The link's addresses, and the packet filter rules that reserve them for the kernel's replication.

use std::net::{IpAddr, Ipv4Addr};

use anyhow::{Context, Result};
use ipnet::IpNet;
use netfilter::nft;

use crate::{firewall, firewalld};

pub const INTERFACE: &str = "fsreplicas";
const TABLE: &str = "forestay_replicas";
/// Link-local, so routers do not forward it, and no Service may have an endpoint in it.
const FIRST: Ipv4Addr = Ipv4Addr::new(169, 254, 232, 0);

/// One volume's connection to the node with its other copy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pair {
    /// The volume's index, which is less than 1024.
    pub index: u16,
    pub port: u16,
    pub partner: String,
}

impl Pair {
    /// The local and the remote address on `node`. A failover does not change them.
    pub fn addresses(&self, node: &str) -> [IpAddr; 2] {
        let local = FIRST.to_bits() + u32::from(self.index % 1024) * 2 + u32::from(node > self.partner.as_str());
        [local, local ^ 1].map(|bits| Ipv4Addr::from_bits(bits).into())
    }
}

pub fn network() -> IpNet {
    IpNet::new_assert(FIRST.into(), 21)
}

/// Untracked packets are exempt from NAT, so a host port cannot capture them. Only the kernel's sockets have no user.
fn script(node: &str, pairs: &[Pair]) -> String {
    let network = network();
    let accept = |pair: &Pair| {
        let ([local, remote], port) = (pair.addresses(node), pair.port);
        let link = format!("iifname \"{INTERFACE}\" ip saddr {remote} ip daddr {local}");
        format!(
            "  {link} tcp dport {port} notrack accept\n  {link} tcp sport {port} tcp flags & (syn|ack) != syn notrack accept\n"
        )
    };
    let accepted: String = pairs.iter().map(accept).collect();
    format!(
        "add table ip {TABLE}
delete table ip {TABLE}
table ip {TABLE} {{
 chain prerouting {{
  type filter hook prerouting priority -300; policy accept;
  iifname != \"{INTERFACE}\" ip daddr != {network} accept
{accepted}  counter drop
 }}
 chain input {{
  type filter hook input priority 0; policy accept;
  ip daddr {network} iifname != \"{INTERFACE}\" counter drop
 }}
 chain output {{
  type filter hook output priority -300; policy accept;
  ip daddr {network} meta skuid >= 0 counter drop
  ip daddr {network} notrack
 }}
 chain postrouting {{
  type filter hook postrouting priority 0; policy accept;
  ip daddr {network} oifname != \"{INTERFACE}\" counter drop
  ip daddr {network} ct state != untracked counter drop
 }}
}}
"
    )
}

pub async fn apply(node: &str, pairs: &[Pair]) -> Result<()> {
    nft(&["--file", "-"], &script(node, pairs)).await.context("cannot apply the link's nftables rules")?;
    pass_host_firewall().await
}

pub async fn is_present() -> bool {
    nft(&["list", "chain", "ip", TABLE, "output"], "").await.is_ok()
}

/// Accepts the decrypted packets. The administrator opens the UDP port.
pub async fn pass_host_firewall() -> Result<()> {
    firewall::accept_interface(INTERFACE).await;
    firewalld::accept(network(), &[network()]).await.context("cannot add the link's policies to firewalld")
}

pub async fn remove() -> Result<()> {
    firewall::forget_interface(INTERFACE).await;
    firewalld::remove(network()).await?;
    netfilter::remove_table(TABLE).await
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn both_nodes_agree_on_addresses_that_no_other_volume_has() {
        let mut seen = BTreeSet::new();
        for index in 0..1024 {
            let to = |partner: &str| Pair { index, port: 1, partner: partner.to_owned() };
            let [a, b] = to("b").addresses("a");
            assert_eq!(to("a").addresses("b"), [b, a]);
            assert!([a, b].into_iter().all(|address| network().contains(&address) && seen.insert(address)));
        }
    }
}
