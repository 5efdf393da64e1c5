//! Limits concurrent image pulls, and shares the slots among namespaces and registries.
//!
//! A namespace may use all slots while no other needs one. Its pods choose their registry, and with it how long a pull takes,
//! so a namespace that has several slots loses one to a namespace that has none. The same holds for registries, so that one
//! that hangs does not block the others.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::{sync::watch, time::timeout};

/// How long a pull waits for a free slot before it takes one from another pull.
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
    registry: String,
    has_slot: watch::Sender<bool>,
}

/// Removes a pull from the queue when it ends or is canceled.
struct Ticket<'a>(&'a PullSlots, Pull);

impl PullSlots {
    pub fn new(slots: usize) -> Self {
        Self(Mutex::new(Queue { slots: slots.max(1), pulls: Vec::new() }))
    }

    /// Runs `pull` in a slot. If it loses the slot, it is canceled and later started again.
    pub async fn run<F: Future>(&self, namespace: &str, registry: &str, mut pull: impl FnMut() -> F) -> F::Output {
        let (has_slot, mut changes) = watch::channel(false);
        let ticket = Ticket(self, Pull { namespace: namespace.to_owned(), registry: registry.to_owned(), has_slot });
        self.change(|queue| queue.pulls.push(ticket.1.clone()));
        loop {
            while timeout(PREEMPTION_DELAY, changes.wait_for(|has_slot| *has_slot)).await.is_err() {
                self.change(|queue| queue.preempt_for(&ticket.1));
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

    /// The slots in use by the pull's namespace, and by its registry.
    fn shares(&self, pull: &Pull) -> (usize, usize) {
        let of_namespace = self.running().filter(|other| other.namespace == pull.namespace).count();
        (of_namespace, self.running().filter(|other| other.registry == pull.registry).count())
    }

    /// Each free slot goes to the oldest pull with the smallest shares.
    fn grant_free_slots(&self) {
        for _ in self.running().count()..self.slots {
            let waiting = self.pulls.iter().filter(|pull| !*pull.has_slot.borrow());
            let Some(next) = waiting.min_by_key(|pull| self.shares(pull)) else { return };
            next.has_slot.send_replace(true);
        }
    }

    /// Takes the slot of the newest pull with the largest shares, if that serves one more namespace, or one more registry
    /// and as many namespaces. So two pulls never keep canceling each other.
    fn preempt_for(&self, waiting: &Pull) {
        let (own_namespace, own_registry) = self.shares(waiting);
        let must_yield = |pull: &&Pull| {
            let (of_namespace, of_registry) = self.shares(pull);
            let is_fair = own_namespace == 0 || pull.namespace == waiting.namespace;
            (own_namespace == 0 && of_namespace > 1) || (is_fair && own_registry == 0 && of_registry > 1)
        };
        if let Some(newest) = self.running().filter(must_yield).max_by_key(|pull| self.shares(pull)) {
            newest.has_slot.send_replace(false);
            waiting.has_slot.send_replace(true);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::future::join_all;
    use tokio::time::{Instant, sleep};

    use super::*;

    /// The second at which each pull ends. A pull is "NAMESPACE[@REGISTRY]", and the seconds that it takes.
    async fn ends(slots: usize, pulls: &[(&str, u64)]) -> Vec<u64> {
        let (slots, start) = (&PullSlots::new(slots), Instant::now());
        join_all(pulls.iter().map(|&(namespace, seconds)| async move {
            let (namespace, registry) = namespace.split_once('@').unwrap_or((namespace, ""));
            slots.run(namespace, registry, || sleep(Duration::from_secs(seconds))).await;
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

    #[tokio::test(start_paused = true)]
    async fn hanging_registry_does_not_block_another() {
        for healthy in ["b@up", "c@up"] {
            assert_eq!(ends(2, &[("a@down", 1000), ("b@down", 1000), (healthy, 50)]).await, [1000, 1060, 60]);
        }
    }
}
