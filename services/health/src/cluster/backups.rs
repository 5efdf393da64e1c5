//! Whether there is a recent backup, whether scheduled ones fail, and which volumes are in no backup or only in one.

use std::collections::{BTreeMap, BTreeSet};

use jiff::{SignedDuration, Timestamp};
use objects::{meta::has_finalizer, volume::local};
use proto::{
    Kind,
    k8s::core::v1::{ConfigMap, PersistentVolume},
};
use shell_command::command;

use super::{
    Cluster, Problem,
    volume_copies::{self, BoundVolume},
    warning,
};
use crate::copies::Copies;

const BACKUP_AGE_MAX: SignedDuration = SignedDuration::from_hours(7 * 24);
/// The length of the uid prefixes in the record.
const UID_PREFIX_CHARS: usize = 8;

/// What the record of backups says about volumes.
#[derive(Clone, Debug, Default)]
pub struct SavedVolumes {
    pub copies: Copies,
    /// All that version 0.4 recorded about saved volumes.
    uid_prefixes: BTreeSet<String>,
    /// By uid.
    lost: BTreeMap<String, LostVolume>,
}

#[derive(Clone, Debug)]
struct LostVolume {
    master: String,
    claim: String,
    copied: String,
}

impl SavedVolumes {
    pub fn of(record: &ConfigMap) -> Self {
        let mut saved = Self { copies: Copies::parse(&record.data), ..Self::default() };
        for (key, value) in &record.data {
            match key.split_once('.').unwrap_or((key, "")) {
                ("volumes", _) => saved.uid_prefixes.extend(value.split(' ').map(str::to_owned)),
                ("lost" | "lost-copies", master) => saved.lost.extend(value.lines().filter_map(|line| {
                    let [uid, claim, copied] = line.split(' ').collect::<Vec<_>>()[..] else { return None };
                    Some((uid.into(), LostVolume { master: master.into(), claim: claim.into(), copied: copied.into() }))
                })),
                _ => {}
            }
        }
        saved
    }

    /// Whether the volume is in a backup, even if its time and place are unknown.
    pub fn contains(&self, uid: &str) -> bool {
        self.uid_prefixes.contains(uid.get(..UID_PREFIX_CHARS).unwrap_or(uid))
    }
}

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
                "fix the cause; the master will retry within an hour",
            )),
        }
    }
    let remedy = "run `forestay backup --to DIR` on a master, and copy the directory elsewhere";
    match cluster.last_backup {
        None => problems.push(warning(
            "there is no backup",
            format!("by default, a master creates one 5 minutes after it starts; to create one now, {remedy}"),
        )),
        Some(time) if !is_current && now.duration_since(time) > BACKUP_AGE_MAX => {
            let days = now.duration_since(time).as_hours() / 24;
            problems.push(warning(format!("the last backup is {days} days old"), remedy));
        }
        Some(_) => {}
    }
    problems.extend(check_volumes(cluster, now));
    problems
}

fn check_volumes(cluster: &Cluster, now: Timestamp) -> Vec<Problem> {
    let (saved, found) = (&cluster.saved_volumes, &cluster.examined.volumes);
    let claim_uids: BTreeSet<_> = found.claims.iter().map(|claim| &claim.meta().uid).collect();
    let with_claim = |volume: &PersistentVolume| {
        let claim = volume.spec.as_ref()?.claim_ref.as_ref().filter(|claim| claim_uids.contains(&claim.uid))?;
        let has_files = has_finalizer(volume.meta(), local::FOLDER);
        let (uid, node) = (volume.meta().uid.clone(), local::node(volume)?.to_owned());
        has_files.then(|| BoundVolume { uid, claim: format!("{}/{}", claim.namespace, claim.name), node })
    };
    let mut bound: Vec<BoundVolume> = found.volumes.iter().filter_map(with_claim).collect();
    bound.sort_by(|one, other| one.claim.cmp(&other.claim));
    let mut problems = volume_copies::problems(cluster, &bound, now);
    // A lost volume that still has its claim is reported by the check of volumes.
    let replaced =
        saved.lost.iter().filter(|(uid, _)| cluster.examined.is_done && bound.iter().all(|volume| volume.uid != **uid));
    problems.extend(replaced.map(|(uid, LostVolume { master, claim, copied })| {
        warning(
            format!("the backups hold the last copy of a lost volume for {claim}, saved at {copied}"),
            format!(
                "on {master}, run `{}`; to permanently delete the volume's files instead, run `{}`",
                command!("forestay restore --to-time now --claims {} --volume {}", claim, uid),
                command!("forestay backups --give-up-volume {}", uid)
            ),
        )
    }));
    problems
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::tests::{sound, text};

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
