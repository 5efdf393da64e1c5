//! Requests from other members: appends, votes, snapshots and forwarded commands.

use std::{io, sync::Arc};

use bytes::Bytes;
use futures::{Stream, StreamExt, future};
use openraft::{raft::AppendError, storage::Snapshot};
use parking_lot::Mutex;
use proto::forestay::raft::v1::{
    AppendRequest, AppendResponse, Proposed, SnapshotHeader, SnapshotResponse, TransferLeaderRequest, VoteRequest,
    VoteResponse, proposed::Outcome,
};

use super::{
    RaftNode, TypeConfig, convert, disk_space::DiskSpace, forwarding::Committed, propose::uses_space,
    threads::block_in_place,
};
use engine::{Checkpoint, PartialSnapshot};
use state_machine::EtcdError;

/// Disk space a snapshot transfer leaves free.
const RESERVED_BYTES: u64 = 64 << 20;

/// A snapshot that is being received from another member.
pub struct IncomingSnapshot {
    header: SnapshotHeader,
    partial: PartialSnapshot,
}

impl RaftNode {
    /// Processes a stream of appends. Responses keep the order and end with the first rejection.
    ///
    /// A request that cannot be decoded ends the stream with an error.
    pub fn append<S>(&self, requests: S) -> impl Stream<Item = io::Result<AppendResponse>> + Send + 'static
    where
        S: Stream<Item = io::Result<AppendRequest>> + Send + 'static,
    {
        let fault = Arc::new(Mutex::new(None));
        let found = fault.clone();
        let readable =
            requests.map(|request| request.and_then(convert::append_from_proto)).scan((), move |(), request| {
                let request = request.map_err(|error| *found.lock() = Some(error));
                future::ready(request.ok())
            });
        let leader_contact = self.leader_contact().clone();
        let answers = self.stream_append(readable).map(move |appended| match appended {
            Ok(appended) => {
                if !matches!(appended, Err(AppendError::HigherVote(_))) {
                    leader_contact.record();
                }
                Ok(convert::appended_to_proto(&appended))
            }
            Err(fatal) => Err(io::Error::other(fatal.to_string())),
        });
        let last = futures::stream::once(async move { fault.lock().take() }).filter_map(future::ready).map(Err);
        answers.chain(last)
    }

    /// # Errors
    /// The request cannot be decoded, or consensus has stopped.
    pub async fn vote(&self, request: &VoteRequest) -> io::Result<VoteResponse> {
        let response = self.raft().vote(self.decode_vote_request(request).await?).await.map_err(io::Error::other)?;
        Ok(convert::vote_response_to_proto(&response))
    }

    /// # Errors
    /// The request cannot be decoded, or consensus has stopped.
    pub async fn pre_vote(&self, request: &VoteRequest) -> io::Result<VoteResponse> {
        let response =
            self.raft().pre_vote(self.decode_vote_request(request).await?).await.map_err(io::Error::other)?;
        Ok(convert::vote_response_to_proto(&response))
    }

    async fn decode_vote_request(&self, request: &VoteRequest) -> io::Result<openraft::raft::VoteRequest<TypeConfig>> {
        let own_vote = self.raft().with_raft_state(|state| *state.vote_ref()).await.map_err(io::Error::other)?;
        convert::vote_request_from_proto(request, own_vote)
    }

    /// # Errors
    /// The leader or the log has changed meanwhile, or consensus has stopped.
    pub async fn accept_leadership(&self, request: &TransferLeaderRequest) -> io::Result<()> {
        let taken = self.raft().handle_transfer_leader(convert::transfer_from_proto(request)?).await;
        taken.map_err(io::Error::other)?.map_err(io::Error::other)
    }

    /// Whether this member may answer a request of `from` to the leader.
    ///
    /// # Errors
    /// `from` was removed from the cluster, or this member's state is corrupt.
    pub async fn check_requester(&self, from: u64) -> Result<(), EtcdError> {
        if self.is_leader() && !self.is_member(from) {
            // A leader that was cut off does not know members that joined since. Only one with a quorum may say that a
            // member was removed.
            let leads = self.read_index().await?.is_some();
            return Err(if leads { EtcdError::MemberRemoved } else { EtcdError::NotLeader });
        }
        // A leader with a corrupt state is about to transfer leadership.
        if self.applied_state().has_corrupt_rows() { Err(EtcdError::NotLeader) } else { Ok(()) }
    }

    /// Commits commands forwarded by another member, in this order.
    ///
    /// # Errors
    /// This member is not the leader; nothing was done.
    pub async fn propose_forwarded(&self, commands: Vec<Bytes>) -> Result<Vec<Proposed>, EtcdError> {
        let agreed = if self.disk_space() == DiskSpace::Ample {
            self.propose_many(commands).await
        } else {
            self.propose_freeing_only(commands).await
        };
        let outcomes = agreed.ok_or(EtcdError::NotLeader)?.into_iter().map(|(outcome, index)| {
            let outcome = match outcome {
                Ok(response) => Outcome::Answer(convert::answer_to_proto(response)),
                Err(error) => Outcome::Refusal(error.to_string()),
            };
            Proposed { outcome: Some(outcome), index }
        });
        Ok(outcomes.collect())
    }

    /// Like [`RaftNode::propose_many`] with low disk space: commands that use more space are refused.
    async fn propose_freeing_only(&self, commands: Vec<Bytes>) -> Option<Vec<Committed>> {
        if !self.is_leader() {
            return None;
        }
        let refused: Vec<bool> = commands.iter().map(uses_space).collect();
        let taken = commands.into_iter().zip(&refused).filter(|(_, refused)| !**refused).map(|(command, _)| command);
        let mut agreed = self.propose_many(taken.collect()).await?.into_iter();
        let no_space = || Some((Err(EtcdError::NoSpace), 0));
        refused.iter().map(|refused| if *refused { no_space() } else { agreed.next() }).collect()
    }

    /// Prepares to receive a snapshot.
    ///
    /// # Errors
    /// An unsupported format, not enough disk space, or an I/O error.
    pub fn begin_snapshot(&self, header: SnapshotHeader) -> io::Result<IncomingSnapshot> {
        if header.resume_from > 0 {
            return Err(io::Error::other(
                "cannot resume the snapshot transfer: the beginning of the snapshot is missing",
            ));
        }
        let meta = header.meta.as_ref().ok_or_else(|| io::Error::other("the snapshot is missing its manifest"))?;
        // The received files are copied when the snapshot is installed.
        let bytes: u64 = meta.files.iter().map(|file| file.size).sum();
        self.data_dir().check_free_space(bytes.saturating_mul(2).saturating_add(RESERVED_BYTES))?;
        let partial = PartialSnapshot::begin(self.data_dir().new_snapshot_target(), meta)?;
        Ok(IncomingSnapshot { header, partial })
    }

    /// The partial snapshot of a transfer that was interrupted before a restart.
    ///
    /// # Errors
    /// An I/O error.
    pub fn partial_snapshot(&self) -> io::Result<Option<IncomingSnapshot>> {
        let begun = self.data_dir().partial_snapshot()?;
        Ok(begun.map(|(meta, partial)| {
            let header = SnapshotHeader { meta: Some(meta), ..SnapshotHeader::default() };
            IncomingSnapshot { header, partial }
        }))
    }

    /// Installs a completely received snapshot.
    ///
    /// # Errors
    /// The snapshot cannot be read, or an I/O error.
    pub async fn install(&self, incoming: IncomingSnapshot) -> io::Result<SnapshotResponse> {
        let vote = incoming.header.vote.as_ref().map(convert::vote_from_proto);
        let vote = vote.ok_or_else(|| io::Error::other("the snapshot is missing its vote"))?;
        let meta = convert::snapshot_from_proto(&incoming.header.meta.unwrap_or_default())?;
        let snapshot = Snapshot { meta, snapshot: block_in_place(|| incoming.partial.finish())? };
        let response = self.raft().install_full_snapshot(vote, snapshot).await.map_err(io::Error::other)?;
        Ok(SnapshotResponse { vote: Some(convert::vote_to_proto(&response.vote)) })
    }
}

impl IncomingSnapshot {
    /// Whether a transfer with this header sends the same snapshot.
    pub fn is_of(&self, header: &SnapshotHeader) -> bool {
        self.header.meta == header.meta
    }

    /// Resumes an interrupted transfer, possibly from a new leader.
    ///
    /// # Errors
    /// The sender does not continue at the byte where this one stopped.
    pub fn resume(self, header: SnapshotHeader) -> io::Result<IncomingSnapshot> {
        if header.resume_from != self.received() {
            return Err(io::Error::other(format!(
                "{} bytes of the snapshot were received, but the transfer is resuming at byte {}",
                self.received(),
                header.resume_from
            )));
        }
        Ok(IncomingSnapshot { header, ..self })
    }

    pub fn received(&self) -> u64 {
        self.partial.received()
    }

    /// Keeps the received part for the next start.
    pub fn keep(self) {
        self.partial.keep();
    }

    pub fn is_complete(&self) -> bool {
        self.partial.is_complete()
    }

    pub(super) fn into_parts(self) -> io::Result<(SnapshotHeader, Checkpoint)> {
        Ok((self.header, self.partial.finish()?))
    }

    /// # Errors
    /// More data than announced, a wrong checksum, or an I/O error.
    pub fn take(&mut self, bytes: Bytes) -> io::Result<()> {
        block_in_place(|| self.partial.write(bytes))
    }
}
