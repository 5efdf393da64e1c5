//! Whether there is a recent backup.

use jiff::{SignedDuration, Timestamp};

use super::{Cluster, Problem, warning};

const BACKUP_AGE_MAX: SignedDuration = SignedDuration::from_hours(7 * 24);

pub fn check(cluster: &Cluster, now: Timestamp) -> Vec<Problem> {
    let mut problems = Vec::new();
    if cluster.api.is_some() {
        return problems;
    }
    let remedy = "`forestay backup --to FOLDER` on a master, and keep the folder elsewhere";
    match cluster.last_backup {
        None => problems.push(warning("there is no backup", remedy)),
        Some(time) if now.duration_since(time) > BACKUP_AGE_MAX => {
            let days = now.duration_since(time).as_hours() / 24;
            problems.push(warning(format!("the last backup is {days} days old"), remedy));
        }
        Some(_) => {}
    }
    problems
}
