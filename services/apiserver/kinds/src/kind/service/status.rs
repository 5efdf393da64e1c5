//! The status of a Service: the addresses of its load balancer. Ingresses have the same.

use apiserver_request::Causes;
use objects::{load_balancer, validate};
use proto::k8s::core::v1::Service;

use super::is_balanced;

const INGRESS: &str = "status.loadBalancer.ingress";
const IP_MODES: &[&str] = &["Proxy", "VIP"];

pub(crate) fn set_defaults(service: &mut Service) {
    let balancers = service.status.iter_mut().flat_map(|status| &mut status.load_balancer);
    for point in balancers.flat_map(|balancer| &mut balancer.ingress).filter(|point| !point.ip.is_empty()) {
        point.ip_mode.get_or_insert_with(|| "VIP".to_owned());
    }
}

/// Follows `ValidateLoadBalancerStatus`.
pub(crate) fn validate_status(new: &Service, old: &Service, causes: &mut Causes) {
    let ingress = load_balancer::ingress(new);
    if !ingress.is_empty() && !new.spec.as_ref().is_some_and(is_balanced) {
        return causes.forbidden(INGRESS, "may only be used when `spec.type` is 'LoadBalancer'");
    }
    let stored: Vec<&str> = load_balancer::ingress(old).iter().map(|point| point.ip.as_str()).collect();
    for (index, point) in ingress.iter().enumerate() {
        validate_ingress_point(index, &point.ip, &point.hostname, &stored, causes);
        let field = format!("{INGRESS}[{index}].ipMode");
        match point.ip_mode.as_deref() {
            Some(_) if point.ip.is_empty() => causes.forbidden(field, "may not be specified when `ip` is not set"),
            Some(mode) if !IP_MODES.contains(&mode) => causes.not_supported(field, mode, IP_MODES),
            _ => {}
        }
    }
}

/// Validates one address of a load balancer. The `stored` ones stay valid.
pub(crate) fn validate_ingress_point(index: usize, ip: &str, hostname: &str, stored: &[&str], causes: &mut Causes) {
    if !ip.is_empty() && !stored.contains(&ip) {
        causes.invalid_each(format!("{INGRESS}[{index}].ip"), ip, validate::ip(ip));
    }
    if !hostname.is_empty() {
        let field = format!("{INGRESS}[{index}].hostname");
        causes.invalid_each(&field, hostname, validate::dns_subdomain(hostname));
        if validate::sloppy_ip(hostname).is_some() {
            causes.invalid(field, hostname, "must be a DNS name, not an IP address");
        }
    }
}

/// Warnings about the IP addresses of a load balancer.
pub(crate) fn ingress_warnings<'a>(ips: impl Iterator<Item = &'a str>) -> Vec<String> {
    ips.enumerate().flat_map(|(index, ip)| validate::ip_warnings(format!("{INGRESS}[{index}]"), ip)).collect()
}
