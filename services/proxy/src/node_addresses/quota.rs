//! Selects the ports that a node checks, which bounds the size of its annotation. Pure.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
};

use objects::load_balancer;
use proto::{Kind, k8s::core::v1::Service};

use super::{Port, is_system_gateway, parse_port};

const PORTS_MAX: usize = 2000;
const NAMESPACE_PORTS_MAX: usize = 500;
/// The controller rejects Services with more.
const SERVICE_PORTS_MAX: usize = 100;

#[derive(Default)]
pub struct Selected {
    pub ports: BTreeSet<Port>,
    /// Why ports are left out, by namespace; `*` stands for all namespaces.
    pub limits: BTreeMap<String, String>,
}

/// Granted ports and those of the cluster's own Gateways are always selected. The other ports of each Service follow in the
/// given order, if they all fit.
pub fn select(services: &[Arc<Service>]) -> Selected {
    let (mut selected, mut waiting) = (Selected::default(), Vec::new());
    let (mut total, mut charged) = (0, HashMap::<&String, usize>::new());
    for service in services {
        let Some(spec) = service.spec.as_ref().filter(|spec| spec.ports.len() <= SERVICE_PORTS_MAX) else { continue };
        let statuses = load_balancer::ingress(service).iter().flat_map(|entry| &entry.ports);
        let granted: BTreeSet<Port> =
            statuses.filter(|it| it.error.is_none()).filter_map(|it| parse_port(&it.protocol, it.port)).collect();
        let ports = spec.ports.iter().filter_map(|it| parse_port(&it.protocol, it.port));
        let (kept, new): (Vec<Port>, Vec<Port>) =
            ports.partition(|port| granted.contains(port) || is_system_gateway(service));
        let namespace = &service.meta().namespace;
        total += kept.len();
        *charged.entry(namespace).or_default() += kept.len();
        selected.ports.extend(kept);
        if !new.is_empty() {
            waiting.push((namespace, new));
        }
    }
    for (namespace, ports) in waiting {
        let own = charged.entry(namespace).or_default();
        if *own + ports.len() > NAMESPACE_PORTS_MAX {
            selected.limits.insert(namespace.clone(), exceeded(&format!("namespace {namespace}"), NAMESPACE_PORTS_MAX));
        } else if total + ports.len() > PORTS_MAX {
            selected.limits.insert("*".to_owned(), exceeded("the cluster", PORTS_MAX));
        } else {
            total += ports.len();
            *own += ports.len();
            selected.ports.extend(ports);
        }
    }
    selected
}

fn exceeded(scope: &str, limit: usize) -> String {
    format!(
        "{scope} would exceed its limit of {limit} LoadBalancer ports on node addresses: remove ports, or set --load-balancer-addresses"
    )
}

#[cfg(test)]
mod tests {
    use proto::k8s::core::v1::{LoadBalancerIngress, PortStatus, ServicePort};

    use super::*;
    use crate::rules::Protocol;

    /// A Service with `count` ports from `first`, of which `granted` are in its status.
    fn service(namespace: &str, first: i32, count: i32, granted: i32) -> Service {
        let mut service = Service::default();
        service.meta_mut().namespace = namespace.into();
        service.spec.get_or_insert_default().ports =
            (first..first + count).map(|port| ServicePort { port, ..Default::default() }).collect();
        let ports = (first..first + granted).map(|port| PortStatus { port, ..Default::default() }).collect();
        service.status.get_or_insert_default().load_balancer.get_or_insert_default().ingress =
            vec![LoadBalancerIngress { ports, ..Default::default() }];
        service
    }

    #[test]
    fn growing_services_displace_no_granted_port_and_no_gateway() {
        for (namespaces, limit, admits_new) in [(1, "t0", true), (30, "*", false)] {
            let older = (0..30).map(|n| service(&format!("t{}", n % namespaces), 20000 + 100 * n, 100, 1));
            let mut gateway = service("kube-system", 80, 1, 0);
            gateway.meta_mut().labels.insert(load_balancer::GATEWAY_LABEL.into(), "uid".into());
            let newer = [gateway, service("mail", 25, 1, 1), service("new", 9000, 100, 0)];
            let Selected { ports, limits } = select(&Vec::from_iter(older.chain(newer).map(Arc::new)));
            assert_eq!(
                [80, 25, 22900, 9000].map(|port| ports.contains(&(Protocol::Tcp, port))),
                [true, true, true, admits_new]
            );
            assert!(ports.len() <= PORTS_MAX);
            assert_eq!(Vec::from_iter(limits.into_keys()), [limit]);
        }
    }
}
