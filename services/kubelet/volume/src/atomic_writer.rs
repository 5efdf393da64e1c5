//! Atomic writer: replaces all files of a volume at once, so that readers never see a mixture.
//!
//! The layout is that of Kubernetes. The files are in a directory named by time. The link `..data` points to it and is
//! replaced by a rename. The visible names are links through `..data`.

use std::{
    cell::Cell,
    collections::BTreeMap,
    fs, io,
    os::unix::fs::{PermissionsExt, chown, lchown, symlink},
    path::Path,
    sync::Arc,
};

use files::file_tree::{self, UntrustedFile};

const DATA: &str = "..data";
const DATA_NEXT: &str = "..data_tmp";

/// Content and permissions of a file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct File {
    pub content: Arc<[u8]>,
    pub mode: u32,
    /// None: the kubelet's user.
    pub owner: Option<u32>,
}

/// Makes the directory contain exactly these files. True if anything changed.
///
/// # Errors
/// The file system refuses.
pub fn write(dir: &Path, files: &BTreeMap<String, File>, group: Option<i64>) -> io::Result<bool> {
    // A link that points elsewhere is not ours. Its target must not be removed: containers of older versions could
    // write here.
    let now = fs::read_link(dir.join(DATA)).ok().filter(|now| now.file_name() == Some(now.as_os_str()));
    if let Some(now) = &now
        && has_files(&dir.join(now), files)
    {
        // The last write may have failed after its swap.
        return link_names(dir, files).map(|()| false);
    }
    let group = group.and_then(|group| u32::try_from(group).ok());
    if group.is_some() {
        set_directory_group(dir, group)?;
    }
    let stamp = jiff::Timestamp::now();
    let next = format!("..{}.{:09}", stamp.strftime("%Y_%m_%d_%H_%M_%S"), stamp.subsec_nanosecond());
    let new_dir = dir.join(&next);
    fs::create_dir(&new_dir)?;
    if let Err(error) = fill(&new_dir, files, group).and_then(|()| swap(dir, &next)) {
        // Each further attempt would leave another copy.
        file_tree::remove(&new_dir)?;
        return Err(error);
    }
    link_names(dir, files)?;
    if let Some(old) = now {
        file_tree::remove(&dir.join(old))?;
    }
    Ok(true)
}

/// Whether the directory has a complete set of files.
pub fn is_written(dir: &Path) -> bool {
    dir.join(DATA).is_dir()
}

fn fill(new_dir: &Path, files: &BTreeMap<String, File>, group: Option<u32>) -> io::Result<()> {
    fs::set_permissions(new_dir, fs::Permissions::from_mode(0o755))?;
    for (name, file) in files {
        let path = new_dir.join(name);
        if let Some(parent) = path.parent() {
            super::create_shared_dir(parent)?;
        }
        fs::write(&path, &file.content)?;
        if group.is_some() || file.owner.is_some() {
            chown(&path, file.owner, group)?;
        }
        let shared = if group.is_some() { 0o440 } else { 0 };
        fs::set_permissions(&path, fs::Permissions::from_mode(file.mode | shared))?;
    }
    if group.is_none() {
        return Ok(());
    }
    file_tree::visit(new_dir, |path, found| if found.is_dir() { set_directory_group(path, group) } else { Ok(()) })
}

fn set_directory_group(dir: &Path, group: Option<u32>) -> io::Result<()> {
    chown(dir, None, group)?;
    fs::set_permissions(dir, fs::Permissions::from_mode(0o2755))
}

fn has_files(new_dir: &Path, files: &BTreeMap<String, File>) -> bool {
    let present = Cell::new(0);
    let counted = file_tree::visit(new_dir, |_, found| {
        present.set(present.get() + usize::from(!found.is_dir()));
        Ok(())
    });
    counted.is_ok()
        && present.get() == files.len()
        && files.iter().all(|(name, file)| {
            UntrustedFile::beneath(new_dir, Path::new(name)).is_ok_and(|present| present.has_content(&file.content))
        })
}

fn swap(dir: &Path, next: &str) -> io::Result<()> {
    let link = dir.join(DATA_NEXT);
    match fs::remove_file(&link) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    symlink(next, &link)?;
    fs::rename(link, dir.join(DATA))
}

/// Creates the visible links through `..data`, and removes those of deleted files.
fn link_names(dir: &Path, files: &BTreeMap<String, File>) -> io::Result<()> {
    let tops: BTreeMap<&str, Option<u32>> =
        files.iter().filter_map(|(name, file)| Some((name.split('/').next()?, file.owner))).collect();
    for (top, owner) in &tops {
        if fs::symlink_metadata(dir.join(top)).is_err() {
            symlink(Path::new(DATA).join(top), dir.join(top))?;
            if owner.is_some() {
                lchown(dir.join(top), *owner, None)?;
            }
        }
    }
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let name = entry.file_name();
        let name = name.to_string_lossy();
        if entry.file_type()?.is_symlink() && !name.starts_with("..") && !tops.contains_key(&*name) {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn files(pairs: &[(&str, &str)]) -> BTreeMap<String, File> {
        let file = |text: &str| File { content: text.as_bytes().into(), mode: 0o644, owner: None };
        pairs.iter().map(|(name, text)| ((*name).to_owned(), file(text))).collect()
    }

    #[test]
    fn a_link_changed_by_a_container_removes_no_other_files() {
        let dir = tempfile::tempdir().unwrap();
        let (volume, other) = (dir.path().join("volume"), dir.path().join("other"));
        fs::create_dir(&volume).unwrap();
        fs::create_dir(&other).unwrap();
        symlink("../other", volume.join(DATA)).unwrap();
        assert!(write(&volume, &files(&[("a", "1")]), None).unwrap());
        assert_eq!(fs::read_to_string(volume.join("a")).unwrap(), "1");
        assert!(other.exists());
    }

    #[test]
    fn a_change_swaps_all_files_and_leaves_nothing_behind() {
        let dir = tempfile::tempdir().unwrap();
        assert!(write(dir.path(), &files(&[("a", "1"), ("deep/b", "2")]), None).unwrap());
        assert_eq!(fs::read_to_string(dir.path().join("deep/b")).unwrap(), "2");
        assert!(!write(dir.path(), &files(&[("a", "1"), ("deep/b", "2")]), None).unwrap());
        assert!(write(dir.path(), &files(&[("a", "9")]), None).unwrap());
        assert_eq!(fs::read_to_string(dir.path().join("a")).unwrap(), "9");
        let mut names: Vec<String> =
            fs::read_dir(dir.path()).unwrap().map(|e| e.unwrap().file_name().into_string().unwrap()).collect();
        names.sort();
        assert_eq!(names.len(), 3, "{names:?}");
        assert!(names.contains(&"..data".to_owned()) && names.contains(&"a".to_owned()));
    }

    /// A pod could fill the disk with a volume that cannot be written.
    #[test]
    fn a_failed_attempt_leaves_no_files() {
        let dir = tempfile::tempdir().unwrap();
        assert!(write(dir.path(), &files(&[("a", "1"), ("a/b", "2")]), None).is_err());
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
    }

    #[test]
    fn missing_links_are_restored_without_a_change() {
        let (dir, files) = (tempfile::tempdir().unwrap(), files(&[("a", "1")]));
        write(dir.path(), &files, None).unwrap();
        fs::remove_file(dir.path().join("a")).unwrap();
        assert!(!write(dir.path(), &files, None).unwrap() && dir.path().join("a").exists());
    }

    #[test]
    fn data_directory_is_named_by_date() {
        let dir = tempfile::tempdir().unwrap();
        write(dir.path(), &files(&[]), None).unwrap();
        let name = fs::read_link(dir.path().join(DATA)).unwrap().display().to_string();
        assert_eq!(name.replace(|letter: char| letter.is_ascii_digit(), "0"), "..0000_00_00_00_00_00.000000000");
    }

    #[test]
    fn fs_group_adds_read_access_and_applies_to_directories() {
        let dir = tempfile::tempdir().unwrap();
        let files = BTreeMap::from([("deep/a".to_owned(), File::default())]);
        write(dir.path(), &files, Some(nix::unistd::getegid().as_raw().into())).unwrap();
        let mode = |path: &str| fs::metadata(dir.path().join(path)).unwrap().permissions().mode() & 0o7777;
        assert_eq!([".", DATA, "deep", "deep/a"].map(mode), [0o2755, 0o2755, 0o2755, 0o440]);
    }
}
