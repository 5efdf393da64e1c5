//! `loadBalancerSourceRanges`: which clients may connect to a load balancer's address. Pure.
//!
//! Each distinct set of ranges has a chain, and a map leads restricted frontends to theirs. Only the first packet of
//! a connection is checked, before NAT.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write as _,
};

use ipnet::IpNet;
use netfilter::{address_type, header};
use objects::ip_family::Family;

use super::script::{TABLE, command, hook, nft_protocol, target};
use crate::{
    diff::Changes,
    rules::{Frontend, Protocol},
};

/// The state of the kernel's chains, as applied.
#[derive(Clone, Debug, Default)]
pub struct SourceRangeFilter {
    /// Source ranges by the number of their chain.
    chains: Vec<Vec<IpNet>>,
    keys: BTreeMap<Frontend, usize>,
}

impl SourceRangeFilter {
    /// The nft script for a change.
    pub fn change(&mut self, family: Family, changes: &Changes) -> String {
        let (mut script, mut maps) = (String::new(), BTreeMap::<&str, [Vec<String>; 2]>::new());
        for (key, change) in &changes.0 {
            let sources = change.after.as_ref().and_then(|rule| rule.backends.source_ranges.as_ref());
            let chain = sources.map(|sources| self.chain(family, sources, &mut script));
            if self.keys.get(key) == chain.as_ref() {
                continue;
            }
            let [gone, come] =
                maps.entry(if key.address.is_some() { "restricted" } else { "restricted_ports" }).or_default();
            if self.keys.remove(key).is_some() {
                gone.push(target(key));
            }
            if let Some(chain) = chain {
                come.push(format!("{} : goto only_from_{chain}", target(key)));
                self.keys.insert(*key, chain);
            }
        }
        for (map, [gone, come]) in maps {
            command(&mut script, family, "delete", map, &gone);
            command(&mut script, family, "add", map, &come);
        }
        script
    }

    /// Whether more than `limit` chains are no longer used.
    pub fn has_unused_chains(&self, limit: usize) -> bool {
        self.chains.len() > limit && self.chains.len() > limit + BTreeSet::from_iter(self.keys.values()).len()
    }

    /// The number of the chain for these ranges, which is created if it is missing.
    fn chain(&mut self, family: Family, sources: &[IpNet], script: &mut String) -> usize {
        if let Some(known) = self.chains.iter().position(|known| known == sources) {
            return known;
        }
        let number = self.chains.len();
        self.chains.push(sources.to_vec());
        let ranges = sources.iter().map(IpNet::to_string).collect::<Vec<_>>().join(", ");
        let ip = header(family);
        // nft rejects empty sets.
        let admitted = if ranges.is_empty() { String::new() } else { format!("  {ip} saddr {{ {ranges} }} return\n") };
        writeln!(script, "table {ip} {TABLE} {{\n chain only_from_{number} {{\n{admitted}  drop\n }}\n}}")
            .expect("a String takes everything");
        number
    }
}

/// Declares map and chains. They run before load balancing, also before IPVS. Restricted node ports lead to a Gateway's
/// proxy on this node, so their packets always pass the input hook.
pub fn base(family: Family) -> String {
    let (ip, kind) = (header(family), address_type(family));
    let of_protocol = |protocol| {
        let asked = format!("ct original {ip} daddr . meta l4proto . ct original proto-dst");
        format!("  meta l4proto {protocol} {asked} vmap @restricted\n")
    };
    format!(
        " map restricted {{ type {kind} . inet_proto . inet_service : verdict; }}
 chain admit {{
  ct state != new return
{} }}
 map restricted_ports {{ type inet_proto . inet_service : verdict; }}
 chain admit_node_ports {{
  type filter hook input priority 0; policy accept;
  ct state new meta l4proto tcp meta l4proto . ct original proto-dst vmap @restricted_ports
 }}
{}{}{}",
        Protocol::ALL.map(nft_protocol).map(of_protocol).concat(),
        hook("filter", "admit", "input", 0),
        hook("filter", "admit", "forward", 0),
        hook("filter", "admit", "output", -150),
    )
}
