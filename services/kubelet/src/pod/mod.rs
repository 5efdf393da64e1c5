//! Pod lifecycle: from a pod's spec and the runtime's state to a plan, its containers' configuration and its status. No I/O.

pub mod admission;
pub mod backoff;
mod conditions;
pub mod history;
pub mod image_user;
pub mod phase;
pub mod plan;
pub mod preemption;
pub mod resize;
pub mod runtime_config;
pub mod security;
pub mod snapshot;
pub mod start_order;
pub mod status;
pub mod status_change;
mod status_resources;
pub mod terminations;

pub use kubelet_pod::{dns, env, env_file, expansion, resources};

#[cfg(test)]
mod fixture;
#[cfg(test)]
mod invariant_tests;
#[cfg(test)]
mod lifecycle_tests;
