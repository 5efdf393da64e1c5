//! The endpoints and readiness of the Services of built-in Gateways.
//!
//! The endpoints are the gateway nodes with the Service's node ports. Other nodes forward the Service's traffic there, and load
//! balancers select nodes by them. A gateway node replaces them with its own proxy.

use std::{net::IpAddr, sync::Arc};

use api_client::Reflector;
use controller_runtime::{Action, Controller, Key, Watches};
use jiff::Timestamp;
use objects::{
    gateway,
    ip_family::Family,
    label,
    load_balancer::{GATEWAY_LABEL, GATEWAY_NODE_LABEL, GATEWAY_READY, VIRTUAL_ADDRESS},
    meta::{controlled_by, controller_of, is_deleting},
};
use proto::{
    Kind, Resource as _,
    k8s::{
        core::v1::{Node, Service},
        discovery::v1::{Endpoint, EndpointConditions, EndpointPort, EndpointSlice},
        meta::v1::ObjectMeta,
    },
};

use super::{
    gateway_nodes::{GatewayNodes, gateway_nodes},
    is_same_node,
    node::Candidate,
    status::{Outcome, families},
};
use crate::packed::Packed;

const MANAGER: &str = "gateway.forestay.dev";
/// An index with one value, which lists the Services of Gateways.
const GATEWAYS: &str = "gateways";
/// The index of this controller's slices by "namespace/uid" of their Service.
const BY_OWNER: &str = "gateway service";

/// The namespace and name of the Gateway that gets the virtual addresses.
const DEFAULT_GATEWAY: (&str, &str) = (gateway::SHARED_NAMESPACE, gateway::SHARED_NAME);
const NOT_WITH_IPVS: &str = "the virtual address serves only the API in IPVS mode: start the masters with --proxy-mode nftables, or set load-balancer-addresses";

pub struct GatewayEndpoints {
    pub virtual_addresses: Vec<IpAddr>,
}

#[derive(Clone, Debug)]
pub struct Snapshot {
    service: Arc<Service>,
    slices: Vec<Arc<EndpointSlice>>,
    nodes: Vec<Candidate>,
    virtual_addresses: Vec<IpAddr>,
    now: Timestamp,
}

impl Controller for GatewayEndpoints {
    type Snapshot = Snapshot;
    const NAME: &'static str = "gateway-endpoints";

    fn watches(&self, watches: Watches) -> Watches {
        watches
            .aggregate::<Node, GatewayNodes>()
            .index_meta(EndpointSlice::GROUP, EndpointSlice::PLURAL, BY_OWNER, |meta| {
                let is_managed = meta.labels.get(label::ENDPOINT_SLICE_MANAGED_BY).is_some_and(|it| it == MANAGER);
                let owner = controller_of(meta).filter(|_| is_managed);
                owner.iter().map(|owner| format!("{}/{}", meta.namespace, owner.uid)).collect()
            })
            .index::<Service>(GATEWAYS, |service| uid(service).map(|_| String::new()).into_iter().collect())
            .map::<Service>(|_, service| uid(service).map(|_| Key::of(service)).into_iter().collect())
            .map_entries::<Packed<EndpointSlice>>(EndpointSlice::GROUP, EndpointSlice::PLURAL, |_, slice| {
                let meta = &slice.metadata;
                let service = meta.labels.get(GATEWAY_LABEL).and(meta.labels.get(label::SERVICE_NAME));
                service.map(|name| Key::new(&meta.namespace, name)).into_iter().collect()
            })
            .map_changes::<Node>(is_same_node, |caches, _| {
                caches.cache::<Service>().by_index(GATEWAYS, "").iter().map(|service| Key::of(&**service)).collect()
            })
    }

    fn observe(&self, caches: &Reflector, key: &Key, now: Timestamp) -> Option<Snapshot> {
        let service = caches.cache::<Service>().get(&key.namespace, &key.name).filter(|it| !is_deleting(it.meta()))?;
        let owner = format!("{}/{}", key.namespace, service.meta().uid);
        let slices = Packed::<EndpointSlice>::cache(caches).by_meta_index(BY_OWNER, &owner);
        let slices = slices.iter().map(|slice| slice.unpack()).collect();
        let (all, names) = (caches.cache::<Node>(), gateway_nodes(caches));
        let nodes = names.iter().filter_map(|name| all.get("", name)).map(|node| Candidate::of(&node)).collect();
        Some(Snapshot { service, slices, nodes, virtual_addresses: self.virtual_addresses.clone(), now })
    }

    fn plan(Snapshot { service, slices, nodes, virtual_addresses, now }: &Snapshot) -> Vec<Action> {
        let (mut actions, mut surplus, mut updated) = (Vec::new(), slices.clone(), Service::clone(service));
        let mut warning = None;
        if let Some(uid) = uid(&**service) {
            for family in families(service) {
                let wanted = slice(service, uid, nodes, family);
                let found = surplus.iter().position(|slice| slice.meta().name == wanted.meta().name);
                match found.map(|at| surplus.remove(at)) {
                    None => actions.push(Action::create(&wanted)),
                    Some(found) if found.endpoints == wanted.endpoints && found.ports == wanted.ports => {}
                    Some(found) => {
                        actions.push(Action::update(&EndpointSlice { metadata: found.metadata.clone(), ..wanted }))
                    }
                }
            }
            warning = readiness(uid, nodes).record(&mut updated, *now);
        } else if let Some(status) = &mut updated.status {
            status.conditions.retain(|condition| condition.r#type != GATEWAY_READY);
        }
        let unassigned = assign_virtual_addresses(&mut updated, virtual_addresses, nodes, *now);
        actions.extend(surplus.iter().map(|slice| Action::delete(&**slice)));
        actions.extend((updated != **service).then(|| Action::update_status(&updated)));
        actions.extend(warning.into_iter().chain(unassigned));
        actions
    }
}

fn uid(object: &impl Kind) -> Option<&String> {
    object.meta().labels.get(GATEWAY_LABEL)
}

/// Only masters hold the virtual addresses, so one of them must be a gateway node. Returns a new warning.
fn assign_virtual_addresses(
    service: &mut Service,
    addresses: &[IpAddr],
    nodes: &[Candidate],
    now: Timestamp,
) -> Option<Action> {
    let (meta, families) = (service.meta(), families(service));
    let is_default =
        controller_of(meta).is_some_and(|it| (meta.namespace.as_str(), it.name.as_str()) == DEFAULT_GATEWAY);
    let usable = addresses.iter().filter(|address| families.contains(&Family::of(**address)));
    let summary = usable.map(IpAddr::to_string).collect::<Vec<_>>().join(" ");
    let can_serve = nodes.iter().filter_map(|node| node.serves_virtual_address).max();
    if let Some(is_served) = can_serve.filter(|_| is_default && !summary.is_empty()) {
        let problems = if is_served { Vec::new() } else { vec![NOT_WITH_IPVS.to_owned()] };
        return Outcome { condition: VIRTUAL_ADDRESS, is_served, problems, failure: "UnsupportedProxyMode", summary }
            .record(service, now);
    }
    service.status.as_mut()?.conditions.retain(|condition| condition.r#type != VIRTUAL_ADDRESS);
    None
}

fn readiness(uid: &str, nodes: &[Candidate]) -> Outcome {
    let failure = |node: &Candidate| {
        let error = node.gateways.get(uid).filter(|error| !error.is_empty())?;
        Some(format!("the proxy failed on node {}: {error}", node.name))
    };
    let mut problems: Vec<String> = nodes.iter().filter_map(failure).collect();
    if nodes.is_empty() {
        problems.push(format!("no node can run the proxy: label a node with {GATEWAY_NODE_LABEL}=true"));
    }
    let serving: Vec<&Candidate> = nodes.iter().filter(|node| node.is_ready && node.serves_gateway(uid)).collect();
    let is_served = !serving.is_empty();
    let (state, shown) =
        if is_served { ("the proxy is running", serving) } else { ("waiting for the proxy", nodes.iter().collect()) };
    let names: Vec<&str> = shown.iter().take(10).map(|node| node.name.as_str()).collect();
    let summary = format!("{state} on {}", names.join(", "));
    Outcome { condition: GATEWAY_READY, is_served, problems, failure: "ProxyFailed", summary }
}

fn slice(service: &Service, uid: &str, nodes: &[Candidate], family: Family) -> EndpointSlice {
    // If no gateway node is ready, their proxies probably still serve.
    let has_ready = nodes.iter().any(|node| node.is_ready);
    let endpoint = |node: &Candidate| {
        let address = node.internal.iter().find(|address| Family::of(**address) == family && !address.is_loopback())?;
        let ready = Some(node.serves_gateway(uid) && (node.is_ready || !has_ready));
        Some(Endpoint {
            addresses: vec![address.to_string()],
            conditions: Some(EndpointConditions { ready, serving: ready, terminating: Some(false) }),
            node_name: Some(node.name.clone()),
            ..Endpoint::default()
        })
    };
    let ports = service.spec.iter().flat_map(|spec| &spec.ports).filter(|port| port.node_port != 0);
    let ports = ports.map(|port| EndpointPort {
        name: Some(port.name.clone()),
        protocol: Some(port.protocol.clone()),
        port: Some(port.node_port),
        app_protocol: None,
    });
    let name = service.meta().name.as_str();
    let labels = [(label::SERVICE_NAME, name), (label::ENDPOINT_SLICE_MANAGED_BY, MANAGER), (GATEWAY_LABEL, uid)];
    EndpointSlice {
        metadata: Some(ObjectMeta {
            namespace: service.meta().namespace.clone(),
            name: format!("{name}-{}", family.name().to_lowercase()),
            labels: labels.map(|(key, value)| (key.to_owned(), value.to_owned())).into(),
            owner_references: vec![controlled_by(service)],
            ..ObjectMeta::default()
        }),
        address_type: family.name().to_owned(),
        endpoints: nodes.iter().filter_map(endpoint).collect(),
        ports: ports.collect(),
    }
}
