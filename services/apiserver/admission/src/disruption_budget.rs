//! Disruption budgets in evictions: whether a pod's budget allows one more, and what the budget says after it.

use apiserver_request::status_error::{Result, StatusError};
use objects::{
    condition,
    disruption::{self, DISRUPTION_ALLOWED, SYNC_FAILED},
};
use proto::k8s::{
    core::v1::Pod,
    meta::v1::{StatusCause, Time},
    policy::v1::{PodDisruptionBudget, PodDisruptionBudgetStatus},
};

/// Evicted pods that the disruption controller has not counted off yet, per budget.
const DISRUPTED_PODS_MAX: usize = 2000;
/// Seconds after which a client may try again while the controller looks at a changed budget.
const RETRY_SECONDS: i32 = 10;

/// The budget after the eviction of a pod that it covers. `None` if the eviction costs it nothing.
///
/// # Errors
/// 429 if the budget allows no eviction now.
pub fn charge(budget: &PodDisruptionBudget, pod: &Pod, now: Time) -> Result<Option<PodDisruptionBudget>> {
    let status = budget.status.clone().unwrap_or_default();
    if !objects::pod::is_ready(pod) && allows_unhealthy(budget, &status) {
        return Ok(None);
    }
    let meta = budget.metadata.clone().unwrap_or_default();
    let name = &meta.name;
    if !disruption::is_observed(budget) {
        let why = format!("The disruption budget {name} is still being processed by the server.");
        return Err(refused(RETRY_SECONDS, why));
    }
    if status.disrupted_pods.len() > DISRUPTED_PODS_MAX {
        let why = "DisruptedPods map too big - too many evictions not confirmed by PDB controller";
        let message = format!("poddisruptionbudgets.policy {name:?} is forbidden: {why}");
        return Err(StatusError::new(403, "Forbidden", message));
    }
    if status.disruptions_allowed <= 0 {
        return Err(refused(0, why_none(name, &status)));
    }
    let mut charged = budget.clone();
    let status = charged.status.get_or_insert_default();
    status.disruptions_allowed -= 1;
    let pod = pod.metadata.as_ref().map(|meta| meta.name.clone()).unwrap_or_default();
    status.disrupted_pods.insert(pod, now);
    disruption::set_allowed_condition(&mut charged, now);
    Ok(Some(charged))
}

/// Whether an unready pod may go: always, or as long as enough others are healthy.
fn allows_unhealthy(budget: &PodDisruptionBudget, status: &PodDisruptionBudgetStatus) -> bool {
    let policy = budget.spec.as_ref().and_then(|spec| spec.unhealthy_pod_eviction_policy.as_deref());
    policy == Some("AlwaysAllow") || (status.desired_healthy > 0 && status.current_healthy >= status.desired_healthy)
}

fn refused(retry_after_seconds: i32, why: String) -> StatusError {
    let message = "Cannot evict pod as it would violate the pod's disruption budget.";
    let cause = StatusCause { reason: "DisruptionBudget".to_owned(), message: why, field: String::new() };
    StatusError::too_many_requests(message, retry_after_seconds).with_causes(vec![cause])
}

fn why_none(name: &str, status: &PodDisruptionBudgetStatus) -> String {
    let refusal = condition::find(&status.conditions, DISRUPTION_ALLOWED);
    let refusal = refusal.filter(|condition| condition.status == condition::FALSE && !condition.message.is_empty());
    match refusal {
        // Without a count there are no numbers to tell.
        Some(failure) if failure.reason == SYNC_FAILED => {
            let message = &failure.message;
            format!(
                "The disruption budget {name} does not allow evicting pods currently because it failed sync: {message}"
            )
        }
        _ if status.current_healthy <= status.desired_healthy => {
            let (wanted, found) = (status.desired_healthy, status.current_healthy);
            format!("The disruption budget {name} needs {wanted} healthy pods and has {found} currently")
        }
        Some(other) => {
            let (reason, message) = (&other.reason, &other.message);
            format!("The disruption budget {name} does not allow evicting pods currently ({reason}): {message}")
        }
        None => format!("The disruption budget {name} does not allow evicting pods currently"),
    }
}
