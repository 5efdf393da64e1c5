//! openraft's network, with the requests for a witness diverted to a [`WitnessLink`].

use std::{future::Future, sync::Arc};

use futures::Stream;
use openraft::{
    OptionalSend, RaftNetworkFactory, RaftNetworkV2,
    alias::{SnapshotOf, VoteOf},
    base::{BoxFuture, BoxStream},
    errors::{RPCError, ReplicationClosed, StreamingError},
    network::{RPCOption, stream_append_sequential},
    raft::{
        AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
        VoteRequest, VoteResponse,
    },
};
use proto::forestay::raft::v1::{Peer, witness_request::Kind};

use super::{
    holdback::{Holdback, Metrics},
    is_witness,
    link::WitnessLink,
};
use crate::{Timing, TypeConfig, peers::PeerClient};
use engine::Checkpoint;

type Called<T> = Result<T, RPCError<TypeConfig>>;

pub struct WithWitness<N> {
    /// Reaches the members with data.
    pub network: N,
    pub client: Arc<dyn PeerClient>,
    pub metrics: Metrics,
    pub timing: Timing,
}

pub enum Link<L> {
    Member(L),
    Witness(Box<WitnessLink>),
}

impl<N> WithWitness<N> {
    fn link<L>(&self, to: u64, peer: &Peer, holdback: Option<Holdback>) -> Link<L> {
        let (client, heartbeat_grace) = (self.client.clone(), self.timing.heartbeat_grace());
        Link::Witness(Box::new(WitnessLink { client, to, peer: peer.clone(), heartbeat_grace, holdback }))
    }
}

impl<N> RaftNetworkFactory<TypeConfig> for WithWitness<N>
where
    N: RaftNetworkFactory<TypeConfig>,
    N::Network: RaftNetworkV2<TypeConfig, SnapshotData = Checkpoint>,
{
    type Network = Link<N::Network>;

    async fn new_client(&mut self, to: u64, peer: &Peer) -> Self::Network {
        if is_witness(peer) {
            return self.link(to, peer, Some(Holdback::new(self.metrics.clone(), self.timing.clone())));
        }
        Link::Member(self.network.new_client(to, peer).await)
    }

    async fn new_heartbeat_client(&mut self, to: u64, peer: &Peer) -> Self::Network {
        if is_witness(peer) {
            return self.link(to, peer, None);
        }
        Link::Member(self.network.new_heartbeat_client(to, peer).await)
    }

    async fn new_snapshot_client(&mut self, to: u64, peer: &Peer) -> Self::Network {
        if is_witness(peer) {
            return self.link(to, peer, None);
        }
        Link::Member(self.network.new_snapshot_client(to, peer).await)
    }
}

impl<L: RaftNetworkV2<TypeConfig, SnapshotData = Checkpoint>> RaftNetworkV2<TypeConfig> for Link<L> {
    type SnapshotData = Checkpoint;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Called<AppendResult<TypeConfig>> {
        match self {
            Link::Member(member) => member.append_entries(request, option).await,
            Link::Witness(witness) => witness.append(request, &option).await,
        }
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Called<BoxStream<'s, Called<AppendResult<TypeConfig>>>>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        match self {
            Link::Member(member) => member.stream_append(input, option),
            witness => stream_append_sequential(witness, input, option),
        }
    }

    async fn vote(&mut self, request: VoteRequest<TypeConfig>, option: RPCOption) -> Called<VoteResponse<TypeConfig>> {
        match self {
            Link::Member(member) => member.vote(request, option).await,
            Link::Witness(witness) => witness.vote(Kind::Vote, request, &option).await,
        }
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Called<VoteResponse<TypeConfig>> {
        match self {
            Link::Member(member) => member.pre_vote(request, option).await,
            Link::Witness(witness) => witness.vote(Kind::PreVote, request, &option).await,
        }
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<TypeConfig>,
        snapshot: SnapshotOf<TypeConfig, Checkpoint>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        match self {
            Link::Member(member) => member.full_snapshot(vote, snapshot, cancel, option).await,
            // A snapshot has committed entries only.
            Link::Witness(witness) => {
                witness.confirm(vote, None).await.map(SnapshotResponse::new).map_err(StreamingError::Unreachable)
            }
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Called<TransferLeaderResponse<TypeConfig>> {
        match self {
            Link::Member(member) => member.transfer_leader(request, option).await,
            // It learns of the transfer from the successor's vote request.
            Link::Witness(_) => Ok(Ok(())),
        }
    }
}
