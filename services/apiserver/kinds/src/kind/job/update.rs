//! What an update of a Job may not change. Pods exist already, or are counted already.

use std::collections::BTreeMap;

use apiserver_request::Causes;
use objects::{
    job::{conditions, is_indexed, is_true, spec, status},
    pod::defaults::legacy,
};
use proto::k8s::{
    batch::v1::{Job, JobSpec},
    core::v1::{Affinity, PodSpec, PodTemplateSpec},
};

use crate::kind::workload;

const IMMUTABLE: &str = "field is immutable";

/// Both have the present defaults.
pub(super) fn validate(new: &Job, old: &Job, causes: &mut Causes) {
    let (new_spec, old_spec) = (spec(new), spec(old));
    validate_completions(new_spec, old_spec, causes);
    workload::validate_same_selector(new_spec.selector.as_ref(), old_spec.selector.as_ref(), causes);
    validate_template(new_spec, old, causes);
    let limit = |spec: &JobSpec| spec.backoff_limit_per_index;
    for (field, is_same) in [
        ("completionMode", new_spec.completion_mode == old_spec.completion_mode),
        ("podFailurePolicy", new_spec.pod_failure_policy == old_spec.pod_failure_policy),
        ("backoffLimitPerIndex", limit(new_spec) == limit(old_spec)),
        ("managedBy", new_spec.managed_by == old_spec.managed_by),
        ("successPolicy", new_spec.success_policy == old_spec.success_policy),
    ] {
        if !is_same {
            causes.inconsistent(format!("spec.{field}"), IMMUTABLE);
        }
    }
}

/// An indexed Job can grow and shrink, where all its indexes run at once.
fn validate_completions(new: &JobSpec, old: &JobSpec, causes: &mut Causes) {
    if new.completions == old.completions {
        return;
    }
    let shown = new.completions.map_or_else(|| "null".to_owned(), |completions| completions.to_string());
    if !is_indexed(new) {
        causes.invalid_json("spec.completions", shown, IMMUTABLE);
    } else if new.completions.is_some() && new.completions != new.parallelism {
        causes.invalid_json("spec.completions", shown, "can only be modified in tandem with spec.parallelism");
    }
}

/// While a Job is suspended and has no pods, it can still be told where they run, and with how much.
fn validate_template(new: &JobSpec, old: &Job, causes: &mut Causes) {
    let (Some(new), Some(old_template)) = (&new.template, &spec(old).template) else { return };
    if !is_waiting(old) {
        if new != old_template {
            causes.inconsistent("spec.template", IMMUTABLE);
        }
        return;
    }
    // A template of 0.2 has defaults that the same manifest no longer gets.
    let is_legacy = legacy::may_be_legacy(old_template);
    let comparable =
        |template: &PodTemplateSpec| if is_legacy { legacy::with_all_defaults(template) } else { template.clone() };
    let (wanted, old) = (comparable(new).spec.unwrap_or_default(), comparable(old_template).spec.unwrap_or_default());
    if with_allowed_changes(old, &wanted) != wanted {
        causes.inconsistent("spec.template.spec", IMMUTABLE);
    }
}

fn is_waiting(job: &Job) -> bool {
    let has_stopped = status(job).start_time.is_none() || is_true(job, conditions::SUSPENDED);
    spec(job).suspend() && has_stopped && status(job).active == 0
}

/// The old spec, with the new values of all fields that may change.
fn with_allowed_changes(mut old: PodSpec, new: &PodSpec) -> PodSpec {
    old.node_selector.clone_from(&new.node_selector);
    old.tolerations.clone_from(&new.tolerations);
    old.scheduling_gates.clone_from(&new.scheduling_gates);
    let mut affinity = old.affinity.unwrap_or_default();
    affinity.node_affinity = new.affinity.as_ref().and_then(|affinity| affinity.node_affinity.clone());
    old.affinity = Some(affinity).filter(|affinity| new.affinity.is_some() || *affinity != Affinity::default());
    let containers = old.containers.iter_mut().zip(&new.containers);
    for (old, new) in containers.chain(old.init_containers.iter_mut().zip(&new.init_containers)) {
        if old.name == new.name {
            old.resources.clone_from(&new.resources);
        }
    }
    old
}

/// The labels of a Job's pods.
pub(super) fn template_labels(job: &Job) -> BTreeMap<String, String> {
    workload::template_labels(spec(job).template.as_ref())
}
