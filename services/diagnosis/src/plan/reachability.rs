//! Predicts which declared Services and routes would lead nowhere, with the rules of `why`. Pure.

use api_client::DynamicObject;
use objects::{gateway::GROUP, pod};
use proto::{
    Kind,
    k8s::{core::v1::Service, networking::v1::Ingress},
};

use super::{Change, Declared, ObjectPlan, pods::Workload};
use crate::{
    backends, ingress,
    service::{self, port},
    snapshot::{Found, Snapshot},
    steps::Steps,
};

/// What would stop working is a problem. What only looks wrong is a warning.
pub fn check(
    (before, after): (&Snapshot, &Snapshot),
    declared: &Declared,
    workloads: &[Option<Workload>],
    planned: &mut ObjectPlan,
) {
    let (object, is_ingress) = (&declared.object, declared.object.arm == Ingress::ARM);
    let named = if !declared.refusal.is_empty() {
        return;
    } else if let Ok(service) = object.decode_as::<Service>() {
        return of_service(before, &service, workloads, planned);
    } else if is_ingress {
        object.decode_as::<Ingress>().map(|found| backends::of_ingress(&found)).unwrap_or_default()
    } else if planned.object.api_version.starts_with(GROUP) {
        DynamicObject::of(object).map(|found| backends::of_route(&found)).unwrap_or_default()
    } else {
        return;
    };
    for (namespace, backend) in named {
        let warning = match after.get::<Service>(&namespace, &backend.name) {
            Found::Present(service) => {
                // Its pods may not exist yet, so only a finding about the route itself counts.
                let (mut alone, mut steps) = (Snapshot::default(), Steps::default());
                alone.put(service.clone());
                let cause = ingress::of_backend(&alone, &planned.object, &namespace, &backend, &mut steps);
                cause.filter(|_| steps.has(&planned.object)).map(|cause| cause.text)
            }
            // `references` reports this for an Ingress.
            Found::Absent if !is_ingress => {
                Some(format!("refers to service/{}, which does not exist", backend.name.escape_debug()))
            }
            _ => None,
        };
        let warning = warning.filter(|text| !planned.warnings.contains(text));
        planned.warnings.extend(warning);
    }
}

fn of_service(before: &Snapshot, new: &Service, workloads: &[Option<Workload>], planned: &mut ObjectPlan) {
    let Some(spec) = new.spec.as_ref().filter(|spec| !spec.selector.is_empty()) else { return };
    let object = &planned.object;
    let mut selected = workloads.iter().flatten().filter(|one| service::selects(new, &one.template)).peekable();
    let has_workload = selected.peek().is_some();
    if let Some(workload) = selected.find(|one| one.count() > 0) {
        let (unknown, mut steps) = (Snapshot::default(), Steps::default());
        let cause =
            spec.ports.iter().find_map(|one| port::declared(&unknown, object, one, &workload.template, &mut steps));
        planned.warnings.extend(cause.map(|cause| cause.text));
        return;
    }
    let error =
        |service: &Service| service::explain(before, service, &mut Steps::default()).filter(|cause| !cause.is_normal);
    if planned.change == Change::Configured
        && let Some(old) = before.get::<Service>(&object.namespace, &object.name).present()
        && service::selected(before, old).is_some_and(|pods| pods.iter().any(|one| pod::is_ready(one)))
        && error(old).is_none()
    {
        planned.problems.extend(error(new).map(|cause| cause.text));
    } else if !has_workload
        && workloads.iter().flatten().any(|one| one.count() > 0)
        && service::selected(before, new).is_some_and(|pods| pods.is_empty())
    {
        planned.warnings.push("selects no existing or planned pod".to_owned());
    }
}
