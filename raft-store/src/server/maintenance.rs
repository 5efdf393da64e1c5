//! The Maintenance service: status, hashes, alarms, snapshots. Defragment does nothing, since RocksDB needs no
//! defragmentation.

use proto::etcdserverpb::{
    AlarmRequest, AlarmResponse, DefragmentRequest, DefragmentResponse, DowngradeRequest, DowngradeResponse,
    HashKvRequest, HashKvResponse, HashRequest, HashResponse, MoveLeaderRequest, MoveLeaderResponse, SnapshotRequest,
    SnapshotResponse, StatusRequest, StatusResponse, alarm_request::AlarmAction, maintenance_server::Maintenance,
};
use tonic::{Request, Response, Status};

use super::{EtcdService, ResponseStream, unimplemented};
use crate::state_machine::auth::Access;

#[tonic::async_trait]
impl Maintenance for EtcdService {
    type SnapshotStream = ResponseStream<SnapshotResponse>;

    async fn status(&self, request: Request<StatusRequest>) -> Result<Response<StatusResponse>, Status> {
        self.admit(request, Access::Authenticated).await?;
        Ok(Response::new(self.member.status().await?))
    }

    async fn alarm(&self, request: Request<AlarmRequest>) -> Result<Response<AlarmResponse>, Status> {
        let access = if request.get_ref().action() == AlarmAction::Get { Access::Authenticated } else { Access::Root };
        Ok(Response::new(self.member.alarm(self.admit(request, access).await?).await?))
    }

    async fn defragment(&self, request: Request<DefragmentRequest>) -> Result<Response<DefragmentResponse>, Status> {
        self.admit(request, Access::Root).await?;
        Ok(Response::new(DefragmentResponse::default()))
    }

    async fn hash(&self, request: Request<HashRequest>) -> Result<Response<HashResponse>, Status> {
        self.admit(request, Access::Root).await?;
        let hashed = self.member.hash_kv(HashKvRequest::default()).await?;
        Ok(Response::new(HashResponse { header: hashed.header, hash: hashed.hash }))
    }

    async fn hash_kv(&self, request: Request<HashKvRequest>) -> Result<Response<HashKvResponse>, Status> {
        Ok(Response::new(self.member.hash_kv(self.admit(request, Access::Root).await?).await?))
    }

    async fn snapshot(&self, request: Request<SnapshotRequest>) -> Result<Response<Self::SnapshotStream>, Status> {
        self.admit(request, Access::Root).await?;
        Ok(Response::new(Box::pin(self.member.snapshot().await?)))
    }

    async fn move_leader(&self, request: Request<MoveLeaderRequest>) -> Result<Response<MoveLeaderResponse>, Status> {
        self.member.move_leader(self.admit(request, Access::Root).await?.target_id).await?;
        Ok(Response::new(MoveLeaderResponse::default()))
    }

    async fn downgrade(&self, request: Request<DowngradeRequest>) -> Result<Response<DowngradeResponse>, Status> {
        self.admit(request, Access::Root).await?;
        Err(unimplemented("Downgrade"))
    }
}
