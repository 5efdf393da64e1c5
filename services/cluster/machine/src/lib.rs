//! This machine's name and addresses, and its connections to the cluster.
#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod calls;
pub mod host;
pub mod local_machine;
pub mod node_name;
pub mod path_flag;
