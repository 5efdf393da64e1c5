//! Defaults of Pods.

pub(super) use objects::pod::defaults::GRACE_SECONDS as GRACE;
pub(in crate::kind) use objects::pod::defaults::{round_up, set_in_pod as default_spec};
use proto::k8s::core::v1::PodSpec;

/// Takes back defaults that an earlier version did not give to a stored pod: kubelets restart a container whose spec changes.
pub(super) fn keep_stored(new: &mut PodSpec, old: &PodSpec) {
    if new == old {
        return;
    }
    let mut defaulted = old.clone();
    default_spec(&mut defaulted);
    // A negative grace period may become 1.
    if *new == defaulted && new.termination_grace_period_seconds == old.termination_grace_period_seconds {
        new.clone_from(old);
        return;
    }
    let before = old.init_containers.iter().chain(&old.containers);
    let before = before.zip(defaulted.init_containers.iter().chain(&defaulted.containers));
    for (container, (old, defaulted)) in new.init_containers.iter_mut().chain(&mut new.containers).zip(before) {
        if container.env == defaulted.env {
            container.env.clone_from(&old.env);
        }
    }
    let before = old.ephemeral_containers.iter().zip(&defaulted.ephemeral_containers);
    for (container, (old, defaulted)) in new.ephemeral_containers.iter_mut().zip(before) {
        if container == defaulted {
            container.clone_from(old);
        }
    }
}
