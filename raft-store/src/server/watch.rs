//! The Watch service: many watchers on one stream, each with a task and a cursor of its own.

use std::{collections::BTreeMap, sync::Arc};

use futures::StreamExt;
use parking_lot::Mutex;
use prost::Message;
use proto::{
    etcdserverpb::{WatchCreateRequest, WatchRequest, WatchResponse, watch_request::RequestUnion, watch_server::Watch},
    mvccpb::{Event, KeyValue},
};
use tokio::sync::{Semaphore, SemaphorePermit, mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use super::{EtcdService, OVERHEAD_BYTES, ResponseStream};
use crate::{
    member::{Credentials, Member, WatchPermission},
    state_machine::EtcdError,
    watch::Watcher,
};

/// Responses buffered per client. If the client does not read, its watchers stop here and keep only their cursors.
const RESPONSES_MAX: usize = 16;

/// Size limit of the buffered events. Events read for one client are held in memory for it alone.
const RESPONSES_BYTES_MAX: usize = 2 << 20;

/// How many watchers of a stream may hold events at a time.
const READ_PERMITS_MAX: usize = 4;

/// Smaller responses do not count towards the limit.
const SMALL_RESPONSE_BYTES_MAX: usize = 64 << 10;

/// Maximum concurrent progress requests per stream.
const PROGRESS_REQUESTS_MAX: usize = 64;

/// The watch id of responses that concern all watchers of a stream, or none.
const NO_WATCH: i64 = -1;

#[tonic::async_trait]
impl Watch for EtcdService {
    type WatchStream = ResponseStream<WatchResponse>;

    async fn watch(&self, request: Request<Streaming<WatchRequest>>) -> Result<Response<Self::WatchStream>, Status> {
        let (responses, stream) = mpsc::channel(RESPONSES_MAX);
        let send_budget = Arc::new(Semaphore::new(RESPONSES_BYTES_MAX));
        let freed = send_budget.clone();
        let wants_leader = super::wants_leader(request.metadata().as_ref());
        let session = Session {
            member: self.member.clone(),
            credentials: self.credentials(&request),
            responses,
            send_budget,
            read_permits: Arc::new(Semaphore::new(READ_PERMITS_MAX)),
            watches: Arc::default(),
            next_id: 0,
            progress_lock: Arc::default(),
            revision_limit: watch::Sender::new(i64::MAX),
            progress_requests: Arc::new(Semaphore::new(PROGRESS_REQUESTS_MAX)),
            wants_leader,
        };
        tokio::spawn(session.run(request.into_inner()));
        let taken = ReceiverStream::new(stream).inspect(move |answer: &Result<WatchResponse, Status>| {
            freed.add_permits(answer.as_ref().map_or(0, |answer| counted(answer) as usize));
        });
        Ok(Response::new(Box::pin(taken)))
    }
}

/// The size of a response that counts towards the limit.
fn counted(answer: &WatchResponse) -> u32 {
    let len = |kv: &Option<KeyValue>| kv.as_ref().map_or(0, |kv| kv.key.len() + kv.value.len());
    let bytes: usize = answer.events.iter().map(|event| len(&event.kv) + len(&event.prev_kv)).sum();
    if bytes <= SMALL_RESPONSE_BYTES_MAX { 0 } else { bytes.min(RESPONSES_BYTES_MAX) as u32 }
}

/// Formats a status as Go does, because etcd's client compares this text.
fn cancel_reason(status: &Status) -> String {
    format!("rpc error: code = {:?} desc = {}", status.code(), status.message())
}

struct Active {
    task: tokio::task::AbortHandle,
    delivered: watch::Receiver<i64>,
}

/// The watchers of a stream by id.
type Watches = Arc<Mutex<BTreeMap<i64, Active>>>;

/// The progress of each watcher.
fn delivered(watches: &Watches) -> Vec<watch::Receiver<i64>> {
    watches.lock().values().map(|active| active.delivered.clone()).collect()
}

fn furthest(delivered: &[watch::Receiver<i64>]) -> i64 {
    delivered.iter().map(|delivered| *delivered.borrow()).max().unwrap_or_default()
}

/// Waits until every watcher has delivered all events up to `revision`.
async fn all_delivered(delivered: Vec<watch::Receiver<i64>>, revision: i64) {
    for mut delivered in delivered {
        // A watcher that has ended delivers nothing more.
        let _ = delivered.wait_for(|delivered| *delivered >= revision).await;
    }
}

struct Session {
    member: Member,
    /// Checked for each new watch.
    credentials: Credentials,
    responses: mpsc::Sender<Result<WatchResponse, Status>>,
    /// Limits the size of buffered responses.
    send_budget: Arc<Semaphore>,
    /// Held by its watchers from reading events until they are sent.
    read_permits: Arc<Semaphore>,
    watches: Watches,
    next_id: i64,
    /// Serializes progress responses and new watches.
    progress_lock: Arc<tokio::sync::Mutex<()>>,
    /// Events of later revisions wait until the progress response is sent.
    revision_limit: watch::Sender<i64>,
    /// Limits concurrent progress requests; beyond the limit, no further requests are read.
    progress_requests: Arc<Semaphore>,
    /// The client asked for an error while there is no leader.
    wants_leader: bool,
}

impl Session {
    async fn run(mut self, mut requests: Streaming<WatchRequest>) {
        let (member, wants_leader, shutdown) = (self.member.clone(), self.wants_leader, self.member.until_shutdown());
        let unimplemented = async move {
            tokio::select! {
                () = member.until_leaderless(), if wants_leader => EtcdError::NoLeader,
                () = member.until_corrupt() => EtcdError::Corrupt,
                () = shutdown.triggered() => EtcdError::Stopped,
            }
        };
        tokio::pin!(unimplemented);
        let error = loop {
            let request = tokio::select! {
                request = requests.message() => request,
                error = &mut unimplemented => break Some(error),
                () = self.responses.closed() => break None,
            };
            // A client that has closed its sending side still receives events; after an error it does not.
            let request = match request {
                Ok(Some(request)) => request,
                Ok(None) => {
                    break tokio::select! {
                        () = self.responses.closed() => None,
                        error = &mut unimplemented => Some(error),
                    };
                }
                Err(_) => break None,
            };
            match request.request_union {
                Some(RequestUnion::CreateRequest(create)) => self.create(create).await,
                Some(RequestUnion::CancelRequest(cancel)) => self.cancel(cancel.watch_id).await,
                Some(RequestUnion::ProgressRequest(_)) => self.progress().await,
                None => {}
            }
        };
        for active in std::mem::take(&mut *self.watches.lock()).into_values() {
            active.task.abort();
        }
        // The final error may wait for a slow client. Nothing else is kept for it.
        let Session { responses, .. } = self;
        if let Some(error) = error {
            // Ending the stream without an error would make etcd's clients end their watches.
            let _ = responses.send(Err(error.into())).await;
        }
    }

    async fn create(&mut self, create: WatchCreateRequest) {
        let permitted =
            async { self.member.on_behalf_of(self.credentials.clone()).await?.authorize_watch(&create).await };
        let permission = match permitted.await {
            Ok(permission) => permission,
            Err(status) => return self.refuse(cancel_reason(&status)).await,
        };
        let _progress_lock = self.progress_lock.clone().lock_owned().await;
        let has_keys = !crate::watch::WatchFilter::of(&create).is_empty();
        let Some(id) = (if has_keys { self.id_for(create.watch_id) } else { Some(NO_WATCH) }) else {
            return self.refuse("mvcc: duplicate watch ID provided on the WatchStream".to_owned()).await;
        };
        let (first, watcher) = self.member.open_watch(&create);
        for response in first {
            let _ = self.responses.send(Ok(WatchResponse { watch_id: id, ..response })).await;
        }
        let Some(watcher) = watcher.map(|watcher| watcher.with_permits(self.read_permits.clone())) else { return };
        let delivered = watcher.delivered();
        let bytes_max = create.fragment.then_some(self.member.options().request_bytes_max + OVERHEAD_BYTES);
        let (member, responses, revision_limit) =
            (self.member.clone(), self.responses.clone(), self.revision_limit.subscribe());
        let forwarder = WatchForwarder {
            id,
            member,
            responses,
            send_budget: self.send_budget.clone(),
            revision_limit,
            watcher,
            permission,
            bytes_max,
        };
        let watches = self.watches.clone();
        // Held until the watch is registered, so that one that ends at once is removed afterwards.
        let mut listed = self.watches.lock();
        let task = tokio::spawn(async move {
            forwarder.run().await;
            watches.lock().remove(&id);
        });
        listed.insert(id, Active { task: task.abort_handle(), delivered });
    }

    async fn refuse(&self, cancel_reason: String) {
        let header = Some(self.member.header_now());
        let refused = WatchResponse {
            header,
            watch_id: NO_WATCH,
            created: true,
            canceled: true,
            cancel_reason,
            ..Default::default()
        };
        // `run` notices a closed stream.
        let _ = self.responses.send(Ok(refused)).await;
    }

    fn id_for(&mut self, wanted: i64) -> Option<i64> {
        let watches = self.watches.lock();
        if wanted != 0 {
            return (!watches.contains_key(&wanted)).then_some(wanted);
        }
        while watches.contains_key(&self.next_id) {
            self.next_id += 1;
        }
        self.next_id += 1;
        Some(self.next_id - 1)
    }

    async fn cancel(&mut self, id: i64) {
        let Some(active) = self.watches.lock().remove(&id) else { return };
        active.task.abort();
        let canceled = WatchResponse {
            header: Some(self.member.header_now()),
            watch_id: id,
            canceled: true,
            ..WatchResponse::default()
        };
        let _ = self.responses.send(Ok(canceled)).await;
    }

    /// Answers a progress request once every watcher has delivered all events up to the current revision. No later
    /// event is sent before the answer.
    async fn progress(&self) {
        let shutdown = self.member.until_shutdown();
        let permit = tokio::select! {
            permit = self.progress_requests.clone().acquire_owned() => permit,
            () = self.responses.closed() => return,
            () = shutdown.triggered() => return,
        };
        let (member, responses, watches) = (self.member.clone(), self.responses.clone(), self.watches.clone());
        let (progress_lock, revision_limit) = (self.progress_lock.clone(), self.revision_limit.clone());
        tokio::spawn(async move {
            let _permit = permit;
            let applied_state = member.raft_node().applied_state();
            let waiting = delivered(&watches);
            let (reached, now) = (furthest(&waiting), applied_state.revision());
            if reached > now {
                // A watcher starts at a future revision, for which the current one is in the past. etcd does not answer
                // then either.
                return;
            }
            // Wait without the lock: a watcher that reads a long history must not block others.
            all_delivered(waiting, now).await;

            let _progress_lock = progress_lock.lock().await;
            revision_limit.send_replace(0);
            let waiting = delivered(&watches);
            let reached = furthest(&waiting);
            // Read from the state: watchers that read the history can be ahead of the hub.
            let newest = applied_state.read(|_, position| Ok(position.revision)).unwrap_or_default();
            if reached <= newest {
                revision_limit.send_replace(newest);
                all_delivered(waiting, newest).await;
                let header = Some(member.header(newest));
                let progress = WatchResponse { header, watch_id: NO_WATCH, ..WatchResponse::default() };
                // `run` notices a closed stream.
                let _ = responses.send(Ok(progress)).await;
            }
            revision_limit.send_replace(i64::MAX);
        });
    }
}

/// Forwards the updates of one watcher to the client.
struct WatchForwarder {
    id: i64,
    member: Member,
    responses: mpsc::Sender<Result<WatchResponse, Status>>,
    send_budget: Arc<Semaphore>,
    revision_limit: watch::Receiver<i64>,
    watcher: Watcher,
    permission: WatchPermission,
    bytes_max: Option<usize>,
}

impl WatchForwarder {
    async fn run(mut self) {
        loop {
            let update = self.watcher.next().await;
            let response = match self.permission.recheck() {
                Ok(()) => self.member.watch_response(update),
                // The other watches of the stream may still be permitted.
                Err(status) => Ok(WatchResponse {
                    header: Some(self.member.header_now()),
                    canceled: true,
                    cancel_reason: cancel_reason(&status),
                    ..WatchResponse::default()
                }),
            };
            let response = match response {
                Ok(response) => WatchResponse { watch_id: self.id, ..response },
                Err(status) => {
                    let _ = self.responses.send(Err(status)).await;
                    return;
                }
            };
            let ends = response.canceled;
            if !self.send_in_turn(response).await || ends {
                return;
            }
        }
    }

    /// Sends a response. While a progress response is pending, sends only the events that belong before it. Returns
    /// false if the client is gone.
    async fn send_in_turn(&mut self, mut response: WatchResponse) -> bool {
        let revision = response.header.as_ref().map_or(0, |header| header.revision);
        let has_events = !response.events.is_empty();
        loop {
            let revision_limit = *self.revision_limit.borrow_and_update();
            if revision <= revision_limit || response.canceled {
                return self.send(response).await;
            }
            let is_due = |event: &Event| event.kv.as_ref().is_none_or(|kv| kv.mod_revision <= revision_limit);
            let later = response.events.split_off(response.events.partition_point(is_due));
            let events = std::mem::replace(&mut response.events, later);
            if !events.is_empty() {
                let header = Some(self.member.header(revision_limit));
                let due = WatchResponse { header, watch_id: self.id, events, ..WatchResponse::default() };
                if !self.send(due).await {
                    return false;
                }
            }
            self.watcher.mark_delivered(revision_limit);
            if has_events && response.events.is_empty() {
                return true;
            }
            // Other watchers may have to deliver their events first.
            self.watcher.release_permit();
            if self.revision_limit.changed().await.is_err() {
                return false;
            }
        }
    }

    async fn send(&self, response: WatchResponse) -> bool {
        for part in fragments(response, self.bytes_max) {
            let bytes = counted(&part);
            let send_budget = match bytes {
                0 => None,
                bytes => self.send_budget.acquire_many(bytes).await.ok(),
            };
            if self.responses.send(Ok(part)).await.is_err() {
                return false;
            }
            // Released when the client takes the response.
            send_budget.into_iter().for_each(SemaphorePermit::forget);
        }
        true
    }
}

/// Field number of the events in a response.
const EVENTS: u32 = 11;

/// Splits a response that is too large for one message, at the same points as etcd. All parts except the last are
/// marked as fragments.
fn fragments(mut response: WatchResponse, bytes_max: Option<usize>) -> Vec<WatchResponse> {
    let Some(bytes_max) = bytes_max.filter(|bytes_max| response.encoded_len() >= *bytes_max) else {
        return vec![response];
    };
    let events = std::mem::take(&mut response.events);
    let empty = WatchResponse { fragment: true, ..response };
    let (mut parts, mut part, mut bytes) = (Vec::new(), empty.clone(), empty.encoded_len());
    for event in events {
        let len = prost::encoding::message::encoded_len(EVENTS, &event);
        if bytes + len >= bytes_max && !part.events.is_empty() {
            parts.push(std::mem::replace(&mut part, empty.clone()));
            bytes = empty.encoded_len();
        }
        bytes += len;
        part.events.push(event);
    }
    part.fragment = false;
    parts.push(part);
    parts
}
