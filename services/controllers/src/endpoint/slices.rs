//! EndpointSlices: at most 100 endpoints in each, with as few writes as possible. Pure.

use std::{
    collections::{BTreeMap, HashMap},
    net::Ipv6Addr,
    sync::Arc,
};

use controller_runtime::Action;
use objects::{annotation, ip_family::Family, label, meta::controlled_by};
use proto::{
    Kind,
    k8s::{
        core::v1::{EndpointAddress, Endpoints, Service},
        discovery::v1::{Endpoint, EndpointConditions, EndpointPort, EndpointSlice},
        meta::v1::OwnerReference,
    },
};

use super::{
    backend::{Backend, Port, is_headless, wants},
    hints::{self, Topology},
    plan::is_mirrored,
};

/// Endpoints in one slice: what a change of one of them costs every watcher.
pub const SLICE_MAX: usize = 100;

const OF_PODS: &str = "endpointslice-controller.k8s.io";
const MIRRORED: &str = "endpointslicemirroring-controller.k8s.io";

/// Annotations of Endpoints that slices do not take over.
const OWN_ANNOTATIONS: [&str; 2] = ["endpoints.kubernetes.io/last-change-trigger-time", annotation::LAST_APPLIED];

/// The object that slices are made of, and what they have from it.
struct Source {
    manager: &'static str,
    labels: BTreeMap<String, String>,
    /// `None` leaves those of a slice as they are.
    annotations: Option<BTreeMap<String, String>>,
    owner: OwnerReference,
}

impl Source {
    fn of_service(service: &Service) -> Self {
        let mut labels = service.meta().labels.clone();
        if is_headless(service) {
            labels.insert(label::HEADLESS.to_owned(), String::new());
        }
        Self { manager: OF_PODS, labels, annotations: None, owner: controlled_by(service) }
    }

    fn of_endpoints(endpoints: &Endpoints) -> Self {
        let meta = endpoints.meta();
        let mut annotations = meta.annotations.clone();
        annotations.retain(|name, _| !OWN_ANNOTATIONS.contains(&name.as_str()));
        let (labels, owner) = (meta.labels.clone(), controlled_by(endpoints));
        Self { manager: MIRRORED, labels, annotations: Some(annotations), owner }
    }

    /// The slice with the metadata it should have.
    fn applied_to(&self, service: &Service, mut slice: EndpointSlice) -> EndpointSlice {
        let meta = slice.meta_mut();
        meta.labels.clone_from(&self.labels);
        meta.labels.insert(label::SERVICE_NAME.to_owned(), service.meta().name.clone());
        meta.labels.insert(label::ENDPOINT_SLICE_MANAGED_BY.to_owned(), self.manager.to_owned());
        if let Some(annotations) = &self.annotations {
            meta.annotations.clone_from(annotations);
        }
        meta.owner_references = vec![self.owner.clone()];
        slice
    }
}

/// The endpoints wanted for one set of ports.
type Wanted = BTreeMap<(Family, Vec<Port>), Vec<Endpoint>>;

pub fn is_ours(slice: &EndpointSlice) -> bool {
    let by = slice.meta().labels.get(label::ENDPOINT_SLICE_MANAGED_BY).map(String::as_str);
    by == Some(OF_PODS) || by == Some(MIRRORED)
}

/// Slices of the pods that a service selects.
pub fn of_pods(
    service: &Service,
    backends: &BTreeMap<(Family, Vec<Port>), Vec<Backend>>,
    topology: &Topology,
    slices: &[Arc<EndpointSlice>],
) -> Vec<Action> {
    let wanted = backends.iter().map(|(group, backends)| (group.clone(), backends.iter().map(endpoint).collect()));
    let mut wanted: Wanted = wanted.collect();
    for family in Family::ALL {
        let groups = wanted.iter_mut().filter(|(group, _)| group.0 == family);
        hints::add(service, topology, groups.flat_map(|(_, endpoints)| endpoints).collect());
    }
    reconcile(service, &Source::of_service(service), wanted, slices)
}

/// Slices that say what Endpoints written by hand say.
pub fn mirror(service: &Service, endpoints: Option<&Endpoints>, slices: &[Arc<EndpointSlice>]) -> Vec<Action> {
    let mut wanted = Wanted::new();
    let endpoints = endpoints.filter(|it| is_mirrored(it));
    for subset in endpoints.iter().flat_map(|it| &it.subsets) {
        let port = |port: &proto::k8s::core::v1::EndpointPort| Port {
            name: port.name.clone(),
            protocol: if port.protocol.is_empty() { "TCP".into() } else { port.protocol.clone() },
            number: port.port,
            app_protocol: port.app_protocol.clone(),
        };
        let ports: Vec<Port> = subset.ports.iter().map(port).collect();
        let ready = subset.addresses.iter().map(|address| (address, true));
        for (address, is_ready) in ready.chain(subset.not_ready_addresses.iter().map(|address| (address, false))) {
            let family = if address.ip.contains(':') { Family::IPv6 } else { Family::IPv4 };
            wanted.entry((family, ports.clone())).or_default().push(mirrored(address, is_ready));
        }
    }
    let mine: Vec<&Arc<EndpointSlice>> = slices.iter().filter(|slice| is_managed_by(slice, MIRRORED)).collect();
    match endpoints.filter(|_| !wanted.is_empty()) {
        Some(endpoints) => reconcile(service, &Source::of_endpoints(endpoints), wanted, slices),
        None => mine.into_iter().map(|slice| Action::delete(slice.as_ref())).collect(),
    }
}

fn is_managed_by(slice: &EndpointSlice, manager: &str) -> bool {
    slice.meta().labels.get(label::ENDPOINT_SLICE_MANAGED_BY).is_some_and(|by| by == manager)
}

/// Slices take an IPv6 address in one form only.
fn canonical(ip: &str) -> String {
    ip.parse::<Ipv6Addr>().map_or_else(|_| ip.to_owned(), |address| address.to_string())
}

fn endpoint(backend: &Backend) -> Endpoint {
    Endpoint {
        addresses: vec![canonical(backend.ip)],
        conditions: Some(EndpointConditions {
            ready: Some(backend.is_ready),
            serving: Some(backend.is_serving),
            terminating: Some(backend.is_terminating),
        }),
        hostname: (!backend.hostname.is_empty()).then(|| backend.hostname.to_owned()),
        target_ref: Some(backend.target()),
        node_name: (!backend.node.is_empty()).then(|| backend.node.to_owned()),
        ..Default::default()
    }
}

fn mirrored(address: &EndpointAddress, is_ready: bool) -> Endpoint {
    Endpoint {
        addresses: vec![canonical(&address.ip)],
        conditions: Some(EndpointConditions { ready: Some(is_ready), ..Default::default() }),
        hostname: (!address.hostname.is_empty()).then(|| address.hostname.clone()),
        target_ref: address.target_ref.clone(),
        node_name: address.node_name.clone(),
        ..Default::default()
    }
}

/// Brings the slices of one manager to what is wanted, touching as few as possible.
fn reconcile(service: &Service, source: &Source, mut wanted: Wanted, slices: &[Arc<EndpointSlice>]) -> Vec<Action> {
    if wanted.is_empty() {
        // An empty slice says that there is nothing, which no slice would not.
        let family = if wants(service, Family::IPv4) { Family::IPv4 } else { Family::IPv6 };
        wanted.insert((family, Vec::new()), Vec::new());
    }
    let mut present: BTreeMap<(Family, Vec<Port>), Vec<&Arc<EndpointSlice>>> = BTreeMap::new();
    for slice in slices.iter().filter(|slice| is_managed_by(slice, source.manager)) {
        present.entry(group_of(slice)).or_default().push(slice);
    }
    let mut actions = Vec::new();
    for (group, slices) in &present {
        if !wanted.contains_key(group) {
            actions.extend(slices.iter().map(|slice| Action::delete(slice.as_ref())));
        }
    }
    for (group, endpoints) in wanted {
        let slices = present.remove(&group).unwrap_or_default();
        actions.extend(fill(service, source, group, endpoints, slices));
    }
    actions
}

/// Brings the slices of one set of ports to the endpoints wanted for it.
fn fill(
    service: &Service,
    source: &Source,
    group: (Family, Vec<Port>),
    endpoints: Vec<Endpoint>,
    slices: Vec<&Arc<EndpointSlice>>,
) -> Vec<Action> {
    let is_placeholder = endpoints.is_empty();
    let places: HashMap<(&str, &str), usize> =
        endpoints.iter().enumerate().map(|(at, endpoint)| (identity(endpoint), at)).collect();
    let staying: Vec<Vec<usize>> = slices
        .iter()
        .map(|slice| slice.endpoints.iter().filter_map(|it| places.get(&identity(it)).copied()).collect())
        .collect();
    drop(places);
    let mut waiting: Vec<Option<Endpoint>> = endpoints.into_iter().map(Some).collect();
    let mut kept: Vec<(&Arc<EndpointSlice>, EndpointSlice)> = Vec::new();
    for (slice, staying) in slices.into_iter().zip(staying) {
        let mut endpoints = Vec::with_capacity(staying.len());
        endpoints.extend(staying.into_iter().filter_map(|at| waiting[at].take()).take(SLICE_MAX));
        let (metadata, address_type, ports) = (slice.metadata.clone(), slice.address_type.clone(), slice.ports.clone());
        let updated = source.applied_to(service, EndpointSlice { metadata, address_type, endpoints, ports });
        kept.push((slice, updated));
    }
    let mut waiting: Vec<Endpoint> = waiting.into_iter().flatten().collect();
    // Slices that are rewritten anyway take new endpoints first, then the fullest of the others.
    kept.sort_by_cached_key(|(before, after)| (***before == *after, std::cmp::Reverse(after.endpoints.len())));
    for (_, slice) in &mut kept {
        let room = SLICE_MAX.saturating_sub(slice.endpoints.len()).min(waiting.len());
        slice.endpoints.extend(waiting.drain(..room));
    }
    let mut actions = Vec::new();
    let mut is_left = false;
    for (before, after) in kept {
        if after.endpoints.is_empty() && (!is_placeholder || is_left) {
            actions.push(Action::delete(before.as_ref()));
        } else {
            is_left = true;
            if **before != after {
                actions.push(Action::update(&after).remark(said(&after)));
            }
        }
    }
    let mut fresh = |endpoints: Vec<Endpoint>| {
        let mut slice = source.applied_to(service, EndpointSlice::default());
        let meta = slice.meta_mut();
        meta.generate_name = format!("{}-", service.meta().name);
        meta.namespace.clone_from(&service.meta().namespace);
        slice.address_type = group.0.name().to_owned();
        slice.ports = group.1.iter().map(port).collect();
        slice.endpoints = endpoints;
        actions.push(Action::create(&slice).remark(said(&slice)));
    };
    if is_placeholder && !is_left {
        fresh(Vec::new());
    }
    for chunk in waiting.chunks(SLICE_MAX) {
        fresh(chunk.to_vec());
    }
    actions
}

/// An endpoint stays the same while its address and its pod do.
fn identity(endpoint: &Endpoint) -> (&str, &str) {
    let address = endpoint.addresses.first().map_or("", String::as_str);
    (address, endpoint.target_ref.as_ref().map_or("", |target| target.uid.as_str()))
}

fn group_of(slice: &EndpointSlice) -> (Family, Vec<Port>) {
    let family = if slice.address_type == "IPv6" { Family::IPv6 } else { Family::IPv4 };
    let port = |port: &EndpointPort| Port {
        name: port.name.clone().unwrap_or_default(),
        protocol: port.protocol.clone().unwrap_or_else(|| "TCP".to_owned()),
        number: port.port.unwrap_or_default(),
        app_protocol: port.app_protocol.clone(),
    };
    (family, slice.ports.iter().map(port).collect())
}

fn port(port: &Port) -> EndpointPort {
    EndpointPort {
        name: Some(port.name.clone()),
        protocol: Some(port.protocol.clone()),
        port: Some(port.number),
        app_protocol: port.app_protocol.clone(),
    }
}

fn said(slice: &EndpointSlice) -> String {
    let is_ready = |endpoint: &&Endpoint| endpoint.conditions.as_ref().and_then(|it| it.ready) != Some(false);
    let ready = slice.endpoints.iter().filter(is_ready).count();
    format!("endpoints={} ready={ready}", slice.endpoints.len())
}
