//! The rules of a Job's policies: which failures of pods end it, and which successes are enough.

use std::collections::BTreeSet;

use apiserver_request::Causes;
use objects::{condition, job::Indexes, validate};
use proto::k8s::batch::v1::{
    JobSpec, PodFailurePolicy, PodFailurePolicyOnExitCodesRequirement, PodFailurePolicyOnPodConditionsPattern,
    PodFailurePolicyRule, SuccessPolicy, SuccessPolicyRule,
};

const RULES_MAX: usize = 20;
const EXIT_CODES_MAX: usize = 255;
const CONDITIONS_MAX: usize = 20;
const INDEXES_BYTES_MAX: usize = 64 << 10;
const ACTIONS: &[&str] = &["Count", "FailIndex", "FailJob", "Ignore"];
const OPERATORS: &[&str] = &["In", "NotIn"];
const STATES: &[&str] = &[condition::FALSE, condition::TRUE, condition::UNKNOWN];

pub(super) fn validate_failures(policy: &PodFailurePolicy, spec: &JobSpec, field: &str, causes: &mut Causes) {
    let field = format!("{field}.rules");
    causes.limit_items(&field, policy.rules.len(), RULES_MAX);
    let pod = spec.template.as_ref().and_then(|template| template.spec.as_ref());
    let containers = pod.into_iter().flat_map(|pod| pod.init_containers.iter().chain(&pod.containers));
    let names: BTreeSet<&str> = containers.map(|container| container.name.as_str()).collect();
    for (index, rule) in policy.rules.iter().enumerate() {
        validate_failure_rule(rule, spec, &names, &format!("{field}[{index}]"), causes);
    }
}

fn validate_failure_rule(
    rule: &PodFailurePolicyRule,
    spec: &JobSpec,
    containers: &BTreeSet<&str>,
    field: &str,
    causes: &mut Causes,
) {
    one_of(&rule.action, ACTIONS, &format!("{field}.action"), causes);
    if rule.action == "FailIndex" && spec.backoff_limit_per_index.is_none() {
        causes.invalid(format!("{field}.action"), &rule.action, "requires the backoffLimitPerIndex to be set");
    }
    if let Some(codes) = &rule.on_exit_codes {
        validate_exit_codes(codes, containers, &format!("{field}.onExitCodes"), causes);
    }
    validate_conditions(&rule.on_pod_conditions, &format!("{field}.onPodConditions"), causes);
    match (&rule.on_exit_codes, rule.on_pod_conditions.is_empty()) {
        (Some(_), false) => {
            causes.inconsistent(field, "specifying both OnExitCodes and OnPodConditions is not supported");
        }
        (None, true) => causes.inconsistent(field, "specifying one of OnExitCodes and OnPodConditions is required"),
        _ => {}
    }
}

/// As [`Causes::one_of`], with the supported values where there is none.
fn one_of(value: &str, supported: &[&str], field: &str, causes: &mut Causes) {
    if value.is_empty() {
        let supported = supported.iter().map(|value| format!("{value:?}")).collect::<Vec<_>>().join(" ");
        causes.required(field, &format!("valid values: [{supported}]"));
    } else if !supported.contains(&value) {
        causes.not_supported(field, value, supported);
    }
}

fn validate_exit_codes(
    codes: &PodFailurePolicyOnExitCodesRequirement,
    containers: &BTreeSet<&str>,
    field: &str,
    causes: &mut Causes,
) {
    one_of(&codes.operator, OPERATORS, &format!("{field}.operator"), causes);
    if let Some(name) = codes.container_name.as_deref().filter(|name| !containers.contains(name)) {
        let detail = "must be one of the container or initContainer names in the pod template";
        causes.invalid(format!("{field}.containerName"), name, detail);
    }
    let field = format!("{field}.values");
    match codes.values.len() {
        0 => causes.invalid_json(&field, "[]", "at least one value is required"),
        count if count > EXIT_CODES_MAX => causes.too_many(&field, count, EXIT_CODES_MAX),
        _ => {}
    }
    let mut seen = BTreeSet::new();
    for (index, code) in codes.values.iter().enumerate() {
        let field = format!("{field}[{index}]");
        if codes.operator == "In" && *code == 0 {
            causes.invalid_number(&field, 0, "must not be 0 for the In operator");
        }
        if !seen.insert(code) {
            causes.duplicate_number(field, i64::from(*code));
        }
    }
    if !codes.values.is_sorted() {
        let shown = codes.values.iter().map(i32::to_string).collect::<Vec<_>>().join(",");
        causes.invalid_json(field, format!("[{shown}]"), "must be ordered");
    }
}

fn validate_conditions(patterns: &[PodFailurePolicyOnPodConditionsPattern], field: &str, causes: &mut Causes) {
    causes.limit_items(field, patterns.len(), CONDITIONS_MAX);
    for (index, pattern) in patterns.iter().enumerate() {
        causes.invalid_each(
            format!("{field}[{index}].type"),
            &pattern.r#type,
            validate::qualified_name(&pattern.r#type),
        );
        one_of(&pattern.status, STATES, &format!("{field}[{index}].status"), causes);
    }
}

pub(super) fn validate_success(policy: &SuccessPolicy, spec: &JobSpec, field: &str, causes: &mut Causes) {
    if !objects::job::is_indexed(spec) {
        causes.inconsistent(field, "requires indexed completion mode");
        return;
    }
    let field = format!("{field}.rules");
    if policy.rules.is_empty() {
        causes.required(&field, "at least one rules must be specified when the successPolicy is specified");
    }
    causes.limit_items(&field, policy.rules.len(), RULES_MAX);
    // Without completions the spec is refused for that.
    if let Some(completions) = spec.completions {
        for (index, rule) in policy.rules.iter().enumerate() {
            validate_success_rule(rule, completions, &format!("{field}[{index}]"), causes);
        }
    }
}

fn validate_success_rule(rule: &SuccessPolicyRule, completions: i32, field: &str, causes: &mut Causes) {
    if rule.succeeded_count.is_none() && rule.succeeded_indexes.is_none() {
        causes.required(field, "at least one of succeededCount or succeededIndexes must be specified");
    }
    let mut named = None;
    if let Some(text) = &rule.succeeded_indexes {
        let field = format!("{field}.succeededIndexes");
        causes.limit_bytes(&field, text.len(), INDEXES_BYTES_MAX);
        let indexes = Indexes::parse_strict(text, completions);
        named = Some(indexes.as_ref().map_or(0, Indexes::len));
        if let Err(error) = indexes {
            causes.invalid(field, text, format!("error parsing succeededIndexes: {error}"));
        }
    }
    let Some(count) = rule.succeeded_count else { return };
    let field = format!("{field}.succeededCount");
    causes.not_negative(&field, count.into());
    if count > completions {
        let detail = format!("must be less than or equal to {completions} (the number of specified completions)");
        causes.invalid_number(&field, count.into(), detail);
    }
    if let Some(named) = named.filter(|named| usize::try_from(count).is_ok_and(|count| count > *named)) {
        let detail = format!(
            "must be less than or equal to {named} (the number of indexes in the specified succeededIndexes field)"
        );
        causes.invalid_number(field, count.into(), detail);
    }
}
