//! Rotation of the authorities and of the key that encrypts Secrets (docs/design/0028).
//!
//! `rotation` asks the `service` of its master to run the operation. Each `master` adopts and reports the proposed keyrings,
//! and each `node` renews its certificates.

pub mod command;
#[cfg(test)]
mod fuzz_tests;
pub mod master;
pub mod node;
pub mod node_list;
pub mod rotation;
pub mod service;
