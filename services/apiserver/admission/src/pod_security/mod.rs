//! PodSecurity admission: pods have to keep the Pod Security Standard that the labels of their namespace name.
//!
//! `checks` has the standards themselves, `policy` reads the labels. Everything here is pure; `rules::pod_security` looks up
//! the namespace and its pods.

mod checks;
mod policy;
#[cfg(test)]
mod tests;
mod violation;
mod volumes;

use std::collections::{BTreeMap, BTreeSet};

use apiserver_request::{Causes, notes::Notes};
use objects::label::POD_SECURITY_PREFIX;
use proto::{
    Kind,
    k8s::{
        apps::v1::{DaemonSet, Deployment, ReplicaSet, StatefulSet},
        batch::v1::{CronJob, Job},
        core::v1::{Namespace, Pod, PodSpec, PodTemplate, PodTemplateSpec, ReplicationController},
        meta::v1::ObjectMeta,
    },
};

pub(crate) use self::policy::Policy;
use self::{
    checks::violations,
    policy::{Level, Standard},
    violation::Violation,
};

/// Pods that are checked when the label of their namespace changes.
pub(super) const PODS_MAX: usize = 3000;

/// Whether a change of a pod can matter: images, and new containers. Nothing else that the standards look at may change.
pub(super) fn is_significant(new: &Pod, old: &Pod) -> bool {
    let images = |pod: &Pod| -> Vec<String> {
        let spec = objects::pod::spec(pod);
        let lasting = spec.containers.iter().chain(&spec.init_containers).map(|container| container.image.clone());
        let ephemeral = spec.ephemeral_containers.iter();
        let ephemeral =
            ephemeral.filter_map(|container| Some(container.ephemeral_container_common.as_ref()?.image.clone()));
        lasting.chain(ephemeral).collect()
    };
    images(new) != images(old)
}

/// The template of a workload, whose pods will be checked later.
pub(super) fn template(workload: &dyn apiserver_kinds::AnyObject) -> Option<&PodTemplateSpec> {
    macro_rules! of {
        ($($kind:ty)+) => {
            $(if let Some(found) = workload.as_kind::<$kind>() {
                return found.spec.as_ref()?.template.as_ref();
            })+
        };
    }
    of!(DaemonSet Deployment Job ReplicaSet ReplicationController StatefulSet);
    if let Some(found) = workload.as_kind::<CronJob>() {
        return found.spec.as_ref()?.job_template.as_ref()?.spec.as_ref()?.template.as_ref();
    }
    workload.as_kind::<PodTemplate>()?.template.as_ref()
}

/// Checks a pod, and notes what the policy wants to be told.
///
/// # Errors
/// Why the pod is forbidden.
pub(super) fn check_pod(policy: &Policy, pod: &Pod, notes: &Notes) -> Result<(), String> {
    notes.annotate(format!("{POD_SECURITY_PREFIX}enforce-policy"), policy.enforce.to_string());
    let spec = objects::pod::spec(pod);
    let found = violations(policy.enforce, &pod.meta().annotations, spec);
    let is_allowed = found.is_empty();
    // A refused pod needs no warning.
    note(policy, pod.meta(), spec, is_allowed, notes);
    if is_allowed { Ok(()) } else { Err(format!("violates PodSecurity \"{}\": {}", policy.enforce, details(&found))) }
}

/// Notes what the pods of a template will break. The template itself is always allowed.
pub(super) fn check_template(policy: &Policy, template: &PodTemplateSpec, notes: &Notes) {
    let meta = template.metadata.clone().unwrap_or_default();
    if let Some(spec) = &template.spec {
        note(policy, &meta, spec, true, notes);
    }
}

fn note(policy: &Policy, meta: &ObjectMeta, spec: &PodSpec, warns: bool, notes: &Notes) {
    let broken = |standard: Standard| {
        let found = violations(standard, &meta.annotations, spec);
        (!found.is_empty()).then(|| format!("would violate PodSecurity \"{standard}\": {}", details(&found)))
    };
    if let Some(text) = broken(policy.audit) {
        notes.annotate(format!("{POD_SECURITY_PREFIX}audit-violations"), text);
    }
    if let Some(text) = broken(policy.warn).filter(|_| warns) {
        notes.warn(text);
    }
}

/// `host namespaces (hostNetwork=true), privileged (container "a" must not set ...)`
fn details(violations: &[Violation]) -> String {
    let each = violations.iter().map(|Violation { reason, detail }| format!("{reason} ({detail})"));
    each.collect::<Vec<_>>().join(", ")
}

/// The standard that the pods of a changed namespace have to be held against, if it became stricter.
///
/// # Errors
/// Wrong labels that are new.
pub(super) fn stricter_standard(new: &Namespace, old: Option<&Namespace>) -> Result<Option<Standard>, Causes> {
    let (policy, causes) = Policy::of(&new.meta().labels);
    let Some(old) = old else { return if causes.is_empty() { Ok(None) } else { Err(causes) } };
    let (old_policy, old_causes) = Policy::of(&old.meta().labels);
    if !causes.is_empty() && causes != old_causes {
        return Err(causes);
    }
    let (enforced, before) = (policy.enforce, old_policy.enforce);
    let is_relaxed = enforced.version == before.version && enforced.level <= before.level;
    Ok((enforced.level != Level::Privileged && !is_relaxed).then_some(enforced))
}

/// The order in which the pods of a namespace are checked: one of each controller first, since the others are alike.
fn prioritized(pods: &[Pod]) -> Vec<&Pod> {
    let mut seen = BTreeSet::new();
    let controller = |pod: &&Pod| {
        let owners = &pod.meta().owner_references;
        owners.iter().find(|owner| owner.controller == Some(true)).map(|owner| owner.uid.clone())
    };
    let (mut first, others): (Vec<_>, Vec<_>) =
        pods.iter().partition(|pod| controller(pod).is_none_or(|uid| seen.insert(uid)));
    first.extend(others);
    first
}

/// Warnings about the pods that a namespace has already. They go on running.
/// `total`: how many there are, of which `pods` may be the first.
pub(super) fn warnings_of_pods(namespace: &str, standard: Standard, pods: &[Pod], total: usize) -> Vec<String> {
    let mut broken: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for pod in prioritized(pods).into_iter().take(PODS_MAX) {
        let found = violations(standard, &pod.meta().annotations, objects::pod::spec(pod));
        if !found.is_empty() {
            let reasons: Vec<&str> = found.iter().map(|violation| violation.reason).collect();
            broken.entry(reasons.join(", ")).or_default().push(&pod.meta().name);
        }
    }
    let mut warnings = Vec::new();
    if total > PODS_MAX {
        warnings.push(format!(
            "new PodSecurity enforce level only checked against the first {PODS_MAX} of {total} existing pods"
        ));
    }
    if !broken.is_empty() {
        warnings.push(format!(
            "existing pods in namespace {namespace:?} violate the new PodSecurity enforce level \"{standard}\""
        ));
    }
    let mut of_pods: Vec<String> = broken
        .into_iter()
        .map(|(reasons, names)| {
            let name = names.iter().min().copied().unwrap_or_default();
            match names.len() - 1 {
                0 => format!("{name}: {reasons}"),
                1 => format!("{name} (and 1 other pod): {reasons}"),
                others => format!("{name} (and {others} other pods): {reasons}"),
            }
        })
        .collect();
    of_pods.sort();
    warnings.extend(of_pods);
    warnings
}
