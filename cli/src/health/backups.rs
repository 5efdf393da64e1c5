//! Whether there is a recent backup, and whether scheduled ones fail.

use std::collections::BTreeMap;

use jiff::{SignedDuration, Timestamp};
use proto::k8s::core::v1::ConfigMap;

use super::{Cluster, Problem, warning};

const BACKUP_AGE_MAX: SignedDuration = SignedDuration::from_hours(7 * 24);

/// What each master has noted of its schedule in the record of backups.
pub fn schedules(record: &ConfigMap) -> BTreeMap<String, String> {
    record.data.iter().filter_map(|(key, state)| Some((key.strip_prefix("schedule.")?.into(), state.clone()))).collect()
}

pub fn check(cluster: &Cluster, now: Timestamp) -> Vec<Problem> {
    let mut problems = Vec::new();
    if cluster.api.is_some() {
        return problems;
    }
    let mut is_current = false;
    for (master, state) in &cluster.backup_schedules {
        match cluster.masters.get(master) {
            // It has left the cluster.
            None => {}
            // It makes no backup while nothing changes, so age says nothing.
            Some(status) if state == "ok" => is_current |= status.is_ok(),
            Some(_) => problems.push(warning(
                format!("the last backup of {master} failed: {state}"),
                "remove the cause; the master tries again within an hour",
            )),
        }
    }
    let remedy = "`forestay backup --to FOLDER` on a master, and keep the folder elsewhere";
    match cluster.last_backup {
        None => problems.push(warning(
            "there is no backup",
            format!("by default a master makes one 5 minutes after its start; or {remedy}"),
        )),
        Some(time) if !is_current && now.duration_since(time) > BACKUP_AGE_MAX => {
            let days = now.duration_since(time).as_hours() / 24;
            problems.push(warning(format!("the last backup is {days} days old"), remedy));
        }
        Some(_) => {}
    }
    problems
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::tests::{sound, text};

    #[test]
    fn an_old_backup_is_good_while_a_present_master_finds_nothing_changed() {
        let said = |master: &str, state: &str| {
            let backup_schedules = [(master.to_owned(), state.to_owned())].into();
            text(&Cluster { last_backup: Some(Timestamp::UNIX_EPOCH), backup_schedules, ..sound() })
        };
        assert_eq!(said("m2", "ok"), "");
        assert!(said("gone", "ok").contains("days old") && !said("gone", "no room").contains("no room"));
        assert!(said("m2", "no room").starts_with("warning: the last backup of m2 failed: no room\n"));
    }
}
