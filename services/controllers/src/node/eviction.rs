//! Evicts pods that do not tolerate their node's NoExecute taints. Pure.

use api_client::events::NORMAL;
use controller_runtime::Action;
use jiff::{SignedDuration, Timestamp};
use objects::{
    condition,
    disruption::{DISRUPTION_TARGET, mark_target},
    node::tolerates,
    pod::{is_deleting, is_terminal, spec, status},
    taint,
};
use proto::{
    Kind,
    k8s::core::v1::{Pod, Taint},
};

use crate::time::api_time;

/// The reason of the events for an eviction and for its cancellation.
pub const EVENT_REASON: &str = "TaintManagerEviction";

/// Whether the taint says that the node itself is not ready, or silent.
pub fn is_silence_taint(key: &str) -> bool {
    [taint::NOT_READY, taint::UNREACHABLE].contains(&key)
}

/// How long a pod may stay on a node with these taints; `None` if they never evict it. `default` applies to a pod that has no
/// toleration for an unready node.
pub fn tolerated_for<'a>(
    pod: &Pod,
    taints: impl Iterator<Item = &'a Taint>,
    default: SignedDuration,
) -> Option<SignedDuration> {
    if is_deleting(pod) && condition::is_true(&status(pod).conditions, DISRUPTION_TARGET) {
        return None;
    }
    // The first matching toleration decides, not the shortest:
    // https://github.com/kubernetes/kubernetes/blob/v1.36.0/pkg/apis/core/v1/helper/helpers.go
    let limit = |taint: &Taint| match spec(pod).tolerations.iter().find(|it| tolerates(it, taint)) {
        Some(first) => first.toleration_seconds.map(|seconds| SignedDuration::from_secs(seconds.max(0))),
        None if is_silence_taint(&taint.key) => Some(default),
        None => Some(SignedDuration::ZERO),
    };
    taints.filter(|it| it.effect == taint::NO_EXECUTE).filter_map(limit).min()
}

/// The next step of an eviction. The condition comes first, so that the pod's owner can distinguish it from a failure.
pub fn evict(pod: &Pod, now: Timestamp) -> Vec<Action> {
    let message = format!("Marking for deletion Pod {}", objects::meta::key(pod.meta()));
    let event = Action::event(pod, NORMAL, EVENT_REASON, message);
    let mut marked = pod.clone();
    let why = "Taint manager: deleting due to NoExecute taint";
    // A kubelet that has evicted the pod would restore its own reason, and the two would alternate.
    let is_explained = is_terminal(pod) && condition::is_true(&status(pod).conditions, DISRUPTION_TARGET);
    if is_explained || !mark_target(&mut marked, "DeletionByTaintManager", why, api_time(now)) {
        return vec![event, Action::delete(pod)];
    }
    let mut actions = vec![Action::update_status(&marked).remark("DisruptionTarget=True")];
    actions.extend(is_deleting(pod).then_some(event));
    actions
}
