//! Authentication: who sends a request. Authorization: whether that user may do it.

#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod attributes;
pub mod authentication;
pub mod authorization;
pub mod node;
pub mod rbac;
pub mod revocation;
pub mod tokens;
pub mod webhook;
