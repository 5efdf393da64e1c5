//! ResourceQuotas: validation of limits and scopes. Admission enforces them.

use std::collections::BTreeSet;

use apiserver_request::Causes;
use objects::{
    pod::defaults::round_up,
    resources::{Amount, Quantities},
    validate,
};
use proto::{
    k8s::{
        core::v1::{ResourceQuota, ResourceQuotaSpec, ScopedResourceSelectorRequirement},
        resource::Quantity,
    },
    quantity,
};

use crate::Strategy;

const SCOPES: &[&str] = &[
    // literal: a scope
    "Terminating",
    "NotTerminating",
    "BestEffort",
    "NotBestEffort",
    "PriorityClass",
    "CrossNamespacePodAffinity",
    "VolumeAttributesClass",
];
/// Scopes that select objects by a name.
const NAMED_SCOPES: &[&str] = &["PriorityClass", "VolumeAttributesClass"];
/// Scopes that exclude each other.
// literal: a scope
const OPPOSITES: &[(&str, &str)] = &[("BestEffort", "NotBestEffort"), ("Terminating", "NotTerminating")];
/// Standard resources of which there are whole numbers.
const COUNTED: &[&str] = &[
    "pods",
    "services",
    "services.nodeports",
    "services.loadbalancers",
    "replicationcontrollers",
    "resourcequotas",
    "secrets",
    "configmaps",
    "persistentvolumeclaims",
];
/// Standard resources of which there are amounts, besides huge pages.
const MEASURED: &[&str] = &[
    "cpu",
    "memory",
    "ephemeral-storage",
    "requests.cpu",
    "requests.memory",
    "requests.storage",
    "requests.ephemeral-storage",
    "limits.cpu",
    "limits.memory",
    "limits.ephemeral-storage",
];

const SELECTOR: &str = "spec.scopeSelector.matchExpressions";

pub(super) struct ResourceQuotas;

impl Strategy for ResourceQuotas {
    type Object = ResourceQuota;

    fn set_defaults(&self, quota: &mut ResourceQuota) {
        if let Some(spec) = &mut quota.spec {
            round_up(&mut spec.hard);
        }
    }

    fn prepare_status(&self, new: &mut ResourceQuota, _old: &ResourceQuota) {
        if let Some(status) = &mut new.status {
            round_up(&mut status.hard);
            round_up(&mut status.used);
        }
    }

    /// Follows `ValidateResourceQuotaSpec`, which names no indexes.
    fn validate(&self, object: &ResourceQuota, causes: &mut Causes) {
        let Some(spec) = &object.spec else { return };
        validate_amounts(&spec.hard, "spec.hard", causes);
        validate_scopes(spec, &spec.scopes.iter().map(String::as_str).collect(), "spec.scopes", "spec.scopes", causes);
        let rules = || spec.scope_selector.iter().flat_map(|selector| &selector.match_expressions);
        let selected = rules().map(|rule| rule.scope_name.as_str()).collect();
        validate_scopes(spec, &selected, SELECTOR, &format!("{SELECTOR}.scopeName"), causes);
        rules().for_each(|rule| validate_rule(rule, causes));
    }

    fn validate_update(&self, new: &ResourceQuota, old: &ResourceQuota, causes: &mut Causes) {
        self.validate(new, causes);
        let scopes = |quota: &ResourceQuota| -> BTreeSet<String> {
            quota.spec.iter().flat_map(|spec| &spec.scopes).cloned().collect()
        };
        if scopes(new) != scopes(old) {
            causes.immutable("spec.scopes", &scopes(new).into_iter().collect::<Vec<_>>().join(","));
        }
    }

    fn validate_status(&self, new: &ResourceQuota, _old: &ResourceQuota, causes: &mut Causes) {
        let Some(status) = &new.status else { return };
        validate_amounts(&status.hard, "status.hard", causes);
        validate_amounts(&status.used, "status.used", causes);
    }

    /// A new quota that allows more requests than limits.
    fn warnings(&self, new: &ResourceQuota, old: Option<&ResourceQuota>) -> Vec<String> {
        let Some(spec) = new.spec.as_ref().filter(|_| old.is_none()) else { return Vec::new() };
        let warning = |resource: &str| {
            let plain = || spec.hard.get_key_value(resource).filter(|_| matches!(resource, "cpu" | "memory"));
            let (requests, requested) = spec.hard.get_key_value(&format!("requests.{resource}")).or_else(plain)?;
            let (limits, limit) = spec.hard.get_key_value(&format!("limits.{resource}"))?;
            (Amount::of(requested)? > Amount::of(limit)?).then(|| {
                format!(
                    "ResourceQuota {requests} ({}) should be less than {limits} ({})",
                    requested.string, limit.string
                )
            })
        };
        ["cpu", "memory", "ephemeral-storage"].into_iter().filter_map(warning).collect()
    }
}

fn validate_amounts(amounts: &Quantities, list: &str, causes: &mut Causes) {
    for (name, amount) in amounts {
        let field = format!("{list}[{name}]");
        causes.invalid_each(&field, name, validate::qualified_name(name));
        if !name.contains('/') && !is_standard(name) {
            causes.invalid(&field, name, "must be a standard resource for quota");
        }
        validate_amount(name, amount, &field, causes);
    }
}

/// Follows `ValidateResourceQuantityValue`.
pub(super) fn validate_amount(name: &str, amount: &Quantity, field: &str, causes: &mut Causes) {
    let Ok(parsed) = quantity::parse(&amount.string) else {
        return causes.invalid(field, &amount.string, "must be a quantity, such as 4, 500m or 1Gi");
    };
    if parsed.is_negative() {
        causes.invalid(field, &amount.string, "must be greater than or equal to 0");
    }
    if (COUNTED.contains(&name) || is_extended(name)) && parsed.milli() % 1000 != 0 {
        causes.invalid(field, &amount.string, "must be an integer");
    }
}

/// Whether Kubernetes itself defines the resource.
pub(super) fn is_native(name: &str) -> bool {
    !name.contains('/') || name.contains("kubernetes.io/")
}

/// A device, for example. Quotas put `requests.` before its name.
pub(super) fn is_extended(name: &str) -> bool {
    !is_native(name)
        && !name.starts_with("requests.")
        && validate::qualified_name(&format!("requests.{name}")).is_empty()
}

fn validate_rule(rule: &ScopedResourceSelectorRequirement, causes: &mut Causes) {
    let (operator, values) = (format!("{SELECTOR}.operator"), format!("{SELECTOR}.values"));
    let scope = rule.scope_name.as_str();
    if SCOPES.contains(&scope) && !NAMED_SCOPES.contains(&scope) && rule.operator != "Exists" {
        let detail = "must be 'Exists' for every scope except PriorityClass and VolumeAttributesClass";
        causes.invalid(&operator, &rule.operator, detail);
    }
    match (rule.operator.as_str(), rule.values.is_empty()) {
        ("In" | "NotIn", true) => {
            causes.required(values, "must be at least one value when `operator` is 'In' or 'NotIn' for scope selector");
        }
        ("Exists" | "DoesNotExist", false) => {
            let detail = "must be no value when `operator` is 'Exists' or 'DoesNotExist'";
            causes.invalid(values, &rule.values.join(","), detail);
        }
        ("In" | "NotIn" | "Exists" | "DoesNotExist", _) => {}
        (other, _) => causes.invalid(operator, other, "not a valid selector operator"),
    }
}

/// Scopes apply only to some resources, and must not exclude each other.
fn validate_scopes(
    spec: &ResourceQuotaSpec,
    scopes: &BTreeSet<&str>,
    field: &str,
    name_field: &str,
    causes: &mut Causes,
) {
    for scope in scopes {
        if !SCOPES.contains(scope) {
            causes.invalid(name_field, scope, "unsupported scope");
            continue;
        }
        for name in spec.hard.keys().filter(|name| is_standard(name) && !applies_to(scope, name)) {
            causes.invalid(field, scope, format!("unsupported scope applied to resource {name}"));
        }
    }
    for (one, other) in OPPOSITES {
        if scopes.contains(one) && scopes.contains(other) {
            causes.invalid(field, &format!("{one},{other}"), "conflicting scopes");
        }
    }
}

pub(super) fn is_standard(name: &str) -> bool {
    let is_huge_pages = name.strip_prefix("requests.").unwrap_or(name).starts_with("hugepages-");
    COUNTED.contains(&name) || MEASURED.contains(&name) || is_huge_pages
}

/// Whether a quota with this scope may limit this standard resource.
fn applies_to(scope: &str, name: &str) -> bool {
    match scope {
        "VolumeAttributesClass" => matches!(name, "persistentvolumeclaims" | "requests.storage"),
        "BestEffort" => name == "pods",
        _ => {
            let plain = name.strip_prefix("requests.").or(name.strip_prefix("limits.")).unwrap_or(name);
            matches!(plain, "pods" | "cpu" | "memory")
        }
    }
}

#[cfg(test)]
mod tests {
    use expect_test::{Expect, expect};
    use proto::k8s::core::v1::ScopeSelector;

    use super::*;

    fn check(hard: &[&str], scopes: &[&str], rules: &[(&str, &str, &[&str])], expected: Expect) {
        let texts = |texts: &[&str]| texts.iter().map(|text| (*text).to_owned()).collect::<Vec<_>>();
        let rule = |(scope, operator, values): &(&str, &str, &[&str])| ScopedResourceSelectorRequirement {
            scope_name: (*scope).to_owned(),
            operator: (*operator).to_owned(),
            values: texts(values),
        };
        let spec = ResourceQuotaSpec {
            hard: hard.iter().map(|name| ((*name).to_owned(), Quantity { string: "1".to_owned() })).collect(),
            scopes: texts(scopes),
            scope_selector: Some(ScopeSelector { match_expressions: rules.iter().map(rule).collect() }),
        };
        let mut causes = Causes::default();
        ResourceQuotas.validate(&ResourceQuota { spec: Some(spec), ..Default::default() }, &mut causes);
        expected.assert_eq(&causes.lines());
    }

    #[test]
    fn a_quota_limits_known_resources() {
        let real = ["pods", "count/jobs.batch", "requests.example.com/gpu", "hugepages-2Mi", "example.com/x"];
        check(&real, &[], &[], expect![""]);
        check(
            &["pod", "requests.gpu"],
            &[],
            &[],
            expect![[r#"
            spec.hard[pod]: Invalid value: "pod": must be a standard resource for quota
            spec.hard[requests.gpu]: Invalid value: "requests.gpu": must be a standard resource for quota
        "#]],
        );
    }

    #[test]
    fn scopes_apply_to_pods_and_do_not_conflict() {
        check(&["pods", "requests.cpu"], &["Terminating"], &[("PriorityClass", "In", &["high"])], expect![""]);
        check(
            &["pods", "configmaps"],
            &["BestEffort", "NotBestEffort"],
            &[],
            expect![[r#"
            spec.scopes: Invalid value: "BestEffort": unsupported scope applied to resource configmaps
            spec.scopes: Invalid value: "NotBestEffort": unsupported scope applied to resource configmaps
            spec.scopes: Invalid value: "BestEffort,NotBestEffort": conflicting scopes
        "#]],
        );
        let rules: &[(&str, &str, &[&str])] =
            &[("PriorityClass", "In", &[]), ("BestEffort", "In", &["x"]), ("Class", "Is", &[])];
        check(
            &["pods"],
            &[],
            rules,
            expect![[r#"
            spec.scopeSelector.matchExpressions.scopeName: Invalid value: "Class": unsupported scope
            spec.scopeSelector.matchExpressions.values: Required value: must be at least one value when `operator` is 'In' or 'NotIn' for scope selector
            spec.scopeSelector.matchExpressions.operator: Invalid value: "In": must be 'Exists' for every scope except PriorityClass and VolumeAttributesClass
            spec.scopeSelector.matchExpressions.operator: Invalid value: "Is": not a valid selector operator
        "#]],
        );
    }
}
