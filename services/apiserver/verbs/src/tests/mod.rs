//! Tests of the verbs, with an in-memory store.

mod admission;
mod applying;
mod authorization;
mod deleting;
mod encryption;
mod evictions;
mod fencing;
mod heartbeats;
mod history;
mod inherited_mistakes;
mod listing;
mod node_leases;
mod object_counts;
mod policies;
mod quorum_reads;
mod quotas;
mod recent_pods;
mod replicated_volumes;
mod services;
mod splicing;
mod storage;
mod watching;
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
use process_runtime::{clock, shutdown::Tasks};
use proto::{
    Resource,
    k8s::{core::v1::Pod, meta::v1::DeleteOptions},
};

use crate::{Api, ApiOptions};

/// An API with its tasks, and without a port.
pub struct Server {
    api: Arc<Api>,
    tasks: Tasks,
}

impl Server {
    pub fn new(options: ApiOptions, store: Arc<dyn Store>) -> Self {
        let api = Arc::new(Api::new(options, store, clock::system()));
        Self { tasks: Tasks::of(&api.shutdown), api }
    }

    pub fn api(&self) -> &Api {
        &self.api
    }

    pub async fn start(&self) {
        crate::tasks::start(&self.api, &self.tasks, Vec::new()).await;
    }

    pub async fn stop(&self) {
        self.api.shutdown.trigger();
        self.tasks.join(std::time::Duration::from_secs(5)).await;
    }
}

impl AsRef<Api> for Server {
    fn as_ref(&self) -> &Api {
        &self.api
    }
}

pub type Cluster = crate::testing::Cluster<Server>;

pub async fn cluster() -> Cluster {
    cluster_with(ApiOptions::default()).await
}

pub async fn cluster_with(options: ApiOptions) -> Cluster {
    let store = MemoryStore::new();
    cluster_on(options, store.clone(), Arc::new(store)).await
}

/// An apiserver that sees a store through another one.
pub async fn cluster_on(options: ApiOptions, store: MemoryStore, seen: Arc<dyn Store>) -> Cluster {
    let server = Server::new(options, seen);
    server.start().await;
    Cluster::bootstrapped(server, store).await
}
