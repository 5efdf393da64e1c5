//! Retry with exponential backoff and jitter.

use std::time::Duration;

use rand::RngExt;

/// Exponential backoff: each delay is twice the previous one, up to a maximum, and up to 20% shorter at random
/// (jitter), so that many clients do not retry at the same time.
#[derive(Debug, Clone)]
pub struct Backoff {
    shortest: Duration,
    longest: Duration,
    failures: u32,
}

impl Backoff {
    pub fn new(shortest: Duration, longest: Duration) -> Self {
        Self { shortest, longest, failures: 0 }
    }

    /// Counts a failure. Returns how long to wait before the next attempt.
    pub fn wait(&mut self) -> Duration {
        let wait = Self::delay(self.shortest, self.longest, self.failures);
        self.failures = self.failures.saturating_add(1);
        wait.mul_f64(rand::rng().random_range(0.8..=1.0))
    }

    pub fn failures(&self) -> u32 {
        self.failures
    }

    pub fn reset(&mut self) {
        self.failures = 0;
    }

    /// The delay after `failures` earlier failures, without jitter.
    pub fn delay(shortest: Duration, longest: Duration, failures: u32) -> Duration {
        shortest.saturating_mul(1 << failures.min(20)).min(longest)
    }
}
