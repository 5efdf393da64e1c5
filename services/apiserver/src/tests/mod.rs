//! Tests of the servers, with an in-memory store.

mod access_webhooks;
mod aggregation;
mod audit_events;
mod audit_limits;
mod authentication;
mod fencing;
mod greedy;
mod grpc;
pub mod https;
mod indirect_routes;
mod kind_rules;
mod large_answers;
mod least_privilege;
mod local_calls;
mod oidc;
mod one_port;
mod proxying;
mod requests;
mod resource_metrics;
mod revoking;
mod routes;
pub mod stopping;
pub mod test_webhook;
mod webhooks;
mod wire;

use std::sync::Arc;

use apiserver_request::{
    ListOptions, RequestContext, Target, WriteOptions,
    state::RequestState,
    status_error::Result,
    testing::{from_yaml, named, namespace, pod, raw},
};
use apiserver_storage::{Store, testing::MemoryStore};
use bytes::Bytes;
use prost::Message;
use proto::{
    Resource,
    k8s::{core::v1::Pod, meta::v1::DeleteOptions},
};

use crate::{Options, Server};

pub type Cluster = apiserver_verbs::testing::Cluster<Server>;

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
    Cluster::bootstrapped(server, store).await
}
