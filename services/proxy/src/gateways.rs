//! Forwards the Services of built-in Gateways to their proxies on this node. Pure.

use std::{collections::BTreeMap, net::SocketAddr};

use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use objects::{
    ip_family::Family,
    load_balancer::{self, GATEWAY_LABEL, ON_NODES},
};
use proto::{Kind, k8s::core::v1::Service};

use crate::rules::{Backend, Backends, Origin, Protocol, RuleSet, source_ranges};

/// Each proxy runs as this ID plus its process ID. Accounts, subordinate IDs and systemd's containers use lower ranges.
pub const FIRST_USER: u32 = 0x7000_0000;
/// Process IDs have at most 22 bits.
pub(crate) const LAST_USER: u32 = FIRST_USER + (1 << 22);

/// The proxies on this node, by the uid of their Gateway.
pub type Proxies = BTreeMap<String, Proxy>;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Proxy {
    /// The Gateway's namespace. Services in other namespaces cannot expose it.
    pub namespace: String,
    /// Each listener port, with an address at which the proxy accepts its connections.
    pub sockets: Vec<(u16, SocketAddr)>,
    /// Empty while the proxy is serving.
    pub error: String,
}

/// Replaces the backends of a Gateway's Service with the local proxy. Without one, only other gateway nodes remain.
pub(crate) fn redirect(service: &Service, proxies: &Proxies, rules: &mut RuleSet) {
    let Some(uid) = service.meta().labels.get(GATEWAY_LABEL) else { return };
    let proxy = proxies.get(uid).filter(|proxy| proxy.namespace == service.meta().namespace);
    for (frontend, rule) in rules.iter_mut().filter(|(frontend, _)| frontend.protocol == Protocol::Tcp) {
        let mut ports = service.spec.iter().flat_map(|spec| &spec.ports);
        let port = ports.find(|port| port.name == rule.port_name).map(|port| port.port);
        let sockets = proxy.iter().flat_map(|proxy| &proxy.sockets).filter(|(listener, address)| {
            Some(i32::from(*listener)) == port && frontend.address.is_none_or(|ip| ip.is_ipv4() == address.is_ipv4())
        });
        let mut backends: Backends =
            sockets.map(|(_, address)| Backend { address: *address, is_local: true }).collect();
        backends.is_gateway = rule.origin != Origin::ExternalIp;
        if backends.is_empty() {
            backends = rule.backends.iter().copied().filter(|backend| !backend.is_local).collect();
            backends.internal = rule.backends.internal.take();
        }
        backends.source_ranges = rule.backends.source_ranges.take();
        rule.backends = backends;
    }
}

/// Whether the source ranges of a Gateway's Service also cover its node ports. An external load balancer may connect to these
/// from addresses of its own.
pub(crate) fn restricts_node_ports(service: &Service) -> bool {
    let is_external = !load_balancer::ingress(service).is_empty()
        && !load_balancer::is_allocated(service)
        && load_balancer::find_condition(service, ON_NODES).is_none();
    !is_external && service.spec.as_ref().is_some_and(|spec| !spec.load_balancer_source_ranges.is_empty())
}

/// Applies the source ranges to the node ports that lead to a proxy. Other nodes stay allowed, because they forward the
/// traffic of the cluster IP to these ports.
pub(crate) fn restrict(
    service: &Service,
    families: &[Family],
    other_nodes: impl Fn() -> Vec<IpNet>,
    rules: &mut RuleSet,
) {
    let Some(spec) = service.spec.as_ref().filter(|_| restricts_node_ports(service)) else { return };
    let of_family = |family: &Family| {
        let all = if *family == Family::IPv4 { IpNet::V4(Ipv4Net::default()) } else { IpNet::V6(Ipv6Net::default()) };
        let mut ranges = source_ranges(spec, *family).unwrap_or_else(|| vec![all]);
        ranges.extend(other_nodes().into_iter().filter(|node| all.contains(node)));
        IpNet::aggregate(&ranges)
    };
    for (_, rule) in rules.iter_mut().filter(|(frontend, rule)| frontend.address.is_none() && rule.backends.is_gateway)
    {
        rule.backends.source_ranges = Some(families.iter().flat_map(of_family).collect());
    }
}

#[cfg(test)]
mod tests {
    use proto::k8s::core::v1::{ServicePort, ServiceSpec};

    use super::*;
    use crate::rules::{Snapshot, rules};

    #[test]
    fn only_services_in_the_gateways_namespace_reach_its_proxy() {
        let sockets = vec![(80, "169.254.1.53:40000".parse().unwrap()), (443, "169.254.1.53:40001".parse().unwrap())];
        let proxies = [("uid".to_owned(), Proxy { namespace: "owner".into(), sockets, error: String::new() })].into();
        for (namespace, expected) in [("owner", &[40000][..]), ("other", &[])] {
            let ports = vec![ServicePort { port: 80, ..ServicePort::default() }];
            let spec = ServiceSpec { cluster_ip: "10.96.0.7".into(), ports, ..ServiceSpec::default() };
            let mut service = Service { spec: Some(spec), ..Service::default() };
            service.meta_mut().namespace = namespace.into();
            service.meta_mut().labels.insert(GATEWAY_LABEL.into(), "uid".into());
            let mut rules =
                rules(&Snapshot { node: "a", zone: "", families: &[Family::IPv4], service: &service, slices: &[] });
            redirect(&service, &proxies, &mut rules);
            let backends = rules.values().flat_map(|rule| rule.backends.iter());
            assert_eq!(backends.map(|backend| backend.address.port()).collect::<Vec<_>>(), expected);
        }
    }
}
