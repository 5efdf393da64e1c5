//! Reads an archive of a folder, and refuses what `archive::pack` never writes. A restore and its trial both read through here.
//!
//! Archives come from other machines: no archive may make the reader keep much in memory.

use std::{
    cell::Cell,
    io::{self, Read},
    os::unix::ffi::OsStrExt,
    path::{Path, PathBuf},
};

use tar::{Archive, Entry, EntryType};

/// The name of the folder itself in the archive.
pub(super) const ROOT: &str = "data";
/// Each level takes two descriptors, and a part of the stack.
pub(super) const DEPTH_MAX: usize = 128;
/// Leaves room in Linux's longest path for the folder into which the archive is unpacked.
const PATH_BYTES_MAX: usize = 3072;
/// Linux's limit for the target of a link.
const TARGET_BYTES_MAX: usize = 4095;
/// The library keeps the headers of an entry in memory. The longest list of a file's extents takes 6 MiB.
const HEADERS_BYTES_MAX: u64 = 8 << 20;

/// An archive of which only the content of one entry and the headers of the next can be read.
pub(super) struct Bounded<'archive> {
    archive: &'archive mut dyn Read,
    bytes_left: &'archive Cell<u64>,
}

impl Read for Bounded<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let too_long =
            || io::Error::other(format!("an archive entry has more than {} MiB of headers", HEADERS_BYTES_MAX >> 20));
        let count = self.archive.read(buffer)?;
        self.bytes_left.set(self.bytes_left.get().checked_sub(count as u64).ok_or_else(too_long)?);
        Ok(count)
    }
}

/// Gives each entry to `place`, a folder after its content. `check_room` gets the bytes of each entry before that. Content that
/// `place` leaves is read too, but not its holes. Blocks the thread.
pub(super) fn read(
    archive: &mut dyn Read,
    check_room: impl Fn(u64) -> io::Result<()>,
    place: impl Fn(&mut Entry<Bounded>) -> io::Result<()>,
) -> io::Result<()> {
    let bytes_left = Cell::new(HEADERS_BYTES_MAX);
    let mut archive = Archive::new(Bounded { archive, bytes_left: &bytes_left });
    archive.set_preserve_permissions(true);
    archive.set_preserve_ownerships(true);
    // A folder gets its mode and time after its content. `Archive::unpack` keeps all folders in memory for that.
    let mut open_folders: Vec<(PathBuf, Entry<_>)> = Vec::new();
    for entry in archive.entries()? {
        let mut entry = entry?;
        let (name, bytes) = (entry.path()?.into_owned(), entry.header().entry_size()?);
        check_length(&name)?;
        while let Some((_, mut folder)) = open_folders.pop_if(|(path, _)| name.parent() != Some(path.as_path())) {
            place(&mut folder)?;
        }
        let is_folder = entry.header().entry_type().is_dir();
        if open_folders.is_empty() && !(is_folder && name == Path::new(ROOT)) {
            return Err(io::Error::other(format!(
                "{name:?} must come after its parent directory and be under \"{ROOT}\""
            )));
        }
        check_entry(&name, &mut entry).map_err(|error| io::Error::other(format!("{name:?}: {error}")))?;
        check_room(bytes)?;
        bytes_left.set(bytes.saturating_add(HEADERS_BYTES_MAX));
        if is_folder {
            open_folders.push((name, entry));
        } else {
            place(&mut entry)?;
        }
    }
    if open_folders.is_empty() {
        return Err(io::Error::other(format!("the archive does not contain the directory \"{ROOT}\"")));
    }
    open_folders.iter_mut().rev().try_for_each(|(_, folder)| place(folder))
}

pub(super) fn check_length(name: &Path) -> io::Result<()> {
    if name.as_os_str().len() > PATH_BYTES_MAX || name.components().count() > DEPTH_MAX {
        return Err(io::Error::other(format!(
            "a path has more than {DEPTH_MAX} components or {PATH_BYTES_MAX} bytes: shorten it"
        )));
    }
    Ok(())
}

/// Finds what the library would refuse only while it writes, or would leave out silently.
fn check_entry(name: &Path, entry: &mut Entry<Bounded>) -> io::Result<()> {
    use EntryType::{Directory, GNUSparse, Link, Regular, Symlink};
    let require = |holds: bool, fault: &str| if holds { Ok(()) } else { Err(io::Error::other(fault)) };
    let kind = entry.header().entry_type();
    require(matches!(kind, Directory | Regular | GNUSparse | Link | Symlink), "not a directory, file or link")?;
    // They could give it another size than its header does.
    require(entry.pax_extensions()?.is_none(), "PAX headers are not supported")?;
    require(name.file_name().is_some_and(|last| !last.as_bytes().contains(&0)), "invalid file name")?;
    let owners = [entry.header().uid()?, entry.header().gid()?];
    require(owners.into_iter().all(|id| u32::try_from(id).is_ok()), "the user or group ID is out of range")?;
    let target = entry.link_name_bytes().unwrap_or_default();
    let is_valid = target.len() <= TARGET_BYTES_MAX && !target.contains(&0);
    require(is_valid && matches!(kind, Link | Symlink) != target.is_empty(), "the link target is missing or invalid")
}
