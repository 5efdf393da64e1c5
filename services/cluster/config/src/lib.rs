//! The server's flags and configuration file, and their conversion into each feature's options.
#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod authentication_flags;
mod cluster_flags;
pub mod command_flags;
pub mod config_file;
mod cpu_flags;
pub mod flag_values;
pub mod gateway_flags;
pub mod help;
mod key_flags;
mod kubelet_flags;
pub mod kubelet_options;
mod node_directories;
mod options;
pub mod own_keys;
mod port_range;
mod registration_flags;
mod remote_node_flags;
pub mod request_flags;
pub mod roles;
mod runtime_flags;
pub mod service_flags;
pub mod settings;
mod shared_flags;
mod webhook_file;
