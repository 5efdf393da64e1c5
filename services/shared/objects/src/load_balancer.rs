//! Services of type LoadBalancer that the cluster itself gives addresses and announces, without a cloud.

use std::{collections::BTreeSet, net::IpAddr};

use proto::k8s::{
    core::v1::{LoadBalancerIngress, Service},
    meta::v1::{Condition, ObjectMeta},
};

use crate::{condition, label};

/// The `loadBalancerClass` of this cluster. Services without a class are its own, too.
pub const CLASS: &str = "forestay.dev/load-balancer";

pub use crate::condition::LOAD_BALANCER_ADDRESS_ALLOCATED as ALLOCATED;

/// The Service condition that tells whether it has the nodes' own addresses. It is separate from [`ALLOCATED`], because nodes
/// must never announce these addresses.
pub const ON_NODES: &str = "forestay.dev/NodeAddressesAssigned";
/// The condition of a Gateway's Service that tells whether any node runs the Gateway's proxy.
pub const GATEWAY_READY: &str = "forestay.dev/GatewayProxyReady";
/// The reason of [`ON_NODES`] after a pool was set. The message lists the addresses and ports that the nodes still serve.
pub const RETAINED: &str = "Retained";
/// The condition of the default Gateway's Service whose message lists the cluster's virtual addresses. They are not in the load
/// balancer's status, where version 0.4 would mistake them for the addresses of another load balancer.
pub const VIRTUAL_ADDRESS: &str = "forestay.dev/VirtualAddressAssigned";
/// On a Node: present if its service proxy can forward the virtual address to a Gateway.
pub const VIRTUAL_ADDRESS_ANNOTATION: &str = "forestay.dev/serves-virtual-address";
/// The reason of a condition that is true for only some nodes or ports.
pub const DEGRADED: &str = "Degraded";
/// The `error` of a port in the load balancer's status that the Service did not get.
pub const PORT_IN_USE: &str = "forestay.dev/PortInUse";
/// On the Service of a built-in Gateway, and on its EndpointSlices: the Gateway's uid.
pub const GATEWAY_LABEL: &str = "forestay.dev/gateway-uid";
/// On a Node: "true" selects it to run the proxies of Gateways, and "false" excludes it. A node cannot set this label.
pub const GATEWAY_NODE_LABEL: &str = "node-restriction.kubernetes.io/gateway";
/// On a Node: a JSON object that maps each requested port, such as `80/TCP`, to its holder, or to "" if it is free.
pub const PORTS_ANNOTATION: &str = "forestay.dev/load-balancer-ports";
/// On a Node: a JSON object that maps the uid of each Gateway to the error of its proxy, or to "" if the proxy is serving.
pub const GATEWAYS_ANNOTATION: &str = "forestay.dev/gateway-proxies";

/// The number of gateway nodes in a cluster without labelled nodes or control plane nodes.
pub const FALLBACK_GATEWAY_NODES: usize = 3;

/// Returns the Service's condition of this type.
pub fn find_condition<'a>(service: &'a Service, kind: &str) -> Option<&'a Condition> {
    service.status.as_ref()?.conditions.iter().find(|found| found.r#type == kind)
}

/// The cluster's virtual addresses, if the Service is served on them. The current one is first.
pub fn virtual_addresses(service: &Service) -> impl Iterator<Item = IpAddr> {
    let is_system = service.metadata.as_ref().is_some_and(|meta| meta.namespace == "kube-system");
    let found = find_condition(service, VIRTUAL_ADDRESS).filter(|_| is_system);
    found.into_iter().flat_map(|found| found.message.split(' ')).filter_map(|word| word.parse().ok())
}

/// The node addresses and the ports, such as `80/TCP`, that the Service has kept since a pool was set.
pub fn retained(service: &Service) -> Option<(Vec<&str>, Vec<&str>)> {
    let found = find_condition(service, ON_NODES).filter(|found| found.reason == RETAINED)?;
    Some(found.message.split(' ').partition(|word| !word.contains('/')))
}

/// Explains why the Service lacks an address, a port or a Gateway proxy on some or all nodes.
pub fn problem(service: &Service) -> Option<&str> {
    let mut conditions =
        [ALLOCATED, GATEWAY_READY, ON_NODES].into_iter().filter_map(|kind| find_condition(service, kind));
    let found = conditions.find(|found| found.status != condition::TRUE || found.reason == DEGRADED)?;
    Some(&found.message)
}

/// Returns the names of the nodes that run the proxies of Gateways, and therefore receive their keys: labelled nodes, or else
/// control plane nodes, or else the oldest nodes. The choice depends on nothing that a kubelet can write.
pub fn gateway_nodes<'a>(nodes: impl IntoIterator<Item = &'a ObjectMeta>) -> BTreeSet<String> {
    let has = |node: &ObjectMeta, value: &str| node.labels.get(GATEWAY_NODE_LABEL).is_some_and(|found| found == value);
    let is_master = |node: &&ObjectMeta| node.labels.contains_key(label::CONTROL_PLANE_ROLE);
    let mut nodes: Vec<&ObjectMeta> = nodes.into_iter().filter(|node| !has(node, "false")).collect();
    if nodes.iter().any(|node| has(node, "true")) {
        nodes.retain(|node| has(node, "true"));
    } else if nodes.iter().any(is_master) {
        nodes.retain(is_master);
    } else {
        nodes.sort_by_key(|node| (node.creation_timestamp.as_ref().map(|time| time.seconds), &node.name));
        nodes.truncate(FALLBACK_GATEWAY_NODES);
    }
    nodes.into_iter().map(|node| node.name.clone()).collect()
}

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
