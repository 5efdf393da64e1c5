//! Validation of affinity and topology spread constraints.

use std::{borrow::Cow, collections::BTreeMap};

use apiserver_request::Causes;
use objects::validate;
use proto::k8s::core::v1::{
    NodeSelector, NodeSelectorRequirement, NodeSelectorTerm, PodAffinityTerm, PodSpec, TopologySpreadConstraint,
    WeightedPodAffinityTerm,
};

use super::label_keys;
use crate::{
    field_path::{LazyPath, field_path},
    meta,
};

pub(super) const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";
pub(super) const PREFERRED: &str = "preferredDuringSchedulingIgnoredDuringExecution";

/// Follows `validateAffinity` and `validateTopologySpreadConstraints`.
pub(super) fn validate(spec: &PodSpec, field: &str, causes: &mut Causes) {
    if let Some(nodes) = spec.affinity.as_ref().and_then(|affinity| affinity.node_affinity.as_ref()) {
        let field = format!("{field}.affinity.nodeAffinity");
        if let Some(required) = &nodes.required_during_scheduling_ignored_during_execution {
            validate_node_selector(required, &field_path!("{field}.{REQUIRED}"), causes);
        }
        for (index, preferred) in nodes.preferred_during_scheduling_ignored_during_execution.iter().enumerate() {
            let field = format!("{field}.{PREFERRED}[{index}]");
            if let Some(term) = &preferred.preference {
                validate_node_term(term, false, &field_path!("{field}.preference"), causes);
            }
        }
    }
    for (field, term) in pod_terms(spec, field) {
        validate_pod_term(&term, &field, causes);
    }
    validate_spread(&spec.topology_spread_constraints, format_args!("{field}.topologySpreadConstraints"), causes);
}

/// Affinity and anti-affinity to other pods: the field's name, the required terms, the preferred ones.
fn pod_affinities(spec: &PodSpec) -> Vec<(&'static str, &[PodAffinityTerm], &[WeightedPodAffinityTerm])> {
    let Some(affinity) = &spec.affinity else { return Vec::new() };
    let near = affinity.pod_affinity.iter().map(|it| {
        let required = it.required_during_scheduling_ignored_during_execution.as_slice();
        ("podAffinity", required, it.preferred_during_scheduling_ignored_during_execution.as_slice())
    });
    let apart = affinity.pod_anti_affinity.iter().map(|it| {
        let required = it.required_during_scheduling_ignored_during_execution.as_slice();
        ("podAntiAffinity", required, it.preferred_during_scheduling_ignored_during_execution.as_slice())
    });
    near.chain(apart).collect()
}

/// All terms about other pods in the spec at `field`, with their paths.
pub(super) fn pod_terms<'a>(spec: &'a PodSpec, field: &str) -> Vec<(String, Cow<'a, PodAffinityTerm>)> {
    let mut terms = Vec::new();
    for (name, required, preferred) in pod_affinities(spec) {
        for (index, term) in required.iter().enumerate() {
            terms.push((format!("{field}.affinity.{name}.{REQUIRED}[{index}]"), Cow::Borrowed(term)));
        }
        for (index, weighted) in preferred.iter().enumerate() {
            let term = weighted.pod_affinity_term.as_ref().map_or_else(Cow::default, Cow::Borrowed);
            terms.push((format!("{field}.affinity.{name}.{PREFERRED}[{index}].podAffinityTerm"), term));
        }
    }
    terms
}

/// Follows `ValidateNodeSelector`.
pub(in crate::kind) fn validate_node_selector(selector: &NodeSelector, field: &str, causes: &mut Causes) {
    let field = format!("{field}.nodeSelectorTerms");
    if selector.node_selector_terms.is_empty() {
        causes.required(&field, "must have at least one node selector term");
    }
    for (index, term) in selector.node_selector_terms.iter().enumerate() {
        validate_node_term(term, true, &field_path!("{field}[{index}]"), causes);
    }
}

/// Wrong values in a term that is not required only bring a warning.
fn validate_node_term(term: &NodeSelectorTerm, is_required: bool, field: &str, causes: &mut Causes) {
    for (index, requirement) in term.match_expressions.iter().enumerate() {
        let field = format!("{field}.matchExpressions[{index}]");
        validate_node_operator(requirement, &field, causes);
        causes.harmless(|causes| {
            causes.invalid_each(
                format_args!("{field}.key"),
                &requirement.key,
                validate::qualified_name(&requirement.key),
            )
        });
        for (at, value) in requirement.values.iter().enumerate().filter(|_| is_required) {
            causes.harmless(|causes| {
                causes.invalid_each(format_args!("{field}.values[{at}]"), value, validate::label_value(value))
            });
        }
    }
    for (index, NodeSelectorRequirement { key, operator, values }) in term.match_fields.iter().enumerate() {
        let field = format!("{field}.matchFields[{index}]");
        if !matches!(operator.as_str(), "In" | "NotIn") {
            causes.invalid(format!("{field}.operator"), operator, "not a valid selector operator");
        } else if values.len() != 1 {
            let detail = "must be only one value when `operator` is 'In' or 'NotIn' for node field selector";
            causes.required(format!("{field}.values"), detail);
        }
        if key != "metadata.name" {
            causes.invalid(format!("{field}.key"), key, "not a valid field selector key");
            continue;
        }
        for (at, name) in values.iter().enumerate() {
            causes.harmless(|causes| {
                causes.invalid_each(format_args!("{field}.values[{at}]"), name, validate::dns_subdomain(name))
            });
        }
    }
}

fn validate_node_operator(requirement: &NodeSelectorRequirement, field: &str, causes: &mut Causes) {
    let NodeSelectorRequirement { operator, values, .. } = requirement;
    let at = format!("{field}.values");
    match (operator.as_str(), values.len()) {
        ("In" | "NotIn", 0) => causes.required(at, "must be specified when `operator` is 'In' or 'NotIn'"),
        ("In" | "NotIn", _) | ("Exists" | "DoesNotExist", 0) | ("Gt" | "Lt", 1) => {}
        ("Exists" | "DoesNotExist", _) => {
            causes.forbidden(at, "may not be specified when `operator` is 'Exists' or 'DoesNotExist'");
        }
        ("Gt" | "Lt", _) => causes.required(at, "must be specified single value when `operator` is 'Lt' or 'Gt'"),
        _ => causes.invalid(format!("{field}.operator"), operator, "not a valid selector operator"),
    }
}

fn validate_pod_term(term: &PodAffinityTerm, field: &str, causes: &mut Causes) {
    meta::validate_selector(term.label_selector.as_ref(), &field_path!("{field}.labelSelector"), causes);
    meta::validate_selector(term.namespace_selector.as_ref(), &field_path!("{field}.namespaceSelector"), causes);
    for namespace in &term.namespaces {
        causes.invalid_each(format_args!("{field}.namespace"), namespace, validate::dns_label(namespace));
    }
    let (matches, mismatches) = (&term.match_label_keys, &term.mismatch_label_keys);
    label_keys::validate(term.label_selector.as_ref(), matches, mismatches, field, causes);
    let (field, key) = (format!("{field}.topologyKey"), &term.topology_key);
    if key.is_empty() {
        causes.required(&field, "can not be empty");
    }
    causes.invalid_each(field, key, validate::qualified_name(key));
}

fn validate_spread(constraints: &[TopologySpreadConstraint], field: impl LazyPath, causes: &mut Causes) {
    let last: BTreeMap<_, usize> =
        constraints.iter().map(|it| (&it.topology_key, &it.when_unsatisfiable)).zip(0..).collect();
    for (index, constraint) in constraints.iter().enumerate() {
        let field = format!("{field}[{index}]");
        let TopologySpreadConstraint { topology_key: key, when_unsatisfiable: action, min_domains, .. } = constraint;
        if last.get(&(key, action)) != Some(&index) {
            causes.duplicate(format!("{field}.{{topologyKey, whenUnsatisfiable}}"), &format!("{{{key}, {action}}}"));
        }
        if let Some(domains) = min_domains.filter(|_| action != "DoNotSchedule") {
            let detail = format!("can only use minDomains if whenUnsatisfiable=DoNotSchedule, not {action}");
            causes.invalid_number(format!("{field}.minDomains"), i64::from(domains), detail);
        }
        label_keys::validate(constraint.label_selector.as_ref(), &constraint.match_label_keys, &[], &field, causes);
        meta::validate_selector(constraint.label_selector.as_ref(), &field_path!("{field}.labelSelector"), causes);
    }
}
