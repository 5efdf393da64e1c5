//! What has changed about a Service since it was last observed. Pure.

use jiff::Timestamp;
use objects::condition;
use proto::k8s::{core::v1::Pod, meta::v1::ObjectMeta};

use crate::time::instant;

/// Proxies measure their latency from this time.
pub const TRIGGER_TIME: &str = "endpoints.kubernetes.io/last-change-trigger-time";

#[derive(Clone, Copy, Debug, Default)]
pub struct Trigger {
    /// The creation of the Service, or the earliest change of a pod's readiness. Other changes have no time.
    pub time: Option<Timestamp>,
    /// Whether the topology mode was switched on or off.
    pub is_mode_changed: bool,
}

impl Trigger {
    pub fn add_readiness_change(&mut self, pod: &Pod) {
        let ready = objects::pod::status(pod).conditions.iter().find(|it| it.r#type == condition::READY);
        let changed = ready.and_then(|ready| ready.last_transition_time.as_ref()).map(instant);
        self.time = self.time.into_iter().chain(changed).min();
    }

    /// Annotates an object that is being written anyway.
    pub fn annotate(self, meta: &mut ObjectMeta) {
        match self.time {
            Some(time) => meta.annotations.insert(TRIGGER_TIME.to_owned(), time.to_string()),
            None => meta.annotations.remove(TRIGGER_TIME),
        };
    }
}
