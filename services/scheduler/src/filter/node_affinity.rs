//! Node affinity: the node must match `nodeSelector` and the required node affinity, and what the profile adds to it.

use proto::k8s::core::v1::NodeSelector;

use super::Reason;
use crate::{cache::NodeInfo, cycle_state::CycleState, requirements::PodRequirements};

pub fn check<'a>(state: &CycleState<'a>, node: &'a NodeInfo, reasons: &mut Vec<Reason<'a>>) {
    if added(state.pod).is_some_and(|added| !objects::node::matches(added, &node.name, &node.labels)) {
        reasons.push(Reason::AddedAffinity);
    } else if !matches(state.pod, node) {
        reasons.push(Reason::NodeAffinity);
    }
}

pub fn applies(state: &CycleState) -> bool {
    !state.pod.node_selector.is_empty() || state.pod.required_affinity.is_some() || added(state.pod).is_some()
}

/// The affinity that the profile requires of all its pods.
fn added(pod: &PodRequirements) -> Option<&NodeSelector> {
    pod.profile.added_affinity.as_ref()?.required_during_scheduling_ignored_during_execution.as_ref()
}

/// Whether the node has what the pod itself requires.
pub fn matches(pod: &PodRequirements, node: &NodeInfo) -> bool {
    let matches_selector = pod.node_selector.iter().all(|(key, value)| node.labels.get(key) == Some(value));
    let affinity = pod.required_affinity.as_ref();
    matches_selector && affinity.is_none_or(|it| objects::node::matches(it, &node.name, &node.labels))
}
