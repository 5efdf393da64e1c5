//! Folders that a layer uses without listing them. They keep the owner, mode and extended attributes of the layers below.
//!
//! A layer is unpacked without regard to the others, so it only marks them. Their image gets one more layer, of folders alone.

use std::{
    collections::BTreeSet,
    fs, io,
    os::{fd::AsFd, unix::fs::MetadataExt},
    path::{Path, PathBuf},
};

use rustix::{fs::XattrFlags, io::Errno};
use tar::{EntryType, Header};

use crate::xattrs;

/// On such a folder, and on the root of its layer. Overlayfs hides attributes with this prefix.
const MARK: &str = "trusted.overlay.forestay-implied";
pub const OPAQUE: &str = "trusted.overlay.opaque";
/// Of the added layer, which is made in memory.
const BYTES_MAX: usize = 64 << 20;
/// Names that are read or looked up for one image: some seconds of work.
const LOOKUPS_MAX: usize = 8_000_000;
/// Of the folders in one, whose names are held in memory.
const FOLDERS_MAX: usize = 200_000;

pub fn mark(folder: impl AsFd) -> io::Result<()> {
    Ok(rustix::fs::fsetxattr(folder, MARK, b"y", XattrFlags::empty())?)
}

pub fn unmark(folder: impl AsFd) -> io::Result<()> {
    match rustix::fs::fremovexattr(folder, MARK) {
        Err(Errno::NODATA) => Ok(()),
        removed => Ok(removed?),
    }
}

fn has(path: &Path, attribute: &str) -> bool {
    rustix::fs::lgetxattr(path, attribute, &mut [0; 1]).is_ok()
}

/// The archive of the layer that corrects the folders of these layers, the topmost first. None if all are right.
pub fn correction(layers: &[PathBuf]) -> io::Result<Option<Vec<u8>>> {
    let Some((_, upper)) = layers.split_last() else { return Ok(None) };
    let mut archive = tar::Builder::new(Vec::new());
    let is_marked = upper.iter().any(|layer| has(layer, MARK));
    let is_needed = is_marked && correct_below(Path::new(""), layers, &mut archive, &mut 0)?;
    is_needed.then(|| archive.into_inner()).transpose()
}

/// Lists the wrong folders below `path`, and those that lead to them. `merged` has the layers' folders that overlayfs merges there.
fn correct_below(
    path: &Path,
    merged: &[PathBuf],
    archive: &mut tar::Builder<Vec<u8>>,
    lookups: &mut usize,
) -> io::Result<bool> {
    let too_many = || {
        io::Error::other(
            "the layers have too many files in implicit directories: rebuild the image with directory entries",
        )
    };
    let mut names = BTreeSet::new();
    for folder in merged.split_last().map(|(_, upper)| upper).unwrap_or_default() {
        for entry in fs::read_dir(folder)? {
            let entry = entry?;
            names.extend(entry.file_type()?.is_dir().then(|| entry.file_name()));
            *lookups += 1;
            if *lookups > LOOKUPS_MAX || names.len() > FOLDERS_MAX {
                return Err(too_many());
            }
        }
    }
    let mut is_needed = false;
    for name in names {
        *lookups += 3 * merged.len();
        if *lookups > LOOKUPS_MAX || archive.get_ref().len() > BYTES_MAX {
            return Err(too_many());
        }
        let found = merged.iter().map(|folder| folder.join(&name));
        let found = found.filter_map(|path| Some((path.symlink_metadata().ok()?, path)));
        let folders: Vec<_> = found.take_while(|(metadata, _)| metadata.is_dir()).collect();
        let Some(top) = folders.first() else { continue };
        // An opaque folder hides only what is in those below it.
        let listed = folders.iter().find(|(_, path)| !has(path, MARK)).unwrap_or(top);
        let visible = folders.iter().position(|(_, path)| has(path, OPAQUE)).map_or(folders.len(), |last| last + 1);
        let visible: Vec<PathBuf> = folders[..visible].iter().map(|(_, path)| path.clone()).collect();
        let [shown, wanted] = [top, listed].map(|(it, _)| (it.mode() & 0o7777, it.uid(), it.gid()));
        let path = path.join(name);
        let is_wrong = correct_below(&path, &visible, archive, lookups)? || shown != wanted;
        if !is_wrong && top.1 == listed.1 {
            continue;
        }
        let mut bytes_read = 0;
        let mut records = xattrs::records(&listed.1, &mut bytes_read)?;
        *lookups += 2 + bytes_read / 16;
        if is_wrong || !records.is_empty() {
            let mut header = Header::new_gnu();
            // The `tar` crate cannot write every long name that is not UTF-8.
            if header.set_path(&path).is_err() {
                records.insert("path".to_owned(), path.into_os_string().into_encoded_bytes());
            }
            archive.append_pax_extensions(records.iter().map(|(key, value)| (key.as_str(), value.as_slice())))?;
            header.set_entry_type(EntryType::Directory);
            header.set_size(0);
            header.set_mode(wanted.0);
            header.set_uid(wanted.1.into());
            header.set_gid(wanted.2.into());
            header.set_mtime(listed.0.mtime().try_into().unwrap_or(0));
            header.set_cksum();
            archive.append(&header, io::empty())?;
            is_needed = true;
        }
    }
    Ok(is_needed)
}
