//! The pods of a Job: how they are made, and which of them have ended.

use controller_runtime::Action;
use objects::{
    job::{COMPLETION_INDEX, TRACKING_FINALIZER, is_indexed, spec},
    meta::{add_finalizer, has_finalizer, is_deleting, remove_finalizer},
    pod::{self, phase},
};
use proto::{
    Kind,
    k8s::{
        batch::v1::{Job, JobSpec},
        core::v1::{EnvVar, EnvVarSource, ObjectFieldSelector, Pod},
    },
};

use super::failure_policy::{Verdict, judge};
use crate::ownership::{create_pod, pod_from_template};

const FAILURES: &str = "batch.kubernetes.io/job-index-failure-count";
const IGNORED_FAILURES: &str = "batch.kubernetes.io/job-index-ignored-failure-count";
/// Distinguishes a surplus pod from one whose finalizer someone else removed.
pub const SURPLUS: &str = "forestay.dev/job-surplus";
const INDEX_VARIABLE: &str = "JOB_COMPLETION_INDEX";
/// What a generated name leaves of its beginning.
const PREFIX_MAX: usize = 58;

/// Whether the pod's end is still to be counted.
pub fn is_tracked(pod: &Pod) -> bool {
    has_finalizer(pod.meta(), TRACKING_FINALIZER)
}

/// Whether a deleted pod may still run.
pub fn is_terminating(pod: &Pod) -> bool {
    is_deleting(pod.meta()) && !has_ended(pod)
}

/// Whether nothing of the pod runs any more. One that is deleted before it starts gets no last phase.
fn has_ended(pod: &Pod) -> bool {
    let is_removed = is_deleting(pod.meta()) && pod.meta().deletion_grace_period_seconds == Some(0);
    pod::is_terminal(pod) || is_removed && pod::phase(pod) == phase::PENDING
}

/// Whether the pod failed: a deleted pod has, too, since its node may never tell.
pub fn is_failed(spec: &JobSpec, pod: &Pod) -> bool {
    match pod::phase(pod) {
        phase::FAILED => true,
        phase::SUCCEEDED => false,
        _ => is_deleting(pod.meta()) && (!objects::job::awaits_the_end(spec) || has_ended(pod)),
    }
}

/// The pod's completion index.
pub fn index(pod: &Pod) -> Option<i32> {
    pod.meta().annotations.get(COMPLETION_INDEX)?.parse().ok().filter(|index| *index >= 0)
}

/// Whether the Job has a place for the pod's end: in an indexed one only that of its indexes counts.
pub fn has_place(spec: &JobSpec, pod: &Pod) -> bool {
    !is_indexed(spec) || index(pod).is_some_and(|index| index < spec.completions())
}

/// How often the pods of this one's index failed before it: those that count, and those that the policy ignored.
pub fn earlier_failures(pod: &Pod) -> (i32, i32) {
    let count = |name: &str| pod.meta().annotations.get(name).and_then(|count| count.parse().ok()).unwrap_or(0).max(0);
    (count(FAILURES), count(IGNORED_FAILURES))
}

/// A new pod; one of an indexed Job gets an index, and learns of the failures of the pod that it replaces.
pub fn create(job: &Job, index: Option<i32>, replaced: Option<&Pod>) -> Action {
    let mut pod = pod_from_template(job, spec(job).template.as_ref());
    let meta = pod.meta_mut();
    add_finalizer(meta, TRACKING_FINALIZER);
    let name = &job.meta().name;
    if let Some(index) = index {
        let suffix = format!("-{index}-");
        meta.generate_name = format!("{}{suffix}", &name[..name.len().min(PREFIX_MAX - suffix.len())]);
        for names in [&mut meta.labels, &mut meta.annotations] {
            names.insert(COMPLETION_INDEX.to_owned(), index.to_string());
        }
        if spec(job).backoff_limit_per_index.is_some() {
            let (counted, ignored) = replaced.map_or((0, 0), |pod| failures_with(spec(job), pod));
            meta.annotations.insert(FAILURES.to_owned(), counted.to_string());
            if ignored > 0 {
                meta.annotations.insert(IGNORED_FAILURES.to_owned(), ignored.to_string());
            }
        }
        let pod_spec = pod.spec.get_or_insert_default();
        pod_spec.hostname = format!("{name}-{index}");
        for container in pod_spec.init_containers.iter_mut().chain(&mut pod_spec.containers) {
            if !container.env.iter().any(|variable| variable.name == INDEX_VARIABLE) {
                container.env.push(index_variable());
            }
        }
    }
    create_pod(job, &pod)
}

/// The failures of an index once this pod has failed, too.
fn failures_with(spec: &JobSpec, pod: &Pod) -> (i32, i32) {
    let (counted, ignored) = earlier_failures(pod);
    match judge(spec, pod) {
        Verdict::Ignore => (counted, ignored.saturating_add(1)),
        _ => (counted.saturating_add(1), ignored),
    }
}

fn index_variable() -> EnvVar {
    let field = ObjectFieldSelector {
        api_version: "v1".to_owned(),
        field_path: format!("metadata.labels['{COMPLETION_INDEX}']"),
    };
    let source = EnvVarSource { field_ref: Some(field), ..Default::default() };
    EnvVar { name: INDEX_VARIABLE.to_owned(), value_from: Some(source), ..Default::default() }
}

/// Lets the pod go: its end is counted, or does not matter.
pub fn untrack(pod: &Pod) -> Action {
    let mut untracked = pod.clone();
    remove_finalizer(untracked.meta_mut(), TRACKING_FINALIZER);
    Action::update(&untracked).remark("untracked")
}

/// Removes the finalizer of a surplus pod, which the next plan deletes.
pub fn mark_surplus(pod: &Pod) -> Action {
    let mut marked = pod.clone();
    marked.meta_mut().annotations.insert(SURPLUS.to_owned(), "true".to_owned());
    untrack(&marked)
}

pub fn is_surplus(pod: &Pod) -> bool {
    !is_tracked(pod) && pod.meta().annotations.contains_key(SURPLUS)
}
