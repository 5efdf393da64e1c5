//! Which nodes a pod may run on: node selectors, taints and tolerations. Which kubelet a node has.

use std::collections::BTreeMap;

use proto::k8s::core::v1::{
    Node, NodeSelector, NodeSelectorRequirement, NodeSelectorTerm, NodeStatus, PodSpec, Taint, Toleration,
};

/// The effects of taints.
pub mod effect {
    pub use crate::taint::{NO_EXECUTE, NO_SCHEDULE, PREFER_NO_SCHEDULE};
}

/// The node's name as a field of `matchFields`.
pub const NAME_FIELD: &str = "metadata.name";

/// `None` for hollow nodes, which do not listen.
pub fn kubelet_port(node: &Node) -> Option<u16> {
    let port = node.status.as_ref()?.daemon_endpoints.as_ref()?.kubelet_endpoint.as_ref()?.port;
    u16::try_from(port).ok().filter(|port| *port > 0)
}

/// Whether the node runs Kubernetes' own kubelet, by its report. That has none of Forestay's gRPC services.
pub fn has_stock_kubelet(node: &Node) -> bool {
    let info = node.status.as_ref().and_then(|status| status.node_info.as_ref());
    info.is_some_and(|info| !info.kubelet_version.is_empty() && !info.kubelet_version.contains("+forestay"))
}

/// Whether the node has a kubelet of Forestay that can be asked.
pub fn serves_grpc(node: &Node) -> bool {
    kubelet_port(node).is_some() && !has_stock_kubelet(node)
}

/// Whether a node meets a pod's `nodeSelector` and its required node affinity.
pub fn is_selected(spec: &PodSpec, name: &str, labels: &BTreeMap<String, String>) -> bool {
    let affinity = spec.affinity.as_ref().and_then(|affinity| affinity.node_affinity.as_ref());
    let required = affinity.and_then(|affinity| affinity.required_during_scheduling_ignored_during_execution.as_ref());
    spec.node_selector.iter().all(|(key, value)| labels.get(key) == Some(value))
        && required.is_none_or(|selector| matches(selector, name, labels))
}

/// Whether a node meets one of the selector's terms.
pub fn matches(selector: &NodeSelector, name: &str, labels: &BTreeMap<String, String>) -> bool {
    selector.node_selector_terms.iter().any(|term| matches_term(term, name, labels))
}

/// Whether a node meets all requirements of a term. An empty term matches nothing.
pub fn matches_term(term: &NodeSelectorTerm, name: &str, labels: &BTreeMap<String, String>) -> bool {
    let has_requirements = !term.match_expressions.is_empty() || !term.match_fields.is_empty();
    let has_label =
        |requirement: &NodeSelectorRequirement| meets(requirement, labels.get(&requirement.key).map(String::as_str));
    let has_field =
        |requirement: &NodeSelectorRequirement| meets(requirement, (requirement.key == NAME_FIELD).then_some(name));
    has_requirements && term.match_expressions.iter().all(has_label) && term.match_fields.iter().all(has_field)
}

fn meets(requirement: &NodeSelectorRequirement, value: Option<&str>) -> bool {
    let is_listed = || value.is_some_and(|value| requirement.values.iter().any(|listed| listed == value));
    match requirement.operator.as_str() {
        "In" => is_listed(),
        "NotIn" => !is_listed(),
        "Exists" => value.is_some(),
        "DoesNotExist" => value.is_none(),
        "Gt" => compares(value, bound(requirement), |value, bound| value > bound),
        "Lt" => compares(value, bound(requirement), |value, bound| value < bound),
        _ => false,
    }
}

/// The one value of a comparison.
fn bound(requirement: &NodeSelectorRequirement) -> Option<&str> {
    let [bound] = requirement.values.as_slice() else { return None };
    Some(bound)
}

/// The first taint with one of these effects that no toleration matches.
pub fn untolerated<'a>(taints: &'a [Taint], tolerations: &[Toleration], effects: &[&str]) -> Option<&'a Taint> {
    taints.iter().find(|taint| effects.contains(&taint.effect.as_str()) && !is_tolerated(taint, tolerations))
}

pub fn is_tolerated(taint: &Taint, tolerations: &[Toleration]) -> bool {
    tolerations.iter().any(|toleration| tolerates(toleration, taint))
}

/// An empty effect matches all effects; an empty key with `Exists` matches all taints.
pub fn tolerates(toleration: &Toleration, taint: &Taint) -> bool {
    let is_effect = toleration.effect.is_empty() || toleration.effect == taint.effect;
    let is_key = toleration.key.is_empty() || toleration.key == taint.key;
    let is_value = match toleration.operator.as_str() {
        "" | "Equal" => toleration.value == taint.value && !toleration.key.is_empty(),
        "Exists" => true,
        "Gt" => compares(Some(&taint.value), Some(&toleration.value), |taint, bound| taint > bound),
        "Lt" => compares(Some(&taint.value), Some(&toleration.value), |taint, bound| taint < bound),
        _ => false,
    };
    is_effect && is_key && is_value
}

/// Compares two texts as whole numbers; false where one of them is none.
fn compares(value: Option<&str>, bound: Option<&str>, holds: impl Fn(i64, i64) -> bool) -> bool {
    matches!((value.map(str::parse), bound.map(str::parse)), (Some(Ok(value)), Some(Ok(bound))) if holds(value, bound))
}

/// Clears what each report of a kubelet changes, so that two reports can be compared.
pub fn clear_heartbeat_times(status: &mut NodeStatus) {
    status.conditions.iter_mut().for_each(|condition| condition.last_heartbeat_time = None);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn requirement(key: &str, operator: &str, values: &[&str]) -> NodeSelectorRequirement {
        let values = values.iter().map(|value| (*value).to_owned()).collect();
        NodeSelectorRequirement { key: key.into(), operator: operator.into(), values }
    }

    #[test]
    fn a_term_needs_all_its_labels_and_fields() {
        let labels = BTreeMap::from([("disk".to_owned(), "ssd".to_owned()), ("cores".to_owned(), "8".to_owned())]);
        let is_matched = |expressions: &[NodeSelectorRequirement], fields: &[NodeSelectorRequirement]| {
            let term = NodeSelectorTerm { match_expressions: expressions.into(), match_fields: fields.into() };
            matches_term(&term, "n1", &labels)
        };
        let (ssd, on_n1) = (requirement("disk", "In", &["ssd"]), requirement(NAME_FIELD, "In", &["n1"]));
        assert!(is_matched(&[ssd.clone(), requirement("cores", "Gt", &["4"])], std::slice::from_ref(&on_n1)));
        assert!(!is_matched(&[ssd.clone(), requirement("cores", "Lt", &["8"])], &[]));
        assert!(!is_matched(&[ssd], &[requirement(NAME_FIELD, "NotIn", &["n1"])]));
        assert!(!is_matched(&[requirement("gpu", "Exists", &[])], &[on_n1]));
        assert!(!is_matched(&[], &[]), "an empty term matches nothing");
    }

    #[test]
    fn a_toleration_matches_by_key_value_and_effect() {
        let taint = Taint { key: "k".into(), value: "5".into(), effect: effect::NO_SCHEDULE.into(), time_added: None };
        for (key, operator, value, effect, expected) in [
            ("k", "", "5", "", true),
            ("k", "Equal", "6", "", false),
            ("k", "Exists", "", "NoSchedule", true),
            ("k", "Exists", "", "NoExecute", false),
            ("", "Exists", "", "", true),
            ("other", "Exists", "", "", false),
            ("k", "Gt", "4", "", true),
            ("k", "Lt", "4", "", false),
        ] {
            let toleration = Toleration {
                key: key.into(),
                operator: operator.into(),
                value: value.into(),
                effect: effect.into(),
                toleration_seconds: None,
            };
            assert_eq!(tolerates(&toleration, &taint), expected, "{toleration:?}");
        }
    }
}
