//! The bootstrap listener: answers peers while this member finds out whether it is new.
//!
//! All initial members ask each other at the same time whether they know one another. Each has to hear that the other
//! is new as well.

use std::{
    convert::Infallible,
    future::{Ready, ready},
    task::{Context, Poll},
};

use process_runtime::{file_descriptors::Share, shutdown::Shutdown};
use proto::forestay::raft::v1::raft_server::RaftServer;
use tokio::net::TcpListener;
use tonic::{
    Code, Status,
    body::Body,
    codegen::{Service, http},
    server::NamedService,
    transport::Server,
};

use super::peer::PeerService;
use crate::{member::Listener, metrics::Traffic};

/// Part of the peer protocol: members of all versions compare this text.
const NEW: &str = "this member is new, too";

/// Answers every request with the status "new".
#[derive(Clone)]
struct BootstrapService;

impl Service<http::Request<Body>> for BootstrapService {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Ready<Result<http::Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: http::Request<Body>) -> Self::Future {
        ready(Ok(Status::aborted(NEW).into_http()))
    }
}

impl NamedService for BootstrapService {
    const NAME: &'static str = <RaftServer<PeerService> as NamedService>::NAME;
}

/// Whether a status comes from a bootstrap listener.
pub fn is_new(status: &Status) -> bool {
    status.code() == Code::Aborted && status.message() == NEW
}

/// Serves until `shutdown`, on sockets that the member uses afterwards.
///
/// # Errors
/// A socket cannot be duplicated.
pub fn open(listeners: &[Listener], shutdown: &Shutdown) -> std::io::Result<()> {
    for (listener, tls) in listeners {
        let (listener, tls, shutdown) = (TcpListener::from_std(listener.try_clone()?)?, tls.clone(), shutdown.clone());
        tokio::spawn(async move {
            let server = Server::builder().add_service(BootstrapService);
            if let Err(error) =
                super::until_stopped(server, listener, tls, Share::Peers, &Traffic::default(), shutdown).await
            {
                tracing::warn!(%error, "the bootstrap listener has failed; other new members may be left waiting for this member");
            }
        });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_member_of_a_released_version_is_recognized() {
        assert!(is_new(&Status::aborted("this member is new, too")));
    }
}
