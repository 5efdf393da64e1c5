//! Runs a node's copies of replicated volumes on the kernel's DRBD 8.4 (docs/design/0109).
//!
//! [`volume_protocol::node`] decides; this crate observes and acts. The kernel keeps replicating while no task runs.

mod availability;
mod command;
mod drbd;
mod error;
mod executor;
mod handler;
mod host;
mod kernel;
mod metadata;
mod replica;
mod resource;

pub use availability::{Unavailable, check};
pub use drbd::{Drbd, remove_all};
pub use error::Error;
pub use host::{Backing, Host, Link};
pub use replica::Replica;
pub use volume_protocol::node::Timeouts;
pub use volume_protocol::{Status, Wait};
