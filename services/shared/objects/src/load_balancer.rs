//! Services of type LoadBalancer that the cluster itself gives addresses and announces, without a cloud.

use std::net::IpAddr;

use proto::k8s::core::v1::{LoadBalancerIngress, Service};

use crate::condition;

/// The `loadBalancerClass` of this cluster. Services without a class are its own, too.
pub const CLASS: &str = "forestay.dev/load-balancer";

pub use crate::condition::LOAD_BALANCER_ADDRESS_ALLOCATED as ALLOCATED;

/// Whether the cluster itself gives this Service its addresses. Other classes are left to other load balancers.
pub fn is_own(service: &Service) -> bool {
    let Some(spec) = &service.spec else { return false };
    spec.r#type == "LoadBalancer" && spec.load_balancer_class.as_deref().is_none_or(|class| class == CLASS)
}

/// The entries of the load balancer's status.
pub fn ingress(service: &Service) -> &[LoadBalancerIngress] {
    let balancer = service.status.as_ref().and_then(|status| status.load_balancer.as_ref());
    balancer.map(|balancer| balancer.ingress.as_slice()).unwrap_or_default()
}

/// The addresses that the Service has as a load balancer, whoever gave them.
pub fn addresses(service: &Service) -> impl Iterator<Item = IpAddr> {
    ingress(service).iter().filter_map(|ingress| ingress.ip.parse().ok())
}

/// Whether its addresses are from the cluster's pool.
pub fn is_allocated(service: &Service) -> bool {
    let conditions = service.status.as_ref().map(|status| status.conditions.as_slice()).unwrap_or_default();
    condition::is_true(conditions, ALLOCATED)
}

/// The addresses that the cluster's nodes announce for the Service: those from its pool.
pub fn announced_addresses(service: &Service) -> impl Iterator<Item = IpAddr> {
    addresses(service).filter(|_| is_own(service) && is_allocated(service))
}

#[cfg(test)]
mod tests {
    use proto::k8s::{
        core::v1::{LoadBalancerStatus, ServiceSpec, ServiceStatus},
        meta::v1::Condition,
    };

    use super::*;

    #[test]
    fn only_addresses_of_the_clusters_pool_are_announced() {
        let allocated = Condition { r#type: ALLOCATED.to_owned(), status: "True".to_owned(), ..Condition::default() };
        let ingress = ["192.0.2.7", "2001:db8::7"]
            .map(|ip| LoadBalancerIngress { ip: ip.to_owned(), ..LoadBalancerIngress::default() });
        let spec = ServiceSpec { r#type: "LoadBalancer".to_owned(), ..ServiceSpec::default() };
        let own = Service {
            spec: Some(spec),
            status: Some(ServiceStatus {
                load_balancer: Some(LoadBalancerStatus { ingress: ingress.into() }),
                conditions: vec![allocated],
            }),
            ..Service::default()
        };
        let announced = |service: &Service| announced_addresses(service).map(|ip| ip.to_string()).collect::<Vec<_>>();
        assert_eq!(announced(&own), ["192.0.2.7", "2001:db8::7"]);
        let changed = |change: fn(&mut ServiceSpec, &mut ServiceStatus)| {
            let mut service = own.clone();
            change(service.spec.get_or_insert_default(), service.status.get_or_insert_default());
            announced(&service).len()
        };
        assert_eq!(changed(|spec, _| spec.load_balancer_class = Some(CLASS.to_owned())), 2);
        assert_eq!(changed(|spec, _| spec.load_balancer_class = Some("example.com/cloud".to_owned())), 0);
        assert_eq!(changed(|spec, _| spec.r#type = "NodePort".to_owned()), 0);
        assert_eq!(changed(|_, status| status.conditions[0].status = "False".to_owned()), 0);
        assert_eq!(changed(|_, status| status.conditions.clear()), 0, "a cloud gave these addresses");
    }
}
