//! Keeps a panic to the pod that was being scheduled.

use std::time::Instant;

use api_client::panics;

use super::PANICS;
use crate::{cache::ClusterCache, pod_status::PendingUpdates, queue::Queue, requirements::PodRequirements};

/// Runs one attempt to schedule a pod that is in flight. After a panic the pod holds no place on a node, its condition says what
/// has happened, and it is retried after its backoff.
pub(super) fn attempt(
    cache: &mut ClusterCache,
    queue: &mut Queue,
    status_updates: &PendingUpdates,
    pod: &PodRequirements,
    schedule: impl FnOnce(&mut ClusterCache, &mut Queue),
) {
    let Err(panic) = panics::contain(PANICS, &pod.key, || schedule(cache, queue)) else { return };
    // What could not be added may not be removable either.
    let _ = panics::contain(PANICS, &pod.key, || cache.forget(&pod.key, &pod.uid));
    cache.nominations.clear(&pod.key);
    status_updates.aborted(&pod.key, &pod.uid, panic.to_string(), None);
    queue.back_off(&pod.key, Instant::now());
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{queue::Backoff, testing::pod};

    #[test]
    fn a_pod_whose_scheduling_panics_backs_off_and_the_next_one_has_its_turn() {
        let (mut cache, mut queue) = (ClusterCache::default(), Queue::new(Backoff::default()));
        queue.add_or_update(pod("bad").requirements());
        queue.add_or_update(pod("good").requirements());
        let bad = queue.pop().unwrap();
        attempt(&mut cache, &mut queue, &PendingUpdates::default(), &bad, |cache, _| {
            cache.assume(&bad, "n1");
            panic!("test");
        });
        assert!(!cache.is_assumed(&bad.key, &bad.uid));
        assert_eq!(panics::counts()[PANICS], 1);
        assert_eq!(&*queue.pop().unwrap().key.name, "good");
        assert!(queue.pop().is_none());
        queue.flush(queue.next_flush().unwrap());
        assert_eq!(&*queue.pop().unwrap().key.name, "bad");
    }
}
