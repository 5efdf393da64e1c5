//! The scheduling queue: active pods, pods in backoff, and unschedulable pods.
//!
//! An unschedulable pod is retried after a change that may let it fit, and after five minutes whatever has happened. Each
//! failed attempt lengthens its backoff. The caller passes in the time.

mod early;
mod rounds;

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
    time::{Duration, Instant},
};

use crate::{
    queueing_hints::Retry,
    requirements::{PodKey, PodRequirements},
};

/// An unschedulable pod is retried after this time at the latest, in case a change that helps it was not seen as one.
pub const UNSCHEDULABLE_MAX: Duration = Duration::from_mins(5);

/// How long a pod rests after failed attempts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Backoff {
    /// After the first one; it doubles with each further one.
    pub initial: Duration,
    pub max: Duration,
}

impl Default for Backoff {
    fn default() -> Self {
        Self { initial: Duration::from_secs(1), max: Duration::from_secs(10) }
    }
}

impl Backoff {
    fn after(&self, failures: u32) -> Duration {
        self.initial.saturating_mul(1 << (failures.saturating_sub(1)).min(16)).min(self.max)
    }
}

/// Position among active pods: highest priority first, then the earliest round, then the pod that was added first.
type Position = (Reverse<i32>, u64, u64);

/// Unschedulable pods that a change helps alike: those of one template and profile, by their addresses. A pod with claims of
/// its own is alone.
type Group = (usize, usize, Option<PodKey>);

#[derive(Clone, Debug, PartialEq, Eq)]
enum State {
    Active(Position),
    /// Returned by [`Queue::pop`]. It leaves this state by [`Queue::add_unschedulable`], [`Queue::back_off`] or
    /// [`Queue::remove`].
    InFlight,
    /// Becomes active at this time.
    Backoff(Instant),
    /// Waits since this time for a change that may let it fit.
    Unschedulable(Instant, Group),
}

#[derive(Debug)]
struct Entry {
    pod: PodRequirements,
    state: State,
    /// Failed attempts in a row.
    failures: u32,
    /// Whether the last attempt skipped the backoff. The next one must not.
    was_early: bool,
    /// In the order in which pods were added.
    sequence: u64,
    round: u64,
}

impl Entry {
    fn position(&self) -> Position {
        (Reverse(self.pod.priority), self.round, self.sequence)
    }
}

/// Pods to schedule, each at most once.
#[derive(Debug, Default)]
pub struct Queue {
    times: Backoff,
    entries: HashMap<PodKey, Entry>,
    active: BTreeMap<Position, PodKey>,
    backoff: BTreeSet<(Instant, PodKey)>,
    unschedulable: BTreeSet<(Instant, PodKey)>,
    groups: HashMap<Group, BTreeSet<PodKey>>,
    early: early::EarlyRetries,
    rounds: rounds::Rounds,
    last_sequence: u64,
}

impl Queue {
    pub fn new(times: Backoff) -> Self {
        Self { times, ..Self::default() }
    }

    /// Adds a pod without a node. A queued pod keeps its state unless its requirements have changed.
    pub fn add_or_update(&mut self, pod: PodRequirements) {
        if let Some(entry) = self.entries.get_mut(&pod.key) {
            if entry.pod == pod {
                return;
            }
            let was_in_flight = entry.state == State::InFlight;
            entry.pod = pod;
            if was_in_flight {
                return;
            }
            entry.failures = 0;
            let key = entry.pod.key.clone();
            self.activate(&key);
            return;
        }
        self.last_sequence += 1;
        let (key, round) = (pod.key.clone(), self.rounds.assign(&pod));
        let entry =
            Entry { pod, state: State::InFlight, failures: 0, was_early: false, sequence: self.last_sequence, round };
        self.entries.insert(key.clone(), entry);
        self.activate(&key);
    }

    /// Removes a pod that has a node, has terminated or was deleted.
    pub fn remove(&mut self, key: &PodKey) {
        self.leave_state(key);
        self.entries.remove(key);
    }

    /// Takes the next active pod, which is in flight from then on.
    pub fn pop(&mut self) -> Option<PodRequirements> {
        let ((_, round, _), key) = self.active.pop_first()?;
        self.rounds.advance(round, !self.active.is_empty());
        let entry = self.entries.get_mut(&key).expect("an active pod has an entry");
        (entry.state, entry.was_early) = (State::InFlight, false);
        Some(entry.pod.clone())
    }

    /// Takes a pod that may fit now, although its backoff has not ended. Call this when no pod is active.
    pub fn pop_early(&mut self) -> Option<PodRequirements> {
        let key = self.early.first()?.clone();
        self.leave_state(&key);
        let entry = self.entries.get_mut(&key)?;
        entry.was_early = true;
        Some(entry.pod.clone())
    }

    pub fn has_early(&self) -> bool {
        self.early.first().is_some()
    }

    /// Puts back a pod that fits no node.
    pub fn add_unschedulable(&mut self, key: &PodKey, now: Instant) {
        let Some(entry) = self.in_flight(key) else { return };
        let addresses = (Arc::as_ptr(&entry.pod.template).addr(), Arc::as_ptr(&entry.pod.profile).addr());
        let group = (addresses.0, addresses.1, entry.pod.has_claims().then(|| key.clone()));
        entry.failures += u32::from(!entry.was_early);
        entry.state = State::Unschedulable(now, group.clone());
        self.unschedulable.insert((now, key.clone()));
        self.early.pause(&group);
        self.groups.entry(group).or_default().insert(key.clone());
    }

    /// Puts back a pod whose binding failed: it is retried after its backoff.
    pub fn back_off(&mut self, key: &PodKey, now: Instant) {
        let times = self.times;
        if let Some(entry) = self.in_flight(key) {
            entry.failures += 1;
            let until = now + times.after(entry.failures);
            entry.state = State::Backoff(until);
            self.backoff.insert((until, key.clone()));
        }
    }

    /// Retries the unschedulable pods for which `retry` says so, after their backoff where it does not say now. It is asked
    /// once for all pods that are alike. `waits` tells which of them wait for pods that were evicted for them.
    pub fn requeue_unschedulable(
        &mut self,
        now: Instant,
        retry: impl Fn(&PodRequirements) -> Retry,
        waits: impl Fn(&PodRequirements) -> bool,
    ) {
        let mut requeued: Vec<(PodKey, Retry)> = Vec::new();
        for pods in self.groups.values() {
            let asked = pods.first().map_or(Retry::No, |key| retry(&self.entries[key].pod));
            if asked != Retry::No {
                let helped = pods.iter().filter(|key| asked != Retry::ToPreempt || !waits(&self.entries[*key].pod));
                requeued.extend(helped.map(|key| (key.clone(), asked)));
            }
        }
        requeued.into_iter().for_each(|(key, retry)| self.requeue(&key, retry, now));
    }

    /// Retries an unschedulable pod.
    pub fn requeue(&mut self, key: &PodKey, retry: Retry, now: Instant) {
        let Some(entry) = self.entries.get(key) else { return };
        let State::Unschedulable(since, group) = &entry.state else { return };
        let until = *since + self.times.after(entry.failures);
        let (group, position) = (group.clone(), entry.position());
        let is_early = retry == Retry::AfterBackoff && !entry.was_early;
        match retry {
            Retry::No => {}
            Retry::AfterBackoff | Retry::ToPreempt if until > now => {
                self.leave_state(key);
                self.backoff.insert((until, key.clone()));
                self.entries.get_mut(key).expect("a requeued pod has an entry").state = State::Backoff(until);
                if is_early {
                    self.early.insert(group, position, key);
                }
            }
            Retry::AfterBackoff | Retry::ToPreempt | Retry::Now => self.activate(key),
        }
    }

    /// Retries a pod that waits, whatever it waits for.
    pub fn retry_now(&mut self, key: &PodKey) {
        if self.entries.get(key).is_some_and(|entry| entry.state != State::InFlight) {
            self.activate(key);
        }
    }

    /// Activates the pods whose backoff has ended, and those that were unschedulable for too long.
    pub fn flush(&mut self, now: Instant) {
        let rested = self.backoff.iter().take_while(|(until, _)| *until <= now);
        let left_over = self.unschedulable.iter().take_while(|(since, _)| *since + UNSCHEDULABLE_MAX <= now);
        let due: Vec<PodKey> = rested.chain(left_over).map(|(_, key)| key.clone()).collect();
        due.iter().for_each(|key| self.activate(key));
    }

    /// When [`Queue::flush`] has something to do next.
    pub fn next_flush(&self) -> Option<Instant> {
        let backoff_end = self.backoff.first().map(|(until, _)| *until);
        let left_over = self.unschedulable.first().map(|(since, _)| *since + UNSCHEDULABLE_MAX);
        backoff_end.into_iter().chain(left_over).min()
    }

    pub fn has_active(&self) -> bool {
        !self.active.is_empty()
    }

    pub fn has_unschedulable(&self) -> bool {
        !self.unschedulable.is_empty()
    }

    pub fn get(&self, key: &PodKey) -> Option<&PodRequirements> {
        self.entries.get(key).map(|entry| &entry.pod)
    }

    fn in_flight(&mut self, key: &PodKey) -> Option<&mut Entry> {
        self.entries.get_mut(key).filter(|entry| entry.state == State::InFlight)
    }

    fn activate(&mut self, key: &PodKey) {
        self.leave_state(key);
        let entry = self.entries.get_mut(key).expect("a pod that becomes active has an entry");
        let position = entry.position();
        entry.state = State::Active(position);
        self.active.insert(position, key.clone());
    }

    fn leave_state(&mut self, key: &PodKey) {
        let Some(entry) = self.entries.get_mut(key) else { return };
        match std::mem::replace(&mut entry.state, State::InFlight) {
            State::Active(position) => {
                self.active.remove(&position);
            }
            State::Backoff(until) => {
                self.backoff.remove(&(until, key.clone()));
                self.early.remove(key);
            }
            State::Unschedulable(since, group) => {
                self.unschedulable.remove(&(since, key.clone()));
                if let Some(pods) = self.groups.get_mut(&group) {
                    pods.remove(key);
                    if pods.is_empty() {
                        self.groups.remove(&group);
                    }
                }
            }
            State::InFlight => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cache::ClusterCache;

    fn pod(name: &str, priority: i32) -> PodRequirements {
        crate::testing::pod(name).priority(priority).requirements()
    }

    fn pop_all(queue: &mut Queue) -> Vec<String> {
        std::iter::from_fn(|| queue.pop()).map(|pod| pod.key.name.to_string()).collect()
    }

    #[test]
    fn higher_priority_pops_first_then_the_pod_added_first() {
        let mut queue = Queue::default();
        for (name, priority) in [("a", 0), ("b", 10), ("c", 0), ("d", 10)] {
            queue.add_or_update(pod(name, priority));
        }
        assert_eq!(pop_all(&mut queue), ["b", "d", "a", "c"]);
    }

    #[test]
    fn an_unschedulable_pod_waits_for_a_change_that_may_let_it_fit() {
        let (mut queue, start) = (Queue::default(), Instant::now());
        queue.add_or_update(pod("a", 0));
        let popped = queue.pop().unwrap();
        queue.add_unschedulable(&popped.key, start);

        let later = start + Backoff::default().max;
        queue.flush(later);
        queue.requeue_unschedulable(later, |_| Retry::No, |_| false);
        assert!(!queue.has_active());
        queue.requeue_unschedulable(later, |_| Retry::AfterBackoff, |_| false);
        assert_eq!(pop_all(&mut queue), ["a"]);
    }

    #[test]
    fn a_pod_requeued_during_its_backoff_waits_for_its_end() {
        let (mut queue, start) = (Queue::default(), Instant::now());
        queue.add_or_update(pod("a", 0));
        let popped = queue.pop().unwrap();
        queue.add_unschedulable(&popped.key, start);

        queue.requeue_unschedulable(start, |_| Retry::AfterBackoff, |_| false);
        assert!(!queue.has_active());
        assert_eq!(queue.next_flush(), Some(start + Backoff::default().initial));
        queue.flush(start + Backoff::default().initial);
        assert_eq!(pop_all(&mut queue), ["a"]);
    }

    #[test]
    fn an_unschedulable_pod_is_retried_after_five_minutes_whatever_has_happened() {
        let (mut queue, start) = (Queue::default(), Instant::now());
        queue.add_or_update(pod("a", 0));
        let popped = queue.pop().unwrap();
        queue.add_unschedulable(&popped.key, start);
        let flush = queue.next_flush().unwrap();
        assert_eq!(flush, start + Duration::from_mins(5));
        queue.flush(flush);
        assert_eq!(pop_all(&mut queue), ["a"]);
    }

    #[test]
    fn a_pod_whose_place_is_free_does_not_wait_for_its_backoff() {
        let (mut queue, start) = (Queue::default(), Instant::now());
        queue.add_or_update(pod("a", 0));
        let popped = queue.pop().unwrap();
        queue.add_unschedulable(&popped.key, start);
        queue.requeue_unschedulable(start, |_| Retry::Now, |_| false);
        assert_eq!(pop_all(&mut queue), ["a"]);
    }

    #[test]
    fn backoff_doubles_up_to_a_maximum() {
        let times = Backoff::default();
        let seconds: Vec<u64> = (1..8).map(|failures| times.after(failures).as_secs()).collect();
        assert_eq!(seconds, [1, 2, 4, 8, 10, 10, 10]);
        assert_eq!(times.after(u32::MAX), times.max);
    }

    #[test]
    fn changed_requirements_activate_a_pod_at_once() {
        let (mut queue, start) = (Queue::default(), Instant::now());
        queue.add_or_update(pod("a", 0));
        let popped = queue.pop().unwrap();
        queue.add_unschedulable(&popped.key, start);

        queue.add_or_update(pod("a", 0));
        assert!(!queue.has_active());
        queue.add_or_update(pod("a", 5));
        assert_eq!(pop_all(&mut queue), ["a"]);
    }

    #[test]
    fn a_removed_pod_is_never_requeued() {
        let (mut queue, start) = (Queue::default(), Instant::now());
        queue.add_or_update(pod("a", 0));
        let popped = queue.pop().unwrap();
        queue.remove(&popped.key);
        queue.add_unschedulable(&popped.key, start);
        queue.back_off(&popped.key, start);
        queue.requeue_unschedulable(start + Backoff::default().max, |_| Retry::AfterBackoff, |_| false);
        assert_eq!((pop_all(&mut queue), queue.next_flush()), (Vec::new(), None));
    }

    #[test]
    fn alike_pods_are_asked_about_once_and_woken_together() {
        let (mut queue, start) = (Queue::default(), Instant::now());
        let mut cache = ClusterCache::default();
        for name in ["a", "b", "c", "other"] {
            queue.add_or_update(cache.share_template(pod(name, i32::from(name == "other"))));
        }
        while let Some(popped) = queue.pop() {
            queue.add_unschedulable(&popped.key, start);
        }
        let asked = std::cell::RefCell::new(0);
        let retry = |pod: &PodRequirements| {
            *asked.borrow_mut() += 1;
            if pod.priority == 0 { Retry::ToPreempt } else { Retry::No }
        };
        let later = start + Backoff::default().max;
        queue.requeue_unschedulable(later, retry, |pod| *pod.key.name == *"c");
        assert_eq!((asked.into_inner(), pop_all(&mut queue)), (2, vec!["a".to_owned(), "b".to_owned()]));
    }
}
