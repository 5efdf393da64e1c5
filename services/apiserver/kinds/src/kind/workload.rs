//! What all kinds that make pods of a template have in common: the template's rules and those of its selector.

mod legacy;
mod origin;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use apiserver_request::Causes;
use objects::{int_or_percent::percent, pod::defaults, selector::Labels};
use proto::{
    Kind,
    k8s::{
        apps::v1::{DaemonSet, Deployment, ReplicaSet, StatefulSet},
        batch::v1::{CronJob, Job},
        core::v1::{PodTemplate, PodTemplateSpec, ReplicationController},
        intstr::IntOrString,
        meta::v1::LabelSelector,
    },
};

use self::legacy::Version;
use super::pod;
use crate::meta;

/// A kind with a pod template.
pub(super) trait Workload: Kind {
    /// The template's path.
    const TEMPLATE: &'static str;

    fn template(&self) -> Option<&PodTemplateSpec>;
    fn template_mut(&mut self) -> Option<&mut PodTemplateSpec>;
}

macro_rules! workloads {
    ($($kind:ty: $path:literal, $($field:ident).+;)*) => {$(
        impl Workload for $kind {
            const TEMPLATE: &'static str = $path;

            fn template(&self) -> Option<&PodTemplateSpec> {
                let template = self$(.$field.as_ref()?)+;
                Some(template)
            }

            fn template_mut(&mut self) -> Option<&mut PodTemplateSpec> {
                let template = self$(.$field.as_mut()?)+;
                Some(template)
            }
        }
    )*};
}

workloads! {
    CronJob: "spec.jobTemplate.spec.template", spec.job_template.spec.template;
    DaemonSet: "spec.template", spec.template;
    Deployment: "spec.template", spec.template;
    Job: "spec.template", spec.template;
    PodTemplate: "template", template;
    ReplicaSet: "spec.template", spec.template;
    ReplicationController: "spec.template", spec.template;
    StatefulSet: "spec.template", spec.template;
}

fn version(workload: &impl Workload) -> Option<Version<'_>> {
    Some(Version { meta: workload.meta(), template: workload.template()? })
}

/// Fills in what the user left out of a template.
pub(super) fn default_template(template: &mut PodTemplateSpec) {
    template.metadata.iter_mut().for_each(defaults::remove_init_container_annotations);
    defaults::set_in_template(template.spec.get_or_insert_default());
}

/// Deals with the defaults that an earlier version gave to the stored template.
pub(super) fn prepare_update<W: Workload>(new: &mut W, old: &W) {
    let updated = version(&*new).zip(version(old)).and_then(|(new, old)| legacy::updated(new, old, W::TEMPLATE));
    if let Some((template, updated)) = new.template_mut().zip(updated) {
        *template = updated;
    }
}

/// Whether a write creates the object or changes its spec: others repeat no warning.
pub(super) fn is_new_generation<W: Workload>(new: &W, old: Option<&W>) -> bool {
    old.is_none_or(|old| old.meta().generation != new.meta().generation)
}

/// The warnings of a template. Follows `WarningsOnCreate` and `WarningsOnUpdate` of the workloads' strategies.
pub(super) fn template_warnings<W: Workload>(new: &W, old: Option<&W>) -> Vec<String> {
    if !is_new_generation(new, old) {
        return Vec::new();
    }
    let mut warnings = pod::template_warnings(new.template(), W::TEMPLATE);
    if let Some((new, old)) = version(new).zip(old.and_then(|old| version(old))) {
        warnings.extend(legacy::warnings(new, old, W::TEMPLATE));
    }
    warnings
}

/// The warnings of a workload whose pods are named after it.
pub(super) fn warnings<W: Workload>(new: &W, old: Option<&W>) -> Vec<String> {
    let problems = if old.is_none() { objects::validate::dns_label(&new.meta().name) } else { Vec::new() };
    let of_name = (!problems.is_empty()).then(|| {
        format!(
            "metadata.name: this is used in Pod names and hostnames, which can result in surprising behavior; a DNS label \
             is recommended: [{}]",
            problems.join(" ").replace(" bytes", " characters")
        )
    });
    of_name.into_iter().chain(template_warnings(new, old)).collect()
}

/// The rules of all templates. One that an earlier version stored may lack defaults.
pub(super) fn validate_template(template: Option<&PodTemplateSpec>, field: &str, causes: &mut Causes) {
    let mut template = template.cloned().unwrap_or_default();
    default_template(&mut template);
    pod::validate_template(&template, field, causes);
}

/// The pods of these kinds run for ever.
pub(super) fn validate_endless(kind: &str, template: Option<&PodTemplateSpec>, causes: &mut Causes) {
    let Some(spec) = template.and_then(|template| template.spec.as_ref()) else { return };
    causes.supported("spec.template.spec.restartPolicy", &spec.restart_policy, &["Always"]);
    if spec.active_deadline_seconds.is_some() {
        let detail = format!("activeDeadlineSeconds in {kind} is not Supported");
        causes.forbidden("spec.template.spec.activeDeadlineSeconds", detail);
    }
}

/// Selector and template of a Deployment or ReplicaSet. Follows `ValidateReplicaSetSpec`.
pub(super) fn validate_replicated(
    selector: Option<&LabelSelector>,
    template: Option<&PodTemplateSpec>,
    causes: &mut Causes,
) {
    if validate_required_selector("deployment", selector, template, causes) {
        validate_template(template, "spec.template", causes);
        validate_endless("ReplicaSet", template, causes);
    }
}

/// As [`validate_selector`], for kinds that blame a missing or malformed selector as a whole.
pub(super) fn validate_required_selector(
    kind: &str,
    selector: Option<&LabelSelector>,
    template: Option<&PodTemplateSpec>,
    causes: &mut Causes,
) -> bool {
    if selector.is_none() {
        causes.required("spec.selector", "");
    }
    let is_well_formed = validate_selector(kind, selector, template, causes);
    if !is_well_formed {
        causes.inconsistent("spec.selector", "invalid label selector");
    }
    is_well_formed
}

/// A selector that matches the template, and not all pods. Returns whether it is well-formed.
pub(super) fn validate_selector(
    kind: &str,
    selector: Option<&LabelSelector>,
    template: Option<&PodTemplateSpec>,
    causes: &mut Causes,
) -> bool {
    if selector.is_some_and(|selector| *selector == LabelSelector::default()) {
        causes.invalid_json("spec.selector", "{}", format!("empty selector is invalid for {kind}"));
    }
    let Some(labels) = parse_selector(selector, causes) else { return false };
    validate_selected(&labels, template, causes);
    true
}

/// `spec.selector`, if it is well-formed. A missing one matches nothing.
pub(super) fn parse_selector(selector: Option<&LabelSelector>, causes: &mut Causes) -> Option<Labels> {
    let mut mistakes = Causes::default();
    meta::validate_selector(selector, "spec.selector", &mut mistakes);
    if !mistakes.is_empty() {
        causes.extend(mistakes.into_causes());
        return None;
    }
    let labels = if selector.is_some() { Labels::of(selector) } else { Ok(Labels::nothing()) };
    labels.map_err(|error| causes.inconsistent("spec.selector", error)).ok()
}

pub(super) fn validate_selected(selector: &Labels, template: Option<&PodTemplateSpec>, causes: &mut Causes) {
    let labels = template_labels(template);
    if !selector.matches(&labels) {
        let detail = "`selector` does not match template `labels`";
        causes.invalid_json("spec.template.metadata.labels", serde_json::json!(labels), detail);
    }
}

pub(super) fn template_labels(template: Option<&PodTemplateSpec>) -> BTreeMap<String, String> {
    template.and_then(|template| template.metadata.as_ref()).map(|meta| meta.labels.clone()).unwrap_or_default()
}

/// The selector of pods that exist already cannot change.
pub(super) fn validate_same_selector(new: Option<&LabelSelector>, old: Option<&LabelSelector>, causes: &mut Causes) {
    if new != old {
        causes.immutable("spec.selector", &Labels::of(new).map(|selector| selector.to_string()).unwrap_or_default());
    }
}

/// The numbers of a status: `parts` are at most `replicas`, and those that are available are ready.
pub(super) struct Counts<'a> {
    pub replicas: i32,
    pub ready: i32,
    pub available: i32,
    pub parts: &'a [(&'a str, i32)],
}

impl Counts<'_> {
    /// Follows `ValidateReplicaSetStatus` and its likes. `ready` is how the kind's message names that field.
    pub fn validate(&self, ready: &str, causes: &mut Causes) {
        for (name, count) in
            self.parts.iter().chain(&[("readyReplicas", self.ready), ("availableReplicas", self.available)])
        {
            if *count > self.replicas {
                causes.invalid_number(
                    format!("status.{name}"),
                    (*count).into(),
                    "cannot be greater than status.replicas",
                );
            }
        }
        if self.available > self.ready {
            let detail = format!("cannot be greater than {ready}");
            causes.invalid_number("status.availableReplicas", self.available.into(), detail);
        }
    }
}

/// The number of hash collisions only grows.
pub(super) fn validate_collisions(new: Option<i32>, old: Option<i32>, causes: &mut Causes) {
    if new < old {
        causes.invalid_number("status.collisionCount", new.unwrap_or(0).into(), "cannot be decremented");
    }
}

/// A number that is not below zero, or a percentage. Follows `ValidatePositiveIntOrPercent`.
pub(super) fn validate_amount(value: Option<&IntOrString>, field: &str, causes: &mut Causes) {
    let Some(value) = value else { return };
    if value.r#type == 0 {
        causes.not_negative(field, value.int_val.into());
    } else if unsigned_percent(value).is_none() {
        let detail = "a valid percent string must be a numeric string followed by an ending '%' \
                      (e.g. '1%',  or '93%', regex used for validation is '[0-9]+%')";
        causes.invalid(field, &value.str_val, detail);
    }
}

/// As [`validate_amount`], and not more than all.
pub(super) fn validate_part(value: Option<&IntOrString>, field: &str, causes: &mut Causes) {
    validate_amount(value, field, causes);
    if let Some(value) = value.filter(|value| unsigned_percent(value).is_some_and(|percent| percent > 100)) {
        causes.invalid(field, &value.str_val, "must not be greater than 100%");
    }
}

fn unsigned_percent(value: &IntOrString) -> Option<i32> {
    percent(value).filter(|_| !value.str_val.starts_with(['+', '-']))
}

/// Whether a number or percentage is nought, or absent. Follows `getIntOrPercentValue`.
pub(super) fn is_nought(value: Option<&IntOrString>) -> bool {
    value.is_none_or(|value| {
        unsigned_percent(value).or_else(|| value.str_val.parse().ok()).unwrap_or(value.int_val) == 0
    })
}

pub(super) fn text(text: &str) -> IntOrString {
    IntOrString { r#type: 1, int_val: 0, str_val: text.to_owned() }
}
