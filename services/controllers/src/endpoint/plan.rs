//! Plans the Endpoints and EndpointSlices of a Service, and writes the Endpoints. Pure.

use std::{collections::BTreeMap, sync::Arc};

use controller_runtime::Action;
use objects::{ip_family::Family, label, meta::is_deleting};
use proto::{
    Kind,
    k8s::{
        core::v1::{EndpointAddress, EndpointSubset, Endpoints, Service},
        discovery::v1::EndpointSlice,
        meta::v1::ObjectMeta,
    },
};

use super::{
    backend::{Backend, Member, Port, backends, canonical, inherited_labels, spec_of},
    hints::Topology,
    slices, subsets,
    trigger::Trigger,
};
use crate::packed::Packed;

const OVER_CAPACITY: &str = "endpoints.kubernetes.io/over-capacity";
const OURS: &str = "endpoint-controller";

#[derive(Clone, Debug)]
pub struct Snapshot {
    pub service: Option<Arc<Service>>,
    /// The pods it selects.
    pub pods: Vec<Arc<Member>>,
    pub topology: Topology,
    pub endpoints: Option<Arc<Packed<Endpoints>>>,
    pub trigger: Trigger,
    /// Whether `endpoints` are manual, and the Service has existed together with them.
    pub had_service: bool,
    /// If set, `endpoints` is outdated.
    pub are_endpoints_unreadable: bool,
    /// Whether `endpoints` are an outdated leftover of a removed selector.
    pub are_endpoints_stale: bool,
    /// All slices of the service, whoever wrote them.
    pub slices: Vec<Arc<Packed<EndpointSlice>>>,
}

/// Steps from what is to what is wanted; empty once they agree.
pub fn plan(snapshot: &Snapshot) -> Vec<Action> {
    let present = snapshot.endpoints.as_deref().filter(|_| !snapshot.are_endpoints_unreadable);
    let slices: Vec<_> = snapshot.slices.iter().map(|slice| slice.unpack()).collect();
    let Some(service) = &snapshot.service else {
        let orphan =
            present.filter(|it| !is_deleting(&it.metadata) && (snapshot.had_service || is_managed(&it.metadata)));
        let mut actions = Vec::from_iter(orphan.map(|it| Action::delete(&*it.unpack())));
        actions.extend(slices::delete_all(&slices, slices::OF_PODS));
        actions.extend(slices::delete_all(&slices, slices::MIRRORED));
        return actions;
    };
    if spec_of(service).selector.is_empty() {
        if snapshot.are_endpoints_unreadable || snapshot.are_endpoints_stale {
            return Vec::new();
        }
        return slices::mirror(service, present.map(Packed::unpack).as_deref(), &slices);
    }
    let mut actions = Vec::new();
    if spec_of(service).r#type != "ExternalName" {
        let backends = backends(service, &snapshot.pods);
        if !snapshot.are_endpoints_unreadable {
            actions.extend(endpoints(service, &backends, present, snapshot.trigger));
        }
        let failed = ("FailedToUpdateEndpointSlices", "Failed to write an EndpointSlice of Service {owner}: {error}");
        let writes = slices::of_pods(service, &backends, &snapshot.topology, snapshot.trigger, &slices);
        actions.extend(writes.into_iter().map(|write| write.with_failure_event(&**service, failed)));
    }
    actions.extend(slices::delete_all(&slices, slices::MIRRORED));
    actions
}

/// Whether this controller wrote the Endpoints.
pub fn is_managed(endpoints: &ObjectMeta) -> bool {
    endpoints.labels.get(label::ENDPOINTS_MANAGED_BY).is_some_and(|by| by == OURS)
}

/// Writes the Endpoints where they are not what they should be.
fn endpoints(
    service: &Service,
    backends: &BTreeMap<(Family, Vec<Port>), Vec<Backend>>,
    present: Option<&Packed<Endpoints>>,
    trigger: Trigger,
) -> Option<Action> {
    let mut wanted = Endpoints { metadata: None, subsets: Vec::new() };
    let primary = spec_of(service)
        .ip_families
        .first()
        .map_or(Family::IPv4, |family| if family == "IPv6" { Family::IPv6 } else { Family::IPv4 });
    let of_family = backends.iter().filter(|((family, _), _)| *family == primary);
    wanted.subsets = of_family.filter_map(|((_, ports), backends)| subset(service, ports, backends)).collect();
    if wanted.subsets.len() > 1 {
        wanted.subsets = subsets::repack(&wanted.subsets);
    }
    let is_truncated = subsets::truncate(&mut wanted.subsets);
    let has_same_subsets = present.is_some_and(|present| present.has_body(&wanted));
    wanted.metadata = present.map(|present| present.metadata.clone());
    let meta = wanted.meta_mut();
    meta.name.clone_from(&service.meta().name);
    meta.namespace.clone_from(&service.meta().namespace);
    meta.labels = inherited_labels(service);
    meta.labels.insert(label::ENDPOINTS_MANAGED_BY.to_owned(), OURS.to_owned());
    if is_truncated {
        meta.annotations.insert(OVER_CAPACITY.to_owned(), "truncated".to_owned());
    } else {
        meta.annotations.remove(OVER_CAPACITY);
    }
    if has_same_subsets && present.is_some_and(|present| present.metadata == *meta) {
        return None;
    }
    trigger.annotate(meta);
    let count = |of: fn(&EndpointSubset) -> usize| wanted.subsets.iter().map(of).sum::<usize>();
    let ready = count(|subset| subset.addresses.len());
    let remark = format!("ready={ready} notReady={}", count(|subset| subset.not_ready_addresses.len()));
    let (write, reason) = match present {
        None => (Action::create(&wanted), "FailedToCreateEndpoint"),
        Some(_) => (Action::update(&wanted), "FailedToUpdateEndpoint"),
    };
    Some(write.remark(remark).with_failure_event(&wanted, (reason, "Failed to write Endpoints {name}: {error}")))
}

fn subset(service: &Service, ports: &[Port], backends: &[Backend]) -> Option<EndpointSubset> {
    // Pods without any of the target ports are listed only in slices, where DNS finds them.
    if ports.is_empty() && !spec_of(service).ports.is_empty() {
        return None;
    }
    // Endpoints cannot mark a pod as terminating: such a pod is left out, unless readiness does not count.
    let is_published = spec_of(service).publish_not_ready_addresses;
    let shown = backends.iter().filter(|backend| is_published || !backend.is_terminating);
    let mut subset = EndpointSubset { ports: ports.iter().map(Port::for_endpoints).collect(), ..Default::default() };
    for backend in shown {
        let address = EndpointAddress {
            ip: canonical(backend.ip),
            hostname: backend.hostname.to_owned(),
            node_name: (!backend.node.is_empty()).then(|| backend.node.to_owned()),
            target_ref: Some(backend.target()),
        };
        subsets::push(&mut subset, address, backend.is_ready);
    }
    (!subset.addresses.is_empty() || !subset.not_ready_addresses.is_empty()).then_some(subset)
}
