//! The peer service `forestay.raft.v1`: requests from the other members.
//!
//! It runs on the consensus threads. The client certificate authenticates the peer. Requests for another cluster or
//! another member are refused.

use std::{io, net, sync::Arc};

use anyhow::Context;
use futures::{StreamExt, TryStreamExt};
use process_runtime::{file_descriptors::Share, shutdown::Shutdown};
use proto::forestay::raft::v1::{
    AppendRequest, AppendResponse, ChangeMembersRequest, ChangeMembersResponse, FingerprintRequest,
    FingerprintResponse, LeaseRequest, LeaseResponse, LocateRequest, LocateResponse, MembersRequest, MembersResponse,
    ProposeRequest, ProposeResponse, ReadIndexRequest, ReadIndexResponse, RecognizeRequest, RecognizeResponse,
    RefillRequest, ReformRequest, RelayRequest, RelayResponse, Route, SnapshotChunk, SnapshotHeader,
    SnapshotProgressResponse, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse, VoteRequest,
    VoteResponse,
    discovery_server::{Discovery, DiscoveryServer},
    raft_server::{Raft, RaftServer},
    reform_request::Change as RequestedChange,
};
use rustls::ServerConfig;
use tokio::net::TcpListener;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming, transport::Server};

use super::{ResponseStream, peer_auth::PeerIdentity, snapshot_receiver::SnapshotReceiver};
use crate::{
    consensus::{MESSAGE_BYTES_MAX, RaftNode},
    lease::Lessor,
    member::{Relay, Relocation, membership_requests},
    metrics::Traffic,
    state_machine::{self, EtcdError},
};

/// Implements the peer service for one member.
#[derive(Clone)]
pub struct PeerService {
    pub raft_node: RaftNode,
    pub lessor: Arc<Lessor>,
    pub cluster_id: u64,
    pub(super) snapshot_receiver: Arc<SnapshotReceiver>,
    traffic: Traffic,
    relocation: Relocation,
    relay: Relay,
}

impl PeerService {
    pub(crate) fn new(
        raft_node: RaftNode,
        lessor: Arc<Lessor>,
        cluster_id: u64,
        traffic: Traffic,
        relocation: Relocation,
        relay: Relay,
    ) -> PeerService {
        PeerService {
            snapshot_receiver: SnapshotReceiver::of(&raft_node),
            raft_node,
            lessor,
            cluster_id,
            traffic,
            relocation,
            relay,
        }
    }

    /// Serves until `shutdown`, on the consensus threads.
    pub fn open(self, listener: net::TcpListener, tls: Option<Arc<ServerConfig>>, shutdown: Shutdown) {
        let raft_node = self.raft_node.clone();
        raft_node.spawn(async move {
            if let Err(error) = self.serve(listener, tls, shutdown).await {
                tracing::error!(
                    error = format!("{error:#}"),
                    "the peer listener has failed; other members can no longer reach this one"
                );
            }
        });
    }

    async fn serve(
        self,
        listener: net::TcpListener,
        tls: Option<Arc<ServerConfig>>,
        shutdown: Shutdown,
    ) -> anyhow::Result<()> {
        let listener = TcpListener::from_std(listener).context("cannot listen for peer connections")?;
        let traffic = self.traffic.clone();
        let discovery = DiscoveryServer::new(self.clone());
        let service = RaftServer::new(self)
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            // The request was carried out, so its response must be sent at any size.
            .max_encoding_message_size(usize::MAX);
        let server = Server::builder()
            .initial_stream_window_size(4 << 20)
            .initial_connection_window_size(8 << 20)
            .tcp_nodelay(true)
            .add_service(service)
            .add_service(discovery);
        super::until_stopped(server, listener, tls, Share::Peers, &traffic, shutdown)
            .await
            .context("cannot serve peer requests")
    }

    pub(super) fn check(&self, caller: &PeerIdentity, route: Option<&Route>) -> Result<u64, Status> {
        let route = route.ok_or_else(|| Status::invalid_argument("the request does not specify a route"))?;
        if route.cluster_id != self.cluster_id {
            return Err(Status::failed_precondition(format!(
                "this member belongs to cluster {:x}, but the request is for cluster {:x}: use the same --initial-cluster and --initial-cluster-token on all members",
                self.cluster_id, route.cluster_id
            )));
        }
        if route.to_member != self.raft_node.id() {
            return Err(Status::failed_precondition(format!(
                "this is member {:x}, but the request is for member {:x}: check the peer URLs in --initial-cluster",
                self.raft_node.id(),
                route.to_member
            )));
        }
        caller.check(route.from_member, || self.relocation.members(&self.raft_node), false)?;
        Ok(route.from_member)
    }

    /// For requests that only a leader answers, and only to known members. Appends and votes are accepted from unknown
    /// members: this one may lag and not know a new member yet.
    async fn check_member(&self, caller: &PeerIdentity, route: Option<&Route>) -> Result<(), Status> {
        let from = self.check(caller, route)?;
        self.raft_node.check_requester(from).await?;
        if self.raft_node.is_leader() {
            caller.check(from, || self.relocation.members(&self.raft_node), true)?;
        }
        Ok(())
    }

    /// Whether a member has published its attributes.
    fn is_published(&self, member: u64) -> Result<bool, Status> {
        let published = state_machine::published_members(&*self.raft_node.applied_state().engine()).map_err(refused)?;
        Ok(published.iter().any(|(known, _)| *known == member))
    }

    /// The membership as this member knows it.
    fn members_response(&self) -> Result<MembersResponse, Status> {
        let published = state_machine::published_members(&*self.raft_node.applied_state().engine()).map_err(refused)?;
        Ok(MembersResponse {
            cluster_id: self.cluster_id,
            membership: Some(self.raft_node.membership()),
            published: published.into_iter().map(|(member, _)| member).collect(),
            leader: self.raft_node.status().leader.unwrap_or_default(),
            revision: self.raft_node.applied_state().revision(),
            successor: None,
            supports_witness: true,
        })
    }
}

pub(super) fn refused(error: io::Error) -> Status {
    match error.downcast::<Status>() {
        Ok(status) => status,
        Err(error) if error.kind() == io::ErrorKind::InvalidData => Status::data_loss(error.to_string()),
        Err(error) => Status::unavailable(error.to_string()),
    }
}

#[tonic::async_trait]
impl Discovery for PeerService {
    async fn locate(&self, request: Request<LocateRequest>) -> Result<Response<LocateResponse>, Status> {
        PeerIdentity::of(&request).check_kind()?;
        let LocateRequest { cluster_id, sender } = request.into_inner();
        if cluster_id != self.cluster_id {
            return Err(Status::failed_precondition(format!(
                "this member belongs to cluster {:x}, but the request is for cluster {cluster_id:x}",
                self.cluster_id
            )));
        }
        let response = self.relocation.locate(&self.raft_node, sender.unwrap_or_default());
        response
            .map(Response::new)
            .ok_or_else(|| Status::failed_precondition("this member does not track address changes"))
    }
}

#[tonic::async_trait]
impl Raft for PeerService {
    type AppendStream = ResponseStream<AppendResponse>;

    async fn append(&self, request: Request<Streaming<AppendRequest>>) -> Result<Response<Self::AppendStream>, Status> {
        let (service, caller) = (self.clone(), PeerIdentity::of(&request));
        let requests = request.into_inner().map(move |request| {
            let request = request.map_err(io::Error::other)?;
            service.check(&caller, request.route.as_ref()).map_err(io::Error::other)?;
            Ok(request)
        });
        Ok(Response::new(Box::pin(self.raft_node.append(requests).map_err(refused))))
    }

    async fn vote(&self, request: Request<VoteRequest>) -> Result<Response<VoteResponse>, Status> {
        let (caller, request) = (PeerIdentity::of(&request), request.into_inner());
        self.check(&caller, request.route.as_ref())?;
        Ok(Response::new(self.raft_node.vote(&request).await.map_err(refused)?))
    }

    async fn pre_vote(&self, request: Request<VoteRequest>) -> Result<Response<VoteResponse>, Status> {
        let (caller, request) = (PeerIdentity::of(&request), request.into_inner());
        self.check(&caller, request.route.as_ref())?;
        Ok(Response::new(self.raft_node.pre_vote(&request).await.map_err(refused)?))
    }

    async fn install_snapshot(
        &self,
        request: Request<Streaming<SnapshotChunk>>,
    ) -> Result<Response<SnapshotResponse>, Status> {
        // A task of its own: when the connection breaks, this call is dropped, and the received data must be kept.
        let received = tokio::spawn(self.clone().receive(PeerIdentity::of(&request), request.into_inner()));
        Ok(Response::new(received.await.map_err(|error| Status::internal(error.to_string()))??))
    }

    async fn snapshot_progress(
        &self,
        request: Request<SnapshotHeader>,
    ) -> Result<Response<SnapshotProgressResponse>, Status> {
        let (caller, header) = (PeerIdentity::of(&request), request.into_inner());
        self.check(&caller, header.route.as_ref())?;
        let received_bytes = self.received_bytes(&header).await;
        Ok(Response::new(SnapshotProgressResponse { received_bytes }))
    }

    async fn fingerprint(&self, request: Request<FingerprintRequest>) -> Result<Response<FingerprintResponse>, Status> {
        let (caller, request) = (PeerIdentity::of(&request), request.into_inner());
        self.check(&caller, request.route.as_ref())?;
        Ok(Response::new(self.raft_node.fingerprint(request.revision).await?))
    }

    type RefillStream = ResponseStream<SnapshotChunk>;

    async fn refill(&self, request: Request<RefillRequest>) -> Result<Response<Self::RefillStream>, Status> {
        self.check_member(&PeerIdentity::of(&request), request.into_inner().route.as_ref()).await?;
        if !self.raft_node.is_leader() {
            return Err(EtcdError::NotLeader.into());
        }
        let chunks = self.raft_node.send_state().await.map_err(refused)?;
        Ok(Response::new(Box::pin(ReceiverStream::new(chunks).map(Ok))))
    }

    async fn transfer_leader(
        &self,
        request: Request<TransferLeaderRequest>,
    ) -> Result<Response<TransferLeaderResponse>, Status> {
        let (caller, request) = (PeerIdentity::of(&request), request.into_inner());
        self.check(&caller, request.route.as_ref())?;
        self.raft_node.accept_leadership(&request).await.map_err(refused)?;
        Ok(Response::new(TransferLeaderResponse {}))
    }

    async fn read_index(&self, request: Request<ReadIndexRequest>) -> Result<Response<ReadIndexResponse>, Status> {
        self.check_member(&PeerIdentity::of(&request), request.into_inner().route.as_ref()).await?;
        let index = self.raft_node.read_index().await?.ok_or(EtcdError::NotLeader)?;
        Ok(Response::new(ReadIndexResponse { index }))
    }

    async fn propose(&self, request: Request<ProposeRequest>) -> Result<Response<ProposeResponse>, Status> {
        let (caller, request) = (PeerIdentity::of(&request), request.into_inner());
        self.check_member(&caller, request.route.as_ref()).await?;
        Ok(Response::new(ProposeResponse { outcomes: self.raft_node.propose_forwarded(request.commands).await? }))
    }

    async fn lease(&self, request: Request<LeaseRequest>) -> Result<Response<LeaseResponse>, Status> {
        let (caller, request) = (PeerIdentity::of(&request), request.into_inner());
        self.check_member(&caller, request.route.as_ref()).await?;
        let status = self.lessor.status_as_leader(&self.raft_node, request.id, request.renew).await?;
        Ok(Response::new(status.ok_or(EtcdError::NotLeader)?))
    }

    async fn change_members(
        &self,
        request: Request<ChangeMembersRequest>,
    ) -> Result<Response<ChangeMembersResponse>, Status> {
        let (caller, request) = (PeerIdentity::of(&request), request.into_inner());
        self.check_member(&caller, request.route.as_ref()).await?;
        let change = request
            .change
            .ok_or_else(|| Status::invalid_argument("the request does not specify a membership change"))?;
        let index = self.raft_node.change_members_as_leader(change).await?.ok_or(EtcdError::NotLeader)?;
        Ok(Response::new(ChangeMembersResponse { index }))
    }

    async fn members(&self, request: Request<MembersRequest>) -> Result<Response<MembersResponse>, Status> {
        PeerIdentity::of(&request).check_kind()?;
        if request.get_ref().caught_up {
            self.raft_node.read_barrier().await?;
        }
        Ok(Response::new(self.members_response()?))
    }

    async fn reform(&self, request: Request<ReformRequest>) -> Result<Response<MembersResponse>, Status> {
        let caller = PeerIdentity::of(&request);
        caller.check_kind()?;
        let requested = request
            .into_inner()
            .change
            .ok_or_else(|| Status::invalid_argument("the request does not specify a membership change"))?;
        if let RequestedChange::Admit(peer) = &requested {
            caller.check_urls(&peer.peer_urls)?;
        }
        // With outdated membership this member could refuse or repeat a change.
        self.raft_node.read_barrier().await?;
        let members: Vec<_> = self.raft_node.members().into_iter().chain(self.raft_node.witness()).collect();
        if let Some(change) = membership_requests::decide(&members, requested)? {
            self.raft_node.change_members(change).await?;
        }
        Ok(Response::new(self.members_response()?))
    }

    async fn relay(&self, request: Request<RelayRequest>) -> Result<Response<RelayResponse>, Status> {
        let (caller, RelayRequest { route, body }) = (PeerIdentity::of(&request), request.into_inner());
        let from = self.check(&caller, route.as_ref())?;
        // Unlike appends, only from a known member, and from no witness.
        caller.check(from, || self.relocation.members(&self.raft_node), true)?;
        if !self.raft_node.members().iter().any(|(id, ..)| *id == from) {
            return Err(Status::permission_denied(format!("member {from:x} is not a data member")));
        }
        Ok(Response::new(RelayResponse { body: self.relay.answer(from, body).await? }))
    }

    async fn recognize(&self, request: Request<RecognizeRequest>) -> Result<Response<RecognizeResponse>, Status> {
        let from = self.check(&PeerIdentity::of(&request), request.into_inner().route.as_ref())?;
        let mut published = self.is_published(from)?;
        // If the log is not empty, this member may lag.
        if !published && self.raft_node.status().last_index > 0 {
            self.raft_node.read_barrier().await?;
            published = self.is_published(from)?;
        }
        Ok(Response::new(RecognizeResponse { published }))
    }
}
