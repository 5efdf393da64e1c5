//! Locks and elections, by etcd's convention: each candidate has the key `<name>/<lease>`, and the oldest key wins. So they
//! exclude those of clients that follow the convention themselves, such as `etcdctl lock`.

use bytes::Bytes;
use futures::StreamExt;
use proto::{
    etcdserverpb::{
        Compare, DeleteRangeRequest, PutRequest, RangeRequest, RangeResponse, RequestOp, ResponseHeader, TxnRequest,
        TxnResponse, WatchCreateRequest,
        compare::{CompareResult, CompareTarget, TargetUnion},
        range_request::{SortOrder, SortTarget},
        request_op::Request,
        response_op::Response,
    },
    mvccpb::{KeyValue, event::EventType},
    v3electionpb::{LeaderKey, LeaderResponse},
};
use tokio::sync::mpsc;
use tonic::Status;

use super::Member;
use crate::engine::after_prefix;

/// Of the lease that a candidate gets who brings none.
const LEASE_SECONDS: i64 = 60;

type Header = Option<ResponseHeader>;

/// A call's place in the queue.
struct Entered {
    candidate: LeaderKey,
    /// When this call wrote the key.
    written_at: i64,
    header: Header,
    is_first: bool,
}

/// Deletes a candidate's key unless it has won: its client has left, or was told of an error. A later call with the
/// same lease has written the key again, and keeps it.
struct Waiting(Option<(Member, TxnRequest)>);

impl Drop for Waiting {
    fn drop(&mut self) {
        if let Some((member, leave)) = self.0.take()
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            // If this fails, the key ends with its lease.
            runtime.spawn(async move { member.txn(leave).await.is_ok() });
        }
    }
}

fn key_of(name: &[u8], lease: i64) -> Vec<u8> {
    let sign = if lease < 0 { "-" } else { "" };
    [name, format!("/{sign}{:x}", lease.unsigned_abs()).as_bytes()].concat()
}

/// The first of the candidates, in this order of their creation.
fn first_of(name: &[u8], order: SortOrder) -> RangeRequest {
    let prefix = [name, b"/"].concat();
    RangeRequest {
        range_end: after_prefix(&prefix).into(),
        key: prefix.into(),
        limit: 1,
        sort_target: SortTarget::Create as i32,
        sort_order: order as i32,
        ..RangeRequest::default()
    }
}

fn ops(all: Vec<Request>) -> Vec<RequestOp> {
    all.into_iter().map(|request| RequestOp { request: Some(request) }).collect()
}

fn if_leading(leader: &LeaderKey, then: Request) -> TxnRequest {
    if_equal(&leader.key, (CompareTarget::Create, TargetUnion::CreateRevision(leader.rev)), then)
}

fn if_equal(key: &[u8], (target, value): (CompareTarget, TargetUnion), then: Request) -> TxnRequest {
    let compare = Compare {
        result: CompareResult::Equal as i32,
        target: target as i32,
        key: Bytes::copy_from_slice(key),
        target_union: Some(value),
        ..Compare::default()
    };
    TxnRequest { compare: vec![compare], success: ops(vec![then]), failure: Vec::new() }
}

fn put(key: &[u8], value: Bytes, lease: i64) -> Request {
    Request::RequestPut(PutRequest { key: Bytes::copy_from_slice(key), value, lease, ..PutRequest::default() })
}

fn delete(key: &[u8]) -> Request {
    Request::RequestDeleteRange(DeleteRangeRequest {
        key: Bytes::copy_from_slice(key),
        ..DeleteRangeRequest::default()
    })
}

fn get(key: &[u8]) -> RangeRequest {
    RangeRequest { key: Bytes::copy_from_slice(key), ..RangeRequest::default() }
}

/// The key that operation number `at` has read.
fn found(response: &TxnResponse, at: usize) -> Option<&KeyValue> {
    match response.responses.get(at)?.response.as_ref()? {
        Response::ResponseRange(range) => range.kvs.first(),
        _ => None,
    }
}

fn revision_of(header: Header) -> i64 {
    header.map_or(0, |header| header.revision)
}

impl Member {
    /// Waits for a lock. Returns its key.
    pub(crate) async fn lock(&self, name: Vec<u8>, lease: i64) -> Result<(Header, Vec<u8>), Status> {
        let entered = self.enter(name, lease, Bytes::new()).await?;
        let header = self.until_first(&entered).await?;
        Ok((header.ok_or_else(|| Status::unknown("mutex: session is expired"))?, entered.candidate.key))
    }

    /// Waits until this candidate leads.
    pub(crate) async fn campaign(
        &self,
        name: Vec<u8>,
        lease: i64,
        value: Bytes,
    ) -> Result<(Header, LeaderKey), Status> {
        let entered = self.enter(name, lease, value).await?;
        self.until_first(&entered).await?.ok_or_else(not_leader)?;
        Ok((entered.header, entered.candidate))
    }

    pub(crate) async fn proclaim(&self, leader: &LeaderKey, value: Bytes) -> Result<Header, Status> {
        let put = put(&leader.key, value, self.lease_or_new(leader.lease).await?);
        let response = self.txn(if_leading(leader, put)).await?;
        if response.succeeded { Ok(response.header) } else { Err(not_leader()) }
    }

    pub(crate) async fn resign(&self, leader: &LeaderKey) -> Result<Header, Status> {
        let resign = if_leading(leader, delete(&leader.key));
        Ok(self.txn(resign).await?.header)
    }

    /// Without a key if there is no candidate.
    pub(crate) async fn leader(&self, name: &[u8]) -> Result<LeaderResponse, Status> {
        let RangeResponse { header, mut kvs, .. } = self.range(first_of(name, SortOrder::Ascend)).await?;
        Ok(LeaderResponse { header, kv: kvs.pop() })
    }

    /// Sends each leader and each of its values, until the receiver is gone.
    pub(crate) async fn observe(
        &self,
        name: &[u8],
        to: &mpsc::Sender<Result<LeaderResponse, Status>>,
    ) -> Result<(), Status> {
        let send = async |leader| to.send(Ok(leader)).await.map_err(|_| Status::cancelled("the client disconnected"));
        loop {
            let leader = self.leader(name).await?;
            let start_revision = revision_of(leader.header) + 1;
            let mut leading = leader.kv.as_ref().map(|kv| kv.key.clone());
            if leading.is_some() {
                send(leader).await?;
            }
            let RangeRequest { key, range_end, .. } = first_of(name, SortOrder::Ascend);
            let mut changes =
                self.watch(WatchCreateRequest { key, range_end, start_revision, ..Default::default() }).await?;
            'term: while let Some(response) = changes.next().await {
                for event in response?.events {
                    let is_delete = event.r#type() == EventType::Delete;
                    let kv = event.kv.unwrap_or_default();
                    if *leading.get_or_insert_with(|| kv.key.clone()) != kv.key {
                        continue;
                    }
                    if is_delete {
                        break 'term;
                    }
                    send(LeaderResponse { header: Some(self.header(kv.mod_revision)), kv: Some(kv) }).await?;
                }
            }
        }
    }

    async fn lease_or_new(&self, lease: i64) -> Result<i64, Status> {
        if lease == 0 { self.lease_grant(LEASE_SECONDS).await } else { Ok(lease) }
    }

    /// Joins the queue, or takes over the place that the lease has there.
    async fn enter(&self, name: Vec<u8>, lease: i64, value: Bytes) -> Result<Entered, Status> {
        let lease = self.lease_or_new(lease).await?;
        let (key, first) = (key_of(&name, lease), first_of(&name, SortOrder::Ascend));
        let write = vec![put(&key, value, lease), Request::RequestRange(get(&key)), Request::RequestRange(first)];
        let response = self.txn(TxnRequest { success: ops(write), ..TxnRequest::default() }).await?;
        let written_at = revision_of(response.header);
        let rev = found(&response, 1).map_or(written_at, |own| own.create_revision);
        let is_first = found(&response, 2).is_none_or(|first| first.create_revision == rev);
        Ok(Entered { candidate: LeaderKey { name, key, rev, lease }, written_at, header: response.header, is_first })
    }

    /// Waits until all older candidates are gone. `None` if this one is gone by then.
    async fn until_first(&self, entered: &Entered) -> Result<Option<Header>, Status> {
        let Entered { candidate, written_at, header, is_first } = entered;
        if *is_first {
            return Ok(Some(*header));
        }
        let unchanged = (CompareTarget::Mod, TargetUnion::ModRevision(*written_at));
        let leave = if_equal(&candidate.key, unchanged, delete(&candidate.key));
        let mut waiting = Waiting(Some((self.clone(), leave)));
        // Each watches only the one before it, so that one leaving wakes one.
        let before =
            RangeRequest { max_create_revision: candidate.rev - 1, ..first_of(&candidate.name, SortOrder::Descend) };
        loop {
            let RangeResponse { header, mut kvs, .. } = self.range(before.clone()).await?;
            let Some(older) = kvs.pop() else { break };
            self.until_deleted(older.key, revision_of(header) + 1).await?;
        }
        let own = self.range(get(&candidate.key)).await?;
        waiting.0 = None;
        Ok(own.kvs.first().is_some_and(|own| own.create_revision == candidate.rev).then_some(own.header))
    }

    /// Also returns if that revision is compacted.
    async fn until_deleted(&self, key: Bytes, start_revision: i64) -> Result<(), Status> {
        let mut changes = self.watch(WatchCreateRequest { key, start_revision, ..Default::default() }).await?;
        while let Some(response) = changes.next().await {
            if response?.events.iter().any(|event| event.r#type() == EventType::Delete) {
                break;
            }
        }
        Ok(())
    }
}

fn not_leader() -> Status {
    Status::unknown("election: not leader")
}
