//! Pod conditions: Initialized, Ready, ContainersReady, PodReadyToStartContainers and PodScheduled. Pure.

use std::collections::HashMap;

use objects::{
    condition,
    phase::pod::{FAILED, SUCCEEDED},
    reason,
};
use proto::{
    Kind,
    k8s::core::v1::{PodCondition, PodStatus},
};

use super::{
    phase::{has_init_failed, is_init_complete, is_initialized},
    plan::restarts_all,
    resize,
    snapshot::{Snapshot, can_restart_all, is_sidecar, status as known_status},
    status::{connected_sandbox, time},
};

/// Status, reason and message of a condition.
struct ConditionValue {
    holds: bool,
    reason: &'static str,
    message: String,
}

impl ConditionValue {
    fn met() -> Self {
        Self { holds: true, reason: "", message: String::new() }
    }

    fn unmet(reason: &'static str, message: String) -> Self {
        Self { holds: false, reason, message }
    }
}

pub fn conditions(snapshot: &Snapshot, status: &PodStatus) -> Vec<PodCondition> {
    let containers_ready = containers_ready(snapshot, status);
    let ready = ready(snapshot, &containers_ready);
    let is_over = matches!(status.phase.as_str(), SUCCEEDED | FAILED);
    // The last status of a deleted pod is written before its sandbox is removed.
    let sandbox = match connected_sandbox(snapshot).filter(|_| !(is_over && snapshot.is_deleted())) {
        Some(_) => ConditionValue::met(),
        None => ConditionValue::unmet("", String::new()),
    };
    let own = [
        (condition::POD_READY_TO_START_CONTAINERS, sandbox),
        (condition::INITIALIZED, initialized(snapshot, status)),
        (condition::READY, ready),
        (condition::CONTAINERS_READY, containers_ready),
        (condition::POD_SCHEDULED, ConditionValue::met()),
    ];
    let pending = snapshot.pending_resize.filter(|_| !is_over).map(|pending| {
        let value = ConditionValue { reason: pending.reason, message: pending.message.clone(), holds: true };
        (condition::POD_RESIZE_PENDING, value)
    });
    let resizing = resize::progress(snapshot).filter(|_| !is_over).map(|error| {
        let reason = if error.is_empty() { "" } else { reason::ERROR };
        (condition::POD_RESIZE_IN_PROGRESS, ConditionValue { reason, message: error, holds: true })
    });
    let cause = snapshot.rejection.filter(|rejection| is_over && rejection.reason == status.reason);
    let disrupted = cause.filter(|rejection| rejection.is_disruption).map(|rejection| {
        let value =
            ConditionValue { reason: reason::TERMINATION_BY_KUBELET, message: rejection.message.clone(), holds: true };
        (condition::DISRUPTION_TARGET, value)
    });
    let restarting = objects::pod::containers(snapshot.pod).any(can_restart_all).then(|| {
        let ended = snapshot.state.sandboxes.first().and_then(|sandbox| restarts_all(snapshot, sandbox));
        let value = match (status.phase.as_str(), ended.is_none()) {
            (SUCCEEDED, _) => ConditionValue::unmet("PodCompleted", String::new()),
            (FAILED, _) => ConditionValue::unmet("PodFailed", String::new()),
            (_, true) => ConditionValue::unmet("", String::new()),
            (_, false) => ConditionValue {
                holds: true,
                reason: "RestartAllContainersStarted",
                message: "container exited with restart policy rule".to_owned(),
            },
        };
        (condition::ALL_CONTAINERS_RESTARTING, value)
    });
    let first = disrupted.into_iter().chain(pending).chain(resizing);
    let own: Vec<(&str, ConditionValue)> = first.chain(own).chain(restarting).collect();
    let names: Vec<&str> = own.iter().map(|(name, _)| *name).collect();
    let known = &known_status(snapshot.pod).conditions;
    let is_own = |name: &str| names.contains(&name) || is_resize(name);
    let others = known.iter().filter(|condition| !is_own(&condition.r#type)).cloned();
    let own = own.into_iter().map(|(name, value)| condition(snapshot, known, name, value));
    others.chain(own).collect()
}

fn is_resize(name: &str) -> bool {
    [condition::POD_RESIZE_PENDING, condition::POD_RESIZE_IN_PROGRESS].contains(&name)
}

/// Builds one condition. Its transition time changes only with its status, or with the reason of a resize condition.
fn condition(snapshot: &Snapshot, known: &[PodCondition], name: &str, value: ConditionValue) -> PodCondition {
    let status = condition::status_of(value.holds);
    let before = known.iter().find(|condition| condition.r#type == name && condition.status == status);
    let unchanged = before.filter(|before| !is_resize(name) || before.reason == value.reason);
    let since = unchanged.and_then(|before| before.last_transition_time).unwrap_or_else(|| time(snapshot.now));
    PodCondition {
        r#type: name.to_owned(),
        observed_generation: match (name, before) {
            (condition::ALL_CONTAINERS_RESTARTING, _) => 0,
            // The current generation is the one that is pending.
            (condition::POD_RESIZE_IN_PROGRESS, Some(before)) if snapshot.pending_resize.is_some() => {
                before.observed_generation
            }
            _ => snapshot.pod.meta().generation,
        },
        status: status.to_owned(),
        last_probe_time: is_resize(name).then_some(since),
        last_transition_time: Some(since),
        reason: value.reason.to_owned(),
        message: value.message,
    }
}

fn initialized(snapshot: &Snapshot, status: &PodStatus) -> ConditionValue {
    if status.phase == SUCCEEDED {
        return ConditionValue { reason: "PodCompleted", ..ConditionValue::met() };
    }
    // It stays true while a new sandbox is initialized.
    let was_met = |known: &PodCondition| known.r#type == condition::INITIALIZED && known.status == condition::TRUE;
    if is_initialized(snapshot) || known_status(snapshot.pod).conditions.iter().any(was_met) {
        return ConditionValue::met();
    }
    let open: Vec<&str> = snapshot
        .spec()
        .init_containers
        .iter()
        .filter(|container| !is_init_complete(snapshot, container))
        .map(|container| container.name.as_str())
        .collect();
    ConditionValue::unmet(
        "ContainersNotInitialized",
        format!("containers with incomplete status: [{}]", open.join(" ")),
    )
}

/// Such a pod fails, but keeps the conditions of a pending one. See `TerminatePod` in
/// <https://github.com/kubernetes/kubernetes/blob/v1.36.0/pkg/kubelet/status/status_manager.go>.
fn is_deleted_while_pending(snapshot: &Snapshot, status: &PodStatus) -> bool {
    let had_failed = known_status(snapshot.pod)
        .conditions
        .iter()
        .any(|known| known.r#type == condition::CONTAINERS_READY && known.reason == "PodFailed");
    let has_unstarted = status.container_statuses.iter().any(|container| container.container_id.is_empty());
    snapshot.is_deleted() && has_unstarted && !had_failed
}

fn containers_ready(snapshot: &Snapshot, status: &PodStatus) -> ConditionValue {
    if status.phase == SUCCEEDED {
        return ConditionValue::unmet("PodCompleted", String::new());
    }
    let failed_by_deletion = status.reason.is_empty() && is_deleted_while_pending(snapshot, status);
    let has_failed = status.phase == FAILED && !failed_by_deletion;
    if has_failed || snapshot.is_past_deadline() || has_init_failed(snapshot) {
        return ConditionValue::unmet("PodFailed", String::new());
    }
    let statuses = || status.init_container_statuses.iter().chain(&status.container_statuses);
    let sidecars = snapshot.spec().init_containers.iter().filter(|spec| is_sidecar(spec));
    let unready: Vec<&str> = sidecars
        .chain(&snapshot.spec().containers)
        .filter(|spec| !statuses().any(|status| status.name == spec.name && status.ready))
        .map(|spec| spec.name.as_str())
        .collect();
    match unready.is_empty() {
        true => ConditionValue::met(),
        false => ConditionValue::unmet(
            "ContainersNotReady",
            format!("containers with unready status: [{}]", unready.join(" ")),
        ),
    }
}

fn ready(snapshot: &Snapshot, containers: &ConditionValue) -> ConditionValue {
    if !containers.holds {
        return ConditionValue::unmet(containers.reason, containers.message.clone());
    }
    let known: HashMap<&str, &str> =
        known_status(snapshot.pod).conditions.iter().map(|c| (c.r#type.as_str(), c.status.as_str())).collect();
    let gates = snapshot.spec().readiness_gates.iter().map(|gate| gate.condition_type.as_str());
    let closed: Vec<String> = gates
        .filter_map(|gate| match known.get(gate) {
            Some(&condition::TRUE) => None,
            Some(other) => Some(format!("the status of pod readiness gate \"{gate}\" is not \"True\", but {other}")),
            None => Some(format!("corresponding condition of pod readiness gate \"{gate}\" does not exist.")),
        })
        .collect();
    if closed.is_empty() {
        ConditionValue::met()
    } else {
        ConditionValue::unmet("ReadinessGatesNotReady", closed.join(", "))
    }
}
