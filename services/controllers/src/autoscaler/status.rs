//! Status and conditions of an autoscaler. Pure.

use controller_runtime::Action;
use jiff::Timestamp;
use objects::condition;
use proto::k8s::autoscaling::v2::{
    HorizontalPodAutoscaler, HorizontalPodAutoscalerCondition, HorizontalPodAutoscalerStatus,
};

use crate::time::api_time;

pub fn is_scaled_to_zero(status: &HorizontalPodAutoscalerStatus) -> bool {
    condition::is_true(&status.conditions, condition::SCALED_TO_ZERO)
}

pub fn set_scaled_to_zero(status: &mut HorizontalPodAutoscalerStatus, is_true: bool, now: Timestamp) {
    let (reason, message) = match is_true {
        true => (condition::SCALED_TO_ZERO, "the HPA controller scaled the workload to zero"),
        false => ("NotScaledToZero", "the HPA controller did not scale the workload to zero"),
    };
    set(status, condition::SCALED_TO_ZERO, is_true, reason, message, now);
}

pub fn set(
    status: &mut HorizontalPodAutoscalerStatus,
    kind: &str,
    is_true: bool,
    reason: &str,
    message: impl Into<String>,
    now: Timestamp,
) {
    let condition = HorizontalPodAutoscalerCondition {
        r#type: kind.to_owned(),
        status: condition::status_of(is_true).to_owned(),
        reason: reason.to_owned(),
        message: message.into(),
        last_transition_time: None,
        observed_generation: status.observed_generation,
    };
    condition::set(&mut status.conditions, condition, api_time(now));
}

/// Writes a status that is not stored yet.
pub fn update(autoscaler: &HorizontalPodAutoscaler, status: HorizontalPodAutoscalerStatus) -> Option<Action> {
    if autoscaler.status.as_ref() == Some(&status) {
        return None;
    }
    let reasons: Vec<String> = status
        .conditions
        .iter()
        .map(|condition| format!("{}={}/{}", condition.r#type, condition.status, condition.reason))
        .collect();
    let remark =
        format!("current={} desired={} {}", status.current_replicas, status.desired_replicas, reasons.join(" "));
    let updated = HorizontalPodAutoscaler { status: Some(status), ..autoscaler.clone() };
    Some(
        Action::update_status(&updated)
            .remark(remark)
            .with_failure_event(autoscaler, ("FailedUpdateStatus", "{error}")),
    )
}
