//! The engine that runs cluster operations one at a time (docs/design/0064), records in the store, and restarts in place.
#![cfg_attr(test, allow(clippy::unwrap_used))]
// Futures that call the store are nested more deeply than the default allows.
#![recursion_limit = "256"]

mod driver;
mod engine;
mod operation;
pub mod restart;
mod restart_lock;
pub mod store_records;
mod view;

pub use self::{
    driver::Driver,
    engine::{Engine, Error},
    operation::{Cluster, Next, Operation, Step},
    restart_lock::Blocked,
    view::{Members, Record, View, Write},
};
