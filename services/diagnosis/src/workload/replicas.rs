//! ReplicaSets and ReplicationControllers.

use std::sync::Arc;

use objects::{
    condition::{self, find},
    meta::controller_of,
    pod::{is_live, is_ready},
    reason,
};
use proto::{
    Kind,
    k8s::{
        apps::v1::ReplicaSet,
        core::v1::{Pod, ReplicationController},
    },
};
use shell_command::command;

use super::{hidden_problem, pods_of, recent_eviction, unready};
use crate::{
    refusal::{self, FailedCreate},
    remedies::argument,
    report::ObjectRef,
    snapshot::Snapshot,
    steps::{Cause, SCALED_TO_ZERO, Steps},
};

/// What both kinds have in common.
struct Replicas<'a> {
    object: ObjectRef,
    /// What has the template: the Deployment of a ReplicaSet.
    template: ObjectRef,
    wanted: i32,
    pods: Option<Vec<&'a Arc<Pod>>>,
    /// Why no pod could be created.
    refusal: Option<FailedCreate<'a>>,
}

pub fn of_replica_set(snapshot: &Snapshot, set: &ReplicaSet, steps: &mut Steps) -> Option<Cause> {
    let conditions = set.status.as_ref().map(|status| status.conditions.as_slice()).unwrap_or_default();
    let failure =
        find(conditions, condition::REPLICA_FAILURE).filter(|failure| failure.reason == reason::FAILED_CREATE);
    let template = set.spec.as_ref().and_then(|spec| spec.template.as_ref());
    let last = FailedCreate::last(snapshot, set, template);
    // The condition outlasts the Events.
    let refusal = match failure {
        Some(failure) => Some(FailedCreate { message: &failure.message, template, ..last.unwrap_or_default() }),
        None => last,
    };
    let object = ObjectRef::of(set);
    let deployment = controller_of(set.meta())
        .map(|owner| ObjectRef::new(&owner.api_version, &owner.kind, &object.namespace, &owner.name));
    let replicas = Replicas {
        template: deployment.unwrap_or_else(|| object.clone()),
        object,
        wanted: set.spec.as_ref().and_then(|spec| spec.replicas).unwrap_or(1),
        pods: pods_of(snapshot, set),
        refusal,
    };
    explain(snapshot, &replicas, steps)
}

pub fn of_controller(snapshot: &Snapshot, controller: &ReplicationController, steps: &mut Steps) -> Option<Cause> {
    let object = ObjectRef::of(controller);
    let replicas = Replicas {
        template: object.clone(),
        object,
        wanted: controller.spec.as_ref().and_then(|spec| spec.replicas).unwrap_or(1),
        pods: pods_of(snapshot, controller),
        refusal: FailedCreate::last(
            snapshot,
            controller,
            controller.spec.as_ref().and_then(|spec| spec.template.as_ref()),
        ),
    };
    explain(snapshot, &replicas, steps)
}

fn explain(snapshot: &Snapshot, replicas: &Replicas<'_>, steps: &mut Steps) -> Option<Cause> {
    let Replicas { object, template, wanted, pods, refusal } = replicas;
    let Some(pods) = pods else {
        steps.problem(object.clone(), format!("wants {wanted} pods"));
        return Some(Cause::unreadable(object, "pods"));
    };
    let live: Vec<&Arc<Pod>> = pods.iter().copied().filter(|pod| is_live(pod)).collect();
    let ready = live.iter().filter(|pod| is_ready(pod)).count();
    if *wanted == 0 && live.is_empty() {
        steps.ok(object.clone(), SCALED_TO_ZERO);
        return Some(scaled_to_zero(object));
    }
    let missing = usize::try_from(*wanted).unwrap_or_default().saturating_sub(live.len());
    if missing == 0 && ready == live.len() {
        steps.ok(object.clone(), format!("{ready} of {wanted} pods are ready"));
        return hidden_problem(snapshot, pods, steps);
    }
    if let Some(failed) = refusal.as_ref().filter(|_| missing > 0) {
        steps.problem(object.clone(), format!("{missing} of {wanted} pods cannot be created"));
        return Some(refusal::explain(snapshot, template, failed, steps));
    }
    steps.problem(object.clone(), format!("{ready} of {wanted} pods are ready"));
    let cause = (steps.attempt(|steps| unready(snapshot, &live, steps)))
        .or_else(|| recent_eviction(snapshot, pods, steps))
        .or_else(|| unready(snapshot, &live, steps))
        .or_else(|| unready(snapshot, pods, steps));
    Some(cause.unwrap_or_else(|| Cause::normal(format!("The pods of {object} are being created."))))
}

pub fn scaled_to_zero(object: &ObjectRef) -> Cause {
    Cause::normal(format!("{object} has no pods because it is scaled to 0."))
        .run("Scale it up", command!("stay scale {} --replicas=1", argument(object)))
}
