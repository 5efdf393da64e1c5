//! Schedules of CronJobs: cron expressions as Kubernetes reads them, and the times they name.
//!
//! An expression has five fields (minute, hour, day of the month, month, day of the week), or is a name such as `@daily`, or
//! `@every 1h30m`.

use jiff::{
    SignedDuration, Timestamp,
    civil::DateTime,
    tz::{TimeZone, TimeZoneDatabase},
};

/// A schedule that names no time for so many years names none at all.
const YEARS_MAX: i16 = 5;

const MINUTES: Bounds = Bounds { first: 0, last: 59, names: &[] };
const HOURS: Bounds = Bounds { first: 0, last: 23, names: &[] };
const DAYS: Bounds = Bounds { first: 1, last: 31, names: &[] };
const MONTHS: Bounds = Bounds {
    first: 1,
    last: 12,
    names: &["jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"],
};
const WEEKDAYS: Bounds = Bounds { first: 0, last: 6, names: &["sun", "mon", "tue", "wed", "thu", "fri", "sat"] };

/// When something is to happen, again and again.
#[derive(Clone, Debug, PartialEq)]
pub struct Schedule {
    times: Times,
    zone: TimeZone,
}

#[derive(Clone, Debug, PartialEq)]
enum Times {
    /// Each minute whose fields are all in their sets.
    Minutes { minutes: Set, hours: Set, days: Set, months: Set, weekdays: Set },
    /// So many seconds after the last time.
    Every(i64),
}

/// The values of one field, a bit for each.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Set {
    bits: u64,
    /// Written as `*`: a day of the month or of the week that is free leaves the choice to the other.
    is_free: bool,
}

/// What a field may contain.
struct Bounds {
    first: u64,
    last: u64,
    /// Names of the values, from the first.
    names: &'static [&'static str],
}

/// The time zone of an IANA name, from the machine's database or, where that lacks it, from a copy in this program.
///
/// # Errors
/// For a name that neither has; upper and lower case matter.
pub fn time_zone(name: &str) -> Result<TimeZone, String> {
    let found = jiff::tz::db().get(name).or_else(|_| TimeZoneDatabase::bundled().get(name));
    found.ok().filter(|zone| zone.iana_name() == Some(name)).ok_or_else(|| format!("unknown time zone {name}"))
}

impl Schedule {
    /// Reads an expression. Its times are in UTC, unless it begins with `TZ=name` or `CRON_TZ=name`.
    ///
    /// # Errors
    /// Says what is wrong, as Kubernetes does.
    pub fn parse(text: &str) -> Result<Self, String> {
        if text.is_empty() {
            return Err("empty spec string".to_owned());
        }
        let named = text.strip_prefix("TZ=").or_else(|| text.strip_prefix("CRON_TZ="));
        let (zone, text) = match named.map(|rest| rest.split_once(' ')) {
            None => (TimeZone::UTC, text),
            Some(None) => return Err("invalid schedule format: nothing follows the time zone".to_owned()),
            Some(Some((name, rest))) => {
                let zone = time_zone(name).map_err(|error| format!("provided bad location {name}: {error}"))?;
                (zone, rest.trim())
            }
        };
        let times = if text.starts_with('@') { named_times(text)? } else { fields(text)? };
        Ok(Self { times, zone })
    }

    /// The same schedule by the clocks of another time zone.
    #[must_use]
    pub fn in_zone(self, zone: TimeZone) -> Self {
        Self { zone, ..self }
    }

    /// The first time after an instant; none where there is none for years.
    ///
    /// An hour that the clocks skip has no times, and one that they repeat has them twice.
    pub fn next(&self, after: Timestamp) -> Option<Timestamp> {
        match &self.times {
            Times::Every(seconds) => {
                let next = after.checked_add(SignedDuration::from_secs(*seconds)).ok()?;
                Timestamp::from_second(next.as_second()).ok()
            }
            Times::Minutes { .. } => self.next_minute(after),
        }
    }

    /// The last time after one instant and not after another.
    pub fn latest(&self, after: Timestamp, until: Timestamp) -> Option<Timestamp> {
        let first = self.next(after).filter(|first| *first <= until)?;
        if let Times::Every(seconds) = self.times {
            let passed = until.as_second() - first.as_second();
            return Timestamp::from_second(until.as_second() - passed % seconds).ok();
        }
        // Between `low` and `high` lies the time that is sought; after `high` there is none.
        let (mut low, mut high) = (after, until);
        loop {
            let seconds = high.duration_since(low).as_secs();
            let middle = low.checked_add(SignedDuration::from_secs(seconds / 2)).ok()?;
            if seconds <= 1 {
                return self.next(low);
            }
            if self.next(middle).is_some_and(|next| next <= until) { low = middle } else { high = middle }
        }
    }

    fn next_minute(&self, after: Timestamp) -> Option<Timestamp> {
        let mut time =
            Timestamp::from_second(after.as_second()).ok()?.checked_add(SignedDuration::from_secs(1)).ok()?;
        let year_max = self.zone.to_datetime(time).year().saturating_add(YEARS_MAX);
        loop {
            let local = self.zone.to_datetime(time);
            if local.year() > year_max {
                return None;
            }
            let wait = self.times.seconds_to_candidate(local)?;
            if wait == 0 {
                return Some(time);
            }
            let candidate = time.checked_add(SignedDuration::from_secs(wait)).ok()?;
            // Where the clocks change on the way, they are read again.
            let change = self.zone.following(time).map(|change| change.timestamp()).find(|change| *change > time);
            time = change.map_or(candidate, |change| change.min(candidate));
        }
    }
}

impl Times {
    /// Seconds until the clocks show the next month, day, hour or minute where the present one is not wanted; 0 where all are.
    /// None for times that never come: a field such as `,` has no values.
    fn seconds_to_candidate(&self, local: DateTime) -> Option<i64> {
        let Self::Minutes { minutes, hours, days, months, weekdays } = self else { return Some(0) };
        if [minutes, hours, months].iter().any(|set| set.bits == 0) {
            return None;
        }
        let minute_left = 60 - i64::from(local.second());
        let hour_left = minute_left + 60 * (59 - i64::from(local.minute()));
        let day_left = hour_left + 3600 * (23 - i64::from(local.hour()));
        let is_day = days.has(local.day());
        let is_weekday = weekdays.has(local.weekday().to_sunday_zero_offset());
        let is_any_day_enough = !days.is_free && !weekdays.is_free;
        let seconds = if !months.has(local.month()) {
            day_left + 86_400 * i64::from(local.days_in_month() - local.day())
        } else if !(is_day && is_weekday || is_any_day_enough && (is_day || is_weekday)) {
            day_left
        } else if !hours.has(local.hour()) {
            hour_left
        } else if !minutes.has(local.minute()) || local.second() != 0 {
            minute_left
        } else {
            0
        };
        Some(seconds)
    }
}

impl Set {
    fn has(self, value: i8) -> bool {
        self.bits & (1 << value) != 0
    }

    fn only(value: u64) -> Self {
        Self { bits: 1 << value, is_free: false }
    }
}

fn fields(text: &str) -> Result<Times, String> {
    let found: Vec<&str> = text.split_whitespace().collect();
    let [minutes, hours, days, months, weekdays] = found[..] else {
        return Err(format!("expected exactly 5 fields, found {}: [{}]", found.len(), found.join(" ")));
    };
    Ok(Times::Minutes {
        minutes: field(minutes, &MINUTES)?,
        hours: field(hours, &HOURS)?,
        days: field(days, &DAYS)?,
        months: field(months, &MONTHS)?,
        weekdays: field(weekdays, &WEEKDAYS)?,
    })
}

/// `1,5-10,20-50/10`
fn field(text: &str, bounds: &Bounds) -> Result<Set, String> {
    let mut set = Set::default();
    for part in text.split(',').filter(|part| !part.is_empty()) {
        let Set { bits, is_free } = range(part, bounds)?;
        set.bits |= bits;
        set.is_free |= is_free;
    }
    Ok(set)
}

/// `*`, `5`, `5-10`, each with `/step` or without.
fn range(text: &str, bounds: &Bounds) -> Result<Set, String> {
    let parts: Vec<&str> = text.split('/').collect();
    let limits: Vec<&str> = parts[0].split('-').collect();
    let mut is_free = matches!(limits[0], "*" | "?");
    let (first, mut last) = if is_free {
        (bounds.first, bounds.last)
    } else {
        let first = value(limits[0], bounds)?;
        match limits[1..] {
            [] => (first, first),
            [last] => (first, value(last, bounds)?),
            _ => return Err(format!("too many hyphens: {text}")),
        }
    };
    let step = match parts[1..] {
        [] => 1,
        [step] => {
            let step = number(step)?;
            if limits.len() == 1 {
                last = bounds.last;
            }
            is_free &= step <= 1;
            step
        }
        _ => return Err(format!("too many slashes: {text}")),
    };
    if first < bounds.first {
        return Err(format!("beginning of range ({first}) below minimum ({}): {text}", bounds.first));
    }
    if last > bounds.last {
        return Err(format!("end of range ({last}) above maximum ({}): {text}", bounds.last));
    }
    if first > last {
        return Err(format!("beginning of range ({first}) beyond end of range ({last}): {text}"));
    }
    if step == 0 {
        return Err(format!("step of range should be a positive number: {text}"));
    }
    let values = (first..=last).step_by(usize::try_from(step).unwrap_or(usize::MAX));
    Ok(Set { bits: values.fold(0, |bits, value| bits | (1 << value)), is_free })
}

fn value(text: &str, bounds: &Bounds) -> Result<u64, String> {
    let named = bounds.names.iter().zip(bounds.first..).find(|(name, _)| name.eq_ignore_ascii_case(text));
    named.map_or_else(|| number(text), |(_, value)| Ok(value))
}

fn number(text: &str) -> Result<u64, String> {
    use std::num::IntErrorKind::{NegOverflow, PosOverflow};
    let number: i64 = text.parse().map_err(|error: std::num::ParseIntError| {
        let why =
            if matches!(error.kind(), PosOverflow | NegOverflow) { "value out of range" } else { "invalid syntax" };
        format!("failed to parse int from {text}: strconv.Atoi: parsing {text:?}: {why}")
    })?;
    u64::try_from(number).map_err(|_| format!("negative number ({number}) not allowed: {text}"))
}

fn named_times(text: &str) -> Result<Times, String> {
    let all = |bounds: &Bounds| range("*", bounds);
    let (days, months, weekdays) = (all(&DAYS)?, all(&MONTHS)?, all(&WEEKDAYS)?);
    let midnight =
        |days, months, weekdays| Times::Minutes { minutes: Set::only(0), hours: Set::only(0), days, months, weekdays };
    Ok(match text {
        "@yearly" | "@annually" => midnight(Set::only(1), Set::only(1), weekdays),
        "@monthly" => midnight(Set::only(1), months, weekdays),
        "@weekly" => midnight(days, months, Set::only(0)),
        "@daily" | "@midnight" => midnight(days, months, weekdays),
        "@hourly" => Times::Minutes { minutes: Set::only(0), hours: all(&HOURS)?, days, months, weekdays },
        _ => match text.strip_prefix("@every ") {
            Some(span) => {
                let seconds = duration(span).map_err(|error| format!("failed to parse duration {text}: {error}"))?;
                Times::Every(seconds.max(1))
            }
            None => return Err(format!("unrecognized descriptor: {text}")),
        },
    })
}

/// The whole seconds of a duration as Go writes it: `1h30m`, `1.5h`, `-2m`.
fn duration(text: &str) -> Result<i64, String> {
    const UNITS: &[(&str, i128)] = &[
        ("ns", 1),
        ("us", 1_000),
        ("µs", 1_000),
        ("μs", 1_000),
        ("ms", 1_000_000),
        ("s", 1_000_000_000),
        ("m", 60_000_000_000),
        ("h", 3_600_000_000_000),
    ];
    let invalid = || format!("time: invalid duration {text:?}");
    let (sign, mut rest) = match text.strip_prefix('-') {
        Some(rest) => (-1, rest),
        None => (1, text.strip_prefix('+').unwrap_or(text)),
    };
    if rest == "0" {
        return Ok(0);
    }
    if rest.is_empty() {
        return Err(invalid());
    }
    let mut nanoseconds: i128 = 0;
    while !rest.is_empty() {
        let is_number = |c: char| c.is_ascii_digit() || c == '.';
        let (amount, behind) = rest.split_at(rest.find(|c: char| !is_number(c)).unwrap_or(rest.len()));
        let (unit, behind) = behind.split_at(behind.find(is_number).unwrap_or(behind.len()));
        let (whole, fraction) = amount.split_once('.').unwrap_or((amount, ""));
        if whole.is_empty() && fraction.is_empty() || fraction.contains('.') {
            return Err(invalid());
        }
        if unit.is_empty() {
            return Err(format!("time: missing unit in duration {text:?}"));
        }
        let Some((_, size)) = UNITS.iter().find(|(name, _)| *name == unit) else {
            return Err(format!("time: unknown unit {unit:?} in duration {text:?}"));
        };
        let digits =
            |digits: &str| if digits.is_empty() { Ok(0) } else { digits.parse::<i64>().map_err(|_| invalid()) };
        // Parts of a nanosecond are lost in any case.
        let fraction = &fraction[..fraction.len().min(15)];
        let scale = 10_i128.pow(u32::try_from(fraction.len()).unwrap_or(0));
        nanoseconds += i128::from(digits(whole)?) * size + i128::from(digits(fraction)?) * size / scale;
        if nanoseconds > i128::from(i64::MAX) {
            return Err(invalid());
        }
        rest = behind;
    }
    i64::try_from(sign * nanoseconds / 1_000_000_000).map_err(|_| invalid())
}

#[cfg(test)]
mod tests;
