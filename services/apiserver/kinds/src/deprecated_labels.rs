//! Warnings about labels of nodes that Kubernetes has deprecated. Follows `pkg/api/node/util.go`.

use objects::label;
use proto::k8s::{core::v1::NodeSelectorTerm, meta::v1::LabelSelector};

/// What Kubernetes says about a label, if it is deprecated.
pub(crate) fn advice(key: &str) -> Option<&'static str> {
    Some(match key {
        label::BETA_ARCH => r#"deprecated since v1.14; use "kubernetes.io/arch" instead"#,
        label::BETA_OS => r#"deprecated since v1.14; use "kubernetes.io/os" instead"#,
        label::BETA_INSTANCE_TYPE => r#"deprecated since v1.17; use "node.kubernetes.io/instance-type" instead"#,
        label::BETA_REGION => r#"deprecated since v1.17; use "topology.kubernetes.io/region" instead"#,
        label::BETA_ZONE => r#"deprecated since v1.17; use "topology.kubernetes.io/zone" instead"#,
        "app.kubernetes.io/created-by" => "deprecated since v1.9",
        "scheduler.alpha.kubernetes.io/preferAvoidPods" => "deprecated since v1.22; use Taints and Tolerations instead",
        label::MASTER_ROLE => r#"use "node-role.kubernetes.io/control-plane" instead"#,
        _ => return None,
    })
}

pub(crate) fn of_term(term: &NodeSelectorTerm, field: &str) -> Vec<String> {
    let expressions = term.match_expressions.iter().enumerate();
    expressions.filter_map(|(index, expression)| of_expression(&expression.key, index, field)).collect()
}

pub(crate) fn of_selector(selector: Option<&LabelSelector>, field: &str) -> Vec<String> {
    let Some(selector) = selector else { return Vec::new() };
    let expressions = selector.match_expressions.iter().enumerate();
    let expressions = expressions.filter_map(|(index, expression)| of_expression(&expression.key, index, field));
    let labels = selector.match_labels.keys();
    expressions.chain(labels.filter_map(|key| Some(format!("{field}.matchLabels.{key}: {}", advice(key)?)))).collect()
}

fn of_expression(key: &str, index: usize, field: &str) -> Option<String> {
    advice(key).map(|advice| format!("{field}.matchExpressions[{index}].key: {key} is {advice}"))
}
