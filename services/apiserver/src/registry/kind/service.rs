//! Services: defaults, validation, and allocation of cluster IPs and node ports.

mod families;

use std::{collections::BTreeSet, net::IpAddr, slice};

use ipnet::IpNet;
use model::{ip_family::Family, validate};
use proto::k8s::{
    core::v1::{ClientIpConfig, Service, ServicePort, ServiceSpec, SessionAffinityConfig},
    intstr::IntOrString,
    meta::v1::Time,
};

use super::Settings;
use crate::registry::{Allocation, Causes, Pool, Strategy};

const PROTOCOLS: &[&str] = &["TCP", "UDP", "SCTP"];
const TYPES: &[&str] = &["ClusterIP", "ExternalName", "LoadBalancer", "NodePort"];
const AFFINITIES: &[&str] = &["ClientIP", "None"];
const POLICIES: &[&str] = &["Cluster", "Local"];
const HEADLESS: &str = "None";
/// Three hours.
const AFFINITY_SECONDS: i32 = 10_800;
const AFFINITY_SECONDS_MAX: i32 = 86_400;

pub(super) struct Services(pub Settings);

impl Strategy for Services {
    type Object = Service;

    fn set_defaults(&self, service: &mut Service) {
        let spec = service.spec.get_or_insert_default();
        if spec.r#type.is_empty() {
            spec.r#type = "ClusterIP".to_owned();
        }
        if spec.session_affinity.is_empty() {
            spec.session_affinity = "None".to_owned();
        }
        default_affinity(spec);
        for port in &mut spec.ports {
            default_port(port);
        }
        let is_external = matches!(spec.r#type.as_str(), "NodePort" | "LoadBalancer");
        if is_external && spec.external_traffic_policy.is_empty() {
            spec.external_traffic_policy = "Cluster".to_owned();
        }
        if spec.r#type == "LoadBalancer" {
            spec.allocate_load_balancer_node_ports.get_or_insert(true);
        }
        if has_address(spec) {
            spec.internal_traffic_policy.get_or_insert_with(|| "Cluster".to_owned());
        }
    }

    fn prepare_create(&self, service: &mut Service, _now: Time) {
        let spec = service.spec.get_or_insert_default();
        families::match_cluster_ips(spec, None);
        // What is wrong is found again by the validation.
        let _ = families::decide(spec, None, &self.0.families);
    }

    fn prepare_update(&self, new: &mut Service, old: &Service) {
        let (Some(new), Some(old)) = (new.spec.as_mut(), old.spec.as_ref()) else { return };
        clear_unused_fields(new, old);
        // Allocated values stay unless the update changes them.
        if needs_health_port(new) && new.health_check_node_port == 0 {
            new.health_check_node_port = old.health_check_node_port;
        }
        families::match_cluster_ips(new, Some(old));
        let _ = families::decide(new, Some(old), &self.0.families);
        if !needs_node_ports(new) {
            // The new type has no node ports: release them. One that the update adds stays, and fails validation.
            for port in &mut new.ports {
                if old.ports.iter().any(|known| known.node_port == port.node_port) {
                    port.node_port = 0;
                }
            }
            return;
        }
        for port in new.ports.iter_mut().filter(|port| port.node_port == 0) {
            let known = old.ports.iter().find(|known| known.port == port.port && known.protocol == port.protocol);
            port.node_port = known.map_or(0, |known| known.node_port);
        }
    }

    fn validate(&self, service: &Service, causes: &mut Causes) {
        self.validate_spec(service, None, causes);
    }

    fn validate_update(&self, new: &Service, old: &Service, causes: &mut Causes) {
        self.validate_spec(new, Some(old), causes);
        let (new, old) = (new.spec.clone().unwrap_or_default(), old.spec.clone().unwrap_or_default());
        families::validate_change(&new, &old, causes);
        let (health_port, given) = (new.health_check_node_port, old.health_check_node_port);
        if needs_health_port(&new) && given != 0 && health_port != given {
            causes.invalid_number("spec.healthCheckNodePort", health_port.into(), "field is immutable");
        }
    }

    fn validate_name(&self, name: &str) -> Vec<String> {
        validate::dns_label(name)
    }

    fn has_allocations(&self) -> bool {
        true
    }

    fn allocations(&self, service: &Service) -> Vec<Allocation> {
        let Some(spec) = &service.spec else { return Vec::new() };
        let addresses = cluster_addresses(spec).map(|address| Allocation {
            pool: Pool::ServiceAddresses(Family::of(address)),
            value: address.to_string(),
            field: "spec.clusterIPs".to_owned(),
        });
        let mut seen = BTreeSet::new();
        let ports =
            spec.ports.iter().enumerate().filter(|(_, port)| port.node_port != 0 && seen.insert(port.node_port));
        let ports = ports.map(|(index, port)| (port.node_port, format!("spec.ports[{index}].nodePort")));
        let health = Some((spec.health_check_node_port, "spec.healthCheckNodePort".to_owned()));
        let ports = ports.chain(health.filter(|(port, _)| *port != 0));
        let ports = ports.map(|(port, field)| Allocation { pool: Pool::NodePorts, value: port.to_string(), field });
        addresses.chain(ports).collect()
    }

    fn allocate(
        &self,
        service: &mut Service,
        _old: Option<&Service>,
        pick: &mut dyn FnMut(Pool) -> Option<String>,
    ) -> Result<(), Pool> {
        let Some(spec) = &mut service.spec else { return Ok(()) };
        if has_address(spec) && spec.cluster_ip != HEADLESS {
            for name in spec.ip_families.iter().skip(spec.cluster_ips.len()) {
                let pool = Pool::ServiceAddresses(if name == "IPv6" { Family::IPv6 } else { Family::IPv4 });
                spec.cluster_ips.push(pick(pool).ok_or(pool)?);
            }
            spec.cluster_ip = spec.cluster_ips.first().cloned().unwrap_or_default();
        }
        let mut own: BTreeSet<i32> = spec.ports.iter().map(|port| port.node_port).collect();
        own.insert(spec.health_check_node_port);
        let mut pick_port = || -> Result<i32, Pool> {
            loop {
                let port = pick(Pool::NodePorts).and_then(|port| port.parse().ok()).ok_or(Pool::NodePorts)?;
                // The Service may name this port itself; that is not stored yet.
                if own.insert(port) {
                    return Ok(port);
                }
            }
        };
        if needs_node_ports(spec) {
            for port in spec.ports.iter_mut().filter(|port| port.node_port == 0) {
                port.node_port = pick_port()?;
            }
        }
        if needs_health_port(spec) && spec.health_check_node_port == 0 {
            spec.health_check_node_port = pick_port()?;
        }
        Ok(())
    }
}

impl Services {
    fn validate_spec(&self, service: &Service, old: Option<&Service>, causes: &mut Causes) {
        let spec = service.spec.clone().unwrap_or_default();
        causes.one_of("spec.type", &spec.r#type, TYPES);
        causes.one_of("spec.sessionAffinity", &spec.session_affinity, AFFINITIES);
        let old = old.and_then(|old| old.spec.as_ref());
        if let Err(wrong) = families::decide(&mut spec.clone(), old, &self.0.families) {
            causes.extend(wrong.into_causes());
        }
        validate_addresses(&spec, causes);
        self.validate_ports(&spec, causes);
        for (key, value) in &spec.selector {
            causes.invalid_each("spec.selector", key, validate::qualified_name(key));
            causes.invalid_each("spec.selector", value, validate::label_value(value));
        }
        if let Some(policy) = &spec.internal_traffic_policy {
            causes.one_of("spec.internalTrafficPolicy", policy, POLICIES);
        }
        if !spec.external_traffic_policy.is_empty() {
            causes.one_of("spec.externalTrafficPolicy", &spec.external_traffic_policy, POLICIES);
            if !matches!(spec.r#type.as_str(), "NodePort" | "LoadBalancer") {
                let detail = "may only be set for externally-accessible services";
                causes.invalid("spec.externalTrafficPolicy", &spec.external_traffic_policy, detail);
            }
        }
        validate_load_balancer(&spec, causes);
        self.validate_health_port(&spec, causes);
        let timeout =
            spec.session_affinity_config.as_ref().and_then(|config| config.client_ip.as_ref()?.timeout_seconds);
        if let Some(seconds) = timeout.filter(|seconds| !(1..=AFFINITY_SECONDS_MAX).contains(seconds)) {
            let field = "spec.sessionAffinityConfig.clientIP.timeoutSeconds";
            let detail = format!("must be greater than 0 and less than {AFFINITY_SECONDS_MAX}");
            causes.invalid_number(field, i64::from(seconds), detail);
        }
    }

    fn validate_ports(&self, spec: &ServiceSpec, causes: &mut Causes) {
        let may_lack_ports = spec.cluster_ip == HEADLESS || spec.r#type == "ExternalName";
        if spec.ports.is_empty() && !may_lack_ports {
            causes.required("spec.ports", "");
        }
        let (mut names, mut ports, mut node_ports) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
        for (index, port) in spec.ports.iter().enumerate() {
            let field = format!("spec.ports[{index}]");
            if port.name.is_empty() {
                if spec.ports.len() > 1 {
                    causes.required(format!("{field}.name"), "");
                }
            } else {
                causes.invalid_each(format!("{field}.name"), &port.name, validate::dns_label(&port.name));
                if !names.insert(&port.name) {
                    causes.duplicate(format!("{field}.name"), &port.name);
                }
            }
            for problem in validate::port(i64::from(port.port)) {
                causes.invalid_number(format!("{field}.port"), i64::from(port.port), problem);
            }
            causes.one_of(format!("{field}.protocol"), &port.protocol, PROTOCOLS);
            validate_target(port.target_port.as_ref(), &format!("{field}.targetPort"), causes);
            if !ports.insert((port.port, &port.protocol)) {
                causes.duplicate(&field, &format!("{}/{}", port.port, port.protocol));
            }
            if port.node_port != 0 {
                self.validate_node_port(spec, port, &format!("{field}.nodePort"), causes);
                if !node_ports.insert((port.node_port, &port.protocol)) {
                    causes.duplicate(format!("{field}.nodePort"), &port.node_port.to_string());
                }
            }
        }
    }

    fn validate_node_port(&self, spec: &ServiceSpec, port: &ServicePort, field: &str, causes: &mut Causes) {
        if !matches!(spec.r#type.as_str(), "NodePort" | "LoadBalancer") {
            causes.forbidden(field, "may not be used when `type` is 'ClusterIP'");
        } else {
            self.validate_range(port.node_port, field, causes);
        }
    }

    fn validate_health_port(&self, spec: &ServiceSpec, causes: &mut Causes) {
        let (port, field) = (spec.health_check_node_port, "spec.healthCheckNodePort");
        if port == 0 {
            return;
        }
        if !needs_health_port(spec) {
            let detail = "may only be set when `type` is 'LoadBalancer' and `externalTrafficPolicy` is 'Local'";
            causes.invalid_number(field, port.into(), detail);
        } else if spec.ports.iter().any(|other| other.node_port == port) {
            causes.duplicate(field, &port.to_string());
        } else {
            self.validate_range(port, field, causes);
        }
    }

    fn validate_range(&self, port: i32, field: &str, causes: &mut Causes) {
        if !u16::try_from(port).is_ok_and(|number| self.0.node_ports.contains(&number)) {
            let (first, last) = (self.0.node_ports.start(), self.0.node_ports.end());
            let detail = format!("provided port is not in the valid range. The range of valid ports is {first}-{last}");
            causes.invalid_number(field, port.into(), detail);
        }
    }
}

/// Validates what the Service's type allows, and its external addresses.
fn validate_addresses(spec: &ServiceSpec, causes: &mut Causes) {
    if !has_address(spec) {
        if spec.external_name.is_empty() {
            causes.required("spec.externalName", "");
        } else {
            let name = spec.external_name.trim_end_matches('.');
            causes.invalid_each("spec.externalName", &spec.external_name, validate::dns_subdomain(name));
        }
        for (name, is_set) in [
            ("clusterIPs", !spec.cluster_ip.is_empty() || !spec.cluster_ips.is_empty()),
            ("ipFamilies", !spec.ip_families.is_empty()),
            ("ipFamilyPolicy", spec.ip_family_policy.is_some()),
        ] {
            if is_set {
                causes.forbidden(format!("spec.{name}"), "may not be set for ExternalName services");
            }
        }
        return;
    }
    if spec.cluster_ip == HEADLESS && matches!(spec.r#type.as_str(), "NodePort" | "LoadBalancer") {
        let detail = format!("may not be set to 'None' for {} services", spec.r#type);
        causes.invalid("spec.clusterIPs[0]", HEADLESS, detail);
    }
    for (index, address) in spec.external_ips.iter().enumerate() {
        let field = format!("spec.externalIPs[{index}]");
        let mut found = Causes::default();
        found.invalid_each(&field, address, validate::ip(address));
        if found.is_empty() {
            super::endpoints::validate_reachable(address, &field, &mut found);
        }
        if found.is_empty() && address.parse().is_ok_and(|parsed: IpAddr| parsed.is_multicast()) {
            found.invalid(field, address, "must be an address that reaches a node from outside");
        }
        causes.extend(found.into_causes());
    }
}

/// Whether the Service has addresses of its own, or "None" in their place.
fn has_address(spec: &ServiceSpec) -> bool {
    spec.r#type != "ExternalName"
}

/// The cluster IPs of a Service; none for a headless one. Whether they are in a range of the cluster is checked when they are
/// allocated.
pub(crate) fn cluster_addresses(spec: &ServiceSpec) -> impl Iterator<Item = IpAddr> {
    let all = if spec.cluster_ips.is_empty() { slice::from_ref(&spec.cluster_ip) } else { &spec.cluster_ips };
    all.iter().filter_map(|address| address.parse().ok())
}

/// After a change of the type: clears fields that the new type does not have and the update did not change.
fn clear_unused_fields(new: &mut ServiceSpec, old: &ServiceSpec) {
    if !has_address(new) && has_address(old) {
        if new.cluster_ip == old.cluster_ip && (new.cluster_ips.is_empty() || new.cluster_ips == old.cluster_ips) {
            new.cluster_ip.clear();
            new.cluster_ips.clear();
            new.internal_traffic_policy = None;
        }
        if new.ip_families == old.ip_families {
            new.ip_families.clear();
        }
        if new.ip_family_policy == old.ip_family_policy {
            new.ip_family_policy = None;
        }
    }
    let is_external = matches!(new.r#type.as_str(), "NodePort" | "LoadBalancer");
    if !is_external && new.external_traffic_policy == old.external_traffic_policy {
        new.external_traffic_policy.clear();
    }
    if new.r#type != "LoadBalancer" {
        if new.allocate_load_balancer_node_ports == old.allocate_load_balancer_node_ports {
            new.allocate_load_balancer_node_ports = None;
        }
        if new.load_balancer_class == old.load_balancer_class {
            new.load_balancer_class = None;
        }
    }
    if !needs_health_port(new) && new.health_check_node_port == old.health_check_node_port {
        new.health_check_node_port = 0;
    }
}

/// Fields of Services with the type LoadBalancer.
fn validate_load_balancer(spec: &ServiceSpec, causes: &mut Causes) {
    let is_balanced = spec.r#type == "LoadBalancer";
    for (index, range) in spec.load_balancer_source_ranges.iter().enumerate() {
        let field = format!("spec.loadBalancerSourceRanges[{index}]");
        if range.trim().parse::<IpNet>().is_err() {
            causes.invalid(field, range, "must be a valid CIDR value, (e.g. 10.9.8.0/24 or 2001:db8::/64)");
        }
    }
    for (name, is_set) in [
        ("loadBalancerSourceRanges", !spec.load_balancer_source_ranges.is_empty()),
        ("loadBalancerClass", spec.load_balancer_class.is_some()),
        ("allocateLoadBalancerNodePorts", spec.allocate_load_balancer_node_ports.is_some()),
    ] {
        if is_set && !is_balanced {
            causes.forbidden(format!("spec.{name}"), "may only be used when `type` is 'LoadBalancer'");
        }
    }
}

/// Whether a load balancer has to check which nodes have an endpoint.
fn needs_health_port(spec: &ServiceSpec) -> bool {
    spec.r#type == "LoadBalancer" && spec.external_traffic_policy == "Local"
}

fn needs_node_ports(spec: &ServiceSpec) -> bool {
    match spec.r#type.as_str() {
        "NodePort" => true,
        "LoadBalancer" => spec.allocate_load_balancer_node_ports != Some(false),
        _ => false,
    }
}

fn default_affinity(spec: &mut ServiceSpec) {
    if spec.session_affinity != "ClientIP" {
        if spec.session_affinity == "None" {
            spec.session_affinity_config = None;
        }
        return;
    }
    let config = spec.session_affinity_config.get_or_insert_with(SessionAffinityConfig::default);
    config.client_ip.get_or_insert_with(ClientIpConfig::default).timeout_seconds.get_or_insert(AFFINITY_SECONDS);
}

fn default_port(port: &mut ServicePort) {
    if port.protocol.is_empty() {
        port.protocol = "TCP".to_owned();
    }
    let target = port.target_port.get_or_insert_default();
    if *target == IntOrString::default() {
        target.int_val = port.port;
    }
}

fn validate_target(target: Option<&IntOrString>, field: &str, causes: &mut Causes) {
    match target {
        Some(IntOrString { r#type: 1, str_val, .. }) => {
            causes.invalid_each(field, str_val, validate::port_name(str_val));
        }
        Some(target) => {
            for problem in validate::port(i64::from(target.int_val)) {
                causes.invalid_number(field, i64::from(target.int_val), problem);
            }
        }
        None => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The ports that the Service names itself are not in the pool's list of allocated ones yet.
    #[test]
    fn a_port_is_not_allocated_twice_within_a_service() {
        let settings = Settings { node_ports: 30000..=30003, lost_node_seconds: 0, families: vec![Family::IPv4] };
        let port = |node_port| ServicePort { node_port, ..ServicePort::default() };
        let spec = ServiceSpec {
            r#type: "LoadBalancer".to_owned(),
            cluster_ip: "10.96.0.9".to_owned(),
            external_traffic_policy: "Local".to_owned(),
            ports: vec![port(30000), port(0)],
            ..ServiceSpec::default()
        };
        let mut service = Service { spec: Some(spec), ..Service::default() };
        let mut offered = ["30000", "30001", "30001", "30002"].into_iter().map(str::to_owned);
        Services(settings).allocate(&mut service, None, &mut |_| offered.next()).unwrap();
        let spec = service.spec.unwrap();
        assert_eq!((spec.ports[1].node_port, spec.health_check_node_port), (30001, 30002));
    }
}
