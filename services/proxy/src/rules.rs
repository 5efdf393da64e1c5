//! Computes the rules of a Service on one node. Pure.
//!
//! An address leads to endpoints of its own IP family. A node port has the same rule in each family, with the endpoints of all.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    net::{IpAddr, SocketAddr},
    ops::Deref,
};

use ipnet::IpNet;
use objects::{ip_family::Family, label};
use proto::{
    Kind,
    k8s::{
        core::v1::{Service, ServicePort, ServiceSpec},
        discovery::v1::{Endpoint, EndpointSlice},
    },
};

use crate::topology::{self, Hinted};

/// Three hours, as in Kubernetes.
const AFFINITY_SECONDS_DEFAULT: u32 = 10800;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ServiceKey {
    pub namespace: String,
    pub name: String,
}

impl fmt::Display for ServiceKey {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}/{}", self.namespace, self.name)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Protocol {
    Tcp,
    Udp,
    Sctp,
}

impl Protocol {
    pub const ALL: [Self; 3] = [Self::Tcp, Self::Udp, Self::Sctp];

    /// Empty means TCP.
    pub fn parse(text: &str) -> Option<Self> {
        match text {
            "" | "TCP" => Some(Self::Tcp),
            "UDP" => Some(Self::Udp),
            "SCTP" => Some(Self::Sctp),
            _ => None,
        }
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Tcp => "TCP",
            Self::Udp => "UDP",
            Self::Sctp => "SCTP",
        }
    }
}

/// A frontend: the address, protocol and port that clients connect to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Frontend {
    /// Absent: all addresses of the node, as for a node port.
    pub address: Option<IpAddr>,
    pub protocol: Protocol,
    pub port: u16,
}

impl fmt::Display for Frontend {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.address {
            Some(address) => write!(out, "{} {}", SocketAddr::new(address, self.port), self.protocol.name()),
            None => write!(out, "node:{} {}", self.port, self.protocol.name()),
        }
    }
}

/// A backend: the endpoint that a connection is forwarded to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Backend {
    pub address: SocketAddr,
    /// On this node.
    pub is_local: bool,
}

/// The backends of a frontend. Derefs to those for all clients, sorted and without duplicates; if it is empty,
/// connections are rejected or [dropped](Backends::drops).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Backends {
    list: Vec<Backend>,
    /// Other backends for clients inside the cluster, if they have any. Only for external addresses and node ports.
    pub internal: Option<Vec<Backend>>,
    /// The allowed clients as disjoint ranges (`loadBalancerSourceRanges`); absent: all. Only for external addresses, and the
    /// node ports of Gateways.
    pub source_ranges: Option<Vec<IpNet>>,
    /// Whether the backend is a Gateway's proxy on this node. Host ports cannot take such a frontend.
    pub is_gateway: bool,
    /// For UDP: endpoints that get no new flows from this node, but are serving and keep the flows that they have.
    pub(crate) unselected: Vec<Backend>,
    /// The IP families in which a `Local` policy excludes all endpoints.
    pub(crate) only_remote: Vec<Family>,
}

impl Backends {
    pub fn push(&mut self, backend: Backend) {
        self.list.push(backend);
    }

    /// Keeps those of one IP family.
    pub fn retain_family(&mut self, family: Family) {
        let is_of_family = |backend: &Backend| Family::of(backend.address.ip()) == family;
        self.list.retain(is_of_family);
        self.unselected.retain(is_of_family);
        self.only_remote.retain(|it| *it == family);
        if let Some(internal) = &mut self.internal {
            internal.retain(is_of_family);
        }
        if let Some(ranges) = &mut self.source_ranges {
            ranges.retain(|range| Family::of_network(*range) == family);
        }
    }

    /// Whether new connections are dropped instead of rejected: a retransmission may reach a node that has endpoints.
    pub fn drops(&self) -> bool {
        self.list.is_empty() && !self.only_remote.is_empty()
    }

    /// The backends that may keep their UDP flows.
    pub(crate) fn serving(&self) -> impl Iterator<Item = &Backend> {
        self.all_backends().chain(&self.unselected)
    }

    /// Backends for clients outside the cluster.
    pub fn for_external_clients(&self) -> &[Backend] {
        &self.list
    }

    /// Backends for clients inside the cluster: pods and nodes.
    pub fn for_internal_clients(&self) -> &[Backend] {
        self.internal.as_ref().unwrap_or(&self.list)
    }

    /// All backends; one for both kinds of clients comes twice.
    pub fn all_backends(&self) -> impl Iterator<Item = &Backend> {
        self.list.iter().chain(self.internal.iter().flatten())
    }
}

impl Deref for Backends {
    type Target = [Backend];

    fn deref(&self) -> &[Backend] {
        &self.list
    }
}

impl FromIterator<Backend> for Backends {
    fn from_iter<I: IntoIterator<Item = Backend>>(backends: I) -> Self {
        Self { list: backends.into_iter().collect(), ..Self::default() }
    }
}

/// How a Service has come by a frontend. Where several claim the same, the first of these wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Origin {
    /// A cluster IP or node port, which the API server gives to one Service only.
    Allocated,
    /// From the Service's status, which a load balancer's controller writes.
    LoadBalancer,
    /// From `externalIPs`, where the Service's author may write any address.
    ExternalIp,
}

/// How connections to a [`Frontend`] are balanced.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rule {
    pub service: ServiceKey,
    pub origin: Origin,
    pub port_name: String,
    pub backends: Backends,
    /// Session affinity: how long a client keeps its backend after its last connection.
    pub affinity_seconds: Option<u32>,
    /// Whether connections to other nodes are masqueraded, so that replies return through this node.
    pub masquerade: bool,
}

/// All rules of a node.
pub type RuleSet = BTreeMap<Frontend, Rule>;

/// A Service with its EndpointSlices, as seen from a node.
pub struct Snapshot<'a> {
    pub node: &'a str,
    /// The node's zone; empty if it has none.
    pub zone: &'a str,
    /// The IP families that the node serves.
    pub families: &'a [Family],
    pub service: &'a Service,
    pub slices: &'a [&'a EndpointSlice],
}

/// The rules of a Service; empty without a cluster IP.
pub fn rules(snapshot: &Snapshot) -> RuleSet {
    rules_with(snapshot, &BTreeSet::new())
}

/// As [`rules`], for a Service that also has these frontends on the node's own addresses.
pub(crate) fn rules_with(
    Snapshot { node, zone, families, service, slices }: &Snapshot,
    on_node: &BTreeSet<Frontend>,
) -> RuleSet {
    let mut rules = RuleSet::new();
    let Some(spec) = &service.spec else { return rules };
    if spec.r#type == "ExternalName" || service.meta().labels.contains_key(label::SERVICE_PROXY_NAME) {
        return rules;
    }
    let is_served = |address: &IpAddr| families.contains(&Family::of(*address));
    let cluster_ips: Vec<IpAddr> = cluster_addresses(spec).into_iter().filter(is_served).collect();
    if cluster_ips.is_empty() {
        return rules;
    }
    let name = ServiceKey { namespace: service.meta().namespace.clone(), name: service.meta().name.clone() };
    let internal_is_local = spec.internal_traffic_policy.as_deref() == Some("Local");
    let external_is_local = spec.external_traffic_policy == "Local";

    for service_port in &spec.ports {
        let Some(protocol) = Protocol::parse(&service_port.protocol) else { continue };
        let endpoints = endpoints(slices, service_port, protocol, node, zone);
        let select = |families: &[Family], local_only: bool| backends_of(&endpoints, protocol, families, local_only);
        let rule = |backends: Backends, masquerade: bool| Rule {
            service: name.clone(),
            origin: Origin::Allocated,
            port_name: service_port.name.clone(),
            backends,
            affinity_seconds: affinity(spec),
            masquerade,
        };
        // No load balancer chooses a node with endpoints for clients inside the cluster, so a local policy does not hold
        // for them. Follows the short circuits of kube-proxy's `syncProxyRules`.
        let external_rule = |families: &[Family]| {
            let mut rule = rule(select(families, external_is_local), !external_is_local);
            let all = external_is_local.then(|| select(families, false).list);
            rule.backends.internal = all.filter(|all| *all != rule.backends.list);
            rule
        };
        if let Some(port) = port(service_port.port) {
            for address in cluster_ips.iter().copied() {
                let backends = select(&[Family::of(address)], internal_is_local);
                rules.insert(Frontend { address: Some(address), protocol, port }, rule(backends, false));
            }
            let on_node =
                on_node.iter().filter(|it| (it.protocol, it.port) == (protocol, port)).filter_map(|it| it.address);
            let on_node =
                on_node.map(|address| (address, (Origin::LoadBalancer, source_ranges(spec, Family::of(address)))));
            let mut external = external_addresses(service, spec);
            external.retain(|address, _| cluster_ips.iter().any(|own| own.is_ipv4() == address.is_ipv4()));
            for (address, (origin, source_ranges)) in external.into_iter().chain(on_node) {
                if !is_served(&address) || cluster_ips.contains(&address) {
                    continue;
                }
                let mut rule = Rule { origin, ..external_rule(&[Family::of(address)]) };
                rule.backends.source_ranges = source_ranges;
                rules.insert(Frontend { address: Some(address), protocol, port }, rule);
            }
        }
        if let Some(port) = port(service_port.node_port) {
            rules.insert(Frontend { address: None, protocol, port }, external_rule(families));
        }
    }
    rules
}

/// Estimates the kernel entries of a Service that multiplies its endpoints or source ranges by many frontends. Other Services
/// count as 0, because their entries are proportional to their objects' size.
pub(crate) fn multiplied_entries(service: &Service, endpoints: impl FnOnce() -> usize) -> usize {
    const FRONTENDS_FREE: usize = 32;
    let Some(spec) = service.spec.as_ref().filter(|spec| !cluster_addresses(spec).is_empty()) else { return 0 };
    let by_type = match spec.r#type.as_str() {
        "LoadBalancer" => 3,
        "NodePort" => 2,
        _ => 1,
    };
    let frontends = spec.ports.len().saturating_mul(by_type + spec.external_ips.len());
    if frontends <= FRONTENDS_FREE {
        return 0;
    }
    frontends.saturating_mul(1 + endpoints() + spec.load_balancer_source_ranges.len())
}

/// For a Service with `externalTrafficPolicy: Local`: its health check port, and the number of ready endpoints on
/// this node.
pub fn local_endpoints(Snapshot { node, service, slices, .. }: &Snapshot) -> Option<(u16, usize)> {
    let spec = service.spec.as_ref()?;
    let is_ours = !service.meta().labels.contains_key(label::SERVICE_PROXY_NAME);
    let is_asked = is_ours && spec.r#type == "LoadBalancer" && spec.external_traffic_policy == "Local";
    let port = port(spec.health_check_node_port).filter(|_| is_asked)?;
    // A pod with two addresses is one endpoint.
    let family = spec.ip_families.first().map_or("IPv4", String::as_str);
    let slices = slices.iter().filter(|slice| is_proxied(slice) && slice.address_type == family);
    let endpoints = slices.flat_map(|slice| reachable_endpoints(slice));
    let ready = endpoints.filter(|endpoint| {
        endpoint.node_name.as_deref() == Some(node) && condition(endpoint) == Some(Condition::Ready)
    });
    let addresses: BTreeSet<&String> = ready.filter_map(|endpoint| endpoint.addresses.first()).collect();
    Some((port, addresses.len()))
}

/// Omits pods that have none of the Service's target ports.
pub(crate) fn reachable_endpoints(slice: &EndpointSlice) -> impl Iterator<Item = &Endpoint> {
    slice.endpoints.iter().filter(move |endpoint| !slice.ports.is_empty() || endpoint.target_ref.is_none())
}

/// The cluster IPs of a Service; none for a headless one.
pub fn cluster_addresses(spec: &ServiceSpec) -> Vec<IpAddr> {
    let all = if spec.cluster_ips.is_empty() { std::slice::from_ref(&spec.cluster_ip) } else { &spec.cluster_ips };
    all.iter().filter_map(|address| address.parse().ok()).collect()
}

fn affinity(spec: &ServiceSpec) -> Option<u32> {
    let configured = spec.session_affinity_config.as_ref().and_then(|config| config.client_ip.as_ref());
    let seconds = configured.and_then(|client| client.timeout_seconds).and_then(|seconds| u32::try_from(seconds).ok());
    (spec.session_affinity == "ClientIP").then(|| seconds.filter(|s| *s > 0).unwrap_or(AFFINITY_SECONDS_DEFAULT))
}

/// External and load balancer addresses, each with its source ranges if it has any.
fn external_addresses(service: &Service, spec: &ServiceSpec) -> BTreeMap<IpAddr, (Origin, Option<Vec<IpNet>>)> {
    // With "Proxy" packets arrive with the node's address.
    let ingress =
        objects::load_balancer::ingress(service).iter().filter(|ingress| ingress.ip_mode.as_deref() != Some("Proxy"));
    let external =
        spec.external_ips.iter().filter_map(|address| Some((address.parse().ok()?, (Origin::ExternalIp, None))));
    let ingress = ingress.filter_map(|ingress| ingress.ip.parse::<IpAddr>().ok());
    let ingress = ingress.chain(objects::load_balancer::virtual_addresses(service));
    let ingress = ingress.map(|address| (address, (Origin::LoadBalancer, source_ranges(spec, Family::of(address)))));
    external.chain(ingress).filter(|(address, _)| !is_of_each_node(*address)).collect()
}

/// Whether each node has its own service at this address, as the DNS server: no Service takes that over. Statuses can name such
/// addresses, and so can Services that were stored before version 0.3.
pub(crate) fn is_of_each_node(address: IpAddr) -> bool {
    let is_link_local = match address.to_canonical() {
        IpAddr::V4(address) => address.is_link_local(),
        IpAddr::V6(address) => address.is_unicast_link_local(),
    };
    is_link_local || address.to_canonical().is_loopback() || address.is_unspecified()
}

/// The `loadBalancerSourceRanges` of an IP family, unless they allow everybody. With IPv6 ranges only, no IPv4 client is
/// allowed.
pub(crate) fn source_ranges(spec: &ServiceSpec, family: Family) -> Option<Vec<IpNet>> {
    let ranges = &spec.load_balancer_source_ranges;
    let parsed = ranges.iter().filter_map(|range| range.trim().parse::<IpNet>().ok()).map(|range| range.trunc());
    let of_family = parsed.filter(|range| Family::of_network(*range) == family).collect();
    let source_ranges = IpNet::aggregate(&of_family);
    (!ranges.is_empty() && !source_ranges.iter().any(|range| range.prefix_len() == 0)).then_some(source_ranges)
}

/// The condition of an endpoint that serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    Ready,
    /// Terminating but still serving: used only if no endpoint is ready.
    Terminating,
}

/// An endpoint of one port of a Service.
struct Candidate {
    backend: Backend,
    condition: Condition,
    hinted: Hinted,
}

/// Whether connections are led to the endpoints of a slice.
fn is_proxied(slice: &EndpointSlice) -> bool {
    Family::ALL.iter().any(|family| family.name() == slice.address_type)
        && !slice.meta().labels.contains_key(label::HEADLESS)
}

fn endpoints(
    slices: &[&EndpointSlice],
    service_port: &ServicePort,
    protocol: Protocol,
    node: &str,
    zone: &str,
) -> Vec<Candidate> {
    let (mut found, mut lasting) = (Vec::new(), Vec::new());
    for slice in slices.iter().filter(|slice| is_proxied(slice)) {
        for slice_port in &slice.ports {
            let is_named = slice_port.name.as_deref().unwrap_or_default() == service_port.name;
            let is_protocol = Protocol::parse(slice_port.protocol.as_deref().unwrap_or_default()) == Some(protocol);
            let Some(port) = slice_port.port.and_then(port).filter(|_| is_named && is_protocol) else { continue };
            for endpoint in &slice.endpoints {
                let is_local = endpoint.node_name.as_deref() == Some(node);
                // Further addresses of an endpoint have no defined meaning.
                let Some(ip) = endpoint.addresses.first().and_then(|address| address.parse().ok()) else { continue };
                let backend = Backend { address: SocketAddr::new(ip, port), is_local };
                if endpoint.conditions.unwrap_or_default().terminating != Some(true) {
                    lasting.push(backend.address);
                }
                let Some(condition) = condition(endpoint) else { continue };
                found.push(Candidate { backend, condition, hinted: Hinted::new(endpoint.hints.as_ref(), node, zone) });
            }
        }
    }
    // If a terminating endpoint shares its address with another, the address has been reused.
    lasting.sort_unstable();
    found.retain(|it| it.condition == Condition::Ready || lasting.binary_search(&it.backend.address).is_err());
    found
}

pub fn condition(endpoint: &Endpoint) -> Option<Condition> {
    let conditions = endpoint.conditions.unwrap_or_default();
    if conditions.ready.unwrap_or(true) {
        Some(Condition::Ready)
    } else if conditions.terminating == Some(true) && conditions.serving != Some(false) {
        Some(Condition::Terminating)
    } else {
        None
    }
}

fn backends_of(endpoints: &[Candidate], protocol: Protocol, families: &[Family], local_only: bool) -> Backends {
    let mut backends = Backends::default();
    for &family in families {
        let selected = select_backends(endpoints, family, local_only);
        let serving = endpoints.iter().map(|it| it.backend).filter(|it| Family::of(it.address.ip()) == family);
        if selected.is_empty() && serving.clone().next().is_some() {
            backends.only_remote.push(family);
        }
        if protocol == Protocol::Udp {
            backends.unselected.extend(serving.filter(|it| selected.binary_search(it).is_err()));
        }
        backends.list.extend(selected);
    }
    backends.unselected.sort_unstable();
    backends
}

/// Ready endpoints of an IP family; if there are none, terminating ones. Hints count for ready ones under the policy `Cluster`.
/// Follows `CategorizeEndpoints`.
fn select_backends(endpoints: &[Candidate], family: Family, local_only: bool) -> Vec<Backend> {
    let in_condition = |wanted: Condition| -> Vec<Backend> {
        let is_usable = |Candidate { backend, condition, .. }: &&Candidate| {
            *condition == wanted && (backend.is_local || !local_only) && Family::of(backend.address.ip()) == family
        };
        let mut chosen: Vec<&Candidate> = endpoints.iter().filter(is_usable).collect();
        if wanted == Condition::Ready && !local_only {
            topology::retain_preferred(&mut chosen, |candidate| candidate.hinted);
        }
        // An endpoint may be in two slices. It is local if one of them says so.
        let mut distinct: Vec<Backend> = chosen.into_iter().map(|candidate| candidate.backend).collect();
        distinct.sort_unstable();
        distinct.dedup_by(|next, kept| {
            let is_duplicate = next.address == kept.address;
            kept.is_local |= is_duplicate && next.is_local;
            is_duplicate
        });
        distinct
    };
    let ready = in_condition(Condition::Ready);
    if ready.is_empty() { in_condition(Condition::Terminating) } else { ready }
}

fn port(number: i32) -> Option<u16> {
    u16::try_from(number).ok().filter(|port| *port > 0)
}

#[cfg(test)]
#[path = "rules_tests.rs"]
mod tests;
