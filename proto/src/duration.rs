//! Durations in Go's syntax, such as `1h30m`, `1.5s` and `-100ms`.
//!
//! Values and errors are those of <https://pkg.go.dev/time#ParseDuration>.

use std::time::Duration;

/// Why a text is no duration. Each variant holds the whole text.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ParseError {
    /// A number is missing.
    #[error("time: invalid duration {}", quoted(.0))]
    Invalid(String),
    #[error("time: missing unit in duration {}", quoted(.0))]
    MissingUnit(String),
    #[error("time: unknown unit {} in duration {}", quoted(.unit), quoted(.text))]
    UnknownUnit { unit: String, text: String },
    /// More than about 292 years.
    #[error("time: invalid duration {}", quoted(.0))]
    Overflow(String),
    /// Only from [`parse_unsigned`].
    #[error("time: negative duration {}", quoted(.0))]
    Negative(String),
}

/// The largest magnitude: that of `i64::MIN`.
const LIMIT: u64 = i64::MIN.unsigned_abs();

/// Parses a duration into nanoseconds.
///
/// # Errors
/// The first mistake from the left, with Go's message.
pub fn parse(text: &str) -> Result<i64, ParseError> {
    let overflow = || ParseError::Overflow(text.to_owned());
    let mut rest = text.strip_prefix(['-', '+']).unwrap_or(text);
    if rest == "0" {
        return Ok(0);
    }
    let mut total = 0i128;
    loop {
        let (whole, after) = split_digits(rest);
        let (fraction, after) = after.strip_prefix('.').map_or(("", after), split_digits);
        let (unit, after) = after.split_at(after.find(|c: char| c.is_ascii_digit() || c == '.').unwrap_or(after.len()));
        if whole.is_empty() && fraction.is_empty() {
            return Err(ParseError::Invalid(text.to_owned()));
        }
        let whole = whole.bytes().try_fold(0, append_digit).ok_or_else(overflow)?;
        let unit: u64 = match unit {
            "ns" => 1,
            "us" | "\u{b5}s" | "\u{3bc}s" => 1_000,
            "ms" => 1_000_000,
            "s" => 1_000_000_000,
            "m" => 60_000_000_000,
            "h" => 3_600_000_000_000,
            "" => return Err(ParseError::MissingUnit(text.to_owned())),
            _ => return Err(ParseError::UnknownUnit { unit: unit.to_owned(), text: text.to_owned() }),
        };
        total += i128::from(whole) * i128::from(unit) + i128::from(fraction_of(unit, fraction));
        if total > i128::from(LIMIT) {
            return Err(overflow());
        }
        if after.is_empty() {
            return i64::try_from(if text.starts_with('-') { -total } else { total }).map_err(|_| overflow());
        }
        rest = after;
    }
}

/// Parses a duration that must not be negative, such as a timeout.
///
/// # Errors
/// Those of [`parse`], and [`ParseError::Negative`].
pub fn parse_unsigned(text: &str) -> Result<Duration, ParseError> {
    u64::try_from(parse(text)?).map(Duration::from_nanos).map_err(|_| ParseError::Negative(text.to_owned()))
}

/// Go's duration text for nanoseconds: `1h0m0.5s`, `1.5ms`, `0s`.
pub fn format(nanos: i64) -> String {
    let sign = if nanos < 0 { "-" } else { "" };
    let size = nanos.unsigned_abs();
    let fraction = |value: u64, unit: u64| {
        let (whole, rest) = (value / unit, value % unit);
        if rest == 0 {
            return whole.to_string();
        }
        let width = unit.ilog10() as usize;
        format!("{whole}.{rest:0width$}").trim_end_matches('0').to_owned()
    };
    match size {
        0 => "0s".to_owned(),
        1..1_000 => format!("{sign}{size}ns"),
        1_000..1_000_000 => format!("{sign}{}\u{b5}s", fraction(size, 1_000)),
        1_000_000..1_000_000_000 => format!("{sign}{}ms", fraction(size, 1_000_000)),
        _ => {
            let minutes = size / 60_000_000_000;
            let seconds = fraction(size % 60_000_000_000, 1_000_000_000);
            match (minutes / 60, minutes % 60) {
                (0, 0) => format!("{sign}{seconds}s"),
                (0, minutes) => format!("{sign}{minutes}m{seconds}s"),
                (hours, minutes) => format!("{sign}{hours}h{minutes}m{seconds}s"),
            }
        }
    }
}

fn split_digits(text: &str) -> (&str, &str) {
    text.split_at(text.bytes().take_while(u8::is_ascii_digit).count())
}

fn append_digit(number: u64, digit: u8) -> Option<u64> {
    number.checked_mul(10)?.checked_add(u64::from(digit - b'0')).filter(|number| *number <= LIMIT)
}

/// `0.DIGITS` of a unit. Digits beyond 63 bits are ignored, and floating point rounds the rest as it does in Go.
fn fraction_of(unit: u64, digits: &str) -> u64 {
    let (mut numerator, mut denominator) = (0u64, 1f64);
    for digit in digits.bytes() {
        let Some(longer) = append_digit(numerator, digit) else { break };
        (numerator, denominator) = (longer, denominator * 10.0);
    }
    (numerator as f64 * (unit as f64 / denominator)) as u64
}

/// Quotes as Go's package `time` does: control characters and all beyond ASCII as bytes.
fn quoted(text: &str) -> String {
    let escape = |byte: u8| match byte {
        b'"' | b'\\' => format!("\\{}", char::from(byte)),
        b' '..=0x7f => char::from(byte).to_string(),
        _ => format!("\\x{byte:02x}"),
    };
    format!("\"{}\"", text.bytes().map(escape).collect::<String>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_read_and_write_as_in_go() {
        for (nanos, text) in [
            (0, "0s"),
            (1, "1ns"),
            (1_100, "1.1\u{b5}s"),
            (2_200_000, "2.2ms"),
            (3_300_000_000, "3.3s"),
            (90_000_000_000, "1m30s"),
            (3_600_000_000_000, "1h0m0s"),
            (-5_400_500_000_000, "-1h30m0.5s"),
            (1_000_000_001, "1.000000001s"),
        ] {
            assert_eq!((format(nanos).as_str(), parse(text).ok()), (text, Some(nanos)));
        }
        assert_eq!(
            (parse("1.5h").ok(), parse(".5s").ok(), parse("-0").ok()),
            (Some(5_400_000_000_000), Some(500_000_000), Some(0))
        );
        for text in ["", "-", "1", "1x", "s", ".s", "1..2s", "99999999999h", "1s "] {
            assert_eq!(parse(text).ok(), None, "{text}");
        }
    }

    /// The answers are those of Go's `src/time/time_test.go`.
    #[test]
    fn rounding_and_limits_are_those_of_go() {
        for (text, nanos) in [
            ("+0", 0),
            ("5.s", 5_000_000_000),
            ("12\u{3bc}s", 12_000),
            ("10.5s4m", 250_500_000_000),
            ("1h2m3s4ms5us6ns", 3_723_004_005_006),
            ("0.3333333333333333333h", 1_200_000_000_000),
            ("0.100000000000000000000h", 360_000_000_000),
            ("0.830103483285477580700h", 2_988_372_539_827),
            ("9007199254740993ns", (1 << 53) + 1),
            ("9223372036854775807ns", i64::MAX),
            ("9223372036854775.807us", i64::MAX),
            ("-9223372036854775808ns", i64::MIN),
            ("-2562047h47m16.854775808s", i64::MIN),
        ] {
            assert_eq!(parse(text), Ok(nanos), "{text}");
        }
    }

    #[test]
    fn errors_are_those_of_go() {
        for text in ["", "-", "s", ".", "-.", ".s", "+.s", "--1s"] {
            assert_eq!(parse(text), Err(ParseError::Invalid(text.to_owned())));
        }
        for text in ["9223372036854775808ns", "-9223372036854775809ns", "9223372036854775.808us", "3000000h"] {
            assert_eq!(parse(text), Err(ParseError::Overflow(text.to_owned())));
        }
        for (text, message) in [
            ("3", r#"time: missing unit in duration "3""#),
            ("1.2.3s", r#"time: missing unit in duration "1.2.3s""#),
            ("1d", r#"time: unknown unit "d" in duration "1d""#),
            ("\u{fffd}\"", r#"time: invalid duration "\xef\xbf\xbd\"""#),
        ] {
            assert_eq!(parse(text).unwrap_err().to_string(), message);
        }
    }

    #[test]
    fn an_unsigned_duration_is_not_negative() {
        assert_eq!(parse_unsigned("500ms"), Ok(Duration::from_millis(500)));
        assert_eq!(parse_unsigned("-1s"), Err(ParseError::Negative("-1s".to_owned())));
    }
}
