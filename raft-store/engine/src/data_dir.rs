//! The data directory of a member: identity, raft log and state, and the atomic replacement of the state by a snapshot.
//!
//! ```text
//! <data-dir>/IDENTITY         identity of the member (protobuf; an unsupported format is refused)
//! <data-dir>/PENDING-UPGRADE  state machine version that all members support, and since when
//! <data-dir>/log/             raft log (journal)
//! <data-dir>/CURRENT-STATE    link to the current state, replaced by rename
//! <data-dir>/CONDEMNED-STATE  name of a state that was found to be corrupt
//! <data-dir>/state-<n>/       state (RocksDB without a write-ahead log)
//! <data-dir>/snapshot-<n>/    checkpoint of the state, to be sent to followers
//! <data-dir>/arriving-<n>/    partially received snapshot
//! ```

use std::{
    collections::BTreeMap,
    fmt, fs, io,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
    sync::Arc,
};

use bytes::Bytes;
use files::Durability;
use parking_lot::Mutex;
use process_runtime::permissions;
use proto::forestay::raft::v1::SnapshotMeta;

use super::{Engine, Journal, PartialSnapshot, Rocks, SnapshotTarget, Tuning, data_dir_check, disk_space, rocks};

/// A point-in-time copy of the state (cheap: hard links or shared memory).
#[derive(Clone, Debug)]
pub enum Checkpoint {
    /// RocksDB files in a directory that is removed with the last reference.
    Files(Arc<TempDir>),
    Rows(Arc<BTreeMap<Bytes, Bytes>>),
}

/// A directory that is removed when it is dropped.
#[derive(Debug)]
pub struct TempDir {
    pub path: PathBuf,
}

impl TempDir {
    /// Keeps the directory.
    pub fn keep(self) {
        std::mem::forget(self);
    }
}

impl Drop for TempDir {
    fn drop(&mut self) {
        // Best effort: the next start removes leftovers.
        let _ = fs::remove_dir_all(&self.path);
    }
}

/// The storage of one member.
pub trait DataDir: Send + Sync + fmt::Debug + 'static {
    fn log(&self) -> Arc<dyn Engine>;

    fn state(&self) -> Arc<dyn Engine>;

    /// Flushes the state and makes a checkpoint.
    fn checkpoint(&self) -> io::Result<Checkpoint>;

    /// Reads one row of a checkpoint.
    fn read_checkpoint(&self, checkpoint: &Checkpoint, key: &[u8]) -> io::Result<Option<Bytes>> {
        match checkpoint {
            Checkpoint::Rows(rows) => Ok(rows.get(key).cloned()),
            Checkpoint::Files(files) => Rocks::read_row(&files.path, key),
        }
    }

    /// Where to store a snapshot that is received from another member.
    fn new_snapshot_target(&self) -> SnapshotTarget;

    /// A partially received snapshot from before a restart. To be called before the next transfer.
    ///
    /// # Errors
    /// An I/O error.
    fn partial_snapshot(&self) -> io::Result<Option<(SnapshotMeta, PartialSnapshot)>>;

    /// Replaces the state atomically by the checkpoint and opens it.
    fn install(&self, checkpoint: Checkpoint) -> io::Result<Arc<dyn Engine>>;

    /// Stops background work: RocksDB crashes if the process exits in the middle of it.
    fn close(&self) {}

    /// Checks that at least `bytes` of disk space are free, before a write fails for lack of it.
    ///
    /// # Errors
    /// No space left on device.
    fn check_free_space(&self, bytes: u64) -> io::Result<()>;

    /// Stops all writes, even those of closing: the disk has failed or is full.
    fn abandon(&self);

    /// Records that the state is corrupt, so that the next start rebuilds it.
    fn mark_corrupt(&self);

    fn identity(&self) -> io::Result<Option<Bytes>>;

    /// Durable on return.
    fn set_identity(&self, identity: Bytes) -> io::Result<()>;

    /// The file that records since when an upgrade is pending; none for a member in memory.
    fn upgrade_file(&self) -> Option<PathBuf> {
        None
    }
}

/// Opening already writes; with less space a member would soon stop again.
const OPEN_BYTES: u64 = 64 << 20;

/// Upper bound of what a checkpoint writes: flushed memory tables.
const CHECKPOINT_BYTES: u64 = 32 << 20;

/// A data directory with the journal for the log and RocksDB for the state.
#[derive(Debug)]
pub struct RocksDataDir {
    dir: PathBuf,
    log: Arc<Journal>,
    state: Mutex<Arc<Rocks>>,
    tuning: Tuning,
    /// The next number for a state or snapshot directory.
    next: Mutex<u64>,
    /// The lock file, held while this process uses the directory.
    _lock: fs::File,
}

pub const IDENTITY: &str = "IDENTITY";
/// The state cannot be opened; the log can.
#[derive(Debug, thiserror::Error)]
#[error("cannot open the state in {}: {reason}", dir.display())]
pub struct StateError {
    pub dir: PathBuf,
    pub reason: String,
}

pub(super) const CURRENT: &str = "CURRENT-STATE";
/// Contains the name of the state that was found to be corrupt.
const CONDEMNED: &str = "CONDEMNED-STATE";
const ARRIVING: &str = "arriving";

impl RocksDataDir {
    /// Opens the data directory, or creates it.
    ///
    /// # Errors
    /// The disk is full; another process uses the directory; it is no data directory; the log is corrupt; an I/O error.
    pub fn open(dir: &Path, state: &Tuning) -> io::Result<RocksDataDir> {
        RocksDataDir::open_if(dir, state, |_| Ok(()))
    }

    /// Like [`RocksDataDir::open`], if `check` accepts the state. Only then are older states removed: until then each
    /// of them may be the only intact one.
    ///
    /// # Errors
    /// As [`RocksDataDir::open`], and those of `check`.
    pub fn open_if(
        dir: &Path,
        state: &Tuning,
        check: impl FnOnce(&RocksDataDir) -> io::Result<()>,
    ) -> io::Result<RocksDataDir> {
        data_dir_check::check(dir)?;
        permissions::create_private_dir(dir).map_err(failed_at("create the data directory", dir))?;
        disk_space::check(dir, OPEN_BYTES)?;
        let lock = RocksDataDir::lock(dir)?;
        // Before the log is opened, since that writes to it.
        let (found, next) = (data_dir_check::current_state(dir)?, next_number(dir)?);
        let log = Journal::open(&dir.join("log"))?;
        let current = dir.join(format!("state-{next}"));
        let is_new = found.is_none();
        let current = match found {
            // The state is in the place of the link.
            Some(copy) if copy == dir.join(CURRENT) => {
                fs::rename(copy, &current)?;
                current
            }
            Some(found) => found,
            // A first start, or a single member of 0.4, which created its state late: the log is replayed.
            None => {
                // Linked first: after a crash, an incomplete state without a link would be taken for a damaged copy.
                set_current_state(dir, &name_of(&current))?;
                current
            }
        };
        let of_state = |kind, reason| io::Error::new(kind, StateError { dir: current.clone(), reason });
        let rocks =
            Rocks::open(&current, state).map_err(|error| of_state(rocks::kind_of(&error), error.to_string()))?;
        let data_dir = RocksDataDir::of(dir, lock, log, rocks, state, next + 1);
        if let Err(error) = check(&data_dir) {
            data_dir.close();
            if is_new {
                data_dir.state.lock().remove_when_unused();
            }
            return Err(of_state(error.kind(), error.to_string()));
        }
        let name = name_of(&current);
        if data_dir_check::linked_state(dir).is_none() {
            tracing::warn!(
                state = name,
                "the {CURRENT} link is missing, possibly because the directory was copied without symbolic links; using the newest intact state"
            );
        }
        set_current_state(dir, &name)?;
        // Makes a new state directory durable, even if an interrupted start created it.
        sync_dir(dir)?;
        remove_stale(dir, &name)?;
        permissions::make_tree_private(dir).map_err(failed_at("restrict the permissions of", dir))?;
        Ok(data_dir)
    }

    /// Opens the data directory with an empty state in place of a corrupt one. The caller must install a new state;
    /// until then, the old one stays current.
    ///
    /// # Errors
    /// As [`RocksDataDir::open`].
    pub fn open_without_state(dir: &Path, state: &Tuning) -> io::Result<RocksDataDir> {
        let lock = RocksDataDir::lock(dir)?;
        let log = Journal::open(&dir.join("log"))?;
        let next = next_number(dir)?;
        let empty = dir.join(format!("state-{next}"));
        let rocks = Rocks::open(&empty, state).map_err(io::Error::other)?;
        Ok(RocksDataDir::of(dir, lock, log, rocks, state, next + 1))
    }

    fn of(dir: &Path, lock: fs::File, log: Journal, state: Rocks, tuning: &Tuning, next: u64) -> RocksDataDir {
        RocksDataDir {
            dir: dir.to_owned(),
            log: Arc::new(log),
            state: Mutex::new(Arc::new(state)),
            tuning: tuning.clone(),
            next: Mutex::new(next),
            _lock: lock,
        }
    }

    /// Locks the data directory for this process, until the returned file is closed.
    ///
    /// # Errors
    /// Another process uses it.
    pub fn lock(dir: &Path) -> io::Result<fs::File> {
        let lock = fs::OpenOptions::new().create(true).truncate(false).write(true).open(dir.join("LOCK"))?;
        lock.try_lock().map_err(|_| {
            io::Error::other(format!("the data directory {} is in use by another process", dir.display()))
        })?;
        Ok(lock)
    }

    /// The directory of the current state, if there is one.
    ///
    /// # Errors
    /// The link is missing, and no state can be read.
    pub fn state_dir(dir: &Path) -> io::Result<Option<PathBuf>> {
        data_dir_check::current_state(dir)
    }

    /// Whether the current state was found to be corrupt before.
    pub fn is_marked_corrupt(&self) -> bool {
        let condemned = fs::read_to_string(self.dir.join(CONDEMNED));
        condemned.is_ok_and(|condemned| self.state.lock().is_at(&self.dir.join(condemned)))
    }

    fn next_path(&self, kind: &str) -> PathBuf {
        let mut next = self.next.lock();
        let path = self.dir.join(format!("{kind}-{}", *next));
        *next += 1;
        path
    }
}

fn name_of(state: &Path) -> String {
    state.file_name().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default()
}

/// Kind and number of each state, snapshot and partial snapshot.
fn numbered(dir: &Path) -> io::Result<Vec<(PathBuf, String, u64)>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if let Some((kind @ ("state" | "snapshot" | ARRIVING), number)) = name.split_once('-')
            && let Ok(number) = number.parse()
        {
            found.push((entry.path(), kind.to_owned(), number));
        }
    }
    Ok(found)
}

/// The first unused number.
fn next_number(dir: &Path) -> io::Result<u64> {
    Ok(numbered(dir)?.iter().map(|(.., number)| number + 1).max().unwrap_or(1))
}

/// Removes snapshots and all states except the current one, which was opened successfully.
fn remove_stale(dir: &Path, current: &str) -> io::Result<()> {
    for (path, kind, _) in numbered(dir)? {
        if kind != ARRIVING && name_of(&path) != current {
            fs::remove_dir_all(path)?;
        }
    }
    Ok(())
}

/// Points `CURRENT-STATE` to `target`, atomically and durably.
fn set_current_state(dir: &Path, target: &str) -> io::Result<()> {
    if fs::read_link(dir.join(CURRENT)).is_ok_and(|link| link == Path::new(target)) {
        return Ok(());
    }
    // A copy of the data directory that followed the link has a directory here. The current state is intact, so it can
    // go.
    if fs::symlink_metadata(dir.join(CURRENT)).is_ok_and(|found| found.is_dir()) {
        fs::remove_dir_all(dir.join(CURRENT))?;
    }
    let fresh = dir.join("CURRENT-STATE.new");
    let _ = fs::remove_file(&fresh);
    symlink(target, &fresh)?;
    fs::rename(&fresh, dir.join(CURRENT))?;
    sync_dir(dir)
}

pub(super) fn sync_dir(dir: &Path) -> io::Result<()> {
    fs::File::open(dir)?.sync_all()
}

fn failed_at(doing: &'static str, path: &Path) -> impl Fn(io::Error) -> io::Error {
    let path = path.display().to_string();
    move |error| io::Error::new(error.kind(), format!("cannot {doing} {path}: {error}"))
}

impl DataDir for RocksDataDir {
    fn log(&self) -> Arc<dyn Engine> {
        self.log.clone()
    }

    fn state(&self) -> Arc<dyn Engine> {
        self.state.lock().clone()
    }

    fn checkpoint(&self) -> io::Result<Checkpoint> {
        disk_space::check(&self.dir, CHECKPOINT_BYTES)?;
        let state = self.state.lock().clone();
        state.flush()?;
        let path = self.next_path("snapshot");
        state.checkpoint(&path)?;
        Ok(Checkpoint::Files(Arc::new(TempDir { path })))
    }

    fn new_snapshot_target(&self) -> SnapshotTarget {
        SnapshotTarget::Directory(self.next_path(ARRIVING))
    }

    fn partial_snapshot(&self) -> io::Result<Option<(SnapshotMeta, PartialSnapshot)>> {
        let mut found = None;
        for entry in fs::read_dir(&self.dir)? {
            let entry = entry?;
            if !entry.file_name().to_string_lossy().starts_with(ARRIVING) {
                continue;
            }
            match PartialSnapshot::resume(entry.path())? {
                // If there are several, any of them will do: the sender checks whether it matches.
                Some(begun) => found = Some(begun),
                None => fs::remove_dir_all(entry.path())?,
            }
        }
        Ok(found)
    }

    fn install(&self, checkpoint: Checkpoint) -> io::Result<Arc<dyn Engine>> {
        let target = self.next_path("state");
        match checkpoint {
            Checkpoint::Files(files) => copy_dir(&files.path, &target)?,
            Checkpoint::Rows(rows) => {
                let rocks = Rocks::open(&target, &self.tuning).map_err(io::Error::other)?;
                let mut batch = super::Batch::default();
                for (key, value) in rows.iter() {
                    batch.put(key.clone(), value.clone());
                }
                rocks.write(batch, super::Durability::Synced)?;
            }
        }
        let rocks = Arc::new(Rocks::open(&target, &self.tuning).map_err(io::Error::other)?);
        let before = data_dir_check::linked_state(&self.dir);
        set_current_state(&self.dir, &name_of(&target))?;
        let old = std::mem::replace(&mut *self.state.lock(), rocks.clone());
        old.remove_when_unused();
        // A state that could not be opened has no readers.
        if let Some(before) = before.filter(|before| !old.is_at(before)) {
            let _ = fs::remove_dir_all(before);
        }
        Ok(rocks)
    }

    fn close(&self) {
        self.state.lock().close();
    }

    fn mark_corrupt(&self) {
        let state = data_dir_check::linked_state(&self.dir).unwrap_or_default();
        if let Err(error) = fs::write(self.dir.join(CONDEMNED), name_of(&state)) {
            tracing::warn!(%error, "cannot mark the state as corrupt, so the state will not be rebuilt at the next startup");
        }
    }

    fn check_free_space(&self, bytes: u64) -> io::Result<()> {
        disk_space::check(&self.dir, bytes)
    }

    fn abandon(&self) {
        self.state.lock().abandon();
    }

    fn upgrade_file(&self) -> Option<PathBuf> {
        Some(self.dir.join("PENDING-UPGRADE"))
    }

    fn identity(&self) -> io::Result<Option<Bytes>> {
        match fs::read(self.dir.join(IDENTITY)) {
            Ok(bytes) => Ok(Some(Bytes::from(bytes))),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn set_identity(&self, identity: Bytes) -> io::Result<()> {
        files::write(&self.dir.join(IDENTITY), identity, 0o600, Durability::Durable)
    }
}

/// Copies a directory and syncs every file.
pub fn copy_dir(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        fs::copy(entry.path(), &target)?;
        fs::File::open(&target)?.sync_all()?;
    }
    sync_dir(to)
}
