//! Calls of scheduler and controllers to the API server in their process, without a socket, TLS and HTTP/2 (design 0040). They are
//! authorized, limited and audited like those of a connection.

use std::{
    net::{Ipv4Addr, SocketAddr},
    sync::Arc,
};

use api_client::Client;
use apiserver::{WeakServer, auth::authentication};
use axum::body::Body;
use futures::FutureExt;
use http::Request;
use parking_lot::RwLock;
use process_runtime::{grpc::ConnectInfo, tls::Peer};
use tokio_util::task::AbortOnDropHandle;
use tonic::Status;

/// The API server of this process, once it has one. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct LocalApi(Arc<RwLock<Option<WeakServer>>>);

impl LocalApi {
    pub(crate) fn set(&self, server: WeakServer) {
        *self.0.write() = Some(server);
    }

    /// Makes `client` call that server as the subject of its certificate. Without a server it keeps its connection.
    pub(crate) fn attach(&self, client: Client, subject: Option<Peer>) -> Client {
        let Some(server) = self.0.read().clone() else { return client };
        let user = authentication::of_certificate(subject.as_ref());
        let info =
            ConnectInfo { address: SocketAddr::from((Ipv4Addr::LOCALHOST, 0)), peer: subject, certificate: None };
        client.with_handler(Arc::new(move |request: Request<tonic::body::Body>| {
            let Some(server) = server.upgrade().filter(|server| !server.api().shutdown.is_triggered()) else {
                return std::future::ready(Err(Status::unavailable("the API server has stopped"))).boxed();
            };
            let (mut request, user) = (request.map(Body::new), user.clone());
            request.extensions_mut().insert(info.clone());
            request.extensions_mut().insert(apiserver::api::state::InProcess);
            // As with a connection, a call has a task of its own, which ends when the caller leaves.
            let answer = AbortOnDropHandle::new(tokio::spawn(async move { server.answer_as(user, request).await }));
            let answer = answer.map(|answer| answer.map_err(|error| Status::internal(error.to_string())));
            answer.map(|answer| Ok(answer?.map(tonic::body::Body::new))).boxed()
        }))
    }
}

#[cfg(test)]
mod tests {
    use api_client::Selection;
    use apiserver::{Options, Server, storage::testing::MemoryStore};
    use proto::k8s::core::v1::{Pod, Secret};
    use tonic::transport::Endpoint;

    use super::*;

    #[tokio::test]
    async fn a_role_needs_no_connection_and_has_only_its_own_rights() {
        let server = Server::new(Options::default(), Arc::new(MemoryStore::new()));
        server.start().await;
        let (local, mut revisions) = (LocalApi::default(), server.api().watch_cache.subscribe());
        local.set(server.downgrade());
        let client = Client::from_channel(Endpoint::from_static("unix:///nonexistent").connect_lazy());
        let scheduler = Peer { common_name: "system:kube-scheduler".into(), organizations: Vec::new() };
        let client = local.attach(client, Some(scheduler));

        // Until the default roles are stored.
        while let Err(error) = client.list::<Pod>("", Selection::default()).await {
            assert_eq!(error.status().code, 403, "{error}");
            revisions.changed().await.unwrap();
        }
        let refusal = client.list::<Secret>("", Selection::default()).await.unwrap_err();
        assert!(refusal.to_string().contains(r#"User "system:kube-scheduler" cannot list"#), "{refusal}");

        server.stop().await;
        assert_eq!(client.list::<Pod>("", Selection::default()).await.unwrap_err().status().code, 503);
    }
}
