//! The pods behind a Service: addresses, ports, readiness. Pure.

use std::{collections::BTreeMap, net::Ipv6Addr, sync::Arc};

use objects::{
    ip_family::Family,
    label,
    pod::{is_deleting, is_ready, is_terminal, port_number, spec, status},
};
use proto::{
    Kind,
    k8s::core::v1::{EndpointPort, ObjectReference, Pod, Service, ServicePort, ServiceSpec},
};

/// A port of an endpoint.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Port {
    pub name: String,
    pub protocol: String,
    pub number: i32,
    pub app_protocol: Option<String>,
}

impl Port {
    pub fn of(port: &EndpointPort) -> Self {
        Self {
            name: port.name.clone(),
            protocol: if port.protocol.is_empty() { "TCP".into() } else { port.protocol.clone() },
            number: port.port,
            app_protocol: port.app_protocol.clone(),
        }
    }

    pub fn for_endpoints(&self) -> EndpointPort {
        let Self { name, protocol, number, app_protocol } = self.clone();
        EndpointPort { name, port: number, protocol, app_protocol }
    }
}

/// The fields of a selected pod that its endpoints depend on. `selection::interest` must cover the mutable ones.
#[derive(Debug)]
pub struct Member {
    name: Arc<str>,
    /// The uid, hostname, node and comma-separated IP addresses, in one allocation.
    text: Box<str>,
    /// The lengths of the first three parts of `text`.
    lengths: [u32; 3],
    /// The pod's number for each port of the Service.
    ports: Box<[Option<i32>]>,
    pub is_serving: bool,
    is_terminating: bool,
}

impl Member {
    /// Returns `None` for a pod that has ended or has no address.
    pub fn of(service: &Service, name: Arc<str>, pod: &Pod) -> Option<Self> {
        let number = |port: &ServicePort| match &port.target_port {
            Some(target) if target.r#type != 0 || target.int_val != 0 => port_number(pod, target, &port.protocol),
            _ => Some(port.port),
        };
        let ports: Box<[Option<i32>]> = spec_of(service).ports.iter().map(number).collect();
        let ips = ips(pod).join(",");
        if is_terminal(pod) || ips.is_empty() {
            return None;
        }
        let hostname = if spec(pod).subdomain == service.meta().name { spec(pod).hostname.as_str() } else { "" };
        let (uid, node) = (pod.meta().uid.as_str(), spec(pod).node_name.as_str());
        let length = |part: &str| u32::try_from(part.len()).expect("an object is smaller than 4 GiB");
        Some(Self {
            name,
            text: [uid, hostname, node, ips.as_str()].concat().into(),
            lengths: [uid, hostname, node].map(length),
            ports,
            is_serving: is_ready(pod),
            is_terminating: is_deleting(pod),
        })
    }

    pub fn node(&self) -> &str {
        let [_, _, node, _] = self.parts();
        node
    }

    fn parts(&self) -> [&str; 4] {
        let (uid, rest) = self.text.split_at(self.lengths[0] as usize);
        let (hostname, rest) = rest.split_at(self.lengths[1] as usize);
        let (node, ips) = rest.split_at(self.lengths[2] as usize);
        [uid, hostname, node, ips]
    }
}

/// A pod behind a Service.
#[derive(Clone, Debug, PartialEq)]
pub struct Backend<'a> {
    pub ip: &'a str,
    pub hostname: &'a str,
    pub node: &'a str,
    namespace: &'a str,
    name: &'a str,
    uid: &'a str,
    /// May get new traffic.
    pub is_ready: bool,
    /// Serves, even if it is terminating.
    pub is_serving: bool,
    pub is_terminating: bool,
}

impl Backend<'_> {
    pub fn target(&self) -> ObjectReference {
        ObjectReference {
            kind: Pod::KIND.into(),
            namespace: self.namespace.to_owned(),
            name: self.name.to_owned(),
            uid: self.uid.to_owned(),
            ..Default::default()
        }
    }
}

pub fn spec_of(service: &Service) -> &ServiceSpec {
    static EMPTY: std::sync::LazyLock<ServiceSpec> = std::sync::LazyLock::new(Default::default);
    service.spec.as_ref().unwrap_or(&EMPTY)
}

/// The labels that Endpoints and slices inherit. Proxies ignore slices with the headless label, so a Service cannot set it.
pub fn inherited_labels(service: &Service) -> BTreeMap<String, String> {
    let mut labels = service.meta().labels.clone();
    labels.remove(label::HEADLESS);
    if spec_of(service).cluster_ip == "None" {
        labels.insert(label::HEADLESS.to_owned(), String::new());
    }
    labels
}

/// The canonical form of an IP address.
pub fn canonical(ip: &str) -> String {
    ip.parse::<Ipv6Addr>().map_or_else(|_| ip.to_owned(), |address| address.to_string())
}

/// The families a service wants addresses of; all its pods have, where it does not say.
fn wants(service: &Service, family: Family) -> bool {
    let families = &spec_of(service).ip_families;
    families.is_empty() || families.iter().any(|wanted| wanted == family.name())
}

/// The backends of a service by the ports they offer, in order of their addresses.
///
/// Pods may call different numbers by one name, so there may be several sets of ports.
pub fn backends<'a>(
    service: &'a Service,
    members: &'a [Arc<Member>],
) -> BTreeMap<(Family, Vec<Port>), Vec<Backend<'a>>> {
    let mut by_numbers: BTreeMap<_, Vec<Backend>> = BTreeMap::new();
    for member in members {
        let [.., ips] = member.parts();
        for ip in ips.split(',') {
            let Some(family) = ip.parse().ok().map(Family::of).filter(|family| wants(service, *family)) else {
                continue;
            };
            by_numbers.entry((family, &*member.ports)).or_default().push(backend(service, member, ip));
        }
    }
    for backends in by_numbers.values_mut() {
        backends.sort_by_key(|backend| (backend.ip, backend.uid));
    }
    by_numbers.into_iter().map(|((family, numbers), backends)| ((family, ports(service, numbers)), backends)).collect()
}

fn ips(pod: &Pod) -> Vec<&str> {
    let status = status(pod);
    let mut ips: Vec<&str> = status.pod_ips.iter().map(|ip| ip.ip.as_str()).collect();
    if ips.is_empty() && !status.pod_ip.is_empty() {
        ips.push(&status.pod_ip);
    }
    ips
}

/// The Service's ports with a pod's numbers, without those that the pod lacks.
fn ports(service: &Service, numbers: &[Option<i32>]) -> Vec<Port> {
    let port = |(port, number): (&ServicePort, &Option<i32>)| {
        Some(Port {
            name: port.name.clone(),
            protocol: if port.protocol.is_empty() { "TCP".to_owned() } else { port.protocol.clone() },
            number: (*number)?,
            app_protocol: port.app_protocol.clone(),
        })
    };
    spec_of(service).ports.iter().zip(numbers).filter_map(port).collect()
}

fn backend<'a>(service: &'a Service, member: &'a Member, ip: &'a str) -> Backend<'a> {
    let Member { is_serving, is_terminating, .. } = *member;
    let [uid, hostname, node, _] = member.parts();
    Backend {
        ip,
        hostname,
        node,
        namespace: &service.meta().namespace,
        name: &member.name,
        uid,
        is_ready: spec_of(service).publish_not_ready_addresses || (is_serving && !is_terminating),
        is_serving,
        is_terminating,
    }
}
