//! Decides which copies of volumes a new backup inherits from earlier ones: see docs/design/0053. Pure.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::{
    inventory::Inventory,
    manifest::{Manifest, VolumeCopy},
};

/// Records that an administrator has restored a volume into another one, or has given it up.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Release {
    pub time: Timestamp,
    /// Later copies are not released.
    pub copy_time: Timestamp,
    /// The uid of the volume that has the files now. `None` if they were given up.
    pub restored_to: Option<String>,
}

/// By volume uid.
#[derive(Default)]
pub struct Releases(pub BTreeMap<String, Release>);

impl Releases {
    pub fn of(&self, copy: &VolumeCopy) -> Option<&Release> {
        self.0.get(&copy.volume.uid).filter(|release| copy.time <= release.copy_time)
    }

    /// Whether `copy` was given up, or its restored files are in one of `others`.
    pub fn is_obsolete<'a>(&self, copy: &VolumeCopy, mut others: impl Iterator<Item = &'a VolumeCopy>) -> bool {
        self.of(copy).is_some_and(|Release { time, restored_to, .. }| {
            restored_to.as_ref().is_none_or(|uid| others.any(|other| other.volume.uid == *uid && other.time > *time))
        })
    }
}

/// The copies that `new` must inherit, each with the backup that has it. `earlier` and the result are sorted newest first.
/// Further copies of the same volume are fallbacks for a damaged one.
pub fn plan<'a>(
    earlier: &'a [Manifest],
    new: &Manifest,
    inventory: &Inventory,
    releases: &Releases,
) -> Vec<(&'a Manifest, VolumeCopy)> {
    let fresh = new.copies();
    let copied: BTreeSet<_> = fresh.iter().map(|copy| &copy.volume.uid).collect();
    let (mut is_needed, mut inherited) = (BTreeMap::new(), Vec::new());
    for (age, backup) in earlier.iter().enumerate() {
        for mut copy in backup.copies() {
            let current = inventory.claims.get(&copy.claim);
            if let Some(current) = current.filter(|current| copy.volume.is_unknown() && current.created < copy.time) {
                copy.volume = current.id.clone();
            }
            let uid = copy.volume.uid.clone();
            // Until the node confirms a deletion, it may have failed without being reported yet.
            let is_unconfirmed = inventory.unclaimed.contains(&uid);
            // Version 0.3 left the last copy of a missing claim in an older backup.
            let was_missing = !earlier[0].has_inherited() && earlier[0].missing_claims.contains_key(&copy.claim);
            let is_failing = inventory.is_bound(&copy.claim, &uid) && new.missing_claims.contains_key(&copy.claim);
            let is_gone_with_node = !inventory.is_bound(&copy.claim, &uid)
                && !is_unconfirmed
                && !inventory.ready_nodes.contains(&copy.volume.node_uid);
            copy.is_lost |= is_failing || is_gone_with_node || was_missing;
            let decide = || {
                // The previous backup has already decided about volumes that it lacks.
                (age == 0 || was_missing || is_failing)
                    && (copy.is_lost || is_unconfirmed)
                    && !copied.contains(&uid)
                    && !releases.is_obsolete(&copy, fresh.iter())
            };
            if *is_needed.entry(uid.clone()).or_insert_with(decide) {
                inherited.push((backup, copy));
            }
        }
    }
    inherited
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::{inventory::Volume, manifest::VolumeId};

    pub const CLAIM: &str = "shop/db";

    pub fn at(second: i64) -> Timestamp {
        Timestamp::from_second(second).unwrap()
    }

    fn id(uid: &str) -> VolumeId {
        VolumeId { uid: uid.into(), node_uid: format!("node-of-{uid}") }
    }

    /// A backup with a copy of this volume.
    pub fn copied(second: i64, uid: &str) -> Manifest {
        let (claims, volumes) = ([(CLAIM.into(), "rows".into())].into(), [(CLAIM.into(), id(uid))].into());
        Manifest { time: at(second), claims, volumes, ..Manifest::default() }
    }

    /// A backup that could not copy this volume.
    pub fn failed(second: i64, uid: &str) -> Manifest {
        Manifest { claims: [].into(), missing_claims: [(CLAIM.into(), String::new())].into(), ..copied(second, uid) }
    }

    /// The claim has this volume, and the node of the volume "old" is ready.
    pub fn bound_to(uid: &str) -> Inventory {
        let claims = [(CLAIM.into(), Volume { id: id(uid), ..Volume::default() })].into();
        Inventory { claims, ready_nodes: [id("old").node_uid].into(), ..Inventory::default() }
    }

    pub fn after(earlier: &[Manifest], new: Manifest, inventory: &Inventory) -> Manifest {
        let inherited = plan(earlier, &new, inventory, &Releases::default());
        Manifest { last_copies: inherited.into_iter().map(|(_, copy)| copy).collect(), ..new }
    }

    /// Releases the volume "old" at second 5.
    pub fn released(copy_second: i64, to: Option<&str>) -> Releases {
        let release = Release { time: at(5), copy_time: at(copy_second), restored_to: to.map(str::to_owned) };
        Releases([("old".into(), release)].into())
    }

    #[test]
    fn lost_volume_is_kept_until_given_up_or_restored_and_backed_up() {
        let earlier = [after(&[copied(1, "old")], failed(2, "old"), &bound_to("old"))];
        let is_kept = |new, releases| !plan(&earlier, &new, &bound_to("new"), &releases).is_empty();
        assert!(is_kept(copied(6, "new"), Releases::default()));
        assert!(is_kept(Manifest::default(), Releases::default()), "--backup-claims was turned off");
        assert!(is_kept(copied(5, "new"), released(1, Some("new"))), "copied before the restore");
        assert!(is_kept(failed(6, "new"), released(1, Some("new"))));
        assert!(is_kept(copied(6, "new"), released(0, Some("new"))), "an older copy was restored");
        assert!(!is_kept(copied(6, "new"), released(1, Some("new"))));
        assert!(!is_kept(failed(6, "new"), released(1, None)));
        assert!(after(&earlier, copied(3, "old"), &bound_to("old")).last_copies.is_empty());
    }

    #[test]
    fn volume_deleted_between_two_backups_is_kept_only_if_its_node_failed() {
        let deleting = Inventory { unclaimed: ["old".into()].into(), ..bound_to("new") };
        let node_failed = Inventory { ready_nodes: [].into(), ..bound_to("new") };
        for earlier in [[copied(1, "old")], [after(&[copied(1, "old")], copied(2, "new"), &deleting)]] {
            assert!(after(&earlier, copied(3, "new"), &bound_to("new")).last_copies.is_empty());
            assert!(after(&earlier, copied(3, "new"), &node_failed).last_copies[0].is_lost);
        }
        assert!(after(&[copied(2, "new"), copied(1, "old")], copied(3, "new"), &node_failed).last_copies.is_empty());
    }

    #[test]
    fn copies_without_uid_are_matched_by_the_age_of_the_volume() {
        let earlier = [failed(2, ""), copied(1, "")].map(|backup| Manifest { volumes: [].into(), ..backup });
        assert!(after(&earlier, copied(4, "old"), &bound_to("old")).last_copies.is_empty());
        assert_eq!(after(&earlier, failed(4, "old"), &bound_to("old")).last_copies[0].volume.uid, "old");
        let mut recreated = bound_to("new");
        recreated.claims.get_mut(CLAIM).unwrap().created = at(3);
        assert!(after(&earlier, copied(4, "new"), &recreated).last_copies[0].is_lost);
    }
}
