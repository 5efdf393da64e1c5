//! The API server's store in the same process: the messages of etcd's API without gRPC.

use std::convert::Infallible;

use apiserver_storage::Store;
use apiserver_verbs::{Heartbeats, OtherServers};
use async_trait::async_trait;
use bytes::Bytes;
use futures::{StreamExt, stream::BoxStream};
use proto::etcdserverpb::{
    RangeRequest, RangeResponse, StatusResponse, TxnRequest, TxnResponse, WatchCreateRequest, WatchResponse,
};
use raft_store::{Member, Question};
use tonic::{Code, Status};

/// The API server limits an object to etcd's request size. The transaction around it, with its key, needs more.
pub const STORE_REQUEST_BYTES_MAX: usize = 2 << 20;

/// A store member that runs in this process.
pub struct InProcessStore(pub Member);

#[async_trait]
impl OtherServers for InProcessStore {
    fn ids(&self) -> Vec<u64> {
        self.0.other_members()
    }

    async fn ask(&self, id: u64, question: Bytes) -> Result<Bytes, Status> {
        self.0.ask(id, question).await
    }
}

/// Answers the API servers of the other members, if the store runs in this process.
pub async fn answer_other_servers(store: Option<&Member>, heartbeats: &Heartbeats) -> Infallible {
    if let Some(mut questions) = store.map(Member::questions) {
        while let Some(Question { from, body, answer }) = questions.recv().await {
            // The other one may have given up.
            let _ = answer.send(heartbeats.answer(from, body));
        }
    }
    std::future::pending().await
}

#[async_trait]
impl Store for InProcessStore {
    fn is_local_replica(&self) -> bool {
        !self.0.other_members().is_empty()
    }

    async fn range(&self, request: RangeRequest) -> Result<RangeResponse, Status> {
        self.0.range(request).await
    }

    async fn range_within(&self, request: RangeRequest, bytes_max: usize) -> Result<RangeResponse, Status> {
        self.0.range_within(request, bytes_max).await
    }

    async fn txn(&self, request: TxnRequest) -> Result<TxnResponse, Status> {
        self.0.txn(request).await
    }

    async fn compact(&self, revision: i64) -> Result<(), Status> {
        self.0.compact(revision).await.map(drop)
    }

    async fn watch(
        &self,
        create: WatchCreateRequest,
    ) -> Result<BoxStream<'static, Result<WatchResponse, Status>>, Status> {
        let node = self.0.clone();
        // Without a leader this member misses changes that the majority commits: end the watch, so that its client
        // retries.
        let leaderless = async move { node.until_leaderless().await };
        Ok(self.0.watch(create).await?.take_until(leaderless).boxed())
    }

    async fn lease_grant(&self, ttl_seconds: i64) -> Result<i64, Status> {
        self.0.lease_grant(ttl_seconds).await
    }

    async fn lease_keep_alive(&self, id: i64) -> Result<i64, Status> {
        match self.0.lease_keep_alive(id).await {
            // As over gRPC: an expired lease has TTL 0 and is no error.
            Err(status) if status.code() == Code::NotFound => Ok(0),
            answer => answer,
        }
    }

    async fn lease_revoke(&self, id: i64) -> Result<(), Status> {
        self.0.lease_revoke(id).await
    }

    async fn status(&self) -> Result<StatusResponse, Status> {
        self.0.status().await
    }

    async fn metrics_text(&self) -> String {
        self.0.metrics_text_of_store().await
    }
}

/// The error for a store that stopped by itself. The state on disk is unknown then: only a restart can recover it.
pub fn store_failed(failure: Option<String>) -> anyhow::Error {
    anyhow::anyhow!("the store stopped: {}", failure.as_deref().unwrap_or("no reason given"))
}
