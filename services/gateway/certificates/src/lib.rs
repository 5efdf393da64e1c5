//! Issues and renews the certificates of the shared Gateway, with ACME or a local CA.
//!
//! Only the leader runs this controller. Each host has one Secret with its certificate, pending challenge and backoff,
//! so every master can serve them and the next leader continues from there.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod acme;
mod controller;
mod error;
mod issuer;
mod local_ca;
mod plan;
mod renewal;
mod secrets;
#[cfg(test)]
mod tests;

pub use acme::Options;
pub use controller::run;
