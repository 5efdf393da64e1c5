//! Says why an object does not work, and what helps; and where the pods of a file would run.
//!
//! [`explain()`] and [`survey()`] are pure functions over a [`Snapshot`] of the cluster. [`diagnose`] and
//! [`diagnose_namespace`] read what these need, and nothing else. A [`Diagnosis`] has the cause, the steps that lead to
//! it with their evidence, and the remedies. All results are data for `serde`, and text for terminals by `Display`.
//!
//! Explanations decide by the state of objects, by reasons, and by the causes of Events. Of a message of the cluster they
//! read only the names in it (`mentions`), and otherwise quote it. Only `foreign` and `log` know any wording: that of
//! Docker, registries, the kernel and common libraries.
//!
//! `stay why`, `stay plan`, `stay history`, `stay undo` and the console use this crate.

#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod alerts;
mod autoscaler;
mod backends;
mod budget;
mod claim;
mod claim_recovery;
mod configuration;
mod container;
mod deleted;
mod deletion;
mod eviction;
mod exit;
mod explain;
mod finalizer;
mod foreign;
pub mod history;
pub mod history_entries;
mod image;
pub mod impact;
mod ingress;
mod log;
mod mount;
mod moved_tags;
mod namespace;
mod network_policy;
mod node;
mod object_ref;
mod other;
pub mod outdated;
pub mod plan;
mod pod;
mod probe;
mod published;
mod query;
mod quota;
mod read;
pub mod readiness;
pub mod recoverable;
mod refusal;
mod remedies;
mod replication;
mod report;
mod requests;
pub mod route;
mod route_fields;
mod scheduling;
mod service;
mod snapshot;
mod sockets;
mod steps;
mod survey;
mod suspects;
pub mod traffic;
pub mod undo;
mod verdict;
mod workload;

#[cfg(test)]
mod tests;

pub use explain::explain;
pub use history::ShownChange;
pub use query::{Destination, Query, QueryResult};
pub use read::{Source, diagnose, diagnose_address, diagnose_from, diagnose_namespace, diagnose_release};
pub use report::{Diagnosis, FailedPod, ObjectRef, Remedy, Step};
pub use snapshot::{Snapshot, last_seen};
pub use survey::{ObjectVerdict, Survey, survey};
pub use suspects::add_changes;
pub use verdict::Verdict;
