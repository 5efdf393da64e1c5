//! What a node retains about deleted pods, resource usage and traffic (design 0070).
//!
//! The stores are bounded and expendable: damaged files are discarded, and no failure here may affect a pod.
#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod deleted_pods;
mod fair_share;
pub mod log;
mod ring;
pub mod selector;
#[cfg(test)]
mod tests;
pub mod traffic;
pub mod usage;
