//! Taints: a node accepts only pods that tolerate its NoSchedule and NoExecute taints.

use objects::node::effect::{NO_EXECUTE, NO_SCHEDULE};
use proto::k8s::core::v1::Taint;

use super::Reason;
use crate::{cache::NodeInfo, cycle_state::CycleState, requirements::PodRequirements};

pub fn check<'a>(state: &CycleState<'a>, node: &'a NodeInfo, reasons: &mut Vec<Reason<'a>>) {
    let untolerated = untolerated(state.pod, node);
    reasons.extend(untolerated.map(|taint| Reason::Taint { key: &taint.key, value: &taint.value }));
}

/// The first taint that keeps the pod off the node.
pub fn untolerated<'a>(pod: &PodRequirements, node: &'a NodeInfo) -> Option<&'a Taint> {
    objects::node::untolerated(&node.taints, &pod.tolerations, &[NO_SCHEDULE, NO_EXECUTE])
}
