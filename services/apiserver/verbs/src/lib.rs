//! The API without a protocol: [`Api`] has one function per verb, in `handlers`.
//!
//! [`tasks::start`] fills the caches that the verbs read, and runs the `controllers` that keep the server's own objects.

#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod aggregation;
pub mod caches;
pub mod controllers;
mod dispensable;
pub mod handlers;
mod heartbeats;
pub mod history;
mod history_growth;
pub mod metrics;
pub mod node_history;
mod object_counts;
mod options;
mod service_addresses;
pub mod tasks;
pub mod testing;
mod version;

#[cfg(test)]
mod tests;
pub use self::{
    handlers::{Api, pod_part::disable_splice_verification},
    heartbeats::{Heartbeats, OtherServers},
    options::{ApiOptions, HistoryOptions},
};
