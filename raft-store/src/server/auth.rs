//! The Auth service: users, roles and tokens.

use proto::{
    etcdserverpb::{self as pb, ResponseHeader, auth_server::Auth},
    forestay::raft::v1::auth_change::Change,
};
use tonic::{Request, Response, Status};

use super::EtcdService;

type Answer<T> = Result<Response<T>, Status>;

impl EtcdService {
    async fn change<T>(&self, request: Request<T>, change: fn(T) -> Change) -> Result<Option<ResponseHeader>, Status> {
        let (member, message) = self.open(request).await?;
        let change = change(message);
        let (what, name) = describe(&change);
        member.change_auth(change).await?;
        tracing::info!(?name, "{what}");
        Ok(self.header())
    }

    fn header(&self) -> Option<ResponseHeader> {
        Some(self.member.header_now())
    }
}

/// For the log: what was done, and to which user or role.
fn describe(change: &Change) -> (&'static str, String) {
    let (what, name): (_, &str) = match change {
        Change::Enable(_) => ("authentication enabled", ""),
        Change::Disable(_) => ("authentication disabled", ""),
        Change::UserAdd(it) => ("user added", &it.name),
        Change::UserDelete(it) => ("user deleted", &it.name),
        Change::UserChangePassword(it) => ("user password changed", &it.name),
        Change::UserGrantRole(it) => ("role granted to a user", &it.user),
        Change::UserRevokeRole(it) => ("role revoked from a user", &it.name),
        Change::RoleAdd(it) => ("role added", &it.name),
        Change::RoleDelete(it) => ("role deleted", &it.role),
        Change::RoleGrantPermission(it) => ("permission granted to a role", &it.name),
        Change::RoleRevokePermission(it) => ("permission revoked from a role", &it.role),
        Change::IssueToken(_) => ("token issued", ""),
    };
    (what, name.to_owned())
}

#[tonic::async_trait]
impl Auth for EtcdService {
    async fn authenticate(&self, request: Request<pb::AuthenticateRequest>) -> Answer<pb::AuthenticateResponse> {
        let pb::AuthenticateRequest { name, password } = request.into_inner();
        let token = self.member.authenticate(name, password).await?;
        Ok(Response::new(pb::AuthenticateResponse { header: self.header(), token }))
    }

    async fn auth_status(&self, request: Request<pb::AuthStatusRequest>) -> Answer<pb::AuthStatusResponse> {
        let state = self.open(request).await?.0.auth_state().await?;
        let (enabled, auth_revision) = (state.is_enabled, state.changes + 1);
        Ok(Response::new(pb::AuthStatusResponse { header: self.header(), enabled, auth_revision }))
    }

    async fn user_get(&self, request: Request<pb::AuthUserGetRequest>) -> Answer<pb::AuthUserGetResponse> {
        let (member, wanted) = self.open(request).await?;
        let roles = member.roles_of(&wanted.name).await?;
        Ok(Response::new(pb::AuthUserGetResponse { header: self.header(), roles }))
    }

    async fn user_list(&self, request: Request<pb::AuthUserListRequest>) -> Answer<pb::AuthUserListResponse> {
        let users = self.open(request).await?.0.user_names().await?;
        Ok(Response::new(pb::AuthUserListResponse { header: self.header(), users }))
    }

    async fn role_get(&self, request: Request<pb::AuthRoleGetRequest>) -> Answer<pb::AuthRoleGetResponse> {
        let (member, wanted) = self.open(request).await?;
        let perm = member.permissions_of(&wanted.role).await?;
        Ok(Response::new(pb::AuthRoleGetResponse { header: self.header(), perm }))
    }

    async fn role_list(&self, request: Request<pb::AuthRoleListRequest>) -> Answer<pb::AuthRoleListResponse> {
        let roles = self.open(request).await?.0.role_names().await?;
        Ok(Response::new(pb::AuthRoleListResponse { header: self.header(), roles }))
    }

    async fn auth_enable(&self, request: Request<pb::AuthEnableRequest>) -> Answer<pb::AuthEnableResponse> {
        Ok(Response::new(pb::AuthEnableResponse { header: self.change(request, Change::Enable).await? }))
    }

    async fn auth_disable(&self, request: Request<pb::AuthDisableRequest>) -> Answer<pb::AuthDisableResponse> {
        Ok(Response::new(pb::AuthDisableResponse { header: self.change(request, Change::Disable).await? }))
    }

    async fn user_add(&self, request: Request<pb::AuthUserAddRequest>) -> Answer<pb::AuthUserAddResponse> {
        Ok(Response::new(pb::AuthUserAddResponse { header: self.change(request, Change::UserAdd).await? }))
    }

    async fn user_delete(&self, request: Request<pb::AuthUserDeleteRequest>) -> Answer<pb::AuthUserDeleteResponse> {
        Ok(Response::new(pb::AuthUserDeleteResponse { header: self.change(request, Change::UserDelete).await? }))
    }

    async fn user_change_password(
        &self,
        request: Request<pb::AuthUserChangePasswordRequest>,
    ) -> Answer<pb::AuthUserChangePasswordResponse> {
        Ok(Response::new(pb::AuthUserChangePasswordResponse {
            header: self.change(request, Change::UserChangePassword).await?,
        }))
    }

    async fn user_grant_role(
        &self,
        request: Request<pb::AuthUserGrantRoleRequest>,
    ) -> Answer<pb::AuthUserGrantRoleResponse> {
        Ok(Response::new(pb::AuthUserGrantRoleResponse { header: self.change(request, Change::UserGrantRole).await? }))
    }

    async fn user_revoke_role(
        &self,
        request: Request<pb::AuthUserRevokeRoleRequest>,
    ) -> Answer<pb::AuthUserRevokeRoleResponse> {
        Ok(Response::new(pb::AuthUserRevokeRoleResponse {
            header: self.change(request, Change::UserRevokeRole).await?,
        }))
    }

    async fn role_add(&self, request: Request<pb::AuthRoleAddRequest>) -> Answer<pb::AuthRoleAddResponse> {
        Ok(Response::new(pb::AuthRoleAddResponse { header: self.change(request, Change::RoleAdd).await? }))
    }

    async fn role_delete(&self, request: Request<pb::AuthRoleDeleteRequest>) -> Answer<pb::AuthRoleDeleteResponse> {
        Ok(Response::new(pb::AuthRoleDeleteResponse { header: self.change(request, Change::RoleDelete).await? }))
    }

    async fn role_grant_permission(
        &self,
        request: Request<pb::AuthRoleGrantPermissionRequest>,
    ) -> Answer<pb::AuthRoleGrantPermissionResponse> {
        Ok(Response::new(pb::AuthRoleGrantPermissionResponse {
            header: self.change(request, Change::RoleGrantPermission).await?,
        }))
    }

    async fn role_revoke_permission(
        &self,
        request: Request<pb::AuthRoleRevokePermissionRequest>,
    ) -> Answer<pb::AuthRoleRevokePermissionResponse> {
        Ok(Response::new(pb::AuthRoleRevokePermissionResponse {
            header: self.change(request, Change::RoleRevokePermission).await?,
        }))
    }
}
