//! The kernel's table as nft scripts. Pure.
//!
//! `meta priority` holds the class of a peer, then the number of a list of ports: nftables has no variables. The hooks
//! run before those where other programs classify packets for queueing (`mangle`), and leave it at zero.
//!
//! Who began a connection with whom is read from connection tracking, which knows both ends before and after address
//! translation. So Services do not hide peers, and replies are judged as what they reply to: a changed policy also ends
//! connections on which only replies are sent.

use std::{collections::BTreeMap, fmt::Write as _, net::IpAddr};

use super::{
    elements::{ALL_PORTS, Elements, Isolation, NO_CLASS, Number},
    objects::{Direction, INTERFACE_PREFIX, PortRange},
};
use crate::{nftables::nft_protocol, rules::Protocol};

pub const TABLE: &str = "forestay_policies";
/// Before `mangle` (-150), and before source addresses are translated.
pub(super) const PRIORITY: i32 = -160;
/// Elements per command: nft parses several short lines faster than a long one.
const ELEMENTS_MAX: usize = 1000;
/// nft accepts comments of up to 128 bytes.
const COMMENT_MAX: usize = 120;

/// Where packets of pods are judged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hook {
    Forward,
    /// IPVS sends packets to Services on from the input hook. They do not pass the forward hook.
    Postrouting,
}

/// The script that replaces the table.
pub fn rebuild(hook: Hook, elements: &Elements) -> String {
    let mut batch = Batch::default();
    elements.pods.all().for_each(|change| batch.pod(change));
    elements.peers.all().for_each(|change| batch.peer(change));
    elements.allowed.all().for_each(|change| batch.allowed(change));
    elements.ports.all().for_each(|change| batch.ports(change));
    batch.blocks(elements);
    base(hook) + &batch.script()
}

/// The script for what has changed; empty if nothing has.
pub fn change(elements: &Elements) -> String {
    let mut batch = Batch::default();
    elements.pods.changes().for_each(|change| batch.pod(change));
    elements.peers.changes().for_each(|change| batch.peer(change));
    elements.allowed.changes().for_each(|change| batch.allowed(change));
    elements.ports.changes().for_each(|change| batch.ports(change));
    let mut script = String::new();
    if elements.blocks.changes().next().is_some() {
        // nft reads all ranges to change one, so replacing them takes no longer.
        for family in ["ipv4", "ipv6"] {
            writeln!(script, "flush map inet {TABLE} blocks_{family}").expect("a String takes everything");
        }
        batch.blocks(elements);
    }
    script + &batch.script()
}

/// Declares the table, without elements. It drops all packets of pods that it does not know.
pub fn base(hook: Hook) -> String {
    let hook = match hook {
        Hook::Forward => "forward",
        Hook::Postrouting => "postrouting",
    };
    // What the node itself sends to its pods passes only the second, and has no incoming interface.
    let of_node = if hook == "postrouting" { "  iif 0 accept\n" } else { "" };
    let ranges = Protocol::ALL.map(nft_protocol);
    let range_sets =
        ranges.map(|protocol| format!(" set {protocol}_ranges {{ type classid . inet_service; flags interval; }}\n"));
    let open_port = ranges.map(|protocol| {
        format!("  meta l4proto {protocol} meta priority . meta l4proto . ct reply proto-src @ports goto allowed\n")
    });
    let open_range = ranges.map(|protocol| {
        format!("  meta l4proto {protocol} meta priority . ct reply proto-src @{protocol}_ranges goto allowed\n")
    });
    format!(
        "add table inet {TABLE}
delete table inet {TABLE}
table inet {TABLE} {{
 set pods {{ type ifname; }}
 set ingress_pods {{ type ifname; }}
 set egress_pods {{ type ifname; }}
 set itself {{ type ifname . ifname; }}
 map peers_ipv4 {{ type ipv4_addr : classid; }}
 map peers_ipv6 {{ type ipv6_addr : classid; }}
 map blocks_ipv4 {{ type ipv4_addr : classid; flags interval; }}
 map blocks_ipv6 {{ type ipv6_addr : classid; flags interval; }}
 map ingress {{ type ifname . classid : classid; }}
 map egress {{ type ifname . classid : classid; }}
 set ports {{ type classid . inet_proto . inet_service; }}
{} chain allowed {{
  meta priority set none
 }}
 chain denied {{
  iifname . oifname @itself goto allowed
  counter drop
 }}
 chain open_ports {{
  meta priority {all} goto allowed
{}{}  goto denied
 }}
{}{}{}{}{}{} chain connections {{
  ct state related accept
  iifname \"{INTERFACE_PREFIX}*\" iifname != @pods counter drop
  oifname \"{INTERFACE_PREFIX}*\" oifname != @pods counter drop
  ct direction original iifname @egress_pods jump egress
  ct direction original oifname @ingress_pods jump ingress
  ct direction reply oifname @egress_pods jump egress_replies
  ct direction reply iifname @ingress_pods jump ingress_replies
  ct state invalid,untracked iifname @egress_pods counter drop
  ct state invalid,untracked oifname @ingress_pods counter drop
 }}
 chain {hook} {{
  type filter hook {hook} priority {PRIORITY}; policy accept;
{of_node}  jump connections
 }}
 chain prerouting {{
  type filter hook prerouting priority {PRIORITY}; policy accept;
  iifname \"{INTERFACE_PREFIX}*\" jump sources
 }}
 chain sources {{
  ip6 saddr {{ ::, fe80::/10 }} return
  fib saddr . iif oif missing counter drop
 }}
}}
",
        range_sets.concat(),
        open_port.concat(),
        open_range.concat(),
        class_of("client", "original"),
        class_of("server", "reply"),
        judge("ingress", "ingress", "client", "oifname"),
        judge("ingress_replies", "ingress", "client", "iifname"),
        judge("egress", "egress", "server", "iifname"),
        judge("egress_replies", "egress", "server", "oifname"),
        all = number(ALL_PORTS),
    )
}

/// A chain that finds the class of one end of a connection.
fn class_of(end: &str, direction: &str) -> String {
    let mut chain = format!(" chain {end} {{\n  meta priority set none\n");
    for (family, address) in [("ipv4", "ip"), ("ipv6", "ip6")] {
        // The classes of pods include what applies to their ranges.
        for map in ["blocks", "peers"] {
            writeln!(chain, "  meta priority set ct {direction} {address} saddr map @{map}_{family}")
                .expect("a String takes everything");
        }
    }
    chain + " }\n"
}

/// A chain that finds the ports which the pod behind an interface allows: for the class of its peer, or for everybody.
fn judge(chain: &str, map: &str, peer: &str, interface: &str) -> String {
    let open = format!("  meta priority set {interface} . meta priority map @{map} goto open_ports\n");
    format!(" chain {chain} {{\n  jump {peer}\n{open}  meta priority set none\n{open}  goto denied\n }}\n")
}

/// Elements to delete and to add, by set or map.
#[derive(Default)]
struct Batch {
    delete: BTreeMap<String, Vec<String>>,
    add: BTreeMap<String, Vec<String>>,
}

/// A key with its value before and now.
type Changed<'a, K, V> = (&'a K, Option<&'a V>, Option<&'a V>);

impl Batch {
    fn delete(&mut self, set: impl Into<String>, element: String) {
        self.delete.entry(set.into()).or_default().push(element);
    }

    fn add(&mut self, set: impl Into<String>, element: String) {
        self.add.entry(set.into()).or_default().push(element);
    }

    fn pod(&mut self, (interface, before, now): Changed<'_, String, Isolation>) {
        let interface = format!("\"{interface}\"");
        let sets = |isolation: Option<&Isolation>| {
            let (ingress, egress) = isolation.map_or((false, false), |isolation| (isolation.ingress, isolation.egress));
            [
                ("pods", isolation.is_some()),
                ("itself", ingress || egress),
                ("ingress_pods", ingress),
                ("egress_pods", egress),
            ]
        };
        for ((set, was_in), (_, is_in)) in sets(before).into_iter().zip(sets(now)) {
            let key = if set == "itself" { format!("{interface} . {interface}") } else { interface.clone() };
            match (was_in, is_in, now) {
                (true, false, _) => self.delete(set, key),
                (false, true, Some(Isolation { pod, .. })) if set == "pods" => {
                    self.add(set, format!("{key} comment \"{}\"", comment(pod)));
                }
                (false, true, _) => self.add(set, key),
                _ => {}
            }
        }
    }

    fn peer(&mut self, (address, before, now): Changed<'_, IpAddr, Number>) {
        self.value(format!("peers_{}", family(*address)), address.to_string(), before, now);
    }

    fn allowed(&mut self, (key, before, now): Changed<'_, (Direction, String, Number), Number>) {
        let (direction, interface, class) = key;
        let map = match direction {
            Direction::Ingress => "ingress",
            Direction::Egress => "egress",
        };
        self.value(map.to_owned(), format!("\"{interface}\" . {}", number(*class)), before, now);
    }

    fn value(&mut self, map: String, key: String, before: Option<&Number>, now: Option<&Number>) {
        if before.is_some() {
            self.delete(map.clone(), key.clone());
        }
        if let Some(now) = now {
            self.add(map, format!("{key} : {}", number(*now)));
        }
    }

    fn ports(&mut self, ((list, range), before, now): Changed<'_, (Number, PortRange), ()>) {
        let (protocol, PortRange { first, last, .. }) = (nft_protocol(range.protocol), *range);
        let (set, element) = match first == last {
            true => ("ports".to_owned(), format!("{} . {protocol} . {first}", number(*list))),
            false => (format!("{protocol}_ranges"), format!("{} . {first}-{last}", number(*list))),
        };
        match (before, now) {
            (Some(()), None) => self.delete(set, element),
            _ => self.add(set, element),
        }
    }

    fn blocks(&mut self, elements: &Elements) {
        for ((first, last), class) in elements.blocks.now() {
            let range = if first == last { first.to_string() } else { format!("{first}-{last}") };
            self.add(format!("blocks_{}", family(*first)), format!("{range} : {}", number(*class)));
        }
    }

    /// Deletions come first: an element whose value changes is deleted and added.
    fn script(&self) -> String {
        let mut script = String::new();
        for (verb, sets) in [("delete", &self.delete), ("add", &self.add)] {
            for (set, elements) in sets {
                for part in elements.chunks(ELEMENTS_MAX) {
                    writeln!(script, "{verb} element inet {TABLE} {set} {{ {} }}", part.join(", "))
                        .expect("a String takes everything");
                }
            }
        }
        script
    }
}

fn family(address: IpAddr) -> &'static str {
    if address.is_ipv4() { "ipv4" } else { "ipv6" }
}

/// A number in the form of traffic classes, which `meta priority` has.
pub(super) fn number(number: Number) -> String {
    if number == NO_CLASS { "none".to_owned() } else { format!("{:x}:{:x}", number >> 16, number & 0xffff) }
}

fn comment(pod: &str) -> String {
    pod.chars().filter(|letter| letter.is_ascii_alphanumeric() || "-./".contains(*letter)).take(COMMENT_MAX).collect()
}

#[cfg(test)]
#[path = "script_tests.rs"]
pub(super) mod tests;
