//! The pending triggers of a pod worker. Equal ones are merged, so none has to be dropped.

use parking_lot::Mutex;
use tokio::sync::Notify;

/// Why a worker must look at its pod again, besides changes of the pod itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trigger {
    /// The runtime reported a change.
    RuntimeChanged,
    /// A ConfigMap or Secret of the pod changed, or a token is due.
    ConfigChanged,
    /// Images were imported.
    ImagesArrived,
    /// The periodic check of the pod's volumes is due.
    Resync,
}

#[derive(Default)]
pub struct Triggers {
    /// Newest first.
    pending: Mutex<Vec<Trigger>>,
    added: Notify,
}

impl Triggers {
    pub fn add(&self, trigger: Trigger) {
        let mut pending = self.pending.lock();
        if !pending.contains(&trigger) {
            pending.insert(0, trigger);
            self.added.notify_one();
        }
    }

    /// Cancel-safe.
    pub async fn next(&self) -> Trigger {
        loop {
            if let Some(trigger) = self.pending.lock().pop() {
                return trigger;
            }
            self.added.notified().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn burst_of_one_trigger_does_not_drop_another() {
        let triggers = Triggers::default();
        (0..100).for_each(|_| triggers.add(Trigger::RuntimeChanged));
        triggers.add(Trigger::ConfigChanged);
        let received: Vec<_> = std::iter::from_fn(|| triggers.next().now_or_never()).collect();
        assert_eq!(received, [Trigger::RuntimeChanged, Trigger::ConfigChanged]);
    }
}
