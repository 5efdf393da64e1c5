//! The control plane in one thread, with faults chosen by a seed (docs/design/0033).
#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod harness;
pub mod history;
pub mod invariants;
mod nodes;
pub mod workload;
