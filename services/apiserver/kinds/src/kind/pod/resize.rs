//! The subresource resize of pods: changes the CPU and memory of a pod that runs.

use apiserver_request::Causes;
use proto::k8s::core::v1::{Container, Pod, PodSpec, ResourceRequirements};

use super::{
    default_spec, defaulted, defaults, is_mirror, keep_metadata, os,
    resources::COMPUTE,
    validation::{NO_FIELD, validate_pod},
};
use crate::Strategy;

pub(in crate::kind) struct Resize;

impl Strategy for Resize {
    type Object = Pod;

    fn set_defaults(&self, pod: &mut Pod) {
        default_spec(pod.spec.get_or_insert_default());
    }

    /// Takes the resources of all containers and of the pod. Everything else stays as it is.
    fn prepare_update(&self, new: &mut Pod, old: &Pod) {
        let old_spec = objects::pod::spec(old);
        let wanted = new.spec.take().unwrap_or_default();
        let names = |containers: &[Container]| containers.iter().map(|one| one.name.clone()).collect::<Vec<_>>();
        let is_same = names(&wanted.containers) == names(&old_spec.containers)
            && names(&wanted.init_containers) == names(&old_spec.init_containers);
        // Otherwise validation says what is wrong.
        let spec = new.spec.insert(if is_same { with_resources(old_spec, wanted) } else { wanted });
        defaults::keep_stored(spec, old_spec);
        keep_metadata(new, old);
    }

    /// Follows `ValidatePodResize` (KEP-1287).
    fn validate_update(&self, new: &Pod, old: &Pod, causes: &mut Causes) {
        let [new, old] = defaulted(self, [new, old]);
        let (new_spec, old_spec) = (objects::pod::spec(&new), objects::pod::spec(&old));
        // What a pod that does not change has is forgiven.
        if new_spec == old_spec {
            return validate_pod(&new, causes);
        }
        if is_mirror(&old) || os::is_windows(old_spec) {
            let kind = if is_mirror(&old) { "static" } else { "windows" };
            return causes.forbidden(NO_FIELD, format!("{kind} pods cannot be resized"));
        }
        validate_pod(&new, causes);
        // The second class is that of the pod's cgroup.
        if objects::pod::qos_class(new_spec) != objects::pod::qos_class(old_spec)
            || objects::pod::qos(new_spec) != objects::pod::qos(old_spec)
        {
            let class = &objects::pod::status(&old).qos_class;
            causes.invalid("spec", class, "Pod QOS Class may not change as a result of resizing");
        }
        if !is_supported(&old) {
            causes.forbidden("spec", "Pod running on node without support for resize");
        }
        check_pod_level(new_spec.resources.as_ref(), old_spec.resources.as_ref(), causes);
        if check_order(new_spec, old_spec, causes) {
            check_containers(new_spec, old_spec, causes);
        }
    }
}

/// The old spec with the resources and resize policies of the new one, whose containers are the same.
fn with_resources(old: &PodSpec, wanted: PodSpec) -> PodSpec {
    let mut spec = PodSpec { resources: wanted.resources, ..old.clone() };
    let containers = spec.init_containers.iter_mut().chain(&mut spec.containers);
    for (container, wanted) in containers.zip(wanted.init_containers.into_iter().chain(wanted.containers)) {
        (container.resources, container.resize_policy) = (wanted.resources, wanted.resize_policy);
    }
    spec
}

/// A kubelet that reports no resources of running containers cannot change them.
fn is_supported(pod: &Pod) -> bool {
    let mut statuses = objects::pod::status(pod).container_statuses.iter();
    let running = statuses.find(|status| status.state.as_ref().is_some_and(|state| state.running.is_some()));
    running.is_none_or(|status| status.resources.is_some())
}

/// True if both specs have the same containers.
fn check_order(new: &PodSpec, old: &PodSpec, causes: &mut Causes) -> bool {
    let mut is_same = true;
    for (list, new, old) in [
        ("containers", &new.containers, &old.containers),
        ("initContainers", &new.init_containers, &old.init_containers),
    ] {
        if new.len() != old.len() {
            causes.forbidden(format!("spec.{list}"), format!("{list} may not be added or removed on resize"));
            is_same = false;
            continue;
        }
        for (index, _) in new.iter().zip(old).enumerate().filter(|(_, (new, old))| new.name != old.name) {
            let detail = format!("{list} may not be renamed or reordered on resize");
            causes.forbidden(format!("spec.{list}[{index}].name"), &detail);
            is_same = false;
        }
    }
    is_same
}

/// Follows `validatePodLevelResourcesResize` (KEP-5419).
fn check_pod_level(new: Option<&ResourceRequirements>, old: Option<&ResourceRequirements>, causes: &mut Causes) {
    if new.is_none() && old.is_some() {
        return causes.forbidden("spec.resources", "pod-level resources cannot be removed");
    }
    check_removed(new, old, "spec.resources", "pod-level resource", causes);
    if others(new) != others(old) {
        causes.forbidden("spec", "only cpu and memory resources are mutable at pod-level");
    }
}

/// Both specs have the same containers.
fn check_containers(new: &PodSpec, old: &PodSpec, causes: &mut Causes) {
    for (list, new, old) in [
        ("initContainers", &new.init_containers, &old.init_containers),
        ("containers", &new.containers, &old.containers),
    ] {
        for (index, (new, old)) in new.iter().zip(old).enumerate() {
            let (field, is_init) = (format!("spec.{list}[{index}]"), list == "initContainers");
            let (wanted, stored) = (new.resources.as_ref(), old.resources.as_ref());
            check_removed(wanted, stored, &format!("{field}.resources"), "resource", causes);
            if others(wanted) != others(stored) || new.resize_policy != old.resize_policy {
                match is_init {
                    true => causes
                        .forbidden(&field, "only cpu and memory resources for init or sidecar containers are mutable"),
                    false => causes.forbidden("spec", "only cpu and memory resources are mutable"),
                }
            }
            let restarts = new.resize_policy.iter().any(|policy| policy.restart_policy == "RestartContainer");
            if is_init && restarts && !objects::pod::is_sidecar(new) && new != old {
                let detail = "non-sidecar init containers with a resize policy of RestartContainer cannot be resized";
                causes.forbidden(field, detail);
            }
        }
    }
}

fn check_removed(
    new: Option<&ResourceRequirements>,
    old: Option<&ResourceRequirements>,
    field: &str,
    subject: &str,
    causes: &mut Causes,
) {
    let Some(old) = old else { return };
    let empty = ResourceRequirements::default();
    let new = new.unwrap_or(&empty);
    for (list, new, old) in [("requests", &new.requests, &old.requests), ("limits", &new.limits, &old.limits)] {
        if old.keys().any(|name| !new.contains_key(name)) {
            causes.forbidden(format!("{field}.{list}"), format!("{subject} {list} cannot be removed"));
        }
    }
}

/// The requirements that no resize changes.
fn others(all: Option<&ResourceRequirements>) -> ResourceRequirements {
    let mut others = all.cloned().unwrap_or_default();
    for name in COMPUTE {
        others.requests.remove(name);
        others.limits.remove(name);
    }
    others
}
