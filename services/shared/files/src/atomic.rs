//! Replaces files atomically: readers see the old or the new content, even if the writing process is killed.

use std::{
    ffi::OsString,
    fs::{self, File},
    hash::{BuildHasher, RandomState},
    io::{self, ErrorKind, Write},
    path::{Path, PathBuf},
};

/// What a power failure leaves of a completed write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Durability {
    /// The file may be empty or damaged. Syncs nothing.
    Unsynced,
    /// The old or the new content. Syncs the file.
    Intact,
    /// The new content. Syncs the file and its directory.
    Durable,
}

/// Creates or replaces a file through a [`Draft`].
///
/// # Errors
/// As [`Draft::create`] and [`Draft::commit`].
pub fn write(path: &Path, content: impl AsRef<[u8]>, mode: u32, durability: Durability) -> io::Result<()> {
    let mut draft = Draft::create(path, mode)?;
    draft.file.write_all(content.as_ref())?;
    draft.commit(durability)
}

/// A temporary file that replaces its target on commit, and is removed if it is dropped before that.
pub struct Draft {
    file: File,
    temporary: RemoveOnDrop,
    target: PathBuf,
}

impl Draft {
    /// For a target with one writer at a time. Replaces any draft that a crash has left. `mode` is subject to the umask; on
    /// Windows the file inherits the directory's permissions.
    ///
    /// # Errors
    /// Returns an error if the directory is missing or not writable.
    pub fn create(target: &Path, mode: u32) -> io::Result<Self> {
        let temporary = draft_path(target);
        // An existing file is never opened: it may be a link or a FIFO, or belong to another user.
        Self::open(&temporary, target, mode).or_else(|error| match error.kind() {
            ErrorKind::AlreadyExists => fs::remove_file(&temporary).and_then(|()| Self::open(&temporary, target, mode)),
            _ => Err(error),
        })
    }

    /// For a target with concurrent writers. The draft has a random name, so it stays behind after a crash.
    ///
    /// # Errors
    /// As [`Self::create`].
    pub fn create_unique(target: &Path, mode: u32) -> io::Result<Self> {
        let random = RandomState::new().hash_one(());
        Self::open(&draft_path(target).with_extension(format!("{random:x}.new")), target, mode)
    }

    #[cfg_attr(not(unix), allow(unused_variables))]
    fn open(temporary: &Path, target: &Path, mode: u32) -> io::Result<Self> {
        let mut options = File::options();
        #[cfg(unix)]
        std::os::unix::fs::OpenOptionsExt::mode(&mut options, mode);
        let file = options.read(true).write(true).create_new(true).open(temporary)?;
        Ok(Self { file, temporary: RemoveOnDrop(temporary.to_owned()), target: target.to_owned() })
    }

    pub fn file(&mut self) -> &mut File {
        &mut self.file
    }

    /// The path of the temporary file.
    pub fn path(&self) -> &Path {
        &self.temporary.0
    }

    /// # Errors
    /// Returns an error if a sync or the rename fails. The target is unchanged, unless only the directory's sync failed.
    pub fn commit(mut self, durability: Durability) -> io::Result<()> {
        if durability != Durability::Unsynced {
            self.file.sync_all()?;
        }
        // A binary cannot be executed while it is open for writing.
        drop(self.file);
        fs::rename(&self.temporary.0, &self.target)?;
        self.temporary.0.clear();
        if durability == Durability::Durable { sync_parent(&self.target) } else { Ok(()) }
    }
}

struct RemoveOnDrop(PathBuf);

impl Drop for RemoveOnDrop {
    fn drop(&mut self) {
        if !self.0.as_os_str().is_empty() {
            let _ = fs::remove_file(&self.0);
        }
    }
}

/// The temporary file of [`Draft::create`]: `.NAME.new` beside the target.
pub fn draft_path(target: &Path) -> PathBuf {
    target.with_file_name(OsString::from_iter([".".as_ref(), target.file_name().unwrap_or_default(), ".new".as_ref()]))
}

/// Makes the entries of a directory durable. Does nothing on Windows, or on file systems that cannot sync directories.
///
/// # Errors
/// Returns an error if the directory cannot be opened, or the disk fails.
pub fn sync_directory(directory: &Path) -> io::Result<()> {
    if cfg!(windows) {
        return Ok(());
    }
    match File::open(directory)?.sync_all() {
        Err(error) if matches!(error.kind(), ErrorKind::InvalidInput | ErrorKind::Unsupported) => Ok(()),
        synced => synced,
    }
}

/// Makes the creation, rename or removal of `path` durable.
///
/// # Errors
/// As [`sync_directory`].
pub fn sync_parent(path: &Path) -> io::Result<()> {
    sync_directory(path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new(".")))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{PermissionsExt, symlink};

    use super::*;

    #[test]
    fn write_replaces_content_and_mode() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("file");
        for (mode, durability) in
            [(0o700, Durability::Unsynced), (0o400, Durability::Intact), (0o600, Durability::Durable)]
        {
            write(&path, mode.to_string(), mode, durability).unwrap();
            assert_eq!(fs::read_to_string(&path).unwrap(), mode.to_string());
            assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, mode);
            assert_eq!(fs::read_dir(&directory).unwrap().count(), 1);
        }
    }

    #[test]
    fn dropped_and_failed_drafts_are_removed() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("file");
        drop(Draft::create(&path, 0o600).unwrap());
        assert_eq!(fs::read_dir(&directory).unwrap().count(), 0);
        fs::create_dir(&path).unwrap();
        write(&path, "text", 0o600, Durability::Durable).unwrap_err();
        assert_eq!(fs::read_dir(&directory).unwrap().count(), 1);
    }

    #[test]
    fn leftover_draft_is_not_written_through() {
        let directory = tempfile::tempdir().unwrap();
        let [key, other] = ["key", "other"].map(|name| directory.path().join(name));
        symlink(&other, draft_path(&key)).unwrap();
        write(&key, "first", 0o600, Durability::Unsynced).unwrap();
        assert!(!other.exists() && !key.is_symlink());
        fs::write(&other, "").unwrap();
        fs::hard_link(&other, draft_path(&key)).unwrap();
        write(&key, "second", 0o600, Durability::Unsynced).unwrap();
        assert_eq!([key, other].map(|file| fs::read_to_string(file).unwrap()), ["second", ""]);
    }

    #[test]
    fn concurrent_unique_drafts_keep_their_own_content() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("file");
        for (text, mut draft) in ["first", "2"].map(|text| (text, Draft::create_unique(&path, 0o600).unwrap())) {
            draft.file().write_all(text.as_bytes()).unwrap();
            draft.commit(Durability::Unsynced).unwrap();
            assert_eq!(fs::read_to_string(&path).unwrap(), text);
        }
    }

    #[test]
    fn parent_of_a_bare_name_is_the_working_directory() {
        sync_parent(Path::new("file")).unwrap();
    }
}
