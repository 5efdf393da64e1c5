//! The server binary: all roles of a cluster in one program.
//!
//! [`role`] runs each role; the features are in services/cluster. [`up`] runs all roles in one process. [`master`]
//! and [`node`] run on the machines of a larger cluster, and [`local_cluster`] runs several of both on one machine.

#![cfg_attr(test, allow(clippy::unwrap_used))]
// Futures that call the store are nested more deeply than the default allows.
#![recursion_limit = "256"]

pub mod async_runtime;
pub mod check;
pub mod commands;
mod console_routes;
mod diagnostics;
mod hollow;
mod local_api;
pub mod local_cluster;
pub mod machine;
pub mod master;
pub mod node;
mod node_roles;
pub mod one_shot;
pub mod reset;
mod revocations_at_nodes;
pub mod role;
mod role_label;
mod supervised;
#[cfg(test)]
mod test_settings;
pub mod up;
pub mod witness;
