//! Which requests a webhook or an admission policy applies to: operations, resources and match conditions.

use std::collections::BTreeSet;

use apiserver_request::Causes;
use objects::validate;
use proto::{
    Kind,
    k8s::admissionregistration::v1::{MatchCondition, Rule, RuleWithOperations},
};
use serde_json::json;

const CONDITIONS_MAX: usize = 64;
/// Of configurations that Kubernetes can read from files.
const STATIC_SUFFIX: &str = ".static.k8s.io";

/// Follows `WarningsForStaticSuffix`.
pub(super) fn name_warnings(object: &impl Kind) -> Vec<String> {
    if !object.meta().name.ends_with(STATIC_SUFFIX) {
        return Vec::new();
    }
    vec![format!(
        "metadata.name: names ending with {STATIC_SUFFIX:?} are reserved for static manifest-based configurations and \
         cannot be managed via the API"
    )]
}

/// Refuses a value that is set and not one of these.
pub(super) fn validate_choice(value: Option<&str>, supported: &[&str], field: String, causes: &mut Causes) {
    if let Some(value) = value.filter(|value| !supported.contains(value)) {
        causes.not_supported(field, value, supported);
    }
}

pub(super) fn validate_rule(rule: &RuleWithOperations, field: &str, causes: &mut Causes) {
    validate_list(&rule.operations, &format!("{field}.operations"), "operations", causes);
    let Rule { api_groups, api_versions, resources, .. } = rule.rule.clone().unwrap_or_default();
    validate_list(&api_groups, &format!("{field}.apiGroups"), "API groups", causes);
    validate_list(&api_versions, &format!("{field}.apiVersions"), "API versions", causes);
    for index in (0..api_versions.len()).filter(|index| api_versions[*index].is_empty()) {
        causes.required(format!("{field}.apiVersions[{index}]"), "");
    }
    validate_resources(&resources, &format!("{field}.resources"), causes);
}

/// A list that is not empty, in which `*` stands alone.
fn validate_list(values: &[String], field: &str, others: &str, causes: &mut Causes) {
    if values.is_empty() {
        causes.required(field, "");
    } else if values.len() > 1 && values.iter().any(|value| value == "*") {
        causes.invalid_json(field, json!(values), format!("if '*' is present, must not specify other {others}"));
    }
}

/// `pods`, `pods/status`, `pods/*`, `*/scale`, `*` and `*/*`, of which none may cover another.
fn validate_resources(resources: &[String], field: &str, causes: &mut Causes) {
    if resources.is_empty() {
        causes.required(field, "");
    }
    let (mut covered_resources, mut covered_subresources) = (BTreeSet::new(), BTreeSet::new());
    for (index, resource) in resources.iter().enumerate() {
        let field = format!("{field}[{index}]");
        if resource.is_empty() {
            causes.required(field, "");
            continue;
        }
        let Some((name, subresource)) = resource.split_once('/') else { continue };
        if covered_resources.contains(name) {
            causes.invalid(&field, resource, format!("if '{name}/*' is present, must not specify {resource}"));
        }
        if covered_subresources.contains(subresource) {
            causes.invalid(&field, resource, format!("if '*/{subresource}' is present, must not specify {resource}"));
        }
        if subresource == "*" {
            covered_resources.insert(name);
        }
        if name == "*" {
            covered_subresources.insert(subresource);
        }
    }
    let has = |wanted: &str| resources.iter().any(|resource| resource == wanted);
    if resources.len() > 1 && has("*/*") {
        causes.invalid_json(field, json!(resources), "if '*/*' is present, must not specify other resources");
    }
    // Kubernetes looks at the last one only.
    let last = resources.iter().rfind(|resource| !resource.is_empty() && !resource.contains('/'));
    if has("*") && last.is_some_and(|resource| resource != "*") {
        let detail = "if '*' is present, must not specify other resources without subresources";
        causes.invalid_json(field, json!(resources), detail);
    }
}

pub(super) fn validate_conditions(conditions: &[MatchCondition], field: &str, causes: &mut Causes) {
    causes.limit_items(field, conditions.len(), CONDITIONS_MAX);
    let mut names = BTreeSet::new();
    for (index, MatchCondition { name, expression }) in conditions.iter().enumerate() {
        let field = format!("{field}[{index}]");
        if expression.trim().is_empty() {
            causes.required(format!("{field}.expression"), "");
        }
        if name.is_empty() {
            causes.required(format!("{field}.name"), "");
            continue;
        }
        causes.invalid_each(format!("{field}.name"), name, validate::qualified_name(name));
        if !names.insert(name) {
            causes.duplicate(format!("{field}.name"), name);
        }
    }
}
