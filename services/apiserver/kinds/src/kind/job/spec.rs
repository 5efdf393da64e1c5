//! The rules of a Job's spec, which CronJobs have in their template, too.

use apiserver_request::Causes;
use objects::condition;
use proto::k8s::batch::v1::JobSpec;

use super::policy;
use crate::{kind::workload, meta};

/// The status lists indexes as text, which must not grow too long.
const INDEXED_PARALLELISM_MAX: i32 = 100_000;
const FAILED_INDEXES_MAX: i32 = 100_000;
/// Above so many completions, fewer pods may run at once, and fewer indexes may fail.
const MANY_COMPLETIONS: i32 = 100_000;
const FOR_MANY_COMPLETIONS_MAX: i32 = 10_000;
const MANAGER_BYTES_MAX: usize = 63;

/// Fills in what the user left out of the pods' template and of the failure policy.
pub(in crate::kind) fn default_template(spec: &mut JobSpec) {
    workload::default_template(spec.template.get_or_insert_default());
    let rules = spec.pod_failure_policy.iter_mut().flat_map(|policy| &mut policy.rules);
    for pattern in rules.flat_map(|rule| &mut rule.on_pod_conditions).filter(|pattern| pattern.status.is_empty()) {
        pattern.status = condition::TRUE.to_owned();
    }
}

pub(in crate::kind) fn validate(spec: &JobSpec, field: &str, causes: &mut Causes) {
    if spec.max_failed_indexes.is_some() && spec.backoff_limit_per_index.is_none() {
        causes.required(format!("{field}.backoffLimitPerIndex"), "when maxFailedIndexes is specified");
    }
    if let Some(manager) = &spec.managed_by {
        validate_manager(manager, &format!("{field}.managedBy"), causes);
    }
    validate_mode(spec, field, causes);
    if let Some(failures) = &spec.pod_failure_policy {
        policy::validate_failures(failures, spec, &format!("{field}.podFailurePolicy"), causes);
    }
    if let Some(success) = &spec.success_policy {
        policy::validate_success(success, spec, &format!("{field}.successPolicy"), causes);
    }
    if let Some(replacement) = &spec.pod_replacement_policy {
        let supported: &[&str] =
            // literal: a podReplacementPolicy
            if spec.pod_failure_policy.is_some() { &["Failed"] } else { &["Failed", "TerminatingOrFailed"] };
        causes.supported(format_args!("{field}.podReplacementPolicy"), replacement, supported);
    }
    validate_template(spec, field, causes);
}

fn validate_manager(manager: &str, field: &str, causes: &mut Causes) {
    meta::validate_prefixed_path(manager, field, causes);
    causes.limit_bytes(field, manager.len(), MANAGER_BYTES_MAX);
}

fn validate_mode(spec: &JobSpec, field: &str, causes: &mut Causes) {
    match spec.completion_mode.as_deref() {
        Some("Indexed") => validate_indexed(spec, field, causes),
        None | Some("NonIndexed") => {
            for (name, number) in
                [("backoffLimitPerIndex", spec.backoff_limit_per_index), ("maxFailedIndexes", spec.max_failed_indexes)]
            {
                if let Some(number) = number {
                    causes.invalid_number(format!("{field}.{name}"), number.into(), "requires indexed completion mode");
                }
            }
        }
        Some(_) => {}
    }
}

fn validate_indexed(spec: &JobSpec, field: &str, causes: &mut Causes) {
    let at_most = |name: &str, number: Option<i32>, max: i32, when: &str, causes: &mut Causes| {
        if let Some(number) = number.filter(|number| *number > max) {
            causes.invalid_number(
                format!("{field}.{name}"),
                number.into(),
                format!("must be less than or equal to {max}{when}"),
            );
        }
    };
    let (parallelism, failed) = (spec.parallelism, spec.max_failed_indexes);
    if spec.completions.is_none() {
        causes.required(format!("{field}.completions"), "when completion mode is Indexed");
    }
    at_most("parallelism", parallelism, INDEXED_PARALLELISM_MAX, " when completion mode is Indexed", causes);
    if let (Some(completions), Some(failed)) = (spec.completions, failed)
        && failed > completions
    {
        let detail = "must be less than or equal to completions";
        causes.invalid_number(format!("{field}.maxFailedIndexes"), failed.into(), detail);
    }
    at_most("maxFailedIndexes", failed, FAILED_INDEXES_MAX, "", causes);
    if spec.completions.is_some_and(|completions| completions > MANY_COMPLETIONS)
        && spec.backoff_limit_per_index.is_some()
    {
        if failed.is_none() {
            let detail = format!("must be specified when completions is above {MANY_COMPLETIONS}");
            causes.required(format!("{field}.maxFailedIndexes"), &detail);
        }
        let when = format!(" when completions are above {MANY_COMPLETIONS} and used with backoff limit per index");
        at_most("parallelism", parallelism, FOR_MANY_COMPLETIONS_MAX, &when, causes);
        at_most("maxFailedIndexes", failed, FOR_MANY_COMPLETIONS_MAX, &when, causes);
    }
}

/// A Job's pods end, so they are not always restarted.
fn validate_template(spec: &JobSpec, field: &str, causes: &mut Causes) {
    let template = spec.template.clone().unwrap_or_default();
    workload::validate_template(Some(&template), &format!("{field}.template"), causes);
    let field = format!("{field}.template.spec.restartPolicy");
    match template.spec.unwrap_or_default().restart_policy.as_str() {
        "" | "Always" => causes.required(field, "valid values: \"OnFailure\", \"Never\""),
        "OnFailure" if spec.pod_failure_policy.is_some() => {
            causes.invalid(field, "OnFailure", "only \"Never\" is supported when podFailurePolicy is specified");
        }
        "OnFailure" | "Never" => {}
        other => causes.not_supported(field, other, &["OnFailure", "Never"]),
    }
}

pub(super) fn validate_selector(spec: &JobSpec, causes: &mut Causes) {
    if spec.selector.is_none() {
        causes.required("spec.selector", "");
    }
    if let Some(selector) = workload::parse_selector(spec.selector.as_ref(), causes) {
        workload::validate_selected(&selector, spec.template.as_ref(), causes);
    }
}

/// Follows `WarningsForJobSpec`, but for the template.
pub(in crate::kind) fn warning(spec: &JobSpec, field: &str) -> Option<String> {
    let is_large = spec.completions > Some(MANY_COMPLETIONS) && spec.parallelism > Some(FOR_MANY_COMPLETIONS_MAX);
    (is_large && objects::job::is_indexed(spec)).then(|| {
        format!(
            "{field}: In Indexed Jobs with a number of completions higher than 10^5 and a parallelism higher than 10^4, \
             Kubernetes might not be able to track completedIndexes when a big number of indexes fail"
        )
    })
}
