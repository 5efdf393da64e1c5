//! Access to directory trees that other processes control.
#![cfg_attr(test, allow(clippy::unwrap_used))]

#[cfg(target_os = "linux")]
pub mod disk_use;
#[cfg(target_os = "linux")]
pub mod file_tree;
