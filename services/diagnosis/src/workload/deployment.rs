//! Deployments, and rollouts that do not finish.

use std::{cmp::Reverse, sync::Arc};

use objects::{
    annotation::REVISION,
    condition::{self, find},
    meta::is_controlled_by,
    pod::is_deleting,
    reason,
};
use proto::{
    Kind,
    k8s::apps::v1::{Deployment, DeploymentCondition, ReplicaSet},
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

pub fn explain(snapshot: &Snapshot, deployment: &Deployment, steps: &mut Steps) -> Option<Cause> {
    let object = ObjectRef::of(deployment);
    let (spec, status) = (deployment.spec.clone().unwrap_or_default(), deployment.status.clone().unwrap_or_default());
    let wanted = spec.replicas.unwrap_or(1);
    if status.observed_generation < deployment.meta().generation {
        steps.problem(object.clone(), "its latest change has not been processed yet");
        return Some(
            Cause::new(format!("The controllers have not processed {object} yet: they are stopped or busy."))
                .run("Check the masters", "stay doctor"),
        );
    }
    if wanted == 0 && status.replicas == 0 {
        steps.ok(object.clone(), SCALED_TO_ZERO);
        return Some(replicas::scaled_to_zero(&object));
    }
    let (available, updated) = (status.available_replicas, status.updated_replicas);
    let sets = snapshot.list::<ReplicaSet>(&object.namespace).unwrap_or_default();
    let mut sets: Vec<&Arc<ReplicaSet>> =
        sets.into_iter().filter(|set| is_controlled_by(set.meta(), &deployment.meta().uid)).collect();
    sets.sort_by_key(|set| Reverse(revision(set)));
    if updated == wanted && status.replicas == wanted && available == wanted {
        steps.ok(object, format!("{available} of {wanted} replicas are available"));
        let pods = sets.first().and_then(|newest| pods_of(snapshot, &***newest));
        return hidden_problem(snapshot, &pods.unwrap_or_default(), steps);
    }
    let outdated = if updated < wanted { format!(", {updated} of them up to date") } else { String::new() };
    steps.problem(object.clone(), format!("{available} of {wanted} replicas are available{outdated}"));
    let stuck =
        find(&status.conditions, condition::PROGRESSING).filter(|condition| condition.status == condition::FALSE);
    stuck.iter().for_each(|condition| steps.evidence(&condition.message));
    if spec.paused && updated < wanted {
        return Some(
            Cause::new(format!(
                "The rollout of {object} is paused: its latest change has not been applied to the pods."
            ))
            .run("Resume it", command!("stay rollout resume {}", argument(&object))),
        );
    }
    if let Some(refused) = stuck.filter(|condition| condition.reason == reason::REPLICA_SET_CREATE_ERROR) {
        let event = snapshot.warning(deployment, &[&refused.reason]);
        let failed = FailedCreate { message: &refused.message, ..event.map(FailedCreate::of).unwrap_or_default() };
        return Some(refusal::explain(snapshot, &object, &failed, steps));
    }
    let Some(newest) = sets.first() else {
        return Some(Cause::normal(format!("The ReplicaSet for {object} is being created.")));
    };
    let cause = replicas::of_replica_set(snapshot, newest, steps)
        .unwrap_or_else(|| of_old_sets(snapshot, &object, &sets[1..], steps));
    Some(if sets.len() > 1 && !cause.is_normal { with_undo(cause, &object, stuck) } else { cause })
}

fn revision(set: &ReplicaSet) -> i64 {
    set.meta().annotations.get(REVISION).and_then(|revision| revision.parse().ok()).unwrap_or_default()
}

/// The new pods are ready, and old ones are left.
fn of_old_sets(snapshot: &Snapshot, object: &ObjectRef, old: &[&Arc<ReplicaSet>], steps: &mut Steps) -> Cause {
    let has_pods = |set: &&&Arc<ReplicaSet>| set.status.as_ref().is_some_and(|status| status.replicas > 0);
    let Some(left) = old.iter().find(has_pods) else {
        return Cause::normal(format!("{object} is about to become available."));
    };
    let pods = pods_of(snapshot, &***left).unwrap_or_default();
    steps.problem(ObjectRef::of(&***left), "still has pods from the previous template");
    let ending = pods.into_iter().find(|pod| is_deleting(pod));
    let cause = ending.and_then(|pod| pod::explain(snapshot, pod, steps));
    cause.unwrap_or_else(|| Cause::normal(format!("The rollout of {object} is replacing its old pods.")))
}

/// Adds the way back, which helps while the cause is looked for.
fn with_undo(cause: Cause, object: &ObjectRef, stuck: Option<&DeploymentCondition>) -> Cause {
    let text = match stuck {
        Some(_) => "Or roll back to the previous template; the rollout has exceeded its deadline",
        None => "Or roll back to the previous template",
    };
    cause.run(text, command!("stay rollout undo {}", argument(object)))
}
