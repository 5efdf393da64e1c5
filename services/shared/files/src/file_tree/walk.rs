//! The walk through a folder: a loop over open descriptors.
//!
//! It only ever opens downwards from a folder that it holds open, so no rename can lead it out of its root. `..` could, and on
//! a bind mount costs the kernel a step for each level. Of the folders above the current one it keeps the nearest open, and ever
//! fewer of those further up; the others are opened again by their names on the way back.

use std::{
    ffi::{CStr, CString},
    io,
    mem::MaybeUninit,
    os::fd::{AsFd, BorrowedFd, OwnedFd},
};

use rustix::{
    fs::{FileType, Mode, OFlags, RawDir, ResolveFlags, SeekFrom, fstat, openat, openat2, seek},
    io::Errno,
};

/// What a walk may use to remember its way: enough for 400,000 levels with the longest names.
pub const MEMORY_BYTES_MAX: usize = 160 << 20;
/// What remembering a folder takes besides its name.
const LEVEL_BYTES: usize = 128;
/// Entries of a folder are read in parts of this size.
const BUFFER_BYTES: usize = 8 << 10;
/// So many names of 255 bytes fit a path.
const NAMES_IN_PATH_MAX: usize = 15;

/// What an entry of a folder was when the walk came to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Found {
    /// Anything but a folder, links too.
    File,
    /// Comes after all that is in it.
    Folder,
    /// A folder on which something is mounted. It is not entered.
    Mount,
    /// A folder that is not entered, as the walk has used up its memory.
    TooDeep,
}

/// A folder on the way from the root to the current one.
struct Level {
    name: CString,
    /// Folders in it that were listed, and are still to be entered.
    waiting: Vec<CString>,
    /// Where its listing goes on; None after the end.
    position: Option<u64>,
}

struct Walk {
    /// By depth; the root is first.
    levels: Vec<Level>,
    /// The levels that are open, with their depths. The root is first, and the current folder last.
    open: Vec<(usize, OwnedFd)>,
    memory_bytes: usize,
}

/// Calls `each` for everything below `root`, with the folder that has it and its name there. What is renamed or removed
/// meanwhile may be left out.
///
/// # Errors
/// A folder cannot be read, or `each` fails.
pub fn walk(
    root: BorrowedFd,
    memory_bytes_max: usize,
    mut each: impl FnMut(Found, BorrowedFd, &CStr) -> io::Result<()>,
) -> io::Result<()> {
    let mut buffer = vec![MaybeUninit::uninit(); BUFFER_BYTES];
    let mut walk = Walk { levels: Vec::new(), open: Vec::new(), memory_bytes: 0 };
    walk.enter(CString::default(), root.try_clone_to_owned()?);
    while let (Some(level), Some((_, folder))) = (walk.levels.last_mut(), walk.open.last()) {
        let folder = folder.as_fd();
        if let Some(name) = level.waiting.pop() {
            walk.memory_bytes -= bytes_of(&name);
            if level.waiting.is_empty() {
                level.waiting = Vec::new();
            }
            // Folders of the root are entered in any case, so that a removal gets on.
            let is_full = walk.memory_bytes > memory_bytes_max && walk.open.len() > 1;
            match open_folder(folder, &[name.as_c_str()]) {
                Ok(_) if is_full => each(Found::TooDeep, folder, &name)?,
                Ok(inner) => walk.enter(name, inner),
                Err(Errno::NOENT) => {}
                Err(Errno::NOTDIR | Errno::LOOP) => each(Found::File, folder, &name)?,
                Err(Errno::XDEV) => each(Found::Mount, folder, &name)?,
                Err(error) => return Err(error.into()),
            }
        } else if level.position.is_some() {
            level.list(folder, &mut buffer, |name| each(Found::File, folder, name))?;
            walk.memory_bytes += level.waiting.iter().map(|name| bytes_of(name)).sum::<usize>();
        } else if let (Some(name), Some((_, parent))) = (walk.leave()?, walk.open.last()) {
            each(Found::Folder, parent.as_fd(), &name)?;
        }
    }
    Ok(())
}

impl Level {
    /// Reads on until it has found some folders. Passes on all other entries.
    fn list(
        &mut self,
        folder: BorrowedFd,
        buffer: &mut [MaybeUninit<u8>],
        mut each_file: impl FnMut(&CStr) -> io::Result<()>,
    ) -> io::Result<()> {
        // It may have been closed and opened again.
        if let Some(position @ 1..) = self.position {
            seek(folder, SeekFrom::Start(position))?;
        }
        let (mut entries, mut has_folders) = (RawDir::new(folder, buffer), false);
        loop {
            // One more read shows the end of most folders, which then need not be read again.
            let is_last_read = has_folders;
            loop {
                let entry = match entries.next() {
                    // The latter: the folder was removed.
                    None | Some(Err(Errno::NOENT)) => {
                        self.position = None;
                        return Ok(());
                    }
                    Some(entry) => entry?,
                };
                self.position = Some(entry.next_entry_cookie());
                match (entry.file_name(), entry.file_type()) {
                    (name, _) if name == c"." || name == c".." => {}
                    (name, FileType::Directory | FileType::Unknown) => self.waiting.push(name.to_owned()),
                    (name, _) => each_file(name)?,
                }
                if entries.is_buffer_empty() {
                    break;
                }
            }
            if is_last_read {
                return Ok(());
            }
            has_folders = !self.waiting.is_empty();
        }
    }
}

impl Walk {
    fn enter(&mut self, name: CString, folder: OwnedFd) {
        let depth = self.levels.len();
        self.memory_bytes += bytes_of(&name);
        self.levels.push(Level { name, waiting: Vec::new(), position: Some(0) });
        self.open.push((depth, folder));
        self.open.retain(|(level, _)| stays_open(*level, depth));
    }

    /// Goes back to the folder above. Returns the name that the current one has there. None at the root, and if a folder on the
    /// way has lost its name: then the walk goes on above that one.
    fn leave(&mut self) -> io::Result<Option<CString>> {
        let name = self.forget_level();
        self.open.pop();
        let Some(depth) = self.levels.len().checked_sub(1) else { return Ok(None) };
        let mut names_max = NAMES_IN_PATH_MAX;
        while let Some((above, folder)) = self.open.last().filter(|(above, _)| *above < depth) {
            let (above, farthest) = (*above, depth.min(above + names_max));
            let next = (above + 1..farthest).find(|level| stays_open(*level, depth)).unwrap_or(farthest);
            let names: Vec<&CStr> = self.levels[above + 1..=next].iter().map(|level| level.name.as_c_str()).collect();
            match open_folder(folder.as_fd(), &names) {
                Ok(inner) => {
                    if !stays_open(above, depth) {
                        self.open.pop();
                    }
                    self.open.push((next, inner));
                }
                Err(Errno::NOENT | Errno::NOTDIR | Errno::LOOP | Errno::XDEV) if names_max > 1 => names_max = 1,
                Err(Errno::NOENT | Errno::NOTDIR | Errno::LOOP | Errno::XDEV) => {
                    while self.levels.len() > above + 1 {
                        self.forget_level();
                    }
                    return Ok(None);
                }
                Err(error) => return Err(error.into()),
            }
        }
        Ok(name)
    }

    fn forget_level(&mut self) -> Option<CString> {
        let level = self.levels.pop()?;
        self.memory_bytes -= level.waiting.iter().chain([&level.name]).map(|name| bytes_of(name)).sum::<usize>();
        Some(level.name)
    }
}

fn bytes_of(name: &CStr) -> usize {
    LEVEL_BYTES + name.count_bytes()
}

/// Whether the folder at `level` stays open while the walk is at `depth`: the last 8 do, the last 8 of every fourth, of every
/// sixteenth, and so on. That makes 50 for 100,000 levels, and going back costs a few calls for each.
fn stays_open(level: usize, depth: usize) -> bool {
    level == 0 || (depth - level) >> (level.trailing_zeros() & !1) < 8
}

fn open_folder(folder: BorrowedFd, names: &[&CStr]) -> Result<OwnedFd, Errno> {
    open_below(folder, names, OFlags::RDONLY | OFlags::DIRECTORY)
}

/// Opens what the names lead to, through no link. Fails with `XDEV` at a mount, without a word to its server, which may be dead.
pub(super) fn open_below(folder: BorrowedFd, names: &[&CStr], flags: OFlags) -> Result<OwnedFd, Errno> {
    let flags = flags | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let path = names.iter().map(|name| name.to_bytes()).collect::<Vec<_>>().join(&b'/');
    match openat2(folder, path.as_slice(), flags, Mode::empty(), ResolveFlags::NO_SYMLINKS | ResolveFlags::NO_XDEV) {
        // The latter is what older seccomp profiles answer.
        Err(Errno::NOSYS | Errno::PERM) => open_in_steps(folder, names, flags),
        opened => opened,
    }
}

/// For Linux before 5.6. It takes a bind mount of the same file system for a folder.
pub(super) fn open_in_steps(folder: BorrowedFd, names: &[&CStr], flags: OFlags) -> Result<OwnedFd, Errno> {
    let device = fstat(folder)?.st_dev;
    let mut opened: Option<OwnedFd> = None;
    for name in names {
        let inner = openat(opened.as_ref().map_or(folder, AsFd::as_fd), *name, flags, Mode::empty())?;
        if fstat(&inner)?.st_dev != device {
            return Err(Errno::XDEV);
        }
        opened = Some(inner);
    }
    opened.ok_or(Errno::NOENT)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn few_folders_stay_open() {
        for depth in [0, 7, 1000, 65_535, 65_536, 100_000] {
            let open = (0..=depth).filter(|level| stays_open(*level, depth)).count();
            assert!(stays_open(depth, depth) && open <= 50, "{open} at {depth}");
        }
    }
}
