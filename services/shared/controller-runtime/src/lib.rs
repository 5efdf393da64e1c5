//! The controller framework: work queue, controller loop, executor and leader election.
//!
//! A [`Controller`] names what it watches and plans [`Action`]s from a snapshot of the caches. A [`Manager`] runs
//! several over one watch stream. Caches, typed calls and the event recorder come from `api-client`.
#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod action;
mod any_controller;
mod controller;
mod deprecated;
mod event_message;
mod executor;
mod lane;
pub mod leader_election;
mod manager;
pub mod metrics;
mod own_writes;
mod pacing;
mod reconciler;
mod round_robin;
mod slow_tenants;
mod token_renewal;
mod work_queue;
mod worker;

pub use action::Action;
pub use controller::{Controller, Explanation, Key, Watches};
pub use executor::{Executor, Outcome};
pub use manager::{Manager, Running};
pub use work_queue::Queue;
