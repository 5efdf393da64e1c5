//! Cordoned nodes accept only pods that tolerate the taint `node.kubernetes.io/unschedulable`.

use objects::node::is_tolerated;
use proto::k8s::core::v1::Taint;

use super::Reason;
use crate::{cache::NodeInfo, cycle_state::CycleState};

pub fn check<'a>(state: &CycleState<'a>, node: &'a NodeInfo, reasons: &mut Vec<Reason<'a>>) {
    if !node.unschedulable {
        return;
    }
    let taint = Taint {
        key: "node.kubernetes.io/unschedulable".to_owned(),
        effect: "NoSchedule".to_owned(),
        ..Taint::default()
    };
    if !is_tolerated(&taint, &state.pod.tolerations) {
        reasons.push(Reason::Unschedulable);
    }
}
