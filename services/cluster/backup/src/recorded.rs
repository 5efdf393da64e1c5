//! Connects backups with the cluster's record of each volume's last copies. Pure.

use std::{collections::BTreeSet, time::Duration};

use anyhow::{Result, bail, ensure};
use health::copies::{Copies, Method, RecordedCopy, Schedule, Storage};
use jiff::{SignedDuration, Timestamp};
use shell_command::{Command, command};

use crate::{
    copy_choice::Candidate,
    flags::RestoreFlags,
    manifest::{Manifest, VolumeCopy},
    report::Record,
};

/// Masters copy a volume at nearly the same time.
const SAME_ROUND: SignedDuration = SignedDuration::from_mins(5);

pub fn entries(method: Method, manifest: &Manifest, path: &str, storage: Storage) -> Vec<RecordedCopy> {
    let entry = |VolumeCopy { claim, volume, time, .. }: VolumeCopy| RecordedCopy {
        volume: volume.uid,
        claim,
        time,
        method,
        master: manifest.master.clone(),
        storage,
        path: path.to_owned(),
    };
    manifest.copies().into_iter().map(entry).collect()
}

/// Adds a backup that no schedule renews. Earlier ones remain for the volumes that it lacks, and for other kinds of storage.
pub fn add_manual(record: &mut Record, manifest: &Manifest, path: &str, storage: Storage) {
    let (method, master) = (Method::Manual, manifest.master.clone());
    let mut copies = entries(method, manifest, path, storage);
    let renewed: BTreeSet<String> = copies.iter().map(|copy| copy.volume.clone()).collect();
    let is_replaced =
        |old: &RecordedCopy| old.path == path || (old.storage == storage && renewed.contains(&old.volume));
    let earlier = Copies::parse(record).all.into_iter();
    copies.extend(earlier.filter(|old| old.method == method && old.master == master && !is_replaced(old)));
    Schedule { method, master, interval: Duration::ZERO }.write(record, &copies);
}

/// The section of `forestay backups` about volumes.
pub fn table(Copies { mut all, .. }: Copies) -> String {
    let Some(claims) = all.iter().map(|copy| copy.claim.len().clamp(5, 128)).max() else { return String::new() };
    let masters = all.iter().map(|copy| copy.master.len().clamp(6, 64)).max().unwrap_or_default();
    let line = |claim: &str, time: &str, master: &str, path: &str| {
        format!("{claim:claims$}   {time:20}   {master:masters$}   {path}\n")
    };
    all.sort_by(|one, other| one.claim.cmp(&other.claim));
    let mut table = format!("\nLast copies of volumes, on all masters:\n{}", line("CLAIM", "TIME", "MASTER", "BACKUP"));
    for copy in all {
        table += &line(&copy.claim, &copy.time.to_string(), &copy.master, &copy.path);
    }
    table
}

/// Whether a restore may use this copy. One with `--from` uses only that location.
pub fn is_eligible(copy: &RecordedCopy, flags: &RestoreFlags) -> bool {
    flags.from.is_none()
        && copy.time <= flags.to_time.unwrap_or(Timestamp::MAX)
        && flags.volume.as_ref().is_none_or(|uid| *uid == copy.volume)
}

/// Returns a warning if the record has a newer copy of `claim` than the `candidates` that this machine can read.
///
/// # Errors
/// Returns an error if there is no candidate, or if a master would replace the newer copy with the restored files.
pub fn check_newest(
    copies: &Copies,
    candidates: &[Candidate],
    claim: &str,
    flags: &RestoreFlags,
) -> Result<Option<String>> {
    let Some(newest) = copies.all.iter().find(|copy| copy.claim == claim && is_eligible(copy, flags)) else {
        return Ok(None);
    };
    let to_node = flags.to_node.as_ref().map(|node| command!("--to-node {}", node)).unwrap_or_default();
    let overwrite = Command::from(if flags.overwrite { "--overwrite" } else { "" });
    let advice = format!(
        "the last copy was made at {newest}, and cannot be read from here: run `{}` on {}",
        command!("{} {} {}", newest.restore_command(), to_node, overwrite),
        newest.master
    );
    let is_wanted =
        |copy: &VolumeCopy| copy.claim == claim && flags.volume.as_ref().is_none_or(|uid| *uid == copy.volume.uid);
    let Some(here) = candidates.iter().find(|candidate| is_wanted(&candidate.copy)) else { bail!("{advice}") };
    ensure!(
        newest.method != Method::Peer || newest.time.duration_since(here.copy.time) <= SAME_ROUND,
        "{advice}; to restore the older copy made at {} instead, replace --to-time with --from {}",
        here.copy.time,
        here.backup
    );
    Ok((newest.time > here.copy.time).then(|| format!("{claim}: a newer copy was made at {newest}")))
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::{
        copy_choice::candidates,
        flags::Location,
        last_copies::tests::{CLAIM, copied, failed},
    };

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        flags: RestoreFlags,
    }

    #[test]
    fn manual_backup_replaces_only_the_copies_that_it_renews() {
        let mut record = Record::new();
        add_manual(&mut record, &copied(1, "a"), "s3://b/1", Storage::Remote);
        add_manual(&mut record, &copied(2, "a"), "/2", Storage::SameDisk);
        add_manual(&mut record, &copied(3, "a"), "/3", Storage::SameDisk);
        add_manual(&mut record, &failed(4, "a"), "/4", Storage::SameDisk);
        let paths: Vec<String> = Copies::parse(&record).all.into_iter().map(|copy| copy.path).collect();
        assert_eq!(paths, ["/3", "s3://b/1"]);
    }

    #[test]
    fn restore_names_the_machine_with_a_newer_copy() {
        let flags = Line::parse_from(["restore", "--to-time=now", "--claims=shop/db", "--to-node=m1"]).flags;
        let manifest = Manifest { master: "m3".into(), ..copied(1000, "a") };
        let copies = Copies { all: entries(Method::Peer, &manifest, "/c", Storage::SameDisk), ..Copies::default() };
        let error = check_newest(&copies, &[], CLAIM, &flags).unwrap_err().to_string();
        assert!(error.ends_with("`forestay restore --from /c --claims shop/db --to-node m1` on m3"), "{error}");
        let warns = |second: i64| {
            let here = candidates(&[(Location::Folder("/b".into()), copied(second, "a"))], Timestamp::MAX);
            check_newest(&copies, &here, CLAIM, &flags).ok().map(|warning| warning.is_some())
        };
        assert_eq!([1, 990, 1000].map(warns), [None, Some(true), Some(false)]);
    }
}
