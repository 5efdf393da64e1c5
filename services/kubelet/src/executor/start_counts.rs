//! Counts the starts of pods, for `/metrics`.

use std::sync::Arc;

use parking_lot::Mutex;

use crate::pod::plan::Action;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Starts {
    pub pods: u64,
    pub errors: u64,
    pub user_namespaced_pods: u64,
    pub user_namespaced_errors: u64,
}

/// A handle; clones share their state.
#[derive(Clone, Debug, Default)]
pub struct StartCounts(Arc<Mutex<Starts>>);

impl StartCounts {
    /// Follows `SyncPod`: a user namespace mostly fails in the pod's containers, so their first attempts count, too.
    pub fn add(&self, action: &Action, has_user_namespace: bool, has_failed: bool) {
        let is_sandbox = matches!(action, Action::StartSandbox { .. });
        let is_first = is_sandbox || matches!(action, Action::StartContainer { attempt: 0, .. });
        let mut starts = self.0.lock();
        starts.pods += u64::from(is_sandbox);
        starts.errors += u64::from(is_sandbox && has_failed);
        starts.user_namespaced_pods += u64::from(is_sandbox && has_user_namespace);
        starts.user_namespaced_errors += u64::from(is_first && has_user_namespace && has_failed);
    }

    pub fn get(&self) -> Starts {
        *self.0.lock()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_containers_count_only_at_the_start_of_a_pod_with_a_user_namespace() {
        let counts = StartCounts::default();
        let container = |attempt| Action::StartContainer { name: "a".into(), attempt, failures: 0 };
        for has_user_namespace in [false, true] {
            for has_failed in [false, true] {
                for action in [Action::StartSandbox { attempt: 0, is_retry: false }, container(0), container(1)] {
                    counts.add(&action, has_user_namespace, has_failed);
                }
            }
        }
        assert_eq!(counts.get(), Starts { pods: 4, errors: 2, user_namespaced_pods: 2, user_namespaced_errors: 2 });
    }
}
