//! Events about the volumes of a pod.

use api_client::events::{EventRecord, Recorder, reference};
use proto::k8s::core::v1::{ObjectReference, PersistentVolumeClaim, Pod};

#[derive(Clone)]
pub(crate) struct PodEvents {
    recorder: Option<Recorder>,
    pod: ObjectReference,
}

impl PodEvents {
    pub fn new(recorder: Option<&Recorder>, pod: &Pod) -> Self {
        Self { recorder: recorder.cloned(), pod: reference(pod) }
    }

    pub fn record(&self, r#type: &str, reason: &str, message: String) {
        if let Some(recorder) = &self.recorder {
            let regarding = self.pod.clone();
            recorder.record(EventRecord { regarding, r#type: r#type.to_owned(), reason: reason.to_owned(), message });
        }
    }

    /// Records the same event for the pod and its claim.
    pub fn record_with_claim(&self, claim: &PersistentVolumeClaim, r#type: &str, reason: &str, message: String) {
        if let Some(recorder) = &self.recorder {
            recorder.event(claim, r#type, reason, message.as_str());
        }
        self.record(r#type, reason, message);
    }
}
