//! Addresses of Services of type LoadBalancer, from the pool of `--load-balancer-addresses`.
//!
//! The nodes announce them: see `announce` in the proxy. Nothing outside of the cluster has to be cleaned up, so a
//! Service needs no finalizer: its address is free once it is deleted.

mod plan;
mod pool;
#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, net::IpAddr, sync::Arc};

use api_client::Reflector;
use controller_runtime::{Action, Controller, Key, Watches};
use jiff::Timestamp;
use objects::{condition, load_balancer};
use proto::{
    Kind,
    k8s::core::v1::{Node, Service},
};

pub use self::pool::{AddressRange, Family, RangeError};

pub struct LoadBalancers {
    pub pool: Arc<[AddressRange]>,
    pub control_plane: Vec<IpAddr>,
}

#[derive(Clone, Debug)]
pub struct Snapshot {
    pub pool: Arc<[AddressRange]>,
    /// All Services with an address from outside, or in need of one: what one gets depends on what the others have.
    pub services: Vec<Arc<Service>>,
    /// The addresses of the cluster's machines, which no Service may get, each with a description of the machine.
    pub machines: BTreeMap<IpAddr, String>,
    pub now: Timestamp,
}

impl Controller for LoadBalancers {
    type Snapshot = Snapshot;
    const NAME: &'static str = "loadbalancer";

    fn watches(&self, watches: Watches) -> Watches {
        // One key for all Services: two plans at once could give the same address twice.
        let all = |is_concerned: bool| is_concerned.then(|| Key::new("", "")).into_iter().collect();
        let watches = watches.map::<Service>(move |_, service| all(is_concerned(service)));
        watches.map_changes::<Node>(|before, after| addresses(before).eq(addresses(after)), move |_, _| all(true))
    }

    fn observe(&self, caches: &Reflector, _: &Key, now: Timestamp) -> Option<Snapshot> {
        let mut services = caches.cache::<Service>().list();
        services.retain(|service| is_concerned(service));
        if services.is_empty() {
            return None;
        }
        let nodes = caches.cache::<Node>().list();
        let nodes = nodes
            .iter()
            .flat_map(|node| addresses(node).map(|address| (address, format!("node {}", node.meta().name))));
        let control_plane = self.control_plane.iter().map(|address| (*address, "a master or witness".to_owned()));
        Some(Snapshot { pool: self.pool.clone(), services, machines: control_plane.chain(nodes).collect(), now })
    }

    fn plan(snapshot: &Snapshot) -> Vec<Action> {
        plan::plan(snapshot)
    }
}

fn is_concerned(service: &Service) -> bool {
    let has_external_ips = service.spec.as_ref().is_some_and(|spec| !spec.external_ips.is_empty());
    has_external_ips
        || load_balancer::is_own(service)
        || load_balancer::addresses(service).next().is_some()
        || has_condition(service)
}

/// Whether this controller has written the Service's status.
fn has_condition(service: &Service) -> bool {
    let conditions = service.status.as_ref().map(|status| status.conditions.as_slice()).unwrap_or_default();
    condition::find(conditions, load_balancer::ALLOCATED).is_some()
}

fn addresses(node: &Node) -> impl Iterator<Item = IpAddr> {
    let addresses = node.status.iter().flat_map(|status| &status.addresses);
    addresses.filter_map(|address| address.address.parse().ok())
}
