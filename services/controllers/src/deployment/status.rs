//! What a Deployment's status says of its rollout: counts, and the conditions that `kubectl rollout status` waits for.

use jiff::{SignedDuration, Timestamp};
use objects::{condition, meta::is_deleting, reason};
use process_runtime::clock::later;
use proto::{
    Kind,
    k8s::apps::v1::{Deployment, DeploymentCondition, DeploymentStatus, ReplicaSet},
};

use super::{
    rollout::Rollout,
    size::{RollingUpdateLimits, available, present, size, total, wanted},
};
use crate::time::{api_time, instant};

const NEW_SET_AVAILABLE: &str = "NewReplicaSetAvailable";
const PAUSED: &str = "DeploymentPaused";

/// The state of the ReplicaSet for the present template.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NewReplicaSet<'a> {
    Exists,
    Created,
    /// The API server refused to create it, with this message.
    CreationFailed(&'a str),
    /// Another object has its name.
    NameTaken,
    NotNeeded,
}

/// The status as it should be, and when to look again although nothing changes.
pub fn status(
    deployment: &Deployment,
    rollout: &Rollout<'_>,
    new_set: NewReplicaSet<'_>,
    now: Timestamp,
) -> (DeploymentStatus, Option<Timestamp>) {
    let before = deployment.status.clone().unwrap_or_default();
    let all = || rollout.all();
    let replicas = total(all(), present);
    let available = total(all(), available);
    let mut status = DeploymentStatus {
        observed_generation: deployment.meta().generation,
        replicas,
        updated_replicas: rollout.new.map_or(0, present),
        ready_replicas: total(all(), |set| set.status.as_ref().map_or(0, |status| status.ready_replicas)),
        available_replicas: available,
        unavailable_replicas: (total(all(), size) - available).max(0),
        terminating_replicas: all().map(terminating).sum(),
        conditions: before.conditions.clone(),
        collision_count: before.collision_count,
    };
    if new_set == NewReplicaSet::NameTaken {
        status.collision_count = Some(before.collision_count.unwrap_or(0).saturating_add(1));
    }
    let is_available = available >= wanted(deployment) - RollingUpdateLimits::of(deployment).unavailable;
    let (reason, message) = match is_available {
        true => ("MinimumReplicasAvailable", "Deployment has minimum availability."),
        false => ("MinimumReplicasUnavailable", "Deployment does not have minimum availability."),
    };
    let availability = condition(condition::AVAILABLE, condition::status_of(is_available), reason, message);
    set(&mut status.conditions, availability, now);
    if is_deleting(deployment.meta()) {
        return (status, None);
    }
    let wake = progress(deployment, rollout, new_set, &before, &mut status, now);
    match failure(rollout) {
        Some(failure) => set(&mut status.conditions, failure, now),
        None => status.conditions.retain(|condition| condition.r#type != condition::REPLICA_FAILURE),
    }
    (status, wake)
}

/// A ReplicaSet that was never reconciled has no terminating pods.
fn terminating(set: &ReplicaSet) -> Option<i32> {
    let Some(status) = &set.status else { return Some(0) };
    status.terminating_replicas.or((status.observed_generation == 0).then_some(0))
}

/// Whether every pod is of the present template and available, and none is left of another.
pub fn is_complete(deployment: &Deployment, status: &DeploymentStatus) -> bool {
    let wanted = wanted(deployment);
    status.updated_replicas == wanted
        && status.replicas == wanted
        && status.available_replicas == wanted
        && status.observed_generation >= deployment.meta().generation
}

/// Sets the condition that says whether the rollout moves; gives the time when it is too late for it to.
fn progress(
    deployment: &Deployment,
    rollout: &Rollout<'_>,
    new_set: NewReplicaSet<'_>,
    before: &DeploymentStatus,
    status: &mut DeploymentStatus,
    now: Timestamp,
) -> Option<Timestamp> {
    let spec = deployment.spec.as_ref()?;
    let deadline = spec.progress_deadline_seconds.filter(|seconds| *seconds != i32::MAX);
    let Some(deadline) = deadline else {
        status.conditions.retain(|condition| condition.r#type != condition::PROGRESSING);
        return None;
    };
    let present = condition::find(&before.conditions, condition::PROGRESSING).cloned();
    let reason = present.as_ref().map_or("", |condition| condition.reason.as_str());
    let name = rollout.new.map_or_else(|| super::revision::name_of_new_set(deployment), |set| set.meta().name.clone());
    let subject = match rollout.new {
        Some(_) => format!("ReplicaSet {name:?}"),
        None => format!("Deployment {:?}", deployment.meta().name),
    };
    let say =
        |state: &str, reason: &str, message: String| Some(condition(condition::PROGRESSING, state, reason, &message));
    if spec.paused {
        if reason != reason::PROGRESS_DEADLINE_EXCEEDED && reason != PAUSED {
            let paused = condition(condition::PROGRESSING, condition::UNKNOWN, PAUSED, "Deployment is paused");
            set(&mut status.conditions, paused, now);
        }
        return None;
    }
    let is_complete = is_complete(deployment, status);
    let has_recovered = new_set == NewReplicaSet::Exists && reason == reason::REPLICA_SET_CREATE_ERROR;
    let wanted = match new_set {
        _ if new_set == NewReplicaSet::Created || has_recovered => {
            say(condition::TRUE, "NewReplicaSetCreated", format!("Created new replica set {name:?}"))
        }
        NewReplicaSet::CreationFailed(error) => say(
            condition::FALSE,
            reason::REPLICA_SET_CREATE_ERROR,
            format!("Failed to create new replica set {name:?}: {error}"),
        ),
        _ if reason == PAUSED => say(condition::UNKNOWN, "DeploymentResumed", "Deployment is resumed".to_owned()),
        _ if reason == NEW_SET_AVAILABLE && status.replicas == status.updated_replicas => return None,
        _ if is_complete => say(condition::TRUE, NEW_SET_AVAILABLE, format!("{subject} has successfully progressed.")),
        _ if is_moving(before, status) => {
            // Each step begins the time anew.
            let mut moving = condition(
                condition::PROGRESSING,
                condition::TRUE,
                "ReplicaSetUpdated",
                &format!("{subject} is progressing."),
            );
            moving.last_transition_time = present
                .filter(|present| present.status == condition::TRUE)
                .and_then(|present| present.last_transition_time)
                .or_else(|| Some(api_time(now)));
            moving.last_update_time = Some(api_time(now));
            status.conditions.retain(|condition| condition.r#type != condition::PROGRESSING);
            status.conditions.push(moving);
            None
        }
        NewReplicaSet::Exists if present.is_none() => {
            say(condition::TRUE, "FoundNewReplicaSet", format!("Found new replica set {name:?}"))
        }
        _ => None,
    };
    if let Some(wanted) = wanted {
        set(&mut status.conditions, wanted, now);
    }
    if is_complete {
        return None;
    }
    let present = condition::find(&status.conditions, condition::PROGRESSING)?;
    // The timestamp of a completed rollout says nothing about the next one:
    // https://github.com/kubernetes/kubernetes/blob/v1.36.0/pkg/controller/deployment/util/deployment_util.go
    if matches!(
        present.reason.as_str(),
        NEW_SET_AVAILABLE | reason::PROGRESS_DEADLINE_EXCEEDED | reason::REPLICA_SET_CREATE_ERROR
    ) {
        return None;
    }
    let since = present.last_update_time.as_ref().map_or(now, instant);
    let due = later(since, SignedDuration::from_secs(deadline.into()));
    if now <= due {
        return Some(later(due, SignedDuration::from_secs(1)));
    }
    let message = format!("{subject} has timed out progressing.");
    set(
        &mut status.conditions,
        condition(condition::PROGRESSING, condition::FALSE, reason::PROGRESS_DEADLINE_EXCEEDED, &message),
        now,
    );
    None
}

fn is_moving(before: &DeploymentStatus, status: &DeploymentStatus) -> bool {
    status.updated_replicas > before.updated_replicas
        || status.replicas - status.updated_replicas < before.replicas - before.updated_replicas
        || status.ready_replicas > before.ready_replicas
        || status.available_replicas > before.available_replicas
}

/// Why pods cannot be made, as a ReplicaSet tells it; that of the present template comes first.
fn failure(rollout: &Rollout<'_>) -> Option<DeploymentCondition> {
    let failure_of = |set: &ReplicaSet| {
        let conditions = &set.status.as_ref()?.conditions;
        condition::find(conditions, condition::REPLICA_FAILURE).map(|failure| DeploymentCondition {
            r#type: condition::REPLICA_FAILURE.to_owned(),
            status: failure.status.clone(),
            last_update_time: failure.last_transition_time,
            last_transition_time: failure.last_transition_time,
            reason: failure.reason.clone(),
            message: failure.message.clone(),
        })
    };
    rollout.new.and_then(failure_of).or_else(|| rollout.old.iter().find_map(|set| failure_of(set)))
}

fn condition(r#type: &str, status: &str, reason: &str, message: &str) -> DeploymentCondition {
    DeploymentCondition {
        r#type: r#type.to_owned(),
        status: status.to_owned(),
        reason: reason.to_owned(),
        message: message.to_owned(),
        ..Default::default()
    }
}

/// Sets a condition and moves it to the end; one that says the same already stays as it is, with its times.
fn set(conditions: &mut Vec<DeploymentCondition>, mut wanted: DeploymentCondition, now: Timestamp) {
    let present = condition::find(conditions, &wanted.r#type);
    if present.is_some_and(|present| present.status == wanted.status && present.reason == wanted.reason) {
        return;
    }
    wanted.last_update_time.get_or_insert(api_time(now));
    conditions.sort_by_key(|condition| condition.r#type == wanted.r#type);
    condition::set(conditions, wanted, api_time(now));
}
