//! The subresource ephemeralcontainers of pods: adds containers to a pod that runs, to look into it.

use std::collections::BTreeMap;

use apiserver_request::Causes;
use proto::k8s::core::v1::{EphemeralContainer, Pod, PodSpec};

use super::{
    default_spec, defaulted, defaults, is_mirror, keep_metadata,
    validation::{NO_FIELD, validate_pod},
};
use crate::Strategy;

pub(in crate::kind) struct EphemeralContainers;

impl Strategy for EphemeralContainers {
    type Object = Pod;

    fn set_defaults(&self, pod: &mut Pod) {
        default_spec(pod.spec.get_or_insert_default());
    }

    /// Everything else stays as it is.
    fn prepare_update(&self, new: &mut Pod, old: &Pod) {
        let wanted = new.spec.take().unwrap_or_default().ephemeral_containers;
        let spec = new.spec.insert(PodSpec { ephemeral_containers: wanted, ..objects::pod::spec(old).clone() });
        defaults::keep_stored(spec, objects::pod::spec(old));
        keep_metadata(new, old);
    }

    /// Follows `ValidatePodEphemeralContainersUpdate`.
    fn validate_update(&self, new: &Pod, old: &Pod, causes: &mut Causes) {
        let [new, old] = defaulted(self, [new, old]);
        // What a pod that does not change has is forgiven.
        if is_mirror(&old) && new.spec != old.spec {
            return causes.forbidden(NO_FIELD, "static pods do not support ephemeral containers");
        }
        validate_pod(&new, causes);
        let wanted = &objects::pod::spec(&new).ephemeral_containers;
        let wanted: BTreeMap<&str, _> = wanted.iter().map(|container| (name(container), container)).collect();
        for known in &objects::pod::spec(&old).ephemeral_containers {
            let problem = match wanted.get(name(known)) {
                Some(same) if *same == known => continue,
                Some(_) => "changed",
                None => "removed",
            };
            let detail = format!("existing ephemeral containers {:?} may not be {problem}", name(known));
            causes.forbidden("spec.ephemeralContainers", detail);
        }
    }
}

fn name(container: &EphemeralContainer) -> &str {
    container.ephemeral_container_common.as_ref().map_or("", |common| &common.name)
}
