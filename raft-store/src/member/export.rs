//! Export: a snapshot file with every write that one member has, made without a quorum, from a running member or from
//! the data directory of a stopped one. It works on a copy, and never changes the member's own state or log.

use std::{
    fs,
    io::{self, Write},
    path::Path,
    sync::Arc,
};

use anyhow::{Context, bail, ensure};
use prost::Message;
use proto::forestay::raft::v1::{ArchiveHeader, Identity, LogId, Peer, Position};

use super::{Member, identity};
use crate::{
    consensus,
    engine::{Checkpoint, DataDir, Engine, IDENTITY, Rocks, RocksDataDir, SnapshotFileWriter, TempDir, Tuning, View},
    state_machine::{self, layout},
};

const CHUNK_BYTES: usize = 256 << 10;

/// A member's state with its whole log applied, including entries that are not known to be committed.
pub struct Export {
    pub revision: i64,
    /// The last entry of the log.
    pub applied: Option<LogId>,
    /// Whether the cluster has a witness as of that entry.
    pub has_witness: bool,
    file: SnapshotFileWriter,
    /// The directory that contains the files.
    _copy: Arc<TempDir>,
}

/// Applies the whole log to a copy of the state, and runs `read` on it and its directory. Returns that directory, too.
fn with_log_applied<T>(
    data_dir: &dyn DataDir,
    read: impl FnOnce(&Rocks, &Path, Position) -> io::Result<T>,
) -> anyhow::Result<(T, Arc<TempDir>)> {
    let Checkpoint::Files(copy) = data_dir.checkpoint().context("cannot copy the state")? else {
        bail!("an in-memory store cannot be exported");
    };
    let state = Rocks::open(&copy.path, &Tuning::state())
        .map_err(io::Error::other)
        .context("cannot open the copy of the state")?;
    let replayed =
        consensus::replay_log(&*data_dir.log(), &state).context("cannot apply the raft log to the copy of the state");
    let found = replayed.and_then(|position| Ok(read(&state, &copy.path, position)?));
    // Also after an error: RocksDB crashes if the process exits while it works.
    state.close();
    Ok((found?, copy))
}

impl Export {
    fn of(data_dir: &dyn DataDir) -> anyhow::Result<Export> {
        let ((path, position), copy) = with_log_applied(data_dir, |state, dir, position| {
            let path = dir.join("replayed");
            state.flush()?;
            state.checkpoint(&path).map(|()| (path, position))
        })?;
        let membership = position.membership.as_ref().and_then(|stored| stored.membership.as_ref());
        let has_witness = membership.is_some_and(|members| members.peers.values().any(consensus::witness::is_witness));
        let Position { cluster_id, applied, revision, .. } = position;
        let header = ArchiveHeader { cluster_id, applied, revision, ..ArchiveHeader::default() };
        let file = SnapshotFileWriter::of(Checkpoint::Files(Arc::new(TempDir { path })), header)?;
        Ok(Export { revision, applied, has_witness, file, _copy: copy })
    }

    /// Writes the snapshot file, as [`super::Restore`] reads it.
    ///
    /// # Errors
    /// An I/O error.
    pub fn write_to(self, out: &mut dyn Write) -> io::Result<()> {
        let mut written = Ok(());
        let sent = self.file.send_chunks(CHUNK_BYTES, &mut |chunk| {
            written = out.write_all(&chunk);
            written.is_ok()
        });
        written.and(sent)
    }
}

impl Member {
    /// Exports what this member has. Blocks.
    ///
    /// # Errors
    /// The state is corrupt, the disk is full, or an I/O error.
    pub fn export(&self) -> anyhow::Result<Export> {
        ensure!(self.check_not_corrupt().is_ok(), "this member's state is corrupt: use another member");
        Export::of(&**self.raft_node().data_dir())
    }
}

/// The data directory of a member that does not run. No member can start in it while this exists.
pub struct StoppedMember(RocksDataDir);

impl StoppedMember {
    /// Whether a process has the data directory open.
    pub fn is_in_use(dir: &Path) -> bool {
        dir.exists() && RocksDataDir::lock(dir).is_err()
    }

    /// # Errors
    /// The directory has no member's data, is in use, or is damaged.
    pub fn open(dir: &Path) -> anyhow::Result<StoppedMember> {
        identity::member_in(dir)?;
        identity::check_formats(dir, state_machine::MACHINE_VERSION)?;
        // `true` refuses a state that was found to be corrupt.
        let opened = super::open(dir, &Tuning::state(), true);
        Ok(StoppedMember(opened.with_context(|| format!("cannot open the data directory {}", dir.display()))?))
    }

    /// Exports what the member has. Blocks.
    ///
    /// # Errors
    /// The disk is full, or an I/O error.
    pub fn export(&self) -> anyhow::Result<Export> {
        Export::of(&self.0)
    }

    /// Runs `read` on all that the member has. Blocks.
    pub(super) fn read<T>(&self, read: impl FnOnce(&dyn View, &Position) -> io::Result<T>) -> anyhow::Result<T> {
        Ok(with_log_applied(&self.0, |state, _, position| read(state, &position))?.0)
    }
}

impl Drop for StoppedMember {
    fn drop(&mut self) {
        self.0.close();
    }
}

/// What the files of a data directory say about its member, which may be running.
#[derive(Clone, Debug)]
pub struct StoredMember {
    pub cluster_id: u64,
    pub member_id: u64,
    /// Of the state as it was last flushed; 0 if it cannot be read.
    pub revision: i64,
    /// The members of that state, by id, without a witness.
    pub members: Vec<(u64, Peer)>,
}

impl StoredMember {
    /// # Errors
    /// The directory has no member's data.
    pub fn read(dir: &Path) -> anyhow::Result<StoredMember> {
        let path = dir.join(IDENTITY);
        let stored = fs::read(&path).with_context(|| format!("cannot read {}", path.display()))?;
        let Identity { cluster_id, member_id, .. } =
            Identity::decode(stored.as_slice()).with_context(|| format!("cannot decode {}", path.display()))?;
        let state = RocksDataDir::state_dir(dir).ok().flatten();
        let row = state.and_then(|state| Rocks::read_row(&state, layout::POSITION).ok()?);
        let position = row.and_then(|row| Position::decode(row).ok()).unwrap_or_default();
        Ok(StoredMember { cluster_id, member_id, revision: position.revision, members: members_at(&position) })
    }
}

pub(super) fn members_at(position: &Position) -> Vec<(u64, Peer)> {
    let membership = position.membership.as_ref().and_then(|stored| stored.membership.clone());
    membership.unwrap_or_default().peers.into_iter().filter(|(_, peer)| !consensus::witness::is_witness(peer)).collect()
}
