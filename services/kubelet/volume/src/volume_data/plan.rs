//! Decides which directories to move or delete, given the node's PersistentVolumes. Pure.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use objects::{
    annotation::RESTORE_VOLUME,
    meta::{has_finalizer, is_deleting},
    phase,
    volume::{VOLUME_PROTECTION, local, moves::Stage},
};
use proto::{Kind, k8s::core::v1::PersistentVolume};

use super::directories::{Directory, is_valid_name};

/// What is on the disk.
pub struct Inventory {
    /// Sorted.
    pub directories: Vec<Directory>,
    /// For each earlier name of a volume's files, the name that they got next. May have cycles.
    pub renames: BTreeMap<String, String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Starts the retention of a deleted volume's directory. An undo will ask for it as `alias`, if that is set.
    Retire {
        name: String,
        alias: Option<String>,
    },
    /// Puts a directory in place, under the name `to`.
    Recover {
        from: Directory,
        to: String,
    },
    /// Records a rename by version 0.3, which kept no records.
    Record {
        from: String,
        to: String,
    },
    Purge(Directory),
}

impl Inventory {
    fn has_in_place(&self, name: &str) -> bool {
        self.directories.binary_search(&Directory::in_place(name)).is_ok()
    }

    /// The directories that have this name, or had it earlier. Of several with one name, the last deleted comes first.
    pub fn successors(&self, name: &str) -> Vec<&Directory> {
        let mut seen = BTreeSet::new();
        let names = std::iter::successors(Some(name), |name| self.renames.get(*name).map(String::as_str));
        let names = names.take_while(|name| seen.insert(*name));
        names.flat_map(|name| self.directories.iter().rev().filter(move |found| found.name == name)).collect()
    }

    /// The directories that may hold the files of a volume, the most likely first.
    fn candidates(&self, volume: &PersistentVolume, name: &str) -> Vec<&Directory> {
        let mut found = self.successors(name);
        if let Some(source) = undo_source(volume).filter(|_| !self.has_in_place(name)) {
            let source = self.renames.get(&alias(&source)).unwrap_or(&source);
            // Tenants write the annotation, so it gives no access to orphans.
            found.extend(self.successors(source).into_iter().filter(|found| found.deleted_seconds.is_some()));
        }
        found
    }

    /// The volume that uses this directory, or will get it back.
    pub fn owner<'a>(&self, directory: &Directory, volumes: &'a [PersistentVolume]) -> Option<&'a PersistentVolume> {
        let owns = |(volume, name): &(&PersistentVolume, &str)| {
            if directory.deleted_seconds.is_none() && self.has_in_place(name) {
                return directory.name == *name;
            }
            self.candidates(volume, name).contains(&directory)
        };
        active(volumes).find(owns).map(|(volume, _)| volume)
    }
}

/// Whether the volume is deleted, and no claim holds it any longer.
pub fn is_released(volume: &PersistentVolume) -> bool {
    is_deleting(volume.meta()) && !has_finalizer(volume.meta(), VOLUME_PROTECTION)
}

fn named(volumes: &[PersistentVolume]) -> impl Iterator<Item = (&PersistentVolume, &str)> {
    let built_in = volumes.iter().filter(|volume| local::is_local(volume));
    built_in.filter_map(|volume| Some((volume, local::directory(volume).filter(|name| is_valid_name(name))?)))
}

fn active(volumes: &[PersistentVolume]) -> impl Iterator<Item = (&PersistentVolume, &str)> {
    named(volumes).filter(|(volume, _)| !is_released(volume))
}

/// The provisioner's name for the directory of the volume `name`, if that belonged to the claim of `volume`.
fn default_name(volume: &PersistentVolume, name: &str) -> Option<String> {
    let claim = volume.spec.as_ref()?.claim_ref.as_ref()?;
    (!name.contains(['/', '_'])).then(|| local::directory_name(&claim.namespace, &claim.name, name))
}

/// The directory that `stay undo` asks for. It can only be that of a claim with the same namespace and name.
fn undo_source(volume: &PersistentVolume) -> Option<String> {
    default_name(volume, volume.meta().annotations.get(RESTORE_VOLUME)?)
}

/// The key under which an adopted directory is found by its volume's default name, which an orphan may still have.
fn alias(default_name: &str) -> String {
    format!("adopted/{default_name}")
}

/// Directories whose claim was deleted, and whose reclaim policy is Delete.
pub fn retire(inventory: &Inventory, volumes: &[PersistentVolume]) -> Vec<Step> {
    let is_due = |(volume, name): &(&PersistentVolume, &str)| {
        is_released(volume)
            && has_finalizer(volume.meta(), local::FOLDER)
            && volume.spec.as_ref().is_some_and(|spec| spec.persistent_volume_reclaim_policy == "Delete")
            // If it is still bound, its protection was removed by hand and the claim exists.
            && volume.status.as_ref().is_none_or(|status| status.phase != phase::volume::BOUND)
            && inventory.has_in_place(name)
            && active(volumes).all(|(_, other)| other != *name)
    };
    let step = |(volume, name): (&PersistentVolume, &str)| {
        let default = default_name(volume, &volume.meta().name).filter(|default| default != name);
        Step::Retire { name: name.to_owned(), alias: default.as_deref().map(alias) }
    };
    named(volumes).filter(is_due).map(step).collect()
}

/// Directories that a volume needs again, after an undo or a restore of the cluster.
pub fn recover(inventory: &Inventory, volumes: &[PersistentVolume]) -> Vec<Step> {
    let mut taken: BTreeSet<Directory> = named(volumes).map(|(_, name)| Directory::in_place(name)).collect();
    let (present, missing): (Vec<_>, Vec<_>) = active(volumes).partition(|(_, name)| inventory.has_in_place(name));
    let mut steps = Vec::new();
    for (volume, name) in missing {
        // The sealed directory is newer than any candidate.
        if inventory.directories.iter().any(|found| Stage::Moving.original(&found.name) == Some(name)) {
            continue;
        }
        let found = inventory.candidates(volume, name).into_iter().find(|found| taken.insert((*found).clone()));
        steps.extend(found.map(|from| Step::Recover { from: from.clone(), to: name.to_owned() }));
    }
    for (volume, name) in present {
        // The volume got other files before these could return. They become an orphan, for a person to decide.
        for from in inventory.successors(name) {
            if let Some(seconds) = from.deleted_seconds.filter(|_| taken.insert(from.clone())) {
                steps.push(Step::Recover { from: from.clone(), to: format!("{name}.{seconds}") });
            }
        }
        let unrecorded = undo_source(volume).filter(|source| inventory.successors(source).is_empty());
        steps.extend(unrecorded.map(|from| Step::Record { from, to: name.to_owned() }));
    }
    steps
}

/// Deleted directories whose retention has passed, and that no volume needs.
pub fn expire(inventory: &Inventory, volumes: &[PersistentVolume], retention: Duration, now: i64) -> Vec<Step> {
    let has_passed = |deleted: i64| u64::try_from(now.saturating_sub(deleted)).unwrap_or(0) >= retention.as_secs();
    let expired = inventory.directories.iter().filter(|directory| directory.deleted_seconds.is_some_and(has_passed));
    expired.filter(|directory| inventory.owner(directory, volumes).is_none()).cloned().map(Step::Purge).collect()
}
