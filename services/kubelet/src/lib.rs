//! Kubelet: runs the pods of one node and reports their status and the node's to the API.
//!
//! Each pod has a worker. It compares the pod's spec with the state of the container runtime, computes a
//! [plan](pod::plan) and has the executor carry it out. All state is rebuilt from container labels, so the kubelet can be
//! killed at any time without effect on containers.
//!
//! A module uses only those that stand before it here:
//!
//! 1. Basics: `tasks`, `grpc`, `retry`, `panics`, `metrics`, `path_name`, `process_group`, `plugin_api`, `duration`, `pressure`, `node_ips`, `node_registration`.
//! 2. The machine: `file_tree`, `state_file`, `disk_use`, `machine_info`, `mount_table`, `cgroup`, `runtime`, `spans`, `network`.
//! 3. Plugins: `plugin_registration`, `devices`, `resource_claims`, `cpu_manager`.
//! 4. The decisions about a pod: `pod`.
//! 5. What pods need: `events`, `probe`, `image`, `volume_data`, `volume`, `config_watcher`, `static_pods`.
//! 6. Running pods: `eviction`, `node_shutdown`, `executor`, `pod_workers`.
//! 7. The node as a whole: `options`, `setup`, `node`, `server`, `start`, `clean_up`.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod cgroup;
mod clean_up;
mod config_file;
mod config_watcher;
pub mod cpu_manager;
pub mod devices;
mod duration;
mod events;
pub mod eviction;
mod executor;
mod grpc;
pub mod image;
pub mod inspection;
mod machine_info;
mod metrics;
mod mount_table;
pub mod network;
pub mod node;
mod node_ips;
pub mod node_registration;
mod node_shutdown;
mod options;
mod panics;
mod path_name;
pub mod plugin_api;
pub mod plugin_registration;
pub mod pod;
mod pod_workers;
pub mod pressure;
mod probe;
mod process_group;
pub mod resource_claims;
mod retry;
pub mod runtime;
mod server;
mod setup;
mod spans;
mod start;
mod state_file;
pub mod static_pods;
mod tasks;
mod turns;
pub mod volume;
pub mod volume_data;

pub use clean_up::{UnreachableRuntime, clean_up, find_runtime, remove_containers};
pub use files::file_tree;
pub use machine_info::lasting_ipv6_addresses;
pub use metrics::count_renewal_error;
pub use node_ips::NodeIps;
pub use node_shutdown::ShutdownGrace;
pub use options::{IsRevoked, Options, PodNetwork, RuntimeChoice, ServerTls};
pub use setup::{RuntimeKind, has_docker, remembered_runtime};
pub use start::run;
