//! One pass of the compiler: derives tables and desired states from all Gateways and a selection of routes.

mod authentication;
mod backends;
mod budget;
mod gateway;
mod ingresses;
mod ledger;
mod listeners;
mod ownership;
mod references;
mod routes;
mod service;
mod shared;

use std::collections::{BTreeMap, BTreeSet, HashSet};

use gateway_table::{Table, managed::Wanted};
use objects::gateway::{CLASS, CONTROLLER, Report, SHARED_NAME, SHARED_NAMESPACE};
use serde_json::{Value, json};

use self::{gateway::Gateway, ingresses::Ingresses, routes::Candidate, shared::Shared};
pub use self::{
    ledger::{Ledger, Total},
    ownership::{records, shard},
    references::Resolver,
    shared::{UNROUTED, certificate_id},
};
use crate::{
    definitions::FEATURES,
    desired::{ACCEPTED, Condition, Desired, Problem},
    entry::Content,
    key::{Key, Kind},
    snapshot::Snapshot,
};

#[derive(Clone, Copy)]
pub struct Settings {
    /// Further Gateways get no address and no proxy.
    pub gateways_max: usize,
    /// Whether missing CRDs are installed even if no Ingress needs them.
    pub installs_definitions: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct GatewayId {
    pub namespace: String,
    pub name: String,
    pub uid: String,
}

#[derive(Default)]
pub struct Output {
    pub tables: BTreeMap<GatewayId, Table>,
    pub certificates: Wanted,
    pub has_gateways: bool,
    pub desired: BTreeMap<Key, Desired>,
    /// The objects that Gateways, ListenerSets and policies refer to.
    pub dependencies: HashSet<Key>,
}

/// Compiles `routes`, which include Ingresses and must not be in the resolver's ledger yet. `hosts` is `None` if these are
/// all routes.
pub fn pass<'a>(
    resolver: &'a Resolver<'a>,
    settings: Settings,
    routes: &BTreeSet<Key>,
    hosts: Option<&BTreeSet<String>>,
) -> Output {
    let (snapshot, mut compiled) = (resolver.snapshot, Output::default());
    let desired = &mut compiled.desired;
    let (mut gateways, mut slots) = (gateways(resolver), settings.gateways_max);
    compiled.has_gateways = !gateways.is_empty();
    desired.extend(gateways.iter_mut().filter_map(|gateway| gateway.provision(&mut slots)));
    compiled.dependencies = resolver.dependencies();
    let shared = gateways.first().filter(|gateway| gateway.key.is_shared_gateway());
    let ingresses = Ingresses::select(snapshot, routes, shared.map_or(&[], |shared| &shared.reachability.addresses));
    ingresses.keys().for_each(|ingress| resolver.count(ingress, Total::Ingresses, 1));
    if shared.is_none() {
        request_shared_gateway(resolver, routes, &ingresses, desired);
    }
    if settings.installs_definitions || resolver.total(&Total::Ingresses) > 0 {
        desired.extend(snapshot.missing_definitions().into_iter().map(|key| (key, Desired::BuiltIn)));
    }
    classes(snapshot, desired);
    for (candidates, mut gateway) in candidates(snapshot, routes, &gateways).into_iter().zip(gateways) {
        let mut shared = gateway.key.is_shared_gateway().then(|| {
            let mut claims = ingresses.claims(&gateway);
            claims.extend(candidates.iter().flat_map(|candidate| candidate.claims(&gateway)));
            Shared::new(&gateway, claims, hosts, desired)
        });
        for candidate in candidates {
            candidate.attach(&mut gateway, shared.as_mut(), desired);
        }
        if let Some(mut shared) = shared {
            ingresses.attach(&mut gateway, &mut shared, desired);
            compiled.certificates = shared.finish(&mut gateway);
        }
        let id = GatewayId {
            namespace: gateway.key.namespace.to_string(),
            name: gateway.key.name.to_string(),
            uid: gateway.uid.to_owned(),
        };
        compiled.tables.extend(gateway.finish(desired).map(|table| (id, table)));
    }
    compiled
}

/// This controller's Gateways with their ListenerSets: the shared one, and then the others by age.
fn gateways<'a>(resolver: &'a Resolver<'a>) -> Vec<Gateway<'a>> {
    let mut gateways = Vec::new();
    for (key, entry) in resolver.snapshot.oldest_first(Kind::Gateway) {
        let Content::Gateway(gateway) = &entry.content else { continue };
        gateways.extend(Gateway::new(resolver, key, &entry.uid, gateway));
    }
    gateways.sort_by_key(|gateway| !gateway.key.is_shared_gateway());
    let mut by_key: BTreeMap<&Key, &mut Gateway<'a>> =
        gateways.iter_mut().map(|gateway| (gateway.key, gateway)).collect();
    for (key, entry) in resolver.snapshot.oldest_first(Kind::ListenerSet) {
        if let Content::ListenerSet(set) = &entry.content
            && let Some(parent) = set.parent_ref.key(&[Kind::Gateway], key)
            && let Some(gateway) = by_key.get_mut::<Key>(&parent)
        {
            gateway.add_listener_set(key, set);
        }
    }
    gateways
}

fn routes_among<'a>(snapshot: &'a Snapshot, keys: &BTreeSet<Key>) -> impl Iterator<Item = Candidate<'a>> {
    Kind::ROUTES.into_iter().flat_map(move |kind| snapshot.oldest_first_of(kind, keys)).filter_map(|(key, entry)| {
        match &entry.content {
            Content::Route(route) => Some(Candidate { key, created: entry.created, route }),
            _ => None,
        }
    })
}

/// The routes of each of `gateways`.
fn candidates<'a>(snapshot: &'a Snapshot, routes: &BTreeSet<Key>, gateways: &[Gateway<'_>]) -> Vec<Vec<Candidate<'a>>> {
    let parents = gateways
        .iter()
        .enumerate()
        .flat_map(|(index, gateway)| gateway.parents.keys().map(move |parent| (*parent, index)));
    let indices: BTreeMap<&Key, usize> = parents.collect();
    let mut candidates: Vec<Vec<Candidate<'a>>> = vec![Vec::new(); gateways.len()];
    for candidate in routes_among(snapshot, routes) {
        for &index in candidate.route.parents.iter().filter_map(|(parent, _)| indices.get(parent)) {
            if candidates[index].last().is_none_or(|last| last.key != candidate.key) {
                candidates[index].push(candidate);
            }
        }
    }
    candidates
}

fn request_shared_gateway(
    resolver: &Resolver<'_>,
    routes: &BTreeSet<Key>,
    ingresses: &Ingresses<'_>,
    desired: &mut BTreeMap<Key, Desired>,
) {
    let key = Key::new(Kind::Gateway, SHARED_NAMESPACE, SHARED_NAME);
    let error = match resolver.snapshot.get(&key) {
        Some(_) => format!("{key}: its GatewayClass must specify the controller {CONTROLLER}"),
        None => format!("{key}: waiting for this Gateway to be created, which requires the Gateway API CRDs"),
    };
    let report = Report { errors: vec![error], ..Report::default() };
    desired.extend(ingresses.keys().map(|ingress| (ingress.clone(), Desired::Ingress(report.clone()))));
    for candidate in routes_among(resolver.snapshot, routes) {
        if candidate.route.parents.iter().any(|(parent, _)| *parent == key) {
            resolver.count(candidate.key, Total::WaitingRoutes, 1);
        }
    }
    if resolver.total(&Total::Ingresses) + resolver.total(&Total::WaitingRoutes) > 0 {
        desired.insert(key, Desired::BuiltIn);
    }
}

fn classes(snapshot: &Snapshot, desired: &mut BTreeMap<Key, Desired>) {
    desired.extend([Kind::GatewayClass, Kind::IngressClass].map(|kind| (Key::new(kind, "", CLASS), Desired::BuiltIn)));
    for (key, entry) in snapshot.all(Kind::GatewayClass) {
        let Content::Class { is_ours: true, has_parameters, .. } = entry.content else { continue };
        let problem =
            has_parameters.then(|| Problem::new("InvalidParameters", "parametersRef is not supported; remove it"));
        let features: Value = FEATURES.iter().map(|name| json!({"name": name})).collect();
        let status =
            json!({"conditions": [Condition::unless(ACCEPTED, problem.as_ref())], "supportedFeatures": features});
        desired.insert(key.clone(), Desired::Status(status));
    }
}
