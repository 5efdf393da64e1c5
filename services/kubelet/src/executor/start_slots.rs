//! Start slots limit how many containers start at the same time: more than there are cores slow down each other.

use std::{collections::VecDeque, sync::Arc};

use parking_lot::Mutex;
use tokio::sync::oneshot;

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
}
