//! Compares one object with its desired state, and returns the next write.

use std::{collections::BTreeMap, net::IpAddr};

use objects::{
    gateway::{CONTROLLER, POLICIES_ANNOTATION, REPORT_ANNOTATION, Report},
    load_balancer::GATEWAY_LABEL,
};
use proto::{
    Kind as _, Object,
    k8s::core::v1::{ConfigMap, Service},
    time,
};
use serde_json::{Map, Value, json};

use crate::{
    compiled::Compiled,
    definitions,
    desired::{Desired, OWN_CONDITIONS, ParentStatus},
    entry::{Content, Entry},
    key::{Key, Kind},
    snapshot::Snapshot,
};

/// On a Gateway's Service: the keys of the labels and annotations that this controller has set.
const MANAGED_KEYS: &str = "forestay.dev/gateway-managed-keys";
/// Leaves room for the object's own annotations.
const REPORT_BYTES_MAX: usize = 64 << 10;

/// Every write to an existing object has a precondition, so a stale one fails.
#[derive(Debug)]
pub enum Write {
    Create(Object),
    Update(Object),
    /// A merge patch, and the events to record once it has succeeded.
    Patch {
        is_status: bool,
        body: Value,
        warnings: Vec<Warning>,
    },
    Delete {
        uid: String,
    },
}

#[derive(Debug)]
pub struct Warning {
    pub reason: &'static str,
    pub message: String,
}

/// Returns `None` once the object is in its desired state. `compiled` must be up to date; `now` is in Unix seconds.
pub fn plan(snapshot: &Snapshot, compiled: &Compiled, key: &Key, now: i64) -> Option<Write> {
    let desired = compiled.desired.get(key);
    let Some(entry) = snapshot.get(key) else { return create(key, desired?).map(Write::Create) };
    match (desired, &entry.content) {
        (Some(Desired::Status(status)), _) => own_status(entry, status.clone(), now),
        (Some(Desired::Parents(parents, report)), _) => {
            parent_status(key, entry, parents, now).or_else(|| annotate(entry, report.as_ref()))
        }
        (None, Content::Route(_) | Content::Policy(_)) => {
            parent_status(key, entry, &[], now).or_else(|| annotate(entry, None))
        }
        (Some(Desired::Ingress(report)), _) => {
            ingress_status(entry, &report.addresses).or_else(|| annotate(entry, Some(report)))
        }
        (None, Content::Ingress(_)) => {
            let reported: Report = serde_json::from_str(entry.report.as_ref()?).unwrap_or_default();
            let is_own_status = status_of(entry) == json!(reported.addresses);
            ingress_status(entry, &[]).filter(|_| is_own_status).or_else(|| annotate(entry, None))
        }
        (Some(Desired::Service(wanted)), Content::Service { whole: Some(service), .. }) => {
            let updated = updated_service(service, wanted);
            (updated != **service).then(|| Write::Update(Object::of(&updated)))
        }
        (None, Content::Service { whole: Some(service), .. }) => {
            service.meta().labels.contains_key(GATEWAY_LABEL).then(|| Write::Delete { uid: entry.uid.clone() })
        }
        (Some(Desired::Owners(changes)), _) => {
            let data: Map<String, Value> =
                changes.iter().map(|(host, owner)| (host.replace('*', "_"), json!(owner))).collect();
            Some(patch(entry, json!({"data": data}), Vec::new()))
        }
        (_, Content::Definition { is_outdated: true, .. }) => {
            Some(patch(entry, definitions::upgrade(&key.name)?, Vec::new()))
        }
        _ => None,
    }
}

fn create(key: &Key, desired: &Desired) -> Option<Object> {
    match desired {
        Desired::BuiltIn => definitions::built_in(key),
        Desired::Service(service) => {
            let mut service = updated_service(service, service);
            // Existing Services never get this, so an upgrade does not block traffic that policies used to let through.
            service.meta_mut().annotations.entry(POLICIES_ANNOTATION.to_owned()).or_insert_with(|| true.to_string());
            Some(Object::of(&service))
        }
        Desired::Owners(changes) => {
            let data =
                changes.iter().filter_map(|(host, owner)| Some((host.replace('*', "_"), owner.clone()?))).collect();
            Some(Object::of(&ConfigMap { metadata: Some(definitions::metadata(key)), data, ..ConfigMap::default() }))
        }
        Desired::Status(_) | Desired::Parents(..) | Desired::Ingress(_) => None,
    }
}

fn patch(entry: &Entry, mut body: Value, warnings: Vec<Warning>) -> Write {
    body["metadata"]["uid"] = json!(entry.uid);
    body["metadata"]["resourceVersion"] = json!(entry.resource_version);
    Write::Patch { is_status: body.get("status").is_some(), body, warnings }
}

fn status_of(entry: &Entry) -> Value {
    serde_json::from_str(&entry.status).unwrap_or_default()
}

fn items(list: &Value) -> &[Value] {
    list.as_array().map(Vec::as_slice).unwrap_or_default()
}

/// Completes the conditions of `new` with their generation and time, and with the foreign conditions of `old`.
fn stamp(new: &mut Value, old: Option<&Value>, entry: &Entry, now: i64) {
    let old = old.map(|old| items(&old["conditions"])).unwrap_or_default();
    let Some(conditions) = new["conditions"].as_array_mut() else { return };
    for condition in conditions.iter_mut() {
        let unchanged = old.iter().find(|old| old["type"] == condition["type"] && old["status"] == condition["status"]);
        condition["lastTransitionTime"] =
            unchanged.map_or_else(|| json!(time::format(now)), |old| old["lastTransitionTime"].clone());
        condition["observedGeneration"] = json!(entry.generation);
    }
    conditions.extend(old.iter().filter(|old| OWN_CONDITIONS.iter().all(|own| old["type"] != *own)).cloned());
}

fn own_status(entry: &Entry, mut status: Value, now: i64) -> Option<Write> {
    let old = status_of(entry);
    stamp(&mut status, Some(&old), entry, now);
    for listener in status.get_mut("listeners").and_then(Value::as_array_mut).into_iter().flatten() {
        let previous = items(&old["listeners"]).iter().find(|previous| previous["name"] == listener["name"]);
        stamp(listener, previous, entry, now);
    }
    let differs = status.as_object()?.iter().any(|(field, value)| old[field] != *value);
    differs.then(|| patch(entry, json!({"status": status}), Vec::new()))
}

/// Replaces this controller's entries, and keeps those of others.
fn parent_status(key: &Key, entry: &Entry, parents: &[ParentStatus], now: i64) -> Option<Write> {
    let (list, field, entries_max) = if key.kind == Kind::BackendTlsPolicy {
        ("ancestors", "ancestorRef", 16_usize)
    } else {
        ("parents", "parentRef", 32)
    };
    let status = status_of(entry);
    let (old, mut all): (Vec<&Value>, Vec<&Value>) =
        items(&status[list]).iter().partition(|parent| parent["controllerName"] == CONTROLLER);
    let render = |parent: &ParentStatus| {
        let mut new = json!({field: *parent.reference, "controllerName": CONTROLLER, "conditions": parent.conditions});
        let previous = old.iter().copied().find(|previous| previous[field] == new[field]);
        stamp(&mut new, previous, entry, now);
        new
    };
    let new: Vec<Value> = parents.iter().take(entries_max.saturating_sub(all.len())).map(render).collect();
    all.extend(&new);
    // Another controller may sort the list.
    let is_current = new.len() == old.len() && new.iter().all(|parent| old.contains(&parent));
    (!is_current).then(|| patch(entry, json!({"status": {list: all}}), Vec::new()))
}

fn ingress_status(entry: &Entry, addresses: &[String]) -> Option<Write> {
    let point = |address: &String| {
        if address.parse::<IpAddr>().is_ok() { json!({"ip": address}) } else { json!({"hostname": address}) }
    };
    let points: Value = addresses.iter().map(point).collect();
    (status_of(entry) != json!(addresses))
        .then(|| patch(entry, json!({"status": {"loadBalancer": {"ingress": points}}}), Vec::new()))
}

fn annotate(entry: &Entry, report: Option<&Report>) -> Option<Write> {
    let text = report.map(|report| encode(Report { observed_generation: entry.generation, ..report.clone() }));
    if text == entry.report {
        return None;
    }
    let old: Report = entry.report.as_ref().and_then(|old| serde_json::from_str(old).ok()).unwrap_or_default();
    let known: Vec<_> = messages(&old).collect();
    let new = report.into_iter().flat_map(messages).filter(|message| !known.contains(message));
    let warnings = new.map(|(reason, message)| Warning { reason, message: message.clone() }).collect();
    Some(patch(entry, json!({"metadata": {"annotations": {REPORT_ANNOTATION: text}}}), warnings))
}

fn encode(mut report: Report) -> String {
    loop {
        let text = json!(report).to_string();
        if text.len() <= REPORT_BYTES_MAX || report.hosts.is_empty() {
            return text;
        }
        report.hosts.truncate(report.hosts.len() / 2);
    }
}

/// The reasons and messages of a report's events. A starting or degraded Gateway causes none.
fn messages(report: &Report) -> impl Iterator<Item = (&'static str, &String)> {
    let errors = report.errors.iter().skip(usize::from(!report.programmed)).map(|error| ("NotServed", error));
    let certificates =
        report.hosts.iter().filter(|host| !host.error.is_empty()).map(|host| ("CertificateFailed", &host.error));
    let ignored = report.warnings.iter().filter(|warning| !warning.starts_with(Kind::Gateway.name()));
    errors.chain(ignored.map(|warning| ("IgnoredSetting", warning))).chain(certificates.take(1))
}

/// Keeps allocated ports and addresses, and the labels and annotations of others.
fn updated_service(current: &Service, wanted: &Service) -> Service {
    let (mut service, wanted_meta) = (current.clone(), wanted.meta());
    let meta = service.meta_mut();
    let managed = meta.annotations.remove(MANAGED_KEYS).unwrap_or_default();
    let replace = |map: &mut BTreeMap<String, String>, wanted: &BTreeMap<String, String>| {
        map.retain(|key, _| managed.split(',').all(|managed| managed != key));
        map.extend(wanted.clone());
    };
    replace(&mut meta.labels, &wanted_meta.labels);
    replace(&mut meta.annotations, &wanted_meta.annotations);
    let keys: Vec<&str> = wanted_meta.labels.keys().chain(wanted_meta.annotations.keys()).map(String::as_str).collect();
    meta.annotations.insert(MANAGED_KEYS.to_owned(), keys.join(","));
    let (spec, wanted) = (service.spec.get_or_insert_default(), wanted.spec.clone().unwrap_or_default());
    let ports = wanted
        .ports
        .iter()
        .map(|port| spec.ports.iter().find(|old| (old.port, &old.name) == (port.port, &port.name)).unwrap_or(port));
    spec.ports = ports.cloned().collect();
    spec.r#type = wanted.r#type;
    spec.selector = wanted.selector;
    spec.external_traffic_policy = wanted.external_traffic_policy;
    spec.load_balancer_ip = wanted.load_balancer_ip;
    service
}
