//! The directory with the copies of other machines' volumes. Each copy is a backup of one claim, without a store.

use std::{
    fs,
    io::Read,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, ensure};
use forestay_data_dir::shared_directory;
use jiff::Timestamp;

use crate::{
    entry,
    manifest::{Manifest, VolumeCopy},
    retention::Name,
};

/// In `--backup-dir`.
pub const DIRECTORY: &str = "volume-copies";
/// The series in the manifests.
pub const SERIES: &str = "volume";

#[derive(Clone)]
pub struct HeldCopy {
    pub path: PathBuf,
    pub manifest: Manifest,
    pub copy: VolumeCopy,
    pub bytes: u64,
    /// When the master last saw the volume while this was its newest copy. This is the directory's modification time.
    pub last_seen: Timestamp,
}

/// The copies of a cluster's volumes in the directory `backups`, which masters may share, newest first. Blocks.
pub fn list(backups: &Path, cluster: &str) -> Result<Vec<HeldCopy>> {
    let directory = backups.join(DIRECTORY);
    if !directory.exists() {
        return Ok(Vec::new());
    }
    ensure!(!shared_directory::is_foreign(&directory), "{} belongs to another user: remove it", directory.display());
    let entries = fs::read_dir(&directory).with_context(|| format!("cannot read {}", directory.display()))?;
    let mut held: Vec<HeldCopy> = entries.flatten().filter_map(|entry| read(entry.path(), cluster)).collect();
    held.sort_by(|one, other| (other.copy.time, &one.path).cmp(&(one.copy.time, &other.path)));
    Ok(held)
}

/// Whether the archive of a volume is readable and has nothing but directories. Blocks.
pub fn is_empty(archive: impl Read) -> bool {
    let mut archive = tar::Archive::new(archive);
    let Ok(mut entries) = archive.entries() else { return false };
    entries.all(|entry| entry.is_ok_and(|entry| entry.header().entry_type().is_dir()))
}

/// Blocks.
pub fn read(path: PathBuf, cluster: &str) -> Option<HeldCopy> {
    if Name::parse(path.file_name()?.to_str()?)?.cluster != cluster || shared_directory::is_foreign(&path) {
        return None;
    }
    let manifest = Manifest::read(&path).ok().flatten().filter(|manifest| manifest.series == SERIES)?;
    let copy = manifest.copies().pop().filter(|copy| path.join(&copy.file).exists())?;
    let last_seen = Timestamp::try_from(fs::metadata(&path).ok()?.modified().ok()?).ok()?;
    Some(HeldCopy { bytes: entry::size(&path), path, manifest, copy, last_seen })
}
