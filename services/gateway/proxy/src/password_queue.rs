//! Shares half of one core for password hashing. Namespaces take turns, and so do the clients of each namespace.

use std::{
    collections::HashMap,
    net::IpAddr,
    sync::{Arc, Weak},
    time::Instant,
};

use parking_lot::Mutex;
use tokio::sync::{OwnedMutexGuard, oneshot};

use crate::{budget::Holder, password};

/// Tokio's mutex serves its waiters in order.
type Queue = tokio::sync::Mutex<()>;
/// A namespace, or one of its clients.
type QueueKey = (Arc<str>, Option<IpAddr>);

#[derive(Default)]
pub struct PasswordQueue {
    all: Arc<Queue>,
    /// Only waiting requests keep these alive, and the memory budget bounds those.
    queues: Mutex<HashMap<QueueKey, Weak<Queue>>>,
}

pub struct StoredPassword {
    hash: String,
    /// The fingerprint of the password that was last accepted.
    accepted: Mutex<Vec<u8>>,
}

impl StoredPassword {
    pub fn new(hash: String) -> Arc<Self> {
        Arc::new(Self { hash, accepted: Mutex::default() })
    }

    fn has_accepted(&self, fingerprint: &[u8]) -> bool {
        self.accepted.lock().as_slice() == fingerprint
    }
}

impl PasswordQueue {
    pub async fn verify(&self, holder: &Holder, stored: Arc<StoredPassword>, offered: Vec<u8>) -> bool {
        let fingerprint = password::fingerprint(&offered);
        if stored.has_accepted(&fingerprint) {
            return true;
        }
        let client = self.queue(holder, Some(holder.client)).lock_owned().await;
        // A browser sends many requests at once.
        if stored.has_accepted(&fingerprint) {
            return true;
        }
        let (turn, (sender, receiver)) = (self.turn(holder).await, oneshot::channel());
        // The thread holds the turn, so that canceling a request does not start another hash early.
        tokio::task::spawn_blocking(move || {
            let started = Instant::now();
            let is_valid = password::verify(&offered, &stored.hash);
            if is_valid {
                *stored.accepted.lock() = fingerprint;
            }
            drop(client);
            let _ = sender.send(is_valid);
            std::thread::sleep(started.elapsed());
            drop(turn);
        });
        receiver.await.unwrap_or(false)
    }

    async fn turn(&self, holder: &Holder) -> [OwnedMutexGuard<()>; 2] {
        let namespace = self.queue(holder, None).lock_owned().await;
        [self.all.clone().lock_owned().await, namespace]
    }

    fn queue(&self, holder: &Holder, client: Option<IpAddr>) -> Arc<Queue> {
        let mut queues = self.queues.lock();
        if queues.len() == queues.capacity() {
            queues.retain(|_, queue| queue.strong_count() > 0);
        }
        let entry = queues.entry((holder.namespace.clone(), client)).or_default();
        let queue = entry.upgrade().unwrap_or_default();
        *entry = Arc::downgrade(&queue);
        queue
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures::FutureExt;

    use super::*;

    fn holder(namespace: &str) -> Holder {
        Holder::new(namespace.into(), Arc::default(), IpAddr::from([192, 0, 2, 1]))
    }

    #[tokio::test]
    async fn namespaces_take_turns() {
        let (queue, greedy, shop) = (PasswordQueue::default(), holder("greedy"), holder("shop"));
        let running = queue.turn(&greedy).await;
        let (mut earlier, mut later) = (pin!(queue.turn(&greedy)), pin!(queue.turn(&shop)));
        assert!(earlier.as_mut().now_or_never().is_none() && later.as_mut().now_or_never().is_none());
        drop(running);
        assert!(earlier.now_or_never().is_none() && later.now_or_never().is_some());
    }

    #[tokio::test]
    async fn accepted_password_skips_the_queue() {
        let (queue, shop, stored) = (PasswordQueue::default(), holder("shop"), StoredPassword::new("{PLAIN}a".into()));
        assert!(queue.verify(&shop, stored.clone(), b"a".to_vec()).await);
        let _running = queue.turn(&shop).await;
        assert_eq!(queue.verify(&shop, stored.clone(), b"a".to_vec()).now_or_never(), Some(true));
        assert_eq!(queue.verify(&shop, stored, b"b".to_vec()).now_or_never(), None);
    }
}
