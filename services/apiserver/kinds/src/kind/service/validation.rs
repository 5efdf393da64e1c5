//! Validation of Services, beyond the rules of single fields. Follows `validateService` and `ValidateServiceUpdate`.

use std::collections::BTreeSet;

use apiserver_request::Causes;
use objects::{
    annotation::{TOPOLOGY_AWARE_HINTS, TOPOLOGY_MODE},
    validate,
};
use proto::{
    Kind,
    k8s::{
        core::v1::{Service, ServiceSpec},
        intstr::IntOrString,
    },
};
use serde_json::json;

use super::{
    super::endpoints::validate_reachable, HEADLESS, Settings, TRAFFIC_POLICIES, families, has_address, has_node_ports,
    is_balanced, is_external, needs_health_port, node_ports,
};
use crate::meta;

const SOURCE_RANGES: &str = "service.beta.kubernetes.io/load-balancer-source-ranges";
const DISTRIBUTIONS: &[&str] = &["PreferClose", "PreferSameZone", "PreferSameNode"];
const AFFINITY_SECONDS_MAX: i32 = 86_400;
const BALANCED_ONLY: &str = "may only be used when `type` is 'LoadBalancer'";

pub(crate) fn validate_service(service: &Service, stored: Option<&Service>, settings: &Settings, causes: &mut Causes) {
    let spec = &service.spec.clone().unwrap_or_default();
    let old = stored.and_then(|stored| stored.spec.as_ref());
    let check_allocation = |spec: &ServiceSpec| {
        families::decide(&mut spec.clone(), old, &settings.families)?;
        node_ports::check_requested(spec, old, &settings.node_ports)
    };
    if let Err(wrong) = check_allocation(spec) {
        // Kubernetes allocates first, and stops there. An error that the stored Service has too is forgiven: it must hide no other.
        if old.is_none_or(|old| check_allocation(old).is_ok()) {
            *causes = wrong;
            return;
        }
        causes.extend(wrong.into_causes());
    }
    let annotation = |name: &str| service.meta().annotations.get(name);
    if let (Some(mode), Some(hints)) = (annotation(TOPOLOGY_MODE), annotation(TOPOLOGY_AWARE_HINTS))
        && mode != hints
    {
        let detail = format!("must match annotations[{TOPOLOGY_AWARE_HINTS}] when both are specified");
        causes.invalid(format!("metadata.annotations[{TOPOLOGY_MODE}]"), mode, detail);
    }
    validate_type(spec, causes);
    validate_ports(spec, causes);
    meta::validate_labels(&spec.selector, "spec.selector", causes);
    validate_affinity(spec, causes);
    validate_external_ips(spec, old, causes);
    validate_source_ranges(spec, annotation(SOURCE_RANGES), old, causes);
    validate_load_balancer(spec, causes);
    validate_traffic(spec, causes);
    if let Some(old) = old {
        validate_change(spec, old, causes);
    }
}

fn validate_change(new: &ServiceSpec, old: &ServiceSpec, causes: &mut Causes) {
    families::validate_change(new, old, causes);
    if is_balanced(old) && is_balanced(new) && new.load_balancer_class != old.load_balancer_class {
        causes.invalid_json("spec.loadBalancerClass", json!(new.load_balancer_class), "may not change once set");
    }
    // Version 0.1 allocated none.
    let has_health_port = needs_health_port(old) && old.health_check_node_port != 0;
    if has_health_port && needs_health_port(new) && new.health_check_node_port != old.health_check_node_port {
        causes.forbidden("spec.healthCheckNodePort", "field is immutable");
    }
}

fn validate_type(spec: &ServiceSpec, causes: &mut Causes) {
    if spec.cluster_ip == HEADLESS && has_node_ports(spec) {
        let detail = format!("may not be set to 'None' for {} services", spec.r#type);
        causes.invalid("spec.clusterIPs[0]", HEADLESS, detail);
    }
    if has_address(spec) {
        return;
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
    match spec.external_name.strip_suffix('.').unwrap_or(&spec.external_name) {
        "" => causes.required("spec.externalName", ""),
        name => causes.invalid_each("spec.externalName", name, validate::dns_subdomain(name)),
    }
}

fn validate_ports(spec: &ServiceSpec, causes: &mut Causes) {
    if spec.ports.is_empty() && spec.cluster_ips != [HEADLESS] && has_address(spec) {
        causes.required("spec.ports", "");
    }
    let (mut names, mut ports, mut node_ports) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
    for (index, port) in spec.ports.iter().enumerate() {
        let field = format!("spec.ports[{index}]");
        if port.name.is_empty() && spec.ports.len() > 1 {
            causes.required(format!("{field}.name"), "");
        } else if !names.insert(&port.name) {
            causes.duplicate(format!("{field}.name"), &port.name);
        }
        validate_target(port.target_port.as_ref(), &format!("{field}.targetPort"), causes);
        if !ports.insert((port.port, &port.protocol)) {
            causes.duplicate(&field, &format!("{}/{}", port.port, port.protocol));
        }
        if port.node_port == 0 {
            continue;
        }
        if spec.r#type == "ClusterIP" {
            causes.forbidden(format!("{field}.nodePort"), "may not be used when `type` is 'ClusterIP'");
        }
        if !node_ports.insert((port.node_port, &port.protocol)) {
            causes.duplicate_number(format!("{field}.nodePort"), port.node_port.into());
        }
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

fn validate_affinity(spec: &ServiceSpec, causes: &mut Causes) {
    let config = spec.session_affinity_config.as_ref().filter(|_| spec.session_affinity == "ClientIP");
    let timeout = config.and_then(|config| config.client_ip.as_ref()?.timeout_seconds);
    if let Some(seconds) = timeout.filter(|seconds| !(1..=AFFINITY_SECONDS_MAX).contains(seconds)) {
        let detail = format!("must be greater than 0 and less than {AFFINITY_SECONDS_MAX}");
        causes.invalid_number("spec.sessionAffinityConfig.clientIP.timeoutSeconds", seconds.into(), detail);
    }
}

fn validate_external_ips(spec: &ServiceSpec, old: Option<&ServiceSpec>, causes: &mut Causes) {
    let stored: BTreeSet<&String> = old.iter().flat_map(|old| &old.external_ips).collect();
    for (index, address) in spec.external_ips.iter().enumerate().filter(|(_, address)| !stored.contains(address)) {
        let field = format!("spec.externalIPs[{index}]");
        let mut found = Causes::default();
        found.invalid_each(&field, address, validate::ip(address));
        if found.is_empty() {
            validate_reachable(address, &field, &mut found);
        }
        if found.is_empty() && validate::sloppy_ip(address).is_some_and(|parsed| parsed.is_multicast()) {
            found.invalid(field, address, "must be an externally reachable address");
        }
        causes.extend(found.into_causes());
    }
}

/// The annotation counts only where the field is empty.
fn validate_source_ranges(
    spec: &ServiceSpec,
    annotation: Option<&String>,
    old: Option<&ServiceSpec>,
    causes: &mut Causes,
) {
    if !spec.load_balancer_source_ranges.is_empty() {
        // Kubernetes has this capital letter.
        let field = "spec.LoadBalancerSourceRanges";
        if !is_balanced(spec) {
            causes.forbidden(field, BALANCED_ONLY);
        }
        let stored = old.iter().flat_map(|old| &old.load_balancer_source_ranges);
        let stored: BTreeSet<&str> = stored.map(|range| range.trim()).collect();
        let ranges = spec.load_balancer_source_ranges.iter().map(|range| range.trim()).enumerate();
        for (index, range) in ranges.filter(|(_, range)| !stored.contains(range)) {
            causes.invalid_each(format!("{field}[{index}]"), range, validate::cidr(range));
        }
    } else if let Some(ranges) = annotation {
        let field = format!("metadata.annotations[{SOURCE_RANGES}]");
        if !is_balanced(spec) {
            causes.forbidden(&field, BALANCED_ONLY);
        }
        if !ranges.trim().is_empty() {
            ranges
                .split(',')
                .map(str::trim)
                .for_each(|range| causes.invalid_each(&field, range, validate::cidr(range)));
        }
    }
}

fn validate_load_balancer(spec: &ServiceSpec, causes: &mut Causes) {
    if spec.allocate_load_balancer_node_ports.is_some() && !is_balanced(spec) {
        causes.forbidden("spec.allocateLoadBalancerNodePorts", BALANCED_ONLY);
    }
    match &spec.load_balancer_class {
        Some(_) if !is_balanced(spec) => causes.forbidden("spec.loadBalancerClass", BALANCED_ONLY),
        Some(class) => causes.invalid_each("spec.loadBalancerClass", class, validate::qualified_name(class)),
        None => {}
    }
    let (field, port) = ("spec.healthCheckNodePort", i64::from(spec.health_check_node_port));
    if port != 0 && needs_health_port(spec) {
        validate::port(port).into_iter().for_each(|problem| causes.invalid_number(field, port, problem));
    } else if port != 0 {
        let detail = "may only be set when `type` is 'LoadBalancer' and `externalTrafficPolicy` is 'Local'";
        causes.invalid_number(field, port, detail);
    }
}

fn validate_traffic(spec: &ServiceSpec, causes: &mut Causes) {
    let (field, policy) = ("spec.externalTrafficPolicy", &spec.external_traffic_policy);
    if is_external(spec) {
        causes.one_of(field, policy, TRAFFIC_POLICIES);
    } else if !policy.is_empty() {
        causes.invalid(field, policy, "may only be set for externally-accessible services");
    }
    if let Some(distribution) = spec.traffic_distribution.as_deref().filter(|value| !DISTRIBUTIONS.contains(value)) {
        causes.not_supported("spec.trafficDistribution", distribution, DISTRIBUTIONS);
    }
}
