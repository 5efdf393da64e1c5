//! The protocol of replicated volumes: a record in the store arbitrates between two DRBD copies (docs/design/0109).
//!
//! This crate performs no I/O and reads no clock.

pub mod node;
pub mod record;
mod status;
#[cfg(test)]
mod tests;

pub use record::{CopyId, FIRST_PORT, INDEX_COUNT, Record, Refusal, State, Writer};
pub use status::{Connection, Disk, Role, Status, Wait};
