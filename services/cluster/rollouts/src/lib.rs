//! Changes that reach every machine: upgrades, shared settings and key rotation.
#![cfg_attr(test, allow(clippy::unwrap_used))]
// Futures that call the store are nested more deeply than the default allows.
#![recursion_limit = "256"]

pub mod keys;
pub mod master;
mod plans;
pub mod shared_settings;
pub mod table;
pub mod upgrade;
pub mod upgrade_flags;
