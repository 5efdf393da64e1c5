//! Pods: defaults, validation, allowed updates, and the deletion grace period. Follows `podStrategy`.

mod annotations;
mod certificates;
mod container;
mod defaults;
mod dns;
mod env;
mod ephemeral;
#[cfg(test)]
mod fields_tests;
mod gated;
mod label_keys;
mod members;
mod mounts;
mod os;
mod overlap;
mod placement;
mod probe;
mod resize;
mod resources;
mod security;
mod status;
mod sysctl;
mod update;
mod validation;
mod values;
mod volume;
mod warning_list;
mod warnings;

use apiserver_request::Causes;
use objects::{annotation::CONFIG_MIRROR, condition, phase, reason};
use proto::{
    Kind,
    k8s::{
        core::v1::{Pod, PodCondition, PodStatus},
        meta::v1::Time,
    },
};

pub use self::annotations::validate_update as validate_pod_annotations;
pub(super) use self::{
    defaults::{default_spec, round_up},
    ephemeral::EphemeralContainers,
    placement::validate_node_selector,
    resize::Resize,
    resources::validate_resources,
    validation::validate_template,
    values::validate_toleration,
    warnings::template_warnings,
};
use crate::{Strategy, default_tolerations, strategy::set_defaults};

/// For subresources, which change nothing of the metadata.
fn keep_metadata(new: &mut Pod, old: &Pod) {
    let (new, old) = (new.meta_mut(), old.meta());
    new.labels.clone_from(&old.labels);
    new.annotations.clone_from(&old.annotations);
    new.finalizers.clone_from(&old.finalizers);
    new.owner_references.clone_from(&old.owner_references);
}

fn is_mirror(pod: &Pod) -> bool {
    pod.meta().annotations.contains_key(CONFIG_MIRROR)
}

/// Both pods of an update with all defaults: a pod that an earlier version has stored stays without some.
fn defaulted(strategy: &impl Strategy<Object = Pod>, pods: [&Pod; 2]) -> [Pod; 2] {
    pods.map(|pod| {
        let mut pod = pod.clone();
        set_defaults(strategy, &mut pod);
        pod
    })
}

pub(super) struct Pods {
    /// Default toleration of nodes that are not ready or unreachable.
    pub lost_node_seconds: i64,
}

impl Strategy for Pods {
    type Object = Pod;

    fn set_defaults(&self, pod: &mut Pod) {
        objects::pod::defaults::remove_init_container_annotations(pod.meta_mut());
        default_spec(pod.spec.get_or_insert_default());
    }

    fn convert_deprecated(&self, pod: &mut Pod) -> Vec<String> {
        annotations::convert_app_armor(pod)
    }

    fn prepare_create(&self, pod: &mut Pod, now: Time) {
        // A webhook may have replaced the tolerations that admission gave it.
        default_tolerations::add(pod.spec.get_or_insert_default(), self.lost_node_seconds);
        label_keys::merge(pod);
        let spec = objects::pod::spec(pod);
        let mut status = PodStatus {
            phase: phase::pod::PENDING.to_owned(),
            qos_class: objects::pod::qos_class(spec).as_str().to_owned(),
            ..PodStatus::default()
        };
        if !spec.scheduling_gates.is_empty() {
            status.conditions.push(PodCondition {
                r#type: condition::POD_SCHEDULED.to_owned(),
                status: condition::FALSE.to_owned(),
                reason: reason::SCHEDULING_GATED.to_owned(),
                message: "Scheduling is blocked due to non-empty scheduling gates".to_owned(),
                last_transition_time: Some(now),
                ..PodCondition::default()
            });
        }
        pod.status = Some(status);
    }

    fn prepare_update(&self, new: &mut Pod, old: &Pod) {
        let (spec, old) = (new.spec.get_or_insert_default(), objects::pod::spec(old));
        // Admission has set these; a client that sends its manifest again leaves them out.
        default_tolerations::add(spec, self.lost_node_seconds);
        spec.priority = spec.priority.or(old.priority);
        spec.preemption_policy = spec.preemption_policy.take().or_else(|| old.preemption_policy.clone());
        defaults::keep_stored(spec, old);
    }

    fn prepare_status(&self, new: &mut Pod, old: &Pod) {
        status::prepare(new.status.get_or_insert_default(), objects::pod::status(old));
    }

    /// Follows `ValidatePodCreate`.
    fn validate(&self, pod: &Pod, causes: &mut Causes) {
        let spec = objects::pod::spec(pod);
        validation::validate_pod(pod, causes);
        annotations::validate_profiles_agree(&pod.meta().annotations, spec, "spec", causes);
        if !spec.ephemeral_containers.is_empty() {
            causes.forbidden("spec.ephemeralContainers", "cannot be set on create");
        }
        if !spec.node_name.is_empty() && !spec.scheduling_gates.is_empty() {
            causes.forbidden("spec.nodeName", "cannot be set until all schedulingGates have been cleared");
        }
    }

    fn validate_update(&self, new: &Pod, old: &Pod, causes: &mut Causes) {
        let [new, old] = defaulted(self, [new, old]);
        annotations::validate_update(&new.meta().annotations, &old.meta().annotations, causes);
        validation::validate_pod(&new, causes);
        update::validate(objects::pod::spec(&new), objects::pod::spec(&old), causes);
    }

    /// The status itself is checked by `admission::pod_status`, which knows who writes it.
    fn validate_status(&self, new: &Pod, old: &Pod, causes: &mut Causes) {
        let annotations = &new.meta().annotations;
        annotations::validate_update(annotations, &old.meta().annotations, causes);
        annotations::validate(annotations, objects::pod::spec(new), "metadata.annotations", causes);
    }

    /// Updates bring none: most of what they are about cannot be changed.
    fn warnings(&self, new: &Pod, old: Option<&Pod>) -> Vec<String> {
        if old.is_none() { warnings::of_pod(new) } else { Vec::new() }
    }

    fn status_warnings(&self, new: &Pod, _old: &Pod) -> Vec<String> {
        warnings::of_status(new)
    }

    fn grace_seconds(&self, pod: &Pod, requested: Option<i64>) -> Option<i64> {
        // Without running containers there is nothing to wait for.
        if !objects::pod::is_scheduled(pod) || objects::pod::is_terminal(pod) {
            return Some(0);
        }
        let own = pod.spec.as_ref().and_then(|spec| spec.termination_grace_period_seconds).unwrap_or(defaults::GRACE);
        let grace = requested.unwrap_or(own);
        // Like kube-apiserver: a negative period becomes the shortest one with a SIGTERM.
        Some(if grace < 0 { 1 } else { grace })
    }
}
