//! The layout of `kubelet/volumes`.
//!
//! | Path | Content |
//! |---|---|
//! | `NAME` | the files of a volume, as a directory or an [image](super::images) |
//! | `.drafts/`, `.mounts/`, `.snapshots/` | unfinished images, and the mount points and snapshots of images |
//! | `NAME.STAGE-ID` | a copy that a move has set aside: see `objects::volume::moves::Stage` |
//! | `.receiving/` | incomplete copies from other nodes |
//! | `.deleted/SECONDS-NAME` | the files of a volume that was deleted at this Unix time |
//! | `.deleted/0-NAME` | a directory that is being removed, and must never be used again |

use std::{
    fs::{self, DirBuilder},
    io,
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
};

use volume_image::Image;

const DELETED: &str = ".deleted";
pub(super) const PURGED: i64 = 0;

/// A directory that holds the files of a volume.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Directory {
    pub name: String,
    /// When its volume was deleted.
    pub deleted_seconds: Option<i64>,
}

impl Directory {
    pub fn in_place(name: &str) -> Self {
        Self { name: name.to_owned(), deleted_seconds: None }
    }

    pub(super) fn deleted(name: &str, seconds: i64) -> Self {
        Self { name: name.to_owned(), deleted_seconds: Some(seconds) }
    }

    pub fn path(&self, root: &Path) -> PathBuf {
        match self.deleted_seconds {
            None => root.join(&self.name),
            Some(seconds) => root.join(DELETED).join(format!("{seconds}-{}", self.name)),
        }
    }
}

/// The directory that contains the volumes of the kubelet in `root_dir`.
pub fn root(root_dir: &Path) -> PathBuf {
    root_dir.join("volumes")
}

pub fn is_valid_name(name: &str) -> bool {
    !name.is_empty() && !name.starts_with('.') && !name.contains('/') && name != "lost+found"
}

/// Whether `entry` is a directory or an image.
pub fn is_volume(entry: &Path) -> bool {
    entry.is_dir() || Image::at(entry).is_some()
}

/// All volume directories, sorted by name and then by time of deletion.
pub fn list(root: &Path) -> io::Result<Vec<Directory>> {
    let mut all = list_deleted(root)?;
    let in_place = names(root)?.into_iter().filter(|name| is_valid_name(name) && is_volume(&root.join(name)));
    all.extend(in_place.map(|name| Directory::in_place(&name)));
    // A directory that was deleted between the two reads is in neither, and an undo would restore an empty volume.
    all.extend(list_deleted(root)?);
    all.retain(|directory| directory.deleted_seconds != Some(PURGED));
    all.sort();
    all.dedup();
    Ok(all)
}

pub(super) fn list_deleted(root: &Path) -> io::Result<Vec<Directory>> {
    let parse = |entry: &String| {
        let (seconds, name) = entry.split_once('-')?;
        Some(Directory::deleted(name, seconds.parse().ok()?))
    };
    Ok(names(&root.join(DELETED))?.iter().filter_map(parse).collect())
}

/// The entries of a directory; empty if it does not exist.
pub(super) fn names(directory: &Path) -> io::Result<Vec<String>> {
    match fs::read_dir(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        entries => entries?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect(),
    }
}

/// Moves a directory or an image durably. Rejects a target that has files.
pub(super) fn rename(from: &Path, to: &Path) -> io::Result<()> {
    if to.is_file() {
        return Err(io::ErrorKind::AlreadyExists.into());
    }
    if let Some(image) = Image::at(from).filter(|_| from.parent() != to.parent()) {
        image.detach()?;
    }
    if let Some(parent) = to.parent() {
        // Volume directories are world-writable.
        DirBuilder::new().recursive(true).mode(0o700).create(parent)?;
    }
    fs::rename(from, to)?;
    [from, to].into_iter().try_for_each(files::sync_parent)
}
