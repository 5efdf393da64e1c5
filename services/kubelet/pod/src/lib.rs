//! Derives environment, DNS configuration and resource limits from a pod's spec. No I/O.
#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod dns;
pub mod env;
pub mod env_file;
pub mod expansion;
pub mod lookup;
mod quoting;
pub mod resources;
pub mod spans;
