//! Retries with exponential backoff and log lines without repetitions.

use std::{fmt::Display, time::Duration};

use api_client::Backoff;

/// The backoff of one call, and the last error that was logged.
#[derive(Clone, Debug)]
pub struct Retry {
    backoff: Backoff,
    /// The last error that was logged.
    error: Option<String>,
}

impl Retry {
    pub fn new(shortest: Duration, longest: Duration) -> Self {
        Self { backoff: Backoff::new(shortest, longest), error: None }
    }

    /// Counts a failure and returns the delay before the next attempt.
    pub fn wait(&mut self) -> Duration {
        self.backoff.wait()
    }

    /// True if this error differs from the last one logged.
    pub fn should_log(&mut self, error: &impl Display) -> bool {
        let error = error.to_string();
        if self.error.as_ref() == Some(&error) {
            return false;
        }
        self.error = Some(error);
        true
    }

    /// Call after a success. True if there had been failures.
    pub fn reset(&mut self) -> bool {
        let had_failed = self.backoff.failures() > 0 || self.error.is_some();
        self.backoff.reset();
        self.error = None;
        had_failed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lasting_failure_is_logged_once_and_backs_off() {
        let mut retry = Retry::new(Duration::from_millis(100), Duration::from_secs(1));
        let logged = (0..9).filter(|_| retry.should_log(&"connection refused")).count();
        assert_eq!(logged, 1);
        assert!(retry.should_log(&"permission denied"));
        let waits: Vec<Duration> = (0..9).map(|_| retry.wait()).collect();
        assert!(waits[0] <= Duration::from_millis(100) && waits[8] >= Duration::from_millis(800), "{waits:?}");
        assert!(retry.reset() && !retry.reset());
        assert!(retry.should_log(&"permission denied"));
    }
}
