//! When a CronJob starts its next Job, and what that Job is called. Pure.

use jiff::{SignedDuration, Timestamp, tz::TimeZone};
use objects::cron::{self, Schedule};
use proto::{
    Kind,
    k8s::batch::v1::{CronJob, CronJobSpec},
};

use crate::time::instant;

pub const UNKNOWN_TIME_ZONE: &str = "UnknownTimeZone";
/// With this many missed starts there is a warning: the clock may be wrong.
const MISSED_MAX: i64 = 100;

/// The times of a schedule around the present.
#[derive(Clone, Debug, PartialEq)]
pub struct ScheduleTimes {
    /// The latest time since the last start, unless it is too long ago (`startingDeadlineSeconds`).
    pub due: Option<Timestamp>,
    pub has_missed_many: bool,
    /// The next time in the future.
    pub next: Option<Timestamp>,
}

/// Reason and message of the event about an invalid schedule.
pub type InvalidSchedule = (&'static str, String);

/// # Errors
/// For an expression, a time zone or a date that does not exist.
pub fn times(cron: &CronJob, now: Timestamp) -> Result<ScheduleTimes, InvalidSchedule> {
    let spec = cron.spec.clone().unwrap_or_default();
    let zone = zone(&spec).map_err(|error| {
        (UNKNOWN_TIME_ZONE, format!("invalid timeZone: {:?}: {error}", spec.time_zone.as_deref().unwrap_or("")))
    })?;
    let text = &spec.schedule;
    let schedule = Schedule::parse(text)
        .map_err(|error| ("UnparseableSchedule", format!("unparseable schedule: {text:?} : {error}")))?;
    // One with a time zone of its own was stored before these were refused.
    let schedule = if text.contains("TZ") { schedule } else { schedule.in_zone(zone) };

    let created = cron.meta().creation_timestamp.as_ref().map_or(now, instant);
    let last = cron.status.as_ref().and_then(|status| status.last_schedule_time.as_ref()).map_or(created, instant);
    let patience = spec.starting_deadline_seconds.map(SignedDuration::from_secs);
    let too_late = patience.map_or(Timestamp::MIN, |patience| now.checked_sub(patience).unwrap_or(Timestamp::MIN));
    let Some(first) = schedule.next(last.max(too_late)) else {
        let why = "time difference between two schedules is less than 1 second";
        return Err(("InvalidSchedule", format!("invalid schedule: {text} : {why}")));
    };
    let apart = schedule.next(first).map_or(i64::MAX, |second| second.duration_since(first).as_secs()).max(1);
    let latest = schedule.latest(last, now);
    let due = latest.filter(|due| *due > too_late);
    // Times such as "every 90 s" are counted from the last one, even if it was missed.
    let next = schedule.next(latest.unwrap_or(last)).filter(|next| *next > now).or_else(|| schedule.next(now));
    Ok(ScheduleTimes { due, has_missed_many: now.duration_since(first).as_secs() / apart >= MISSED_MAX, next })
}

fn zone(spec: &CronJobSpec) -> Result<TimeZone, String> {
    spec.time_zone.as_deref().map_or(Ok(TimeZone::UTC), cron::time_zone)
}

/// The name of the Job for a scheduled time. It is the same in each attempt, so that the Job is created only once.
pub fn name_at(cron: &CronJob, time: Timestamp) -> String {
    format!("{}-{}", cron.meta().name, time.as_second().div_euclid(60))
}

/// The time in the CronJob's time zone.
pub fn local_time(cron: &CronJob, time: Timestamp) -> String {
    let zone = cron.spec.as_ref().and_then(|spec| zone(spec).ok()).unwrap_or(TimeZone::UTC);
    let offset = zone.to_offset(time);
    if offset.is_zero() { time.to_string() } else { time.display_with_offset(offset).to_string() }
}
