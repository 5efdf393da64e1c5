//! Pods: defaults, validation, allowed updates, and the deletion grace period.

mod annotations;
mod container;
mod defaults;
mod dns;
mod ephemeral;
#[cfg(test)]
mod fields_tests;
mod gated;
mod label_keys;
mod placement;
mod resize;
mod security;
mod sysctl;
#[cfg(test)]
mod tests;
mod update;
mod validation;
mod volume;

use proto::k8s::{
    core::v1::{Pod, PodCondition, PodStatus},
    meta::v1::Time,
};

pub(crate) use annotations::validate_update as validate_pod_annotations;
pub(super) use container::validate_resources;
pub(super) use defaults::{default_spec, round_up};
pub(super) use ephemeral::EphemeralContainers;
pub(super) use placement::validate_node_selector;
pub(super) use resize::Resize;
pub(super) use validation::{validate_template, validate_toleration};
pub(super) use volume::{fields_set, has_parent_reference, validate_nfs};

use crate::registry::{Causes, Strategy};

/// For subresources, which change nothing of the metadata.
fn keep_metadata(new: &mut Pod, old: &Pod) {
    let (new, old) = (proto::Kind::meta_mut(new), proto::Kind::meta(old));
    new.labels.clone_from(&old.labels);
    new.annotations.clone_from(&old.annotations);
    new.finalizers.clone_from(&old.finalizers);
    new.owner_references.clone_from(&old.owner_references);
}

pub(super) struct Pods {
    /// Default toleration of nodes that are not ready or unreachable.
    pub lost_node_seconds: i64,
}

impl Strategy for Pods {
    type Object = Pod;

    fn set_defaults(&self, pod: &mut Pod) {
        default_spec(pod.spec.get_or_insert_default());
    }

    fn prepare_create(&self, pod: &mut Pod, now: Time) {
        let is_gated = pod.spec.as_ref().is_some_and(|spec| !spec.scheduling_gates.is_empty());
        if let Some(spec) = &mut pod.spec {
            defaults::tolerate_lost_nodes(spec, self.lost_node_seconds);
        }
        label_keys::merge(pod);
        annotations::convert_app_armor(pod);
        let mut status = PodStatus {
            phase: "Pending".to_owned(),
            qos_class: model::pod::qos(model::pod::spec(pod)).as_str().to_owned(),
            ..PodStatus::default()
        };
        if is_gated {
            status.conditions.push(PodCondition {
                r#type: "PodScheduled".to_owned(),
                status: "False".to_owned(),
                reason: "SchedulingGated".to_owned(),
                message: "Scheduling is blocked due to non-empty scheduling gates".to_owned(),
                last_transition_time: Some(now),
                ..PodCondition::default()
            });
        }
        pod.status = Some(status);
    }

    fn prepare_update(&self, new: &mut Pod, old: &Pod) {
        if let Some(spec) = &mut new.spec {
            defaults::tolerate_lost_nodes(spec, self.lost_node_seconds);
            // Admission has set these; a client that sends its manifest again leaves them out.
            let old = model::pod::spec(old);
            spec.priority = spec.priority.or(old.priority);
            spec.preemption_policy = spec.preemption_policy.take().or_else(|| old.preemption_policy.clone());
        }
    }

    fn prepare_status(&self, new: &mut Pod, old: &Pod) {
        // The QoS class is set at creation and never changes.
        let class = old.status.as_ref().map(|status| status.qos_class.clone()).unwrap_or_default();
        new.status.get_or_insert_default().qos_class = class;
    }

    fn validate(&self, pod: &Pod, causes: &mut Causes) {
        let spec = model::pod::spec(pod);
        annotations::validate(&proto::Kind::meta(pod).annotations, spec, "", causes);
        validation::validate_spec(spec, "spec", causes);
        if !spec.ephemeral_containers.is_empty() {
            causes.forbidden("spec.ephemeralContainers", "cannot be set on create");
        }
        if spec.scheduling_group.is_some() {
            causes.forbidden("spec.schedulingGroup", "there are no PodGroups: remove it to schedule the pod alone");
        }
    }

    fn validate_update(&self, new: &Pod, old: &Pod, causes: &mut Causes) {
        update::validate(new, old, causes);
        self.validate_status(new, old, causes);
    }

    fn validate_status(&self, new: &Pod, old: &Pod, causes: &mut Causes) {
        annotations::validate_update(&proto::Kind::meta(new).annotations, &proto::Kind::meta(old).annotations, causes);
    }

    fn grace_seconds(&self, pod: &Pod, requested: Option<i64>) -> Option<i64> {
        // Without running containers there is nothing to wait for.
        if !model::pod::is_scheduled(pod) || model::pod::is_terminal(pod) {
            return Some(0);
        }
        let own = pod.spec.as_ref().and_then(|spec| spec.termination_grace_period_seconds).unwrap_or(defaults::GRACE);
        let grace = requested.unwrap_or(own);
        // Like kube-apiserver: a negative period becomes the shortest one with a SIGTERM.
        Some(if grace < 0 { 1 } else { grace })
    }
}
