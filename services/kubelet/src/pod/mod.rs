//! Pod lifecycle: from a pod's spec and the runtime's state to a plan, its containers' configuration and its status. No I/O.

pub mod admission;
pub mod backoff;
mod conditions;
pub mod dns;
pub mod env;
pub mod env_file;
pub mod expansion;
pub mod image_user;
pub mod lookup;
pub mod plan;
pub mod resize;
pub mod resources;
pub mod runtime_config;
pub mod security;
pub mod snapshot;
pub mod start_order;
pub mod status;
pub mod status_change;
mod status_resources;
pub mod terminations;

#[cfg(test)]
mod fixture;
