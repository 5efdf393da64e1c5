//! The Cluster service: member list and membership changes.

use proto::{
    etcdserverpb::{
        MemberAddRequest, MemberAddResponse, MemberListRequest, MemberListResponse, MemberPromoteRequest,
        MemberPromoteResponse, MemberRemoveRequest, MemberRemoveResponse, MemberUpdateRequest, MemberUpdateResponse,
        cluster_server::Cluster,
    },
    forestay::raft::v1::change_members_request::Change,
};
use tonic::{Request, Response, Status};

use super::EtcdService;
use crate::state_machine::auth::Access;

#[tonic::async_trait]
impl Cluster for EtcdService {
    async fn member_list(&self, request: Request<MemberListRequest>) -> Result<Response<MemberListResponse>, Status> {
        if self.admit(request, Access::Authenticated).await?.linearizable {
            self.member.read_barrier().await?;
        }
        let members = self.member.members()?;
        Ok(Response::new(MemberListResponse { header: Some(self.member.header_of_members()), members }))
    }

    async fn member_add(&self, request: Request<MemberAddRequest>) -> Result<Response<MemberAddResponse>, Status> {
        let request = self.admit(request, Access::Root).await?;
        let id = self.member.add_member(request.peer_ur_ls, request.is_learner).await?;
        let members = self.member.members()?;
        let member = members.iter().find(|member| member.id == id).cloned();
        Ok(Response::new(MemberAddResponse { header: Some(self.member.header_of_members()), member, members }))
    }

    async fn member_remove(
        &self,
        request: Request<MemberRemoveRequest>,
    ) -> Result<Response<MemberRemoveResponse>, Status> {
        let request = self.admit(request, Access::Root).await?;
        self.member.change_members(Change::Remove(request.id)).await?;
        let members = self.member.members()?;
        Ok(Response::new(MemberRemoveResponse { header: Some(self.member.header_of_members()), members }))
    }

    async fn member_update(
        &self,
        request: Request<MemberUpdateRequest>,
    ) -> Result<Response<MemberUpdateResponse>, Status> {
        let request = self.admit(request, Access::Root).await?;
        self.member.update_member(request.id, request.peer_ur_ls).await?;
        let members = self.member.members()?;
        Ok(Response::new(MemberUpdateResponse { header: Some(self.member.header_of_members()), members }))
    }

    async fn member_promote(
        &self,
        request: Request<MemberPromoteRequest>,
    ) -> Result<Response<MemberPromoteResponse>, Status> {
        let request = self.admit(request, Access::Root).await?;
        self.member.change_members(Change::Promote(request.id)).await?;
        let members = self.member.members()?;
        Ok(Response::new(MemberPromoteResponse { header: Some(self.member.header_of_members()), members }))
    }
}
