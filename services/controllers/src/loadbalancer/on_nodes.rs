//! Assigns ports on the nodes' own addresses to LoadBalancer Services. Pure.
//!
//! The condition [`ON_NODES`] asks the nodes to report who holds the Service's ports. A node is listed in the Service's status
//! once it reports them as free, and then forwards the ports that are listed without an error.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    ops::RangeInclusive,
    sync::Arc,
};

use api_client::events::{NORMAL, WARNING};
use controller_runtime::Action;
use jiff::Timestamp;
use objects::{
    load_balancer::{self, ALLOCATED, GATEWAY_LABEL, ON_NODES, PORT_IN_USE, find_condition},
    meta::key,
    pod,
};
use proto::{
    Kind,
    k8s::core::v1::{LoadBalancerIngress, LoadBalancerStatus, Pod, PortStatus, Service, ServicePort},
};

use super::{
    host_ports,
    node::Candidate,
    status::{Outcome, families},
};

/// These two limits bound the size of a status.
const NODES_MAX: usize = 64;
const PORTS_MAX: usize = 100;
/// With this mode, service proxies do not capture traffic to other nodes' addresses.
const IP_MODE: &str = "Proxy";

/// The state of a cluster that has `--node-load-balancer` and no pool.
#[derive(Clone, Debug)]
pub struct Cluster {
    pub nodes: Vec<Candidate>,
    pub gateway_nodes: BTreeSet<String>,
    /// For each Service with `externalTrafficPolicy: Local`, the nodes with ready endpoints.
    pub endpoint_nodes: BTreeMap<String, BTreeSet<String>>,
    pub node_ports: RangeInclusive<i32>,
    pub has_metallb: bool,
    pub has_cloud_provider: bool,
    /// Events for the pods whose host ports a Gateway holds.
    pub pod_warnings: Vec<Action>,
}

/// The Service that holds each port, such as `80/TCP`.
type Holders = BTreeMap<String, String>;

impl Cluster {
    /// Whether the Service gets node addresses instead of waiting for another load balancer.
    pub fn serves(&self, service: &Service) -> bool {
        let has_class = service.spec.as_ref().is_some_and(|spec| spec.load_balancer_class.is_some());
        // A node sets its own provider ID, so that must not withdraw addresses.
        let is_unclaimed = || load_balancer::ingress(service).is_empty() && !self.has_cloud_provider;
        load_balancer::is_own(service)
            && !load_balancer::is_allocated(service)
            && (has_class || !self.has_metallb && (has_node_addresses(service) || is_unclaimed()))
    }

    /// Records pods as the holders of their host ports, except for the ports that a Gateway already has.
    pub fn add_host_ports(&mut self, pods: &[Arc<Pod>], services: &[Arc<Service>]) {
        let mut gateways = Holders::new();
        for service in services.iter().filter(|service| service.meta().labels.contains_key(GATEWAY_LABEL)) {
            hold(&mut gateways, service, granted(load_balancer::ingress(service)));
        }
        let mut nodes: BTreeMap<&String, _> = self.nodes.iter_mut().map(|node| (&node.name, &mut node.ports)).collect();
        for pod in pods {
            let spec = pod::spec(pod);
            let Some(ports) = nodes.get_mut(&spec.node_name) else { continue };
            // A pod in the host's network is a program on the host.
            let yields = !spec.host_network && self.gateway_nodes.contains(&spec.node_name);
            for port in host_ports(pod) {
                if let Some(service) = gateways.get(&port).filter(|_| yields) {
                    let message = format!(
                        "host port {port} belongs to a Gateway (Service {service}) on this node: use another port or node, or delete the Gateway"
                    );
                    self.pod_warnings.push(Action::event(&**pod, WARNING, "HostPortConflict", message));
                } else {
                    ports.insert(port, format!("the pod {}", key(pod.meta())));
                }
            }
        }
    }

    /// Plans the Services in `own`. Services keep their ports. Free ports go to the cluster's own Gateways, then by age.
    pub fn plan(&self, mut own: Vec<&Arc<Service>>, all: &[Arc<Service>], now: Timestamp) -> Vec<Action> {
        own.sort_by_cached_key(|it| {
            (!is_system_gateway(it), it.meta().creation_timestamp.map(|time| time.seconds), key(it.meta()))
        });
        let mut holders = Holders::new();
        for service in &own {
            hold(&mut holders, service, granted(load_balancer::ingress(service)));
        }
        for service in all {
            let (_, ports) = load_balancer::retained(service).unwrap_or_default();
            hold(&mut holders, service, ports.into_iter().map(str::to_owned));
        }
        for service in all.iter().filter(|service| self.has_node_as_external_ip(service)) {
            hold(&mut holders, service, ports(service).iter().map(|port| port_name(port.port, &port.protocol)));
        }
        // Otherwise a waiting Service would take these ports while no node serves the Gateway.
        for service in own.iter().filter(|service| is_system_gateway(service)) {
            hold(&mut holders, service, ports(service).iter().map(|port| port_name(port.port, &port.protocol)));
        }
        let mut actions = Vec::new();
        for service in own {
            let (ingress, problems) = match self.candidates(service) {
                Ok(nodes) => self.assign(service, &nodes, &holders),
                Err(problem) => (Vec::new(), vec![problem]),
            };
            hold(&mut holders, service, granted(&ingress));
            actions.extend(report(service, ingress, problems, now));
        }
        actions
    }

    fn has_node_as_external_ip(&self, service: &Service) -> bool {
        let mut addresses = service.spec.iter().flat_map(|spec| &spec.external_ips).filter_map(|ip| ip.parse().ok());
        addresses.any(|ip: IpAddr| self.nodes.iter().any(|it| it.internal.contains(&ip) || it.external.contains(&ip)))
    }

    /// The nodes that should serve the Service, or why there are none.
    fn candidates(&self, service: &Service) -> Result<Vec<&Candidate>, String> {
        if ports(service).len() > PORTS_MAX {
            return Err(format!("a Service exposed on node addresses can have at most {PORTS_MAX} ports"));
        }
        let gateway = service.meta().labels.get(GATEWAY_LABEL);
        let mut nodes: Vec<&Candidate> = self.nodes.iter().filter(|node| !node.is_excluded).collect();
        nodes.retain(|node| gateway.is_none() || self.gateway_nodes.contains(&node.name));
        nodes.retain(|node| !addresses(node, service).is_empty());
        if nodes.is_empty() {
            return Err("no eligible node has a usable address: check the nodes' addresses and labels".to_owned());
        }
        if let Some(wished) = service.spec.as_ref().map(|spec| &spec.load_balancer_ip).filter(|ip| !ip.is_empty()) {
            nodes.retain(|node| addresses(node, service).contains(wished));
            if nodes.is_empty() {
                return Err(format!(
                    "spec.loadBalancerIP {wished:?} is not the address of an eligible node: remove it, or set \
                     --load-balancer-addresses"
                ));
            }
        }
        prefer(&mut nodes, |node| node.is_ready);
        if let Some(serving) = self.endpoint_nodes.get(&key(service.meta())) {
            prefer(&mut nodes, |node| serving.contains(&node.name));
        }
        Ok(nodes)
    }

    /// Returns the entries of the Service's status, and the conflicts. A node is added only if all ports are free. It stays
    /// while any port is free, so that one new conflict does not interrupt the other ports.
    fn assign(
        &self,
        service: &Service,
        nodes: &[&Candidate],
        holders: &Holders,
    ) -> (Vec<LoadBalancerIngress>, Vec<String>) {
        let conflicts: Vec<_> = ports(service).iter().map(|port| self.conflict(service, port, holders)).collect();
        let mut problems: Vec<String> = conflicts.iter().flatten().cloned().collect();
        let mut entries = Vec::new();
        for node in nodes {
            let mut statuses = Vec::new();
            for (port, conflict) in ports(service).iter().zip(&conflicts) {
                let name = port_name(port.port, &port.protocol);
                let Some(holder) = node.ports.get(&name) else {
                    let limit = node.exceeded_limit(&service.meta().namespace);
                    let limit = limit.filter(|limit| !is_system_gateway(service) && !problems.contains(limit));
                    problems.extend(limit.cloned());
                    continue;
                };
                if conflict.is_none() && !holder.is_empty() {
                    problems.push(format!("port {name} is used by {holder} on node {}", node.name));
                }
                let error = (conflict.is_some() || !holder.is_empty()).then(|| PORT_IN_USE.to_owned());
                statuses.push(PortStatus { port: port.port, protocol: port.protocol.clone(), error });
            }
            let addresses = addresses(node, service);
            let free = statuses.iter().filter(|status| status.error.is_none()).count();
            let is_listed = load_balancer::ingress(service).iter().any(|entry| addresses.contains(&entry.ip));
            if free == conflicts.len() || is_listed && free > 0 {
                entries.push((is_listed, addresses, statuses));
            }
        }
        // New nodes do not displace those that clients already use.
        while entries.len() > NODES_MAX {
            let last = entries.iter().rposition(|(is_listed, ..)| !is_listed).unwrap_or(NODES_MAX);
            entries.remove(last);
        }
        let ingress = entries.into_iter().flat_map(|(_, addresses, ports)| {
            addresses.into_iter().map(move |ip| LoadBalancerIngress {
                ip,
                ip_mode: Some(IP_MODE.to_owned()),
                ports: ports.clone(),
                ..LoadBalancerIngress::default()
            })
        });
        (ingress.collect(), problems)
    }

    /// Explains why the Service cannot have this port on any node.
    fn conflict(&self, service: &Service, port: &ServicePort, holders: &Holders) -> Option<String> {
        let name = port_name(port.port, &port.protocol);
        if port.protocol == "SCTP" {
            return Some(format!("port {name} cannot use node addresses, which support only TCP and UDP"));
        }
        if self.node_ports.contains(&port.port) {
            return Some(format!("port {name} is reserved for NodePorts by --service-node-port-range"));
        }
        let holder = holders.get(&name).filter(|holder| **holder != key(service.meta()))?;
        Some(format!("port {name} is used by the Service {holder}"))
    }
}

/// Withdraws the node addresses from a Service that is no longer served there.
pub fn release(service: &Service) -> Action {
    let mut released = service.clone();
    let status = released.status.get_or_insert_default();
    if has_node_addresses(service) {
        status.load_balancer = Some(LoadBalancerStatus::default());
    }
    status.conditions.retain(|condition| condition.r#type != ON_NODES);
    Action::update_status(&released).remark("released")
}

/// Moves the node addresses from the load balancer's status to the condition, where nodes serve them but never announce them.
pub fn retain(service: &Service) -> Action {
    if !has_node_addresses(service) {
        return release(service);
    }
    let ingress = load_balancer::ingress(service);
    let ports: BTreeSet<String> = granted(ingress).collect();
    let words: Vec<String> = ingress.iter().map(|entry| entry.ip.clone()).chain(ports).collect();
    let mut retained = service.clone();
    let status = retained.status.get_or_insert_default();
    status.load_balancer = Some(LoadBalancerStatus::default());
    for condition in status.conditions.iter_mut().filter(|condition| condition.r#type == ON_NODES) {
        (condition.reason, condition.message) = (load_balancer::RETAINED.to_owned(), words.join(" "));
    }
    Action::update_status(&retained).remark("retained the node addresses")
}

pub fn port_name(port: i32, protocol: &str) -> String {
    format!("{port}/{protocol}")
}

/// Whether the status has addresses, and this controller wrote them.
fn has_node_addresses(service: &Service) -> bool {
    let ingress = load_balancer::ingress(service);
    find_condition(service, ON_NODES).is_some_and(|found| found.status == objects::condition::TRUE)
        && !ingress.is_empty()
        && ingress.iter().all(|entry| entry.ip_mode.as_deref() == Some(IP_MODE) && !entry.ports.is_empty())
}

pub fn ports(service: &Service) -> &[ServicePort] {
    service.spec.as_ref().map(|spec| spec.ports.as_slice()).unwrap_or_default()
}

fn is_system_gateway(service: &Service) -> bool {
    service.meta().namespace == "kube-system" && service.meta().labels.contains_key(GATEWAY_LABEL)
}

/// Nodes forward their loopback address only to the cluster's own Gateways.
fn addresses(node: &Candidate, service: &Service) -> Vec<String> {
    let allows_loopback = is_system_gateway(service);
    let all = families(service).into_iter().filter_map(|family| node.public_address(family));
    all.filter(|address| allows_loopback || !address.is_loopback()).map(|address| address.to_string()).collect()
}

pub fn granted(ingress: &[LoadBalancerIngress]) -> impl Iterator<Item = String> {
    let ports = ingress.iter().flat_map(|entry| &entry.ports).filter(|port| port.error.is_none());
    ports.map(|port| port_name(port.port, &port.protocol))
}

fn hold(holders: &mut Holders, service: &Service, ports: impl Iterator<Item = String>) {
    for port in ports {
        holders.entry(port).or_insert_with(|| key(service.meta()));
    }
}

/// Keeps all nodes if none is preferred, so that a Service keeps its ports during an outage.
fn prefer(nodes: &mut Vec<&Candidate>, is_preferred: impl Fn(&Candidate) -> bool) {
    if nodes.iter().any(|node| is_preferred(node)) {
        nodes.retain(|node| is_preferred(node));
    }
}

fn report(service: &Service, ingress: Vec<LoadBalancerIngress>, problems: Vec<String>, now: Timestamp) -> Vec<Action> {
    let is_served = !ingress.is_empty();
    let summary = if is_served {
        "assigned the nodes' addresses"
    } else {
        "waiting for a node's service proxy to check the ports"
    };
    let is_new = is_served && load_balancer::ingress(service).is_empty();
    let assigned = is_new.then(|| Action::event(service, NORMAL, "IPAllocated", summary));
    let mut updated = service.clone();
    let status = updated.status.get_or_insert_default();
    status.load_balancer = Some(LoadBalancerStatus { ingress });
    status.conditions.retain(|condition| condition.r#type != ALLOCATED);
    let outcome =
        Outcome { condition: ON_NODES, is_served, problems, failure: "AllocationFailed", summary: summary.to_owned() };
    let warning = outcome.record(&mut updated, now);
    let write = (updated != *service).then(|| Action::update_status(&updated));
    [write, assigned, warning].into_iter().flatten().collect()
}

#[cfg(test)]
#[path = "on_nodes_tests.rs"]
mod tests;
