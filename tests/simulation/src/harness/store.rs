//! An API server's connection to the store, which is linearizable and never fails itself.

use apiserver::storage::{Store, testing::MemoryStore};
use async_trait::async_trait;
use futures::{StreamExt, stream::BoxStream};
use proto::etcdserverpb::{
    RangeRequest, RangeResponse, StatusResponse, TxnRequest, TxnResponse, WatchCreateRequest, WatchResponse,
};
use tonic::Status;

use super::{faults::Fault, host::Process, planted, recorder::SENDER};

pub struct StoreConnection {
    pub store: MemoryStore,
    pub process: Process,
}

#[async_trait]
impl Store for StoreConnection {
    async fn range(&self, request: RangeRequest) -> Result<RangeResponse, Status> {
        self.process.transmit().await?;
        self.store.range(request).await
    }

    async fn txn(&self, request: TxnRequest) -> Result<TxnResponse, Status> {
        planted::undo_at_crash(&self.store, &self.process, &request).await;
        let (store, host) = (self.store.clone(), self.process.host.clone());
        let sender = SENDER.try_with(Clone::clone).ok();
        let commit = async move {
            let before = store.revision();
            let response = store.txn(request).await;
            if let Some(sender) = sender.filter(|_| store.revision() > before) {
                host.recorder.written_by(store.revision().unsigned_abs(), sender);
            }
            response
        };
        self.process.write(Box::pin(commit)).await
    }

    async fn compact(&self, revision: i64) -> Result<(), Status> {
        self.process.request(self.store.compact(revision)).await
    }

    async fn watch(
        &self,
        create: WatchCreateRequest,
    ) -> Result<BoxStream<'static, Result<WatchResponse, Status>>, Status> {
        let responses = self.process.request(self.store.watch(create)).await?;
        let host = self.process.host.clone();
        let responses = responses.map(move |response| {
            response.inspect(|response| {
                if response.compact_revision > 0 {
                    host.fired(Fault::MissedEvents);
                }
            })
        });
        Ok(self.process.receive(responses.boxed()))
    }

    async fn lease_grant(&self, ttl_seconds: i64) -> Result<i64, Status> {
        self.process.request(self.store.lease_grant(ttl_seconds)).await
    }

    async fn lease_keep_alive(&self, id: i64) -> Result<i64, Status> {
        self.process.request(self.store.lease_keep_alive(id)).await
    }

    async fn lease_revoke(&self, id: i64) -> Result<(), Status> {
        self.process.request(self.store.lease_revoke(id)).await
    }

    async fn status(&self) -> Result<StatusResponse, Status> {
        self.process.request(self.store.status()).await
    }
}
