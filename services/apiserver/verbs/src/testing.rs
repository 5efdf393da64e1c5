//! Typed calls of the verbs, for the tests of this crate and of the servers.

#![allow(clippy::unwrap_used)]

use apiserver_request::{
    ListOptions, RequestContext, Target, WriteOptions,
    state::RequestState,
    status_error::Result,
    testing::{raw, typed},
};
use apiserver_storage::testing::MemoryStore;
use proto::{Resource, k8s::meta::v1::DeleteOptions};

use crate::Api;

/// A running apiserver, with verbs for typed objects.
pub struct Cluster<S> {
    pub server: S,
    pub store: MemoryStore,
    pub context: RequestContext,
}

impl<S: AsRef<Api>> Cluster<S> {
    /// Waits until the bootstrap controller of a started server has created the first namespaces and the kubernetes Service.
    pub async fn bootstrapped(server: S, store: MemoryStore) -> Self {
        let cluster = Self { server, store, context: RequestContext::apiserver() };
        let service = cluster.target::<proto::k8s::core::v1::Service>("default", "kubernetes");
        let mut heads = cluster.api().watch_cache.subscribe();
        while cluster.api().get(&cluster.context, service).await.is_err() {
            heads.changed().await.unwrap();
        }
        cluster
    }

    pub fn api(&self) -> &Api {
        self.server.as_ref()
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
