//! Pods that are assumed on a node and wait for volumes or devices. Preemption requeues them instead of deleting them.
//!
//! See <https://github.com/kubernetes/kubernetes/blob/v1.36.0/pkg/scheduler/framework/preemption/executor.go>.

use std::collections::HashMap;

use parking_lot::Mutex;

pub const PREEMPTED: &str = "the pod was preempted, and will be scheduled again";

/// Whether each waiting pod was preempted, by uid.
#[derive(Debug, Default)]
pub struct WaitingPods(Mutex<HashMap<String, bool>>);

impl WaitingPods {
    pub fn insert(&self, uid: &str) {
        self.0.lock().insert(uid.to_owned(), false);
    }

    pub fn remove(&self, uid: &str) {
        self.0.lock().remove(uid);
    }

    pub fn clear(&self) {
        self.0.lock().clear();
    }

    /// Cancels a pod's binding. Returns false if it is too late for that.
    pub fn preempt(&self, uid: &str) -> bool {
        let mut pods = self.0.lock();
        let Some(is_preempted) = pods.get_mut(uid) else { return false };
        *is_preempted = true;
        true
    }

    pub fn is_preempted(&self, uid: &str) -> bool {
        self.0.lock().get(uid) == Some(&true)
    }

    /// Ends a pod's wait, after which its binding cannot be canceled. Returns false if it was preempted first.
    pub fn finish(&self, uid: &str) -> bool {
        let mut pods = self.0.lock();
        let is_preempted = pods.get(uid) == Some(&true);
        if !is_preempted {
            pods.remove(uid);
        }
        !is_preempted
    }
}
