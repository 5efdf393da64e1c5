//! Atomic file writes and, on Linux, access to directory trees that other processes control.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod atomic;
#[cfg(target_os = "linux")]
pub mod disk_use;
#[cfg(target_os = "linux")]
pub mod file_tree;
mod writeback;

pub use atomic::{Draft, Durability, draft_path, sync_directory, sync_parent, write};
pub use writeback::Writeback;
