//! Exponential backoff. The caller decides which failures to retry, because only it knows what is safe to repeat.

use std::time::Duration;

use http::StatusCode;
use tokio::time::Instant;

/// The factor and jitter of Kubernetes' webhook backoff.
const FACTOR: f64 = 1.5;
const JITTER: f64 = 0.2;
/// Keeps the arithmetic from overflowing.
const DELAY_MAX: Duration = Duration::from_secs(3600);

#[derive(Clone, Copy, Debug)]
pub struct RetryPolicy {
    pub first_delay: Duration,
    /// Includes the first attempt.
    pub attempts_max: u32,
    /// The last attempt starts at most this long after the first failure.
    pub timeout: Duration,
}

/// The retry state of one operation.
#[derive(Debug)]
pub struct Backoff {
    policy: RetryPolicy,
    failures: u32,
    first_failure: Option<Instant>,
    delay: Duration,
}

impl Backoff {
    pub fn new(policy: RetryPolicy) -> Self {
        Self { policy, failures: 0, first_failure: None, delay: policy.first_delay.min(DELAY_MAX) }
    }

    /// Counts a failure and returns the delay before the next attempt, which is at least `retry_after`. Returns `None` if
    /// the policy allows no such attempt.
    pub fn next_delay(&mut self, retry_after: Option<Duration>) -> Option<Duration> {
        self.failures = self.failures.saturating_add(1);
        let left = self.policy.timeout.saturating_sub(self.first_failure.get_or_insert_with(Instant::now).elapsed());
        let requested = retry_after.unwrap_or_default();
        if self.failures >= self.policy.attempts_max || requested >= left {
            return None;
        }
        let delay = self.delay.mul_f64(1.0 + JITTER * rand::random::<f64>());
        self.delay = self.delay.mul_f64(FACTOR).min(DELAY_MAX);
        Some(delay.clamp(requested, left))
    }

    /// Sleeps for [`Self::next_delay`], and returns whether to retry.
    pub async fn wait(&mut self, retry_after: Option<Duration>) -> bool {
        let Some(delay) = self.next_delay(retry_after) else { return false };
        tokio::time::sleep(delay).await;
        true
    }
}

/// Whether a request that got this status may succeed later.
pub fn is_transient(status: StatusCode) -> bool {
    matches!(status.as_u16(), 408 | 429 | 500 | 502..=504 | 520..=599)
}

#[cfg(test)]
mod tests {
    use super::*;

    const POLICY: RetryPolicy =
        RetryPolicy { first_delay: Duration::from_secs(1), attempts_max: 100, timeout: Duration::from_secs(60) };

    #[tokio::test(start_paused = true)]
    async fn delays_grow_until_the_timeout() {
        let (mut backoff, start, mut retries) = (Backoff::new(POLICY), Instant::now(), 0);
        while backoff.wait(None).await {
            retries += 1;
        }
        assert_eq!((retries, start.elapsed().as_secs()), (9, 60));
    }

    #[tokio::test(start_paused = true)]
    async fn retry_after_is_honored_within_the_policy() {
        let (mut backoff, delay) =
            (Backoff::new(RetryPolicy { attempts_max: 3, ..POLICY }), Some(Duration::from_secs(9)));
        assert_eq!([delay; 3].map(|delay| backoff.next_delay(delay)), [delay, delay, None]);
        assert_eq!(Backoff::new(POLICY).next_delay(Some(Duration::MAX)), None);
    }
}
