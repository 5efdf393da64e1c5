//! Derives the availability of workloads and published hosts from what happens to each pod when nodes are lost.

use std::collections::{BTreeMap, BTreeSet};

use objects::{
    annotation::CONFIG_MIRROR,
    label::CONTROL_PLANE_ROLE,
    load_balancer::{VIRTUAL_ADDRESS_ANNOTATION, gateway_nodes, virtual_addresses},
    pod::{is_live, is_ready},
    selector::Labels,
    volume::claims_of,
};
use proto::{
    Kind,
    k8s::{
        batch::v1::Job,
        core::v1::{Node, PersistentVolumeClaim, Pod, Service},
    },
};

use super::{
    availability::{Availability, Forecast, Host, Outcome, Reason, Workload},
    images,
    successor::is_controlled_by_kind,
    timing,
    trial::Trial,
};
use crate::{
    node,
    remedies::template_owner,
    report::ObjectRef,
    route::sites::{self, Site},
    snapshot::Snapshot,
};

/// The serving pods, by namespace.
type Pods<'a> = BTreeMap<&'a str, Vec<(&'a Pod, Forecast)>>;

pub fn is_serving(pod: &Pod) -> bool {
    is_live(pod) && is_ready(pod) && !is_controlled_by_kind::<Job>(pod)
}

pub fn of(trial: &Trial<'_>, api: Outcome) -> Availability {
    let (mut pods, mut workloads) = (Pods::new(), BTreeMap::<ObjectRef, Workload>::new());
    for pod in trial.before.list::<Pod>("").unwrap_or_default().into_iter().filter(|pod| is_serving(pod)) {
        let forecast = of_pod(trial, pod, api);
        pods.entry(pod.meta().namespace.as_str()).or_default().push((&**pod, forecast));
        if !pod.meta().annotations.contains_key(CONFIG_MIRROR) {
            let object = template_owner(pod);
            let workload = workloads.entry(object.clone()).or_insert(Workload { object, ready_pods: 0, forecast });
            workload.ready_pods += 1;
            workload.forecast = workload.forecast.min(forecast);
        }
    }
    Availability { api, workloads: workloads.into_values().collect(), hosts: of_hosts(trial, &pods) }
}

fn of_pod(trial: &Trial<'_>, pod: &Pod, api: Outcome) -> Forecast {
    if !trial.down.contains(&ObjectRef::of(pod)) {
        return Forecast::default();
    }
    let meta = pod.meta();
    let is_lost =
        |claim: &str| trial.lost_claims.contains(&ObjectRef::named::<PersistentVolumeClaim>(&meta.namespace, claim));
    if claims_of(pod).iter().any(|used| !used.is_ephemeral && is_lost(&used.claim)) {
        return Forecast::down(Reason::Volume);
    }
    let mut replacements = trial.impact.replacements.iter();
    match replacements.find(|one| one.workload.namespace == meta.namespace && one.pod.name == meta.name) {
        None => Forecast::down(Reason::NotReplaced),
        Some(_) if images::lost_image(trial.before, pod, &trial.nodes).is_some() => Forecast::down(Reason::Image),
        Some(one) if !one.pod.problem.is_empty() => Forecast::down(Reason::Unschedulable),
        Some(_) if api == Outcome::Down => Forecast::down(Reason::Quorum),
        Some(_) => Forecast {
            outcome: Outcome::Interrupted,
            reason: Some(Reason::Replicas),
            replaced_after_seconds: timing::eviction_seconds(trial.before, pod).filter(|_| !trial.follows_volume(pod)),
        },
    }
}

/// `None` if the Service selects no ready pod.
fn of_service(snapshot: &Snapshot, service: &ObjectRef, pods: &Pods<'_>) -> Option<Forecast> {
    let spec = snapshot.get::<Service>(&service.namespace, &service.name).present()?.spec.as_ref()?;
    let selector = (!spec.selector.is_empty()).then(|| Labels::exactly(&spec.selector))?;
    let selected = pods.get(service.namespace.as_str())?.iter().filter(|(pod, _)| selector.matches(&pod.meta().labels));
    selected.map(|(_, forecast)| *forecast).min()
}

fn of_hosts(trial: &Trial<'_>, pods: &Pods<'_>) -> Vec<Host> {
    // One list replaces a request for each backend.
    let all = trial.before.list::<Service>("").unwrap_or_default();
    let floating: Vec<String> =
        all.into_iter().flat_map(|service| virtual_addresses(service)).map(|ip| ip.to_string()).collect();
    let nodes = trial.before.list::<Node>("").unwrap_or_default();
    let gateways = gateway_nodes(nodes.iter().map(|one| one.meta()));
    let (mut fixed, mut lost) = (BTreeSet::<&str>::new(), BTreeSet::<&str>::new());
    let (mut has_gateway, mut has_holder) = (false, false);
    for one in nodes {
        let addresses = one.status.iter().flat_map(|status| &status.addresses).map(|found| found.address.as_str());
        fixed.extend(addresses.clone());
        if trial.nodes.contains(&one.meta().name) {
            lost.extend(addresses);
        } else if node::is_ready(one) && gateways.contains(&one.meta().name) {
            has_gateway = true;
            has_holder |= one.meta().labels.contains_key(CONTROL_PLANE_ROLE)
                && one.meta().annotations.contains_key(VIRTUAL_ADDRESS_ANNOTATION);
        }
    }
    // A virtual address serves sites only on a master that is also a gateway node.
    if !has_holder {
        fixed.extend(floating.iter().map(String::as_str));
        lost.extend(floating.iter().map(String::as_str));
    }
    let mut hosts = BTreeMap::<String, Host>::new();
    for Site { names, mut addresses, services, is_built_in } in sites::all(trial.before) {
        let has_floating_address = addresses.iter().any(|address| !fixed.contains(address.as_str()));
        let entrance = if is_built_in && !has_gateway {
            Some(Reason::Gateway)
        } else {
            addresses.retain(|address| lost.contains(address.as_str()));
            (!has_floating_address && !addresses.is_empty()).then_some(Reason::Address)
        };
        let backends = services.iter().filter_map(|service| of_service(trial.before, service, pods));
        let forecast = backends.chain(entrance.map(Forecast::down)).max().unwrap_or_default();
        for name in names {
            let host = hosts.entry(name.clone()).or_insert_with(|| Host { host: name, ..Host::default() });
            host.forecast = host.forecast.max(forecast);
            host.lost_addresses.extend(addresses.iter().cloned());
            host.lost_addresses.sort();
            host.lost_addresses.dedup();
        }
    }
    hosts.into_values().collect()
}
