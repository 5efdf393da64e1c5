//! The checks of `stay doctor` and `stay status`. Masters run them too, for notifications.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod cluster;
pub mod copies;
pub mod inventory;
mod source;
mod topic;

pub use cluster::{Cluster, Problem, Severity, error, fixtures, is_ready, machines, roles, warning};
pub use source::{NO_SYNC_PROBE, Source};
