//! Service rules as iptables chains. Pure.
//!
//! iptables has no maps: a packet is compared with one Service after the other. Each frontend has a chain that picks
//! an endpoint, and a second one if clients inside the cluster have other endpoints. Only changed chains are written.

use std::{
    collections::BTreeSet,
    net::{IpAddr, Ipv6Addr, SocketAddr},
};

use base64::{Engine as _, prelude::BASE64_URL_SAFE_NO_PAD};
use ipnet::IpNet;
use netfilter::{Chains, iptables::ChainPrefixes, loopback};
use objects::ip_family::Family;

use crate::{
    dataplane::ConnectionCounts,
    nftables::{MASQUERADE_MARK, Ranges, nft_protocol},
    rules::{Backend, Frontend, Origin, Protocol, Rule, RuleSet, ServiceKey},
};

pub const NAMES: ChainPrefixes = &["FORESTAY-", "FSVC-", "FSVT", "FSVU", "FSVS", "FSVt", "FSVu", "FSVs"];
/// Jumps from the kernel's chains to ours.
const HOOKS: [(&str, &str, &str); 6] = [
    ("nat", "PREROUTING", "-j FORESTAY-SERVICES"),
    ("nat", "OUTPUT", "-j FORESTAY-SERVICES"),
    ("nat", "POSTROUTING", "-j FORESTAY-MASQUERADE"),
    ("filter", "INPUT", "-j FORESTAY-GUARD"),
    ("filter", "FORWARD", "-j FORESTAY-GUARD"),
    ("filter", "OUTPUT", "-j FORESTAY-GUARD"),
];
const FROM_NODE: &str = "-m addrtype --src-type LOCAL ";

/// The chains for these rules; those for SCTP only if the kernel supports it.
pub fn chains(ranges: &Ranges, rules: &RuleSet, has_sctp: bool) -> Chains {
    let is_taken = |key: &Frontend| has_sctp || key.protocol != Protocol::Sctp;
    let rules: Vec<(&Frontend, &Rule)> = rules.iter().filter(|(key, _)| is_taken(key)).collect();
    let mut chains = Chains::new(NAMES);
    for (table, chain, rule) in HOOKS {
        chains.add(table, chain, rule);
    }
    dispatch(&mut chains, ranges, &rules);
    masquerade(&mut chains, ranges, &rules);
    guard(&mut chains, ranges, &rules);
    chains
}

/// Load balancing: picks the endpoint of a new connection.
fn dispatch(chains: &mut Chains, ranges: &Ranges, rules: &[(&Frontend, &Rule)]) {
    chains.set("nat", "FORESTAY-NODE-PORTS", Vec::new());
    for (key, rule) in rules {
        let dispatcher = if key.address.is_some() { "FORESTAY-SERVICES" } else { "FORESTAY-NODE-PORTS" };
        let sources = rule.backends.source_ranges.as_deref();
        let mut lead = |from: Vec<String>, name: String, backends: &[Backend], masquerade| {
            if !backends.is_empty() {
                from.iter().for_each(|from| chains.add("nat", dispatcher, format!("{from}{} -j {name}", matches(key))));
                chains.set("nat", &name, choice(&name, key.protocol, backends, rule.affinity_seconds, masquerade));
            }
        };
        if let Some(inside) = &rule.backends.internal {
            // Other nodes may have no route to the node's source address. Pods keep theirs.
            lead(from_inside(ranges.pods, sources), inside_name(key), inside, Some(FROM_NODE));
        }
        lead(from(sources), chain_name(key), &rule.backends, rule.masquerade.then_some(""));
    }
    chains.add("nat", "FORESTAY-SERVICES", format!("-d {} -j RETURN", ranges.services));
    let loopback = loopback(ranges.family());
    let node = format!("! -d {loopback} -m addrtype --dst-type LOCAL -j FORESTAY-NODE-PORTS");
    chains.add("nat", "FORESTAY-SERVICES", node);
}

/// The source matches for the allowed clients, one rule for each.
fn from(sources: Option<&[IpNet]>) -> Vec<String> {
    match sources {
        Some(sources) => sources.iter().map(|range| format!("-s {range} ")).collect(),
        None => vec![String::new()],
    }
}

/// The same for clients inside the cluster: pods, and this node.
fn from_inside(pods: Option<IpNet>, sources: Option<&[IpNet]>) -> Vec<String> {
    let served = |pods: IpNet| match sources {
        // Overlapping ranges always contain one another.
        Some(sources) => {
            let smaller = |range: &IpNet| if pods.contains(range) { *range } else { pods };
            sources.iter().filter(|range| pods.contains(*range) || range.contains(&pods)).map(smaller).collect()
        }
        None => vec![pods],
    };
    let pods = pods.map(served).unwrap_or_default();
    let node = from(sources).into_iter().map(|from| format!("{from}{FROM_NODE}"));
    pods.iter().map(|range| format!("-s {range} ")).chain(node).collect()
}

/// Masquerades connections whose replies would not return through this node otherwise.
fn masquerade(chains: &mut Chains, ranges: &Ranges, rules: &[(&Frontend, &Rule)]) {
    let mut add = |rule: String| chains.add("nat", "FORESTAY-MASQUERADE", rule);
    add("-m conntrack ! --ctstate DNAT -j RETURN".to_owned());
    let backends = rules.iter().flat_map(|(_, rule)| rule.backends.all_backends());
    let single = ranges.family().prefix_max();
    let local: BTreeSet<IpAddr> =
        backends.filter(|backend| backend.is_local).map(|backend| backend.address.ip()).collect();
    for ip in local {
        // Hairpin: a pod that connects to itself. Replies of other local pods pass through this node anyway.
        add(format!("-s {ip}/{single} -d {ip}/{single} -j MASQUERADE"));
        add(format!("-d {ip}/{single} -j RETURN"));
    }
    add(format!("-m mark --mark {MASQUERADE_MARK}/{MASQUERADE_MARK} -j MASQUERADE --random"));
    if let Some(pods) = ranges.pods {
        let from_outside = format!("! -s {pods} -m addrtype ! --src-type LOCAL");
        add(format!("{from_outside} -m conntrack --ctorigdst {} -j MASQUERADE --random", ranges.services));
    }
}

/// Rejects or drops connections to a Service without endpoints, or from a source that it does not allow.
fn guard(chains: &mut Chains, ranges: &Ranges, rules: &[(&Frontend, &Rule)]) {
    chains.add("filter", "FORESTAY-REFUSE", "-p tcp -j REJECT --reject-with tcp-reset");
    chains.add("filter", "FORESTAY-REFUSE", "-j REJECT");
    let to_node = format!(
        "! -d {} -m addrtype --dst-type LOCAL -m conntrack --ctstate NEW -m conntrack ! --ctstate DNAT ",
        loopback(ranges.family())
    );
    for (key, Rule { backends, .. }) in rules {
        let is_restricted = backends.source_ranges.is_some() && !backends.is_empty();
        let verdict = if backends.drops() || is_restricted {
            "DROP"
        } else if backends.is_empty() && key.address.is_none_or(|address| !ranges.services.contains(&address)) {
            "FORESTAY-REFUSE"
        } else {
            continue;
        };
        let to = if key.address.is_some() { "" } else { to_node.as_str() };
        chains.add("filter", "FORESTAY-GUARD", format!("{to}{} -j {verdict}", matches(key)));
    }
    chains.add("filter", "FORESTAY-GUARD", format!("-d {} -j FORESTAY-REFUSE", ranges.services));
}

/// The rules of a chain that picks one of these endpoints. `masquerade` matches the clients that are masqueraded.
fn choice(
    chain: &str,
    protocol: Protocol,
    backends: &[Backend],
    affinity_seconds: Option<u32>,
    masquerade: Option<&str>,
) -> Vec<String> {
    let protocol = nft_protocol(protocol);
    let mut rules = Vec::new();
    if let Some(from) = masquerade {
        rules.push(format!("{from}-j MARK --set-xmark {MASQUERADE_MARK}/{MASQUERADE_MARK}"));
    }
    let lead = |condition: &str, backend: &Backend| {
        format!("-p {protocol}{condition} -j DNAT --to-destination {}", backend.address)
    };
    // The kernel keeps the list of an endpoint's clients while a rule refers to it.
    let clients = |backend: &Backend| {
        let (ip, port) = (backend.address.ip(), backend.address.port());
        format!(" -m recent --name {chain}-{ip}-{port} --rsource")
    };
    if let Some(seconds) = affinity_seconds {
        let known = |backend| lead(&format!("{} --update --seconds {seconds} --reap", clients(backend)), backend);
        rules.extend(backends.iter().map(known));
    }
    for (at, backend) in backends.iter().enumerate() {
        let left = backends.len() - at;
        let mut condition = String::new();
        if left > 1 {
            condition += &format!(" -m statistic --mode random --probability {:.10}", 1.0 / left as f64);
        }
        if affinity_seconds.is_some() {
            condition += &format!("{} --set", clients(backend));
        }
        rules.push(lead(&condition, backend));
    }
    rules
}

fn matches(key: &Frontend) -> String {
    let to = key.address.map(|address| format!("-d {} ", IpNet::from(address))).unwrap_or_default();
    format!("{to}-p {} --dport {}", nft_protocol(key.protocol), key.port)
}

/// As in FSVC-10.96.0.10-80-T. The kernel allows 28 characters, and the longest name has that many.
///
/// An IPv6 address is longer: its name has the protocol's letter, and then address and port as base64.
fn chain_name(key: &Frontend) -> String {
    if let Some(IpAddr::V6(address)) = key.address {
        let bytes = [&address.octets()[..], &key.port.to_be_bytes()].concat();
        return format!("FSV{}{}", &key.protocol.name()[..1], BASE64_URL_SAFE_NO_PAD.encode(bytes));
    }
    let address = key.address.map_or_else(|| "NODE".to_owned(), |address| address.to_string());
    format!("FSVC-{address}-{}-{}", key.port, &key.protocol.name()[..1])
}

/// As in FSVC-10.96.0.10-80-t: the lower-case letter needs no additional character.
fn inside_name(key: &Frontend) -> String {
    let mut name = chain_name(key);
    if key.address.is_some_and(|address| address.is_ipv6()) {
        return format!("FSV{}{}", name[3..4].to_ascii_lowercase(), &name[4..]);
    }
    let protocol = name.pop().map(|letter| letter.to_ascii_lowercase());
    name.extend(protocol);
    name
}

/// The frontend of a chain.
fn key_of(chain: &str) -> Option<Frontend> {
    let named = |letter: &str| {
        let letter = letter.to_ascii_uppercase();
        Protocol::ALL.into_iter().find(|known| known.name().starts_with(&letter))
    };
    let Some(words) = chain.strip_prefix("FSVC-") else {
        let (letter, place) = chain.strip_prefix("FSV")?.split_at_checked(1)?;
        let bytes = BASE64_URL_SAFE_NO_PAD.decode(place).ok()?;
        let (address, port) = bytes.split_first_chunk::<16>()?;
        let port = u16::from_be_bytes(port.try_into().ok()?);
        return Some(Frontend { address: Some(Ipv6Addr::from(*address).into()), protocol: named(letter)?, port });
    };
    let mut words = words.split('-');
    let (address, port, protocol) = (words.next()?, words.next()?, named(words.next()?)?);
    Some(Frontend { address: address.parse().ok(), protocol, port: port.parse().ok()? })
}

/// Reads connection counts from `iptables-save --counters`.
///
/// Only the first packet of a connection passes these chains.
pub fn connections(saved: &str) -> ConnectionCounts {
    let given = |line: &str| {
        let (packets, rule) = line.strip_prefix('[')?.split_once(':')?;
        let (chain, rule) = rule.split_once("] -A ")?.1.split_once(' ')?;
        Some((key_of(chain).filter(|_| rule.contains("-j DNAT"))?, packets.parse::<u64>().ok()?))
    };
    let mut sums = ConnectionCounts::new();
    for (key, connections) in saved.lines().filter_map(given) {
        *sums.entry(key).or_default() += connections;
    }
    sums
}

/// Rules that use every iptables feature the proxy needs.
pub fn probe_rules(family: Family) -> RuleSet {
    let host = |host: u8| match family {
        Family::IPv4 => IpAddr::from([10, 0, 0, host]),
        Family::IPv6 => IpAddr::from([0xfd00, 0, 0, 0, 0, 0, 0, host.into()]),
    };
    let backends = [1, 2].map(|number| Backend { address: SocketAddr::new(host(number), 80), is_local: true });
    let rule = Rule {
        service: ServiceKey { namespace: String::new(), name: String::new() },
        origin: Origin::Allocated,
        port_name: String::new(),
        backends: backends.into_iter().collect(),
        affinity_seconds: Some(1),
        masquerade: true,
    };
    Protocol::ALL.map(|protocol| (Frontend { address: None, protocol, port: 80 }, rule.clone())).into()
}

#[cfg(test)]
#[path = "chains_tests.rs"]
mod tests;
