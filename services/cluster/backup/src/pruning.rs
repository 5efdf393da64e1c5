//! Applies retention to backups that may be damaged, forged, or hold the last copy of a volume. Pure.

use std::{cmp::Reverse, collections::BTreeMap};

use crate::{
    manifest::Manifest,
    retention::{Name, Retention},
};

/// How many manifests are read beyond the number of backups to keep. Anyone who can write to a bucket can add names.
const EXTRA_READS_MAX: usize = 200;

/// The backups to delete, now that `good` is verified. Only those with a manifest that matches their name count as kept.
pub fn surplus(
    retention: Retention,
    mut names: Vec<Name>,
    (good_name, good): (&Name, &Manifest),
    read: impl Fn(&Name) -> Option<Manifest>,
) -> Vec<Name> {
    names.retain(|name| name.series == good_name.series && name.cluster == good.cluster && name.time < good.time);
    names.sort_by_key(|name| Reverse(name.time));
    names.dedup();
    names.truncate(retention.newest + retention.days + EXTRA_READS_MAX);
    let surplus_with_good =
        |names: &[Name]| retention.surplus([names, std::slice::from_ref(good_name)].concat(), good_name);
    if surplus_with_good(&names).is_empty() {
        return Vec::new();
    }
    let backups: Vec<_> = names.iter().map(|name| (name, read(name).filter(|found| found.has_name(name)))).collect();
    let verified: Vec<Name> =
        backups.iter().filter_map(|(name, found)| found.as_ref().map(|_| (*name).clone())).collect();
    let (mut surplus, pinned) = (surplus_with_good(&verified), pinned(&backups, good));
    for (name, _) in backups.iter().filter(|(_, found)| found.is_none()) {
        if surplus_with_good(&[&verified[..], std::slice::from_ref(*name)].concat()).contains(name) {
            surplus.push((*name).clone());
        }
    }
    surplus.retain(|name| !pinned.contains(&name));
    surplus
}

/// The backups that may have a last copy which `good` has not inherited. `backups` is sorted newest first.
fn pinned<'a>(backups: &[(&'a Name, Option<Manifest>)], good: &Manifest) -> Vec<&'a Name> {
    let saved: BTreeMap<_, _> = good.copies().into_iter().map(|copy| (copy.volume.uid, copy.time)).collect();
    let has_unsaved =
        |backup: &Manifest| backup.copies().iter().any(|copy| saved.get(&copy.volume.uid) < Some(&copy.time));
    let mut pinned = Vec::new();
    for gap in good.gaps.iter().chain((!good.has_inherited()).then_some(&good.time)) {
        for (name, found) in backups.iter().filter(|(name, _)| name.time <= *gap) {
            if found.as_ref().is_none_or(has_unsaved) {
                pinned.push(*name);
            }
            if found.as_ref().is_some_and(Manifest::has_inherited) {
                break;
            }
        }
    }
    pinned
}
