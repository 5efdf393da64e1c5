//! What happens to a node whose machine does not answer. Pure.

use std::sync::Arc;

use api_client::events::NORMAL;
use controller_runtime::Action;
use jiff::Timestamp;
use objects::{failover::PROBES_TO_EVICT, reason, taint};
use proto::{
    Kind,
    k8s::core::v1::{Node, Pod},
};

use crate::node::{eviction::evict, plan::unknown};

#[derive(Debug)]
pub struct Snapshot {
    pub node: Arc<Node>,
    /// Its replaceable pods, including terminating ones, once it is unreachable.
    pub pods: Vec<Arc<Pod>>,
    pub silent_probes: u32,
    pub wake_at: Timestamp,
    pub now: Timestamp,
}

/// Evictions wait for the node controller's taint, so that its rate limits for zones apply.
pub fn plan(Snapshot { node, pods, silent_probes, wake_at, now }: &Snapshot) -> Vec<Action> {
    let mut actions = vec![Action::WakeAt(*wake_at)];
    if *silent_probes == 0 {
        return actions;
    }
    let mut taints = node.spec.iter().flat_map(|spec| &spec.taints);
    let is_tainted = taints.any(|it| it.key == taint::UNREACHABLE && it.effect == taint::NO_EXECUTE);
    if let Some(unknown) = unknown(node, *now) {
        let message = format!("Node {} missed a Lease renewal, and its machine does not answer", node.meta().name);
        actions.push(Action::update_status(unknown.as_ref()).remark("Ready=Unknown"));
        actions.push(Action::event(unknown.as_ref(), NORMAL, reason::NODE_NOT_READY, message));
    } else if is_tainted && *silent_probes >= PROBES_TO_EVICT {
        actions.extend(pods.iter().flat_map(|pod| remove(pod, *now)));
    }
    actions
}

/// Evicts without a grace period. A terminating pod would block quotas, anti-affinity and `Recreate` rollouts.
fn remove(pod: &Pod, now: Timestamp) -> Vec<Action> {
    let force = |action: Action| if matches!(action, Action::Delete(_)) { Action::remove(pod) } else { action };
    evict(pod, now).into_iter().map(force).collect()
}
