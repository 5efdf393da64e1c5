//! [`Window`]: limits the pods that were created or deleted and still wait for the scheduler or their nodes. Pure.

use std::{
    collections::{BTreeMap, VecDeque},
    ops::Range,
    time::Duration,
};

use tokio::time::Instant;

/// The window has this many slots, plus one for each that was released during the last `RATE_PERIOD`.
pub(super) const SLOTS_MIN: usize = 128;
const RATE_PERIOD: Duration = Duration::from_millis(250);
/// Slots are granted in batches, so that their writes share a round of the store.
pub(super) const BATCH: usize = 8;
/// Shorter than `RATE_PERIOD`, so that the window keeps growing while no pod starts.
pub(super) const TIMEOUT_MIN: Duration = Duration::from_millis(100);
const TIMEOUT_MAX: Duration = Duration::from_secs(2);
/// The number and age of the startup times that determine the timeout.
const SAMPLES_MAX: usize = 16;
const SAMPLE_AGE_MAX: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct Window {
    /// When each slot was taken. Older slots have lower numbers.
    held: BTreeMap<u64, Instant>,
    next_slot: u64,
    releases: VecDeque<Instant>,
    /// When each of the latest pods started, and how long it had waited.
    samples: VecDeque<(Instant, Duration)>,
}

impl Window {
    /// Takes a batch of slots. If the window is full, returns when its oldest slot times out.
    pub(super) fn take_batch(&mut self, now: Instant) -> Result<Range<u64>, Instant> {
        let timeout = self.timeout(now);
        while let Some(oldest) = self.held.first_entry().filter(|oldest| *oldest.get() + timeout <= now) {
            let end = oldest.remove() + timeout;
            if now - end < RATE_PERIOD {
                self.releases.push_back(now);
            }
        }
        let outdated = self.releases.partition_point(|time| now - *time >= RATE_PERIOD);
        self.releases.drain(..outdated);
        if self.held.len() + BATCH > SLOTS_MIN + self.releases.len() {
            return Err(self.held.values().next().map_or(now, |oldest| *oldest + timeout));
        }
        let first = self.next_slot;
        for _ in 0..BATCH {
            self.take(now);
        }
        Ok(first..self.next_slot)
    }

    /// Takes a slot even if the window is full.
    pub(super) fn take(&mut self, now: Instant) -> u64 {
        self.held.insert(self.next_slot, now);
        self.next_slot += 1;
        self.next_slot - 1
    }

    /// Returns a slot without growing the window.
    pub(super) fn cancel(&mut self, slot: u64) {
        self.held.remove(&slot);
    }

    pub(super) fn release(&mut self, slot: u64, now: Instant) {
        if self.held.remove(&slot).is_some() {
            self.releases.push_back(now);
        }
    }

    pub(super) fn record_startup(&mut self, waited: Duration, now: Instant) {
        self.samples.truncate(SAMPLES_MAX - 1);
        self.samples.push_front((now, waited));
    }

    /// A pod that takes twice the median time is not waiting in a shared queue: its node may be dead.
    fn timeout(&self, now: Instant) -> Duration {
        let recent = self.samples.iter().filter(|(time, _)| now - *time < SAMPLE_AGE_MAX);
        let mut waits: Vec<Duration> = recent.map(|(_, waited)| *waited).collect();
        waits.sort_unstable();
        waits.get(waits.len() / 2).map_or(TIMEOUT_MIN, |median| (*median * 2).clamp(TIMEOUT_MIN, TIMEOUT_MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PODS: u64 = 4000;

    /// Creates up to 2,000 pods a second. Nodes start one every `start_ms`, and never start those that are stuck.
    /// Returns the total time and the longest startup time in milliseconds.
    fn roll_out(start_ms: u64, is_stuck: fn(u64) -> bool) -> (u64, u64) {
        let (mut window, began) = (Window::default(), Instant::now());
        let (mut waiting, mut elapsed, mut longest) = (VecDeque::<(u64, u64)>::new(), 0_u64, 0_u64);
        while window.next_slot < PODS || !waiting.is_empty() {
            let now = began + Duration::from_millis(elapsed);
            if window.next_slot < PODS && elapsed.is_multiple_of(4) {
                let slots = window.take_batch(now).unwrap_or_default();
                waiting.extend(slots.filter(|slot| !is_stuck(*slot)).map(|slot| (slot, elapsed)));
            }
            if elapsed.is_multiple_of(start_ms)
                && let Some((slot, created)) = waiting.pop_front()
            {
                window.release(slot, now);
                window.record_startup(Duration::from_millis(elapsed - created), now);
                longest = longest.max(elapsed - created);
            }
            elapsed += 1;
        }
        (elapsed, longest)
    }

    #[test]
    fn slow_nodes_stay_busy_with_a_short_backlog() {
        let (total, longest) = roll_out(2, |_| false);
        assert!(total <= PODS * 2 && longest < 1500, "{total} ms in total, {longest} ms for one pod");
    }

    #[test]
    fn stuck_pods_do_not_slow_down_creation() {
        let cases: [fn(u64) -> bool; 3] = [|_| true, |slot| !slot.is_multiple_of(10), |slot| slot.is_multiple_of(2)];
        for is_stuck in cases {
            let (total, _) = roll_out(1, is_stuck);
            assert!(total < 2100, "{total} ms");
        }
    }
}
