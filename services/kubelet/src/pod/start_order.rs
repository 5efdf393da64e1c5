//! The order in which a pod's containers start. Pure.
//!
//! Kubernetes starts them one after the other, each with its postStart hook, and service meshes hold back the application
//! with a hook of their proxy. Where no hook can tell the order, containers start side by side here.

use std::collections::BTreeSet;

use proto::k8s::core::v1::{Container as ContainerSpec, Pod};

use super::{plan::Action, snapshot::Snapshot, status::has_post_start};
use crate::runtime::Sandbox;

/// Removes the starts that wait for an earlier container: for its hook, or because their own hook may need it. One that
/// cannot be started, or whose hook has failed, holds back nothing. Follows `SyncPod` and `startContainer`.
pub fn hold_back(snapshot: &Snapshot, sandbox: &Sandbox, actions: &mut Vec<Action>) {
    let has_had_its_turn = |spec: &ContainerSpec| {
        snapshot.attempts(&spec.name).any(|attempt| attempt.is_dead() && attempt.sandbox_id == sandbox.id)
    };
    let mut pending: Vec<&ContainerSpec> = Vec::new();
    for spec in objects::pod::containers(snapshot.pod) {
        let is_start = |action: &Action| matches!(action, Action::StartContainer { name, .. } if *name == spec.name);
        if !snapshot.starting.contains(&spec.name) && !actions.iter().any(is_start) {
            continue;
        }
        let goes_first = |earlier: &&ContainerSpec| {
            (has_post_start(earlier) || has_post_start(spec)) && (!has_had_its_turn(earlier) || has_had_its_turn(spec))
        };
        if pending.iter().any(goes_first) {
            actions.retain(|action| !is_start(action));
        }
        pending.push(spec);
    }
}

/// Whether another container is being started. Probes that can stop this one begin after that, since the other may serve
/// them. Kubernetes' `doProbe` learns of a container only once `SyncPod` has started all.
pub fn is_other_starting(pod: &Pod, starting: &BTreeSet<String>, name: &str) -> bool {
    objects::pod::containers(pod).any(|other| other.name != name && starting.contains(&other.name))
}

#[cfg(test)]
mod tests {
    use super::is_other_starting;
    use crate::pod::{
        fixture::{PodFixture, pod},
        snapshot::{FailureReason, Target},
    };

    fn with_hook(name: &str) -> PodFixture {
        pod(&["a", "b", "c"]).post_start(name).sandbox()
    }

    #[test]
    fn a_post_start_hook_holds_back_the_containers_after_it() {
        assert_eq!(with_hook("a").plan(), "start a 0 after 0");
        let pulling = with_hook("a").running_post_start_hook("a").busy(Target::Container("a".into()));
        assert_eq!(pulling.plan(), "");
        assert_eq!(pulling.running("a").plan(), "");
        assert_eq!(with_hook("a").running("a").plan(), "start b 0 after 0\nstart c 0 after 0");
    }

    #[test]
    fn a_post_start_hook_finds_the_containers_before_it_started() {
        assert_eq!(with_hook("c").plan(), "start a 0 after 0\nstart b 0 after 0");
        assert_eq!(with_hook("b").plan(), "start a 0 after 0");
        assert_eq!(with_hook("b").running("a").plan(), "start b 0 after 0");
    }

    #[test]
    fn a_container_that_failed_holds_back_nothing() {
        let no_image = with_hook("a").failed("a", FailureReason::ImagePull, "no such image", 99);
        assert_eq!(no_image.plan(), "wake at 104\nstart b 0 after 0\nstart c 0 after 0");
        assert_eq!(with_hook("a").exited("a", 137).plan(), "start a 1 after 1\nstart b 0 after 0\nstart c 0 after 0");
    }

    #[test]
    fn probes_wait_for_the_start_of_other_containers_but_not_of_ephemeral_ones() {
        let fixture = pod(&["a", "b"]).ephemeral("debug");
        let waits = |starting: &str| is_other_starting(&fixture.pod, &[starting.to_owned()].into(), "a");
        assert_eq!(["a", "b", "debug"].map(waits), [false, true, false]);
    }

    #[test]
    fn restarts_keep_the_order() {
        assert_eq!(with_hook("a").exited("a", 1).exited("b", 1).running("c").plan(), "start a 1 after 1");
        let with_sidecar = pod(&["a"]).sidecar("s").post_start("s").sandbox().exited("s", 1).exited("a", 1);
        assert_eq!(with_sidecar.plan(), "start s 1 after 1");
    }
}
