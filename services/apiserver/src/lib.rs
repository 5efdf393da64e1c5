//! The API server: Kubernetes' REST API and a gRPC API on one port, over one store.
//!
//! The path of a request:
//! 1. `server` accepts the connection; [`apiserver_auth`] finds the user of each request.
//! 2. `middleware` records the request in the audit log, and waits for a seat by its priority.
//! 3. `http` or `grpc` decode the request, and encode the response at the end. They have no rules of their own.
//! 4. [`apiserver_verbs`] has one function per verb. It calls the following in turn.
//! 5. [`apiserver_auth`] decides whether the user may do this.
//! 6. [`apiserver_admission`] and [`apiserver_kinds`] are for writes: the cluster's rules, and those of each kind.
//! 7. [`apiserver_storage`] reads and writes the store. Watches are served from its watch cache.

#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod audit;
mod audit_hints;
mod backpressure;
mod flow_control;
mod grpc;
mod history_reads;
mod http;
pub mod imported_images;
mod local;
pub mod machine_probe;
mod metrics;
mod middleware;
mod options;
mod query;
mod request_info;
mod server;
#[cfg(test)]
mod tests;

pub use apiserver_admission::rules::OPTIONAL as OPTIONAL_ADMISSION_PLUGINS;
pub use apiserver_auth as auth;
pub use apiserver_kinds as kinds;
pub use apiserver_outbound::{tunnels, webhook::WebhookServer};
pub use apiserver_request as api;
pub use apiserver_request::status_error::StatusError;
pub use apiserver_storage as storage;
pub use apiserver_verbs::{
    Api, ApiOptions, Heartbeats, HistoryOptions, OtherServers,
    aggregation::{FrontProxyAuthority, FrontProxyStep},
    disable_splice_verification,
};

pub use self::{
    local::LocalObjects,
    options::Options,
    server::{Server, WeakServer},
};

/// The version of Kubernetes' API.
pub const VERSION_MAJOR: &str = "1";
pub const VERSION_MINOR: &str = "36";

/// "v1.36.0+forestay.0.1.0"
pub fn git_version() -> String {
    format!("v{VERSION_MAJOR}.{VERSION_MINOR}.0+forestay.{}", env!("CARGO_PKG_VERSION"))
}
