//! The KV service: Range, Put, DeleteRange, Txn, Compact.

use futures::stream;
use proto::etcdserverpb::{
    CompactionRequest, CompactionResponse, DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse,
    RangeRequest, RangeResponse, RangeStreamResponse, TxnRequest, TxnResponse, kv_server::Kv, range_request::SortOrder,
};
use tonic::{Request, Response, Status};

use super::{EtcdService, ResponseStream, unimplemented};
use crate::{
    member::Member,
    state_machine::{self, EtcdError, auth::Access},
};

/// Maximum keys per part of a RangeStream.
const PART: i64 = 500;

/// Maximum bytes per part, so that a stream needs little memory.
const PART_BYTES: usize = 1 << 20;

#[tonic::async_trait]
impl Kv for EtcdService {
    type RangeStreamStream = ResponseStream<RangeStreamResponse>;

    async fn range(&self, request: Request<RangeRequest>) -> Result<Response<RangeResponse>, Status> {
        let (member, request) = self.open(request).await?;
        if !request.serializable && member.raft_node().is_learner() {
            return Err(EtcdError::NotForLearner.into());
        }
        let (found, share) = member.range_part(request, usize::MAX).await?;
        let mut response = Response::new(found);
        response.extensions_mut().insert(share);
        Ok(response)
    }

    async fn range_stream(&self, request: Request<RangeRequest>) -> Result<Response<Self::RangeStreamStream>, Status> {
        let (member, request) = self.open(request).await?;
        let plain = request.sort_order() == SortOrder::None
            && request.sort_target == 0
            && request.min_mod_revision == 0
            && request.max_mod_revision == 0
            && request.min_create_revision == 0
            && request.max_create_revision == 0;
        if !plain {
            return Err(unimplemented("a sorted or filtered RangeStream"));
        }
        let parts = Parts { member, left: (request.limit > 0).then_some(request.limit), next: Some(request), sent: 0 };
        let parts = stream::try_unfold(parts, |parts| async move { parts.next().await });
        Ok(Response::new(Box::pin(parts)))
    }

    async fn put(&self, request: Request<PutRequest>) -> Result<Response<PutResponse>, Status> {
        let (member, request) = self.open(request).await?;
        Ok(Response::new(member.put(request).await?))
    }

    async fn delete_range(
        &self,
        request: Request<DeleteRangeRequest>,
    ) -> Result<Response<DeleteRangeResponse>, Status> {
        let (member, request) = self.open(request).await?;
        Ok(Response::new(member.delete_range(request).await?))
    }

    async fn txn(&self, request: Request<TxnRequest>) -> Result<Response<TxnResponse>, Status> {
        let (member, request) = self.open(request).await?;
        let (answer, share) = member.txn_part(request).await?;
        let mut response = Response::new(answer);
        if let Some(share) = share {
            response.extensions_mut().insert(share);
        }
        Ok(response)
    }

    async fn compact(&self, request: Request<CompactionRequest>) -> Result<Response<CompactionResponse>, Status> {
        let request = self.admit(request, Access::Root).await?;
        Ok(Response::new(self.member.compaction(request).await?))
    }
}

/// A range that is read in parts at one revision. The last part has header, count and `more`.
struct Parts {
    member: Member,
    next: Option<RangeRequest>,
    left: Option<i64>,
    sent: i64,
}

impl Parts {
    async fn next(mut self) -> Result<Option<(RangeStreamResponse, Parts)>, Status> {
        let Some(mut request) = self.next.take() else { return Ok(None) };
        request.limit = self.left.map_or(PART, |left| left.min(PART));
        // Parts are small and sent one at a time, so they need no memory share.
        let (mut part, _) = self.member.range_part(request.clone(), PART_BYTES).await?;
        let revision = part.header.as_ref().map_or(0, |header| header.revision);
        let found = part.kvs.len() as i64;
        self.left = self.left.map(|left| left - found);
        self.sent += found;
        if part.more
            && self.left != Some(0)
            && let Some(last) = part.kvs.last()
        {
            let key = state_machine::next_key(&last.key);
            // Later parts use the revision of the first one.
            let revision = if request.revision > 0 { request.revision } else { revision };
            self.next = Some(RangeRequest { key, revision, serializable: true, ..request });
            (part.header, part.more, part.count) = (None, false, 0);
        } else {
            part.count += self.sent - found;
        }
        Ok(Some((RangeStreamResponse { range_response: Some(part) }, self)))
    }
}
