//! The Lock and Election services.

use futures::StreamExt;
use proto::{
    etcdserverpb::DeleteRangeRequest,
    v3electionpb::{
        CampaignRequest, CampaignResponse, LeaderKey, LeaderRequest, LeaderResponse, ProclaimRequest, ProclaimResponse,
        ResignRequest, ResignResponse, election_server::Election,
    },
    v3lockpb::{LockRequest, LockResponse, UnlockRequest, UnlockResponse, lock_server::Lock},
};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Request, Response, Status};

use super::{EtcdService, ResponseStream};

/// These services of etcd pass on only the text of an error. The codes that make clients try again are kept.
fn passed_on(status: Status) -> Status {
    match status.code() {
        Code::Unavailable | Code::ResourceExhausted => status,
        _ => Status::unknown(status.message()),
    }
}

async fn answer<T>(work: impl Future<Output = Result<T, Status>>) -> Result<Response<T>, Status> {
    work.await.map(Response::new).map_err(passed_on)
}

fn required(leader: Option<LeaderKey>) -> Result<LeaderKey, Status> {
    leader.ok_or_else(|| Status::unknown("\"leader\" field must be provided"))
}

#[tonic::async_trait]
impl Lock for EtcdService {
    async fn lock(&self, request: Request<LockRequest>) -> Result<Response<LockResponse>, Status> {
        answer(async {
            let (member, LockRequest { name, lease }) = self.open(request).await?;
            member.lock(name, lease).await.map(|(header, key)| LockResponse { header, key })
        })
        .await
    }

    async fn unlock(&self, request: Request<UnlockRequest>) -> Result<Response<UnlockResponse>, Status> {
        answer(async {
            let (member, UnlockRequest { key }) = self.open(request).await?;
            let deleted = member.delete_range(DeleteRangeRequest { key: key.into(), ..Default::default() }).await?;
            Ok(UnlockResponse { header: deleted.header })
        })
        .await
    }
}

#[tonic::async_trait]
impl Election for EtcdService {
    type ObserveStream = ResponseStream<LeaderResponse>;

    async fn campaign(&self, request: Request<CampaignRequest>) -> Result<Response<CampaignResponse>, Status> {
        answer(async {
            let (member, CampaignRequest { name, lease, value }) = self.open(request).await?;
            let (header, leader) = member.campaign(name, lease, value.into()).await?;
            Ok(CampaignResponse { header, leader: Some(leader) })
        })
        .await
    }

    async fn proclaim(&self, request: Request<ProclaimRequest>) -> Result<Response<ProclaimResponse>, Status> {
        answer(async {
            let (member, ProclaimRequest { leader, value }) = self.open(request).await?;
            Ok(ProclaimResponse { header: member.proclaim(&required(leader)?, value.into()).await? })
        })
        .await
    }

    async fn leader(&self, request: Request<LeaderRequest>) -> Result<Response<LeaderResponse>, Status> {
        answer(async {
            let (member, LeaderRequest { name }) = self.open(request).await?;
            let leader = member.leader(&name).await?;
            if leader.kv.is_some() { Ok(leader) } else { Err(Status::unknown("election: no leader")) }
        })
        .await
    }

    async fn observe(&self, request: Request<LeaderRequest>) -> Result<Response<Self::ObserveStream>, Status> {
        let (member, LeaderRequest { name }) = self.open(request).await.map_err(passed_on)?;
        let (to, leaders) = mpsc::channel(1);
        tokio::spawn(async move {
            tokio::select! {
                Err(status) = member.observe(&name, &to) => {
                    // The client may be gone.
                    let _ = to.send(Err(passed_on(status))).await;
                }
                () = to.closed() => {}
            }
        });
        Ok(Response::new(ReceiverStream::new(leaders).boxed()))
    }

    async fn resign(&self, request: Request<ResignRequest>) -> Result<Response<ResignResponse>, Status> {
        answer(async {
            let (member, ResignRequest { leader }) = self.open(request).await?;
            Ok(ResignResponse { header: member.resign(&required(leader)?).await? })
        })
        .await
    }
}
