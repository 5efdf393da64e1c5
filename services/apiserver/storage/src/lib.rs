//! Storage of objects in etcd's v3 API: keys, optimistic concurrency, watch cache, list pagination, compaction.
//!
//! This crate knows keys, envelopes and revisions, but not what an object means.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod change_log;
#[cfg(test)]
mod change_log_tests;
pub mod compaction;
pub mod config_file;
mod encryption;
mod etcd;
mod event;
pub mod expiring_cache;
mod group_commit;
pub mod history;
pub mod keys;
pub mod metrics;
mod objects;
mod pagination;
mod replay;
mod shared_revisions;
mod skipped;
pub mod staging;
pub mod testing;
mod ttl_leases;
mod watch_cache;
mod watch_index;

pub use apiserver_request::write::{AllocationChanges, AllocationKey, RelatedUpdate, Staged, Write};
use async_trait::async_trait;
use futures::stream::BoxStream;
use proto::etcdserverpb::{
    RangeRequest, RangeResponse, StatusResponse, TxnRequest, TxnResponse, WatchCreateRequest, WatchResponse,
};
use tonic::{Code, Status};

pub use self::{
    encryption::{EncryptedStore, SecretsKeys, kms_testing},
    etcd::EtcdStore,
    event::{Event, ResourceLookup, Revision},
    objects::{Entry, Objects, Outcome, Page, store_error},
    pagination::ContinueToken,
    replay::Segment,
    skipped::Skipped,
    ttl_leases::TtlLeases,
    watch_cache::{CacheRead, FollowEnd, WatchCache},
    watch_index::{Interest, Marks, Subscription, WatchIndex},
};

/// Why a value cannot be encrypted or decrypted.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum EncryptionError {
    #[error("the value is encrypted, but --encryption-provider-config has no provider for its resource")]
    NoProvider,
    #[error("the value was encrypted with a key that is not in --encryption-provider-config")]
    MissingKey,
    #[error(
        "the value is not encrypted, but --encryption-provider-config has no `identity: {{}}` provider for its resource"
    )]
    NotEncrypted,
    #[error("the value is corrupt, or was encrypted for another object or with a different key of the same name")]
    Corrupt,
    #[error("{0}")]
    Kms(String),
}

/// Whether the store, or this member of it, is unavailable.
fn is_outage(status: &Status) -> bool {
    matches!(status.code(), Code::Unavailable | Code::DeadlineExceeded | Code::DataLoss)
}

/// A consistent key-value store with the operations of etcd's v3 API.
#[async_trait]
pub trait Store: Send + Sync + 'static {
    async fn range(&self, request: RangeRequest) -> Result<RangeResponse, Status>;
    /// Like [`Store::range`], but may end at a byte limit, as if the key limit were reached. etcd's API cannot do that.
    async fn range_within(&self, request: RangeRequest, _bytes_max: usize) -> Result<RangeResponse, Status> {
        self.range(request).await
    }
    async fn txn(&self, request: TxnRequest) -> Result<TxnResponse, Status>;
    async fn compact(&self, revision: i64) -> Result<(), Status>;
    /// The first response is `created` or `canceled`. All events of a revision are in one response. The stream ends when
    /// the store has no leader.
    async fn watch(
        &self,
        create: WatchCreateRequest,
    ) -> Result<BoxStream<'static, Result<WatchResponse, Status>>, Status>;
    /// Returns the lease's id.
    async fn lease_grant(&self, ttl_seconds: i64) -> Result<i64, Status>;
    /// Returns the remaining time to live in seconds; 0 if the lease does not exist.
    async fn lease_keep_alive(&self, id: i64) -> Result<i64, Status>;
    async fn lease_revoke(&self, id: i64) -> Result<(), Status>;
    async fn status(&self) -> Result<StatusResponse, Status>;
    /// Whether this is one of several members and runs in this process, so that only linearizable reads use the network.
    fn is_local_replica(&self) -> bool {
        false
    }
    /// Whether a value is stored in another form than it would be written now, as with an old encryption key.
    async fn is_stale(&self, _key: &str) -> Result<bool, Status> {
        Ok(false)
    }
    /// Whether the objects of this resource are encrypted.
    fn encrypts(&self, _group: &str, _plural: &str) -> bool {
        false
    }
    /// The store's metrics in Prometheus' text format, if it runs in this process. Another process shows its own.
    async fn metrics_text(&self) -> String {
        String::new()
    }
    /// Whether the KMS plugins are healthy that encrypt what is stored; `None` without any.
    fn plugin_health(&self) -> Option<Result<(), EncryptionError>> {
        None
    }
}
