//! Ingresses with their backends, network policies, and what Services get their addresses from.

use objects::{label::SERVICE_NAME, selector::Labels};
use proto::{
    Kind as _,
    k8s::{
        core::v1::Service,
        discovery::v1::EndpointSlice,
        meta::v1::LabelSelector,
        networking::v1::{
            Ingress, IngressBackend, IngressClass, IpAddress, NetworkPolicy, NetworkPolicyPeer, NetworkPolicyPort,
            ServiceCidr,
        },
    },
};

use super::{amount, head, head_and_labels, labels, or, pairs, timestamp, workload::endpoints};
use crate::output::description::Description;

/// The Services of a namespace and their endpoints.
pub struct Backends {
    pub services: Vec<Service>,
    pub slices: Vec<EndpointSlice>,
}

pub fn ingress(description: &mut Description, ingress: &Ingress, backends: &Backends) {
    let meta = ingress.metadata.clone().unwrap_or_default();
    let spec = ingress.spec.clone().unwrap_or_default();
    description.field(0, "Name", &meta.name);
    description.values(0, "Labels", pairs(&meta.labels, "="));
    description.field(0, "Namespace", &meta.namespace);
    let balancer = ingress.status.clone().unwrap_or_default().load_balancer.unwrap_or_default();
    let addresses: Vec<&str> = balancer.ingress.iter().map(|point| or(&point.ip, &point.hostname)).collect();
    description.field(0, "Address", addresses.join(","));
    description.field(0, "Ingress Class", spec.ingress_class_name.as_deref().unwrap_or("<none>"));
    let default = spec.default_backend.as_ref().map(|backend| backends.describe(backend));
    let default = default.unwrap_or_else(|| "<default>".to_owned());
    description.field(0, "Default backend", &default);
    if !spec.tls.is_empty() {
        description.heading(0, "TLS");
    }
    for tls in &spec.tls {
        let hosts = tls.hosts.join(",");
        let secret = &tls.secret_name;
        let text =
            if secret.is_empty() { format!("SNI routes {hosts}") } else { format!("{secret} terminates {hosts}") };
        description.line(1, [text]);
    }
    description.heading(0, "Rules");
    description.titles(1, &["Host", "Path", "Backends"]);
    let with_paths = |rule: &proto::k8s::networking::v1::IngressRule| {
        let http = rule.ingress_rule_value.clone()?.http?;
        Some((or(&rule.host, "*").to_owned(), http.paths))
    };
    let rules: Vec<_> = spec.rules.iter().filter_map(with_paths).collect();
    if rules.is_empty() {
        description.line(1, ["*", "*", &default]);
    }
    for (host, paths) in rules {
        description.line(1, [host, String::new()]);
        for path in paths {
            let backend = backends.describe(&path.backend.unwrap_or_default());
            description.line(2, [String::new(), format!("{} ", path.path), backend]);
        }
    }
    description.values(0, "Annotations", pairs(&meta.annotations, ": "));
}

impl Backends {
    /// `shop:80 (10.244.0.5:8080)`
    fn describe(&self, backend: &IngressBackend) -> String {
        if let Some(resource) = &backend.resource {
            let group = resource.api_group.as_deref().unwrap_or("<none>");
            return format!("APIGroup: {group}, Kind: {}, Name: {}", resource.kind, resource.name);
        }
        let wanted = backend.service.clone().unwrap_or_default();
        let port = wanted.port.unwrap_or_default();
        let shown = if port.number == 0 { port.name.clone() } else { port.number.to_string() };
        let has_name = |service: &&Service| service.metadata.as_ref().is_some_and(|meta| meta.name == wanted.name);
        let Some(service) = self.services.iter().find(has_name) else {
            return format!("{}:{shown} (<error: services {:?} not found>)", wanted.name, wanted.name);
        };
        let ports = service.spec.iter().flat_map(|spec| &spec.ports);
        let mut ports =
            ports.filter(|found| if port.number == 0 { found.name == port.name } else { found.port == port.number });
        let name = ports.next().map(|port| port.name.clone()).unwrap_or_default();
        let of_service = |slice: &&EndpointSlice| {
            slice.metadata.as_ref().and_then(|meta| meta.labels.get(SERVICE_NAME)) == Some(&wanted.name)
        };
        let slices: Vec<EndpointSlice> = self.slices.iter().filter(of_service).cloned().collect();
        format!("{}:{shown} ({})", wanted.name, endpoints(&slices, &name))
    }
}

pub fn ingress_class(description: &mut Description, class: &IngressClass) {
    let spec = class.spec.clone().unwrap_or_default();
    head_and_labels(description, class.meta());
    description.field(0, "Controller", &spec.controller);
    if let Some(parameters) = spec.parameters {
        description.heading(0, "Parameters");
        description.field_if(1, "APIGroup", parameters.api_group.as_deref().unwrap_or_default());
        description.field(1, "Kind", &parameters.kind);
        description.field(1, "Name", &parameters.name);
    }
}

pub fn service_cidr(description: &mut Description, ranges: &ServiceCidr) {
    head_and_labels(description, ranges.meta());
    description.field(0, "CIDRs", ranges.spec.clone().unwrap_or_default().cidrs.join(", "));
    let conditions = ranges.status.clone().unwrap_or_default().conditions;
    if !conditions.is_empty() {
        description.heading(0, "Status");
        description.heading(0, "Conditions");
        description.titles(1, &["Type", "Status", "LastTransitionTime", "Reason", "Message"]);
    }
    for found in conditions {
        let since = timestamp(found.last_transition_time.as_ref());
        description.line(1, [found.r#type, found.status, since, found.reason, found.message]);
    }
}

pub fn ip_address(description: &mut Description, address: &IpAddress) {
    head_and_labels(description, address.meta());
    if let Some(parent) = address.spec.clone().unwrap_or_default().parent_ref {
        description.heading(0, "Parent Reference");
        description.field(1, "Group", &parent.group);
        description.field(1, "Resource", &parent.resource);
        description.field(1, "Namespace", &parent.namespace);
        description.field(1, "Name", &parent.name);
    }
}

pub fn network_policy(description: &mut Description, policy: &NetworkPolicy) {
    let meta = policy.metadata.clone().unwrap_or_default();
    let spec = policy.spec.clone().unwrap_or_default();
    head(description, &meta);
    let created = meta.creation_timestamp.and_then(|time| jiff::Timestamp::from_second(time.seconds).ok());
    let created = created.map(|time| time.strftime("%Y-%m-%d %H:%M:%S +0000 UTC").to_string());
    description.field(0, "Created on", created.unwrap_or_else(|| "<unset>".to_owned()));
    labels(description, &meta);
    description.heading(0, "Spec");
    let pods = shown(spec.pod_selector.as_ref());
    let all = "<none> (Allowing the specific traffic to all pods in this namespace)";
    description.line(1, [format!("PodSelector:     {}", if pods == "<none>" { all } else { &pods })]);
    let ingress: Vec<_> = spec.ingress.iter().map(|rule| (rule.ports.as_slice(), rule.from.as_slice())).collect();
    let egress: Vec<_> = spec.egress.iter().map(|rule| (rule.ports.as_slice(), rule.to.as_slice())).collect();
    for (policy_type, rules, peer, end) in
        [("Ingress", ingress, "From", "source"), ("Egress", egress, "To", "destination")]
    {
        let direction = policy_type.to_lowercase();
        if !spec.policy_types.iter().any(|found| found == policy_type) {
            description.line(1, [format!("Not affecting {direction} traffic")]);
            continue;
        }
        description.line(1, [format!("Allowing {direction} traffic:")]);
        if rules.is_empty() {
            description.line(2, [format!("<none> (Selected pods are isolated for {direction} connectivity)")]);
        }
        for (index, (ports, peers)) in rules.iter().enumerate() {
            if index > 0 {
                description.line(2, ["----------"]);
            }
            describe_ports(description, ports);
            if peers.is_empty() {
                description.line(2, [format!("{peer}: <any> (traffic not restricted by {end})")]);
            }
            for found in *peers {
                description.heading(2, peer);
                describe_peer(description, found);
            }
        }
    }
    description.line(1, [format!("Policy Types: {}", or(&spec.policy_types.join(", "), "<none>"))]);
}

fn describe_ports(description: &mut Description, ports: &[NetworkPolicyPort]) {
    if ports.is_empty() {
        description.line(2, ["To Port: <any> (traffic allowed to all ports)"]);
    }
    for found in ports {
        let (port, protocol) = (amount(found.port.as_ref()), found.protocol.as_deref().unwrap_or("TCP"));
        let text = match found.end_port {
            Some(end) => format!("To Port Range: {port}-{end}/{protocol}"),
            None => format!("To Port: {port}/{protocol}"),
        };
        description.line(2, [text]);
    }
}

fn describe_peer(description: &mut Description, peer: &NetworkPolicyPeer) {
    for (name, selector) in [("NamespaceSelector", &peer.namespace_selector), ("PodSelector", &peer.pod_selector)] {
        if selector.is_some() {
            description.line(3, [format!("{name}: {}", shown(selector.as_ref()))]);
        }
    }
    if let Some(block) = &peer.ip_block {
        description.heading(3, "IPBlock");
        description.line(4, [format!("CIDR: {}", block.cidr)]);
        description.line(4, [format!("Except: {}", block.except.join(", "))]);
    }
}

fn shown(selector: Option<&LabelSelector>) -> String {
    let selector = selector.cloned().unwrap_or_default();
    or(&Labels::of(Some(&selector)).map(|labels| labels.to_string()).unwrap_or_default(), "<none>").to_owned()
}
