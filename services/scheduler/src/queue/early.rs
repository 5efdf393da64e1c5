//! Pods that an idle scheduler retries before their backoff ends, because the cluster has changed in their favor.
//!
//! The pods of a group are tried one at a time until one fails, so a change costs at most one failed attempt per group.
//! A pod that fails then waits for its full backoff, so frequent changes at most double the number of attempts.

use std::collections::{BTreeMap, HashMap};

use super::{Group, Position};
use crate::requirements::PodKey;

#[derive(Debug, Default)]
pub(super) struct EarlyRetries {
    groups: HashMap<Group, BTreeMap<Position, PodKey>>,
    group_by_pod: HashMap<PodKey, (Group, Position)>,
    /// The first pod of each group that is not paused.
    heads: BTreeMap<Position, PodKey>,
}

impl EarlyRetries {
    pub(super) fn first(&self) -> Option<&PodKey> {
        self.heads.values().next()
    }

    /// Adds a pod, and resumes its group.
    pub(super) fn insert(&mut self, group: Group, position: Position, key: &PodKey) {
        self.pause(&group);
        self.groups.entry(group.clone()).or_default().insert(position, key.clone());
        self.resume(&group);
        self.group_by_pod.insert(key.clone(), (group, position));
    }

    pub(super) fn remove(&mut self, key: &PodKey) {
        let Some((group, position)) = self.group_by_pod.remove(key) else { return };
        let Some(pods) = self.groups.get_mut(&group) else { return };
        pods.remove(&position);
        if pods.is_empty() {
            self.groups.remove(&group);
        }
        if self.heads.remove(&position).is_some() {
            self.resume(&group);
        }
    }

    pub(super) fn pause(&mut self, group: &Group) {
        if let Some((position, _)) = self.groups.get(group).and_then(|pods| pods.first_key_value()) {
            self.heads.remove(position);
        }
    }

    fn resume(&mut self, group: &Group) {
        if let Some((position, key)) = self.groups.get(group).and_then(|pods| pods.first_key_value()) {
            self.heads.insert(*position, key.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use crate::{cache::ClusterCache, queue::Queue, queueing_hints::Retry, testing::pod};

    #[test]
    fn similar_pods_skip_their_backoff_until_one_fails() {
        let (mut queue, mut cache, now) = (Queue::default(), ClusterCache::default(), Instant::now());
        for name in ["a", "b", "c"] {
            queue.add_or_update(cache.share_template(pod(name).requirements()));
            let failed = queue.pop().unwrap();
            queue.add_unschedulable(&failed.key, now);
        }
        assert!(!queue.has_early());
        queue.requeue_unschedulable(now, |_| Retry::AfterBackoff, |_| false);
        let (bound, failed) = (queue.pop_early().unwrap(), queue.pop_early().unwrap());
        assert_eq!([&*bound.key.name, &*failed.key.name], ["a", "b"]);
        queue.add_unschedulable(&failed.key, now);
        assert!(!queue.has_early());
        queue.back_off(&bound.key, now);
        assert!(!queue.has_early(), "a failed binding always waits for its backoff");
    }

    #[test]
    fn frequent_changes_cause_one_early_retry_per_backoff() {
        let (mut queue, mut now) = (Queue::default(), Instant::now());
        queue.add_or_update(pod("p").requirements());
        for backoff_seconds in [1, 2, 4] {
            let mut attempts = 0;
            for _ in 0..100 {
                if let Some(failed) = queue.pop().or_else(|| queue.pop_early()) {
                    attempts += 1;
                    queue.add_unschedulable(&failed.key, now);
                }
                queue.requeue_unschedulable(now, |_| Retry::AfterBackoff, |_| false);
            }
            let end = queue.next_flush().unwrap();
            assert_eq!((attempts, (end - now).as_secs()), (2, backoff_seconds));
            now = end;
            queue.flush(now);
        }
    }
}
