//! The ResourceQuota that has no room for a new object, or requires amounts that its containers do not declare.

use api_client::denied_by::DeniedBy;
use objects::{
    pod::{containers, spec},
    quota::{covers, covers_all, covers_claim, usage},
    resources::Resources,
};
use proto::{
    Kind, Resource,
    k8s::{
        apps::v1::ReplicaSet,
        core::v1::{Pod, ResourceQuota},
    },
};
use shell_command::{Command, command};

use super::{FailedCreate, no_pods};
use crate::{
    remedies::{argument, set_at},
    report::ObjectRef,
    snapshot::Snapshot,
    steps::{Cause, Steps},
};

pub fn of_pod(
    snapshot: &Snapshot,
    workload: &ObjectRef,
    pod: &Pod,
    failed: &FailedCreate<'_>,
    steps: &mut Steps,
) -> Option<Cause> {
    candidates(snapshot, &workload.namespace, failed.denied_by.as_ref()).into_iter().find_map(|quota| {
        let mut needed = Resources::default();
        if covers(quota, pod) {
            let missing = undeclared(quota, pod);
            if !missing.is_empty() {
                return Some(requires(quota, workload, &missing, steps));
            }
            needed = usage::of_pod(pod, snapshot.now);
        }
        // Claims that exist already count as used, so they come second.
        used_up(quota, workload, "pod", &needed, steps).or_else(|| {
            let mut claims = failed.claims.iter().filter(|claim| covers_claim(quota, claim));
            claims.find_map(|claim| used_up(quota, workload, "claim", &usage::of_claim(claim), steps))
        })
    })
}

pub fn of_replica_set(
    snapshot: &Snapshot,
    workload: &ObjectRef,
    failed: &FailedCreate<'_>,
    steps: &mut Steps,
) -> Option<Cause> {
    let needed = usage::of_objects(ReplicaSet::GROUP, ReplicaSet::PLURAL, 1);
    let mut quotas = candidates(snapshot, &workload.namespace, failed.denied_by.as_ref())
        .into_iter()
        .filter(|quota| covers_all(quota));
    quotas.find_map(|quota| used_up(quota, workload, ReplicaSet::KIND, &needed, steps))
}

/// Whether a pod that was refused lacks only room in a quota.
pub fn lacks_room(snapshot: &Snapshot, pod: &Pod, by: &DeniedBy) -> bool {
    let needed = usage::of_pod(pod, snapshot.now);
    candidates(snapshot, &pod.meta().namespace, Some(by))
        .into_iter()
        .any(|quota| covers(quota, pod) && undeclared(quota, pod).is_empty() && !exceeded(quota, &needed).is_empty())
}

/// The quota that has denied a write; all of the namespace if it is not known what has.
fn candidates<'a>(snapshot: &'a Snapshot, namespace: &str, by: Option<&DeniedBy>) -> Vec<&'a ResourceQuota> {
    let quotas = snapshot.list::<ResourceQuota>(namespace).unwrap_or_default().into_iter().map(|quota| &**quota);
    quotas
        .filter(|quota| by.is_none_or(|by| matches!(by, DeniedBy::Quota(name) if *name == quota.meta().name)))
        .collect()
}

pub fn hard(quota: &ResourceQuota) -> Resources {
    quota.spec.as_ref().map(|spec| Resources::of(&spec.hard)).unwrap_or_default()
}

pub fn used(quota: &ResourceQuota) -> Resources {
    quota.status.as_ref().map(|status| Resources::of(&status.used)).unwrap_or_default()
}

fn exceeded(quota: &ResourceQuota, needed: &Resources) -> Vec<String> {
    let mut total = used(quota);
    total.add(needed);
    total.above(&hard(quota)).filter(|name| needed.0.contains_key(*name)).map(str::to_owned).collect()
}

fn used_up(
    quota: &ResourceQuota,
    workload: &ObjectRef,
    what: &str,
    needed: &Resources,
    steps: &mut Steps,
) -> Option<Cause> {
    let exceeded = exceeded(quota, needed);
    if exceeded.is_empty() {
        return None;
    }
    let [needed, used, hard] = [needed, &used(quota), &hard(quota)].map(|amounts| {
        exceeded.iter().map(|name| format!("{name}={}", amounts.get(name))).collect::<Vec<_>>().join(",")
    });
    let (object, name) = (ObjectRef::of(quota), &quota.meta().name);
    steps.problem(object.clone(), format!("is exhausted: {used} of {hard}"));
    let raised: Vec<String> = exceeded.iter().map(|resource| format!(r#""{resource}":"AMOUNT""#)).collect();
    let patch = format!(r#"{{"spec":{{"hard":{{{}}}}}}}"#, raised.join(","));
    let why = format!("the quota {name:?} allows {hard}, of which {used} is in use, and a {what} needs {needed}");
    Some(
        Cause::new(format!("{workload} cannot create more pods: {why}."))
            .run("Raise the quota", command!("stay patch {} -p {}", argument(&object), patch))
            .advise("Or delete objects that count against the quota, such as other pods in the namespace"),
    )
}

/// A quota on CPU or memory requires that every container declares it, unless the pod does as a whole.
fn undeclared<'a>(quota: &'a ResourceQuota, pod: &Pod) -> Vec<&'a str> {
    if spec(pod).resources.as_ref().is_some_and(|whole| !whole.requests.is_empty() || !whole.limits.is_empty()) {
        return Vec::new();
    }
    let is_undeclared = |name: &&str| {
        let (kind, resource) = name.split_once('.').unwrap_or(("requests", name));
        let mut declared = containers(pod).map(|container| {
            container.resources.as_ref().map(|own| if kind == "limits" { &own.limits } else { &own.requests })
        });
        matches!(resource, "cpu" | "memory") && declared.any(|own| own.is_none_or(|own| !own.contains_key(resource)))
    };
    quota.spec.iter().flat_map(|spec| spec.hard.keys()).map(String::as_str).filter(is_undeclared).collect()
}

fn requires(quota: &ResourceQuota, workload: &ObjectRef, missing: &[&str], steps: &mut Steps) -> Cause {
    let (names, namespace) = (missing.join(", "), &workload.namespace);
    steps.problem(ObjectRef::of(quota), format!("requires every container to set {names}"));
    no_pods(workload, &format!("the quota {:?} requires every container to set {names}", quota.meta().name))
        .with([set_at(workload, "Set the missing values", "resources", flags(missing))])
        .run("Or set container defaults with a LimitRange", command!("stay apply -n {} -f LIMITRANGE.yaml", namespace))
}

/// `requests.cpu` and `limits.memory` as flags of `stay set resources`.
fn flags(missing: &[&str]) -> Command {
    let of = |kind: &str| {
        let names = missing.iter().filter_map(|name| match name.split_once('.') {
            Some((of, resource)) => (of == kind).then_some(resource),
            None => (kind == "requests").then_some(*name),
        });
        let amounts: Vec<String> = names.map(|name| format!("{name}=AMOUNT")).collect();
        (!amounts.is_empty()).then(|| command!("--{}={}", kind, amounts.join(",")))
    };
    ["requests", "limits"].into_iter().filter_map(of).collect()
}
