//! Jobs: pods that run until enough of them have succeeded.

mod policy;
mod spec;
mod status;
#[cfg(test)]
mod tests;
mod update;

use apiserver_request::Causes;
use objects::job::{CONTROLLER_UID, JOB_NAME, LEGACY_CONTROLLER_UID, LEGACY_JOB_NAME};
use proto::{
    Kind,
    k8s::{
        batch::v1::{Job, JobSpec},
        meta::v1::Time,
    },
};

pub(super) use self::spec::{default_template, validate as validate_spec, warning as spec_warning};
use super::workload;
use crate::Strategy;

pub(super) struct Jobs;

impl Strategy for Jobs {
    type Object = Job;

    fn set_defaults(&self, job: &mut Job) {
        let spec = job.spec.get_or_insert_default();
        if spec.parallelism.is_none() && spec.completions.is_none() {
            spec.completions = Some(1);
        }
        spec.parallelism.get_or_insert(1);
        // With a limit for each index, there is none for all.
        spec.backoff_limit.get_or_insert(if spec.backoff_limit_per_index.is_some() { i32::MAX } else { 6 });
        spec.completion_mode.get_or_insert_with(|| "NonIndexed".to_owned());
        spec.suspend.get_or_insert(false);
        spec.manual_selector.get_or_insert(false);
        // literal: a podReplacementPolicy
        let replaced = if spec.pod_failure_policy.is_some() { "Failed" } else { "TerminatingOrFailed" };
        spec.pod_replacement_policy.get_or_insert_with(|| replaced.to_owned());
        default_template(spec);
    }

    fn prepare_create(&self, job: &mut Job, _now: Time) {
        let has_own_labels = !update::template_labels(job).is_empty();
        generate_selector(job);
        // A name that is no label's value is blamed in the template alone.
        if has_own_labels || objects::validate::label_value(&job.meta().name).is_empty() {
            default_labels(job);
        }
    }

    fn rename(&self, job: &mut Job, name: String) {
        let old = std::mem::replace(&mut job.meta_mut().name, name.clone());
        let template = job.spec.as_mut().and_then(|spec| spec.template.as_mut()?.metadata.as_mut());
        for meta in template.into_iter().chain(job.metadata.as_mut()) {
            for label in [JOB_NAME, LEGACY_JOB_NAME] {
                if let Some(value) = meta.labels.get_mut(label).filter(|value| **value == old) {
                    value.clone_from(&name);
                }
            }
        }
    }

    fn prepare_update(&self, new: &mut Job, old: &Job) {
        workload::prepare_update(new, old);
        if objects::job::spec(old).selector.is_none() {
            // Stored before Jobs had selectors.
            generate_selector(new);
        }
        default_labels(new);
    }

    fn validate(&self, job: &Job, causes: &mut Causes) {
        validate_generated_selector(
            job,
            &[LEGACY_CONTROLLER_UID, CONTROLLER_UID],
            &[LEGACY_JOB_NAME, JOB_NAME],
            causes,
        );
        validate_job(job, causes);
    }

    fn validate_update(&self, new: &Job, old: &Job, causes: &mut Causes) {
        let (mut new, mut old) = (new.clone(), old.clone());
        self.set_defaults(&mut old);
        self.set_defaults(&mut new);
        if objects::job::spec(&old).selector.is_none() {
            generate_selector(&mut old);
            generate_selector(&mut new);
        }
        let labels = update::template_labels(&old);
        let has_prefixed = labels.contains_key(CONTROLLER_UID) && labels.contains_key(JOB_NAME);
        let expected = if has_prefixed { 0..2 } else { 0..1 };
        let (uids, names) = ([LEGACY_CONTROLLER_UID, CONTROLLER_UID], [LEGACY_JOB_NAME, JOB_NAME]);
        validate_generated_selector(&new, &uids[expected.clone()], &names[expected], causes);
        validate_job(&new, causes);
        update::validate(&new, &old, causes);
    }

    fn validate_status(&self, new: &Job, old: &Job, causes: &mut Causes) {
        status::validate(new, old, causes);
    }

    fn warnings(&self, new: &Job, old: Option<&Job>) -> Vec<String> {
        let mut warnings = workload::warnings(new, old);
        warnings
            .extend(spec_warning(objects::job::spec(new), "spec").filter(|_| workload::is_new_generation(new, old)));
        warnings
    }
}

/// Labels the pods with the Job's name and uid, and selects those with the uid, unless the user chose a selector.
fn generate_selector(job: &mut Job) {
    let (uid, name) = (job.meta().uid.clone(), job.meta().name.clone());
    let spec = job.spec.get_or_insert_default();
    if spec.manual_selector() {
        return;
    }
    let labels = &mut spec.template.get_or_insert_default().metadata.get_or_insert_default().labels;
    for (label, value) in
        [(LEGACY_JOB_NAME, &name), (JOB_NAME, &name), (LEGACY_CONTROLLER_UID, &uid), (CONTROLLER_UID, &uid)]
    {
        labels.entry(label.to_owned()).or_insert_with(|| value.clone());
    }
    let selected = &mut spec.selector.get_or_insert_default().match_labels;
    selected.entry(CONTROLLER_UID.to_owned()).or_insert(uid);
}

/// A Job without labels has those of its pods.
fn default_labels(job: &mut Job) {
    if job.meta().labels.is_empty() {
        job.meta_mut().labels = update::template_labels(job);
    }
}

/// A generated selector and its labels are as they were generated: users may have written others in their place.
fn validate_generated_selector(job: &Job, uid_labels: &[&str], name_labels: &[&str], causes: &mut Causes) {
    let spec = objects::job::spec(job);
    let Some(selector) = spec.selector.as_ref().filter(|_| !spec.manual_selector()) else { return };
    let (meta, labels) = (job.meta(), update::template_labels(job));
    let mut expected = std::collections::BTreeMap::new();
    let uids = uid_labels.iter().map(|label| (*label, &meta.uid));
    let names = name_labels.iter().map(|label| (*label, &meta.name));
    for (label, value) in uids.chain(names) {
        expected.insert(label.to_owned(), value.clone());
        let field = format!("spec.template.metadata.labels[{label}]");
        match labels.get(label) {
            None => causes.required(field, &format!("must be '{value}'")),
            Some(found) if found != value => causes.invalid(field, found, format!("must be '{value}'")),
            Some(_) => {}
        }
    }
    if let Some(selector) = workload::parse_selector(Some(selector), &mut Causes::default())
        && !selector.matches(&expected)
    {
        causes.invalid("spec.selector", &selector.to_string(), "`selector` not auto-generated");
    }
}

fn validate_job(job: &Job, causes: &mut Causes) {
    let spec: &JobSpec = objects::job::spec(job);
    spec::validate(spec, "spec", causes);
    spec::validate_selector(spec, causes);
    let completions = spec.completions.unwrap_or(0);
    if objects::job::is_indexed(spec) && completions > 0 {
        let name = &job.meta().name;
        let longest = format!("{name}-{}", completions - 1);
        if !objects::validate::dns_label(&longest).is_empty() {
            let detail = format!("will not able to create pod with invalid DNS label: {longest}");
            causes.invalid("metadata.name", name, detail);
        }
    }
}
