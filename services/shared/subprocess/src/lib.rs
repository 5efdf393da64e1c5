//! Runs work on tenants' input in child processes with memory and time limits (design 0089).
//!
//! The parent [`start`]s its own binary, whose `main` calls [`exit_if_asked`] and whose allocator is [`Limited`]. The child's
//! standard input is a socket that carries the request and the reply, each preceded by its length. Its standard output is a
//! socket that leads to the API. [`Budget`] and [`Slots`] bound the total of all children.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod allocator;
mod api;
mod budget;
mod child;
mod parent;
mod slots;
#[cfg(test)]
mod tests;

pub use allocator::Limited;
pub use api::channel_to_parent;
pub use budget::Budget;
pub use child::exit_if_asked;
pub use parent::{Error, Job, Reply, start};
pub use slots::{Slot, Slots};
