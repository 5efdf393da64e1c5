//! Soft taints: how many `PreferNoSchedule` taints of the node the pod does not tolerate.

use objects::node::{effect::PREFER_NO_SCHEDULE, is_tolerated};

use super::ScoreState;
use crate::cache::NodeInfo;

pub fn count(state: &ScoreState, node: &NodeInfo) -> i64 {
    let soft_taints = node.taints.iter().filter(|taint| taint.effect == PREFER_NO_SCHEDULE);
    soft_taints.filter(|taint| !is_tolerated(taint, &state.pod.tolerations)).count() as i64
}
