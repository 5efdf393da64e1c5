//! Disruption budgets: which pods they protect, and the condition that says whether one may be evicted.

use proto::k8s::{
    core::v1::{Pod, PodCondition},
    meta::v1::{Condition, Time},
    policy::v1::PodDisruptionBudget,
};

use crate::{condition, pod, selector::Labels};

pub use crate::condition::DISRUPTION_ALLOWED;
pub use crate::condition::DISRUPTION_TARGET;
pub use crate::reason::SYNC_FAILED;

/// Seconds in which an evicted pod has to begin to terminate. Until then it does not count as healthy.
pub const DELETION_TIMEOUT_SECONDS: i64 = 120;

/// The budget's selector; one that cannot be read selects nothing.
pub fn selector(budget: &PodDisruptionBudget) -> Labels {
    let selector = budget.spec.as_ref().and_then(|spec| spec.selector.as_ref());
    Labels::of(selector).unwrap_or_else(|_| Labels::nothing())
}

/// Whether the pod's end disrupts nothing any more: it has ended, is ending, or has not begun.
pub fn is_unprotected(pod: &Pod) -> bool {
    pod::is_terminal(pod) || pod::is_deleting(pod) || pod::phase(pod) == pod::phase::PENDING
}

/// Sets the condition [`DISRUPTION_ALLOWED`] to what the budget's status says.
pub fn set_allowed_condition(budget: &mut PodDisruptionBudget, now: Time) {
    let status = budget.status.get_or_insert_default();
    let (value, reason) =
        if status.disruptions_allowed > 0 { ("True", "SufficientPods") } else { ("False", "InsufficientPods") };
    let wanted = Condition {
        r#type: DISRUPTION_ALLOWED.to_owned(),
        status: value.to_owned(),
        reason: reason.to_owned(),
        observed_generation: status.observed_generation,
        ..Condition::default()
    };
    condition::set(&mut status.conditions, wanted, now);
}

/// Says on a pod why it is about to be deleted; false if it says so already.
pub fn mark_target(pod: &mut Pod, reason: &str, message: &str, now: Time) -> bool {
    let observed_generation = pod.metadata.as_ref().map(|meta| meta.generation).unwrap_or_default();
    let wanted = PodCondition {
        r#type: DISRUPTION_TARGET.to_owned(),
        status: "True".to_owned(),
        reason: reason.to_owned(),
        message: message.to_owned(),
        observed_generation,
        ..PodCondition::default()
    };
    condition::set(&mut pod.status.get_or_insert_default().conditions, wanted, now)
}

/// Whether the budget's status is about its present spec.
pub fn is_observed(budget: &PodDisruptionBudget) -> bool {
    let generation = budget.metadata.as_ref().map(|meta| meta.generation).unwrap_or_default();
    budget.status.as_ref().is_some_and(|status| status.observed_generation >= generation)
}

/// Whether the budget counts this pod.
pub fn covers(budget: &PodDisruptionBudget, pod: &Pod) -> bool {
    let (Some(of_budget), Some(of_pod)) = (&budget.metadata, &pod.metadata) else { return false };
    of_budget.namespace == of_pod.namespace && selector(budget).matches(&of_pod.labels)
}
