//! The simulated network: each message has a delivery time or is lost.

use std::{
    collections::{BTreeMap, BTreeSet},
    future::Future,
    sync::Arc,
    time::Duration,
};

use openraft::{
    AnyError, OptionalSend, RaftNetworkFactory, RaftNetworkV2,
    alias::*,
    errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable},
    network::{RPCOption, RPCTypes},
    raft::{
        AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
        VoteRequest, VoteResponse,
    },
};
use parking_lot::Mutex;
use proto::forestay::raft::v1::{
    self as wire, FingerprintResponse, LeaseResponse, Peer, Proposed, WitnessRequest, change_members_request::Change,
};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use tokio::sync::oneshot;
use tonic::Status;

use super::super::super::{
    RaftNode, TypeConfig,
    peers::{Chunks, PeerClient},
};
use crate::convert;
use crate::lease::Lessor;
use engine::Checkpoint;
use state_machine::EtcdError;

/// After this silence a connection counts as broken.
const BROKEN: Duration = Duration::from_millis(500);

/// Packet loss and duplication in percent, delay in ticks.
#[derive(Clone, Copy, Debug, Default)]
pub struct NetworkFaults {
    pub lost: u32,
    pub twice: u32,
    pub delay: u64,
}

/// A request between members.
#[derive(Clone)]
pub enum Call {
    Append(AppendEntriesRequest<TypeConfig>),
    Vote(VoteRequest<TypeConfig>),
    PreVote(VoteRequest<TypeConfig>),
    Snapshot(VoteOf<TypeConfig>, SnapshotOf<TypeConfig, Checkpoint>),
    Transfer(TransferLeaderRequest<TypeConfig>),
    ReadIndex,
    Propose(Vec<bytes::Bytes>),
    Lease(i64, bool),
    Members(Change),
    Witness(WitnessRequest),
}

pub enum Answer {
    Append(AppendResult<TypeConfig>),
    Vote(VoteResponse<TypeConfig>),
    Snapshot(SnapshotResponse<TypeConfig>),
    Transfer(TransferLeaderResponse<TypeConfig>),
    Index(u64),
    Proposed(Vec<Proposed>),
    Lease(LeaseResponse),
    Witness(wire::VoteResponse),
    Refused(EtcdError),
    /// The receiver has stopped.
    Failed(String),
}

impl Call {
    /// Whether the message can be duplicated: requests that must run once are sent on one connection.
    fn may_come_twice(&self) -> bool {
        !matches!(self, Call::Propose(_) | Call::Lease(..) | Call::Members(_))
    }

    /// The member's answer to a request of `from`.
    pub async fn answer(self, from: u64, member: &Member) -> Answer {
        let raft_node = &member.raft_node;
        let failed = |error: &dyn std::fmt::Display| Answer::Failed(error.to_string());
        let raft = raft_node.raft();
        match self {
            Call::Append(request) => {
                raft_node.leader_contact().record();
                raft.append_entries(request).await.map_or_else(|e| failed(&e), Answer::Append)
            }
            Call::Vote(request) => raft.vote(request).await.map_or_else(|e| failed(&e), Answer::Vote),
            Call::PreVote(request) => raft.pre_vote(request).await.map_or_else(|e| failed(&e), Answer::Vote),
            Call::Snapshot(vote, snapshot) => {
                raft.install_full_snapshot(vote, snapshot).await.map_or_else(|e| failed(&e), Answer::Snapshot)
            }
            Call::Transfer(request) => {
                raft.handle_transfer_leader(request).await.map_or_else(|e| failed(&e), Answer::Transfer)
            }
            asked => member.answer_leading(from, asked).await.unwrap_or_else(Answer::Refused),
        }
    }
}

/// The parts of a member that answer requests.
#[derive(Clone)]
pub struct Member {
    pub raft_node: RaftNode,
    pub lessor: Arc<Lessor>,
}

impl Member {
    /// With the same checks as the peer service.
    async fn answer_leading(&self, from: u64, call: Call) -> Result<Answer, EtcdError> {
        self.raft_node.check_requester(from).await?;
        Ok(match call {
            Call::Propose(commands) => Answer::Proposed(self.raft_node.propose_forwarded(commands).await?),
            Call::Lease(id, renew) => {
                let status = self.lessor.status_as_leader(&self.raft_node, id, renew).await?;
                Answer::Lease(status.ok_or(EtcdError::NotLeader)?)
            }
            Call::Members(change) => {
                Answer::Index(self.raft_node.change_members_as_leader(change).await?.ok_or(EtcdError::NotLeader)?)
            }
            _ => Answer::Index(self.raft_node.read_index().await?.ok_or(EtcdError::NotLeader)?),
        })
    }
}

/// A message that is due.
pub enum Due {
    Request { to: u64, call: Call, way: ReplyRoute },
    Answer { reply: oneshot::Sender<Answer>, answer: Answer },
}

/// The route of a response.
pub struct ReplyRoute {
    pub from: u64,
    to: u64,
    reply: oneshot::Sender<Answer>,
}

#[derive(Clone)]
pub struct SimulatedNetwork {
    inner: Arc<Mutex<Inner>>,
}

struct Inner {
    now: u64,
    /// By delivery time, then by the order in which they were sent.
    messages: BTreeMap<(u64, u64), Due>,
    sent: u64,
    cut: BTreeSet<(u64, u64)>,
    faults: NetworkFaults,
    rng: StdRng,
    snapshots: u64,
}

impl Inner {
    /// When a message arrives, or `None` if it is lost.
    fn fate(&mut self, from: u64, to: u64) -> Option<u64> {
        let is_lost = self.rng.random_range(0..100) < self.faults.lost || self.cut.contains(&(from, to));
        let delay = 1 + self.rng.random_range(0..=self.faults.delay);
        (!is_lost).then_some(self.now + delay)
    }

    fn post(&mut self, at: u64, due: Due) {
        self.sent += 1;
        self.messages.insert((at, self.sent), due);
    }
}

impl SimulatedNetwork {
    pub fn new(seed: u64) -> SimulatedNetwork {
        let inner = Inner {
            now: 0,
            messages: BTreeMap::new(),
            sent: 0,
            cut: BTreeSet::new(),
            faults: NetworkFaults::default(),
            rng: StdRng::seed_from_u64(seed),
            snapshots: 0,
        };
        SimulatedNetwork { inner: Arc::new(Mutex::new(inner)) }
    }

    pub fn faults(&self, faults: NetworkFaults) {
        self.inner.lock().faults = faults;
    }

    /// Drops all messages of `from` to `to`.
    pub fn cut(&self, from: u64, to: u64) {
        self.inner.lock().cut.insert((from, to));
    }

    pub fn heal(&self) {
        let mut inner = self.inner.lock();
        inner.cut.clear();
        inner.faults = NetworkFaults::default();
    }

    pub fn snapshots(&self) -> u64 {
        self.inner.lock().snapshots
    }

    pub fn sent(&self) -> u64 {
        self.inner.lock().sent
    }

    /// Messages due at `now`.
    pub fn due(&self, now: u64) -> Vec<Due> {
        let mut inner = self.inner.lock();
        inner.now = now;
        let later = inner.messages.split_off(&(now + 1, 0));
        std::mem::replace(&mut inner.messages, later).into_values().collect()
    }

    /// Sends a response.
    pub fn answer(&self, ReplyRoute { from, to, reply }: ReplyRoute, answer: Answer) {
        let mut inner = self.inner.lock();
        if let Some(at) = inner.fate(to, from) {
            inner.post(at, Due::Answer { reply, answer });
        }
    }

    fn send(&self, from: u64, to: u64, call: Call) -> oneshot::Receiver<Answer> {
        let mut inner = self.inner.lock();
        let (reply, answer) = oneshot::channel();
        inner.snapshots += u64::from(matches!(call, Call::Snapshot(..)));
        if call.may_come_twice()
            && inner.rng.random_range(0..100) < inner.faults.twice
            && let Some(at) = inner.fate(from, to)
        {
            // Nobody waits for the response to a duplicate.
            let (reply, _) = oneshot::channel();
            inner.post(at, Due::Request { to, call: call.clone(), way: ReplyRoute { from, to, reply } });
        }
        match inner.fate(from, to) {
            Some(at) => inner.post(at, Due::Request { to, call, way: ReplyRoute { from, to, reply } }),
            // Kept, so that the sender waits as for any lost message.
            None => inner.post(u64::MAX, Due::Answer { reply, answer: Answer::Failed("lost".to_owned()) }),
        }
        answer
    }

    /// Sends a request and waits for the response for up to `within`.
    pub async fn ask(&self, from: u64, to: u64, call: Call, within: Duration) -> Option<Result<Answer, String>> {
        let answer = self.send(from, to, call);
        match tokio::time::timeout(within, answer).await {
            Ok(Ok(Answer::Failed(error))) => Some(Err(error)),
            Ok(Ok(answer)) => Some(Ok(answer)),
            Ok(Err(_)) => Some(Err("the member is down".to_owned())),
            Err(_) => None,
        }
    }

    /// The network for consensus, and the client for forwarded requests.
    pub fn networks(&self, from: u64) -> (Links, Arc<dyn PeerClient>) {
        let links = Links { net: self.clone(), from };
        (links.clone(), Arc::new(links))
    }
}

#[derive(Clone)]
pub struct Links {
    net: SimulatedNetwork,
    from: u64,
}

impl RaftNetworkFactory<TypeConfig> for Links {
    type Network = Link;

    async fn new_client(&mut self, to: u64, _: &Peer) -> Link {
        Link { net: self.net.clone(), from: self.from, to }
    }
}

impl Links {
    async fn question(&self, to: u64, call: Call) -> Result<Answer, Status> {
        match self.net.ask(self.from, to, call, BROKEN).await {
            Some(Ok(Answer::Refused(error))) => Err(error.into()),
            Some(Ok(answer)) => Ok(answer),
            Some(Err(error)) => Err(Status::unavailable(error)),
            None => Err(Status::unavailable("the connection broke")),
        }
    }
}

#[async_trait::async_trait]
impl PeerClient for Links {
    async fn propose(&self, to: u64, _: &Peer, commands: Vec<bytes::Bytes>) -> Result<Vec<Proposed>, Status> {
        match self.question(to, Call::Propose(commands)).await? {
            Answer::Proposed(outcomes) => Ok(outcomes),
            _ => Err(Status::internal(ASTRAY)),
        }
    }

    async fn read_index(&self, to: u64, _: &Peer) -> Result<u64, Status> {
        match self.question(to, Call::ReadIndex).await? {
            Answer::Index(index) => Ok(index),
            _ => Err(Status::internal(ASTRAY)),
        }
    }

    async fn lease(&self, to: u64, _: &Peer, id: i64, renew: bool) -> Result<LeaseResponse, Status> {
        match self.question(to, Call::Lease(id, renew)).await? {
            Answer::Lease(lease) => Ok(lease),
            _ => Err(Status::internal(ASTRAY)),
        }
    }

    async fn change_members(&self, to: u64, _: &Peer, change: Change) -> Result<u64, Status> {
        match self.question(to, Call::Members(change)).await? {
            Answer::Index(index) => Ok(index),
            _ => Err(Status::internal(ASTRAY)),
        }
    }

    async fn ask_witness(&self, to: u64, _: &Peer, request: WitnessRequest) -> Result<wire::VoteResponse, Status> {
        match self.question(to, Call::Witness(request)).await? {
            Answer::Witness(answer) => Ok(answer),
            _ => Err(Status::internal(ASTRAY)),
        }
    }

    async fn fingerprint(&self, _: u64, _: &Peer, _: i64) -> Result<FingerprintResponse, Status> {
        Err(Status::unimplemented("nobody compares members here: an invariant does"))
    }

    async fn refill(&self, _: u64, _: &Peer) -> Result<Chunks, Status> {
        Err(Status::unimplemented("no rows are damaged here"))
    }
}

const ASTRAY: &str = "the answer is to another question";

pub struct Link {
    net: SimulatedNetwork,
    from: u64,
    to: u64,
}

impl Link {
    async fn ask(&self, call: Call, action: RPCTypes, within: Duration) -> Result<Answer, RPCError<TypeConfig>> {
        match self.net.ask(self.from, self.to, call, within).await {
            Some(Ok(answer)) => Ok(answer),
            Some(Err(error)) => Err(RPCError::Unreachable(Unreachable::new(&AnyError::error(error)))),
            None => Err(RPCError::Timeout(Timeout { action, id: self.from, target: self.to, timeout: within })),
        }
    }
}

fn astray<T>() -> Result<T, RPCError<TypeConfig>> {
    Err(RPCError::Network(NetworkError::new(&AnyError::error(ASTRAY))))
}

impl RaftNetworkV2<TypeConfig> for Link {
    type SnapshotData = Checkpoint;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RPCError<TypeConfig>> {
        match self.ask(Call::Append(request), RPCTypes::AppendEntries, option.hard_ttl()).await? {
            // The wire format drops openraft's conflict hints.
            Answer::Append(answer) => Ok(convert::appended_from_proto(&convert::appended_to_proto(&answer)).unwrap()),
            _ => astray(),
        }
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        match self.ask(Call::Vote(request), RPCTypes::Vote, option.hard_ttl()).await? {
            Answer::Vote(answer) => Ok(answer),
            _ => astray(),
        }
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        match self.ask(Call::PreVote(request), RPCTypes::Vote, option.hard_ttl()).await? {
            Answer::Vote(answer) => Ok(answer),
            _ => astray(),
        }
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<TypeConfig>,
        snapshot: SnapshotOf<TypeConfig, Checkpoint>,
        _: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let call = Call::Snapshot(vote, snapshot);
        let error = |text: &str| StreamingError::Network(NetworkError::new(&AnyError::error(text)));
        match self.net.ask(self.from, self.to, call, Duration::from_secs(2)).await {
            Some(Ok(Answer::Snapshot(answer))) => Ok(answer),
            Some(Err(status)) => Err(error(&status)),
            _ => Err(error("the snapshot was not answered")),
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        match self.ask(Call::Transfer(request), RPCTypes::TransferLeader, option.hard_ttl()).await? {
            Answer::Transfer(answer) => Ok(answer),
            _ => astray(),
        }
    }
}
