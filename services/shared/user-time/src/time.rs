//! Points in time: `09:30`, `2026-01-31 9:30 +0100`, `90m` (ago), `now`. Pure.

use jiff::{
    Timestamp,
    civil::{Date, DateTime, Time},
    fmt::rfc2822,
    tz::{Offset, TimeZone},
};

use crate::duration;

/// Callers add the flag and its value to the message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("expected a time such as 09:30, 2026-01-31 09:30, 2026-01-31T09:30Z or now, or an age such as 90m or 7d")]
    Syntax,
    #[error("unknown time zone {0:?}: use UTC, an offset such as +01:00, or a name such as Europe/Paris")]
    UnknownZone(String),
    #[error("the environment variable TZ is not set to a valid time zone: correct it, or add an offset such as +01:00")]
    UnknownLocalZone,
    #[error("{0} is repeated or skipped by a clock change: add an offset such as +01:00")]
    ClockChange(DateTime),
    #[error(transparent)]
    Age(duration::Error),
}

/// Parses a time. One without a zone is in `local`, and one without a date is its latest occurrence up to `now`.
pub fn parse(text: &str, now: Timestamp, local: Option<TimeZone>) -> Result<Timestamp, Error> {
    let text = crate::normalize_spaces(text);
    let local = local.ok_or(Error::UnknownLocalZone);
    if is_now(&text) {
        return Ok(now);
    }
    if let Ok(time) = text.parse() {
        return Ok(time);
    }
    // `stay describe` prints this format. jiff would read an unknown zone abbreviation as UTC.
    if let Ok(time) = rfc2822::parse(&text)
        && (text.ends_with(|last: char| last.is_ascii_digit()) || text.ends_with("GMT"))
    {
        return Ok(time.timestamp());
    }
    if text.contains(':') {
        return with_time_of_day(&text, now, local);
    }
    // jiff would ignore a zone in brackets.
    match text.parse::<DateTime>().ok().filter(|_| !text.contains('[')) {
        // A day has a start even if a clock change skips its midnight.
        Some(day) if day.time() == Time::midnight() => local?.to_timestamp(day).map_err(|_| Error::Syntax),
        Some(time) => in_zone(time, &local?),
        None => ago(&text, now),
    }
}

pub fn is_now(text: &str) -> bool {
    text.trim().eq_ignore_ascii_case("now")
}

/// `1h`, `-1h` and `1h ago` are the same time.
fn ago(text: &str, now: Timestamp) -> Result<Timestamp, Error> {
    if text.starts_with('+') || !text.ends_with(char::is_alphabetic) {
        return Err(Error::Syntax);
    }
    match duration::signed(text.strip_suffix(" ago").unwrap_or(text)) {
        Ok(age) => now.checked_sub(age.abs()).map_err(|_| Error::Age(duration::Error::TooLong)),
        Err(duration::Error::Syntax) => Err(Error::Syntax),
        Err(error) => Err(Error::Age(error)),
    }
}

/// Parses `[DAY] H:MM[:SS] [am|pm] [ZONE]`.
fn with_time_of_day(text: &str, now: Timestamp, local: Result<TimeZone, Error>) -> Result<Timestamp, Error> {
    let day = text.split(':').next().unwrap_or_default().trim_end_matches(|c: char| c.is_ascii_digit());
    let (time, zone) = time_of_day(&text[day.len()..]).ok_or(Error::Syntax)?;
    let zone = match zone {
        "" => local?,
        name => named_zone(name).ok_or_else(|| Error::UnknownZone(name.to_owned()))?,
    };
    let now = zone.to_datetime(now);
    let date = match day.strip_suffix([' ', 'T', 't']).unwrap_or(day).to_ascii_lowercase().as_str() {
        "" if time <= now.time() => Some(now.date()),
        "today" => Some(now.date()),
        "" | "yesterday" => now.date().yesterday().ok(),
        // jiff would ignore a time or zone after the date.
        date => date.parse::<Date>().ok().filter(|_| !date.contains([' ', 't', '['])),
    };
    in_zone(date.ok_or(Error::Syntax)?.to_datetime(time), &zone)
}

/// Parses the time at the start of `text`, and returns the rest too.
fn time_of_day(text: &str) -> Option<(Time, &str)> {
    let rest = text.trim_start_matches(|c: char| c.is_ascii_digit() || ":.,".contains(c));
    let (hour, minutes) = text[..text.len() - rest.len()].split_once(':')?;
    let (hour, rest) = (hour.parse::<u8>().ok()?, rest.trim_start());
    let (word, after) = rest.split_once(' ').unwrap_or((rest, ""));
    let (hour, rest) = match (word.to_ascii_lowercase().as_str(), hour) {
        ("am", 1..=12) => (hour % 12, after),
        ("pm", 1..=12) => (hour % 12 + 12, after),
        ("am" | "pm", _) => return None,
        _ => (hour, rest),
    };
    Some((format!("{hour:02}:{minutes}").parse().ok()?, rest))
}

/// Rejects abbreviations such as CST and IST, which have several meanings.
fn named_zone(text: &str) -> Option<TimeZone> {
    let name = text.strip_prefix('[').and_then(|name| name.strip_suffix(']')).unwrap_or(text);
    if name.contains('/') {
        return TimeZone::get(name).ok();
    }
    let name = name.to_ascii_uppercase();
    if ["Z", "UTC", "GMT"].contains(&name.as_str()) {
        return Some(TimeZone::UTC);
    }
    let number = match name.split_once(' ') {
        // Go prints `+0100 CET`.
        Some((number, word)) if word.len() >= 3 && word.bytes().all(|byte| byte.is_ascii_alphabetic()) => number,
        _ => name.strip_prefix("UTC").or_else(|| name.strip_prefix("GMT")).unwrap_or(&name),
    };
    offset(number).map(TimeZone::fixed)
}

/// Parses `+1`, `+01`, `+0100` or `+01:00`.
fn offset(text: &str) -> Option<Offset> {
    let digits = text.strip_prefix(['+', '-']).filter(|rest| rest.chars().all(|c| c.is_ascii_digit() || c == ':'))?;
    let (hours, minutes) = match digits.split_once(':') {
        Some(parts) => parts,
        None if digits.len() == 4 => digits.split_at(2),
        None => (digits, "00"),
    };
    let length: Time = format!("{hours:0>2}:{minutes}").parse().ok().filter(|_| !hours.is_empty())?;
    let seconds = i32::try_from(length.duration_since(Time::midnight()).as_secs()).ok()?;
    Offset::from_seconds(if text.starts_with('-') { -seconds } else { seconds }).ok()
}

fn in_zone(time: DateTime, zone: &TimeZone) -> Result<Timestamp, Error> {
    let candidates = zone.to_ambiguous_timestamp(time);
    if candidates.is_ambiguous() {
        return Err(Error::ClockChange(time));
    }
    candidates.unambiguous().map_err(|_| Error::Syntax)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// At 10:00 in Paris.
    fn in_paris(text: &str) -> Result<String, Error> {
        let now = "2026-03-10T09:00:00Z".parse().unwrap();
        parse(text, now, TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").ok()).map(|time| time.to_string())
    }

    #[test]
    fn common_spellings_are_accepted() {
        for (expected, texts) in [
            ("10T09:00", &["now", "Now ", "0s", "10:00"][..]),
            ("10T08:30", &["09:30", "9:30:00", "T09:30", "today 9:30", "9:30\u{202f}AM", "30m", "-30m", "30 min ago"]),
            ("10T08:30", &["08:30Z", "8:30 utc", "13:30+05:00", "14:00 +0530", "10:30 UTC+2", "17:30 Asia/Tokyo"]),
            ("10T08:30", &["22:30-10:00", "Tue, 10 Mar 2026 09:30:00 +0100", "2026-03-10 09:30:00 +0100 CET"]),
            ("09T22:00", &["23:00", "11:00pm", "yesterday 23:00"]),
            ("09T23:00", &["2026-03-10", "20260310", "12:00 am"]),
            ("03T09:00", &["7d", "2026-03-03 10:00:00", "2026-03-03 9:00 UTC", "2026-03-03T09:00Z", "20260303T1000"]),
            ("03T09:00", &["2026-03-03T18:00[Asia/Tokyo]", "20260303T090000Z", "2026-03-03 10:00 +0100"]),
        ] {
            for text in texts {
                assert_eq!(in_paris(text), Ok(format!("2026-03-{expected}:00Z")), "{text}");
            }
        }
    }

    #[test]
    fn ambiguous_times_are_rejected_with_the_cause() {
        for (cause, texts) in [
            ("expected a time", &["", "0", "12", "+1h", "yesterday", "01/02/2026 9:30", "25:00", "13:00 pm"][..]),
            ("expected a time", &["-1:30", "2026-02-30", "2026-03-03[Asia/Tokyo]"]),
            ("unknown time zone", &["9:30 CST", "9:30 +", "9:30 +530", "Tue, 10 Mar 2026 09:30:00 CET"]),
            ("clock change", &["2025-10-26 02:30", "2025-03-30 02:30"]),
            ("use days", &["1 month ago"]),
        ] {
            for text in texts {
                assert!(in_paris(text).is_err_and(|error| error.to_string().contains(cause)), "{text}");
            }
        }
    }

    #[test]
    fn only_local_times_need_a_valid_local_zone() {
        let error = |text: &str| parse(text, Timestamp::UNIX_EPOCH, None).err();
        assert_eq!(["9:30", "9:30Z", "1h"].map(error), [Some(Error::UnknownLocalZone), None, None]);
    }

    #[test]
    fn fuzz_times_do_not_panic() {
        let samples = ["2026-03-10 9:30:00.5 pm +0100 CET", "7d ago", "9:30[UTC]", "10 Mar 2026 09:30 GMT"];
        fuzzing::fuzz(&samples, &["é", ":", "-", "9999"], |bytes| in_paris(&String::from_utf8_lossy(bytes)).is_ok());
    }
}
