//! The peer listener of a member that has stopped because its cluster continues elsewhere, after a recovery or a
//! restore. It refuses every request, and says where: so members that do not reach the successor learn of it too.

use std::{
    convert::Infallible,
    future::{Ready, ready},
    task::{Context, Poll},
};

use process_runtime::{file_descriptors::Share, shutdown::Shutdown};
use prost::Message;
use proto::forestay::raft::v1::{MembersResponse, Successor, raft_server::RaftServer};
use tokio::net::TcpListener;
use tonic::{
    Code, Status,
    body::Body,
    codegen::{Service, http},
    server::NamedService,
    transport::Server,
};

use super::peer::PeerService;
use crate::{Peering, metrics::Traffic};

/// Answers every request with this status.
#[derive(Clone)]
struct ReplacedService(Status);

impl Service<http::Request<Body>> for ReplacedService {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Ready<Result<http::Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: http::Request<Body>) -> Self::Future {
        ready(Ok(self.0.clone().into_http()))
    }
}

impl NamedService for ReplacedService {
    const NAME: &'static str = <RaftServer<PeerService> as NamedService>::NAME;
}

/// What a replaced member says about itself, if the status comes from one.
pub fn answer_in(status: &Status) -> Option<MembersResponse> {
    MembersResponse::decode(status.details()).ok().filter(|answer| answer.successor.is_some())
}

/// Serves until `shutdown`, as a former member of the cluster `cluster_id`.
///
/// # Errors
/// An address is in use, certificates are missing, or the server fails.
pub async fn serve_as_replaced(
    peering: &Peering,
    cluster_id: u64,
    successor: Successor,
    shutdown: Shutdown,
) -> anyhow::Result<()> {
    let text =
        format!("this member has stopped: its cluster is now running on {} ({})", successor.name, successor.peer_url);
    let answer = MembersResponse { cluster_id, successor: Some(successor), ..MembersResponse::default() };
    let service = ReplacedService(Status::with_details(Code::FailedPrecondition, text, answer.encode_to_vec().into()));
    let (traffic, mut serving) = (Traffic::default(), Vec::new());
    for (listener, tls) in peering.listen()? {
        let (server, listener) = (Server::builder().add_service(service.clone()), TcpListener::from_std(listener)?);
        serving.push(super::until_stopped(server, listener, tls, Share::Peers, &traffic, shutdown.clone()));
    }
    futures::future::try_join_all(serving).await?;
    Ok(())
}
