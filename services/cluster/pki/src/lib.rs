//! Certificates, CAs and the keyring of a cluster.
#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod callers;
pub mod certificate_rotation;
pub mod certificates;
mod error;
pub mod given_authorities;
pub mod keyring;
pub mod kubeconfig;
pub mod server_chain;

pub use error::Error;
