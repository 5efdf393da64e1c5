//! Jobs: their conditions, the names of their labels, and completion indexes.

mod indexes;

use proto::k8s::batch::v1::{Job, JobCondition, JobSpec, JobStatus};

use crate::condition;

pub use indexes::Indexes;

/// Keeps a pod until its end has been counted.
pub const TRACKING_FINALIZER: &str = "batch.kubernetes.io/job-tracking";
/// The label and the annotation that tell a pod its index.
pub const COMPLETION_INDEX: &str = "batch.kubernetes.io/job-completion-index";
pub const CONTROLLER_UID: &str = "batch.kubernetes.io/controller-uid";
pub const JOB_NAME: &str = "batch.kubernetes.io/job-name";
pub const LEGACY_CONTROLLER_UID: &str = "controller-uid";
pub const LEGACY_JOB_NAME: &str = "job-name";

/// The types of a Job's conditions.
pub mod conditions {
    pub const COMPLETE: &str = "Complete";
    pub const FAILED: &str = "Failed";
    pub const SUSPENDED: &str = "Suspended";
    /// The Job will fail once its pods have ended.
    pub const FAILURE_TARGET: &str = "FailureTarget";
    /// The Job will be complete once its pods have ended.
    pub const SUCCESS_CRITERIA_MET: &str = "SuccessCriteriaMet";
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
        matches!(condition.r#type.as_str(), conditions::COMPLETE | conditions::FAILED) && condition.status == "True"
    };
    status(job).conditions.iter().find(is_end)
}

/// Whether each of its pods has an index.
pub fn is_indexed(spec: &JobSpec) -> bool {
    spec.completion_mode() == "Indexed"
}
