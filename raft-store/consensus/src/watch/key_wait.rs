//! Lets the watcher of a single key sleep through the changes of other keys.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use tokio::sync::oneshot;

use super::{RevisionEvents, WatchHub};

/// The sleeping watchers of each key. Each receives the first revision that it must read.
#[derive(Debug, Default)]
pub(super) struct Waiters(BTreeMap<Bytes, Vec<oneshot::Sender<i64>>>);

impl Waiters {
    pub(super) fn wake_changed(&mut self, changes: &RevisionEvents) {
        for waiter in changes.events.iter().filter_map(|event| self.0.remove(&event.kv.as_ref()?.key)).flatten() {
            let _ = waiter.send(changes.revision);
        }
    }

    pub(super) fn wake_all(&mut self, next: i64) {
        for waiter in std::mem::take(&mut self.0).into_values().flatten() {
            let _ = waiter.send(next);
        }
    }
}

/// An entry in [`Waiters`], which is removed on drop.
pub(super) struct KeyWait {
    hub: Arc<WatchHub>,
    key: Bytes,
    pub(super) woken: oneshot::Receiver<i64>,
}

impl KeyWait {
    /// Returns `None` unless `next` is the revision that will be published next.
    pub(super) fn register(hub: &Arc<WatchHub>, key: &Bytes, next: i64) -> Option<KeyWait> {
        let mut ring = hub.ring.write();
        if next != ring.newest() + 1 {
            return None;
        }
        let (waiter, woken) = oneshot::channel();
        ring.waiters.0.entry(key.clone()).or_default().push(waiter);
        Some(KeyWait { hub: hub.clone(), key: key.clone(), woken })
    }
}

impl Drop for KeyWait {
    fn drop(&mut self) {
        self.woken.close();
        let mut ring = self.hub.ring.write();
        let Some(waiters) = ring.waiters.0.get_mut(&self.key) else { return };
        waiters.retain(|waiter| !waiter.is_closed());
        if waiters.is_empty() {
            ring.waiters.0.remove(&self.key);
        }
    }
}

#[cfg(test)]
mod tests {
    use proto::mvccpb::{Event, KeyValue};

    use super::*;
    use crate::watch::BufferLimits;

    fn change(revision: i64, key: &'static str) -> (i64, Vec<Event>) {
        let kv = Some(KeyValue { key: key.into(), ..KeyValue::default() });
        (revision, vec![Event { kv, ..Event::default() }])
    }

    #[test]
    fn waiter_resumes_at_the_first_revision_that_may_change_its_key() {
        let hub = Arc::new(WatchHub::new(BufferLimits::default()));
        let register = |key: &'static str, next| KeyWait::register(&hub, &Bytes::from(key), next);
        let [mut changed, mut unchanged] = ["a", "b"].map(|key| register(key, 1).unwrap());
        drop([register("a", 1), register("c", 1)]);
        assert_eq!(hub.ring.read().waiters.0.values().map(Vec::len).collect::<Vec<_>>(), [1, 1]);
        hub.publish(vec![change(1, "c"), change(2, "a"), change(3, "a")]);
        assert_eq!((changed.woken.try_recv().ok(), unchanged.woken.try_recv().ok()), (Some(2), None));
        assert!(register("a", 3).is_none() && register("a", 5).is_none());
        hub.restart(10);
        assert_eq!(unchanged.woken.try_recv().ok(), Some(4));
    }
}
