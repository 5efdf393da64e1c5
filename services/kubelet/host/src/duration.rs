//! Durations in Go's format, as messages of Kubernetes have them. Pure.

use std::time::Duration;

/// "10s", "1m20s", "1h0m0.5s", "345ms"; exact to the millisecond.
pub fn go_duration(duration: Duration) -> String {
    proto::duration::format(i64::try_from(duration.as_millis() * 1_000_000).unwrap_or(i64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_read_as_in_go() {
        for (millis, text) in
            [(0, "0s"), (345, "345ms"), (10_000, "10s"), (1_250, "1.25s"), (80_000, "1m20s"), (3_600_500, "1h0m0.5s")]
        {
            assert_eq!(go_duration(Duration::from_millis(millis)), text);
        }
    }
}
