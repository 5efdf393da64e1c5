//! The Lease service: grant, revoke, keep-alive, time-to-live, list.

use futures::StreamExt;
use process_runtime::long_running::until_shutdown;
use proto::etcdserverpb::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest, LeaseKeepAliveResponse, LeaseLeasesRequest,
    LeaseLeasesResponse, LeaseRevokeRequest, LeaseRevokeResponse, LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
    lease_server::Lease,
};
use tonic::{Code, Request, Response, Status, Streaming};

use super::{EtcdService, ResponseStream};
use crate::state_machine::EtcdError;

#[tonic::async_trait]
impl Lease for EtcdService {
    type LeaseKeepAliveStream = ResponseStream<LeaseKeepAliveResponse>;

    async fn lease_grant(&self, request: Request<LeaseGrantRequest>) -> Result<Response<LeaseGrantResponse>, Status> {
        let (member, request) = self.open(request).await?;
        Ok(Response::new(member.grant(request).await?))
    }

    async fn lease_revoke(
        &self,
        request: Request<LeaseRevokeRequest>,
    ) -> Result<Response<LeaseRevokeResponse>, Status> {
        let (member, request) = self.open(request).await?;
        Ok(Response::new(member.revoke(request).await?))
    }

    async fn lease_keep_alive(
        &self,
        request: Request<Streaming<LeaseKeepAliveRequest>>,
    ) -> Result<Response<Self::LeaseKeepAliveStream>, Status> {
        let (member, credentials) = (self.member.clone(), self.credentials(&request));
        let shutdown = member.until_shutdown();
        let renewals = request.into_inner().then(move |request| {
            let (member, credentials) = (member.clone(), credentials.clone());
            async move {
                let id = request?.id;
                let member = member.on_behalf_of(credentials).await?;
                let ttl = match member.lease_keep_alive(id).await {
                    Ok(ttl) => ttl,
                    // As in etcd, a TTL of 0 says that the lease is gone, and the stream continues for other leases.
                    Err(status) if status.code() == Code::NotFound => 0,
                    Err(status) => return Err(status),
                };
                Ok(LeaseKeepAliveResponse { header: Some(member.header_now()), id, ttl })
            }
        });
        // etcd's clients then reconnect to another member.
        let stopped = || Err(EtcdError::Stopped.into());
        Ok(Response::new(Box::pin(until_shutdown(renewals, shutdown, stopped))))
    }

    async fn lease_time_to_live(
        &self,
        request: Request<LeaseTimeToLiveRequest>,
    ) -> Result<Response<LeaseTimeToLiveResponse>, Status> {
        let (member, request) = self.open(request).await?;
        Ok(Response::new(member.lease_time_to_live(request).await?))
    }

    async fn lease_leases(
        &self,
        request: Request<LeaseLeasesRequest>,
    ) -> Result<Response<LeaseLeasesResponse>, Status> {
        Ok(Response::new(self.open(request).await?.0.lease_leases().await?))
    }
}
