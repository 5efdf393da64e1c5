//! The files of built-in volumes on this node. No other module moves or deletes them.
//!
//! The last copy of a volume's files is deleted only after a user deleted its claim and the retention has passed, or on a
//! flag that says so.

mod directories;
mod reset;

pub use reset::{OnReset, reset, take_over};
