//! EndpointSlices: of limited size, with as few writes as possible. Pure.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use controller_runtime::Action;
use objects::{
    annotation,
    ip_family::Family,
    label,
    meta::{controlled_by, is_controlled_by, is_deleting},
};
use proto::{
    Kind,
    k8s::{
        core::v1::{EndpointAddress, Endpoints, Service},
        discovery::v1::{Endpoint, EndpointConditions, EndpointPort, EndpointSlice},
        meta::v1::OwnerReference,
    },
};

use super::{
    backend::{Backend, Port, canonical, inherited_labels, spec_of},
    hints::{self, Topology},
    subsets,
    trigger::{TRIGGER_TIME, Trigger},
};

/// Endpoints in one slice: what a change of one of them costs every watcher.
pub const SLICE_MAX: usize = 100;
const MIRRORED_SLICE_MAX: usize = 1000;

/// On Endpoints that are the lock of a leader election.
const LEADER: &str = "control-plane.alpha.kubernetes.io/leader";
pub const OF_PODS: &str = "endpointslice-controller.k8s.io";
pub const MIRRORED: &str = "endpointslicemirroring-controller.k8s.io";

/// Annotations of Endpoints that slices do not take over.
const OWN_ANNOTATIONS: [&str; 2] = [TRIGGER_TIME, annotation::LAST_APPLIED];

/// The object that slices are made of, and what they have from it.
struct Source {
    manager: &'static str,
    labels: BTreeMap<String, String>,
    /// `None` leaves those of a slice as they are.
    annotations: Option<BTreeMap<String, String>>,
    owner: OwnerReference,
    /// The slices of a terminating owner are updated, but none is created or adopted.
    is_terminating: bool,
    slice_max: usize,
    trigger: Trigger,
}

impl Source {
    fn of_service(service: &Service, trigger: Trigger) -> Self {
        Self {
            manager: OF_PODS,
            labels: inherited_labels(service),
            annotations: None,
            owner: controlled_by(service),
            is_terminating: is_deleting(service.meta()),
            slice_max: SLICE_MAX,
            trigger,
        }
    }

    fn of_endpoints(endpoints: &Endpoints) -> Self {
        let meta = endpoints.meta();
        let mut annotations = meta.annotations.clone();
        annotations.retain(|name, _| !OWN_ANNOTATIONS.contains(&name.as_str()));
        let (labels, owner) = (meta.labels.clone(), controlled_by(endpoints));
        Self {
            manager: MIRRORED,
            labels,
            annotations: Some(annotations),
            owner,
            is_terminating: is_deleting(meta),
            slice_max: MIRRORED_SLICE_MAX,
            trigger: Trigger::default(),
        }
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

#[derive(Default)]
struct Writes<'a> {
    create: Vec<EndpointSlice>,
    update: Vec<EndpointSlice>,
    delete: Vec<&'a Arc<EndpointSlice>>,
}

pub fn delete_all(slices: &[Arc<EndpointSlice>], manager: &str) -> Vec<Action> {
    slices.iter().filter(|slice| is_managed_by(slice, manager)).filter_map(|slice| delete(slice)).collect()
}

fn delete(slice: &EndpointSlice) -> Option<Action> {
    (!is_deleting(slice.meta())).then(|| Action::delete(slice))
}

/// Slices of the pods that a service selects.
pub fn of_pods(
    service: &Service,
    backends: &BTreeMap<(Family, Vec<Port>), Vec<Backend>>,
    topology: &Topology,
    trigger: Trigger,
    slices: &[Arc<EndpointSlice>],
) -> Vec<Action> {
    let wanted = backends.iter().map(|(group, backends)| (group.clone(), backends.iter().map(endpoint).collect()));
    let mut wanted: Wanted = wanted.collect();
    for family in Family::ALL {
        let groups = wanted.iter_mut().filter(|(group, _)| group.0 == family);
        hints::add(service, topology, groups.flat_map(|(_, endpoints)| endpoints).collect());
        // An empty slice shows that a family has no endpoints, as opposed to not having been processed yet.
        let families = &spec_of(service).ip_families;
        let is_needed = families.iter().any(|it| it == family.name()) || (families.is_empty() && wanted.is_empty());
        if is_needed && wanted.keys().all(|group| group.0 != family) {
            wanted.insert((family, Vec::new()), Vec::new());
        }
    }
    let own: Vec<_> =
        slices.iter().filter(|slice| is_managed_by(slice, OF_PODS) && !is_deleting(slice.meta())).collect();
    let had_hints = own.iter().flat_map(|slice| &slice.endpoints).any(|it| it.hints.is_some());
    let has_hints = wanted.values().flatten().any(|it| it.hints.is_some());
    let mut actions = reconcile(service, &Source::of_service(service, trigger), wanted, own);
    actions.extend(hints::event(service, trigger.is_mode_changed, had_hints, has_hints));
    actions
}

/// Slices that say what Endpoints written by hand say.
pub fn mirror(service: &Service, endpoints: Option<&Endpoints>, slices: &[Arc<EndpointSlice>]) -> Vec<Action> {
    let Some(endpoints) = endpoints.filter(|it| is_mirrored(it)) else { return delete_all(slices, MIRRORED) };
    let mut wanted = Wanted::new();
    for subset in subsets::repack(&endpoints.subsets) {
        let ports: Vec<Port> = subset.ports.iter().map(Port::of).collect();
        for (address, is_ready) in subsets::addresses(&subset) {
            let family = if address.ip.contains(':') { Family::IPv6 } else { Family::IPv4 };
            wanted.entry((family, ports.clone())).or_default().push(mirrored(address, is_ready));
        }
    }
    // A duplicate would never be found in a slice, and be added on every pass.
    for group in wanted.values_mut() {
        group.sort_by(|one, other| identity(one).cmp(&identity(other)));
        group.dedup_by(|one, other| identity(one) == identity(other));
    }
    let own = slices.iter().filter(|slice| is_managed_by(slice, MIRRORED)).collect();
    reconcile(service, &Source::of_endpoints(endpoints), wanted, own)
}

/// The `managed-by` label does not matter: it remains when a user takes over the Endpoints of a former selector.
fn is_mirrored(endpoints: &Endpoints) -> bool {
    let meta = endpoints.meta();
    meta.labels.get(label::SKIP_MIRROR).is_none_or(|skip| skip != "true") && !meta.annotations.contains_key(LEADER)
}

fn is_managed_by(slice: &EndpointSlice, manager: &str) -> bool {
    slice.meta().labels.get(label::ENDPOINT_SLICE_MANAGED_BY).is_some_and(|by| by == manager)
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
fn reconcile(service: &Service, source: &Source, wanted: Wanted, slices: Vec<&Arc<EndpointSlice>>) -> Vec<Action> {
    let (mut actions, mut writes) = (Vec::new(), Writes::default());
    let mut present: BTreeMap<(Family, Vec<Port>), Vec<&Arc<EndpointSlice>>> = BTreeMap::new();
    for slice in slices {
        if source.is_terminating && !is_controlled_by(slice.meta(), &source.owner.uid) {
            actions.extend(delete(slice));
        } else {
            present.entry(group_of(slice)).or_default().push(slice);
        }
    }
    for (group, endpoints) in wanted {
        let slices = present.remove(&group).unwrap_or_default();
        fill(service, source, group, endpoints, slices, &mut writes);
    }
    writes.delete.extend(present.into_values().flatten());
    for mut slice in writes.create {
        // Reusing an obsolete slice is atomic, so a change of ports never leaves the Service without endpoints.
        if let Some(at) = writes.delete.iter().position(|old| old.address_type == slice.address_type) {
            slice.metadata.clone_from(&writes.delete.swap_remove(at).metadata);
            writes.update.push(source.applied_to(service, slice));
        } else if !source.is_terminating {
            source.trigger.annotate(slice.meta_mut());
            actions.push(Action::create(&slice).remark(said(&slice)));
        }
    }
    for mut slice in writes.update {
        source.trigger.annotate(slice.meta_mut());
        actions.push(Action::update(&slice).remark(said(&slice)));
    }
    actions.extend(writes.delete.into_iter().filter_map(|slice| delete(slice)));
    actions
}

/// Brings the slices of one set of ports to the endpoints wanted for it.
fn fill<'a>(
    service: &Service,
    source: &Source,
    group: (Family, Vec<Port>),
    endpoints: Vec<Endpoint>,
    slices: Vec<&'a Arc<EndpointSlice>>,
    writes: &mut Writes<'a>,
) {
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
        endpoints.extend(staying.into_iter().filter_map(|at| waiting[at].take()).take(source.slice_max));
        let (metadata, address_type, ports) = (slice.metadata.clone(), slice.address_type.clone(), slice.ports.clone());
        let updated = source.applied_to(service, EndpointSlice { metadata, address_type, endpoints, ports });
        kept.push((slice, updated));
    }
    let mut waiting: Vec<Endpoint> = waiting.into_iter().flatten().collect();
    // Slices that are rewritten anyway take new endpoints first. The others are used only if that saves a new slice.
    kept.sort_by_cached_key(|(before, after)| (***before == *after, std::cmp::Reverse(after.endpoints.len())));
    for (before, after) in &mut kept {
        let room = source.slice_max - after.endpoints.len();
        let count = if ***before == *after { waiting.len() % source.slice_max } else { waiting.len().min(room) };
        if count <= room {
            after.endpoints.extend(waiting.drain(..count));
        }
    }
    let mut is_left = false;
    for (before, after) in kept {
        if after.endpoints.is_empty() && (!is_placeholder || is_left) {
            writes.delete.push(before);
        } else {
            is_left = true;
            if **before != after {
                writes.update.push(after);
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
        writes.create.push(slice);
    };
    if is_placeholder && !is_left {
        fresh(Vec::new());
    }
    for chunk in waiting.chunks(source.slice_max) {
        fresh(chunk.to_vec());
    }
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
