//! Chooses the copy from which a claim is restored. Pure.

use std::{cmp::Reverse, collections::BTreeSet};

use anyhow::{Context, Result, ensure};
use jiff::Timestamp;

use crate::{
    flags::Location,
    last_copies::Releases,
    manifest::{Manifest, VolumeCopy},
};

#[derive(Clone, Debug)]
pub struct Candidate {
    pub copy: VolumeCopy,
    pub backup: Location,
    pub backup_time: Timestamp,
}

#[derive(Debug)]
pub struct Choice {
    pub chosen: Candidate,
    /// Names the other volumes that this claim has had. Empty if backups have none.
    pub note: String,
}

/// The copies that are not later than `time`, newest first.
pub fn candidates(backups: &[(Location, Manifest)], time: Timestamp) -> Vec<Candidate> {
    let mut all = Vec::new();
    for (backup, manifest) in backups {
        let copies = manifest.copies().into_iter().filter(|copy| copy.time <= time);
        all.extend(copies.map(|copy| Candidate { copy, backup: backup.clone(), backup_time: manifest.time }));
    }
    all.sort_by_key(|candidate| Reverse((candidate.copy.time, candidate.backup_time)));
    all
}

/// Chooses the newest copy of `claim`, unless that would pass over a lost volume of the same name.
pub fn choose(candidates: &[Candidate], claim: &str, volume: Option<&str>, releases: &Releases) -> Result<Choice> {
    let is_wanted = |copy: &VolumeCopy| copy.claim == claim && volume.is_none_or(|uid| uid == copy.volume.uid);
    let all: Vec<&Candidate> = candidates.iter().filter(|candidate| is_wanted(&candidate.copy)).collect();
    let chosen = *all.first().with_context(|| {
        let volume = volume.map(|uid| format!(" with volume {uid}")).unwrap_or_default();
        format!("found no claim {claim}{volume}: run `forestay backups` to see which backups include claims")
    })?;
    let copies = || all.iter().map(|candidate| &candidate.copy);
    let mut seen = BTreeSet::from([&chosen.copy.volume.uid]);
    let others: Vec<_> =
        copies().filter(|copy| seen.insert(&copy.volume.uid) && !releases.is_obsolete(copy, copies())).collect();
    let is_lost = |newest: &VolumeCopy| {
        let mut since = all.iter().filter(|candidate| candidate.backup_time >= newest.time);
        since.any(|Candidate { copy, .. }| copy.is_lost && copy.volume.uid == newest.volume.uid)
    };
    let line = |copy: &VolumeCopy| {
        let state = if is_lost(copy) { "lost, last copied" } else { "copied" };
        format!("\n  --volume {} ({state} at {})", copy.volume.uid, copy.time)
    };
    let lines: String = others.iter().copied().map(line).collect();
    ensure!(
        !others.iter().copied().any(is_lost),
        "there are copies of {} volumes with this claim's name; choose one:{lines}{}",
        others.len() + 1,
        line(&chosen.copy)
    );
    let note =
        if lines.is_empty() { lines } else { format!("; earlier volumes with that name also have copies:{lines}") };
    Ok(Choice { chosen: chosen.clone(), note })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::last_copies::tests::{CLAIM, after, at, bound_to, copied, failed, released};

    fn until(second: i64, backups: &[Manifest]) -> Vec<Candidate> {
        let backups: Vec<_> = backups.iter().map(|backup| (Location::Folder("b".into()), backup.clone())).collect();
        candidates(&backups, at(second))
    }

    #[test]
    fn backups_without_the_claim_are_skipped() {
        let backups = [copied(1, "a"), copied(2, "a"), failed(3, "a"), Manifest { time: at(4), ..Manifest::default() }];
        let time =
            |second| Some(choose(&until(second, &backups), CLAIM, None, &Releases::default()).ok()?.chosen.copy.time);
        assert_eq!([0, 1, 9].map(time), [None, Some(at(1)), Some(at(2))]);
    }

    #[test]
    fn new_volume_does_not_hide_an_earlier_one() {
        let lost = after(&[copied(1, "old")], failed(2, "old"), &bound_to("old"));
        let (both, none) = (until(9, &[lost, copied(6, "new")]), Releases::default());
        assert!(choose(&both, CLAIM, None, &none).unwrap_err().to_string().contains("--volume old (lost"));
        assert_eq!(choose(&both, CLAIM, Some("old"), &none).unwrap().chosen.copy.time, at(1));
        assert_eq!(choose(&both, CLAIM, None, &released(1, Some("new"))).unwrap().chosen.copy.time, at(6));
        let deleted = until(9, &[copied(1, "old"), copied(6, "new")]);
        assert!(choose(&deleted, CLAIM, None, &none).unwrap().note.contains("--volume old"));
    }
}
