//! When the pods of a lost node are evicted.

use objects::{
    failover::{self, DEFAULT_GRACE},
    node::{effect, tolerates},
    pod::spec,
    taint::UNREACHABLE,
};
use proto::k8s::{
    apps::v1::ReplicaSet,
    coordination::v1::Lease,
    core::v1::{Node, Pod},
};

use super::{successor::controller, trial::taint};
use crate::snapshot::Snapshot;

/// `None` if the pod tolerates an unreachable node indefinitely. Assumes the default `--node-grace-seconds`.
pub fn eviction_seconds(snapshot: &Snapshot, pod: &Pod) -> Option<i64> {
    let unreachable = taint(UNREACHABLE, effect::NO_EXECUTE);
    let first = spec(pod).tolerations.iter().find(|toleration| tolerates(toleration, &unreachable));
    let tolerated = first.map_or(Some(0), |toleration| toleration.toleration_seconds)?;
    let template =
        controller::<ReplicaSet>(snapshot, pod).and_then(|set| set.spec.as_ref()?.template.as_ref()?.spec.as_ref());
    let (detection, tolerated) = match fast_times(snapshot, pod) {
        Some(times) if template.is_some_and(|template| failover::is_replaceable(pod, template)) => (times.evicted, 0),
        Some(times) => (times.not_ready, tolerated),
        None => (DEFAULT_GRACE, tolerated),
    };
    Some(detection.as_secs().cast_signed().saturating_add(tolerated.max(0)))
}

fn fast_times(snapshot: &Snapshot, pod: &Pod) -> Option<failover::ExpectedTimes> {
    let lease = snapshot.get::<Lease>("kube-system", "kube-controller-manager").present()?;
    let node = snapshot.get::<Node>("", &spec(pod).node_name).present()?;
    failover::expected_times(node, snapshot.list::<Node>("")?.len()).filter(|_| failover::is_enabled(lease))
}
