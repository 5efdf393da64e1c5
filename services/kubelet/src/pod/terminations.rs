//! Counts the ends of containers, for `/metrics`.

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;
use proto::k8s::core::v1::{ContainerStatus, Pod};

use super::{
    snapshot::{ephemeral_containers, spec, status},
    status::{container_id, termination_reason},
};
use crate::runtime::Container;

/// How a container has ended. Pods cannot make up values: there are a few thousand of these at most.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Termination {
    pub container_type: &'static str,
    pub exit_code: i32,
    pub reason: &'static str,
}

/// How often containers have ended in each way. A handle; clones share their state.
#[derive(Clone, Debug, Default)]
pub struct Terminations(Arc<Mutex<BTreeMap<Termination, u64>>>);

impl Terminations {
    /// Counts a dead container, unless an earlier kubelet has reported its end. Follows `updateStatusInternal`.
    pub fn add(&self, pod: &Pod, dead: &Container) {
        let known = status(pod);
        let reported = [&known.init_container_statuses, &known.container_statuses, &known.ephemeral_container_statuses];
        let is_counted = |status: &ContainerStatus| {
            let states = [&status.state, &status.last_state].into_iter().flatten();
            let mut ends = states.filter_map(|state| state.terminated.as_ref());
            let is_older = i64::from(dead.attempt) < i64::from(status.restart_count);
            status.name == dead.name && (is_older || ends.any(|end| end.container_id == container_id(dead)))
        };
        if reported.into_iter().flatten().any(is_counted) {
            return;
        }
        let container_type = if spec(pod).init_containers.iter().any(|init| init.name == dead.name) {
            "init_container"
        } else if ephemeral_containers(spec(pod)).any(|ephemeral| ephemeral.name == dead.name) {
            "ephemeral_container"
        } else {
            "container"
        };
        let termination = Termination { container_type, exit_code: dead.exit_code, reason: termination_reason(dead) };
        *self.0.lock().entry(termination).or_default() += 1;
    }

    pub fn all(&self) -> Vec<(Termination, u64)> {
        self.0.lock().iter().map(|(termination, count)| (*termination, *count)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pod::fixture::{PodFixture, pod};

    #[test]
    fn ends_that_the_api_knows_are_not_counted_again() {
        let terminations = Terminations::default();
        let count = |fixture: &PodFixture| {
            fixture.state.containers.iter().for_each(|dead| terminations.add(&fixture.pod, dead));
        };
        let ended = pod(&["a"]).init("i").sandbox().exited("i", 0).exited("a", 139).exited("a", 139);
        count(&ended);
        count(&ended.status_reported());
        let shown = |(end, count): (Termination, u64)| (end.container_type, end.exit_code, end.reason, count);
        let counted: Vec<_> = terminations.all().into_iter().map(shown).collect();
        assert_eq!(counted, [("container", 139, "Error", 2), ("init_container", 0, "Completed", 1)]);
    }
}
