//! Reports new and resolved problems to a webhook (design 0071).
//!
//! `check` runs the checks of `doctor` and `why` in child processes, and `observer` combines their `findings`.
//! `tracker` decides what is news, `message` formats it, and `webhook`
//! sends it. `notifier` repeats that on the Raft leader. The webhook's URL must never appear in a log, error or status.
#![cfg_attr(test, allow(clippy::unwrap_used))]
// Futures that call the store are nested more deeply than the default allows.
#![recursion_limit = "256"]

mod check;
mod config;
mod findings;
mod message;
mod notifier;
mod observer;
mod service;
mod tracker;
mod webhook;

pub use check::exit_if_asked;
pub use notifier::run;
pub use service::{NotificationsService, server};
