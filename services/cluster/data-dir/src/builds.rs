//! The builds of one master, node or witness in its data directory, and which of them is to run.
//!
//! The installed program is never written: it belongs to the package manager, and a master's unit makes it read-only.
//! It reads `state.json` as later builds write it, so that format only ever gains fields.

use std::{
    collections::{BTreeMap, BTreeSet},
    env,
    fs::{self, File},
    io,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use nix::{
    sys::statvfs::{FsFlags, statvfs},
    unistd::geteuid,
};
use process_runtime::{permissions, tls::write_private};
use serde::{Deserialize, Serialize};

use crate::error::{Error, Result, cannot, failed, require};

/// In the environment of a build from the data directory: its digest, and the path of the installed program.
pub const BUILD: &str = "FORESTAY_BUILD";
pub const INSTALLED: &str = "FORESTAY_INSTALLED";
const FORMAT: u32 = 1;
/// What must stay free beside the builds, for the store.
const RESERVE_BYTES: u64 = 256 << 20;

/// The restart counts of pods, by uid.
pub type Restarts = BTreeMap<String, i64>;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Selection {
    format: u32,
    /// All this holds only until another program is installed.
    pub installed: Option<Installed>,
    /// The digest of the program that runs instead of the installed one.
    pub current: Option<String>,
    pub trial: Option<Trial>,
}

impl Selection {
    fn parse(bytes: &[u8]) -> Result<Self> {
        let selection: Self = serde_json::from_slice(bytes)?;
        require(selection.format == FORMAT, Error::UnknownFormat(selection.format, FORMAT))?;
        for build in selection.current.iter().chain(selection.trial.iter().map(|trial| &trial.build)) {
            require(build_files::is_sha256(build), Error::InvalidDigest(build.clone()))?;
        }
        Ok(selection)
    }
}

/// A new build, until its upgrade has succeeded.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Trial {
    pub upgrade: String,
    pub build: String,
    pub stage: Stage,
    pub timeout_seconds: u32,
    /// Why it has failed, or is not healthy yet.
    pub problem: String,
    pub pods: Restarts,
    /// The uids of those pods that must also stay ready. Version 0.3 does not record them.
    pub long_ready_pods: Option<BTreeSet<String>>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Stage {
    #[default]
    Requested,
    Started,
    /// It has passed the health checks.
    Kept,
    Failed,
    Reverted,
}

impl Trial {
    pub fn is_running(&self) -> bool {
        matches!(self.stage, Stage::Started | Stage::Kept)
    }
}

/// Identifies the installed program. Size and time save reading it at every start.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Installed {
    bytes: u64,
    modified: (i64, i64),
    sha256: String,
}

impl Installed {
    /// # Errors
    /// Where the file cannot be read.
    pub fn of(path: &Path) -> Result<Self> {
        let file = fs::metadata(path).map_err(cannot("find the installed binary", path))?;
        Ok(Self { bytes: file.len(), modified: (file.mtime(), file.mtime_nsec()), sha256: sha256_of(path)? })
    }

    pub fn is_at(&self, path: &Path) -> bool {
        let Some(file) = fs::metadata(path).ok().filter(|file| file.len() == self.bytes) else { return false };
        (file.mtime(), file.mtime_nsec()) == self.modified || sha256_of(path).is_ok_and(|found| found == self.sha256)
    }
}

/// # Errors
/// Where the file cannot be read.
pub fn sha256_of(path: &Path) -> Result<String> {
    Ok(build_files::copy(&mut File::open(path)?, &mut io::sink())?.sha256)
}

/// The digest of this program, unless it is the installed one.
pub fn running() -> Option<String> {
    env::var(BUILD).ok()
}

pub fn installed_path() -> PathBuf {
    let own = env::current_exe().unwrap_or_default();
    // So the kernel names a file that has been replaced.
    let replaced = own.to_str().and_then(|path| path.strip_suffix(" (deleted)")).map(PathBuf::from);
    env::var_os(INSTALLED).map(PathBuf::from).or(replaced).unwrap_or(own)
}

#[derive(Clone, Debug)]
pub struct Builds {
    pub root: PathBuf,
}

impl Builds {
    pub fn of_master(data_dir: &Path) -> Self {
        Self { root: data_dir.join("builds/master") }
    }

    pub fn of_node(data_dir: &Path) -> Self {
        Self { root: data_dir.join("builds/node") }
    }

    /// Its unit can write only its own folder.
    pub fn of_witness(folder: &Path) -> Self {
        Self { root: folder.join("builds") }
    }

    /// A build as it was uploaded.
    pub fn file(&self, sha256: &str) -> PathBuf {
        self.root.join("files").join(sha256)
    }

    /// It exists only once it is verified.
    pub fn program(&self, sha256: &str) -> PathBuf {
        self.root.join("programs").join(sha256).join("forestay")
    }

    /// # Errors
    /// Where the directory cannot be created.
    pub fn create(&self) -> Result<()> {
        permissions::create_private_dir(&self.file("")).map_err(cannot("create", &self.root))
    }

    /// Whether no other user can have written it: root may run a command on anybody's data directory.
    pub fn is_own(&self) -> bool {
        let is_own = |path| fs::metadata(path).is_ok_and(|it| it.uid() == geteuid().as_raw() && it.mode() & 0o022 == 0);
        self.root.ancestors().take(3).filter(|path| path.exists()).all(is_own)
    }

    /// # Errors
    /// Where the file is damaged, or of an unknown format.
    pub fn read(&self) -> Result<Selection> {
        let path = self.root.join("state.json");
        if !path.exists() {
            return Ok(Selection::default());
        }
        let read = || Selection::parse(&fs::read(&path)?);
        read().map_err(failed(format!(
            "cannot read {} (if this file is removed, the installed binary is used)",
            path.display()
        )))
    }

    /// # Errors
    /// Where the file cannot be written. It is unchanged then.
    pub fn write(&self, selection: Selection) -> Result<()> {
        let text = serde_json::to_string_pretty(&Selection { format: FORMAT, ..selection })?;
        Ok(write_private(&self.root.join("state.json"), &text)?)
    }

    /// # Errors
    /// As [`Builds::read`] and [`Builds::write`].
    pub fn change(&self, change: impl FnOnce(&mut Selection)) -> Result<()> {
        let before = self.read()?;
        let mut selection = before.clone();
        change(&mut selection);
        if selection == before { Ok(()) } else { self.write(selection) }
    }

    /// # Errors
    /// As [`Builds::change`].
    pub fn set_stage(&self, stage: Stage, problem: &str) -> Result<()> {
        self.change(|selection| {
            if let Some(trial) = &mut selection.trial {
                (trial.stage, trial.problem) = (stage, problem.to_owned());
            }
        })
    }

    /// # Errors
    /// Where programs of so many bytes cannot be stored here, or not be run.
    pub fn check_room(&self, bytes: u64) -> Result<()> {
        let folder = self.root.ancestors().find(|path| path.exists()).unwrap_or(&self.root);
        let is_safe = is_in_safe_place(folder) && self.is_own();
        let disk = statvfs(folder).map_err(io::Error::from)?;
        require(is_safe, Error::WritableByOthers(folder.into()))?;
        require(!disk.flags().contains(FsFlags::ST_NOEXEC), Error::NoExec(folder.into()))?;
        let (free, needed) = (disk.blocks_available().saturating_mul(disk.fragment_size()), bytes + RESERVE_BYTES);
        require(free >= needed, Error::NoSpace(folder.into(), free >> 20, needed >> 20))?;
        Ok(())
    }

    pub fn keep_newest_files(&self, count: usize) {
        let mut files: Vec<_> = fs::read_dir(self.file("")).into_iter().flatten().flatten().collect();
        files.sort_by_cached_key(|file| file.metadata().and_then(|it| it.modified()).ok());
        for file in files.iter().rev().skip(count) {
            let _ = fs::remove_file(file.path());
        }
    }

    /// Removes all but the programs that are selected. What stays by an error goes the next time.
    pub fn prune(&self) {
        let Ok(Selection { current, trial, .. }) = self.read() else { return };
        let needed = [current, trial.filter(Trial::is_running).map(|trial| trial.build)];
        self.keep_newest_files(0);
        for folder in fs::read_dir(self.root.join("programs")).into_iter().flatten().flatten() {
            if !needed.contains(&folder.file_name().into_string().ok()) {
                let _ = files::file_tree::remove(&folder.path());
            }
        }
    }
}

/// Ends the trials in a data directory. Returns the folders with a committed build, which count as installed software.
///
/// # Errors
/// Where a state file cannot be written.
pub fn settle_for_reset(data_dir: &Path) -> Result<Vec<PathBuf>> {
    let mut kept = Vec::new();
    for builds in [Builds::of_master(data_dir), Builds::of_node(data_dir)] {
        // Root writes and deletes through no link that a sandboxed master has left.
        let folders = [builds.root.join("files"), builds.root.join("programs")];
        let has_link = folders.iter().flat_map(|folder| folder.ancestors().take(3)).any(Path::is_symlink);
        if !has_link && builds.read().is_ok_and(|selection| selection.current.is_some()) {
            builds.change(|selection| selection.trial = None)?;
            builds.prune();
            kept.push(builds.root);
        }
    }
    Ok(kept)
}

/// Whether it exists, and no other user can put something else in its place.
pub fn is_in_safe_place(path: &Path) -> bool {
    const STICKY: u32 = 0o1000;
    let is_safe = |it: fs::Metadata| {
        [0, geteuid().as_raw()].contains(&it.uid())
            && (it.is_symlink() || it.mode() & 0o022 == 0 || it.mode() & STICKY != 0)
    };
    let all_are_safe = |path: PathBuf| {
        let ancestors: Vec<&Path> = path.ancestors().collect();
        // From the top, so that what is checked stays as it is.
        ancestors.into_iter().rev().all(|it| fs::symlink_metadata(it).is_ok_and(is_safe))
    };
    std::path::absolute(path).is_ok_and(all_are_safe) && fs::canonicalize(path).is_ok_and(all_are_safe)
}

#[cfg(test)]
mod tests {
    use std::{os::unix::fs::PermissionsExt, time::SystemTime};

    use super::*;

    #[test]
    fn builds_that_another_user_could_swap_are_not_trusted() {
        let parent = tempfile::tempdir().unwrap();
        let builds = Builds::of_node(&parent.path().join("data"));
        assert!(!is_in_safe_place(&builds.root));
        builds.create().unwrap();
        for (mode, is_safe) in [(0o755, true), (0o777, false), (0o1777, true)] {
            fs::set_permissions(parent.path(), fs::Permissions::from_mode(mode)).unwrap();
            assert_eq!(is_in_safe_place(&builds.root), is_safe, "{mode:o}");
        }
    }

    #[test]
    fn an_installed_program_is_known_by_its_content() {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(file.path(), "one").unwrap();
        let installed = Installed::of(file.path()).unwrap();
        for (content, is_same) in [("one", true), ("two", false), ("three", false)] {
            fs::write(file.path(), content).unwrap();
            file.as_file().set_modified(SystemTime::UNIX_EPOCH).unwrap();
            assert_eq!(installed.is_at(file.path()), is_same, "{content}");
        }
    }

    #[test]
    fn a_directory_that_others_can_write_takes_no_builds() {
        let folder = tempfile::tempdir().unwrap();
        for (mode, is_own) in [(0o755, true), (0o777, false)] {
            fs::set_permissions(folder.path(), fs::Permissions::from_mode(mode)).unwrap();
            assert_eq!(Builds::of_node(folder.path()).is_own(), is_own);
        }
    }

    #[test]
    fn a_damaged_state_file_names_no_other_path() {
        let trial = Some(Trial { build: "b".repeat(64), ..Trial::default() });
        let sample = Selection { format: FORMAT, installed: None, current: Some("a".repeat(64)), trial };
        fuzzing::fuzz(&[serde_json::to_vec(&sample).unwrap()], &["../", "null"], |bytes| {
            Selection::parse(bytes).inspect(|it| assert!(it.current.iter().all(|build| !build.contains('/')))).is_ok()
        });
    }
}
