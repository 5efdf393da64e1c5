use std::collections::BTreeSet;

use expect_test::expect;
use proptest::prelude::*;

use super::*;

fn at(text: &str) -> Timestamp {
    text.parse().unwrap()
}

/// The next times of a schedule, by the clocks of its zone.
fn times(schedule: &str, after: &str, count: usize) -> String {
    let schedule = Schedule::parse(schedule).unwrap();
    let mut time = at(after);
    let mut next = || {
        time = schedule.next(time)?;
        Some(time.to_zoned(schedule.zone.clone()).strftime("%a %Y-%m-%d %H:%M:%S %z").to_string())
    };
    (0..count).map_while(|_| next()).map(|time| time + "\n").collect()
}

#[test]
fn schedules_name_their_times() {
    expect![[r#"
        Tue 2026-12-22 21:45:00 +0000
        Tue 2026-12-22 22:00:00 +0000
    "#]]
    .assert_eq(&times("*/15 * * * *", "2026-12-22T21:31:07.5Z", 2));
    expect![[r#"
        Wed 2026-12-23 06:30:00 +0000
        Wed 2026-12-23 10:30:00 +0000
        Wed 2026-12-23 14:30:00 +0000
        Thu 2026-12-24 06:30:00 +0000
    "#]]
    .assert_eq(&times("30 6-16/4 * * mon-FRI", "2026-12-22T21:31:07Z", 4));
    // Either day will do where both are given.
    expect![[r#"
        Fri 2026-01-02 00:00:00 +0000
        Fri 2026-01-09 00:00:00 +0000
        Tue 2026-01-13 00:00:00 +0000
    "#]]
    .assert_eq(&times("0 0 13 * 5", "2026-01-01T00:00:00Z", 3));
    expect![[r#"
        Tue 2028-02-29 00:00:00 +0000
    "#]]
    .assert_eq(&times("0 0 29 feb ?", "2026-01-01T00:00:00Z", 1));
    expect![[r#"
        Thu 2026-01-01 01:30:10 +0000
        Thu 2026-01-01 03:00:20 +0000
    "#]]
    .assert_eq(&times("@every 1h30m10.9s", "2026-01-01T00:00:00.7Z", 2));
    for never in ["59 23 31 2 *", ", * * * *"] {
        assert_eq!(times(never, "2026-01-01T00:00:00Z", 1), "", "{never}");
    }
}

/// Rather than after a look at each minute of five years.
#[test]
fn a_field_without_values_is_seen_at_once() {
    for never in [", * * * *", "* , * * *", "* * * , *"] {
        let schedule = Schedule::parse(never).unwrap();
        let local = schedule.zone.to_datetime(at("2026-01-01T00:00:00Z"));
        assert_eq!(schedule.times.seconds_to_candidate(local), None, "{never}");
    }
}

/// Berlin's clocks skip 02:00 to 03:00 on 29 March 2026, and show it twice on 25 October.
#[test]
fn a_skipped_hour_has_no_times_and_a_repeated_one_has_them_twice() {
    expect![[r#"
        Sat 2026-03-28 02:30:00 +0100
        Mon 2026-03-30 02:30:00 +0200
    "#]]
    .assert_eq(&times("TZ=Europe/Berlin 30 2 * * *", "2026-03-28T00:00:00Z", 2));
    expect![[r#"
        Sun 2026-10-25 02:30:00 +0200
        Sun 2026-10-25 02:30:00 +0100
        Mon 2026-10-26 02:30:00 +0100
    "#]]
    .assert_eq(&times("CRON_TZ=Europe/Berlin 30 2 * * *", "2026-10-24T12:00:00Z", 3));
}

#[test]
fn mistakes_are_told_as_kubernetes_tells_them() {
    let texts = [
        "",
        "every minute",
        "60 * * * *",
        "* * 0 * *",
        "* * * * 7",
        "5-1 * * * *",
        "1-2-3 * * * *",
        "1/2/3 * * * *",
        "*/0 * * * *",
        "a * * * *",
        "* * * * mon-",
        "@fortnightly",
        "@every day",
        "@every 5",
        "@every 5d",
        "TZ=Mars/Base * * * * *",
        "TZ=UTC",
    ];
    let told: String = texts.iter().map(|text| format!("{}\n", Schedule::parse(text).unwrap_err())).collect();
    expect![[r#"
        empty spec string
        expected exactly 5 fields, found 2: [every minute]
        end of range (60) above maximum (59): 60
        beginning of range (0) below minimum (1): 0
        end of range (7) above maximum (6): 7
        beginning of range (5) beyond end of range (1): 5-1
        too many hyphens: 1-2-3
        too many slashes: 1/2/3
        step of range should be a positive number: */0
        failed to parse int from a: strconv.Atoi: parsing "a": invalid syntax
        failed to parse int from : strconv.Atoi: parsing "": invalid syntax
        unrecognized descriptor: @fortnightly
        failed to parse duration @every day: time: invalid duration "day"
        failed to parse duration @every 5: time: missing unit in duration "5"
        failed to parse duration @every 5d: time: unknown unit "d" in duration "5d"
        provided bad location Mars/Base: unknown time zone Mars/Base
        invalid schedule format: nothing follows the time zone
    "#]]
    .assert_eq(&told);
}

#[test]
fn a_time_zone_is_found_by_its_exact_name_with_and_without_the_machines_database() {
    for name in ["UTC", "Europe/Berlin", "America/Argentina/Buenos_Aires", "Etc/GMT+5"] {
        assert_eq!(time_zone(name).unwrap().iana_name(), Some(name));
        assert!(TimeZoneDatabase::bundled().get(name).is_ok(), "{name} is built in");
    }
    for name in ["europe/berlin", "Europe/Atlantis", "Etc/Unknown", ""] {
        assert!(time_zone(name).is_err(), "{name}");
    }
}

const ZONES: &[&str] =
    &["UTC", "Europe/Berlin", "America/New_York", "Australia/Lord_Howe", "America/St_Johns", "Asia/Kolkata"];

/// The values of a field; none for `*`.
fn values(bounds: &'static Bounds) -> impl Strategy<Value = Option<BTreeSet<u64>>> {
    proptest::option::weighted(0.6, proptest::collection::btree_set(bounds.first..=bounds.last, 1..4))
}

fn written(values: &Option<BTreeSet<u64>>) -> String {
    let list = |values: &BTreeSet<u64>| values.iter().map(u64::to_string).collect::<Vec<_>>().join(",");
    values.as_ref().map_or_else(|| "*".to_owned(), list)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(96))]

    /// Against all minutes of six days, one by one, beginning shortly before clocks change somewhere.
    #[test]
    fn times_are_those_whose_clocks_match(
        minutes in values(&MINUTES),
        hours in values(&HOURS),
        days in values(&DAYS),
        months in values(&MONTHS),
        weekdays in values(&WEEKDAYS),
        zone in 0..ZONES.len(),
        day in prop_oneof!["2026-03-07", "2026-03-28", "2026-04-04", "2026-10-03", "2026-10-24", "2026-10-31", "2027-02-26"],
        second in 0i64..86_400,
    ) {
        let zone = time_zone(ZONES[zone]).unwrap();
        let fields = [&minutes, &hours, &days, &months, &weekdays].map(written);
        let schedule = Schedule::parse(&fields.join(" ")).unwrap().in_zone(zone.clone());
        let start = at(&format!("{day}T00:00:00Z")).as_second() + second;
        let has = |values: &Option<BTreeSet<u64>>, value: i8| {
            values.as_ref().is_none_or(|values| values.contains(&u64::try_from(value).unwrap()))
        };
        let matches = |time: &Timestamp| {
            let local = zone.to_datetime(*time);
            let (is_day, is_weekday) = (has(&days, local.day()), has(&weekdays, local.weekday().to_sunday_zero_offset()));
            let is_date = if days.is_some() && weekdays.is_some() { is_day || is_weekday } else { is_day && is_weekday };
            is_date && has(&months, local.month()) && has(&hours, local.hour()) && has(&minutes, local.minute())
        };
        let first = start - start.rem_euclid(60) + 60;
        let end = first + 6 * 86_400;
        let expected: Vec<Timestamp> =
            (first..end).step_by(60).map(|second| Timestamp::from_second(second).unwrap()).filter(matches).collect();

        let (start, end) = (Timestamp::from_second(start).unwrap(), Timestamp::from_second(end - 1).unwrap());
        let mut time = start;
        for expected in expected.iter().take(50) {
            time = schedule.next(time).unwrap();
            prop_assert_eq!(time, *expected);
        }
        if expected.len() <= 50 {
            prop_assert!(schedule.next(time).is_none_or(|next| next > end));
        }
        prop_assert_eq!(schedule.latest(start, end), expected.last().copied());
    }
}
