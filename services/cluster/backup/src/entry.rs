//! A backup in a listing.

use std::{fs, path::Path};

use crate::{flags::Location, retention::Name};

#[derive(Clone, Debug)]
pub struct Entry {
    pub name: Name,
    pub bytes: u64,
    /// The number of copies of volumes, if the manifest was read.
    pub claims: Option<usize>,
    pub location: Location,
}

/// Of the files of a backup.
pub fn size(folder: &Path) -> u64 {
    let files = fs::read_dir(folder).into_iter().flatten().flatten();
    files.filter_map(|file| file.metadata().ok()).map(|file| file.len()).sum()
}
