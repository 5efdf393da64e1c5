//! Compiles Gateway API objects and Ingresses into proxy tables and statuses. Pure: no I/O, clock or randomness.
//!
//! A [`Snapshot`] parses each object once. [`Compiled`] derives the tables and the desired state of all objects from it and
//! follows its changes, and [`plan()`] returns the next write for one object.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod access;
mod compile;
mod compiled;
mod credentials;
mod definitions;
mod desired;
mod entry;
mod hostname;
mod ingress;
mod isolation;
mod key;
mod links;
mod passwords;
mod plan;
mod route;
mod snapshot;
mod spec;
#[cfg(test)]
mod tests;

pub use compile::{GatewayId, Settings};
pub use compiled::{Compiled, Delta, compile};
pub use entry::DecodeError;
pub use key::{Key, Kind};
pub use plan::{Warning, Write, plan};
pub use snapshot::{Change, Snapshot};
