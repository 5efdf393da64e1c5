//! Durations: `1h30m`, `7d`, `2 weeks`, `PT90M`. A day has 24 hours. Pure.

use std::time::Duration;

use jiff::{SignedDuration, Span, SpanRelativeTo};
use proto::duration as go;

/// Go's limit of 292 years. Longer durations mean "forever", and are capped so that adding them to a time cannot overflow.
const MAX: SignedDuration = SignedDuration::from_secs(i64::MAX / 1_000_000_000);

/// Callers add the flag and its value to the message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("expected a duration such as 500ms, 30s, 1h30m or 7d")]
    Syntax,
    #[error("the number needs a unit: ms, s, m, h, d or w")]
    MissingUnit,
    #[error("months and years vary in length: use days, such as 30d")]
    CalendarUnit,
    #[error("the comma is ambiguous: omit it, or use a decimal point")]
    AmbiguousComma,
    #[error("the duration must not be negative")]
    Negative,
    #[error("the duration must be a whole number of seconds")]
    FractionalSeconds,
    #[error("the duration is too long")]
    TooLong,
}

/// Parses a duration that must not be negative.
pub fn parse(text: &str) -> Result<Duration, Error> {
    signed(text)?.try_into().map_err(|_| Error::Negative)
}

/// Parses a duration that may be negative.
pub fn signed(text: &str) -> Result<SignedDuration, Error> {
    let text = crate::normalize_spaces(text);
    let duration = match go::parse(&text) {
        Ok(nanos) => SignedDuration::from_nanos(nanos),
        Err(go::ParseError::Overflow(_)) if text.ends_with(['h', 'm', 's']) => {
            if text.starts_with('-') {
                -MAX
            } else {
                MAX
            }
        }
        Err(_) => beyond_go(&text)?,
    };
    Ok(duration.clamp(-MAX, MAX))
}

/// Parses a number of seconds, or a duration with a unit.
pub fn seconds<T: TryFrom<u64>>(text: &str) -> Result<T, Error> {
    let duration = text.parse().map(Duration::from_secs).or_else(|_| parse(text))?;
    if duration.subsec_nanos() != 0 {
        return Err(Error::FractionalSeconds);
    }
    T::try_from(duration.as_secs()).map_err(|_| Error::TooLong)
}

/// Rewrites a duration that version 0.3 cannot parse, such as `1d`, in Go's syntax. Other text is unchanged.
pub fn for_older_versions(text: &str) -> String {
    let is_known = go::parse(text).is_ok() || text.parse::<SignedDuration>().is_ok();
    let nanos = signed(text).ok().and_then(|duration| i64::try_from(duration.as_nanos()).ok());
    nanos.filter(|_| !is_known).map_or_else(|| text.to_owned(), go::format)
}

fn beyond_go(text: &str) -> Result<SignedDuration, Error> {
    if text.parse::<f64>().is_ok_and(f64::is_finite) {
        return Err(if text.starts_with('-') { Error::Negative } else { Error::MissingUnit });
    }
    // jiff reads `1,000s` as one second, and `1h ago` as a negative duration.
    if text.split(',').skip(1).any(|rest| rest.bytes().take_while(u8::is_ascii_digit).count() == 3) {
        return Err(Error::AmbiguousComma);
    }
    if text.ends_with("ago") {
        return Err(Error::Syntax);
    }
    if let Ok(duration) = text.parse() {
        return Ok(duration);
    }
    // jiff has no fractions of days.
    if let Some(days) = text.strip_suffix('d').filter(|days| days.parse::<f64>().is_ok())
        && let Ok(nanos) = go::parse(&format!("{days}h"))
    {
        return Ok(SignedDuration::from_nanos(nanos).saturating_mul(24));
    }
    let span: Span = text.parse().map_err(|_| Error::Syntax)?;
    if span.get_years() != 0 || span.get_months() != 0 {
        return Err(Error::CalendarUnit);
    }
    span.to_duration(SpanRelativeTo::days_are_24_hours()).map_err(|_| Error::TooLong)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn common_spellings_are_accepted() {
        for (minutes, texts) in [
            (0, &["0", "0s", "0d"][..]),
            (90, &["90m", "1.5h", "1,5h", "30m1h", "1h 30m", " 90\u{a0}min\n", "PT90M", "01:30:00"]),
            (36 * 60, &["1d12h", "1.5d", "1 day, 12 hours", "P1DT12H"]),
            (14 * 24 * 60, &["14d", "2w", "2 weeks"]),
        ] {
            for text in texts {
                assert_eq!(parse(text), Ok(Duration::from_secs(minutes * 60)), "{text}");
            }
        }
        assert_eq!((signed("9999999h"), signed("-999999d")), (Ok(MAX), Ok(-MAX)));
    }

    #[test]
    fn ambiguous_durations_are_rejected_with_the_cause() {
        for (error, texts) in [
            (Error::Syntax, &["", "d", "1m5", "1M", "1:30", "1h ago"][..]),
            (Error::MissingUnit, &["30", "1.5"]),
            (Error::CalendarUnit, &["1mo", "1y", "P1M"]),
            (Error::AmbiguousComma, &["3,600s"]),
            (Error::Negative, &["-1h", "-1d", "-9999999h"]),
        ] {
            for text in texts {
                assert_eq!(parse(text), Err(error), "{text}");
            }
        }
    }

    #[test]
    fn seconds_may_have_a_unit() {
        let parsed = ["40", "2m", "1.5s", "1h"].map(seconds::<u8>);
        assert_eq!(parsed, [Ok(40), Ok(120), Err(Error::FractionalSeconds), Err(Error::TooLong)]);
    }

    #[test]
    fn only_new_syntax_is_rewritten_for_older_versions() {
        assert_eq!(["1d", "90m", "1h 30m", ""].map(for_older_versions), ["24h0m0s", "90m", "1h 30m", ""]);
    }

    #[test]
    fn fuzz_rewritten_durations_keep_their_value() {
        fuzzing::fuzz(&["1h30m", "1.5d", "2 weeks, 1 day", "P1DT12H"], &["-", "9999999", "é", "ns"], |bytes| {
            let text = String::from_utf8_lossy(bytes);
            assert_eq!(signed(&for_older_versions(&text)), signed(&text));
            signed(&text).is_ok()
        });
    }
}
