//! Addresses of Services of type LoadBalancer, from the pool of `--load-balancer-addresses`, or else of the nodes.
//!
//! The nodes announce pool addresses: see `announce` in the proxy. Nothing outside of the cluster has to be cleaned up, so a
//! Service needs no finalizer: its address is free once it is deleted.

mod contention;
mod gateway_nodes;
mod gateways;
mod node;
mod on_nodes;
mod plan;
mod pool;
mod status;
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    ops::RangeInclusive,
    sync::Arc,
};

use api_client::Reflector;
use controller_runtime::{Action, Controller, Key, Watches};
use jiff::Timestamp;
use objects::{condition, label, load_balancer, meta::key, pod};
use parking_lot::Mutex;
use proto::{
    Kind, Resource as _,
    k8s::{
        apiextensions::v1::CustomResourceDefinition as Crd,
        core::v1::{Node, Pod, Service},
        discovery::v1::EndpointSlice,
    },
};

use self::{
    contention::{ALL, BY_TAG, Mode, UsedAddresses, WAITING},
    gateway_nodes::{GatewayNodes, gateway_nodes, rank},
    node::Candidate,
};
pub use self::{
    gateways::GatewayEndpoints,
    pool::{AddressRange, Family, RangeError},
};
use crate::{
    address_set::AddressSet,
    customresource::Definition,
    endpoint::{index_slices, slices_of},
    packed::Packed,
};

/// MetalLB is detected by this CRD, which tenants cannot create.
const METALLB: &str = "ipaddresspools.metallb.io";
/// The index of pods by their host ports: "80/TCP".
const BY_PORT: &str = "port on nodes";
/// An index with one value, which lists the nodes with an address in the pool.
const CONCERNED: &str = "load balancer";
/// An index with one value, which lists the nodes that have a cloud provider.
const IN_CLOUD: &str = "cloud";

#[derive(Clone)]
pub struct LoadBalancers {
    pub pool: Arc<[AddressRange]>,
    pub retained: Retained,
    pub control_plane: Vec<IpAddr>,
    /// Whether Services get the nodes' addresses instead of addresses from the pool.
    pub uses_nodes: bool,
    pub node_ports: RangeInclusive<i32>,
    pub changed: Arc<Mutex<Changed>>,
}

/// The addresses that Services keep after a change of the pool, and that no other Service gets.
#[derive(Clone, Debug, Default)]
pub struct Retained {
    pub ranges: Arc<[AddressRange]>,
    pub node_addresses: bool,
}

/// The tags whose Services have to be planned; see [`contention`].
#[derive(Default)]
pub struct Changed {
    tags: BTreeSet<String>,
    unsettled: Unsettled,
}

/// The name tags of one snapshot's Services. Only an empty plan clears them, so a failed write, a dry run or a panic loses
/// no work.
type Unsettled = Arc<Mutex<BTreeSet<String>>>;

#[derive(Clone, Debug)]
pub struct Snapshot {
    pub pool: Arc<[AddressRange]>,
    pub retained: Retained,
    /// The changed Services, and all that compete with them for an address or a port.
    pub services: Vec<Arc<Service>>,
    /// The addresses of all Services, including those that are not in `services`.
    pub used: AddressSet,
    /// The addresses of the cluster's machines in the pool, which no Service may get, each with a description of the machine.
    pub machines: BTreeMap<IpAddr, String>,
    /// Present if Services get the nodes' addresses.
    pub on_nodes: Option<on_nodes::Cluster>,
    pub now: Timestamp,
}

impl Controller for LoadBalancers {
    type Snapshot = (Snapshot, Unsettled);
    const NAME: &'static str = "loadbalancer";

    fn watches(&self, watches: Watches) -> Watches {
        let (mode, mark) = (self.mode(), self.marker());
        let watches = watches
            .index::<Service>(BY_TAG, move |service| {
                let all = is_concerned(service).then(|| ALL.to_owned());
                mode.tags(service).into_iter().chain(all).collect()
            })
            .on::<Service>(move |_, before, after| mark(mode.changed_tags(before, after)));
        match mode {
            Mode::Off => watches.watch::<Node>(),
            Mode::Nodes => self.watch_nodes(watches),
            Mode::Pool => {
                let (pool, mark) = (self.pool.clone(), self.marker());
                let is_in_pool =
                    move |node: &Node| addresses(node).any(|it| pool.iter().any(|range| range.contains(it)));
                let is_listed = is_in_pool.clone();
                watches
                    .aggregate::<Service, UsedAddresses>()
                    .index::<Node>(CONCERNED, move |node| is_listed(node).then(String::new).into_iter().collect())
                    .map_changes::<Node>(
                        |before, after| addresses(before).eq(addresses(after)),
                        move |_, node| {
                            let tags = addresses(node).map(|it| it.to_string()).chain([WAITING.to_owned()]);
                            if is_in_pool(node) { mark(tags.collect()) } else { Vec::new() }
                        },
                    )
            }
        }
    }

    fn observe(&self, caches: &Reflector, _: &Key, now: Timestamp) -> Option<Self::Snapshot> {
        let mut changed = self.changed.lock();
        let tags: BTreeSet<String> = changed.unsettled.lock().union(&changed.tags).cloned().collect();
        let services = self.mode().competitors(caches, &tags);
        let unsettled: Unsettled = Arc::new(Mutex::new(services.iter().map(|it| contention::name_tag(it)).collect()));
        *changed = Changed { tags: BTreeSet::new(), unsettled: unsettled.clone() };
        drop(changed);
        Some((self.observe_services(caches, services, now)?, unsettled))
    }

    fn plan((snapshot, unsettled): &Self::Snapshot) -> Vec<Action> {
        let mut actions = plan::plan(snapshot);
        // `remember` is not called for an empty plan, and planning in `observe` would block the caches.
        if actions.is_empty() {
            unsettled.lock().clear();
        }
        actions.extend(snapshot.on_nodes.iter().flat_map(|cluster| cluster.pod_warnings.clone()));
        actions
    }
}

impl LoadBalancers {
    fn mode(&self) -> Mode {
        match (self.uses_nodes, self.pool.is_empty()) {
            (true, _) => Mode::Nodes,
            (false, false) => Mode::Pool,
            (false, true) => Mode::Off,
        }
    }

    /// Returns a function that marks tags as changed and returns the keys to enqueue.
    fn marker(&self) -> impl Fn(Vec<String>) -> Vec<Key> + Send + Sync + use<> {
        let changed = self.changed.clone();
        move |tags: Vec<String>| {
            if tags.is_empty() {
                return Vec::new();
            }
            changed.lock().tags.extend(tags);
            // One key for all Services: two plans at once could give the same address twice.
            vec![Key::new("", "")]
        }
    }

    fn watch_nodes(&self, watches: Watches) -> Watches {
        let [mark_node, mark_crd, mark_pod, mark_slice] = [(); 4].map(|()| self.marker());
        index_slices(watches)
            .aggregate::<Node, GatewayNodes>()
            .index::<Node>(IN_CLOUD, |node| node::has_cloud_provider(node).then(String::new).into_iter().collect())
            .on::<Node>(move |_, before, after| {
                let ports = before.zip(after).and_then(|(before, after)| changed_ports(before, after));
                mark_node(ports.unwrap_or_else(|| vec![ALL.to_owned()]))
            })
            .map_entries::<Definition>(Crd::GROUP, Crd::PLURAL, move |_, crd| {
                mark_crd((crd.meta().name == METALLB).then(|| ALL.to_owned()).into_iter().collect())
            })
            .index::<Pod>(BY_PORT, |pod| host_ports(pod).collect())
            .map_changes::<Pod>(is_same_pod, move |caches, pod| {
                let is_requested = |port: &String| caches.cache::<Service>().count_by_index(BY_TAG, port) > 0;
                mark_pod(host_ports(pod).filter(is_requested).collect())
            })
            .on_entries::<Packed<EndpointSlice>>(
                EndpointSlice::GROUP,
                EndpointSlice::PLURAL,
                move |caches, old, new| {
                    let tags: Vec<String> = old.into_iter().chain(new).filter_map(|it| local_tag(caches, it)).collect();
                    // The comparison comes last because it decodes both slices.
                    if tags.is_empty() || old.zip(new).is_some_and(|(old, new)| is_same_slice(old, new)) {
                        return Vec::new();
                    }
                    mark_slice(tags)
                },
            )
    }

    fn observe_services(&self, caches: &Reflector, services: Vec<Arc<Service>>, now: Timestamp) -> Option<Snapshot> {
        if services.is_empty() {
            return None;
        }
        let nodes = caches.cache::<Node>().by_index(CONCERNED, "");
        let nodes = nodes
            .iter()
            .flat_map(|node| addresses(node).map(|address| (address, format!("node {}", node.meta().name))));
        let control_plane = self.control_plane.iter().map(|address| (*address, "a master or witness".to_owned()));
        let on_nodes = self.uses_nodes.then(|| self.observe_nodes(caches, &services));
        Some(Snapshot {
            pool: self.pool.clone(),
            retained: self.retained.clone(),
            services,
            used: caches.aggregate(|used: &UsedAddresses| used.0.clone()),
            machines: control_plane.chain(nodes).collect(),
            on_nodes,
            now,
        })
    }

    fn observe_nodes(&self, caches: &Reflector, services: &[Arc<Service>]) -> on_nodes::Cluster {
        let gateway_nodes = gateway_nodes(caches);
        let all = relevant_nodes(caches, services, &gateway_nodes);
        let nodes: BTreeMap<&str, Candidate> =
            all.iter().map(|node| (node.meta().name.as_str(), Candidate::of(node))).collect();
        let ports: BTreeSet<String> = services.iter().flat_map(|service| service_ports(service)).collect();
        let mut pods: Vec<_> = ports.iter().flat_map(|port| caches.cache::<Pod>().by_index(BY_PORT, port)).collect();
        pods.sort_by_cached_key(|pod| key(pod.meta()));
        pods.dedup_by_key(|pod| key(pod.meta()));
        let local = services.iter().filter(|service| is_local(service));
        let mut cluster = on_nodes::Cluster {
            nodes: nodes.into_values().collect(),
            gateway_nodes,
            has_cloud_provider: caches.cache::<Node>().count_by_index(IN_CLOUD, "") > 0,
            endpoint_nodes: local.map(|service| (key(service.meta()), endpoint_nodes(caches, service))).collect(),
            node_ports: self.node_ports.clone(),
            has_metallb: caches
                .entries::<Definition>(Crd::GROUP, Crd::PLURAL)
                .is_some_and(|crds| crds.get("", METALLB).is_some()),
            pod_warnings: Vec::new(),
        };
        cluster.add_host_ports(&pods, services);
        cluster
    }
}

/// The Services of Gateways use only gateway nodes. Any node may serve other Services, or have one of their external IPs.
fn relevant_nodes(caches: &Reflector, services: &[Arc<Service>], gateway_nodes: &BTreeSet<String>) -> Vec<Arc<Node>> {
    let needs_all = |service: &Arc<Service>| {
        load_balancer::is_own(service) && !service.meta().labels.contains_key(load_balancer::GATEWAY_LABEL)
            || service.spec.as_ref().is_some_and(|spec| !spec.external_ips.is_empty())
    };
    let nodes = caches.cache::<Node>();
    if services.iter().any(needs_all) {
        return nodes.list();
    }
    gateway_nodes.iter().filter_map(|name| nodes.get("", name)).collect()
}

fn service_ports(service: &Service) -> impl Iterator<Item = String> {
    let ports = service.spec.iter().filter(|_| load_balancer::is_own(service)).flat_map(|spec| &spec.ports);
    ports.map(|port| on_nodes::port_name(port.port, &port.protocol))
}

fn is_same_pod(before: &Pod, after: &Pod) -> bool {
    pod::spec(before).node_name == pod::spec(after).node_name && host_ports(before).eq(host_ports(after))
}

fn is_same_node(before: &Node, after: &Node) -> bool {
    node::has_cloud_provider(before) == node::has_cloud_provider(after)
        && rank(before) == rank(after)
        && Candidate::of(before) == Candidate::of(after)
}

/// The ports that a node reports differently; `None` if the change may affect Services with other ports.
fn changed_ports(before: &Node, after: &Node) -> Option<Vec<String>> {
    let (old, new) = (Candidate::of(before), Candidate::of(after));
    let ports = old.ports.keys().chain(new.ports.keys());
    let ports: Vec<String> = ports.filter(|port| old.ports.get(*port) != new.ports.get(*port)).cloned().collect();
    let [old, new] = [old, new].map(|node| Candidate { ports: BTreeMap::new(), gateways: BTreeMap::new(), ..node });
    let has_same_provider = node::has_cloud_provider(before) == node::has_cloud_provider(after);
    let has_same_limits = ports.iter().all(|key| key.contains('/'));
    (has_same_limits && old == new && rank(before) == rank(after) && has_same_provider).then_some(ports)
}

fn is_same_slice(before: &Packed<EndpointSlice>, after: &Packed<EndpointSlice>) -> bool {
    before.metadata.labels == after.metadata.labels && ready_nodes(before) == ready_nodes(after)
}

/// The tag of a slice's Service, if its addresses depend on where its endpoints are.
fn local_tag(caches: &Reflector, slice: &Packed<EndpointSlice>) -> Option<String> {
    let name = slice.metadata.labels.get(label::SERVICE_NAME)?;
    let service = caches.cache::<Service>().get(&slice.metadata.namespace, name)?;
    is_local(&service).then(|| contention::name_tag(&service))
}

fn is_local(service: &Service) -> bool {
    load_balancer::is_own(service) && service.spec.as_ref().is_some_and(|spec| spec.external_traffic_policy == "Local")
}

fn endpoint_nodes(caches: &Reflector, service: &Service) -> BTreeSet<String> {
    slices_of(caches, &Key::of(service)).iter().flat_map(|slice| ready_nodes(slice)).collect()
}

fn ready_nodes(slice: &Packed<EndpointSlice>) -> BTreeSet<String> {
    let slice = slice.unpack();
    let ready = slice.endpoints.iter().filter(|endpoint| endpoint.conditions.unwrap_or_default().ready != Some(false));
    // A pod without any of the target ports gets no traffic.
    let reachable = ready.filter(|endpoint| !slice.ports.is_empty() || endpoint.target_ref.is_none());
    reachable.filter_map(|endpoint| endpoint.node_name.clone()).collect()
}

/// The ports that a pod holds on its node's external addresses.
fn host_ports(pod: &Pod) -> impl Iterator<Item = String> {
    let is_external = |address: &str| !address.parse::<IpAddr>().is_ok_and(|address| address.is_loopback());
    let ports = pod::host_ports(pod).filter(move |(address, ..)| is_external(address) && !pod::is_terminal(pod));
    ports.map(|(_, protocol, port)| on_nodes::port_name(port, protocol))
}

fn is_concerned(service: &Service) -> bool {
    let has_external_ips = service.spec.as_ref().is_some_and(|spec| !spec.external_ips.is_empty());
    has_external_ips
        || load_balancer::is_own(service)
        || load_balancer::addresses(service).next().is_some()
        || has_condition(service)
        || load_balancer::find_condition(service, load_balancer::ON_NODES).is_some()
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
