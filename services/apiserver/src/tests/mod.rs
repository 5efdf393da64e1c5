//! Tests of the whole API, with an in-memory store.

mod access_webhooks;
mod admission;
mod aggregation;
mod applying;
mod audit_events;
mod authentication;
mod authorization;
mod deleting;
mod encryption;
mod evictions;
mod grpc;
pub mod https;
mod inherited_mistakes;
mod kind_rules;
mod least_privilege;
mod listing;
mod oidc;
mod one_port;
mod policies;
mod proxying;
mod quotas;
mod requests;
mod resource_metrics;
mod revoking;
mod routes;
mod services;
pub mod stopping;
mod storage;
pub mod test_webhook;
mod watching;
mod webhooks;
mod wire;
mod writing;

use std::sync::Arc;

use apiserver_request::{
    ListOptions, RequestContext, StoredObject, Target, WriteOptions,
    state::RequestState,
    status_error::Result,
    testing::{from_yaml, named, namespace, pod, raw, typed},
};
use apiserver_storage::{Store, testing::MemoryStore};
use bytes::Bytes;
use prost::Message;
use proto::{
    Resource,
    k8s::{
        core::v1::{Container, Namespace, Pod, PodSpec},
        meta::v1::DeleteOptions,
    },
};

use crate::{Api, Options, Server};

/// A running apiserver, with verbs for typed objects.
pub struct Cluster {
    pub server: Server,
    pub store: MemoryStore,
    pub context: RequestContext,
}

pub async fn cluster() -> Cluster {
    cluster_with(Options::default()).await
}

pub async fn cluster_with(options: Options) -> Cluster {
    let store = MemoryStore::new();
    cluster_on(options, store.clone(), Arc::new(store)).await
}

/// An apiserver that sees a store through another one.
pub async fn cluster_on(options: Options, store: MemoryStore, seen: Arc<dyn Store>) -> Cluster {
    let server = Server::new(options, seen);
    server.start().await;
    let cluster = Cluster { server, store, context: RequestContext::apiserver() };
    // Waits until the bootstrap controller has created the first namespaces and the kubernetes Service.
    let service = cluster.target::<proto::k8s::core::v1::Service>("default", "kubernetes");
    let mut heads = cluster.api().watch_cache.subscribe();
    while cluster.api().get(&cluster.context, service).await.is_err() {
        heads.changed().await.unwrap();
    }
    cluster
}

impl Cluster {
    pub fn api(&self) -> &Api {
        self.server.api()
    }

    pub fn target<'a, K: Resource>(&self, namespace: &'a str, name: &'a str) -> Target<'a> {
        let resource = self.api().find(K::GROUP, K::PLURAL).unwrap();
        Target { resource, namespace, name, subresource: "" }
    }

    /// A new request of the cluster's user.
    pub fn request(&self) -> RequestState {
        RequestState::of(&self.context)
    }

    pub async fn create<K: Resource>(&self, object: &K) -> Result<K> {
        self.create_in(&self.request(), object).await
    }

    pub async fn create_in<K: Resource>(&self, request: &RequestState, object: &K) -> Result<K> {
        let namespace = object.meta().namespace.clone();
        let target = self.target::<K>(&namespace, "");
        let written = self.api().create(request, target, raw(object), &WriteOptions::default()).await?;
        Ok(typed(&written.object))
    }

    pub async fn get<K: Resource>(&self, namespace: &str, name: &str) -> Result<K> {
        Ok(typed(&self.api().get(&self.context, self.target::<K>(namespace, name)).await?))
    }

    pub async fn update<K: Resource>(&self, object: &K) -> Result<K> {
        self.replace(object, "").await
    }

    pub async fn update_status<K: Resource>(&self, object: &K) -> Result<K> {
        self.replace(object, "status").await
    }

    pub async fn replace<K: Resource>(&self, object: &K, subresource: &str) -> Result<K> {
        let (namespace, name) = (object.meta().namespace.clone(), object.meta().name.clone());
        let target = Target { subresource, ..self.target::<K>(&namespace, &name) };
        let written = self.api().update(&self.request(), target, raw(object), &WriteOptions::default()).await?;
        Ok(typed(&written.object))
    }

    pub async fn delete<K: Resource>(&self, namespace: &str, name: &str, options: DeleteOptions) -> Result<bool> {
        let target = self.target::<K>(namespace, name);
        Ok(self.api().delete(&self.request(), target, &options).await?.gone)
    }

    pub async fn list<K: Resource>(&self, namespace: &str, options: ListOptions) -> Result<Vec<K>> {
        let listed = self.api().list(&self.context, self.target::<K>(namespace, ""), options).await?;
        Ok(listed.items.iter().map(typed).collect())
    }
}
