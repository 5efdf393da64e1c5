//! The durations of the log's last syncs. A histogram since the start hides a disk that has become slow, and never forgives one.

use std::{
    collections::VecDeque,
    time::{Duration, Instant},
};

use parking_lot::Mutex;

const SYNCS_MAX: usize = 256;
/// Fewer say nothing about a disk.
const SYNCS_MIN: usize = 10;
const AGE_MAX: Duration = Duration::from_secs(300);

/// When each sync ended, and how long it took.
#[derive(Debug, Default)]
pub struct RecentSyncs(Mutex<VecDeque<(Instant, Duration)>>);

impl RecentSyncs {
    pub fn observe(&self, ended: Instant, took: Duration) {
        let mut syncs = self.0.lock();
        if syncs.len() == SYNCS_MAX {
            syncs.pop_front();
        }
        syncs.push_back((ended, took));
    }

    /// The 90th percentile; zero if there were too few.
    pub fn p90(&self, now: Instant) -> Duration {
        let if_recent = |(ended, took): &(Instant, Duration)| (now.duration_since(*ended) <= AGE_MAX).then_some(*took);
        let mut recent: Vec<Duration> = self.0.lock().iter().filter_map(if_recent).collect();
        recent.sort_unstable();
        if recent.len() < SYNCS_MIN { Duration::ZERO } else { recent[(recent.len() - 1) * 9 / 10] }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slow_syncs_show_after_many_fast_ones_and_are_forgotten() {
        let (syncs, now, slow) = (RecentSyncs::default(), Instant::now(), Duration::from_secs(1));
        (0..100_000).for_each(|_| syncs.observe(now, Duration::from_millis(1)));
        (0..30).for_each(|_| syncs.observe(now, slow));
        assert_eq!((syncs.p90(now), syncs.p90(now + 2 * AGE_MAX)), (slow, Duration::ZERO));
    }
}
