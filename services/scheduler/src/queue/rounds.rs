//! Round robin between namespaces, so that the backlog of one does not delay another's pods of the same priority.

use std::{collections::HashMap, sync::Arc};

use crate::requirements::PodRequirements;

/// The pods of one namespace in a round. Consecutive pods of one template are the cheapest to schedule.
const PODS_PER_ROUND: u64 = 64;

#[derive(Debug, Default)]
pub(super) struct Rounds {
    /// The latest round from which a pod was taken. New pods never get an earlier one, so retried pods stay ahead of them.
    current: u64,
    /// The next free place of each namespace and priority, counted from the start of the first round.
    next_places: HashMap<(Arc<str>, i32), u64>,
}

impl Rounds {
    /// Returns the round of a new pod.
    pub(super) fn assign(&mut self, pod: &PodRequirements) -> u64 {
        let next = self.next_places.entry((pod.key.namespace.clone(), pod.priority)).or_default();
        let place = (*next).max(self.current * PODS_PER_ROUND);
        *next = place + 1;
        place / PODS_PER_ROUND
    }

    /// Records that a pod of `round` was taken. Once the backlog has ended, all namespaces are equal again.
    pub(super) fn advance(&mut self, round: u64, has_backlog: bool) {
        if round > self.current || !has_backlog {
            self.current = self.current.max(round);
            self.next_places.retain(|_, next| has_backlog && *next > round * PODS_PER_ROUND);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use crate::{queue::Queue, testing::pod};

    fn backlog(priority: i32) -> Queue {
        let mut queue = Queue::default();
        for number in 0..200 {
            queue.add_or_update(pod(&format!("web-{number}")).priority(priority).requirements());
        }
        queue
    }

    /// The number of pods that are taken before a new pod of another namespace.
    fn pods_ahead(mut queue: Queue) -> Option<usize> {
        queue.add_or_update(pod("small").namespace("other").requirements());
        std::iter::from_fn(|| queue.pop()).position(|next| &*next.key.name == "small")
    }

    #[test]
    fn backlog_delays_another_namespace_by_one_round_unless_its_priority_is_higher() {
        assert_eq!((pods_ahead(backlog(0)), pods_ahead(backlog(1))), (Some(64), Some(200)));
    }

    #[test]
    fn retried_pods_stay_ahead_of_new_ones() {
        let mut queue = backlog(0);
        let failed: Vec<_> = std::iter::from_fn(|| queue.pop()).collect();
        for failed in failed {
            queue.add_unschedulable(&failed.key, Instant::now());
            queue.retry_now(&failed.key);
        }
        assert_eq!(pods_ahead(queue), Some(200));
    }
}
