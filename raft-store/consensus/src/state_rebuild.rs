//! Rebuilding a corrupt state from the leader, and hashing a state for the corruption check. The member's log stays
//! valid: it takes a copy of the leader's state and applies the log entries after it. Consensus goes on meanwhile.

use std::{io, time::Duration};

use futures::StreamExt;
use prost::Message;
use proto::forestay::raft::v1::{
    Command, FingerprintResponse, Peer, SnapshotChunk, SnapshotHeader, snapshot_chunk::Part,
};
use tokio::sync::mpsc;

use super::{
    RaftNode, convert,
    forwarding::{Reply, WaitFor},
    peers::PeerError,
    replication,
};
use state_machine::{self, EtcdError, layout};

/// How long a member may take to reach the requested revision.
const REVISION_TIMEOUT: Duration = Duration::from_secs(10);

/// How long the leader may take to accept an alarm.
const NOTIFY_TIMEOUT: Duration = Duration::from_secs(2);

impl RaftNode {
    /// The hash of this member's state at a revision, once it has reached it.
    ///
    /// # Errors
    /// The revision is compacted, was not reached in time, or the rows cannot be read.
    pub async fn fingerprint(&self, revision: i64) -> Result<FingerprintResponse, EtcdError> {
        let reached = async {
            while self.applied_state().revision() < revision {
                self.applied_state()
                    .wait_applied(self.applied_state().position().applied.map_or(0, |applied| applied.index) + 1)
                    .await?;
            }
            Ok(())
        };
        tokio::time::timeout(REVISION_TIMEOUT, reached).await.map_err(|_| EtcdError::FutureRevision)??;
        let applied_state = self.applied_state().clone();
        let reading = tokio::task::spawn_blocking(move || {
            applied_state.read(|view, position| {
                let is_unsound = !state_machine::is_consistent(view, position)?;
                Ok(state_machine::hash_kv(view, position, revision)?
                    .map(|hash| FingerprintResponse { hash, is_unsound }))
            })
        });
        match reading.await {
            Ok(Ok(found)) => found,
            Ok(Err(error)) if error.kind() == io::ErrorKind::InvalidData => {
                Ok(FingerprintResponse { hash: 0, is_unsound: true })
            }
            Ok(Err(error)) => {
                tracing::error!(%error, "cannot read this member's state");
                Err(EtcdError::Stopped)
            }
            Err(_) => Err(EtcdError::Stopped),
        }
    }

    /// The hash of another member's state at a revision.
    ///
    /// # Errors
    /// It does not answer, or cannot compute the hash.
    pub async fn fingerprint_of(
        &self,
        member: u64,
        peer: &Peer,
        revision: i64,
    ) -> Result<FingerprintResponse, PeerError> {
        let forwarder = self.forwarder().ok_or(PeerError::NoNetwork)?;
        forwarder.fingerprint(member, peer, revision).await
    }

    /// Sends a command to the leader without waiting until it is applied here.
    ///
    /// # Errors
    /// There is no leader, or it refuses the command.
    pub async fn notify_leader(&self, command: &Command) -> Result<(), EtcdError> {
        let forwarder = self.forwarder().ok_or(EtcdError::NoLeader)?;
        let sent =
            tokio::time::timeout(NOTIFY_TIMEOUT, forwarder.propose(command.encode_to_vec().into(), WaitFor::Committed))
                .await;
        match sent.map_err(|_| EtcdError::Timeout)?? {
            Reply::Done(_) => Ok(()),
            Reply::Retry => Err(EtcdError::NoLeader),
        }
    }

    /// Streams a copy of the current state to another member.
    ///
    /// # Errors
    /// The rows are corrupt, or an I/O error.
    pub async fn send_state(&self) -> io::Result<mpsc::Receiver<SnapshotChunk>> {
        if self.applied_state().is_corrupt(self.id()) {
            return Err(io::Error::other("this member's state is also corrupt"));
        }
        let data_dir = self.data_dir().clone();
        let (copy, meta, files) = tokio::task::spawn_blocking(move || {
            let copy = data_dir.checkpoint()?;
            let position = data_dir.read_checkpoint(&copy, layout::POSITION)?;
            let position = position.map(|row| layout::decode("the position of a copy", row)).transpose()?;
            let meta = super::apply::snapshot_meta(&super::check_version(position, state_machine::MACHINE_VERSION)?)?;
            let files = engine::manifest(&copy)?;
            io::Result::Ok((copy, meta, files))
        })
        .await
        .map_err(io::Error::other)??;
        let meta = Some(convert::snapshot_to_proto(&meta, files.clone()));
        let header = SnapshotHeader { meta, ..SnapshotHeader::default() };
        Ok(replication::chunks(header, copy, files))
    }

    /// Replaces this member's state by a copy of the leader's. Returns the applied index, once consensus has reached it
    /// too.
    ///
    /// # Errors
    /// There is no leader, the transfer was interrupted, or an I/O error.
    pub async fn rebuild_state(&self) -> io::Result<u64> {
        let forwarder =
            self.forwarder().ok_or_else(|| io::Error::other("this member has no peer to rebuild the state from"))?;
        let mut chunks = forwarder.refill().await.map_err(io::Error::other)?;
        let mut incoming = None;
        while let Some(chunk) = chunks.next().await {
            let chunk = chunk.map_err(|status| io::Error::other(status.message().to_owned()))?;
            incoming = Some(match (chunk.part, incoming) {
                (Some(Part::Header(header)), None) => self.begin_snapshot(header)?,
                (Some(Part::Bytes(bytes)), Some(incoming)) => write_chunk(incoming, bytes).await?,
                _ => return Err(io::Error::other("the snapshot does not begin with a header")),
            });
        }
        let (_, copy) = incoming.ok_or_else(|| io::Error::other("the snapshot is empty"))?.into_parts()?;
        let applied = self.state().replace_state(copy, self.log()).await?;
        let consensus = self.raft().wait(None);
        consensus.applied_index_at_least(Some(applied), "the rebuilt state").await.map_err(io::Error::other)?;
        Ok(applied)
    }
}

/// Written on a blocking thread, so that consensus does not wait for the disk.
async fn write_chunk(
    mut incoming: super::IncomingSnapshot,
    bytes: bytes::Bytes,
) -> io::Result<super::IncomingSnapshot> {
    let taking = move || incoming.take(bytes).map(|()| incoming);
    tokio::task::spawn_blocking(taking).await.map_err(io::Error::other)?
}
