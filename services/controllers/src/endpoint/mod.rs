//! Endpoints and EndpointSlices: the addresses of the pods behind a Service.

mod backend;
mod hints;
mod plan;
mod slices;

use std::sync::Arc;

use api_client::Reflector;
use controller_runtime::{Action, Controller, Key, Watches};
use jiff::Timestamp;
use objects::label;
use proto::{
    Kind,
    k8s::{
        core::v1::{Endpoints, Node, Pod, Service},
        discovery::v1::EndpointSlice,
    },
};

use self::hints::{Topology, cpu_of, is_balanced, zone_of};
pub use self::plan::{Snapshot, plan};
use crate::node::BY_NODE;

const BY_SERVICE: &str = "service";
/// The index of the Services whose hints depend on all nodes, and its one value.
const BALANCED: &str = "balanced";

pub struct EndpointsOfServices;

impl Controller for EndpointsOfServices {
    type Snapshot = Snapshot;
    const NAME: &'static str = "endpoint";

    fn watches(&self, watches: Watches) -> Watches {
        watches
            .each::<Service>()
            .each::<Endpoints>()
            .map::<Pod>(services_of)
            .index::<Pod>(BY_NODE, |pod| {
                Some(objects::pod::spec(pod).node_name.clone()).filter(|node| !node.is_empty()).into_iter().collect()
            })
            .index::<Service>(BALANCED, |service| {
                is_balanced(service).then(|| BALANCED.to_owned()).into_iter().collect()
            })
            .map_changes::<Node>(
                |before, after| zone_of(before) == zone_of(after),
                |caches, node| {
                    let pods = zone_of(node).map(|_| caches.cache::<Pod>().by_index(BY_NODE, &node.meta().name));
                    pods.iter().flatten().flat_map(|pod| services_of(caches, pod)).collect()
                },
            )
            .map_changes::<Node>(
                |before, after| (zone_of(before), cpu_of(before)) == (zone_of(after), cpu_of(after)),
                |caches, _| {
                    let services = caches.cache::<Service>().by_index(BALANCED, BALANCED);
                    services.iter().map(|service| Key::of(service.as_ref())).collect()
                },
            )
            .index::<EndpointSlice>(BY_SERVICE, |slice| {
                service_of(slice).map(|key| key.to_string()).into_iter().collect()
            })
            .map::<EndpointSlice>(|_, slice| service_of(slice).into_iter().collect())
    }

    fn observe(&self, caches: &Reflector, key: &Key, _: Timestamp) -> Option<Snapshot> {
        let service = caches.cache::<Service>().get(&key.namespace, &key.name);
        let pods = service.iter().flat_map(|service| {
            caches.cache::<Pod>().select_in(&key.namespace, |labels| backend::selects_labels(service, labels))
        });
        let pods: Vec<Arc<Pod>> = pods.collect();
        let nodes = caches.cache::<Node>();
        let zone = |pod: &Arc<Pod>| {
            let node = nodes.get("", &objects::pod::spec(pod).node_name)?;
            let zone = zone_of(&node)?.clone();
            Some((node.meta().name.clone(), zone))
        };
        let shares = service.as_deref().is_some_and(is_balanced).then(|| hints::shares(&nodes.list()));
        let topology = Topology { zones: pods.iter().filter_map(zone).collect(), shares: shares.unwrap_or_default() };
        Some(Snapshot {
            pods,
            topology,
            endpoints: caches.cache().get(&key.namespace, &key.name),
            slices: caches.cache().by_index(BY_SERVICE, &key.to_string()),
            service,
        })
    }

    fn plan(snapshot: &Snapshot) -> Vec<Action> {
        plan(snapshot)
    }
}

/// The Services that select a pod.
fn services_of(caches: &Reflector, pod: &Pod) -> Vec<Key> {
    let services: Vec<Arc<Service>> = caches.cache().list_in(&pod.meta().namespace);
    services.iter().filter(|service| backend::selects(service, pod)).map(|it| Key::of(it.as_ref())).collect()
}

fn service_of(slice: &EndpointSlice) -> Option<Key> {
    let service = slice.meta().labels.get(label::SERVICE_NAME)?;
    Some(Key::new(&slice.meta().namespace, service))
}

#[cfg(test)]
mod tests;
