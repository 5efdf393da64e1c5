//! What cluster operations share: records in the store, and restarts in place.
#![cfg_attr(test, allow(clippy::unwrap_used))]
// Futures that call the store are nested more deeply than the default allows.
#![recursion_limit = "256"]

pub mod restart;
pub mod store_records;
