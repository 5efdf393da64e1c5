//! New pods that the API server in this process has decoded, until their watch events reach a cache (design 0078).

use std::sync::{Arc, LazyLock};

use parking_lot::Mutex;
use proto::{Kind, k8s::core::v1::Pod};

use super::{
    outline::{self, Identity},
    shrink::shrink,
};

/// The encoded size of all waiting pods. Decoded, they take about ten times as much.
const BYTES_MAX: usize = 256 << 10;

static OFFERS: LazyLock<Offers> = LazyLock::new(Offers::default);

/// Offers a pod to the caches of this process, and returns whether it was moved out. `raw` must be its encoding.
///
/// A cache uses the pod only after its own watch has delivered the same bytes, so the pod need not be stored yet.
pub fn offer_pod(pod: &mut Pod, raw: &[u8]) -> bool {
    OFFERS.offer(pod, raw)
}

/// The offered pod that equals the result of decoding and shrinking `raw`.
pub(super) fn take(raw: &[u8]) -> Option<Arc<Pod>> {
    OFFERS.take(raw)
}

#[derive(Default)]
struct Offers(Mutex<Waiting>);

#[derive(Default)]
struct Waiting {
    offers: Vec<Offer>,
    size_bytes: usize,
    /// Whether a cache has received a pod since the last overflow. A process may have no cache of pods.
    is_wanted: bool,
}

struct Offer {
    uid_prefix: Option<[u8; 8]>,
    raw: Arc<[u8]>,
    pod: Arc<Pod>,
}

/// Stored inline, so that a search follows no pointers.
fn prefix_of(uid: &str) -> Option<[u8; 8]> {
    uid.as_bytes().first_chunk().copied()
}

impl Offers {
    fn offer(&self, pod: &mut Pod, raw: &[u8]) -> bool {
        if !self.0.lock().is_wanted {
            return false;
        }
        shrink(pod);
        let (uid_prefix, raw) = (prefix_of(&pod.meta().uid), outline::without_managed_fields(raw));
        let pod = Arc::new(std::mem::take(pod));
        let mut waiting = self.0.lock();
        waiting.size_bytes += raw.len();
        waiting.offers.push(Offer { uid_prefix, raw, pod });
        if waiting.size_bytes > BYTES_MAX {
            // The pods are freed after the lock is released.
            let _unclaimed = std::mem::take(&mut *waiting);
            drop(waiting);
        }
        true
    }

    fn take(&self, raw: &[u8]) -> Option<Arc<Pod>> {
        let identity = Identity::of_bytes(raw);
        let uid_prefix = prefix_of(identity.uid);
        let mut offer = {
            let mut waiting = self.0.lock();
            waiting.is_wanted = true;
            // Each attempt of a create makes an offer, and only the last one was stored.
            let index = waiting.offers.iter().rposition(|offer| offer.uid_prefix == uid_prefix)?;
            let offer = waiting.offers.remove(index);
            waiting.size_bytes -= offer.raw.len();
            offer
        };
        if !outline::has_same_content(&offer.raw, raw) {
            return None;
        }
        identity.resource_version.clone_into(&mut Arc::get_mut(&mut offer.pod)?.meta_mut().resource_version);
        Some(offer.pod)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pod(name: &str, node: &str, version: &str) -> Pod {
        let mut pod = Pod::default();
        pod.spec.get_or_insert_default().node_name = node.into();
        let meta = pod.meta_mut();
        (meta.name, meta.uid, meta.resource_version) = (name.into(), "0123456789".into(), version.into());
        pod
    }

    fn offer(offers: &Offers, name: &str) -> bool {
        let mut new = pod(name, "", "");
        new.meta_mut().managed_fields.push(Default::default());
        let raw = new.encode_vec();
        offers.offer(&mut new, &raw)
    }

    #[test]
    fn offer_is_used_only_for_an_event_with_the_same_content() {
        let offers = Offers::default();
        for (name, node, is_used) in [("web", "", true), ("other", "", false), ("web", "n1", false)] {
            let event = pod(name, node, "7");
            assert!(offers.take(&event.encode_vec()).is_none());
            assert!(offer(&offers, "web"));
            assert_eq!(offers.take(&event.encode_vec()).as_deref(), is_used.then_some(&event));
            assert_eq!(offers.0.lock().size_bytes, 0);
        }
    }

    #[test]
    fn overflow_frees_all_offers_and_declines_more_until_a_cache_receives_a_pod() {
        let (offers, large) = (Offers::default(), "x".repeat(BYTES_MAX / 2));
        for _ in 0..2 {
            assert!(!offer(&offers, "web"));
            assert!(offers.take(&[]).is_none());
            assert!(offer(&offers, &large));
            assert!(offer(&offers, &large));
            assert!(offers.0.lock().offers.is_empty());
        }
    }
}
