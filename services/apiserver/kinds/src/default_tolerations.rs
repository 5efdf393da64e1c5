//! The tolerations with which a pod stays for a while on a node that is not ready or unreachable.

use objects::taint;
use proto::k8s::core::v1::{PodSpec, Toleration};

/// Adds the tolerations of both taints, unless the pod has its own.
pub fn add(spec: &mut PodSpec, seconds: i64) {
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
