//! Jobs: their conditions, the names of their labels, and completion indexes.

mod indexes;

use proto::k8s::batch::v1::{Job, JobCondition, JobSpec, JobStatus};

use crate::condition;

pub use indexes::Indexes;

pub use crate::{
    finalizer::JOB_TRACKING as TRACKING_FINALIZER,
    label::{
        CONTROLLER_UID, JOB_COMPLETION_INDEX as COMPLETION_INDEX, JOB_NAME, LEGACY_CONTROLLER_UID, LEGACY_JOB_NAME,
    },
};

/// The types of a Job's conditions.
pub mod conditions {
    pub use crate::condition::{COMPLETE, FAILED, FAILURE_TARGET, SUCCESS_CRITERIA_MET, SUSPENDED};
}

/// The Job's spec; an empty one if it has none.
pub fn spec(job: &Job) -> &JobSpec {
    static EMPTY: std::sync::LazyLock<JobSpec> = std::sync::LazyLock::new(JobSpec::default);
    job.spec.as_ref().unwrap_or(&EMPTY)
}

/// The Job's status; an empty one if it has none.
pub fn status(job: &Job) -> &JobStatus {
    static EMPTY: std::sync::LazyLock<JobStatus> = std::sync::LazyLock::new(JobStatus::default);
    job.status.as_ref().unwrap_or(&EMPTY)
}

pub fn is_true(job: &Job, condition: &str) -> bool {
    condition::is_true(&status(job).conditions, condition)
}

/// The condition that says how the Job ended; none while it has not.
pub fn end(job: &Job) -> Option<&JobCondition> {
    let is_end = |condition: &&JobCondition| {
        matches!(condition.r#type.as_str(), conditions::COMPLETE | conditions::FAILED)
            && condition.status == condition::TRUE
    };
    status(job).conditions.iter().find(is_end)
}

/// Whether each of its pods has an index.
pub fn is_indexed(spec: &JobSpec) -> bool {
    spec.completion_mode() == "Indexed"
}

/// Whether a pod is replaced only once it has ended, not as soon as it is deleted.
pub fn awaits_the_end(spec: &JobSpec) -> bool {
    // literal: a replacement policy
    spec.pod_replacement_policy.as_deref() == Some("Failed") || spec.pod_failure_policy.is_some()
}
