//! Clients and watchers of the simulation. Their history is checked at the end.

use std::{
    sync::{
        Arc,
        atomic::{AtomicI64, Ordering},
    },
    time::Duration,
};

use linearizability::{
    EtcdRequest, Kv, Message, OperationId, Precondition, Range, Recorder, Request, Response, WatchOptions, WriteOp,
};
use parking_lot::Mutex;
use proto::{
    etcdserverpb::{RangeRequest, ResponseHeader, WatchResponse},
    forestay::raft::v1::{Command, command::Action},
};
use rand::{RngExt, rngs::StdRng};

use super::{
    super::super::RaftNode,
    hosts::{Host, Life},
};
use crate::watch::{self, WatchUpdate, Watcher};
use state_machine::{self, RangeOptions};

const KEYS: u32 = 6;

/// Ticks a client waits for a response.
const PATIENCE: u64 = 400;

/// A client with one request at a time.
pub struct Client {
    id: usize,
    pending: Option<Pending>,
    known: Option<Kv>,
    asked: u64,
}

struct Pending {
    host: u64,
    ticket: OperationId,
    until: u64,
    /// Set when the response arrives.
    answer: Arc<Mutex<Option<Response>>>,
}

/// What the clients know about the store.
#[derive(Clone, Copy, Debug, Default)]
pub struct Known {
    pub newest: i64,
    pub compacted: i64,
    pub written: u64,
}

impl Client {
    pub fn new(id: usize) -> Client {
        Client { id, pending: None, known: None, asked: 0 }
    }

    /// Takes the response if there is one. After the timeout the outcome is unknown.
    pub fn hear(&mut self, now: u64, is_up: impl Fn(u64) -> bool, recorder: &Recorder, known: &mut Known) {
        let Some(pending) = self.pending.take() else { return };
        let answer = pending.answer.lock().take();
        if answer.is_none() && now < pending.until && is_up(pending.host) {
            self.pending = Some(pending);
            return;
        }
        let answer = answer.unwrap_or(Response::Unknown);
        match &answer {
            Response::Wrote { revision } => {
                known.written += 1;
                known.newest = known.newest.max(*revision);
            }
            Response::Got { revision, .. } => known.newest = known.newest.max(*revision),
            Response::PreconditionFailed { current, .. } => self.known.clone_from(current),
            _ => {}
        }
        recorder.complete(pending.ticket, answer);
    }

    pub fn is_idle(&self) -> bool {
        self.pending.is_none()
    }

    pub fn ask(&mut self, now: u64, host: &Host, request: Request, recorder: &Recorder) {
        let Some(life) = &host.life else { return };
        self.asked += 1;
        let answer = Arc::new(Mutex::new(None));
        let ticket = recorder.invoke(self.id, request.clone());
        self.pending = Some(Pending { host: host.id, ticket, until: now + PATIENCE, answer: answer.clone() });
        let raft_node = life.member.raft_node.clone();
        life.spawn(async move {
            let response = perform(&raft_node, request).await;
            *answer.lock() = Some(response);
        });
    }

    /// A random request.
    pub fn idea(&mut self, rng: &mut StdRng, known: &mut Known) -> Request {
        let key = |rng: &mut StdRng| format!("k{}", rng.random_range(0..KEYS));
        let value = format!("{}.{}", self.id, self.asked);
        let put = |key: String| WriteOp::Put { key, value: value.clone() };
        let write = |then| Request::Write { precondition: None, ops: then };
        match rng.random_range(0..20) {
            0..6 => write(vec![put(key(rng))]),
            6 => write(vec![WriteOp::Delete(Range::one(key(rng)))]),
            7 => write(vec![WriteOp::Delete(Range { key: key(rng), end: Some(key(rng)) })]),
            8 | 9 => write(["a", "b"].map(|part| put(format!("{}{part}", key(rng)))).to_vec()),
            10..13 => {
                let guard = self.known.take().map_or_else(
                    || Precondition { key: key(rng), mod_revision: 0 },
                    |kv| Precondition { key: kv.key, mod_revision: kv.mod_revision },
                );
                Request::Write { ops: vec![put(guard.key.clone())], precondition: Some(guard) }
            }
            13 => Request::Get { range: Range::all(), revision: 0, serializable: true },
            14 => {
                let revision = rng.random_range((known.compacted - 3).max(1)..=known.newest + 1);
                Request::Get { range: Range::all(), revision, serializable: false }
            }
            15 if known.newest > known.compacted + 30 => {
                let revision = known.newest - rng.random_range(0..25);
                known.compacted = known.compacted.max(revision);
                Request::Compact { revision }
            }
            15..18 => Request::Get { range: Range::all(), revision: 0, serializable: false },
            _ => Request::Get { range: Range::one(key(rng)), revision: 0, serializable: false },
        }
    }
}

/// Runs a client's request on a member, without gRPC.
async fn perform(raft_node: &RaftNode, request: Request) -> Response {
    let action = match request.to_etcd() {
        EtcdRequest::Range(range) => return read(raft_node, &range).await,
        EtcdRequest::Put(put) => Action::Put(put),
        EtcdRequest::Delete(delete) => Action::DeleteRange(delete),
        EtcdRequest::Txn(txn) => Action::Txn(txn),
        EtcdRequest::Compact(compaction) => Action::Compact(compaction),
    };
    match raft_node.propose(&Command { action: Some(action) }).await {
        Ok(state_machine::Response::Put(response)) => Response::from(&response),
        Ok(state_machine::Response::DeleteRange(response)) => Response::from(&response),
        Ok(state_machine::Response::Txn(response)) => Response::from(&response),
        Ok(state_machine::Response::Compact(response)) => Response::from(&response),
        Ok(_) => Response::Unknown,
        Err(error) => Response::from_error(&error.to_string()),
    }
}

async fn read(raft_node: &RaftNode, range: &RangeRequest) -> Response {
    if !range.serializable && raft_node.read_barrier().await.is_err() {
        return Response::Unknown;
    }
    let found = raft_node
        .applied_state()
        .read(|view, position| state_machine::range(view, position, range, RangeOptions::default()));
    match found.expect("memory can be read") {
        Ok(response) => Response::from(&response),
        Err(error) => Response::from_error(&error.to_string()),
    }
}

/// A watch client. It continues at another member when its member is lost.
pub struct Listener {
    id: usize,
    pub interest: WatchOptions,
    pub heard: Arc<AtomicI64>,
    /// The host it watches, and which start of that host.
    at: Option<(u64, u64)>,
    task: Option<tokio::task::JoinHandle<()>>,
    pub until: u64,
}

impl Listener {
    pub fn new(id: usize, interest: WatchOptions, until: u64) -> Listener {
        let heard = Arc::new(AtomicI64::new(interest.start - 1));
        Listener { id, interest, heard, at: None, task: None, until }
    }

    pub fn listens(&self, life: impl Fn(u64) -> Option<u64>) -> bool {
        self.at.is_some_and(|(host, number)| life(host) == Some(number))
            && self.task.as_ref().is_some_and(|task| !task.is_finished())
    }

    pub fn listen(&mut self, host: u64, number: u64, life: &Life, recorder: &Recorder) {
        self.at = Some((host, number));
        let next = self.heard.load(Ordering::SeqCst) + 1;
        let interest = WatchOptions { start: next, ..self.interest.clone() };
        let ticket = recorder.watch(self.id, interest.clone());
        let wanted = watch::WatchFilter::of(&interest.to_etcd());
        let (hub, applied_state) = (life.hub.clone(), life.member.raft_node.applied_state().clone());
        let (recorder, heard) = (recorder.clone(), self.heard.clone());
        self.task = Some(life.spawn(async move {
            let mut watcher = Watcher::new(hub, applied_state, wanted, next, Duration::from_secs(600));
            loop {
                let header = |revision| Some(ResponseHeader { revision, ..ResponseHeader::default() });
                let response = match watcher.next().await.expect("memory can be read") {
                    WatchUpdate::Events { revision, events } => {
                        heard.fetch_max(revision, Ordering::SeqCst);
                        WatchResponse { header: header(revision), events, ..WatchResponse::default() }
                    }
                    WatchUpdate::Progress { revision } => {
                        heard.fetch_max(revision, Ordering::SeqCst);
                        WatchResponse { header: header(revision), ..WatchResponse::default() }
                    }
                    WatchUpdate::Compacted { compacted } => {
                        recorder.message(ticket, Message::Canceled { compacted });
                        heard.fetch_max(compacted - 1, Ordering::SeqCst);
                        return;
                    }
                };
                recorder.message(ticket, Message::from(&response));
            }
        }));
    }

    pub fn end(&mut self) {
        if let Some(task) = self.task.take() {
            task.abort();
        }
    }
}
