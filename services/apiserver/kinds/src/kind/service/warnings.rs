//! Warnings about Services. Follows `GetWarningsForService`.

use objects::{
    annotation::{TOPOLOGY_AWARE_HINTS, TOPOLOGY_MODE},
    validate::{cidr_warnings, ip_warnings},
};
use proto::{Kind, k8s::core::v1::Service};

use super::{HEADLESS, has_address};

pub(crate) fn of_service(service: &Service) -> Vec<String> {
    let Some(spec) = &service.spec else { return Vec::new() };
    let is_headless = spec.r#type == "ClusterIP" && spec.cluster_ip == HEADLESS;
    let has_external_ips = !spec.external_ips.is_empty();
    let when = |is_so: bool, warning: &str| is_so.then(|| warning.to_owned());
    let mut warnings = Vec::new();
    if service.meta().annotations.contains_key(TOPOLOGY_AWARE_HINTS) {
        warnings.push(format!("annotation {TOPOLOGY_AWARE_HINTS} is deprecated, please use {TOPOLOGY_MODE} instead"));
    }
    for (index, ip) in spec.cluster_ips.iter().enumerate() {
        warnings.extend(ip_warnings(format_args!("spec.clusterIPs[{index}]"), ip));
    }
    for (field, is_set) in [
        ("loadBalancerIP", !spec.load_balancer_ip.is_empty()),
        ("externalIPs", has_external_ips),
        ("SessionAffinity", spec.session_affinity != "None"),
    ] {
        if is_headless && is_set {
            warnings.push(format!("spec.{field} is ignored for headless services"));
        }
    }
    for (index, ip) in spec.external_ips.iter().enumerate() {
        warnings.extend(ip_warnings(format_args!("spec.externalIPs[{index}]"), ip));
    }
    warnings.extend(when(
        has_external_ips && !is_headless && has_address(spec),
        "spec.externalIPs is deprecated and may no longer be implemented in some clusters",
    ));
    warnings.extend(ip_warnings("spec.loadBalancerIP", &spec.load_balancer_ip));
    for (index, range) in spec.load_balancer_source_ranges.iter().enumerate() {
        warnings.extend(cidr_warnings(format_args!("spec.loadBalancerSourceRanges[{index}]"), range));
    }
    warnings.extend(when(
        has_external_ips && !has_address(spec),
        r#"spec.externalIPs is ignored when spec.type is "ExternalName""#,
    ));
    warnings.extend(when(
        has_address(spec) && !spec.external_name.is_empty(),
        r#"spec.externalName is ignored when spec.type is not "ExternalName""#,
    ));
    warnings.extend(when(
        spec.traffic_distribution.as_deref() == Some("PreferClose"),
        r#"spec.trafficDistribution: "PreferClose" is deprecated; use "PreferSameZone""#,
    ));
    warnings
}
