//! The machines of a cluster: joining, addresses, revocations, the witness and tunnels.
#![cfg_attr(test, allow(clippy::unwrap_used))]
// Futures that call the store are nested more deeply than the default allows.
#![recursion_limit = "256"]

pub mod address_flags;
pub mod addresses;
pub mod api_failover;
pub mod cluster_service;
pub mod join;
pub mod known_masters;
pub mod master_list;
pub mod members;
pub mod peer_port;
pub mod replaced;
pub mod revocations;
mod revoked_nodes;
pub mod signing_keys;
pub mod status;
pub mod tunnels;
pub mod witness;
