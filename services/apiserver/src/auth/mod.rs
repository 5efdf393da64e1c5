//! Authentication: who sends a request. Authorization: whether that user may do it.

pub mod attributes;
pub mod authentication;
pub mod authorization;
pub(crate) mod node;
pub(crate) mod rbac;
pub mod revocation;
pub mod tokens;
pub mod webhook;
