//! Which nodes run a pod of a DaemonSet, and how a pod is bound to its node.

use proto::{
    Kind,
    k8s::core::v1::{Node, NodeSelector, NodeSelectorRequirement, NodeSelectorTerm, Pod, PodSpec, Toleration},
};

use crate::{
    node::{NAME_FIELD, effect, is_selected, untolerated},
    taint,
};

/// Taints that all pods of DaemonSets tolerate, so that they stay on unhealthy nodes.
const TOLERATED: [(&str, &str); 6] = [
    (taint::NOT_READY, effect::NO_EXECUTE),
    (taint::UNREACHABLE, effect::NO_EXECUTE),
    (taint::DISK_PRESSURE, effect::NO_SCHEDULE),
    (taint::MEMORY_PRESSURE, effect::NO_SCHEDULE),
    (taint::PID_PRESSURE, effect::NO_SCHEDULE),
    (taint::UNSCHEDULABLE, effect::NO_SCHEDULE),
];
/// For pods on the node's own network.
const NETWORK_UNAVAILABLE: (&str, &str) = (taint::NETWORK_UNAVAILABLE, effect::NO_SCHEDULE);

/// Whether a node should run a pod of a DaemonSet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fit {
    /// It should run a pod.
    Runs,
    /// It gets no new pod, but keeps an existing one: it has a taint with `NoSchedule`.
    Keeps,
    /// It should run none.
    Excluded,
}

/// Adds the tolerations that all pods of DaemonSets have.
pub fn tolerate(spec: &mut PodSpec) {
    let network = spec.host_network.then_some(NETWORK_UNAVAILABLE);
    for (key, effect) in TOLERATED.into_iter().chain(network) {
        let toleration = Toleration {
            key: key.to_owned(),
            operator: "Exists".to_owned(),
            effect: effect.to_owned(),
            ..Default::default()
        };
        let is_same = |present: &&mut Toleration| {
            (&present.key, &present.operator, &present.effect, &present.value)
                == (&toleration.key, &toleration.operator, &toleration.effect, &toleration.value)
        };
        for present in spec.tolerations.iter_mut().filter(is_same) {
            present.toleration_seconds = None;
        }
        if !spec.tolerations.contains(&toleration) {
            spec.tolerations.push(toleration);
        }
    }
}

/// Whether a node runs a pod of this spec, which has its tolerations already.
pub fn fit(spec: &PodSpec, node: &Node) -> Fit {
    let (name, labels) = (&node.meta().name, &node.meta().labels);
    if !(spec.node_name.is_empty() || spec.node_name == *name) || !is_selected(spec, name, labels) {
        return Fit::Excluded;
    }
    let taints = node.spec.as_ref().map_or(&[][..], |spec| &spec.taints);
    let is_kept_out = |effects: &[&str]| untolerated(taints, &spec.tolerations, effects).is_some();
    if is_kept_out(&[effect::NO_EXECUTE]) {
        Fit::Excluded
    } else if is_kept_out(&[effect::NO_SCHEDULE]) {
        Fit::Keeps
    } else {
        Fit::Runs
    }
}

/// Lets the scheduler bind a pod to this node only.
pub fn pin(spec: &mut PodSpec, node: &str) {
    let by_name = NodeSelectorRequirement {
        key: NAME_FIELD.to_owned(),
        operator: "In".to_owned(),
        values: vec![node.to_owned()],
    };
    let term = NodeSelectorTerm { match_fields: vec![by_name], ..Default::default() };
    let affinity = spec.affinity.get_or_insert_default().node_affinity.get_or_insert_default();
    affinity.required_during_scheduling_ignored_during_execution =
        Some(NodeSelector { node_selector_terms: vec![term] });
}

/// The node that a pod runs on, or was made for.
pub fn node_of(pod: &Pod) -> Option<&str> {
    let spec = crate::pod::spec(pod);
    if !spec.node_name.is_empty() {
        return Some(&spec.node_name);
    }
    let affinity = spec.affinity.as_ref()?.node_affinity.as_ref()?;
    let terms = &affinity.required_during_scheduling_ignored_during_execution.as_ref()?.node_selector_terms;
    let mut fields = terms.iter().flat_map(|term| &term.match_fields);
    let by_name = fields.find(|field| field.key == NAME_FIELD && field.operator == "In")?;
    let [node] = by_name.values.as_slice() else { return None };
    Some(node)
}
