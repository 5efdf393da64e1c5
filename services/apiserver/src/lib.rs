//! The API server: Kubernetes' REST API and a gRPC API on one port, over one store.
//!
//! The path of a request:
//! 1. `server` accepts the connection; `auth::authentication` finds the user of each request.
//! 2. `middleware` records the request in the audit log, and waits for a seat by its priority.
//! 3. `http` or `grpc` decode the request, and encode the response at the end. They have no rules of their own.
//! 4. `handlers` has one function per verb. It calls the following in turn.
//! 5. `auth::authorization` decides whether the user may do this.
//! 6. `admission` and `registry` are for writes: the cluster's rules, and the defaults and validation of each kind.
//! 7. `storage` reads and writes the store. Watches are served from its watch cache.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod address;
mod admission;
mod aggregation;
pub mod api;
pub mod audit;
pub mod auth;
mod backends;
mod bootstrap;
mod caches;
mod config_file;
pub(crate) mod default_roles;
mod default_storage_class;
mod expiring_cache;
mod flow_control;
pub mod grpc;
pub mod handlers;
pub mod http;
mod kubelet_client;
mod kubelet_stats;
mod metrics;
mod middleware;
mod older_masters;
mod options;
pub mod registry;
mod request_info;
mod server;
mod service_addresses;
mod service_client;
pub mod status_error;
pub mod storage;
mod stored_defaults;
#[cfg(test)]
mod tests;
mod webhook;

pub use handlers::Api;
pub use options::Options;
pub use server::{Server, WeakServer};
pub use status_error::StatusError;
pub use webhook::WebhookServer;

/// The version of Kubernetes' API.
pub const VERSION_MAJOR: &str = "1";
pub const VERSION_MINOR: &str = "36";

/// "v1.36.0+forestay.0.1.0"
pub fn git_version() -> String {
    format!("v{VERSION_MAJOR}.{VERSION_MINOR}.0+forestay.{}", env!("CARGO_PKG_VERSION"))
}
