//! Why a Gateway API route does not work: its Gateways, backends, DNS records and certificates.

mod address;
pub(crate) mod sites;

use api_client::{DynamicObject, Target};
use objects::{
    condition,
    gateway::{GROUP, SHARED_NAME},
};
use proto::k8s::networking::v1::{IngressServiceBackend, ServiceBackendPort};
use serde_json::Value;

pub use self::address::{Address, explain_address};
pub use crate::published::url;
use shell_command::command;

use crate::{
    ingress, other,
    published::{self, Focus},
    remedies::argument,
    report::Diagnosis,
    route_fields::{field, items, list, reference, target, text},
    snapshot::Snapshot,
    steps::{Cause, Steps, quoted},
};

const RESOURCES: [&str; 3] = ["httproutes", "grpcroutes", "tlsroutes"];

pub(crate) fn is_route(target: &Target) -> bool {
    target.group == GROUP && RESOURCES.contains(&target.resource.as_str())
}

/// The diagnoses of all routes in a namespace, or in the cluster.
pub(crate) fn survey(snapshot: &Snapshot, namespace: &str) -> Vec<Diagnosis> {
    let routes = RESOURCES.iter().flat_map(|resource| list(snapshot, resource, namespace));
    routes.map(|route| diagnosis(snapshot, route)).collect()
}

pub(crate) fn diagnosis(snapshot: &Snapshot, route: &DynamicObject) -> Diagnosis {
    let mut steps = Steps::default();
    let cause = explain(snapshot, route, None, &mut steps);
    steps.into_diagnosis(reference(route), cause)
}

fn explain(snapshot: &Snapshot, route: &DynamicObject, focus: Option<&Focus<'_>>, steps: &mut Steps) -> Option<Cause> {
    if objects::meta::is_deleting(&route.metadata) {
        return other::explain(snapshot, route, steps);
    }
    let (object, report) = (reference(route), published::report(&route.metadata, focus));
    let rejected = match &report {
        Some(report) => published::of_gateway(&object, report, steps),
        None => of_parents(snapshot, route, steps),
    };
    rejected
        .or_else(|| of_backends(snapshot, route, focus, steps))
        .or_else(|| published::of_requests(snapshot, &object, &route.metadata, focus, steps))
        .or_else(|| published::of_hosts(snapshot, &object, &report?, steps))
}

/// Uses the standard status, which any implementation writes.
fn of_parents(snapshot: &Snapshot, route: &DynamicObject, steps: &mut Steps) -> Option<Cause> {
    let object = reference(route);
    let edit = command!("stay edit {}", argument(&object));
    let parents = items(&field(route, "status")["parents"]);
    if parents.is_empty() {
        steps.problem(object.clone(), "no Gateway has accepted it");
        let parent = &field(route, "spec")["parentRefs"][0];
        let Some(name) = parent["name"].as_str() else {
            return Some(
                Cause::new(format!("{object} has no effect: spec.parentRefs is empty.")).run("Add a Gateway", edit),
            );
        };
        let namespace = parent["namespace"].as_str().unwrap_or(&object.namespace);
        let cause = Cause::new(format!(
            "{object} has no effect: the Gateway {namespace}/{name} does not exist, or no controller serves it."
        ))
        .run("Check spec.parentRefs; the shared Gateway is kube-system/forestay", edit);
        return Some(if name == SHARED_NAME {
            cause.run("Enable the built-in gateway", published::ENABLE_GATEWAY)
        } else {
            cause
        });
    }
    for parent in parents {
        let name = text(&parent["parentRef"]["name"]);
        let is_false = |found: &&Value| {
            found["status"] == condition::FALSE && ["Accepted", "ResolvedRefs"].contains(&text(&found["type"]))
        };
        if let Some(failed) = items(&parent["conditions"]).iter().find(is_false) {
            let (reason, message) = (text(&failed["reason"]), text(&failed["message"]));
            steps.problem(object.clone(), format!("has the condition {}=False: {reason}", text(&failed["type"])));
            let why = quoted(if message.is_empty() { reason } else { message });
            return Some(
                Cause::new(format!("The Gateway {name:?} cannot serve {object}: {why}.")).run("Correct it", edit),
            );
        }
        steps.ok(object.clone(), format!("is accepted by gateway/{name}"));
        let namespace = parent["parentRef"]["namespace"].as_str().unwrap_or(&object.namespace);
        let gateway = snapshot.other(&target("gateways", namespace, name));
        if let Some(cause) = gateway.and_then(|gateway| other::explain(snapshot, gateway, steps)) {
            return Some(cause);
        }
    }
    None
}

fn of_backends(
    snapshot: &Snapshot,
    route: &DynamicObject,
    focus: Option<&Focus<'_>>,
    steps: &mut Steps,
) -> Option<Cause> {
    let object = reference(route);
    let backends = items(&field(route, "spec")["rules"]).iter().flat_map(|rule| items(&rule["backendRefs"]));
    let is_used = |backend: &&Value| backend["weight"] != 0 && matches!(text(&backend["kind"]), "" | "Service");
    let is_in_focus = |backend: &&Value| focus.is_none_or(|focus| focus.services.contains(&text(&backend["name"])));
    backends.filter(is_used).filter(is_in_focus).find_map(|backend| {
        let number = i32::try_from(backend["port"].as_i64()?).ok()?;
        let port = Some(ServiceBackendPort { number, ..ServiceBackendPort::default() });
        let service = IngressServiceBackend { name: text(&backend["name"]).to_owned(), port };
        let namespace = backend["namespace"].as_str().unwrap_or(&object.namespace);
        ingress::of_backend(snapshot, &object, namespace, &service, steps)
    })
}
