//! Services: defaults, changes of the type, and allocation of cluster IPs and node ports.

mod families;
mod node_ports;
mod status;
mod validation;
mod warnings;

use std::{net::IpAddr, slice};

use apiserver_request::Causes;
use objects::{ip_family::Family, validate};
use proto::k8s::{
    core::v1::{Service, ServicePort, ServiceSpec},
    intstr::IntOrString,
    meta::v1::Time,
};

pub(super) use self::status::{ingress_warnings, validate_ingress_point};
use super::Settings;
use crate::{Allocation, Pool, Strategy};

const HEADLESS: &str = "None";
const TRAFFIC_POLICIES: &[&str] = &["Cluster", "Local"];
/// Three hours.
const AFFINITY_SECONDS: i32 = 10_800;

pub(super) struct Services(pub Settings);

impl Strategy for Services {
    type Object = Service;

    /// Follows `SetDefaults_Service`.
    fn set_defaults(&self, service: &mut Service) {
        let spec = service.spec.get_or_insert_default();
        default_affinity(spec);
        spec.ports.iter_mut().for_each(default_target);
        if is_external(spec) && spec.external_traffic_policy.is_empty() {
            spec.external_traffic_policy = "Cluster".to_owned();
        }
        if is_balanced(spec) {
            spec.allocate_load_balancer_node_ports.get_or_insert(true);
        }
        if spec.r#type == "ClusterIP" || has_node_ports(spec) {
            spec.internal_traffic_policy.get_or_insert_with(|| "Cluster".to_owned());
        }
        // A wrong value stays for the validation.
        spec.internal_traffic_policy
            .take_if(|policy| spec.r#type == "ExternalName" && TRAFFIC_POLICIES.contains(&policy.as_str()));
    }

    fn prepare_create(&self, service: &mut Service, _now: Time) {
        let spec = service.spec.get_or_insert_default();
        families::match_cluster_ips(spec, None);
        // What is wrong is found again by the validation.
        let _ = families::decide(spec, None, &self.0.families);
        node_ports::share_requested(spec);
    }

    fn prepare_update(&self, service: &mut Service, old: &Service) {
        let (Some(new), Some(old)) = (service.spec.as_mut(), old.spec.as_ref()) else { return };
        node_ports::keep_allocated(new, old);
        families::match_cluster_ips(new, Some(old));
        let _ = families::decide(new, Some(old), &self.0.families);
        clear_unused_fields(new, old);
        let balancer = service.status.as_mut().and_then(|status| status.load_balancer.as_mut());
        if let Some(balancer) = balancer.filter(|_| !is_balanced(new)) {
            balancer.ingress.clear();
        }
    }

    fn prepare_status(&self, new: &mut Service, _old: &Service) {
        status::set_defaults(new);
    }

    fn validate(&self, service: &Service, causes: &mut Causes) {
        validation::validate_service(service, None, &self.0, causes);
    }

    fn validate_update(&self, new: &Service, old: &Service, causes: &mut Causes) {
        validation::validate_service(new, Some(old), &self.0, causes);
    }

    fn validate_status(&self, new: &Service, old: &Service, causes: &mut Causes) {
        status::validate_status(new, old, causes);
    }

    fn warnings(&self, new: &Service, _old: Option<&Service>) -> Vec<String> {
        warnings::of_service(new)
    }

    fn status_warnings(&self, new: &Service, _old: &Service) -> Vec<String> {
        ingress_warnings(objects::load_balancer::ingress(new).iter().map(|point| point.ip.as_str()))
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
        addresses.chain(node_ports::allocations(spec)).collect()
    }

    fn allocate(
        &self,
        service: &mut Service,
        old: Option<&Service>,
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
        node_ports::allocate(spec, old.is_none(), pick)
    }
}

/// Whether the Service has addresses of its own, or "None" in their place.
fn has_address(spec: &ServiceSpec) -> bool {
    spec.r#type != "ExternalName"
}

/// Whether the type of the Service gives its node ports an effect.
fn has_node_ports(spec: &ServiceSpec) -> bool {
    spec.r#type == "NodePort" || is_balanced(spec)
}

fn is_balanced(spec: &ServiceSpec) -> bool {
    spec.r#type == "LoadBalancer"
}

/// Whether clients outside of the cluster can reach the Service. Follows `ExternallyAccessible`.
fn is_external(spec: &ServiceSpec) -> bool {
    has_node_ports(spec) || spec.r#type == "ClusterIP" && !spec.external_ips.is_empty()
}

/// Whether a load balancer has to check which nodes have an endpoint.
fn needs_health_port(spec: &ServiceSpec) -> bool {
    is_balanced(spec) && spec.external_traffic_policy == "Local"
}

/// The cluster IPs of a Service; none for a headless one. Whether they are in a range of the cluster is checked when they are
/// allocated.
pub fn cluster_addresses(spec: &ServiceSpec) -> impl Iterator<Item = IpAddr> {
    let all = if spec.cluster_ips.is_empty() { slice::from_ref(&spec.cluster_ip) } else { &spec.cluster_ips };
    all.iter().filter_map(|address| address.parse().ok())
}

/// After a change of the type: clears fields that the new type does not have and the update did not change. Follows
/// `dropTypeDependentFields`.
fn clear_unused_fields(new: &mut ServiceSpec, old: &ServiceSpec) {
    if has_address(old) && !has_address(new) {
        // Version 0.1 stored some Services without `clusterIPs`.
        if new.cluster_ip == old.cluster_ip && (new.cluster_ips == old.cluster_ips || old.cluster_ips.is_empty()) {
            new.cluster_ip.clear();
            new.cluster_ips.clear();
        }
        if new.ip_families == old.ip_families {
            new.ip_families.clear();
        }
        if new.ip_family_policy == old.ip_family_policy {
            new.ip_family_policy = None;
        }
    }
    let is_known = |port: &ServicePort| old.ports.iter().any(|known| known.node_port == port.node_port);
    if has_node_ports(old) && !has_node_ports(new) && new.ports.iter().all(|port| port.node_port == 0 || is_known(port))
    {
        new.ports.iter_mut().for_each(|port| port.node_port = 0);
    }
    if needs_health_port(old) && !needs_health_port(new) && new.health_check_node_port == old.health_check_node_port {
        new.health_check_node_port = 0;
    }
    if is_balanced(old) && !is_balanced(new) {
        if new.allocate_load_balancer_node_ports == old.allocate_load_balancer_node_ports {
            new.allocate_load_balancer_node_ports = None;
        }
        if new.load_balancer_class == old.load_balancer_class {
            new.load_balancer_class = None;
        }
    }
    if is_external(old) && !is_external(new) && new.external_traffic_policy == old.external_traffic_policy {
        new.external_traffic_policy.clear();
    }
}

fn default_affinity(spec: &mut ServiceSpec) {
    match spec.session_affinity.as_str() {
        "None" => spec.session_affinity_config = None,
        "ClientIP" => {
            let client = spec.session_affinity_config.get_or_insert_default().client_ip.get_or_insert_default();
            client.timeout_seconds.get_or_insert(AFFINITY_SECONDS);
        }
        _ => {}
    }
}

/// Both 0 and "" stand for the Service's own port.
fn default_target(port: &mut ServicePort) {
    if port.target_port.as_ref().is_none_or(|target| target.int_val == 0 && target.str_val.is_empty()) {
        port.target_port = Some(IntOrString { int_val: port.port, ..IntOrString::default() });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The ports that the Service names itself are not in the pool's list of allocated ones yet.
    #[test]
    fn a_port_is_not_allocated_twice_within_a_service() {
        let settings = Settings { node_ports: 30000..=30003, lost_node_seconds: 0, families: vec![Family::IPv4] };
        let port = |node_port| ServicePort { port: node_port, node_port, ..ServicePort::default() };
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
