//! Removes what containers have printed from a snapshot: logs, termination messages, and the output of probes and hooks.
//!
//! Explanations repeat paths, hosts and other fragments of that text, so masking their results could not be complete.

use std::sync::Arc;

use api_client::events::EventCause;
use objects::reason;
use proto::k8s::core::v1::{Event, Pod};

use super::Snapshot;
use crate::foreign::{ConnectError, ExecError};

/// With any other reason, the message of a waiting container may quote a hook or the expanded command.
const PLAIN_WAITING_REASONS: [&str; 11] = [
    "",
    reason::CONTAINER_CREATING,
    reason::POD_INITIALIZING,
    reason::CREATE_CONTAINER_CONFIG_ERROR,
    reason::ERR_IMAGE_PULL,
    reason::IMAGE_INSPECT_ERROR,
    reason::REGISTRY_UNAVAILABLE,
    reason::SIGNATURE_VALIDATION_FAILED,
    reason::IMAGE_PULL_BACK_OFF,
    reason::INVALID_IMAGE_NAME,
    reason::ERR_IMAGE_NEVER_PULL,
];
const OUTPUT_EVENT_REASONS: [&str; 4] = [reason::UNHEALTHY, "ProbeWarning", "FailedPostStartHook", "FailedPreStopHook"];

impl Snapshot {
    /// Also applies to everything that is read later.
    pub(crate) fn redact(&mut self) {
        self.is_redacted = true;
        self.tables.pods.values_mut().for_each(|found| pod(Arc::make_mut(found)));
        self.tables.events.values_mut().for_each(|found| event(Arc::make_mut(found)));
    }
}

pub fn pod(pod: &mut Pod) {
    let Some(status) = &mut pod.status else { return };
    let lists =
        [&mut status.init_container_statuses, &mut status.container_statuses, &mut status.ephemeral_container_statuses];
    for state in lists.into_iter().flatten().flat_map(|one| [&mut one.state, &mut one.last_state]).flatten() {
        if let Some(ended) = &mut state.terminated {
            match ended.reason.as_str() {
                reason::START_ERROR | reason::CONTAINER_CANNOT_RUN => keep_class(&mut ended.message),
                _ => ended.message.clear(),
            }
        }
        if let Some(waiting) = &mut state.waiting
            && !PLAIN_WAITING_REASONS.contains(&waiting.reason.as_str())
        {
            keep_class(&mut waiting.message);
        }
    }
}

pub fn event(event: &mut Event) {
    let is_of_container = event.involved_object.as_ref().is_some_and(|object| !object.field_path.is_empty());
    let is_plain =
        matches!(EventCause::of(event), Some(EventCause::MissingReference { .. } | EventCause::MayRunAsRoot));
    if OUTPUT_EVENT_REASONS.contains(&event.reason.as_str()) || (is_of_container && !is_plain) {
        keep_class(&mut event.message);
    }
}

/// Replaces a message with a fixed text of the same class.
fn keep_class(message: &mut String) {
    let fixed = match (ExecError::of(message), ConnectError::of(message)) {
        (Some(ExecError::WrongArchitecture), _) => "exec format error",
        (Some(ExecError::NotExecutable), _) => "the command is not executable",
        (Some(ExecError::NotFound), _) => "executable not found",
        (_, Some(ConnectError::Refused)) => "connection refused",
        (_, Some(ConnectError::TimedOut)) => "timed out",
        _ => "(message omitted)",
    };
    fixed.clone_into(message);
}
