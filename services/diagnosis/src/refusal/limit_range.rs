//! What a LimitRange adds to a pod, and which of its bounds a pod or claim does not keep.

use objects::{
    pod::containers,
    resources::{Amount, Resources, pod_limits, pod_requests},
};
use proto::{
    Kind,
    k8s::core::v1::{LimitRange, LimitRangeItem, PersistentVolumeClaim, Pod},
};
use shell_command::command;

use super::no_pods;
use crate::{
    remedies::set_at,
    report::ObjectRef,
    steps::{Cause, Steps},
};

const CONTAINER: &str = "Container";

/// The default that comes before those of LimitRanges: what is limited and not requested, is requested.
pub fn request_limits(pod: &mut Pod) {
    let spec = pod.spec.get_or_insert_default();
    for container in spec.containers.iter_mut().chain(&mut spec.init_containers) {
        if let Some(resources) = &mut container.resources {
            for (name, limit) in resources.limits.clone() {
                resources.requests.entry(name).or_insert(limit);
            }
        }
    }
}

pub fn set_defaults(range: &LimitRange, pod: &mut Pod) {
    let spec = pod.spec.get_or_insert_default();
    for container in spec.containers.iter_mut().chain(&mut spec.init_containers) {
        let own = container.resources.get_or_insert_default();
        for item in items(range, CONTAINER) {
            for (own, defaults) in [(&mut own.requests, &item.default_request), (&mut own.limits, &item.default)] {
                *own = defaults.clone().into_iter().chain(std::mem::take(own)).collect();
            }
        }
    }
}

pub fn explain(
    range: &LimitRange,
    workload: &ObjectRef,
    pod: &Pod,
    claims: &[PersistentVolumeClaim],
    steps: &mut Steps,
) -> Option<Cause> {
    let mut found = Vec::new();
    let mut check = |kind: &str, subject: &str, requests: &Resources, limits: &Resources| {
        let broken = items(range, kind).flat_map(|item| broken_bounds(item, requests, limits));
        found.extend(broken.map(|bound| format!("{subject} {bound}")));
    };
    for container in containers(pod) {
        let own = container.resources.clone().unwrap_or_default();
        check(
            CONTAINER,
            &format!("container {:?}", container.name),
            &Resources::of(&own.requests),
            &Resources::of(&own.limits),
        );
    }
    check(Pod::KIND, "the pod", &pod_requests(pod), &pod_limits(pod));
    for claim in claims {
        let own = claim.spec.as_ref().and_then(|spec| spec.resources.as_ref());
        let requests = own.map(|own| Resources::of(&own.requests)).unwrap_or_default();
        check(PersistentVolumeClaim::KIND, &format!("claim {:?}", claim.meta().name), &requests, &requests);
    }
    if found.is_empty() {
        return None;
    }
    steps.problem(ObjectRef::of(range), "has limits that the pods violate");
    let see = command!("stay describe limitranges -n {}", workload.namespace);
    Some(
        no_pods(workload, &format!("the LimitRange {:?} forbids them: {}", range.meta().name, found.join("; ")))
            .with([set_at(
                workload,
                "Set requests and limits within the allowed range",
                "resources",
                "--requests=RESOURCE=AMOUNT --limits=RESOURCE=AMOUNT",
            )])
            .run("Or review and change the LimitRange", see),
    )
}

fn items<'a>(range: &'a LimitRange, kind: &'a str) -> impl Iterator<Item = &'a LimitRangeItem> {
    range.spec.iter().flat_map(|spec| &spec.limits).filter(move |item| item.r#type == kind)
}

fn broken_bounds(item: &LimitRangeItem, requests: &Resources, limits: &Resources) -> Vec<String> {
    let mut found = Vec::new();
    for (name, min) in Resources::of(&item.min).0 {
        if requests.0.get(&name).is_none_or(|request| *request < min) {
            found.push(format!("requests {name} {}, but the minimum is {min}", requests.get(&name)));
        }
    }
    for (name, max) in Resources::of(&item.max).0 {
        match limits.0.get(&name).map(|limit| requests.get(&name).max(*limit)) {
            None => found.push(format!("has no {name} limit, but the maximum is {max}")),
            Some(most) if most > max => found.push(format!("specifies {name} {most}, but the maximum is {max}")),
            Some(_) => {}
        }
    }
    for (name, ratio) in Resources::of(&item.max_limit_request_ratio).0 {
        let (request, limit) = (requests.get(&name), limits.get(&name));
        if request.is_zero() || limit.is_zero() || limit.ratio_to(request) > ratio.ratio_to(Amount::count(1)) {
            found.push(format!("needs a {name} request and a limit of at most {ratio} times the request"));
        }
    }
    found
}
