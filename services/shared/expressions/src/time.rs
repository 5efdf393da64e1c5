//! Durations and timestamps as text.

use jiff::{
    Timestamp,
    civil::{Date, DateTime},
    tz::TimeZone,
};

const SECOND: i64 = 1_000_000_000;

/// A duration in seconds: `5400s`, `0.5s`.
pub fn format_duration(nanos: i64) -> String {
    let (sign, nanos) = (if nanos < 0 { "-" } else { "" }, nanos.unsigned_abs());
    let (seconds, fraction) = (nanos / SECOND.unsigned_abs(), nanos % SECOND.unsigned_abs());
    if fraction == 0 {
        return format!("{sign}{seconds}s");
    }
    let fraction = format!("{fraction:09}");
    format!("{sign}{seconds}.{}s", fraction.trim_end_matches('0'))
}

/// Reads an RFC 3339 timestamp, one without a time zone, or a date. UTC holds where there is none.
pub fn parse_date_time(text: &str) -> Option<Timestamp> {
    let in_utc = |at: DateTime| at.to_zoned(TimeZone::UTC).ok().map(|zoned| zoned.timestamp());
    match text.as_bytes().get(10) {
        None => text.parse::<Date>().ok().filter(|_| text.len() == 10).and_then(|date| in_utc(date.into())),
        Some(b'T') if text.len() == 19 => text.parse().ok().and_then(in_utc),
        Some(_) => parse_timestamp(text),
    }
}

/// Reads an RFC 3339 timestamp.
pub fn parse_timestamp(text: &str) -> Option<Timestamp> {
    let is_complete = text.len() >= 20 && matches!(text.as_bytes()[10], b'T' | b't') && !text.contains('[');
    is_complete.then(|| text.parse().ok())?
}

/// The integer that a number is equal to.
pub(crate) fn exact_int(double: f64) -> Option<i64> {
    let int = double as i64;
    (int as f64 == double && double.abs() < 9.2e18).then_some(int)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_read_as_go_does() {
        for (text, nanos) in [
            ("1h2m3s4ms", Some(3_723_004_000_000)),
            ("1.5s", Some(1_500_000_000)),
            ("-.5m", Some(-30 * SECOND)),
            ("0", Some(0)),
            ("1µs", Some(1_000)),
            ("2562048h", None),
            ("1", None),
            ("1d", None),
            ("s", None),
            ("1.2.3s", None),
            ("", None),
            ("-", None),
        ] {
            assert_eq!(proto::duration::parse(text).ok(), nanos, "{text}");
        }
        assert_eq!(format_duration(-1_500_000_000), "-1.5s");
        assert_eq!(format_duration(5400 * SECOND), "5400s");
    }

    #[test]
    fn timestamps_are_complete() {
        for (text, expected) in [
            ("2011-08-18T19:03:37.010000000+01:00", Some("2011-08-18T18:03:37.01Z")),
            ("1997-07-16", Some("1997-07-16T00:00:00Z")),
            ("1997-07-16T10:00:00", Some("1997-07-16T10:00:00Z")),
            ("1997-07-16T10:00", None),
            ("1997-07-16 10:00:00Z", None),
            ("yesterday", None),
        ] {
            assert_eq!(parse_date_time(text).map(|time| time.to_string()).as_deref(), expected, "{text}");
        }
    }
}
