//! Services, what is behind them, and replication controllers in full.

use proto::{
    Kind as _,
    k8s::{
        core::v1::{EndpointAddress, Endpoints, Pod, ReplicationController, Service, ServicePort},
        discovery::v1::{Endpoint, EndpointSlice},
    },
};

use super::{head, head_and_labels, joined, labels, or};
use crate::output::description::Description;

pub fn describe_service(description: &mut Description, service: &Service, slices: &[EndpointSlice]) {
    let spec = service.spec.clone().unwrap_or_default();
    head_and_labels(description, service.meta());
    description.field(0, "Selector", joined(&spec.selector));
    description.field(0, "Type", or(&spec.r#type, "ClusterIP"));
    description.field_if(0, "IP Family Policy", spec.ip_family_policy.as_deref().unwrap_or_default());
    description.field_if(0, "IP Families", &spec.ip_families.join(","));
    description.field(0, "IP", &spec.cluster_ip);
    description.field(0, "IPs", or(&spec.cluster_ips.join(","), "<none>"));
    description.field_if(0, "External IPs", &spec.external_ips.join(","));
    description.field_if(0, "External Name", &spec.external_name);
    for port in &spec.ports {
        let protocol = or(&port.protocol, "TCP");
        let name = or(&port.name, "<unset>");
        description.line(0, ["Port:".to_owned(), name.to_owned(), format!("{}/{protocol}", port.port)]);
        description.field(0, "TargetPort", format!("{}/{protocol}", target_port(port)));
        if port.node_port != 0 {
            description.line(0, ["NodePort:".to_owned(), name.to_owned(), format!("{}/{protocol}", port.node_port)]);
        }
        description.field(0, "Endpoints", endpoints(slices, &port.name));
    }
    description.field(0, "Session Affinity", or(&spec.session_affinity, "None"));
    description.field_if(0, "External Traffic Policy", &spec.external_traffic_policy);
    description.field_if(0, "Internal Traffic Policy", spec.internal_traffic_policy.as_deref().unwrap_or_default());
}

fn target_port(port: &ServicePort) -> String {
    match &port.target_port {
        Some(target) if target.r#type == 1 => target.str_val.clone(),
        Some(target) if target.int_val != 0 => target.int_val.to_string(),
        _ => port.port.to_string(),
    }
}

/// The ready addresses behind a port, in the order of the slices as in kubectl: the first three, and how many more.
pub fn endpoints(slices: &[EndpointSlice], name: &str) -> String {
    const SHOWN: usize = 3;
    let mut addresses = Vec::new();
    for slice in slices {
        let Some(port) = slice.ports.iter().find(|port| port.name.as_deref().unwrap_or_default() == name) else {
            continue;
        };
        let is_ready = |endpoint: &&Endpoint| {
            endpoint.conditions.as_ref().is_none_or(|conditions| conditions.ready != Some(false))
        };
        for endpoint in slice.endpoints.iter().filter(is_ready) {
            addresses.extend(endpoint.addresses.iter().map(|address| format!("{address}:{}", port.port.unwrap_or(0))));
        }
    }
    let more = addresses.len().saturating_sub(SHOWN);
    addresses.truncate(SHOWN);
    match (addresses.join(","), more) {
        (list, _) if list.is_empty() => "<none>".to_owned(),
        (list, 0) => list,
        (list, more) => format!("{list} + {more} more..."),
    }
}

pub fn describe_controller(description: &mut Description, controller: &ReplicationController, pods: &[Pod]) {
    let meta = controller.metadata.clone().unwrap_or_default();
    let spec = controller.spec.clone().unwrap_or_default();
    head(description, &meta);
    description.field(0, "Selector", joined(&spec.selector));
    labels(description, &meta);
    let replicas = controller.status.as_ref().map_or(0, |status| status.replicas);
    description.field(0, "Replicas", format!("{replicas} current / {} desired", spec.replicas.unwrap_or(1)));
    super::controllers::pods_status(description, pods);
    super::pod::template(description, &spec.template.unwrap_or_default());
}

/// The addresses behind a service, ready or not, and their ports.
pub fn describe_endpoints(description: &mut Description, endpoints: &Endpoints) {
    head_and_labels(description, endpoints.meta());
    description.heading(0, "Subsets");
    let list = |addresses: &[EndpointAddress]| {
        let addresses: Vec<&str> = addresses.iter().map(|address| address.ip.as_str()).collect();
        or(&addresses.join(","), "<none>").to_owned()
    };
    for subset in &endpoints.subsets {
        description.field(1, "Addresses", list(&subset.addresses));
        description.field(1, "NotReadyAddresses", list(&subset.not_ready_addresses));
        if !subset.ports.is_empty() {
            description.heading(1, "Ports");
            description.titles(2, &["Name", "Port", "Protocol"]);
        }
        for port in &subset.ports {
            description.line(2, [or(&port.name, "<unset>").to_owned(), port.port.to_string(), port.protocol.clone()]);
        }
        description.line(0, [""]);
    }
}

pub fn describe_slice(description: &mut Description, slice: &EndpointSlice) {
    head_and_labels(description, slice.meta());
    description.field(0, "AddressType", &slice.address_type);
    if slice.ports.is_empty() {
        description.line(0, ["Ports: <unset>"]);
    } else {
        description.heading(0, "Ports");
        description.titles(1, &["Name", "Port", "Protocol"]);
    }
    for port in &slice.ports {
        let number = port.port.map_or_else(|| "<unset>".to_owned(), |port| port.to_string());
        let name = or(port.name.as_deref().unwrap_or_default(), "<unset>").to_owned();
        description.line(1, [name, number, port.protocol.clone().unwrap_or_default()]);
    }
    if slice.endpoints.is_empty() {
        description.line(0, ["Endpoints: <none>"]);
        return;
    }
    description.heading(0, "Endpoints");
    for endpoint in &slice.endpoints {
        let unset = |text: &Option<String>| text.clone().unwrap_or_else(|| "<unset>".to_owned());
        description.field(1, "- Addresses", or(&endpoint.addresses.join(", "), "<none>"));
        description.heading(2, "Conditions");
        let ready = endpoint.conditions.as_ref().and_then(|conditions| conditions.ready);
        description.field(3, "Ready", unset(&ready.map(|ready| ready.to_string())));
        description.field(2, "Hostname", unset(&endpoint.hostname));
        if let Some(target) = &endpoint.target_ref {
            description.field(2, "TargetRef", format!("{}/{}", target.kind, target.name));
        }
        description.field(2, "NodeName", unset(&endpoint.node_name));
        description.field(2, "Zone", unset(&endpoint.zone));
    }
}

#[cfg(test)]
mod tests {
    use proto::k8s::discovery::v1::EndpointPort;

    use super::*;

    #[test]
    fn endpoints_are_shown_in_the_order_of_their_slice() {
        let endpoint = |last: u8| Endpoint { addresses: vec![format!("10.0.0.{last}")], ..Endpoint::default() };
        let ports = vec![EndpointPort { port: Some(80), ..EndpointPort::default() }];
        let slice = EndpointSlice { ports, endpoints: [3, 2, 4, 1].map(endpoint).into(), ..EndpointSlice::default() };
        assert_eq!(endpoints(&[slice], ""), "10.0.0.3:80,10.0.0.2:80,10.0.0.4:80 + 1 more...");
    }
}
