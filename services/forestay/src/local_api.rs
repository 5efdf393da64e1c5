//! Connects scheduler and controllers to the API server in their process, for typed calls (design 0075).

use std::sync::Arc;

use api_client::Client;
use apiserver::{WeakServer, auth::authentication};
use parking_lot::RwLock;
use process_runtime::tls::Peer;

/// The API server of this process, once it has one. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct LocalApi(Arc<RwLock<Option<WeakServer>>>);

impl LocalApi {
    pub(crate) fn set(&self, server: WeakServer) {
        *self.0.write() = Some(server);
    }

    pub(crate) fn api(&self) -> Option<Arc<apiserver::Api>> {
        self.0.read().as_ref().and_then(WeakServer::upgrade).map(|server| server.api().clone())
    }

    /// Makes `client` call that server as the subject of its certificate. Without a server it keeps its connection.
    pub(crate) fn attach(&self, client: Client, subject: Option<Peer>) -> Client {
        let Some(server) = self.0.read().as_ref().and_then(WeakServer::upgrade) else { return client };
        client.with_local_server(Arc::new(server.local_objects(authentication::of_certificate(subject.as_ref()))))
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
