//! Plans the Endpoints and EndpointSlices of a Service, and writes the Endpoints. Pure.

use std::{collections::BTreeMap, sync::Arc};

use controller_runtime::Action;
use objects::{ip_family::Family, label};
use proto::{
    Kind,
    k8s::{
        core::v1::{EndpointAddress, EndpointPort, EndpointSubset, Endpoints, Service},
        discovery::v1::EndpointSlice,
    },
};

use super::{
    backend::{Backend, Member, Port, backends, is_headless, spec_of},
    hints::Topology,
    slices,
};
use crate::packed::Packed;

/// Addresses in an Endpoints object; further ones are only in slices.
const ADDRESSES_MAX: usize = 1000;
const OVER_CAPACITY: &str = "endpoints.kubernetes.io/over-capacity";
/// On Endpoints that are the lock of a leader election.
const LEADER: &str = "control-plane.alpha.kubernetes.io/leader";
const OURS: &str = "endpoint-controller";

#[derive(Clone, Debug)]
pub struct Snapshot {
    pub service: Option<Arc<Service>>,
    /// The pods it selects.
    pub pods: Vec<Arc<Member>>,
    pub topology: Topology,
    pub endpoints: Option<Arc<Packed<Endpoints>>>,
    /// If set, `endpoints` is outdated.
    pub are_endpoints_unreadable: bool,
    /// All slices of the service, whoever wrote them.
    pub slices: Vec<Arc<Packed<EndpointSlice>>>,
}

/// Steps from what is to what is wanted; empty once they agree.
pub fn plan(snapshot: &Snapshot) -> Vec<Action> {
    let present = snapshot.endpoints.as_deref().filter(|_| !snapshot.are_endpoints_unreadable);
    let slices: Vec<_> = snapshot.slices.iter().map(|slice| slice.unpack()).collect();
    let Some(service) = &snapshot.service else { return orphaned(present.map(Packed::unpack).as_ref(), &slices) };
    if objects::meta::is_deleting(service.meta()) || spec_of(service).r#type == "ExternalName" {
        return Vec::new();
    }
    if spec_of(service).selector.is_empty() {
        if snapshot.are_endpoints_unreadable {
            return Vec::new();
        }
        return slices::mirror(service, present.map(Packed::unpack).as_deref(), &slices);
    }
    let backends = backends(service, &snapshot.pods);
    let endpoints = endpoints(service, &backends, present).filter(|_| !snapshot.are_endpoints_unreadable);
    let endpoints = endpoints.map(|write| {
        let reason = if present.is_some() { "FailedToUpdateEndpoint" } else { "FailedToCreateEndpoint" };
        write.with_failure_event(&**service, (reason, "Failed to write Endpoints {name}: {error}"))
    });
    let failed = ("FailedToUpdateEndpointSlices", "Failed to write an EndpointSlice of Service {owner}: {error}");
    let slices = slices::of_pods(service, &backends, &snapshot.topology, &slices).into_iter();
    endpoints.into_iter().chain(slices.map(|write| write.with_failure_event(&**service, failed))).collect()
}

/// The service is gone, and so must be what was made for it.
fn orphaned(endpoints: Option<&Arc<Endpoints>>, slices: &[Arc<EndpointSlice>]) -> Vec<Action> {
    let is_ours = |endpoints: &&Arc<Endpoints>| {
        endpoints.meta().labels.get(label::ENDPOINTS_MANAGED_BY).is_some_and(|by| by == OURS)
    };
    let endpoints = endpoints.into_iter().filter(is_ours).map(|endpoints| Action::delete(endpoints.as_ref()));
    let slices = slices.iter().filter(|slice| slices::is_ours(slice));
    endpoints.chain(slices.map(|slice| Action::delete(slice.as_ref()))).collect()
}

/// Writes the Endpoints where they are not what they should be.
fn endpoints(
    service: &Service,
    backends: &BTreeMap<(Family, Vec<Port>), Vec<Backend>>,
    present: Option<&Packed<Endpoints>>,
) -> Option<Action> {
    let mut wanted = Endpoints { metadata: None, subsets: Vec::new() };
    let primary = spec_of(service)
        .ip_families
        .first()
        .map_or(Family::IPv4, |family| if family == "IPv6" { Family::IPv6 } else { Family::IPv4 });
    let mut room = ADDRESSES_MAX;
    let of_family = backends.iter().filter(|((family, _), _)| *family == primary);
    wanted.subsets =
        of_family.filter_map(|((_, ports), backends)| subset(service, ports, backends, &mut room)).collect();
    let has_same_subsets = present.is_some_and(|present| present.has_body(&wanted));
    wanted.metadata = present.map(|present| present.metadata.clone());
    let meta = wanted.meta_mut();
    meta.name.clone_from(&service.meta().name);
    meta.namespace.clone_from(&service.meta().namespace);
    let mut labels = service.meta().labels.clone();
    labels.insert(label::ENDPOINTS_MANAGED_BY.to_owned(), OURS.to_owned());
    if is_headless(service) {
        labels.insert(label::HEADLESS.to_owned(), String::new());
    }
    meta.labels = labels;
    if room == 0 {
        meta.annotations.insert(OVER_CAPACITY.to_owned(), "truncated".to_owned());
    } else {
        meta.annotations.remove(OVER_CAPACITY);
    }
    let count = |of: fn(&EndpointSubset) -> usize| wanted.subsets.iter().map(of).sum::<usize>();
    let ready = count(|subset| subset.addresses.len());
    let remark = format!("ready={ready} notReady={}", count(|subset| subset.not_ready_addresses.len()));
    match present {
        None => Some(Action::create(&wanted).remark(remark)),
        Some(present) if !has_same_subsets || present.metadata != *wanted.meta() => {
            Some(Action::update(&wanted).remark(remark))
        }
        Some(_) => None,
    }
}

fn subset(service: &Service, ports: &[Port], backends: &[Backend], room: &mut usize) -> Option<EndpointSubset> {
    // Endpoints cannot mark a pod as terminating: such a pod is left out, unless readiness does not count.
    let is_published = spec_of(service).publish_not_ready_addresses;
    let shown = backends.iter().filter(|backend| is_published || !backend.is_terminating);
    let mut subset = EndpointSubset { ports: ports.iter().map(port).collect(), ..Default::default() };
    for backend in shown.take(*room) {
        *room -= 1;
        let address = EndpointAddress {
            ip: backend.ip.to_owned(),
            hostname: backend.hostname.to_owned(),
            node_name: (!backend.node.is_empty()).then(|| backend.node.to_owned()),
            target_ref: Some(backend.target()),
        };
        if backend.is_ready {
            subset.addresses.push(address);
        } else {
            subset.not_ready_addresses.push(address);
        }
    }
    (!subset.addresses.is_empty() || !subset.not_ready_addresses.is_empty()).then_some(subset)
}

fn port(port: &Port) -> EndpointPort {
    EndpointPort {
        name: port.name.clone(),
        port: port.number,
        protocol: port.protocol.clone(),
        app_protocol: port.app_protocol.clone(),
    }
}

/// Whether somebody else's Endpoints should be mirrored into slices.
pub fn is_mirrored(endpoints: &Endpoints) -> bool {
    let meta = endpoints.meta();
    meta.labels.get(label::SKIP_MIRROR).is_none_or(|skip| skip != "true")
        && !meta.labels.contains_key(label::ENDPOINTS_MANAGED_BY)
        && !meta.annotations.contains_key(LEADER)
}
