//! Pod lifecycle: from a pod's spec and the runtime's state to a plan, its execution and the pod's status.

pub mod admission;
pub mod backoff;
mod conditions;
pub mod dns;
pub mod env;
pub mod executor;
pub mod expansion;
pub mod image_user;
pub mod in_use;
pub mod plan;
pub mod pull_credentials;
pub mod resize;
pub mod resources;
pub mod runtime_config;
pub mod security;
pub mod snapshot;
mod start_order;
pub mod status;
pub mod status_change;
mod status_resources;
pub mod terminations;
pub mod worker;

#[cfg(test)]
mod fixture;
