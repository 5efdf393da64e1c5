//! An in-memory store for tests, with history and watches.

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::AtomicI64},
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use futures::{StreamExt, stream::BoxStream};
use parking_lot::Mutex;
use proto::{
    etcdserverpb::{
        Compare, DeleteRangeRequest, DeleteRangeResponse, PutResponse, RangeRequest, RangeResponse, RequestOp,
        ResponseHeader, ResponseOp, StatusResponse, TxnRequest, TxnResponse, WatchCreateRequest, WatchResponse,
        compare::{CompareResult, TargetUnion},
        request_op::Request,
        response_op::Response,
    },
    mvccpb::{Event, KeyValue, event::EventType},
};
use tokio::sync::watch;
use tonic::Status;

use crate::Store;

/// A store without limits and quorum.
#[derive(Clone)]
pub struct MemoryStore(Arc<Inner>);

struct Inner {
    state: Mutex<State>,
    head: watch::Sender<i64>,
    leases: AtomicI64,
}

#[derive(Default)]
struct State {
    revision: i64,
    compacted: i64,
    keys: BTreeMap<Bytes, KeyValue>,
    /// All versions of each key. A deletion has the version 0.
    versions: BTreeMap<Bytes, Vec<KeyValue>>,
    /// The events of each revision, from revision 2 on.
    history: Vec<Vec<Event>>,
    forgets_previous: bool,
    /// The delays of transactions, used in rotation.
    latencies: Vec<Duration>,
    /// The first key of each range request.
    reads: Vec<Bytes>,
    watches: usize,
    /// The revision that serializable reads see.
    replica_revision: Option<i64>,
}

impl Default for MemoryStore {
    fn default() -> Self {
        Self::new()
    }
}

impl MemoryStore {
    pub fn new() -> Self {
        let state = State { revision: 1, ..State::default() };
        Self(Arc::new(Inner { state: Mutex::new(state), head: watch::Sender::new(1), leases: AtomicI64::new(1) }))
    }

    pub fn revision(&self) -> i64 {
        self.0.state.lock().revision
    }

    /// How often a key has been read outside of transactions.
    pub fn reads_of(&self, key: &str) -> usize {
        self.0.state.lock().reads.iter().filter(|read| *read == key.as_bytes()).count()
    }

    /// Acts as a member that lags from now on. [`Self::reads_of`] no longer counts serializable reads.
    pub fn freeze_replica(&self) {
        let mut state = self.0.state.lock();
        state.replica_revision = Some(state.revision);
    }

    /// The number of watches that have been opened.
    pub fn watches(&self) -> usize {
        self.0.state.lock().watches
    }

    /// Delays transactions by these times in rotation: once before they are applied, by the excess over the shortest time, and
    /// by the shortest time afterwards. Unequal times therefore reorder transactions.
    pub fn set_latencies(&self, latencies: &[Duration]) {
        self.0.state.lock().latencies = latencies.to_vec();
    }

    fn next_delays(&self) -> Option<(Duration, Duration)> {
        let latencies = &mut self.0.state.lock().latencies;
        let shortest = *latencies.iter().min()?;
        latencies.rotate_left(1);
        Some((latencies[0].saturating_sub(shortest), shortest))
    }

    fn apply(&self, request: TxnRequest) -> Result<TxnResponse, Status> {
        let mut state = self.0.state.lock();
        let succeeded = request.compare.iter().all(|compare| state.holds(compare));
        let (mut events, mut responses, next) = (Vec::new(), Vec::new(), state.revision + 1);
        for op in if succeeded { request.success } else { request.failure } {
            let response = op.request.map(|request| state.write(request, &mut events, next)).transpose()?;
            responses.push(ResponseOp { response });
        }
        if !events.is_empty() {
            state.revision = next;
            state.history.push(events);
        }
        let header = state.header();
        drop(state);
        self.0.head.send_replace(self.revision());
        Ok(TxnResponse { header, succeeded, responses })
    }

    /// From now on watch events have no `prev_kv`, as after a very large transaction.
    pub fn forget_previous(&self) {
        self.0.state.lock().forgets_previous = true;
    }
}

impl State {
    fn header(&self) -> Option<ResponseHeader> {
        Some(ResponseHeader { revision: self.revision, ..ResponseHeader::default() })
    }

    fn holds(&self, compare: &Compare) -> bool {
        let found = self.keys.get(&compare.key);
        let of = |pick: fn(&KeyValue) -> i64| found.map_or(0, pick);
        let (actual, expected) = match &compare.target_union {
            Some(TargetUnion::ModRevision(expected)) => (of(|pair| pair.mod_revision), *expected),
            Some(TargetUnion::CreateRevision(expected)) => (of(|pair| pair.create_revision), *expected),
            Some(TargetUnion::Version(expected)) => (of(|pair| pair.version), *expected),
            Some(TargetUnion::Value(expected)) => {
                return compare.result() == CompareResult::Equal && found.is_some_and(|pair| pair.value == *expected);
            }
            _ => return false,
        };
        match compare.result() {
            CompareResult::Equal => actual == expected,
            CompareResult::Greater => actual > expected,
            CompareResult::Less => actual < expected,
            CompareResult::NotEqual => actual != expected,
        }
    }

    /// The keys of a range as they stood at its revision.
    fn at(&self, RangeRequest { key: from, range_end, revision, .. }: &RangeRequest) -> Vec<KeyValue> {
        let revision = if *revision <= 0 { i64::MAX } else { *revision };
        let covered = self.versions.range(from.clone()..).take_while(|(key, _)| covers(from, range_end, key));
        let versions = covered.filter_map(|(_, versions)| versions.iter().rfind(|pair| pair.mod_revision <= revision));
        versions.filter(|pair| pair.version > 0).cloned().collect()
    }

    fn range(&self, request: &RangeRequest) -> Result<RangeResponse, Status> {
        if request.revision > self.revision {
            return Err(Status::out_of_range("etcdserver: mvcc: required revision is a future revision"));
        }
        if request.revision > 0 && request.revision < self.compacted {
            return Err(Status::out_of_range("etcdserver: mvcc: required revision has been compacted"));
        }
        let mut found = self.at(request);
        let count = found.len() as i64;
        let more = request.limit > 0 && count > request.limit;
        if more {
            found.truncate(request.limit as usize);
        }
        if request.count_only {
            found.clear();
        }
        if request.keys_only {
            found.iter_mut().for_each(|pair| pair.value = Bytes::new());
        }
        Ok(RangeResponse { header: self.header(), kvs: found, more, count })
    }

    fn write(&mut self, request: Request, events: &mut Vec<Event>, next: i64) -> Result<Response, Status> {
        match request {
            Request::RequestRange(range) => self.range(&range).map(Response::ResponseRange),
            Request::RequestPut(put) => {
                let previous = self.keys.get(&put.key).cloned();
                let pair = KeyValue {
                    key: put.key.clone(),
                    value: put.value,
                    create_revision: previous.as_ref().map_or(next, |pair| pair.create_revision),
                    version: previous.as_ref().map_or(1, |pair| pair.version + 1),
                    mod_revision: next,
                    lease: put.lease,
                };
                self.versions.entry(put.key.clone()).or_default().push(pair.clone());
                self.keys.insert(put.key, pair.clone());
                events.push(Event { r#type: EventType::Put.into(), kv: Some(pair), prev_kv: previous });
                Ok(Response::ResponsePut(PutResponse::default()))
            }
            Request::RequestDeleteRange(delete) => {
                if let Some(previous) = self.keys.remove(&delete.key) {
                    let pair = KeyValue { key: delete.key, mod_revision: next, ..KeyValue::default() };
                    self.versions.entry(pair.key.clone()).or_default().push(pair.clone());
                    let prev_kv = (!self.forgets_previous).then_some(previous);
                    events.push(Event { r#type: EventType::Delete.into(), kv: Some(pair), prev_kv });
                }
                Ok(Response::ResponseDeleteRange(DeleteRangeResponse::default()))
            }
            Request::RequestTxn(_) => Err(Status::unimplemented("nested transactions")),
        }
    }
}

fn covers(from: &Bytes, end: &Bytes, key: &Bytes) -> bool {
    match end.as_ref() {
        b"" => key == from,
        b"\0" => key >= from,
        end => key >= from && key.as_ref() < end,
    }
}

#[async_trait]
impl Store for MemoryStore {
    async fn range(&self, request: RangeRequest) -> Result<RangeResponse, Status> {
        let mut state = self.0.state.lock();
        if let Some(revision) = state.replica_revision.filter(|_| request.serializable) {
            return state.range(&RangeRequest { revision, ..request });
        }
        state.reads.push(request.key.clone());
        state.range(&request)
    }

    fn is_local_replica(&self) -> bool {
        self.0.state.lock().replica_revision.is_some()
    }

    async fn txn(&self, request: TxnRequest) -> Result<TxnResponse, Status> {
        let Some((before, after)) = self.next_delays() else { return self.apply(request) };
        if !before.is_zero() {
            tokio::time::sleep(before).await;
        }
        let response = self.apply(request);
        tokio::time::sleep(after).await;
        response
    }

    async fn compact(&self, revision: i64) -> Result<(), Status> {
        self.0.state.lock().compacted = revision;
        Ok(())
    }

    async fn watch(
        &self,
        create: WatchCreateRequest,
    ) -> Result<BoxStream<'static, Result<WatchResponse, Status>>, Status> {
        self.0.state.lock().watches += 1;
        let compacted = self.0.state.lock().compacted;
        let created = WatchResponse { created: true, ..WatchResponse::default() };
        if create.start_revision > 0 && create.start_revision < compacted {
            let canceled = WatchResponse { canceled: true, compact_revision: compacted, ..WatchResponse::default() };
            return Ok(futures::stream::iter([Ok(created), Ok(canceled)]).boxed());
        }
        let (store, heads) = (self.clone(), self.0.head.subscribe());
        let first = usize::try_from(create.start_revision - 2).unwrap_or(0);
        let follow =
            futures::stream::unfold((store, heads, first, create), |(store, mut heads, mut at, create)| async move {
                loop {
                    heads.borrow_and_update();
                    let batch = store.0.state.lock().history.get(at).cloned();
                    let Some(mut events) = batch else {
                        heads.changed().await.ok()?;
                        continue;
                    };
                    at += 1;
                    let pair = |event: &Event| event.kv.clone().unwrap_or_default();
                    events.retain(|event| {
                        pair(event).mod_revision >= create.start_revision
                            && covers(&create.key, &create.range_end, &pair(event).key)
                    });
                    if !events.is_empty() {
                        let response = WatchResponse { events, ..WatchResponse::default() };
                        return Some((Ok(response), (store, heads, at, create)));
                    }
                }
            });
        Ok(futures::stream::iter([Ok(created)]).chain(follow).boxed())
    }

    async fn lease_grant(&self, _ttl_seconds: i64) -> Result<i64, Status> {
        Ok(self.0.leases.fetch_add(1, std::sync::atomic::Ordering::Relaxed))
    }

    async fn lease_keep_alive(&self, _id: i64) -> Result<i64, Status> {
        Ok(15)
    }

    async fn lease_revoke(&self, id: i64) -> Result<(), Status> {
        let held = |pair: &&KeyValue| pair.lease == id;
        let keys: Vec<Bytes> = self.0.state.lock().keys.values().filter(held).map(|pair| pair.key.clone()).collect();
        let delete = |key| Request::RequestDeleteRange(DeleteRangeRequest { key, ..DeleteRangeRequest::default() });
        let success = keys.into_iter().map(|key| RequestOp { request: Some(delete(key)) }).collect();
        self.txn(TxnRequest { success, ..TxnRequest::default() }).await.map(drop)
    }

    async fn status(&self) -> Result<StatusResponse, Status> {
        Ok(StatusResponse::default())
    }
}
