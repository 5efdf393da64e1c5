//! Runs the control plane's components on one thread, and injects faults.

mod cluster;
mod faults;
mod host;
mod network;
mod planted;
mod recorder;
mod report;
mod run;
mod seeds;
mod store;
mod system;

pub use faults::Fault;
pub use seeds::run_seeds;
