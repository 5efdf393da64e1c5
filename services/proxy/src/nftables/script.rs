//! Service rules as an nft script. Pure: it tracks what was applied, and never asks the kernel.

use std::fmt::Write as _;

use ipnet::IpNet;
pub(crate) use netfilter::MASQUERADE_MARK;
use netfilter::{header, loopback};
use objects::ip_family::{Cidrs, Family};

use super::{
    affinity::AffinityEntries,
    balancer::{Balancer, ClientScope},
    gateway_ports,
    set_elements::{self, ElementCounts, Elements},
    source_ranges::{self, SourceRangeFilter},
};
use crate::{
    diff::Changes,
    rules::{Frontend, Protocol, RuleSet},
};

pub const TABLE: &str = "forestay_proxy";
/// Elements per command: nft parses several short lines faster than a long one.
const ELEMENTS_MAX: usize = 1000;

/// The address ranges of the cluster in one IP family. Each family has a table of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ranges {
    pub services: IpNet,
    /// If known, connections to Services from outside of it are masqueraded.
    pub pods: Option<IpNet>,
}

impl Ranges {
    /// Those of each family that Services have.
    pub fn of(services: Cidrs, pods: Option<Cidrs>) -> Vec<Self> {
        let of_family = |services| Self { services, pods: pods.and_then(|pods| pods.of(Family::of_network(services))) };
        services.iter().map(of_family).collect()
    }

    pub fn family(&self) -> Family {
        Family::of_network(self.services)
    }
}

/// The state of the kernel's table, as applied.
#[derive(Clone, Debug)]
pub struct TableState {
    balancer: Balancer,
    pub set_elements: ElementCounts,
    source_ranges: SourceRangeFilter,
    elements: Elements,
}

impl TableState {
    /// An empty table for these clients. `elements` gives the set elements that a rule needs.
    pub fn new(clients: ClientScope, family: Family, elements: Elements) -> Self {
        Self {
            balancer: Balancer::new(clients, family),
            set_elements: ElementCounts::default(),
            source_ranges: SourceRangeFilter::default(),
            elements,
        }
    }

    /// The nft script for a change. `affinity` has the current session affinity.
    pub fn change(&mut self, ranges: &Ranges, changes: &Changes, affinity: &AffinityEntries) -> String {
        let balancer = self.balancer.change(changes, affinity);
        let sets = self.set_elements.change(ranges, changes, self.elements);
        [balancer, sets, self.source_ranges.change(ranges.family(), changes)].concat()
    }

    /// Affinity entries of the table that these changes may make stale, or have made stale.
    ///
    /// # Errors
    /// Where the table does not exist.
    pub async fn affinity(&self, family: Family, changes: &Changes) -> anyhow::Result<AffinityEntries> {
        let keys = AffinityEntries::needed_for(changes).filter(|key| self.balancer.has_affinity(key));
        super::list_affinity(family, keys).await
    }

    /// Changes never delete chains, so a Service that keeps changing its affinity or source ranges would fill the table.
    pub fn has_many_unused_chains(&self) -> bool {
        const UNUSED_MAX: usize = 1000;
        self.balancer.has_unused_chains(UNUSED_MAX) || self.source_ranges.has_unused_chains(UNUSED_MAX)
    }

    /// An empty table for all clients.
    pub fn for_all(family: Family) -> Self {
        Self::new(ClientScope::All, family, set_elements::elements)
    }
}

/// The script that replaces the table with exactly these rules, and the resulting state.
pub fn rebuild(ranges: &Ranges, rules: &RuleSet) -> (String, TableState) {
    let changes = crate::diff::diff(&RuleSet::new(), rules);
    let mut table_state = TableState::for_all(ranges.family());
    let elements = table_state.change(ranges, &changes, &AffinityEntries::default());
    (base(ranges) + &elements, table_state)
}

/// The script that deletes the table; harmless if there is none.
pub fn removal(family: Family) -> String {
    let ip = header(family);
    format!("add table {ip} {TABLE}\ndelete table {ip} {TABLE}\n")
}

/// Declares the table, without elements.
fn base(ranges: &Ranges) -> String {
    let Ranges { services, pods } = ranges;
    let (family, ip) = (ranges.family(), header(ranges.family()));
    let from_outside = match pods {
        Some(pods) => format!(
            "  ct status dnat ct original {ip} daddr {services} {ip} saddr != {pods} fib saddr type != local \
             {ip} daddr != @local_endpoints masquerade fully-random\n"
        ),
        None => String::new(),
    };
    let (sets, balancer, guard) = (set_elements::sets(family), ClientScope::All.base(ranges), guard(services, "", 0));
    format!(
        "{}table {ip} {TABLE} {{
{sets}{balancer} chain postrouting {{
  type nat hook postrouting priority 90; policy accept;
  ct status dnat jump remember
  ct status dnat {ip} saddr . {ip} daddr @hairpin masquerade
  meta mark and {MASQUERADE_MARK} == {MASQUERADE_MARK} {ip} daddr != @local_endpoints masquerade fully-random
{from_outside} }}
{guard}}}
",
        removal(family)
    )
}

/// Chains that reject or drop connections to a Service without endpoints, or from a source that it does not allow.
/// `input_priority` must place them after load balancing for packets to this machine.
pub fn guard(services: &IpNet, more: &str, input_priority: i32) -> String {
    let family = Family::of_network(*services);
    let (ip, loopback) = (header(family), loopback(family));
    let to_node = format!("{ip} daddr != {loopback} fib daddr type local");
    format!(
        " chain refuse {{
  meta l4proto tcp reject with tcp reset
  reject
 }}
 chain unserved {{
  ct status dnat return
  {ip} daddr . meta l4proto . th dport @dropped drop
  meta l4proto . th dport @dropped_ports {to_node} drop
  meta l4proto . th dport @rejected_ports {to_node} goto refuse
 }}
 chain guard {{
  ct state new jump unserved
  {ip} daddr {services} goto refuse
{more}  {ip} daddr . meta l4proto . th dport @rejected goto refuse
 }}
{}{}{}{}{}",
        hook("filter", "guard", "input", input_priority),
        hook("filter", "guard", "forward", 0),
        hook("filter", "guard", "output", 0),
        source_ranges::base(family),
        gateway_ports::base(family)
    )
}

/// A base chain that jumps from a netfilter hook to a chain of the table.
pub fn hook(kind: &str, chain: &str, hook: &str, priority: i32) -> String {
    format!(
        " chain {chain}_{hook} {{\n  type {kind} hook {hook} priority {priority}; policy accept;\n  jump {chain}\n }}\n"
    )
}

/// A frontend as a key of nft maps.
pub fn target(key: &Frontend) -> String {
    let (protocol, port) = (nft_protocol(key.protocol), key.port);
    match key.address {
        Some(address) => format!("{address} . {protocol} . {port}"),
        None => format!("{protocol} . {port}"),
    }
}

pub fn nft_protocol(protocol: Protocol) -> &'static str {
    match protocol {
        Protocol::Tcp => "tcp",
        Protocol::Udp => "udp",
        Protocol::Sctp => "sctp",
    }
}

/// Adds or deletes elements of a map or set.
pub fn command(script: &mut String, family: Family, verb: &str, map: &str, elements: &[String]) {
    for part in elements.chunks(ELEMENTS_MAX) {
        writeln!(script, "{verb} element {} {TABLE} {map} {{ {} }}", header(family), part.join(", "))
            .expect("a String takes everything");
    }
}

#[cfg(test)]
#[path = "script_tests.rs"]
mod tests;
