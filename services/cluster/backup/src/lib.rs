//! Backups: a cluster's store, certificate authorities and flags as a directory of plain files. Restore and recovery
//! continue a cluster from a backup or from a surviving master.
#![cfg_attr(test, allow(clippy::unwrap_used))]
// Futures that call the store are nested more deeply than the default allows.
#![recursion_limit = "256"]

mod catalog;
mod changes;
mod claims;
pub mod contents;
mod copy_choice;
mod encryption;
mod entry;
mod extract;
pub mod flags;
mod inventory;
mod kubelets;
mod last_copies;
mod manifest;
pub mod manual;
pub mod options;
mod origin;
mod peer_copies;
mod peer_directory;
mod peer_plan;
mod peer_space;
mod powered_off;
mod pruning;
mod reapply;
mod recorded;
pub mod recovery;
mod relocate;
mod remote;
#[cfg(test)]
mod remote_tests;
mod report;
pub mod restore;
mod restore_claims;
mod restore_replicated;
mod retention;
mod s3;
mod s3_access;
mod s3_error;
mod s3_role;
mod s3_session;
mod s3_xml;
mod sandbox;
pub mod saved_master;
pub mod schedule;
mod series;
mod series_claims;
mod snapshots;
mod space;
mod stale_records;
mod transfer;

pub use self::{catalog::list, extract::extract, report::metrics_text};
