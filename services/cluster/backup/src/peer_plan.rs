//! Decides when a master copies another machine's volume, how large the copy may be, and when it is deleted. Pure.

use std::time::Duration;

use jiff::{SignedDuration, Timestamp};

use crate::{
    claims::namespace,
    inventory::{Inventory, Volume},
    last_copies::Releases,
    manifest::VolumeCopy,
    peer_directory::HeldCopy,
};

const FIRST_PERIOD_SECONDS: u64 = 64;
/// For the copy of a volume that was deleted or restored, or has shrunk.
const RETENTION: SignedDuration = SignedDuration::from_hours(24);

/// Changes when the volume moves to another node or directory, or is restored.
pub fn fingerprint(volume: &Volume) -> String {
    format!("{}/{}/{}", volume.id.node_uid, volume.directory, volume.restored.unwrap_or_default())
}

pub fn is_freshly_restored(volume: &Volume, now: Timestamp) -> bool {
    volume.restored.is_some_and(|time| now.duration_since(time) <= RETENTION)
}

/// Whether the volume was restored, or lost more than half of its size, between two copies.
fn may_lack_files(old: &HeldCopy, new: &HeldCopy) -> bool {
    new.bytes < old.bytes / 2
        || old.manifest.fingerprint.rsplit('/').next() != new.manifest.fingerprint.rsplit('/').next()
}

/// When the next copy is due, in Unix seconds.
///
/// A new volume is nearly empty at its first copy, so the period starts short and doubles up to `interval`. Copies are due at
/// multiples of the period, so that all masters have equally recent ones.
pub fn due(volume: &Volume, held: &[HeldCopy], interval: Duration, now: Timestamp) -> u64 {
    let last = held.iter().find(|held| held.copy.volume.uid == volume.id.uid);
    let last = last.filter(|last| last.manifest.fingerprint == fingerprint(volume) && last.copy.time <= now);
    let Some(copied) = last.map(|last| seconds(last.copy.time)) else { return 0 };
    let age = copied.saturating_sub(seconds(volume.created));
    let period = age.max(FIRST_PERIOD_SECONDS).next_power_of_two().min(interval.as_secs().max(1));
    (copied / period + 1) * period
}

pub fn seconds(time: Timestamp) -> u64 {
    u64::try_from(time.as_second()).unwrap_or(0)
}

/// The size limit for a new copy, on a disk of which `room` bytes may still be written.
///
/// All copies take at most half of the disk. A volume takes at most half of what the others leave, so that its next copy
/// and new volumes still fit, and a namespace takes at most three quarters of what the other namespaces leave.
pub fn bytes_max(claim: &str, uid: &str, held: &[HeldCopy], capacity: u64, room: u64) -> u64 {
    let (mut all, mut own, mut siblings) = (0_u64, 0_u64, 0_u64);
    for HeldCopy { copy, bytes, .. } in held {
        all += bytes;
        if copy.volume.uid == uid {
            own += bytes;
        } else if namespace(&copy.claim) == namespace(claim) {
            siblings += bytes;
        }
    }
    let space = room.min((capacity / 2).saturating_sub(all)) + own;
    (space / 2).min(((space + siblings) / 4 * 3).saturating_sub(siblings))
}

pub fn has_volume(copy: &VolumeCopy, inventory: &Inventory) -> bool {
    inventory.is_bound(&copy.claim, &copy.volume.uid) || inventory.unclaimed.contains(&copy.volume.uid)
}

/// Whether the volume's claim and its node are both gone, so that this may be the last copy of wanted files.
pub fn is_lost(copy: &VolumeCopy, inventory: &Inventory) -> bool {
    !inventory.is_bound(&copy.claim, &copy.volume.uid) && !inventory.ready_nodes.contains(&copy.volume.node_uid)
}

pub fn is_deleted(copy: &VolumeCopy, inventory: &Inventory) -> bool {
    !has_volume(copy, inventory) && !is_lost(copy, inventory)
}

/// Whether to delete `one` of the `held` copies.
pub fn is_expired(
    one: &HeldCopy,
    held: &[HeldCopy],
    inventory: &Inventory,
    releases: &Releases,
    now: Timestamp,
) -> bool {
    let (copy, others) = (&one.copy, held.iter().map(|other| &other.copy));
    // A copy from a clock that was ahead counts as the oldest.
    let rank = |copy: &VolumeCopy| (copy.time <= now, copy.time);
    let is_old = now.duration_since(one.last_seen) > RETENTION;
    let mut newer =
        held.iter().filter(|other| other.copy.volume.uid == copy.volume.uid && rank(&other.copy) > rank(copy));
    newer.any(|new| is_old || copy.time > now || !may_lack_files(one, new))
        || releases.is_obsolete(copy, others)
        || (is_old && is_deleted(copy, inventory))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::last_copies::tests::{CLAIM, at, bound_to, copied, released};

    fn held(second: i64, uid: &str, bytes: u64) -> HeldCopy {
        let mut manifest = copied(second, uid);
        manifest.fingerprint = fingerprint(&bound_to(uid).claims[CLAIM]);
        HeldCopy { path: uid.into(), copy: manifest.copies().remove(0), manifest, bytes, last_seen: at(second) }
    }

    #[test]
    fn new_and_moved_volumes_are_due_at_once() {
        let (mut volume, hour) = (bound_to("a").claims[CLAIM].clone(), Duration::from_secs(3600));
        let next = [5, 70, 7300].map(|second| due(&volume, &[held(second, "a", 1)], hour, at(9000)));
        assert_eq!(next, [64, 128, 10_800]);
        assert_eq!(due(&volume, &[held(5, "other", 1)], hour, at(9)), 0);
        volume.id.node_uid = "other".into();
        assert_eq!(due(&volume, &[held(5, "a", 1)], hour, at(9)), 0);
    }

    #[test]
    fn copy_outlasts_a_restore_or_a_shrunken_volume_by_a_day() {
        let (inventory, mut restored) = (bound_to("a"), held(3, "a", 100));
        let volume = Volume { restored: Some(at(2)), ..inventory.claims[CLAIM].clone() };
        assert_eq!(due(&volume, &[held(1, "a", 100)], Duration::from_secs(3600), at(3)), 0);
        restored.manifest.fingerprint = fingerprint(&volume);
        for new in [restored, held(3, "a", 49)] {
            let all = [new, held(1, "a", 100)];
            let expired = [4, 100_000].map(|now| is_expired(&all[1], &all, &inventory, &Releases::default(), at(now)));
            assert_eq!(expired, [false, true]);
        }
    }

    #[test]
    fn large_volumes_leave_space_for_the_others() {
        assert_eq!(bytes_max(CLAIM, "a", &[], 1600, 10), 5);
        let mut all = vec![held(1, "a", 400)];
        assert_eq!(["a", "b"].map(|uid| bytes_max(CLAIM, uid, &all, 1600, 1600)), [400, 200]);
        all.push(held(1, "b", 200));
        assert_eq!([CLAIM, "other/db"].map(|claim| bytes_max(claim, "c", &all, 1600, 1600)), [0, 100]);
    }

    #[test]
    fn last_copy_expires_only_if_its_volume_was_deleted_or_given_up() {
        let (all, none) = ([held(2, "old", 1), held(1, "old", 1)], Releases::default());
        let (late, node_lost) = (at(100_000), Inventory::default());
        assert!(is_expired(&all[1], &all, &bound_to("old"), &none, at(3)));
        assert!(!is_expired(&all[0], &all, &bound_to("old"), &none, late));
        assert!(!is_expired(&all[0], &all, &bound_to("new"), &none, at(3)));
        assert!(is_expired(&all[0], &all, &bound_to("new"), &none, late));
        assert!(!is_expired(&all[0], &all, &node_lost, &none, late));
        assert!(is_expired(&all[0], &all, &node_lost, &released(2, None), late));
    }
}
