//! The one exception to the invariants: leader election does not fence, in Forestay as in Kubernetes.
//!
//! A write that arrives when its sender no longer waits for it may repeat what the next leader has done. Preconditions stop
//! most such writes. They cannot stop a creation, or a write that depends on other objects than its own. The cluster must
//! still converge.

use std::time::Duration;

use super::{host::Process, system::elapsed};

/// From the end of a term to the earliest start of another leader's.
const HANDOVER: Duration = Duration::from_secs(2);

/// Whose late write may violate which invariant.
const EXCEPTIONS: &[(&str, &str)] = &[
    ("/attachdetach-controller", "volume"),
    ("/cronjob-controller", "schedule"),
    ("/daemon-set-controller", "replicas"),
    ("/job-controller", "job index"),
    ("/job-controller", "parallelism"),
    ("/replicaset-controller", "replicas"),
    ("/service-controller", "address"),
    ("scheduler-", "node capacity"),
];

tokio::task_local! {
    /// Of the write that is being served.
    pub static SENDER: Sender;
}

#[derive(Clone)]
pub struct Sender {
    /// "controllers-1/job-controller"
    pub name: String,
    pub process: Process,
    pub sent: Duration,
}

impl Sender {
    /// Whether another leader may be at work by now.
    pub fn is_late(&self) -> bool {
        let has_restarted =
            self.process.crashed.is_triggered() && !self.process.host.state.lock().crashed.is_triggered();
        has_restarted || elapsed() - self.sent >= HANDOVER
    }

    /// The invariants that its write may violate, if that is applied now.
    pub fn exceptions(&self) -> Vec<&'static str> {
        let own = EXCEPTIONS.iter().filter(|(writer, _)| self.name.contains(writer) && self.is_late());
        own.map(|(_, invariant)| *invariant).collect()
    }
}
