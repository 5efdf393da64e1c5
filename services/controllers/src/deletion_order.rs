//! The order in which a scale-down deletes pods.
//!
//! See <https://github.com/kubernetes/kubernetes/blob/v1.36.0/pkg/controller/controller_utils.go>.

use std::cmp::Reverse;

use jiff::Timestamp;
use objects::{
    condition,
    pod::{is_scheduled, is_sidecar, phase, spec, status},
};
use proto::{Kind, k8s::core::v1::Pod};

/// The pod with the lowest value is deleted first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DeletionOrder {
    /// Whether it is scheduled, its phase, and whether it is ready.
    pub progress: (bool, u8, bool),
    ready_since: Reverse<i64>,
    /// The highest restart counts of its main containers and of its sidecars.
    restarts: Reverse<[i32; 2]>,
    created_at: Reverse<i64>,
}

impl DeletionOrder {
    pub fn of(pod: &Pod) -> Self {
        let phase = match phase(pod) {
            phase::RUNNING => 2,
            phase::UNKNOWN => 1,
            _ => 0,
        };
        let status = status(pod);
        let ready =
            condition::find(&status.conditions, condition::READY).filter(|ready| ready.status == condition::TRUE);
        let sidecars = status.init_container_statuses.iter().filter(|status| {
            spec(pod).init_containers.iter().any(|container| container.name == status.name && is_sidecar(container))
        });
        Self {
            progress: (is_scheduled(pod), phase, ready.is_some()),
            ready_since: Reverse(
                ready.and_then(|ready| ready.last_transition_time).map_or(i64::MAX, |time| time.seconds),
            ),
            restarts: Reverse([
                status.container_statuses.iter().map(|container| container.restart_count).max().unwrap_or(0),
                sidecars.map(|container| container.restart_count).max().unwrap_or(0),
            ]),
            created_at: Reverse(pod.meta().creation_timestamp.map_or(i64::MAX, |time| time.seconds)),
        }
    }

    /// The order of pods with equal progress, with ages rounded down to a power of two nanoseconds. Similar ages tie, so that
    /// a scale-down does not always empty the zone that was filled last.
    pub fn with_rounded_ages(self, now: Timestamp) -> impl Ord {
        let age = |Reverse(seconds): Reverse<i64>| {
            (now.as_nanosecond() - i128::from(seconds) * 1_000_000_000).checked_ilog2()
        };
        (age(self.ready_since), self.restarts, age(self.created_at))
    }
}
