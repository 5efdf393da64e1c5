//! Runs the proxies of built-in Gateways on nodes.
//!
//! On a master, [`service`] streams routing tables to the gateway nodes. On a node, the [`Supervisor`] keeps one proxy process for
//! each table, and [`child`] is that process's entry point. See docs/design/0072-gateways-are-reached-through-service-rules.md.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod cgroup;
pub mod child;
mod directory;
mod instance;
mod runner;
pub mod service;
mod supervisor;
mod traffic;

pub use runner::Options;
pub use supervisor::{Supervisor, clean_up, metrics};
pub use traffic::traffic;
