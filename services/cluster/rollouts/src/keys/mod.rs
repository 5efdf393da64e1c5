//! Rotation of the authorities and of the key that encrypts Secrets (docs/design/0028).
//!
//! `rotation` proposes one generation of the keyring after the other. Each `master` adopts it and reports that in `progress`;
//! each `node` renews its certificates. `dependents` finds who else must follow before the next stage.

pub mod command;
mod dependents;
#[cfg(test)]
mod fuzz_tests;
pub mod master;
pub mod node;
pub mod node_list;
mod progress;
pub mod rotation;
mod skipping;
