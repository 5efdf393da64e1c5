//! The unprivileged HTTP and TLS proxy of a Gateway, and its control protocol.
//!
//! The main thread accepts connections, enforces their limits and receives tables. Each connection then stays on one
//! worker thread, which has its own pool of backend connections. See docs/design/0074.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod access_log;
mod auth;
mod budget;
mod capacity;
mod check;
mod config;
mod connections;
mod control;
mod download;
mod error;
mod eviction;
mod exchange;
mod failure;
mod flow;
mod forward;
mod framing;
mod frontend;
mod headers;
mod limits;
mod liveness;
mod meter;
mod metrics;
mod password;
mod password_queue;
mod path;
mod pool;
mod query;
mod rate_limit;
mod recovery;
mod request;
mod server;
mod state;
#[cfg(test)]
mod tests;
mod traffic;
mod tunnel;
mod upload;
mod variables;

pub use control::{Control, Socket};
pub use error::Error;
pub use limits::{Options, Timeouts};
pub use metrics::merge_metrics;
pub use server::{run, serve};
