//! The names of backups, and which of them are deleted. Pure.

use std::{cmp::Reverse, collections::BTreeSet, fmt};

use jiff::{Timestamp, civil::DateTime, tz::Offset};

const TIME: &str = "%Y-%m-%dT%H%M%SZ";
const INCOMPLETE: &str = "_incomplete";

/// The name of a scheduled backup, and of every one in S3: `TIME_MASTER_CLUSTER_SERIES`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Name {
    pub time: Timestamp,
    pub master: String,
    pub cluster: String,
    /// Random, and the same for the scheduled backups of one data directory.
    pub series: String,
    /// False if it lacks the data of a claim.
    pub is_complete: bool,
}

impl Name {
    pub fn parse(text: &str) -> Option<Self> {
        let (time, rest) = text.strip_suffix(INCOMPLETE).unwrap_or(text).split_once('_')?;
        let (rest, series) = rest.rsplit_once('_')?;
        let (master, cluster) = rest.rsplit_once('_')?;
        let name = Self {
            time: Offset::UTC.to_timestamp(DateTime::strptime(TIME, time).ok()?).ok()?,
            master: master.to_owned(),
            cluster: cluster.to_owned(),
            series: series.to_owned(),
            is_complete: !text.ends_with(INCOMPLETE),
        };
        let written = name.to_string();
        (written == text && !text.contains('/')).then_some(name)
    }
}

impl fmt::Display for Name {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { time, master, cluster, series, is_complete } = self;
        write!(out, "{}_{master}_{cluster}_{series}{}", time.strftime(TIME), if *is_complete { "" } else { INCOMPLETE })
    }
}

#[derive(Clone, Copy, Debug)]
pub struct Retention {
    pub newest: usize,
    pub days: usize,
}

impl Retention {
    /// What to delete, now that `good` is verified: only backups of its series that are older. Age alone deletes nothing,
    /// and the newest one that has all claims stays.
    pub fn surplus(self, mut names: Vec<Name>, good: &Name) -> Vec<Name> {
        names.retain(|name| name.series == good.series && name.time <= good.time);
        names.sort_by_key(|name| Reverse(name.time));
        let complete = names.iter().position(|name| name.is_complete);
        let (mut days, mut surplus) = (BTreeSet::new(), Vec::new());
        for (index, name) in names.into_iter().enumerate() {
            let is_daily = days.len() < self.days && days.insert(Offset::UTC.to_datetime(name.time).date());
            if index >= self.newest && !is_daily && Some(index) != complete && name != *good {
                surplus.push(name);
            }
        }
        surplus
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Of "DAYTHOUR SERIES", of which the first is the good one.
    fn surplus(newest: usize, days: usize, backups: &[&str]) -> Vec<String> {
        let name = |short: &&str| Name::parse(&format!("2027-03-{}", short.replace(' ', "0000Z_m1_c_"))).unwrap();
        let surplus = Retention { newest, days }.surplus(backups.iter().map(name).collect(), &name(&backups[0]));
        surplus.iter().map(|name| name.time.strftime("%dT%H").to_string()).collect()
    }

    #[test]
    fn the_newest_and_the_last_of_each_day_stay() {
        let backups = ["20T12 a", "20T11 a", "20T10 a", "09T23 a", "09T01 a", "01T05 a"];
        assert_eq!(surplus(2, 2, &backups), ["20T10", "09T01", "01T05"]);
    }

    #[test]
    fn backups_of_others_and_the_last_with_all_claims_stay() {
        let backups = ["20T12 a_incomplete", "20T11 a_incomplete", "20T10 a", "20T09 a", "20T08 b", "20T07 a.kept"];
        assert_eq!(surplus(1, 0, &backups), ["20T11", "20T09"]);
    }

    #[test]
    fn backups_from_a_clock_that_was_ahead_displace_none() {
        assert_eq!(surplus(2, 0, &["02T12 a", "02T11 a", "02T10 a", "30T01 a", "30T02 a"]), ["02T10"]);
    }

    #[test]
    fn fuzz_no_name_makes_its_own_backup_surplus() {
        fuzzing::fuzz(&["2027-03-01T100000Z_m1_c_s"], &["_", INCOMPLETE, "/", "9999", "-", "60", "é"], |bytes| {
            let Some(name) = Name::parse(&String::from_utf8_lossy(bytes)) else { return false };
            assert!(Retention { newest: 0, days: 1 }.surplus(vec![name.clone(); 2], &name).is_empty());
            true
        });
    }
}
