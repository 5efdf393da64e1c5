//! Detects a download that sends just enough to avoid the read timeout. Pure.

use std::time::Duration;

use crate::Error;

/// About 1 KiB per second, which twenty downloads on a link of 256 kbit/s still reach.
const BYTES_MIN: usize = 64 << 10;
const WINDOW: Duration = Duration::from_secs(60);

#[derive(Default)]
pub struct MinimumRate {
    bytes: usize,
    waited: Duration,
}

impl MinimumRate {
    /// Counts a chunk. `waited` is the time spent waiting for the server, so a slow disk does not count.
    pub fn check(&mut self, bytes: usize, waited: Duration) -> Result<(), Error> {
        self.bytes += bytes;
        self.waited += waited;
        if self.bytes >= BYTES_MIN {
            *self = Self::default();
        }
        if self.waited >= WINDOW {
            let kib = BYTES_MIN >> 10;
            return Err(Error(format!(
                "the registry sent less than {kib} KiB in {WINDOW:?}: check the registry, or use a mirror"
            )));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trickle_fails_within_a_minute_and_a_slow_link_does_not() {
        let (mut rate, pause) = (MinimumRate::default(), Duration::from_secs(20));
        assert!((0..100).all(|_| rate.check(30_000, pause).is_ok()));
        rate.check(1 << 30, pause).unwrap();
        assert_eq!([1; 3].map(|bytes| rate.check(bytes, pause).is_ok()), [true, true, false]);
    }
}
