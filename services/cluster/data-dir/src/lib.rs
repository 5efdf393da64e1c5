//! The data directory: its locks, markers, stores and builds.
#![cfg_attr(test, allow(clippy::unwrap_used))]
// Futures that call the store are nested more deeply than the default allows.
#![recursion_limit = "256"]

pub mod builds;
pub mod control;
mod error;
pub mod lock;
pub mod maintenance;
pub mod master_state;
pub mod revisions;
pub mod scratch;
pub mod shared_directory;
pub mod socket_path;
pub mod staging;
pub mod store;
pub mod swap;
pub mod temporary_store;
pub mod unfinished;
pub mod witness_files;

pub use error::Error;
