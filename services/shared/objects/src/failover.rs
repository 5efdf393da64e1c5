//! Fast failover: which pods leave a machine that is down without waiting for their default toleration, and when (design 0103).

use std::time::Duration;

use proto::{
    Kind,
    k8s::{
        coordination::v1::Lease,
        core::v1::{Node, Pod, PodSpec, Taint, Toleration, VolumeSource},
    },
};

use crate::{label, meta::controller_of, node, pod::spec, taint};

/// On the Lease `kube-system/kube-controller-manager` while fast failover is enabled.
pub const ANNOTATION: &str = "forestay.dev/fast-failover";
/// The default of `--node-grace-seconds`. Fast failover requires it.
pub const DEFAULT_GRACE: Duration = Duration::from_secs(40);
/// The default of `--eviction-seconds`. Fast failover requires it.
pub const DEFAULT_TOLERATION: Duration = Duration::from_secs(300);
/// The age of a Lease whose node has missed a renewal.
pub const OVERDUE: Duration = Duration::from_secs(11);
/// How long one probe waits for a machine.
pub const PROBE_DURATION: Duration = Duration::from_secs(3);
/// Consecutive unanswered probes before pods are evicted. The first makes the node NotReady.
pub const PROBES_TO_EVICT: u32 = 2;
/// Larger clusters probe only nodes whose grace period has ended, so that healthy nodes need no additional timer.
pub const TIMED_NODES_MAX: usize = 200;

/// Times from a node's last Lease renewal. They exclude the start of the replacement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ExpectedTimes {
    /// Until the node is NotReady and its pods leave their Services.
    pub not_ready: Duration,
    /// Until pods that are [replaceable](is_replaceable) are evicted.
    pub evicted: Duration,
}

/// Whether the holder of the controllers' Lease has fast failover enabled.
pub fn is_enabled(controllers: &Lease) -> bool {
    controllers.meta().annotations.contains_key(ANNOTATION)
}

/// The times with fast failover after a power cut of `node`, or `None` if only the ordinary timers apply to it.
pub fn expected_times(node: &Node, node_count: usize) -> Option<ExpectedTimes> {
    let (probed, not_ready) = match node_count {
        0 | 1 => return None,
        2..=TIMED_NODES_MAX => (OVERDUE, OVERDUE + PROBE_DURATION),
        _ => (DEFAULT_GRACE + OVERDUE, DEFAULT_GRACE),
    };
    can_be_probed(node).then_some(ExpectedTimes { not_ready, evicted: probed + PROBE_DURATION * PROBES_TO_EVICT })
}

/// Whether the node accepts connections and renews its Lease at a known interval.
pub fn can_be_probed(node: &Node) -> bool {
    node::serves_grpc(node) && !node.meta().labels.contains_key(label::BEHIND_NAT)
}

/// Whether the pod is a stateless replica with only the default toleration. `template` is the pod spec of its ReplicaSet, which
/// distinguishes the default from an equal explicit toleration.
pub fn is_replaceable(pod: &Pod, template: &PodSpec) -> bool {
    let seconds = unreachable_toleration(spec(pod)).and_then(|toleration| toleration.toleration_seconds);
    controller_of(pod.meta()).is_some_and(|owner| owner.kind == "ReplicaSet")
        && seconds == Some(DEFAULT_TOLERATION.as_secs().cast_signed())
        && unreachable_toleration(template).is_none()
        && template.node_name.is_empty()
        && spec(pod).resource_claims.is_empty()
        && spec(pod).volumes.iter().all(|volume| volume.volume_source.as_ref().is_none_or(is_stateless))
}

fn unreachable_toleration(spec: &PodSpec) -> Option<&Toleration> {
    let taint = Taint { key: taint::UNREACHABLE.into(), effect: taint::NO_EXECUTE.into(), ..Taint::default() };
    spec.tolerations.iter().find(|toleration| node::tolerates(toleration, &taint))
}

fn is_stateless(source: &VolumeSource) -> bool {
    source.config_map.is_some()
        || source.secret.is_some()
        || source.projected.is_some()
        || source.downward_api.is_some()
        || source.image.is_some()
        || source.empty_dir.is_some()
}
