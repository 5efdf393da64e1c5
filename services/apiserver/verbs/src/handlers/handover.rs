//! Hands new pods to the caches of this process, which would otherwise decode them again.

use apiserver_kinds::Draft;
use proto::k8s::core::v1::Pod;

use super::Api;

pub(super) type PodReceiver = fn(&mut Pod, &[u8]) -> bool;

impl Api {
    /// Offers each new pod and its encoding to `receiver`, which returns whether it moved the pod out. The first receiver stays.
    ///
    /// The offer precedes the write, because the watch event can arrive before the store's response. The write may still fail.
    pub fn offer_new_pods_to(&self, receiver: PodReceiver) {
        self.pod_receiver.get_or_init(|| receiver);
    }

    /// Returns whether the draft has lost its content to the receiver.
    pub(super) fn hand_over(&self, draft: &mut Draft, raw: &[u8]) -> bool {
        let Some(receiver) = self.pod_receiver.get() else { return false };
        draft.object_mut().as_kind_mut::<Pod>().is_some_and(|pod| receiver(pod, raw))
    }
}
