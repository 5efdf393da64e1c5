//! The kubelet's access to its machine: cgroups, mounts, state files and plugin sockets.
#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod cgroup;
pub mod config_file;
pub mod duration;
pub mod grpc;
pub mod machine_info;
pub mod mount_table;
pub mod path_name;
pub mod plugin_api;
pub mod plugin_registration;
pub mod process_group;
pub mod retry;
pub mod state_file;
pub mod tasks;
pub mod turns;
