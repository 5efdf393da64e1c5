//! Endpoints and EndpointSlices: the addresses of the pods behind a Service.

mod backend;
mod hints;
mod leftover;
mod plan;
mod slices;
mod subsets;
mod trigger;

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
    time::Duration,
};

use api_client::Reflector;
use controller_runtime::{Action, Controller, Key, Watches};
use jiff::Timestamp;
use objects::{label, selector::Labels};
use parking_lot::Mutex;
use proto::{
    Kind, Resource as _,
    k8s::{
        core::v1::{Endpoints, Node, Pod, Service},
        discovery::v1::EndpointSlice,
        meta::v1::ObjectMeta,
    },
};

pub use self::plan::{Snapshot, plan};
use self::{
    backend::{Member, spec_of},
    hints::{Zones, cpu_of, is_balanced, zone_of},
    trigger::Trigger,
};
use crate::{
    node::BY_NODE,
    ownership::all_keys,
    packed::Packed,
    selection::{Feed, Interest, subscribers},
    time::instant,
};

const BY_SERVICE: &str = "service";
/// The index of the Services whose hints depend on all nodes, and its one value.
const BALANCED: &str = "balanced";

pub struct EndpointsOfServices {
    pods: Feed<Pod>,
    members: Mutex<HashMap<Key, Members>>,
    /// The uid of the manual Endpoints of each Service, which are deleted with it.
    manual: Mutex<HashMap<Key, String>>,
}

/// The pods that a Service selects, by name.
struct Members {
    service: Arc<Service>,
    pods: BTreeMap<Arc<str>, Arc<Member>>,
}

impl EndpointsOfServices {
    pub fn new() -> Self {
        Self { pods: Feed::new(Interest::Endpoints), members: Mutex::default(), manual: Mutex::default() }
    }

    /// Whether manual Endpoints have been seen together with their Service. Others may still be waiting for it.
    fn had_service(&self, key: &Key, has_service: bool, endpoints: Option<&ObjectMeta>) -> bool {
        let mut manual = self.manual.lock();
        // Nodes find the masters through these Endpoints.
        let is_api = key.namespace == "default" && key.name == "kubernetes";
        let Some(endpoints) = endpoints.filter(|meta| !is_api && !plan::is_managed(meta)) else {
            manual.remove(key);
            return false;
        };
        if has_service {
            manual.insert(key.clone(), endpoints.uid.clone());
        }
        manual.get(key) == Some(&endpoints.uid)
    }

    /// Reads only the pods that changed, unless the Service has a new selector or new ports.
    fn members(&self, caches: &Reflector, key: &Key, service: Option<&Arc<Service>>) -> (Vec<Arc<Member>>, Trigger) {
        let mut all = self.members.lock();
        let known = all.remove(key);
        let Some(service) = service.filter(|service| !spec_of(service).selector.is_empty()) else {
            self.pods.unsubscribe(caches, key);
            return (Vec::new(), Trigger::default());
        };
        let previous = known.as_ref().filter(|known| known.service.meta().uid == service.meta().uid);
        let created = service.meta().creation_timestamp.as_ref().map(instant);
        let mut trigger = Trigger {
            time: created.filter(|_| previous.is_none()),
            is_mode_changed: previous.is_some_and(|known| is_balanced(&known.service)) != is_balanced(service),
        };
        let spec = spec_of(service);
        let is_valid = |known: &Members| {
            let before = spec_of(&known.service);
            before.selector == spec.selector && before.ports == spec.ports
        };
        let is_known = previous.is_some();
        let is_incremental = known.as_ref().is_some_and(is_valid);
        let mut pods = known.map(|known| known.pods).unwrap_or_default();
        let (mut outdated, changes) = if is_incremental {
            (BTreeMap::new(), self.pods.changes(caches, key))
        } else {
            (std::mem::take(&mut pods), self.pods.subscribe(caches, key, Labels::exactly(&spec.selector)))
        };
        for (name, pod) in changes {
            let before = pods.remove(&name).or_else(|| outdated.remove(&name));
            let Some(pod) = pod else { continue };
            let pod = pod.load();
            let Some(member) = Member::of(service, name.clone(), &pod) else { continue };
            if is_known && before.is_some_and(|before| before.is_serving) != member.is_serving {
                trigger.add_readiness_change(&pod);
            }
            pods.insert(name, Arc::new(member));
        }
        caches.count_reads(pods.len());
        let members = pods.values().cloned().collect();
        all.insert(key.clone(), Members { service: service.clone(), pods });
        (members, trigger)
    }
}

impl Controller for EndpointsOfServices {
    type Snapshot = Snapshot;
    const NAME: &'static str = "endpoint";

    fn watches(&self, watches: Watches) -> Watches {
        self.pods
            .watch(index_slices(watches))
            .map_changes::<Service>(is_same_service, |_, service| vec![Key::of(service)])
            .optional(watch_endpoints)
            .aggregate::<Node, Zones>()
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
                    pods.iter().flatten().flat_map(|pod| subscribers(caches, Interest::Endpoints, &**pod)).collect()
                },
            )
            .map_changes::<Node>(
                |before, after| (zone_of(before), cpu_of(before)) == (zone_of(after), cpu_of(after)),
                |caches, _| {
                    let services = caches.cache::<Service>().by_index(BALANCED, BALANCED);
                    services.iter().map(|service| Key::of(service.as_ref())).collect()
                },
            )
            .map_entries::<Packed<EndpointSlice>>(EndpointSlice::GROUP, EndpointSlice::PLURAL, |_, slice| {
                service_of(&slice.metadata).into_iter().collect()
            })
    }

    fn observe(&self, caches: &Reflector, key: &Key, _: Timestamp) -> Option<Snapshot> {
        let service = caches.cache::<Service>().get(&key.namespace, &key.name);
        let (pods, trigger) = self.members(caches, key, service.as_ref());
        let endpoints = Packed::<Endpoints>::cache(caches).get(&key.namespace, &key.name);
        let nodes = pods.iter().map(|pod| pod.node());
        let topology = caches.aggregate(|zones: &Zones| zones.topology(service.as_deref(), nodes));
        let slices = slices_of(caches, key);
        let pod = |namespace: &str, name: &str| caches.cache::<Pod>().get(namespace, name);
        let are_endpoints_stale = service.as_ref().is_some_and(|service| spec_of(service).selector.is_empty())
            && endpoints.as_ref().is_some_and(|endpoints| leftover::is_stale(endpoints, &slices, pod));
        Some(Snapshot {
            pods,
            topology,
            are_endpoints_unreadable: caches.is_unreadable(Endpoints::GROUP, Endpoints::PLURAL),
            are_endpoints_stale,
            trigger,
            had_service: self.had_service(key, service.is_some(), endpoints.as_ref().map(|it| &it.metadata)),
            endpoints,
            slices,
            service,
        })
    }

    fn plan(snapshot: &Snapshot) -> Vec<Action> {
        plan(snapshot)
    }

    fn cooldown(snapshot: &Snapshot) -> Duration {
        crate::cooldown::for_endpoints(snapshot.pods.len())
    }
}

fn watch_endpoints(watches: Watches) -> Watches {
    watches
        .map_entries::<Packed<Endpoints>>(Endpoints::GROUP, Endpoints::PLURAL, |_, endpoints| {
            vec![Key::new(&endpoints.metadata.namespace, &endpoints.metadata.name)]
        })
        .map_coverage(Endpoints::GROUP, Endpoints::PLURAL, |caches| {
            let names = Packed::<Endpoints>::cache(caches).names().into_iter();
            names.map(|(namespace, name)| Key { namespace, name }).chain(all_keys::<Service>(caches)).collect()
        })
}

/// Endpoints do not depend on a Service's status.
fn is_same_service(before: &Service, after: &Service) -> bool {
    let (old, new) = (before.meta(), after.meta());
    (&old.uid, &old.labels, &old.annotations, &before.spec) == (&new.uid, &new.labels, &new.annotations, &after.spec)
}

/// Maintains the index that [`slices_of`] needs.
pub fn index_slices(watches: Watches) -> Watches {
    watches.index_meta(EndpointSlice::GROUP, EndpointSlice::PLURAL, BY_SERVICE, |slice| {
        service_of(slice).iter().map(Key::to_string).collect()
    })
}

/// The slices that are labeled with the name of a Service.
pub fn slices_of(caches: &Reflector, service: &Key) -> Vec<Arc<Packed<EndpointSlice>>> {
    Packed::<EndpointSlice>::cache(caches).by_meta_index(BY_SERVICE, &service.to_string())
}

fn service_of(slice: &ObjectMeta) -> Option<Key> {
    let service = slice.labels.get(label::SERVICE_NAME)?;
    Some(Key::new(&slice.namespace, service))
}

#[cfg(test)]
mod tests;
