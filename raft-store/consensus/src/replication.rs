//! Replication: the network client that openraft uses to reach one peer.
//!
//! Appends are pipelined over one long-lived stream; responses come in the order of the requests. After an error or a
//! rejection, the next append opens a new stream.

use std::{collections::VecDeque, future::Future, pin::pin, sync::Arc, time::Duration};

use futures::{FutureExt, Stream, StreamExt, stream};
use openraft::{
    OptionalSend, RaftNetworkFactory, RaftNetworkV2,
    alias::*,
    base::{BoxFuture, BoxStream},
    errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable},
    network::{RPCOption, RPCTypes},
    raft::{
        AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
        VoteRequest, VoteResponse,
    },
};
use parking_lot::Mutex;
use prost::Message;
use proto::forestay::raft::v1::{self as wire, Peer, raft_client::RaftClient, snapshot_chunk::Part};
use tokio::{sync::mpsc, time::Instant};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status, Streaming, transport::Channel};

use super::{
    TypeConfig, convert, late_answer,
    peers::{ConnectionKind, Peers},
    slow_election::VOTE_TIMEOUT,
};
use engine::{self, Checkpoint};

/// Limits for appends in flight: enough to cover a round trip, few enough to resend when the stream breaks.
const WINDOW: usize = 64;
const WINDOW_BYTES: usize = 16 << 20;

/// A follower that is connected but does not respond for this long has a disk that hangs.
const APPEND_TIMEOUT: Duration = Duration::from_secs(5);

/// Size of a snapshot chunk, and how many are buffered for sending.
const CHUNK_BYTES: usize = 1 << 20;
const CHUNKS_MAX: usize = 4;

/// Timeout for asking a member how much of a snapshot it has.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(2);

/// Timeout between two chunks of a snapshot, and for the final response: the receiver may have to copy and open all of
/// it.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(300);

impl RaftNetworkFactory<TypeConfig> for Peers {
    type Network = PeerNetwork;

    async fn new_client(&mut self, target: u64, peer: &Peer) -> PeerNetwork {
        PeerNetwork::new(self.clone(), target, peer, ConnectionKind::Log)
    }

    async fn new_heartbeat_client(&mut self, target: u64, peer: &Peer) -> PeerNetwork {
        PeerNetwork::new(self.clone(), target, peer, ConnectionKind::Urgent)
    }

    async fn new_snapshot_client(&mut self, target: u64, peer: &Peer) -> PeerNetwork {
        PeerNetwork::new(self.clone(), target, peer, ConnectionKind::Snapshot)
    }
}

pub struct PeerNetwork {
    peers: Peers,
    to: u64,
    /// The peer's addresses when this client was created.
    peer: Peer,
    appends: ConnectionKind,
    session: Option<Session>,
}

/// An open stream of appends.
struct Session {
    requests: mpsc::Sender<wire::AppendRequest>,
    answers: Streaming<wire::AppendResponse>,
}

impl PeerNetwork {
    fn new(peers: Peers, to: u64, peer: &Peer, appends: ConnectionKind) -> PeerNetwork {
        PeerNetwork { peers, to, peer: peer.clone(), appends, session: None }
    }

    fn client(&self, kind: ConnectionKind) -> Result<RaftClient<Channel>, Unreachable<TypeConfig>> {
        let peer = self.peers.current(self.to);
        self.peers
            .client(self.to, peer.as_ref().unwrap_or(&self.peer), kind)
            .map_err(|error| Unreachable::from_string(error.to_string()))
    }

    fn route(&self) -> wire::Route {
        self.peers.route(self.to)
    }

    /// Opens a stream of appends. The first one leaves at once, a round trip before the peer's headers arrive.
    async fn open(&mut self, first: wire::AppendRequest, within: Duration) -> Result<(), RPCError<TypeConfig>> {
        let mut client = self.client(self.appends)?;
        let (requests, queue) = mpsc::channel(WINDOW);
        let all = stream::iter([first]).chain(ReceiverStream::new(queue));
        let answers = self.answered(RPCTypes::AppendEntries, within, client.append(all)).await?;
        self.session = Some(Session { requests, answers });
        Ok(())
    }

    fn append_stream<S>(&mut self, input: S, option: &RPCOption) -> AppendStream<'_, S> {
        AppendStream {
            network: self,
            input: Some(input),
            sent: InFlight::default(),
            deadline: Instant::now() + APPEND_TIMEOUT,
            is_open: false,
            open_within: late_answer::grace_period(option),
        }
    }

    /// Sends the one request of `input`. A late answer counts too: openraft dates it by when the heartbeat was sent.
    async fn heartbeat<S>(&mut self, input: S, option: RPCOption) -> Option<Appended>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
    {
        let mut network = PeerNetwork::new(self.peers.clone(), self.to, &self.peer, self.appends);
        network.session = self.session.take();
        let own_option = option.clone();
        let exchange = async move {
            let answer = network.append_stream(input, &own_option).next().await;
            (answer, network.session)
        };
        let (answer, session) = match late_answer::heartbeat(exchange, &option, self.peers.heartbeat_grace()).await {
            Ok(answered) => answered,
            Err(waited) => return Some(Err(self.timeout_error(RPCTypes::AppendEntries, waited))),
        };
        self.session = session;
        answer
    }

    /// Awaits a response with a timeout, and records whether the peer answered.
    async fn answered<T>(
        &self,
        action: RPCTypes,
        within: Duration,
        call: impl Future<Output = Result<tonic::Response<T>, Status>>,
    ) -> Result<T, RPCError<TypeConfig>> {
        match tokio::time::timeout(within, call).await {
            Ok(Ok(response)) => {
                self.peers.answered(self.to, &self.peer, None);
                Ok(response.into_inner())
            }
            Ok(Err(status)) => {
                self.peers.answered(self.to, &self.peer, Some(&describe(&status)));
                Err(failed(&status))
            }
            Err(_) => Err(self.timeout_error(action, within)),
        }
    }

    /// Sends a snapshot, or the rest of it after an interrupted transfer.
    async fn send_snapshot(
        &self,
        vote: wire::Vote,
        snapshot: SnapshotOf<TypeConfig, Checkpoint>,
    ) -> Result<wire::SnapshotResponse, RPCError<TypeConfig>> {
        let mut client = self.client(ConnectionKind::Snapshot)?;
        let (meta, copy) = (snapshot.meta, snapshot.snapshot);
        let of_copy = copy.clone();
        let listing = tokio::task::spawn_blocking(move || engine::manifest(&of_copy)).await;
        let files = listing.map_err(std::io::Error::other).flatten().map_err(decode_error)?;
        let mut header = wire::SnapshotHeader {
            route: Some(self.route()),
            vote: Some(vote),
            meta: Some(convert::snapshot_to_proto(&meta, files.clone())),
            resume_from: 0,
        };
        // If the member cannot tell, send everything.
        let progress = tokio::time::timeout(PROGRESS_TIMEOUT, client.snapshot_progress(header.clone())).await;
        let progress = progress.ok().and_then(Result::ok);
        let _transfer = progress.as_ref().map(|_| self.peers.snapshot_transfers().begin(self.to));
        header.resume_from = progress.map_or(0, |progress| progress.into_inner().received_bytes);
        let stall_timer = StallTimer::new();
        let taken = stall_timer.clone();
        let chunks = ReceiverStream::new(chunks(header, copy, files)).inspect(move |_| taken.reset());
        let call = client.install_snapshot(chunks);
        tokio::select! {
            answer = self.answered(RPCTypes::InstallSnapshot, Duration::MAX, call) => answer,
            () = stall_timer.stalled(INSTALL_TIMEOUT) => Err(self.timeout_error(RPCTypes::InstallSnapshot, INSTALL_TIMEOUT)),
        }
    }

    fn timeout_error(&self, action: RPCTypes, timeout: Duration) -> RPCError<TypeConfig> {
        RPCError::Timeout(Timeout { action, id: self.peers.id(), target: self.to, timeout })
    }
}

/// Detects a stalled transfer: the time of its last progress.
#[derive(Clone)]
struct StallTimer(Arc<Mutex<Instant>>);

impl StallTimer {
    fn new() -> StallTimer {
        StallTimer(Arc::new(Mutex::new(Instant::now())))
    }

    fn reset(&self) {
        *self.0.lock() = Instant::now();
    }

    /// Waits until there was no progress for `within`.
    async fn stalled(&self, within: Duration) {
        loop {
            let until = *self.0.lock() + within;
            if Instant::now() >= until {
                return;
            }
            tokio::time::sleep_until(until).await;
        }
    }
}

/// Streams a snapshot: its header, then its data from the offset in the header.
pub(super) fn chunks(
    header: wire::SnapshotHeader,
    copy: Checkpoint,
    files: Vec<wire::SnapshotFile>,
) -> mpsc::Receiver<wire::SnapshotChunk> {
    let (chunks, queue) = mpsc::channel(CHUNKS_MAX);
    tokio::task::spawn_blocking(move || {
        let from = header.resume_from;
        let send = |part| chunks.blocking_send(wire::SnapshotChunk { part: Some(part) }).is_ok();
        if !send(Part::Header(header)) {
            return;
        }
        // After a read error the stream ends early, and the receiver rejects the incomplete snapshot.
        if let Err(error) = engine::send_chunks(&copy, &files, from, CHUNK_BYTES, &mut |chunk| send(Part::Bytes(chunk)))
        {
            tracing::error!(%error, "cannot read the snapshot being sent to another member");
        }
    });
    queue
}

/// Retries once if the peer was unavailable: a channel reports an old failed connection attempt to the next request,
/// however long ago it was. This must not cost an election.
pub(super) async fn retry_once<T, F>(ask: impl Fn() -> F) -> Result<T, Status>
where
    F: Future<Output = Result<T, Status>>,
{
    match ask().await {
        Err(status) if status.code() == Code::Unavailable => ask().await,
        result => result,
    }
}

/// Errors of an unreachable or rejecting peer make openraft back off; after others it retries at once.
fn failed(status: &Status) -> RPCError<TypeConfig> {
    match status.code() {
        Code::Unavailable | Code::FailedPrecondition | Code::Unauthenticated | Code::PermissionDenied => {
            RPCError::Unreachable(Unreachable::from_string(describe(status)))
        }
        _ => RPCError::Network(NetworkError::from_string(describe(status))),
    }
}

fn describe(status: &Status) -> String {
    let mut text = status.message().to_owned();
    let mut cause = std::error::Error::source(status);
    while let Some(error) = cause {
        text = format!("{text}: {error}");
        cause = error.source();
    }
    text
}

fn decode_error(error: std::io::Error) -> RPCError<TypeConfig> {
    RPCError::Network(NetworkError::new(&error))
}

/// Requests without a response yet, oldest first.
#[derive(Default)]
struct InFlight {
    requests: VecDeque<InFlightRequest>,
    bytes: usize,
}

struct InFlightRequest {
    bytes: usize,
    /// The last log id the follower shares with the leader once it has accepted the request.
    end: Option<LogIdOf<TypeConfig>>,
}

impl InFlight {
    fn is_empty(&self) -> bool {
        self.requests.is_empty()
    }

    fn has_capacity(&self) -> bool {
        self.requests.len() < WINDOW && self.bytes < WINDOW_BYTES
    }

    fn push(&mut self, request: InFlightRequest) {
        self.bytes += request.bytes;
        self.requests.push_back(request);
    }

    /// Records the response to the oldest request: the logs match up to `matching`. Returns whether to pass the
    /// response on to openraft.
    ///
    /// openraft applies a response to all requests that end at the same log id, and takes it as proof of leadership as
    /// of the time the last of them was sent. A deposed leader that was suspended could send one more request and then
    /// confirm a read with an older response. So only the response to the last of these requests is passed on; it
    /// follows at once.
    fn answer(&mut self, matching: &Option<LogIdOf<TypeConfig>>) -> bool {
        self.bytes -= self.requests.pop_front().map_or(0, |request| request.bytes);
        self.requests.front().is_none_or(|next| next.end > *matching)
    }

    fn clear(&mut self) {
        *self = InFlight::default();
    }
}

/// The requests of one `stream_append` call.
struct AppendStream<'s, S> {
    network: &'s mut PeerNetwork,
    input: Option<S>,
    sent: InFlight,
    deadline: Instant,
    is_open: bool,
    open_within: Duration,
}

type Appended = Result<AppendResult<TypeConfig>, RPCError<TypeConfig>>;

enum Step {
    Request(Option<AppendEntriesRequest<TypeConfig>>),
    Answer(Result<Option<wire::AppendResponse>, Status>),
    Stalled,
}

impl<S> AppendStream<'_, S>
where
    S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Unpin,
{
    /// The next response; sends requests meanwhile. `None` once everything is sent and answered.
    async fn next(&mut self) -> Option<Appended> {
        loop {
            let has_capacity = self.sent.has_capacity();
            if self.input.is_none() && self.sent.is_empty() {
                return None;
            }
            if !self.is_open {
                // openraft may delay the first request.
                let first = self.input.as_mut()?.next().await?;
                if let Err(error) = self.begin(&first).await {
                    return self.broken(error);
                }
                continue;
            }
            let session = self.network.session.as_mut()?;
            let input = self.input.as_mut().filter(|_| has_capacity);
            let wants_more = input.is_some();
            let step = tokio::select! {
                answer = session.answers.message(), if !self.sent.is_empty() => Step::Answer(answer),
                request = next_of(input), if wants_more => Step::Request(request),
                () = tokio::time::sleep_until(self.deadline), if !self.sent.is_empty() => Step::Stalled,
            };
            match step {
                Step::Request(None) => self.input = None,
                Step::Request(Some(request)) => {
                    let request = merge_commit_notice(request, &mut self.input).await;
                    if let Err(error) = self.send(&request) {
                        return self.broken(error);
                    }
                }
                Step::Answer(Ok(Some(response))) => {
                    if let Some(answer) = self.answered(&response) {
                        return Some(answer);
                    }
                }
                Step::Answer(Ok(None)) => {
                    return self.broken(RPCError::Network(NetworkError::from_string("the append stream has ended")));
                }
                Step::Answer(Err(status)) => return self.broken(failed(&status)),
                Step::Stalled => {
                    let timeout_error = self.network.timeout_error(RPCTypes::AppendEntries, APPEND_TIMEOUT);
                    return self.broken(timeout_error);
                }
            }
        }
    }

    async fn begin(&mut self, first: &AppendEntriesRequest<TypeConfig>) -> Result<(), RPCError<TypeConfig>> {
        self.is_open = true;
        if self.network.session.as_ref().is_some_and(|session| !session.requests.is_closed()) {
            return self.send(first);
        }
        let message = self.prepare(first);
        self.network.open(message, self.open_within).await
    }

    fn send(&mut self, request: &AppendEntriesRequest<TypeConfig>) -> Result<(), RPCError<TypeConfig>> {
        let message = self.prepare(request);
        let gone = || RPCError::Network(NetworkError::from_string("the append stream is broken"));
        // The window limits the requests in flight, so a full queue means that the stream is broken.
        self.network.session.as_ref().ok_or_else(gone)?.requests.try_send(message).map_err(|_| gone())
    }

    /// The message of a request, which counts as in flight from now on.
    fn prepare(&mut self, request: &AppendEntriesRequest<TypeConfig>) -> wire::AppendRequest {
        let message = convert::append_to_proto(self.network.route(), request);
        if self.sent.is_empty() {
            self.deadline = Instant::now() + APPEND_TIMEOUT;
        }
        self.sent.push(InFlightRequest { bytes: message.encoded_len(), end: end_of(request) });
        message
    }

    /// The result to pass on to openraft, if any.
    fn answered(&mut self, response: &wire::AppendResponse) -> Option<Appended> {
        self.deadline = Instant::now() + APPEND_TIMEOUT;
        match convert::appended_from_proto(response) {
            // The peer closes the stream after a rejection.
            Ok(Err(refused)) => {
                self.end();
                Some(Ok(Err(refused)))
            }
            Ok(Ok(matching)) => self.sent.answer(&matching).then_some(Ok(Ok(matching))),
            Err(error) => self.broken(decode_error(error)),
        }
    }

    fn broken(&mut self, error: RPCError<TypeConfig>) -> Option<Appended> {
        self.end();
        Some(Err(error))
    }

    fn end(&mut self) {
        self.network.session = None;
        self.input = None;
        self.sent.clear();
    }
}

impl<S> Drop for AppendStream<'_, S> {
    fn drop(&mut self) {
        // Pending responses would be mistaken for those of later requests.
        if !self.sent.is_empty() {
            self.network.session = None;
        }
    }
}

/// A request without entries only announces the commit index. Under load the next batch follows at once and carries
/// that index too, so it is sent instead. openraft takes its response for both. Clears `input` if it has ended.
async fn merge_commit_notice<S>(
    request: AppendEntriesRequest<TypeConfig>,
    input: &mut Option<S>,
) -> AppendEntriesRequest<TypeConfig>
where
    S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Unpin,
{
    if !request.entries.is_empty() {
        return request;
    }
    tokio::task::yield_now().await;
    match next_of(input.as_mut()).now_or_never() {
        Some(Some(next)) => return next,
        Some(None) => *input = None,
        None => {}
    }
    request
}

fn end_of(request: &AppendEntriesRequest<TypeConfig>) -> Option<LogIdOf<TypeConfig>> {
    request.entries.last().map(|entry| entry.log_id).or(request.prev_log_id)
}

async fn next_of<S: Stream + Unpin>(input: Option<&mut S>) -> Option<S::Item> {
    match input {
        Some(input) => input.next().await,
        None => None,
    }
}

impl RaftNetworkV2<TypeConfig> for PeerNetwork {
    type SnapshotData = Checkpoint;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RPCError<TypeConfig>> {
        let mut answers = self.stream_append(Box::pin(stream::once(async { request })), option).await?;
        answers.next().await.unwrap_or_else(|| {
            Err(RPCError::Network(NetworkError::from_string("the append stream ended without a response")))
        })
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Appended>, RPCError<TypeConfig>>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        Box::pin(async move {
            if self.appends == ConnectionKind::Urgent {
                let answer: BoxStream<'s, Appended> = Box::pin(stream::iter(self.heartbeat(input, option).await));
                return Ok(answer);
            }
            let append_stream = self.append_stream(input, &option);
            let answers: BoxStream<'s, Appended> =
                Box::pin(stream::unfold(append_stream, |mut append_stream| async move {
                    append_stream.next().await.map(|answer| (answer, append_stream))
                }));
            Ok(answers)
        })
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        _: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let (client, request) =
            (self.client(ConnectionKind::Urgent)?, convert::vote_request_to_proto(self.route(), &request));
        let ask = move || {
            let mut client = client.clone();
            async move { client.vote(request).await }
        };
        let answer = late_answer::wait(retry_once(ask), VOTE_TIMEOUT).await;
        let answer = answer.ok_or_else(|| self.timeout_error(RPCTypes::Vote, VOTE_TIMEOUT))?;
        let response = self.answered(RPCTypes::Vote, VOTE_TIMEOUT, std::future::ready(answer)).await?;
        convert::vote_response_from_proto(&response).map_err(decode_error)
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let (client, request) =
            (self.client(ConnectionKind::Urgent)?, convert::vote_request_to_proto(self.route(), &request));
        let ask = || {
            let mut client = client.clone();
            async move { client.pre_vote(request).await }
        };
        let response = self.answered(RPCTypes::PreVote, option.soft_ttl(), retry_once(ask)).await?;
        convert::vote_response_from_proto(&response).map_err(decode_error)
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<TypeConfig>,
        snapshot: SnapshotOf<TypeConfig, Checkpoint>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let installed = {
            let sending = pin!(self.send_snapshot(convert::vote_to_proto(&vote), snapshot));
            tokio::select! {
                installed = sending => installed,
                closed = cancel => return Err(StreamingError::Closed(closed)),
            }
        };
        let vote = installed?.vote.ok_or_else(|| {
            StreamingError::Network(NetworkError::from_string("the snapshot response does not include a vote"))
        })?;
        Ok(SnapshotResponse::new(convert::vote_from_proto(&vote)))
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        let mut client = self.client(ConnectionKind::Urgent)?;
        let call = client.transfer_leader(convert::transfer_to_proto(self.route(), &request));
        self.answered(RPCTypes::TransferLeader, option.soft_ttl(), call).await?;
        Ok(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(index: u64) -> Option<LogIdOf<TypeConfig>> {
        Some(LogIdOf::<TypeConfig>::new(1.into(), index))
    }

    #[test]
    fn an_answer_from_before_a_pause_says_nothing_of_a_request_from_after_it() {
        let mut sent = InFlight::default();
        for (bytes, end) in [(100, at(7)), (10, at(7)), (100, at(8))] {
            sent.push(InFlightRequest { bytes, end });
        }
        assert!(!sent.answer(&at(7)), "the second ends at the same entry, and was not answered");
        assert!(sent.answer(&at(7)), "the third goes further");
        assert!(sent.answer(&at(8)));
        assert!(sent.is_empty() && sent.bytes == 0);
    }

    #[tokio::test]
    async fn only_a_commit_notice_is_replaced_by_the_next_request() {
        let request = |commit, entries| AppendEntriesRequest::<TypeConfig> {
            vote: VoteOf::<TypeConfig>::new_committed(1, 1),
            prev_log_id: at(7),
            leader_commit: at(commit),
            entries: vec![
                EntryOf::<TypeConfig> { log_id: at(8).unwrap(), payload: openraft::EntryPayload::Blank };
                entries
            ],
        };
        let mut input = Some(stream::iter([request(7, 1)]).chain(stream::pending()));
        assert_eq!(merge_commit_notice(request(6, 1), &mut input).await.leader_commit, at(6));
        assert_eq!(merge_commit_notice(request(6, 0), &mut input).await.leader_commit, at(7));
        assert_eq!(merge_commit_notice(request(6, 0), &mut input).await.leader_commit, at(6));
        assert!(input.is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn a_transfer_may_take_as_long_as_it_moves() {
        let (stall_timer, begun) = (StallTimer::new(), Instant::now());
        let moving = stall_timer.clone();
        tokio::spawn(async move {
            for _ in 0..10 {
                tokio::time::sleep(INSTALL_TIMEOUT / 2).await;
                moving.reset();
            }
        });
        stall_timer.stalled(INSTALL_TIMEOUT).await;
        assert_eq!(begun.elapsed(), 6 * INSTALL_TIMEOUT);
    }
}
