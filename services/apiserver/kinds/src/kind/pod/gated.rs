//! Updates of pods that wait for their scheduling gates: node selector and node affinity may become stricter.

use apiserver_request::Causes;
use prost::Message;
use proto::{
    codec::{proto_to_value, schema},
    k8s::core::v1::{Affinity, NodeAffinity, NodeSelectorTerm, PodSpec},
};

/// Validates the changes that only a gated pod may have, and takes them back in `new`.
pub(super) fn check_and_undo(new: &mut PodSpec, old: &PodSpec, causes: &mut Causes) {
    if old.node_selector.iter().any(|(key, value)| new.node_selector.get(key) != Some(value)) {
        let selector = serde_json::json!(new.node_selector);
        let detail = "only additions to spec.nodeSelector are allowed (no mutations or deletions)";
        causes.invalid_json("spec.nodeSelector", selector, detail);
    }
    new.node_selector.clone_from(&old.node_selector);

    let of = |spec: &PodSpec| spec.affinity.as_ref().and_then(|affinity| affinity.node_affinity.clone());
    let (new_affinity, old_affinity) = (of(new), of(old));
    if new_affinity == old_affinity {
        return;
    }
    check_node_affinity(&terms(new_affinity.as_ref()), &terms(old_affinity.as_ref()), causes);
    new.affinity.get_or_insert_default().node_affinity = old_affinity;
    if old.affinity.is_none() && new.affinity == Some(Affinity::default()) {
        new.affinity = None;
    }
}

fn terms(affinity: Option<&NodeAffinity>) -> Vec<NodeSelectorTerm> {
    let required = affinity.and_then(|it| it.required_during_scheduling_ignored_during_execution.clone());
    required.map(|selector| selector.node_selector_terms).unwrap_or_default()
}

/// Terms are alternatives, so none may be added; the requirements of each all hold, so more of them only exclude nodes.
fn check_node_affinity(new: &[NodeSelectorTerm], old: &[NodeSelectorTerm], causes: &mut Causes) {
    let field = "spec.affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms";
    if old.is_empty() {
        return;
    }
    if new.len() != old.len() {
        let shown = serde_json::Value::from_iter(new.iter().map(json));
        causes.invalid_json(field, shown, "no additions/deletions to non-empty NodeSelectorTerms list are allowed");
        return;
    }
    for (index, (new, old)) in new.iter().zip(old).enumerate() {
        // An empty term matches nothing; with a requirement it would match something.
        let is_stricter = if *old == NodeSelectorTerm::default() {
            new == old
        } else {
            new.match_expressions.starts_with(&old.match_expressions) && new.match_fields.starts_with(&old.match_fields)
        };
        if !is_stricter {
            let detail = "only additions are allowed (no mutations or deletions)";
            causes.invalid_json(format!("{field}[{index}]"), json(new), detail);
        }
    }
}

fn json(term: &NodeSelectorTerm) -> serde_json::Value {
    let message = schema().message("k8s.api.core.v1.NodeSelectorTerm");
    message.and_then(|message| proto_to_value(message, &term.encode_to_vec(), None).ok()).unwrap_or_default()
}
