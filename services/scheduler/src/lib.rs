//! The scheduler: binds pods to nodes.
//!
//! [`schedule::schedule`] selects a node; it is a pure function of the cache and one pod. For a pod that fits no node,
//! [`preemption::plan`] selects pods of lower priority to evict. The scheduling loop keeps the cache up to date, [`bind`]
//! writes the bindings, and [`preemption::evict`] evicts. Besides, the scheduler writes the PodScheduled condition, the
//! nominated node, events, and the claims that a pod needs on its node.
#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod affinity;
pub mod bind;
mod bind_claims;
mod bind_devices;
mod bind_extended;
pub mod cache;
pub mod config;
pub mod cycle_state;
pub mod devices;
mod disks;
pub mod explain;
pub mod filter;
mod grpc;
pub mod measured_usage;
pub mod plugin;
mod pod_status;
pub mod preemption;
pub mod prepared;
pub mod profile;
pub mod queue;
pub mod queueing_hints;
mod recorders;
pub mod requirements;
pub mod resources;
mod run;
pub mod schedule;
mod scheduling_loop;
pub mod score;
mod spans;
pub mod spread;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
pub mod verdicts;
mod waiting_pods;

pub use config::Configuration;
pub use run::{LEASE, Options, run};
