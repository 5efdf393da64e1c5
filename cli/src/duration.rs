//! Durations on the command line, with kubectl's conventions. A bare number is seconds.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use jiff::SignedDuration;

/// A span that may be negative.
pub fn signed(text: &str) -> anyhow::Result<SignedDuration> {
    let with_unit = if text.parse::<i64>().is_ok() { format!("{text}s") } else { text.to_owned() };
    Ok(user_time::duration::signed(&with_unit)?)
}

/// A time limit. Zero, which a negative span gives too, stands for none.
pub fn limit(text: &str) -> anyhow::Result<Duration> {
    Ok(signed(text)?.try_into().unwrap_or_default())
}

/// Whole seconds, rounded up.
pub fn seconds(text: &str) -> anyhow::Result<i64> {
    let span = signed(text)?;
    ensure!(!span.is_negative(), user_time::duration::Error::Negative);
    Ok(span.as_secs() + i64::from(span.subsec_nanos() > 0))
}

/// Runs something within a [`limit`].
///
/// # Errors
/// Its own error, or kubectl's words for a timeout.
pub async fn within<T>(limit: Duration, work: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    if limit.is_zero() {
        return work.await;
    }
    tokio::time::timeout(limit, work).await.ok().context("timed out waiting for the condition")?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_have_units_or_are_seconds() {
        for (text, millis) in [("500ms", 500), ("1.5h30m", 7_200_000), ("-1s", -1000), ("90", 90_000), ("2000us", 2)] {
            assert_eq!(signed(text).unwrap().as_millis(), millis, "{text}");
        }
        assert_eq!(seconds("500ms").unwrap(), 1);
        assert_eq!((seconds("1d").ok(), seconds("-1h").ok()), (Some(86_400), None));
        for text in ["", "s", "1mo", "1m5"] {
            assert!(signed(text).is_err(), "{text}");
        }
    }
}
