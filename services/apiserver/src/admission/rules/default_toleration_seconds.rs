//! DefaultTolerationSeconds admission: a pod stays for a while on a node that is not ready or unreachable, and is then evicted.

use objects::taint;
use proto::k8s::core::v1::{Pod, PodSpec, Toleration};

use crate::{admission::rule::Attempt, registry::AnyObject, status_error::Result};

pub(super) fn applies(attempt: &Attempt<'_>, object: &dyn AnyObject) -> bool {
    !attempt.is_reinvoked && object.as_kind::<Pod>().is_some()
}

pub(super) async fn admit(attempt: &Attempt<'_>, object: &mut dyn AnyObject) -> Result<()> {
    let Some(pod) = object.as_kind_mut::<Pod>() else { return Ok(()) };
    add(pod.spec.get_or_insert_default(), attempt.cluster.lost_node_seconds);
    Ok(())
}

/// Adds the tolerations of both taints, unless the pod has its own.
pub(crate) fn add(spec: &mut PodSpec, seconds: i64) {
    for key in [taint::NOT_READY, taint::UNREACHABLE] {
        let is_covered = spec.tolerations.iter().any(|toleration| {
            (toleration.key == key || toleration.key.is_empty())
                && matches!(toleration.effect.as_str(), "" | taint::NO_EXECUTE)
        });
        if !is_covered {
            spec.tolerations.push(Toleration {
                key: key.to_owned(),
                operator: "Exists".to_owned(),
                effect: taint::NO_EXECUTE.to_owned(),
                toleration_seconds: Some(seconds),
                ..Toleration::default()
            });
        }
    }
}
