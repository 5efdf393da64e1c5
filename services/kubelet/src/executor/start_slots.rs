//! Start slots limit how many containers start at the same time: more than there are cores slow down each other.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::oneshot;

/// A start that takes longer is waiting for something other than the CPU, such as a hook of a device.
pub const HOLD_MAX: Duration = Duration::from_secs(20);
/// The same for a start that calls CNI plugins.
pub const CNI_HOLD_MAX: Duration = Duration::from_secs(3);

/// What waits for a slot. Containers come before sandboxes: so the first of many new pods are ready soon, and do not wait
/// for the sandboxes of all others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    Container,
    Sandbox,
}

#[derive(Clone, Debug)]
pub struct StartSlots(Arc<Mutex<Queue>>);

#[derive(Debug)]
struct Queue {
    free: usize,
    containers: VecDeque<oneshot::Sender<StartSlot>>,
    sandboxes: VecDeque<oneshot::Sender<StartSlot>>,
}

/// Dropping it lets the next one start.
#[derive(Debug)]
pub struct StartSlot(Option<StartSlots>);

impl StartSlots {
    pub fn new(count: usize) -> Self {
        Self(Arc::new(Mutex::new(Queue { free: count, containers: VecDeque::new(), sandboxes: VecDeque::new() })))
    }

    /// Waits for a slot. Those who wait for the same get theirs in order.
    pub async fn acquire(&self, start: Start) -> StartSlot {
        let turn = {
            let mut queue = self.0.lock();
            if queue.free > 0 {
                queue.free -= 1;
                return StartSlot(Some(self.clone()));
            }
            let (sender, turn) = oneshot::channel();
            match start {
                Start::Container => queue.containers.push_back(sender),
                Start::Sandbox => queue.sandboxes.push_back(sender),
            }
            turn
        };
        // The queue lives as long as this handle, and drops nobody who waits.
        turn.await.unwrap_or(StartSlot(None))
    }

    /// Hands a slot to the next one who still waits for it.
    fn release(&self) {
        loop {
            let next = {
                let mut queue = self.0.lock();
                let next = queue.containers.pop_front().or_else(|| queue.sandboxes.pop_front());
                if next.is_none() {
                    queue.free += 1;
                }
                next
            };
            let Some(next) = next else { return };
            match next.send(StartSlot(Some(self.clone()))) {
                Ok(()) => return,
                Err(mut unwanted) => unwanted.0 = None,
            }
        }
    }
}

impl StartSlot {
    /// Runs `work` to its end, but releases the slot after `limit`, so that a hanging start does not block other pods.
    pub async fn hold<T>(&mut self, limit: Duration, mut work: BoxFuture<'_, T>) -> T {
        if let Ok(output) = tokio::time::timeout(limit, &mut work).await {
            return output;
        }
        *self = Self(None);
        work.await
    }
}

impl Drop for StartSlot {
    fn drop(&mut self) {
        if let Some(slots) = self.0.take() {
            slots.release();
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test]
    async fn containers_start_before_the_sandboxes_that_waited_longer() {
        let slots = StartSlots::new(1);
        let first = slots.acquire(Start::Sandbox).await;
        let mut sandbox = Box::pin(slots.acquire(Start::Sandbox));
        let mut gone = Box::pin(slots.acquire(Start::Container));
        let mut container = Box::pin(slots.acquire(Start::Container));
        for waiting in [&mut sandbox, &mut gone, &mut container] {
            assert!(waiting.now_or_never().is_none());
        }
        // It has its slot when it gives up, and the next one gets it.
        drop(first);
        drop(gone);
        assert!(sandbox.as_mut().now_or_never().is_none());
        drop(container.await);
        drop(sandbox.await);
        assert!(slots.acquire(Start::Sandbox).now_or_never().is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn hanging_start_releases_its_slot() {
        let (slots, began) = (StartSlots::new(1), tokio::time::Instant::now());
        let mut slot = slots.acquire(Start::Sandbox).await;
        let next = async {
            let _slot = slots.acquire(Start::Container).await;
            began.elapsed()
        };
        let ((), waited) = tokio::join!(slot.hold(CNI_HOLD_MAX, tokio::time::sleep(HOLD_MAX).boxed()), next);
        assert_eq!((waited, began.elapsed()), (CNI_HOLD_MAX, HOLD_MAX));
    }
}
