//! Validation of pod updates: only images, deadlines, tolerations and scheduling gates of the spec may change, and the nodes
//! that a gated pod selects.

use std::collections::{BTreeMap, BTreeSet};

use apiserver_request::Causes;
use proto::k8s::core::v1::{PodSpec, Toleration};

use super::gated;

const FORBIDDEN: &str = "pod updates may not change fields other than `spec.containers[*].image`,\
                         `spec.initContainers[*].image`,`spec.activeDeadlineSeconds`,`spec.tolerations` (only additions \
                         to existing tolerations),`spec.terminationGracePeriodSeconds` (allow it to be set to 1 if it \
                         was previously negative)";

/// Follows `ValidatePodUpdate`.
pub(super) fn validate(new: &PodSpec, old: &PodSpec, causes: &mut Causes) {
    if new == old {
        return;
    }
    for (list, new, old) in [
        ("containers", &new.containers, &old.containers),
        ("initContainers", &new.init_containers, &old.init_containers),
    ] {
        if new.len() != old.len() {
            return causes.forbidden(format!("spec.{list}"), "pod updates may not add or remove containers");
        }
    }
    let field = "spec.activeDeadlineSeconds";
    match (new.active_deadline_seconds, old.active_deadline_seconds) {
        // The field's own rule has refused it.
        (Some(new), _) if !(0..=i64::from(i32::MAX)).contains(&new) => return,
        (Some(new), Some(old)) if new > old => {
            return causes.invalid_number(field, new, "must be less than or equal to previous value");
        }
        (None, Some(_)) => causes.invalid_json(field, "null", "must not update from a positive integer to nil value"),
        _ => {}
    }
    let tolerations: BTreeSet<_> = new.tolerations.iter().map(without_seconds).collect();
    if !old.tolerations.iter().all(|old| tolerations.contains(&without_seconds(old))) {
        causes.forbidden("spec.tolerations", "existing toleration can not be modified except its tolerationSeconds");
    }
    let gates: BTreeSet<&String> = old.scheduling_gates.iter().map(|gate| &gate.name).collect();
    let wanted: BTreeMap<&String, usize> = new.scheduling_gates.iter().map(|gate| &gate.name).zip(0..).collect();
    for (name, index) in wanted.into_iter().filter(|(name, _)| !gates.contains(name)) {
        let detail = format!("only deletion is allowed, but found new scheduling gate '{name}'");
        causes.forbidden(format!("spec.schedulingGates[{index}].name"), detail);
    }
    let mut unchanged = without_allowed_changes(new.clone(), old);
    if !gates.is_empty() {
        gated::check_and_undo(&mut unchanged, old, causes);
    }
    if unchanged != *old {
        causes.forbidden("spec", FORBIDDEN);
    }
}

fn without_seconds(toleration: &Toleration) -> [&String; 4] {
    [&toleration.key, &toleration.operator, &toleration.value, &toleration.effect]
}

/// The new spec, with the old values of all fields that may change.
fn without_allowed_changes(mut new: PodSpec, old: &PodSpec) -> PodSpec {
    let containers = new.init_containers.iter_mut().chain(&mut new.containers);
    for (new, old) in containers.zip(old.init_containers.iter().chain(&old.containers)) {
        new.image.clone_from(&old.image);
    }
    new.active_deadline_seconds = old.active_deadline_seconds;
    new.tolerations.clone_from(&old.tolerations);
    new.scheduling_gates.clone_from(&old.scheduling_gates);
    new
}
