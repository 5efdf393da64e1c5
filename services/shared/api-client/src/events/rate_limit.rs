//! [`RateLimit`]: a token bucket for each object and type of event.

use std::{
    collections::HashMap,
    hash::{BuildHasher, RandomState},
    time::Duration,
};

use tokio::time::Instant;

/// This many events at once, then one per refill time.
const BURST: u32 = 25;
const REFILL: Duration = Duration::from_secs(300);
/// Fits a table of 400 KiB.
const BUCKETS_MAX: usize = 14_000;

#[derive(Default)]
pub(super) struct RateLimit {
    key: RandomState,
    /// When each bucket will be full again, by a keyed hash of uid and type.
    full_at: HashMap<u64, Instant>,
}

impl RateLimit {
    /// Takes a token, and returns whether there was one.
    pub(super) fn try_acquire(&mut self, uid: &str, event_type: &str, now: Instant) -> bool {
        if self.full_at.len() >= BUCKETS_MAX {
            self.forget_fuller_half();
        }
        let full_at = self.full_at.entry(self.key.hash_one((uid, event_type))).or_insert(now);
        let missing = full_at.saturating_duration_since(now) + REFILL;
        let has_token = missing <= REFILL * BURST;
        if has_token {
            *full_at = now + missing;
        }
        has_token
    }

    /// A forgotten bucket is full, so the objects with the most events stay limited.
    fn forget_fuller_half(&mut self) {
        let mut buckets: Vec<(u64, Instant)> = self.full_at.drain().collect();
        let half = buckets.len() / 2;
        buckets.select_nth_unstable_by_key(half, |(_, full_at)| *full_at);
        self.full_at.extend(buckets.into_iter().skip(half));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::events::NORMAL;

    fn exhaust(limit: &mut RateLimit, now: Instant) -> usize {
        (0..100).filter(|_| limit.try_acquire("noisy", NORMAL, now)).count()
    }

    #[test]
    fn tokens_refill_up_to_the_burst() {
        let (mut limit, start) = (RateLimit::default(), Instant::now());
        for (elapsed, tokens) in [(Duration::ZERO, 25), (REFILL / 2, 0), (REFILL, 1), (REFILL * 100, 25)] {
            assert_eq!(exhaust(&mut limit, start + elapsed), tokens);
        }
    }

    #[test]
    fn buckets_are_bounded_and_a_noisy_object_stays_limited() {
        let (mut limit, now) = (RateLimit::default(), Instant::now());
        exhaust(&mut limit, now);
        assert!((0..3 * BUCKETS_MAX).all(|uid| limit.try_acquire(&uid.to_string(), NORMAL, now)));
        assert!(limit.full_at.len() <= BUCKETS_MAX);
        assert_eq!(exhaust(&mut limit, now), 0);
    }
}
