//! Kubelet: runs the pods of one node and reports their status and the node's to the API.
//!
//! Each pod has a worker. It compares the pod's spec with the state of the container runtime, computes a
//! [plan](pod::plan) and has the executor carry it out. All state is rebuilt from container labels, so the kubelet can be
//! killed at any time without effect on containers.
//!
//! A module uses only those that stand before it here:
//!
//! 1. The crates `kubelet-host`, `kubelet-history`, `kubelet-runtime`, `kubelet-network`, `kubelet-pod` and `kubelet-volume`.
//! 2. Basics: `panics`, `lease_client`, `metrics`, `pressure`, `node_registration`.
//! 3. Plugins: `devices`, `resource_claims`, `cpu_manager`.
//! 4. The decisions about a pod: `pod`.
//! 5. What pods need: `events`, `probe`, `image`, `config_watcher`, `static_pods`.
//! 6. Running pods: `eviction`, `node_shutdown`, `executor`, `pod_workers`.
//! 7. The node as a whole: `options`, `setup`, `node`, `server`, `start`, `clean_up`.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod clean_up;
mod config_watcher;
pub mod cpu_manager;
pub mod devices;
mod events;
pub mod eviction;
mod executor;
pub mod image;
mod imported_images;
pub mod inspection;
mod lease_client;
mod metrics;
pub mod node;
pub mod node_registration;
mod node_shutdown;
mod options;
mod panics;
pub mod pod;
mod pod_workers;
pub mod pressure;
mod probe;
pub mod resource_claims;
mod server;
mod setup;
mod start;
pub mod static_pods;

pub use clean_up::{UnreachableRuntime, clean_up, find_runtime, remove_containers};
pub use kubelet_history::deleted_pods::Limits as DeletedPodLimits;
pub use kubelet_host::{plugin_api, plugin_registration};
pub use kubelet_network::{self as network, node_ips::NodeIps};
pub use kubelet_runtime as runtime;
pub use kubelet_volume::{self as volume, volume_data};
pub use lease_client::LeaseClient;
pub use metrics::count_renewal_error;
pub use node_shutdown::ShutdownGrace;
pub use options::{IsRevoked, Options, PodNetwork, RuntimeChoice, ServerTls};
pub use setup::{RuntimeKind, has_docker, remembered_runtime};
pub use start::run;
