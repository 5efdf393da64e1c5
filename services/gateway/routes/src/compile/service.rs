//! The LoadBalancer Service that gives a Gateway its addresses.

use std::{collections::BTreeSet, net::IpAddr};

use objects::{
    condition,
    gateway::API_VERSION,
    load_balancer::{self, GATEWAY_LABEL, GATEWAY_READY},
    meta::{LABEL_VALUE_BYTES_MAX, derived_name},
};
use proto::k8s::{
    core::v1::{Service, ServicePort, ServiceSpec},
    meta::v1::{ObjectMeta, OwnerReference},
};

use super::references::Resolver;
use crate::{
    desired::{PENDING, Problem},
    entry::Content,
    key::{Key, Kind},
    spec,
};

const GATEWAY_NAME_LABEL: &str = "gateway.networking.k8s.io/gateway-name";
/// The limit of a Gateway's status.
const ADDRESSES_MAX: usize = 16;

/// A Gateway's addresses and availability.
#[derive(Default)]
pub struct Reachability {
    pub addresses: Vec<String>,
    /// Why it does not serve.
    pub problem: Option<Problem>,
    /// Why it serves on only some nodes or ports.
    pub degraded: Option<Problem>,
    pub unavailable_ports: BTreeSet<i32>,
}

pub fn key(gateway: &Key, uid: &str) -> Key {
    let prefix = if gateway.name.starts_with(|c: char| c.is_ascii_digit()) { "gw-" } else { "" };
    let base = format!("{prefix}{}", gateway.name.replace('.', "-"));
    let suffix = format!("-gateway-{}", uid.get(..8).unwrap_or(uid));
    Key::new(Kind::Service, &gateway.namespace, &derived_name(&base, &suffix, LABEL_VALUE_BYTES_MAX))
}

pub fn requested_address(spec: &spec::Gateway) -> Result<Option<IpAddr>, Problem> {
    let values = spec.addresses.iter().filter(|address| !address.value.is_empty());
    match values.map(|address| address.value.parse().ok()).collect::<Vec<Option<IpAddr>>>()[..] {
        [] => Ok(None),
        [Some(address)] => Ok(Some(address)),
        _ => Err(Problem::new("AddressNotUsable", "spec.addresses can request only one IP address")),
    }
}

pub fn desired(
    gateway: &Key,
    uid: &str,
    spec: &spec::Gateway,
    ports: &BTreeSet<u16>,
    address: Option<IpAddr>,
) -> Service {
    let mut labels = spec.infrastructure.labels.clone();
    labels.insert(GATEWAY_LABEL.to_owned(), uid.to_owned());
    labels.insert(GATEWAY_NAME_LABEL.to_owned(), derived_name(&gateway.name, "", LABEL_VALUE_BYTES_MAX));
    let owner = OwnerReference {
        api_version: API_VERSION.to_owned(),
        kind: gateway.kind.name().to_owned(),
        name: gateway.name.to_string(),
        uid: uid.to_owned(),
        controller: Some(true),
        ..OwnerReference::default()
    };
    let port = |port: &u16| ServicePort {
        name: format!("port-{port}"),
        protocol: "TCP".to_owned(),
        port: (*port).into(),
        ..ServicePort::default()
    };
    Service {
        metadata: Some(ObjectMeta {
            namespace: gateway.namespace.to_string(),
            name: key(gateway, uid).name.to_string(),
            labels,
            annotations: spec.infrastructure.annotations.clone(),
            owner_references: vec![owner],
            ..ObjectMeta::default()
        }),
        spec: Some(ServiceSpec {
            r#type: "LoadBalancer".to_owned(),
            external_traffic_policy: "Local".to_owned(),
            ip_family_policy: Some("PreferDualStack".to_owned()),
            load_balancer_ip: address.map(|address| address.to_string()).unwrap_or_default(),
            ports: ports.iter().map(port).collect(),
            ..ServiceSpec::default()
        }),
        status: None,
    }
}

pub fn observe(resolver: &Resolver<'_>, key: &Key, requested: Option<IpAddr>) -> Reachability {
    let Some(Content::Service { whole: Some(service), .. }) = resolver.get(key) else {
        let problem = Problem::new(
            PENDING,
            format!("waiting for {key} to be created; check the events in its namespace for failures"),
        );
        return Reachability { problem: Some(problem), ..Reachability::default() };
    };
    let points = load_balancer::ingress(service);
    let matching = points.iter().filter(|point| requested.is_none() || point.ip.parse().ok() == requested);
    let mut addresses: Vec<String> = matching
        .map(|point| if point.ip.is_empty() { &point.hostname } else { &point.ip })
        .take(ADDRESSES_MAX)
        .cloned()
        .collect();
    // The other addresses keep serving, but DNS should point to the one that fails over.
    if let Some(address) = load_balancer::virtual_addresses(service).find(|it| requested.is_none_or(|only| only == *it))
    {
        addresses.retain(|other| other.parse::<IpAddr>().is_ok_and(|other| other.is_ipv4() != address.is_ipv4()));
        addresses.insert(0, address.to_string());
        addresses.truncate(ADDRESSES_MAX);
    }
    let has_proxy =
        load_balancer::find_condition(service, GATEWAY_READY).is_some_and(|found| found.status == condition::TRUE);
    let cause = load_balancer::problem(service);
    let problem = if addresses.is_empty() {
        let reason = if requested.is_some() { "AddressNotUsable" } else { "AddressNotAssigned" };
        Some(Problem::new(
            reason,
            cause.map_or_else(|| format!("waiting for a load balancer to assign an address to {key}"), str::to_owned),
        ))
    } else {
        (!has_proxy).then(|| Problem::new(PENDING, cause.unwrap_or("waiting for a node to start the proxy")))
    };
    let fails_everywhere = |number: &i32| {
        points.iter().all(|point| point.ports.iter().any(|port| port.port == *number && port.error.is_some()))
    };
    let unavailable_ports =
        points.iter().take(1).flat_map(|point| &point.ports).map(|port| port.port).filter(fails_everywhere).collect();
    Reachability {
        addresses,
        problem,
        degraded: cause.map(|cause| Problem::new("PortUnavailable", cause)),
        unavailable_ports,
    }
}
