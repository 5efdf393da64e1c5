//! The server binary: all roles of a cluster in one program.
//!
//! [`role`] runs each role and [`settings`] has their shared flags. [`up`] runs all roles in one process. [`master`]
//! and [`node`] run on the machines of a larger cluster, and [`local_cluster`] runs several of both on one machine.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod address_flags;
pub mod addresses;
pub mod async_runtime;
mod authentication_flags;
pub mod backup;
mod callers;
mod certificate_rotation;
pub mod certificates;
mod cluster_flags;
pub mod command_flags;
pub mod config_file;
mod console_routes;
mod cpu_flags;
mod diagnostics;
mod flag_values;
pub mod help;
mod hollow;
pub mod host;
pub mod join;
mod key_flags;
mod keyring;
pub mod keys;
mod known_masters;
pub mod kubeconfig;
mod kubelet_flags;
mod local_api;
pub mod local_cluster;
mod manifests;
pub mod master;
pub mod membership;
pub mod migration;
pub mod node;
mod node_name;
pub mod one_shot;
mod port_range;
pub mod recovery;
mod registration_flags;
mod remote_node_flags;
mod request_flags;
pub mod reset;
pub mod restart;
pub mod revocations;
mod revocations_at_nodes;
mod revoked_nodes;
pub mod role;
mod role_label;
mod runtime_flags;
mod server_chain;
pub mod settings;
pub mod shared_settings;
pub mod signing_keys;
mod socket_path;
mod status;
pub mod store;
mod store_records;
mod temporary_store;
pub mod test_cluster;
mod tunnels;
pub mod up;
pub mod upgrade;
mod upgrade_flags;
mod webhook_file;
pub mod witness;
