//! [`EtcdStore`]: a client for raft-store or etcd over gRPC, with failover between members.

use std::{
    error::Error,
    iter::successors,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use async_trait::async_trait;
use futures::{
    StreamExt,
    stream::{self, BoxStream},
};
use proto::etcdserverpb::{
    CompactionRequest, LeaseGrantRequest, LeaseKeepAliveRequest, LeaseRevokeRequest, RangeRequest, RangeResponse,
    StatusRequest, StatusResponse, TxnRequest, TxnResponse, WatchCreateRequest, WatchRequest, WatchResponse,
    kv_client::KvClient, lease_client::LeaseClient, maintenance_client::MaintenanceClient, watch_client::WatchClient,
    watch_request::RequestUnion,
};
use tonic::{Request, Status, Streaming, TimeoutExpired, metadata::MetadataValue, transport::Channel};

use crate::{Store, is_outage};

/// Timeout of each call.
const DEADLINE: Duration = Duration::from_secs(15);
/// Large, since a list is one message.
const MESSAGE_BYTES_MAX: usize = 512 << 20;

/// A store with etcd's v3 API. All calls go to one member; if that fails or has lost its quorum, to the next one.
#[derive(Clone, Debug)]
pub struct EtcdStore {
    members: Arc<[Member]>,
    current: Arc<AtomicUsize>,
}

#[derive(Debug)]
struct Member {
    kv: KvClient<Channel>,
    watch: WatchClient<Channel>,
    lease: LeaseClient<Channel>,
    maintenance: MaintenanceClient<Channel>,
}

impl Member {
    fn new(channel: Channel) -> Self {
        Self {
            kv: KvClient::new(channel.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX),
            watch: WatchClient::new(channel.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX),
            lease: LeaseClient::new(channel.clone()),
            maintenance: MaintenanceClient::new(channel),
        }
    }
}

impl EtcdStore {
    /// Takes one channel per member.
    ///
    /// # Panics
    /// Without members.
    pub fn new(members: impl IntoIterator<Item = Channel>) -> Self {
        let members: Arc<[Member]> = members.into_iter().map(Member::new).collect();
        assert!(!members.is_empty(), "a store has members");
        Self { members, current: Arc::default() }
    }

    /// The current member, and the number of failovers so far.
    fn member(&self) -> (usize, &Member) {
        let turn = self.current.load(Ordering::Relaxed);
        (turn, &self.members[turn % self.members.len()])
    }

    /// Fails over to the next member if this result of the current one is an outage.
    fn check_outage<T>(&self, turn: usize, answer: Result<T, Status>) -> Result<T, Status> {
        let answer = answer.map_err(outage);
        if answer.as_ref().is_err_and(is_outage) {
            // Another call may have failed over already.
            let _ = self.current.compare_exchange(turn, turn + 1, Ordering::Relaxed, Ordering::Relaxed);
        }
        answer
    }
}

fn with_deadline<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.set_timeout(DEADLINE);
    request
}

/// Maps broken connections to UNAVAILABLE and timeouts to DEADLINE_EXCEEDED. tonic reports them with various codes, but
/// always with a source; an error of the store itself has none.
fn outage(status: Status) -> Status {
    let Some(cause) = status.source() else { return status };
    if successors(Some(cause), |&cause| cause.source()).any(|cause| cause.is::<TimeoutExpired>()) {
        return Status::deadline_exceeded(format!("no response within {} s", DEADLINE.as_secs()));
    }
    Status::unavailable(format!("the connection was lost: {cause}"))
}

/// The responses of one watch. Ends after `canceled`: etcd keeps the stream open for other watches, of which there are none
/// here.
fn until_canceled(
    store: EtcdStore,
    turn: usize,
    answers: Streaming<WatchResponse>,
) -> BoxStream<'static, Result<WatchResponse, Status>> {
    stream::unfold(Some((store, answers)), move |watch| async move {
        let (store, mut answers) = watch?;
        let answer = store.check_outage(turn, answers.message().await.transpose()?);
        let goes_on = answer.as_ref().is_ok_and(|answer| !answer.canceled);
        Some((answer, goes_on.then_some((store, answers))))
    })
    .boxed()
}

#[async_trait]
impl Store for EtcdStore {
    async fn range(&self, request: RangeRequest) -> Result<RangeResponse, Status> {
        let (turn, member) = self.member();
        let answer = member.kv.clone().range(with_deadline(request)).await;
        Ok(self.check_outage(turn, answer)?.into_inner())
    }

    async fn txn(&self, request: TxnRequest) -> Result<TxnResponse, Status> {
        let (turn, member) = self.member();
        let answer = member.kv.clone().txn(with_deadline(request)).await;
        Ok(self.check_outage(turn, answer)?.into_inner())
    }

    async fn compact(&self, revision: i64) -> Result<(), Status> {
        let (turn, member) = self.member();
        let answer = member.kv.clone().compact(with_deadline(CompactionRequest { revision, physical: false })).await;
        self.check_outage(turn, answer).map(drop)
    }

    async fn watch(
        &self,
        create: WatchCreateRequest,
    ) -> Result<BoxStream<'static, Result<WatchResponse, Status>>, Status> {
        let (turn, member) = self.member();
        let first = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        // etcd ends a watch when its request stream ends, so that one stays open.
        let mut requests = Request::new(stream::iter([first]).chain(stream::pending()));
        // Without this, a member without a quorum would keep the watch open and send nothing.
        requests.metadata_mut().insert("hasleader", MetadataValue::from_static("true"));
        let answer = member.watch.clone().watch(requests).await;
        Ok(until_canceled(self.clone(), turn, self.check_outage(turn, answer)?.into_inner()))
    }

    async fn lease_grant(&self, ttl_seconds: i64) -> Result<i64, Status> {
        let (turn, member) = self.member();
        let answer =
            member.lease.clone().lease_grant(with_deadline(LeaseGrantRequest { ttl: ttl_seconds, id: 0 })).await;
        Ok(self.check_outage(turn, answer)?.into_inner().id)
    }

    async fn lease_keep_alive(&self, id: i64) -> Result<i64, Status> {
        let (turn, member) = self.member();
        let requests = stream::iter([LeaseKeepAliveRequest { id }]);
        let answers = member.lease.clone().lease_keep_alive(with_deadline(requests)).await;
        let answer = self.check_outage(turn, answers)?.into_inner().message().await;
        // A closed stream says nothing about the lease.
        let closed = || Status::unavailable("the store closed the connection before it responded");
        self.check_outage(turn, answer.and_then(|answer| answer.ok_or_else(closed))).map(|answer| answer.ttl)
    }

    async fn lease_revoke(&self, id: i64) -> Result<(), Status> {
        let (turn, member) = self.member();
        let answer = member.lease.clone().lease_revoke(with_deadline(LeaseRevokeRequest { id })).await;
        self.check_outage(turn, answer).map(drop)
    }

    async fn status(&self) -> Result<StatusResponse, Status> {
        let (turn, member) = self.member();
        let answer = member.maintenance.clone().status(with_deadline(StatusRequest {})).await;
        Ok(self.check_outage(turn, answer)?.into_inner())
    }
}
