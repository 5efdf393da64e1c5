//! The etcd v3 API over gRPC, and etcd's HTTP endpoints on the same port. The services translate requests for
//! [`Member`] and contain no logic of their own.

mod auth;
mod authority;
pub mod bootstrap_listener;
mod cluster;
mod credentials;
mod election;
mod gateway;
mod health;
mod http;
mod kv;
mod lease;
mod maintenance;
mod middleware;
mod peer;
mod peer_auth;
pub mod replaced_listener;
mod snapshot_receiver;
mod watch;

use std::{io, pin::Pin, sync::Arc, time::Duration};

use anyhow::Context;
use axum::{body::Body, middleware::map_response, response::Response};
use futures::{Stream, StreamExt, future::BoxFuture, future::ready};
use process_runtime::{
    file_descriptors::{self, Share},
    long_running::grpc_until_shutdown,
    shutdown::Shutdown,
    write_coalescing::CoalescedWrites,
};
use proto::{
    etcdserverpb::{
        auth_server::AuthServer, cluster_server::ClusterServer, kv_server::KvServer, lease_server::LeaseServer,
        maintenance_server::MaintenanceServer, watch_server::WatchServer,
    },
    v3electionpb::election_server::ElectionServer,
    v3lockpb::lock_server::LockServer,
};
use tokio::net::{TcpListener, TcpStream};
use tonic::{
    Status,
    codegen::http::HeaderMap,
    server::NamedService,
    service::{Routes, RoutesBuilder},
    transport::{
        Server,
        server::{Router, TcpIncoming},
    },
};
use tonic_health::{ServingStatus, server::HealthReporter};

pub(crate) use peer::PeerService;
pub use rustls::ServerConfig;

use self::{authority::UrlAuthority, middleware::ServiceMiddleware};
use crate::{member::Member, metrics::Traffic, state_machine::EtcdError};

/// Allowed size of a message beyond the request limit; etcd's value.
const OVERHEAD_BYTES: usize = 512 << 10;

/// Anybody may send a password, and many may wait to be checked.
const AUTH_REQUEST_BYTES_MAX: usize = 256 << 10;

/// A streamed response.
type ResponseStream<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

/// Implements all of etcd's gRPC services for one member.
#[derive(Clone)]
struct EtcdService {
    member: Member,
}

impl Member {
    /// Serves etcd's API until the member is shut down, with TLS if it is configured.
    ///
    /// # Errors
    /// The listener fails.
    pub fn serve(&self, listener: TcpListener, tls: Option<Arc<ServerConfig>>) -> BoxFuture<'_, anyhow::Result<()>> {
        Box::pin(async move {
            let routes = self.routes().await;
            let shutdown = self.until_shutdown();
            let server = Server::builder()
                .http2_keepalive_interval(Some(Duration::from_secs(10)))
                .initial_stream_window_size(1 << 20)
                .initial_connection_window_size(4 << 20)
                .tcp_nodelay(true)
                .accept_http1(true)
                .add_routes(routes);
            let serving = until_stopped(server, listener, tls, Share::Clients, &self.metrics().clients, shutdown);
            serving.await.context("cannot serve client requests")
        })
    }

    /// Serves only health and metrics, for probes without a client certificate.
    ///
    /// # Errors
    /// The listener fails.
    pub fn serve_metrics(
        &self,
        listener: TcpListener,
        tls: Option<Arc<ServerConfig>>,
    ) -> BoxFuture<'_, anyhow::Result<()>> {
        Box::pin(async move {
            let server = Server::builder().accept_http1(true).add_routes(Routes::from(http::routes(self.clone())));
            let shutdown = self.until_shutdown();
            let serving = until_stopped(server, listener, tls, Share::Clients, &self.metrics().clients, shutdown);
            serving.await.context("cannot serve metrics")
        })
    }

    async fn routes(&self) -> Routes {
        let service = EtcdService { member: self.clone() };
        let bytes_max = self.options().request_bytes_max + OVERHEAD_BYTES;
        let (health, health_service) = tonic_health::server::health_reporter();
        set_health(&health, ServingStatus::Serving).await;
        tokio::spawn(follow_health(self.clone(), health));
        let reflection = process_runtime::reflection::Reflection::new(proto::DESCRIPTORS);
        let kv =
            KvServer::new(service.clone()).max_decoding_message_size(bytes_max).max_encoding_message_size(usize::MAX);
        let watch = WatchServer::new(service.clone())
            .max_decoding_message_size(bytes_max)
            .max_encoding_message_size(usize::MAX);
        let auth = AuthServer::new(service.clone()).max_decoding_message_size(AUTH_REQUEST_BYTES_MAX);
        let election = ElectionServer::new(service.clone()).max_decoding_message_size(bytes_max);
        // Health watches are unbounded streams: end them at shutdown.
        let shutdown = self.until_shutdown();
        let ending =
            move |answer: Response| ready(answer.map(|body| Body::new(grpc_until_shutdown(body, shutdown.clone()))));
        let mut other_services = RoutesBuilder::from(axum::Router::new());
        other_services.add_service(health_service).add_service(reflection);
        let other_services = other_services.routes().into_axum_router().layer(map_response(ending));
        let mut routes = RoutesBuilder::from(http::routes(self.clone()).merge(other_services));
        routes
            .add_service(ServiceMiddleware::guarded(self, kv))
            .add_service(ServiceMiddleware::guarded(self, watch))
            .add_service(ServiceMiddleware::guarded(self, LeaseServer::new(service.clone())))
            .add_service(ServiceMiddleware::guarded(self, ClusterServer::new(service.clone())))
            .add_service(ServiceMiddleware::guarded(self, auth))
            .add_service(ServiceMiddleware::guarded(self, election))
            .add_service(ServiceMiddleware::guarded(self, LockServer::new(service.clone())))
            .add_service(ServiceMiddleware::unguarded(self, MaintenanceServer::new(service)));
        let routes = routes.routes();
        if !self.options().grpc_gateway {
            return routes;
        }
        let gateway = gateway::routes(routes.clone(), bytes_max);
        Routes::from(routes.into_axum_router().merge(gateway))
    }
}

/// Sets the status of the services that etcd reports: the whole server (empty name) and KV.
async fn set_health(health: &HealthReporter, status: ServingStatus) {
    for service in ["", <KvServer<EtcdService> as NamedService>::NAME] {
        health.set_service_status(service, status).await;
    }
}

/// Updates gRPC's health service: a member with a corrupt state is not serving.
async fn follow_health(member: Member, health: HealthReporter) {
    let (shutdown, mut corrupt) = (member.until_shutdown(), member.is_corrupt());
    loop {
        let is_corrupt = *corrupt.borrow_and_update();
        set_health(&health, if is_corrupt { ServingStatus::NotServing } else { ServingStatus::Serving }).await;
        tokio::select! {
            Ok(()) = corrupt.changed() => {}
            () = shutdown.triggered() => return set_health(&health, ServingStatus::NotServing).await,
        }
    }
}

/// Serves connections of `listener` until `shutdown`, with mutual TLS if it is configured.
async fn until_stopped(
    server: Router,
    listener: TcpListener,
    tls: Option<Arc<ServerConfig>>,
    share: Share,
    traffic: &Traffic,
    shutdown: Shutdown,
) -> Result<(), tonic::transport::Error> {
    let stop = shutdown.clone();
    let stop = async move { stop.triggered().await };
    match tls {
        Some(tls) => {
            let incoming = process_runtime::grpc::accept_for(share, listener, tls, shutdown);
            let incoming =
                incoming.map(|accepted| accepted.map(|io| CoalescedWrites::of(UrlAuthority::of(traffic.of(io)))));
            server.serve_with_incoming_shutdown(incoming, stop).await
        }
        None => {
            let incoming = TcpIncoming::from(listener).with_nodelay(Some(true));
            let admits = move |accepted: &io::Result<TcpStream>| {
                ready(accepted.as_ref().is_ok_and(|stream| file_descriptors::admits(share, stream)))
            };
            let incoming = incoming.filter(admits);
            let incoming =
                incoming.map(|accepted| accepted.map(|io| CoalescedWrites::of(UrlAuthority::of(traffic.of(io)))));
            server.serve_with_incoming_shutdown(incoming, stop).await
        }
    }
}

/// Refuses requests while this member's state is corrupt and, for clients that ask for it, while there is no leader.
#[derive(Clone)]
struct MemberGuard {
    member: Member,
}

impl MemberGuard {
    fn admit(&self, headers: &HeaderMap) -> Result<(), EtcdError> {
        self.member.check_not_corrupt()?;
        if wants_leader(headers) && self.member.raft_node().leader().is_none() {
            // A stopping member has no leader either, but etcd's clients end their watches on that error.
            let is_stopping = self.member.until_shutdown().is_triggered();
            return Err(if is_stopping { EtcdError::Stopped } else { EtcdError::NoLeader });
        }
        Ok(())
    }
}

/// The `hasleader` metadata: the client wants an error instead of waiting for a leader.
fn wants_leader(headers: &HeaderMap) -> bool {
    headers.get("hasleader").is_some_and(|value| value == "true")
}

/// The error for parts of etcd's API that are not implemented.
fn unimplemented(what: &str) -> Status {
    Status::unimplemented(format!("etcdserver: {what} is not served by this store"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Engine, Options};

    #[tokio::test(flavor = "multi_thread")]
    async fn a_stopping_member_does_not_report_a_missing_leader() {
        let member = Member::start(Options { engine: Engine::Memory, ..Options::default() }).await.unwrap();
        let headers = HeaderMap::from_iter([("hasleader".parse().unwrap(), "true".parse().unwrap())]);
        let guard = MemberGuard { member: member.clone() };
        assert_eq!(guard.admit(&headers), Ok(()));
        member.shutdown().await.unwrap();
        eventually::eventually("the request is refused", async || guard.admit(&headers).is_err()).await;
        assert_eq!(guard.admit(&headers), Err(EtcdError::Stopped));
    }
}
