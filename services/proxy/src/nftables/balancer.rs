//! Load balancing between a Service's endpoints with nft maps and chains. Pure.
//!
//! Endpoints are elements of shared maps, so that most changes only touch elements. The map `services` leads a
//! frontend to the chain for its number of endpoints. That chain picks a random index, and finds the endpoint under
//! (frontend, index) in `endpoints_tcp`. There is one chain per protocol, number of endpoints, affinity and
//! masquerading, not per Service. Node ports have maps of their own, and so have frontends with other endpoints for
//! clients inside the cluster.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use netfilter::{address_type, header, loopback};
use objects::ip_family::Family;

use super::{
    affinity::{AffinityEntries, MapElement},
    client_maps,
    script::{MASQUERADE_MARK, Ranges, TABLE, command, hook, nft_protocol, target},
};
use crate::{
    diff::Changes,
    rules::{Backend, Frontend, Protocol, Rule},
};

/// Affinity entries of all Services together; for IPv6 of each frontend. Beyond it new clients are served without affinity.
pub const AFFINITY_MAX: usize = 65535;

/// The map that leads a connection to its chain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum DispatchMap {
    Service,
    /// For clients inside the cluster, where they have other endpoints.
    Internal,
    NodePort,
    /// The same as `Internal`, for node ports.
    InternalNodePort,
}

/// A chain that picks one of `endpoints` endpoints.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Chain {
    dispatch_map: DispatchMap,
    protocol: Protocol,
    masquerade: bool,
    endpoints: usize,
    affinity_seconds: Option<u32>,
}

/// Which clients the table serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientScope {
    All,
    /// Only clients inside the cluster, and only where they have other endpoints. IPVS serves all others.
    Internal,
}

/// The state of the kernel's maps and chains, as applied.
#[derive(Clone, Debug)]
pub struct Balancer {
    clients: ClientScope,
    family: Family,
    /// Endpoints by their index.
    slots: HashMap<(DispatchMap, Frontend), Vec<Backend>>,
    chains: BTreeMap<(DispatchMap, Frontend), Chain>,
    /// Frontends with session affinity, with its duration.
    sticky: BTreeMap<Frontend, u32>,
    known_chains: BTreeSet<Chain>,
    known_timeouts: BTreeSet<u32>,
}

/// Element commands, grouped by map.
#[derive(Default)]
struct Elements {
    delete: BTreeMap<String, Vec<String>>,
    add: BTreeMap<String, Vec<String>>,
    /// Commands that delete what no element leads to any more.
    cleanup: String,
}

/// The nft script that deletes the affinity of clients whose backend was removed.
pub fn delete_stale_affinity(family: Family, changes: &Changes, affinity: &AffinityEntries) -> String {
    let mut stale: BTreeMap<String, [Vec<String>; 2]> = BTreeMap::new();
    for MapElement { map, key, value } in affinity.stale(changes) {
        let [known, clients] = stale.entry(map).or_default();
        // Deleting a missing element fails the whole transaction. The entry may have expired, so add it first.
        known.push(format!("{key} : {value}"));
        clients.push(key);
    }
    let mut script = String::new();
    for (map, [known, clients]) in &stale {
        command(&mut script, family, "add", map, known);
        command(&mut script, family, "delete", map, clients);
    }
    script
}

impl Balancer {
    pub fn new(clients: ClientScope, family: Family) -> Self {
        Self {
            clients,
            family,
            slots: HashMap::new(),
            chains: BTreeMap::new(),
            sticky: BTreeMap::new(),
            known_chains: BTreeSet::new(),
            known_timeouts: BTreeSet::new(),
        }
    }

    /// Whether more than `limit` chains are no longer used.
    pub fn has_unused_chains(&self, limit: usize) -> bool {
        let known = self.known_chains.len();
        known > limit && known > limit + BTreeSet::from_iter(self.chains.values()).len()
    }

    /// Whether the table remembers the clients of a frontend.
    pub fn has_affinity(&self, key: &Frontend) -> bool {
        self.sticky.contains_key(key)
    }

    /// The nft script for a change. `affinity` has the current session affinity.
    pub fn change(&mut self, changes: &Changes, affinity: &AffinityEntries) -> String {
        let (mut script, mut elements) = (String::new(), Elements::default());
        for (key, change) in &changes.0 {
            self.set(key, change.after.as_ref(), &mut script, &mut elements);
        }
        script.push_str(&delete_stale_affinity(self.family, changes, affinity));
        elements.write(self.family, &mut script);
        script
    }

    /// Updates one frontend to its new rule.
    fn set(&mut self, key: &Frontend, rule: Option<&Rule>, script: &mut String, elements: &mut Elements) {
        let affinity_seconds = rule.and_then(|rule| rule.affinity_seconds);
        let chain = |dispatch_map, masquerade| Chain {
            dispatch_map,
            protocol: key.protocol,
            masquerade,
            endpoints: 0,
            affinity_seconds,
        };
        let outside =
            rule.filter(|_| self.clients == ClientScope::All).map(|rule| rule.backends.for_external_clients());
        let outside = outside.unwrap_or_default();
        let inside = rule.and_then(|rule| rule.backends.internal.as_deref()).unwrap_or_default();
        let masquerade = rule.is_some_and(|rule| rule.masquerade);
        self.set_endpoints(key, outside, chain(DispatchMap::of(key), masquerade), script, elements);
        self.set_endpoints(key, inside, chain(DispatchMap::internal(key), false), script, elements);
        let affinity_seconds = affinity_seconds.filter(|_| !outside.is_empty() || !inside.is_empty());
        self.set_affinity(key, affinity_seconds, script, elements);
    }

    /// Updates the endpoints of a frontend in one dispatch map.
    fn set_endpoints(
        &mut self,
        key: &Frontend,
        wanted: &[Backend],
        chain: Chain,
        script: &mut String,
        elements: &mut Elements,
    ) {
        let place = (chain.dispatch_map, *key);
        let old_slots = self.slots.remove(&place).unwrap_or_default();
        let slots = assign_slots(&old_slots, wanted);
        self.set_slots(place, &old_slots, &slots, elements);
        let chain = (!slots.is_empty()).then_some(Chain { endpoints: slots.len(), ..chain });
        self.set_chain(place, chain, script, elements);
        if !slots.is_empty() {
            self.slots.insert(place, slots);
        }
    }

    fn set_slots(
        &mut self,
        (dispatch_map, key): (DispatchMap, Frontend),
        old: &[Backend],
        new: &[Backend],
        elements: &mut Elements,
    ) {
        let (map, target) = (&dispatch_map.endpoint_map(key.protocol), target(&key));
        for at in 0..old.len().max(new.len()) {
            let [was, is] = [old, new].map(|slots| slots.get(at).map(|backend| backend.address));
            if was == is {
                continue;
            }
            if was.is_some() {
                elements.delete(map, format!("{target} . {at}"));
            }
            if let Some(is) = is {
                elements.add(map, format!("{target} . {at} : {} . {}", is.ip(), is.port()));
            }
        }
    }

    fn set_chain(
        &mut self,
        place: (DispatchMap, Frontend),
        chain: Option<Chain>,
        script: &mut String,
        elements: &mut Elements,
    ) {
        let (map, target) = (place.0.name(), target(&place.1));
        let old = self.chains.remove(&place);
        if let Some(chain) = chain {
            self.ensure_chain(chain, script);
            self.chains.insert(place, chain);
        }
        if old == chain {
            return;
        }
        if old.is_some() {
            elements.delete(map, target.clone());
        }
        if let Some(chain) = chain {
            elements.add(map, format!("{target} : goto {}", chain.name()));
        }
    }

    /// Sets the duration of a frontend's session affinity, or disables it.
    fn set_affinity(&mut self, key: &Frontend, seconds: Option<u32>, script: &mut String, elements: &mut Elements) {
        let old = self.sticky.remove(key);
        if let Some(seconds) = seconds {
            self.sticky.insert(*key, seconds);
        }
        if old == seconds {
            return;
        }
        if self.family == Family::IPv6 {
            return set_client_maps(key, old, seconds, script, elements);
        }
        if let Some(seconds) = old {
            elements.delete(&sticky_set(key, seconds), target(key));
        }
        if let Some(seconds) = seconds {
            elements.add(&sticky_set(key, seconds), target(key));
        }
    }

    /// Creates a chain and its dependencies if they are missing.
    fn ensure_chain(&mut self, chain: Chain, script: &mut String) {
        let is_shared = self.family == Family::IPv4;
        if let Some(seconds) = chain.affinity_seconds.filter(|_| is_shared)
            && self.known_timeouts.insert(seconds)
        {
            script.push_str(&affinity_chain(self.family, seconds));
        }
        if self.known_chains.insert(chain) {
            script.push_str(&chain.definition(self.family));
        }
    }
}

impl ClientScope {
    /// The maps that lead these clients to their chains.
    pub fn dispatch_maps(self) -> &'static [DispatchMap] {
        match self {
            Self::All => &DispatchMap::ALL,
            Self::Internal => &[DispatchMap::Internal, DispatchMap::InternalNodePort],
        }
    }

    /// Declares the maps and chains for these clients, without elements.
    pub fn base(self, ranges: &Ranges) -> String {
        let (Ranges { services, pods }, family) = (ranges, ranges.family());
        let (ip, kind, loopback) = (header(family), address_type(family), loopback(family));
        let maps: String = self.dispatch_maps().iter().map(|dispatch_map| dispatch_map.declaration(family)).collect();
        let service = format!("{ip} daddr . meta l4proto . th dport vmap");
        let node_port =
            format!("{ip} daddr != {{ {loopback}, {services} }} fib daddr type local meta l4proto . th dport vmap");
        let from_inside = |lookup: &str, map: &str| {
            let from_pods = pods.map(|pods| format!("  {ip} saddr {pods} {lookup} @{map}\n")).unwrap_or_default();
            format!("{from_pods}  fib saddr type local {lookup} @{map}\n")
        };
        let (inside, inside_ports) = (from_inside(&service, "inside"), from_inside(&node_port, "inside_node_ports"));
        let dispatch = match self {
            Self::All => format!("{inside}  {service} @services\n{inside_ports}  {node_port} @node_ports\n"),
            // The addresses of Services are local for IPVS, but have no node ports.
            Self::Internal => format!("{inside}  {ip} daddr @routed return\n{inside_ports}"),
        };
        let affinity = match family {
            Family::IPv4 => format!(
                " map affinity {{ type {kind} . {kind} . inet_proto . inet_service : {kind} . inet_service; size {AFFINITY_MAX}; flags dynamic,timeout; }}
 chain remember {{
 }}
"
            ),
            Family::IPv6 => client_maps::base(),
        };
        format!(
            "{maps}{affinity} chain dispatch {{
{dispatch} }}
{}{}",
            hook("nat", "dispatch", "prerouting", -100),
            hook("nat", "dispatch", "output", -100)
        )
    }
}

impl DispatchMap {
    pub const ALL: [Self; 4] = [Self::Service, Self::Internal, Self::NodePort, Self::InternalNodePort];

    pub fn of(key: &Frontend) -> Self {
        if key.address.is_some() { Self::Service } else { Self::NodePort }
    }

    /// The map of a frontend for clients inside the cluster.
    pub fn internal(key: &Frontend) -> Self {
        if key.address.is_some() { Self::Internal } else { Self::InternalNodePort }
    }

    /// The name of the map from frontends to chains.
    pub fn name(self) -> &'static str {
        match self {
            Self::Service => "services",
            Self::Internal => "inside",
            Self::NodePort => "node_ports",
            Self::InternalNodePort => "inside_node_ports",
        }
    }

    /// The name of the map from frontends and indexes to endpoints.
    pub fn endpoint_map(self, protocol: Protocol) -> String {
        let family = match self {
            Self::Service => "endpoints",
            Self::Internal => "inside_endpoints",
            Self::NodePort => "node_port_endpoints",
            Self::InternalNodePort => "inside_port_endpoints",
        };
        format!("{family}_{}", nft_protocol(protocol))
    }

    /// Declares the maps, without elements.
    ///
    /// There is an endpoint map per protocol: nft 1.0.6 accepts one declared with `th dport`, but then rejects every
    /// rule that uses it ("conflicting protocols specified: ip vs. th"), and one declared with `tcp dport` matches
    /// TCP only.
    fn declaration(self, family: Family) -> String {
        let ip = header(family);
        let (address, of_address) = match self {
            Self::NodePort | Self::InternalNodePort => (String::new(), String::new()),
            Self::Service | Self::Internal => (format!("{ip} daddr . "), format!("{} . ", address_type(family))),
        };
        let chains =
            format!(" map {} {{ type {of_address}inet_proto . inet_service : verdict; counter; }}\n", self.name());
        let endpoints = Protocol::ALL.map(|protocol| {
            let (map, name) = (self.endpoint_map(protocol), nft_protocol(protocol));
            let key = format!("{address}meta l4proto . {name} dport . numgen random mod 2");
            format!(" map {map} {{ typeof {key} : {ip} daddr . {name} dport; }}\n")
        });
        chains + &endpoints.concat()
    }
}

impl Chain {
    fn name(&self) -> String {
        let family = match self.dispatch_map {
            DispatchMap::Service => "service",
            DispatchMap::Internal => "inside",
            DispatchMap::NodePort => "node_port",
            DispatchMap::InternalNodePort => "inside_node_port",
        };
        let masquerade = if self.masquerade { "_masquerade" } else { "" };
        let affinity = self.affinity_seconds.map(|seconds| format!("_sticky_{seconds}")).unwrap_or_default();
        let protocol = nft_protocol(self.protocol);
        format!("{family}_{protocol}{masquerade}{affinity}_{}", self.endpoints)
    }

    fn definition(&self, family: Family) -> String {
        let (map, ip) = (self.dispatch_map.endpoint_map(self.protocol), header(family));
        let is_node_port = matches!(self.dispatch_map, DispatchMap::NodePort | DispatchMap::InternalNodePort);
        let address = if is_node_port { String::new() } else { format!("{ip} daddr . ") };
        let key = format!("{address}meta l4proto . {} dport", nft_protocol(self.protocol));
        let mut body = String::new();
        if self.masquerade {
            body += &format!("  meta mark set meta mark or {MASQUERADE_MARK}\n");
        } else if matches!(self.dispatch_map, DispatchMap::Internal | DispatchMap::InternalNodePort) {
            // Other nodes may have no route to the node's source address. Pods keep theirs.
            body += &format!("  fib saddr type local meta mark set meta mark or {MASQUERADE_MARK}\n");
        }
        if self.affinity_seconds.is_some() {
            body += &match family {
                Family::IPv4 => format!(
                    "  dnat {ip} addr . port to {ip} saddr . {ip} daddr . meta l4proto . th dport map @affinity\n"
                ),
                Family::IPv6 => client_maps::recall(&key, is_node_port),
            };
        }
        body += &format!("  dnat {ip} addr . port to {key} . numgen random mod {} map @{map}\n", self.endpoints);
        format!("table {ip} {TABLE} {{\n chain {} {{\n{body} }}\n}}\n", self.name())
    }
}

/// Creates, changes or removes the maps with the clients of an IPv6 frontend.
fn set_client_maps(
    key: &Frontend,
    old: Option<u32>,
    seconds: Option<u32>,
    script: &mut String,
    elements: &mut Elements,
) {
    let verdicts = client_maps::verdicts(key)
        .map(|(kind, verdict)| (client_maps::verdict_map(kind, key.address.is_none()), verdict));
    match (old, seconds) {
        (Some(_), Some(seconds)) => script.push_str(&client_maps::change(key, seconds)),
        (None, Some(seconds)) => {
            script.push_str(&client_maps::creation(key, seconds));
            verdicts.iter().for_each(|(map, verdict)| elements.add(map, format!("{} : {verdict}", target(key))));
        }
        (Some(_), None) => {
            verdicts.iter().for_each(|(map, _)| elements.delete(map, target(key)));
            elements.cleanup.push_str(&client_maps::removal(key));
        }
        (None, None) => {}
    }
}

/// Records the backend of each new connection for session affinity, and renews its timeout.
///
/// At this point the packet has the backend's address, and conntrack the original one.
fn affinity_chain(family: Family, seconds: u32) -> String {
    let (ip, kind) = (header(family), address_type(family));
    let mut rules = String::new();
    for protocol in Protocol::ALL.map(nft_protocol) {
        let asked = "meta l4proto . ct original proto-dst";
        let update = format!(
            "update @affinity {{ ct original {ip} saddr . ct original {ip} daddr . {asked} timeout {seconds}s : {ip} daddr . th dport }}"
        );
        rules += &format!(
            "  meta l4proto {protocol} ct original {ip} daddr . {asked} @sticky_{seconds} {update}\n  \
             meta l4proto {protocol} {asked} @sticky_ports_{seconds} {update}\n"
        );
    }
    format!(
        "table {ip} {TABLE} {{
 set sticky_{seconds} {{ type {kind} . inet_proto . inet_service; }}
 set sticky_ports_{seconds} {{ type inet_proto . inet_service; }}
 chain remember {{
{rules} }}
}}
"
    )
}

fn sticky_set(key: &Frontend, seconds: u32) -> String {
    if key.address.is_some() { format!("sticky_{seconds}") } else { format!("sticky_ports_{seconds}") }
}

/// Assigns endpoints to indexes. Those that remain keep their index if it still exists.
pub fn assign_slots(old: &[Backend], wanted: &[Backend]) -> Vec<Backend> {
    let mut missing: Vec<Backend> = wanted
        .iter()
        .filter(|backend| !old.iter().take(wanted.len()).any(|held| held == *backend))
        .rev()
        .copied()
        .collect();
    (0..wanted.len())
        .map(|at| match old.get(at).filter(|held| wanted.contains(held)) {
            Some(held) => *held,
            None => missing.pop().expect("as many are missing as places are free"),
        })
        .collect()
}

impl Elements {
    fn add(&mut self, map: &str, element: String) {
        self.add.entry(map.to_owned()).or_default().push(element);
    }

    fn delete(&mut self, map: &str, element: String) {
        self.delete.entry(map.to_owned()).or_default().push(element);
    }

    /// Deletions come first: a frontend that changes is deleted and added in one transaction.
    fn write(&self, family: Family, script: &mut String) {
        for (verb, maps) in [("delete", &self.delete), ("add", &self.add)] {
            for (map, elements) in maps {
                command(script, family, verb, map, elements);
            }
        }
        script.push_str(&self.cleanup);
    }
}
