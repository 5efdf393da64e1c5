//! StatefulSets: each pod waits for the one before it.

use std::sync::Arc;

use objects::{
    label::CONTROLLER_REVISION_HASH,
    pod::{is_live, is_ready},
};
use proto::{
    Kind,
    k8s::{apps::v1::StatefulSet, core::v1::Pod},
};
use shell_command::command;

use super::{hidden_problem, pods_of, replicas};
use crate::{
    pod,
    refusal::{self, FailedCreate},
    remedies::argument,
    report::ObjectRef,
    snapshot::Snapshot,
    steps::{Cause, SCALED_TO_ZERO, Steps},
};

pub fn explain(snapshot: &Snapshot, set: &StatefulSet, steps: &mut Steps) -> Option<Cause> {
    let (object, spec) = (ObjectRef::of(set), set.spec.clone().unwrap_or_default());
    let wanted = spec.replicas.unwrap_or(1);
    let start = spec.ordinals.as_ref().map_or(0, |ordinals| ordinals.start);
    let Some(pods) = pods_of(snapshot, set) else {
        steps.problem(object.clone(), format!("wants {wanted} pods"));
        return Some(Cause::unreadable(&object, "pods"));
    };
    if wanted == 0 && pods.is_empty() {
        steps.ok(object.clone(), SCALED_TO_ZERO);
        return Some(replicas::scaled_to_zero(&object));
    }
    let works = |pod: &Pod| is_ready(pod) && is_live(pod);
    let ready = pods.iter().filter(|pod| works(pod)).count();
    let names = (start..start.saturating_add(wanted)).map(|ordinal| format!("{}-{ordinal}", object.name));
    let names: Vec<String> = names.collect();
    let find = |name: &String| pods.iter().find(|pod| pod.meta().name == *name);
    let Some(at) = names.iter().position(|name| find(name).is_none_or(|pod| !works(pod))) else {
        if let Some((old, setting)) = pods.iter().find(|pod| is_outdated(set, pod)).zip(held_back(set)) {
            steps.warn(format!(
                "pod/{} still has an old template because the updateStrategy of {object} {setting}.",
                old.meta().name
            ));
        }
        steps.ok(object, format!("{ready} of {wanted} pods are ready"));
        return hidden_problem(snapshot, &pods, steps);
    };
    steps.problem(object.clone(), format!("{ready} of {wanted} pods are ready"));
    let (name, is_ordered) = (&names[at], spec.pod_management_policy != "Parallel");
    let cause = match find(name) {
        Some(found) => of_pod(snapshot, set, found, is_ordered, steps)?,
        None => missing(snapshot, set, &object, name, steps),
    };
    let later = names[at + 1..].iter().skip_while(|name| find(name).is_some());
    let absent: Vec<&String> = later.take_while(|name| find(name).is_none()).collect();
    Some(match &absent[..] {
        [next] if is_ordered => cause.followed_by(format!("{next} will be created once {name} is ready.")),
        [next, .., last] if is_ordered => {
            cause.followed_by(format!("{next} through {last} will be created once {name} is ready."))
        }
        _ => cause,
    })
}

/// The pod that the set waits for.
fn of_pod(
    snapshot: &Snapshot,
    set: &StatefulSet,
    found: &Arc<Pod>,
    is_ordered: bool,
    steps: &mut Steps,
) -> Option<Cause> {
    let cause = pod::explain(snapshot, found, steps)?;
    // The controller waits for a broken pod before it replaces it, also by a corrected one.
    if !is_outdated(set, found) || !is_ordered || cause.is_normal || !is_live(found) {
        return Some(cause);
    }
    let pod = ObjectRef::of(&**found);
    let stuck = Cause::new(format!(
        "{pod} still has an old template revision: a StatefulSet does not replace a pod that is not ready."
    ))
    .run("If the template has since been corrected, delete the pod", command!("stay delete {}", argument(&pod)));
    Some(cause.because(Some(stuck)))
}

fn is_outdated(set: &StatefulSet, pod: &Pod) -> bool {
    let revisions = set.status.as_ref().zip(pod.meta().labels.get(CONTROLLER_REVISION_HASH));
    revisions.is_some_and(|(status, own)| !status.update_revision.is_empty() && status.update_revision != *own)
}

/// The setting that keeps ready pods on an old template.
fn held_back(set: &StatefulSet) -> Option<String> {
    let strategy = set.spec.as_ref()?.update_strategy.as_ref()?;
    let partition = strategy.rolling_update.as_ref().and_then(|update| update.partition).filter(|first| *first > 0);
    let partition = partition.map(|first| format!("has the partition {first}"));
    partition.or_else(|| (strategy.r#type == "OnDelete").then(|| "is OnDelete".to_owned()))
}

/// The pod has not been created.
fn missing(snapshot: &Snapshot, set: &StatefulSet, object: &ObjectRef, name: &str, steps: &mut Steps) -> Cause {
    steps.problem(ObjectRef::named::<Pod>(&object.namespace, name), "does not exist");
    let Some(failed) = FailedCreate::last(snapshot, set, set.spec.as_ref().and_then(|spec| spec.template.as_ref()))
    else {
        return Cause::normal(format!("pod/{name} is being created."));
    };
    let claims = set.spec.as_ref().map(|spec| spec.volume_claim_templates.as_slice()).unwrap_or_default();
    refusal::explain(snapshot, object, &FailedCreate { claims, ..failed }, steps)
}
