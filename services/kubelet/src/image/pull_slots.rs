//! Limits concurrent image pulls, and shares the slots among namespaces.
//!
//! A namespace may use all slots while no other needs one. Its pods choose their registry, and with it how long a pull takes,
//! so a namespace that has several slots loses one to a namespace that has none.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::{sync::watch, time::timeout};

/// How long a pull waits for a free slot before it takes one from another namespace.
const PREEMPTION_DELAY: Duration = Duration::from_secs(10);

pub struct PullSlots(Mutex<Queue>);

struct Queue {
    slots: usize,
    /// Running and waiting pulls, oldest first.
    pulls: Vec<Pull>,
}

#[derive(Clone)]
struct Pull {
    namespace: String,
    has_slot: watch::Sender<bool>,
}

/// Removes a pull from the queue when it ends or is canceled.
struct Ticket<'a>(&'a PullSlots, Pull);

impl PullSlots {
    pub fn new(slots: usize) -> Self {
        Self(Mutex::new(Queue { slots: slots.max(1), pulls: Vec::new() }))
    }

    /// Runs `pull` in a slot. If it loses the slot, it is canceled and later started again.
    pub async fn run<F: Future>(&self, namespace: &str, mut pull: impl FnMut() -> F) -> F::Output {
        let (has_slot, mut changes) = watch::channel(false);
        let ticket = Ticket(self, Pull { namespace: namespace.to_owned(), has_slot });
        self.change(|queue| queue.pulls.push(ticket.1.clone()));
        loop {
            while timeout(PREEMPTION_DELAY, changes.wait_for(|has_slot| *has_slot)).await.is_err() {
                self.change(|queue| queue.preempt_for(namespace));
            }
            tokio::select! {
                output = pull() => return output,
                _ = changes.wait_for(|has_slot| !has_slot) => {}
            }
        }
    }

    fn change(&self, change: impl FnOnce(&mut Queue)) {
        let mut queue = self.0.lock();
        change(&mut queue);
        queue.grant_free_slots();
    }
}

impl Drop for Ticket<'_> {
    fn drop(&mut self) {
        self.0.change(|queue| queue.pulls.retain(|pull| !pull.has_slot.same_channel(&self.1.has_slot)));
    }
}

impl Queue {
    fn running(&self) -> impl Iterator<Item = &Pull> {
        self.pulls.iter().filter(|pull| *pull.has_slot.borrow())
    }

    fn slots_of(&self, namespace: &str) -> usize {
        self.running().filter(|pull| pull.namespace == namespace).count()
    }

    /// Each free slot goes to the oldest pull of the namespaces that have the fewest.
    fn grant_free_slots(&self) {
        for _ in self.running().count()..self.slots {
            let waiting = self.pulls.iter().filter(|pull| !*pull.has_slot.borrow());
            let Some(next) = waiting.min_by_key(|pull| self.slots_of(&pull.namespace)) else { return };
            next.has_slot.send_replace(true);
        }
    }

    /// Frees the slot of the newest pull of the namespace that has the most, but never its last one.
    fn preempt_for(&self, namespace: &str) {
        if self.slots_of(namespace) == 0
            && let Some(newest) = self.running().max_by_key(|pull| self.slots_of(&pull.namespace))
            && self.slots_of(&newest.namespace) > 1
        {
            newest.has_slot.send_replace(false);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::future::join_all;
    use tokio::time::{Instant, sleep};

    use super::*;

    /// The second at which each pull ends. A pull is its namespace, and the seconds that it takes.
    async fn ends(slots: usize, pulls: &[(&str, u64)]) -> Vec<u64> {
        let (slots, start) = (&PullSlots::new(slots), Instant::now());
        join_all(pulls.iter().map(|&(namespace, seconds)| async move {
            slots.run(namespace, || sleep(Duration::from_secs(seconds))).await;
            start.elapsed().as_secs()
        }))
        .await
    }

    #[tokio::test(start_paused = true)]
    async fn one_namespace_alone_uses_all_slots() {
        assert_eq!(ends(2, &[("a", 100); 3]).await, [100, 100, 200]);
    }

    #[tokio::test(start_paused = true)]
    async fn slow_pulls_of_one_namespace_do_not_block_another() {
        assert_eq!(ends(2, &[("a", 1000), ("a", 1000), ("a", 1000), ("b", 1)]).await, [1000, 1011, 2000, 11]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_namespace_keeps_its_last_slot() {
        assert_eq!(ends(2, &[("a", 100), ("b", 200), ("c", 1)]).await, [100, 200, 101]);
    }
}
