//! Reads: Range, read-only transactions, hashes and leases. Linearizable unless the request asks for a serializable
//! read.

use std::{io, sync::Arc};

use prost::Message;
use proto::{
    etcdserverpb::{
        HashKvRequest, HashKvResponse, LeaseLeasesResponse, LeaseStatus, LeaseTimeToLiveRequest,
        LeaseTimeToLiveResponse, RangeRequest, RangeResponse, TxnRequest, TxnResponse,
    },
    forestay::raft::v1::Position,
};
use tokio::time::Instant;
use tonic::Status;

use super::{Member, MemoryShare, failed, list_pagination::ROWS_BYTES_MAX};
use crate::{
    engine::View,
    state_machine::{self, EtcdError, RangeOptions, auth::Access},
};

/// Up to this size a read runs on the calling thread, which is cheaper than switching threads.
const SHORT_READ_KEYS_MAX: i64 = 16;

/// Worst-case memory per byte of a response: the key-values, and a buffer that doubles while the message is encoded.
const RESPONSE_MEMORY_FACTOR: u64 = 4;

impl Member {
    /// # Errors
    /// etcd's: compacted, future revision, empty key; no leader for a linearizable read.
    pub async fn range(&self, request: RangeRequest) -> Result<RangeResponse, Status> {
        Ok(self.range_part(request, usize::MAX).await?.0)
    }

    /// Like [`Member::range`], but the response ends after about `page_bytes_max`, as if its limit were reached.
    ///
    /// # Errors
    /// As [`Member::range`].
    pub async fn range_within(&self, request: RangeRequest, page_bytes_max: usize) -> Result<RangeResponse, Status> {
        Ok(self.range_part(request, page_bytes_max).await?.0)
    }

    /// Like [`Member::range_within`]. Keep the memory share as long as the response is in memory.
    pub(crate) async fn range_part(
        &self,
        request: RangeRequest,
        page_bytes_max: usize,
    ) -> Result<(RangeResponse, Arc<MemoryShare>), Status> {
        state_machine::check_range(&request)?;
        if !request.serializable {
            self.read_barrier().await?;
        }
        let is_short = state_machine::single_key(&request.range_end);
        if is_short && request.revision <= 0 {
            return self.get_latest(&request);
        }
        let share = Arc::new(self.inner.response_memory.share());
        let (member, reserved) = (self.clone(), share.clone());
        let mut response = self
            .read_rows(is_short, move |view, position| {
                if let Err(error) =
                    member.check_access(view, position, Access::Read(&request.key, &request.range_end))?
                {
                    return Ok(Err(error));
                }
                let allow_bytes = |bytes| reserve(&reserved, is_short, bytes);
                let page_cache = &member.inner.page_cache;
                // Taken here, so that waiting requests do not hold it.
                let known = if is_short { None } else { page_cache.lock().take(&request) };
                let options = RangeOptions {
                    known,
                    page_bytes_max,
                    next_page_bytes_max: ROWS_BYTES_MAX,
                    allow_bytes: &allow_bytes,
                };
                let page = state_machine::page(view, position, &request, options)?;
                Ok(page.map(|(response, rest)| {
                    if let Some(rest) = rest {
                        page_cache.lock().insert(Instant::now(), &request, &response, rest);
                        member.inner.page_cached.notify_one();
                    }
                    response
                }))
            })
            .await??;
        response.header = response.header.map(|header| self.header(header.revision));
        Ok((response, share))
    }

    /// Reads the latest version of one key.
    fn get_latest(&self, request: &RangeRequest) -> Result<(RangeResponse, Arc<MemoryShare>), Status> {
        self.check_not_corrupt()?;
        let found = self.raft_node().applied_state().read_cached(|view, position| {
            if let Err(error) = self.check_access(view, position, Access::Read(&request.key, &request.range_end))? {
                return Ok(Err(error));
            }
            let share = self.inner.response_memory.share();
            let allow_bytes = |bytes| reserve(&share, true, bytes);
            let options = RangeOptions { allow_bytes: &allow_bytes, ..RangeOptions::default() };
            let found = state_machine::range(view, position, request, options)?;
            Ok(found.map(|response| (response, share)))
        });
        let (mut response, share) = found.map_err(failed)??;
        response.header = response.header.map(|header| self.header(header.revision));
        Ok((response, Arc::new(share)))
    }

    /// A read-only transaction needs no log entry. The memory share is as in [`Member::range_part`].
    pub(super) async fn read_txn(&self, request: TxnRequest) -> Result<(TxnResponse, Arc<MemoryShare>), Status> {
        if !state_machine::is_serializable(&request) {
            self.read_barrier().await?;
        }
        let is_short =
            request.success.len() + request.failure.len() <= SHORT_READ_KEYS_MAX as usize && only_single_keys(&request);
        let share = Arc::new(self.inner.response_memory.share());
        let (member, reserved) = (self.clone(), share.clone());
        let response = self
            .read_rows(is_short, move |view, position| {
                if let Err(error) = member.check_access(view, position, Access::Txn(&request))? {
                    return Ok(Err(error));
                }
                let allow_bytes = |bytes| reserve(&reserved, is_short, bytes);
                state_machine::read_txn(view, position, request, &allow_bytes)
            })
            .await??;
        Ok((response, share))
    }

    /// Memory of a response that cannot be refused any more, since its command is committed. Others have less.
    pub(super) fn share_of(&self, response: &TxnResponse) -> Arc<MemoryShare> {
        let share = self.inner.response_memory.share();
        share.reserve(RESPONSE_MEMORY_FACTOR * response.encoded_len() as u64);
        Arc::new(share)
    }

    /// # Errors
    /// etcd's: compacted, future revision.
    pub async fn hash_kv(&self, request: HashKvRequest) -> Result<HashKvResponse, Status> {
        let (hash, position) = self
            .read_rows(false, move |view, position| {
                Ok((state_machine::hash_kv(view, position, request.revision)?, position.clone()))
            })
            .await?;
        let hash_revision = if request.revision > 0 { request.revision } else { position.revision };
        Ok(HashKvResponse {
            header: Some(self.header(position.revision)),
            hash: hash?,
            compact_revision: position.compacted_revision,
            hash_revision,
        })
    }

    /// # Errors
    /// The rows cannot be read.
    pub async fn lease_time_to_live(&self, request: LeaseTimeToLiveRequest) -> Result<LeaseTimeToLiveResponse, Status> {
        let id = request.id;
        self.authorize(Access::Authenticated).await?;
        let lease = self.lease(id, false).await?;
        if !lease.in_force {
            return Ok(LeaseTimeToLiveResponse {
                header: Some(self.header_now()),
                id,
                ttl: -1,
                ..LeaseTimeToLiveResponse::default()
            });
        }
        let keys = if request.keys {
            self.read_barrier().await?;
            let member = self.clone();
            let keys = move |view: &dyn View, position: &Position| match member.check_access(
                view,
                position,
                Access::ReadLease(Some(id)),
            )? {
                Ok(()) => state_machine::keys_of(view, id).map(Ok),
                Err(error) => Ok(Err(error)),
            };
            self.read_rows(false, keys).await??
        } else {
            Vec::new()
        };
        Ok(LeaseTimeToLiveResponse {
            header: Some(self.header_now()),
            id,
            ttl: lease.remaining_seconds,
            granted_ttl: lease.granted_seconds,
            keys,
        })
    }

    /// # Errors
    /// No leader.
    pub async fn lease_leases(&self) -> Result<LeaseLeasesResponse, Status> {
        self.check_not_corrupt()?;
        self.read_barrier().await?;
        self.authorize(Access::ReadLease(None)).await?;
        let leases = self.inner.lessor.ids().into_iter().map(|id| LeaseStatus { id }).collect();
        Ok(LeaseLeasesResponse { header: Some(self.header_now()), leases })
    }

    /// Waits until everything acknowledged before this call is readable here.
    ///
    /// # Errors
    /// No leader was found in time, or too many reads are waiting.
    pub(crate) async fn read_barrier(&self) -> Result<(), EtcdError> {
        let _permit = self.inner.limits.admit_read()?;
        self.raft_node().read_barrier().await
    }

    /// Runs a short read on the current thread, others on a blocking thread.
    async fn read_rows<T: Send + 'static>(
        &self,
        is_short: bool,
        read: impl FnOnce(&dyn View, &Position) -> io::Result<T> + Send + 'static,
    ) -> Result<T, Status> {
        self.check_not_corrupt()?;
        let applied_state = self.raft_node().applied_state().clone();
        if is_short {
            return applied_state.read(read).map_err(failed);
        }
        let _permit = self.inner.limits.admit_read()?;
        let permit = self.inner.wide_reads.clone().acquire_owned().await.map_err(|_| EtcdError::Stopped)?;
        let reading = tokio::task::spawn_blocking(move || {
            let found = applied_state.read(read);
            drop(permit);
            found
        });
        reading.await.map_err(|error| failed(io::Error::other(error)))?.map_err(failed)
    }
}

/// Reserves the memory that this many bytes of a response need.
fn reserve(share: &MemoryShare, is_short: bool, bytes: usize) -> bool {
    let bytes = RESPONSE_MEMORY_FACTOR * bytes as u64;
    if is_short { share.reserve_short(bytes) } else { share.reserve(bytes) }
}

fn only_single_keys(txn: &TxnRequest) -> bool {
    use proto::etcdserverpb::request_op::Request;
    txn.compare.iter().all(|compare| compare.range_end.is_empty())
        && txn.success.iter().chain(&txn.failure).all(
            |op| matches!(&op.request, Some(Request::RequestRange(range)) if state_machine::single_key(&range.range_end)),
        )
}

#[cfg(test)]
mod tests {
    use proto::etcdserverpb::{PutRequest, RequestOp, request_op::Request};

    use super::*;
    use crate::{Engine, Options};

    #[tokio::test(flavor = "multi_thread")]
    async fn the_ranges_of_a_txn_share_the_budget_of_wide_reads() {
        let options = Options { engine: Engine::Memory, range_bytes_max: 10_000, ..Options::default() };
        let member = Member::start(options).await.unwrap();
        for key in ["a", "b"] {
            let put = PutRequest { key: key.into(), value: vec![b'x'; 2_000].into(), ..PutRequest::default() };
            member.put(put).await.unwrap();
        }
        let all = RangeRequest { key: "a".into(), range_end: vec![0].into(), ..RangeRequest::default() };
        let op = |request| RequestOp { request: Some(request) };
        let reads = TxnRequest { success: vec![op(Request::RequestRange(all.clone()))], ..TxnRequest::default() };
        let mut writes = reads.clone();
        writes.success.push(op(Request::RequestPut(PutRequest { key: "c".into(), ..PutRequest::default() })));
        let refused = |status: Status| assert_eq!(status.message(), EtcdError::TooManyRequests.to_string());

        // A single response may exceed the limit.
        let (_, other) = member.range_part(all.clone(), usize::MAX).await.unwrap();
        refused(member.txn(reads.clone()).await.unwrap_err());
        drop(other);
        let (_, reading) = member.txn_part(reads.clone()).await.unwrap();
        refused(member.range(all.clone()).await.unwrap_err());
        drop(reading);
        let (_, writing) = member.txn_part(writes).await.unwrap();
        refused(member.range(all.clone()).await.unwrap_err());
        drop(writing);
        assert_eq!(member.range(all).await.unwrap().count, 3);
        member.txn(reads).await.unwrap();
        member.shutdown().await.unwrap();
    }
}
