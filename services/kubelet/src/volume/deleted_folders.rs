//! The folders of deleted volumes, which stay for a while so that `stay undo` can bring their files back.
//!
//! They lie in `.deleted` beside the others, each named `<seconds since 1970>-<its name>`.

use std::{
    fs, io,
    path::{Path, PathBuf},
    time::Duration,
};

use crate::file_tree;

const DELETED: &str = ".deleted";
/// A folder that is being removed has this time, so that no part of it comes back.
const EXPIRED: i64 = 0;
/// Of the disk, so much must be free. That is before images are removed, and pods evicted.
pub const FREE_PERCENT_MIN: u64 = 15;

pub fn has_room(folders: &Path) -> bool {
    let is_enough = |free: u64, all: u64| u128::from(free) * 100 >= u128::from(all) * u128::from(FREE_PERCENT_MIN);
    rustix::fs::statvfs(folders)
        .is_ok_and(|disk| is_enough(disk.f_bavail, disk.f_blocks) && is_enough(disk.f_ffree, disk.f_files))
}

/// Time of deletion and name, oldest first.
fn list(folders: &Path) -> io::Result<Vec<(i64, String)>> {
    let entries = match fs::read_dir(folders.join(DELETED)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?.collect::<io::Result<Vec<_>>>()?,
    };
    let parse = |entry: &fs::DirEntry| {
        let whole = entry.file_name().into_string().ok()?;
        let (time, name) = whole.split_once('-')?;
        Some((time.parse().ok()?, name.to_owned()))
    };
    let mut all: Vec<_> = entries.iter().filter_map(parse).collect();
    all.sort();
    Ok(all)
}

fn path(folders: &Path, time: i64, name: &str) -> PathBuf {
    folders.join(DELETED).join(format!("{time}-{name}"))
}

fn rename(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)?;
    [from, to].iter().filter_map(|path| path.parent()).try_for_each(|parent| fs::File::open(parent)?.sync_all())
}

/// Moves a folder among the deleted ones.
pub fn keep(folder: &Path, now: i64) -> io::Result<()> {
    let (Some(folders), Some(name)) = (folder.parent(), folder.file_name()) else {
        return Err(io::ErrorKind::InvalidInput.into());
    };
    // The folders of volumes are open to all users.
    std::os::unix::fs::DirBuilderExt::mode(fs::DirBuilder::new().recursive(true), 0o700)
        .create(folders.join(DELETED))?;
    rename(folder, &path(folders, now, &name.to_string_lossy()))
}

/// Moves the deleted folder of this name to `to`. False if there is none.
pub fn restore(folders: &Path, name: &str, to: &Path) -> io::Result<bool> {
    let found = list(folders)?.into_iter().rfind(|(time, own)| *time != EXPIRED && own == name);
    found.map_or(Ok(false), |(time, _)| rename(&path(folders, time, name), to).map(|()| true))
}

/// Removes those that are older than `retention`, and the oldest while there is no room. Returns whether any is left.
pub fn remove_expired(
    folders: &Path,
    retention: Duration,
    now: i64,
    has_room: impl Fn(&Path) -> bool,
) -> io::Result<bool> {
    for (time, name) in list(folders)? {
        let age = Duration::from_secs(now.saturating_sub(time).try_into().unwrap_or(0));
        if time != EXPIRED && age < retention && has_room(folders) {
            return Ok(true);
        }
        let expired = path(folders, EXPIRED, &name);
        match rename(&path(folders, time, &name), &expired) {
            // It was restored meanwhile.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            renamed => renamed.and_then(|()| file_tree::remove(&expired))?,
        }
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn folders_go_when_they_are_old_and_the_oldest_while_the_disk_is_full() {
        let dir = tempfile::tempdir().unwrap();
        let (folders, day) = (dir.path(), Duration::from_secs(100));
        for (name, time) in [("old", 900), ("first", 960), ("second", 970), ("third", 980)] {
            fs::create_dir_all(folders.join(name).join("data")).unwrap();
            keep(&folders.join(name), time).unwrap();
        }
        let names = || list(folders).unwrap().into_iter().map(|(_, name)| name).collect::<Vec<_>>();
        assert!(remove_expired(folders, day, 1000, |_| true).unwrap());
        assert_eq!(names(), ["first", "second", "third"]);
        assert!(remove_expired(folders, day, 1000, |_| names().len() < 3).unwrap());
        assert!(!restore(folders, "first", &folders.join("new")).unwrap());
        assert!(restore(folders, "second", &folders.join("new")).unwrap() && folders.join("new/data").exists());
        assert!(!remove_expired(folders, Duration::ZERO, 980, |_| true).unwrap() && names().is_empty());
    }
}
