//! Bearer tokens: of service accounts, from a file, for joining, and of issuers outside of the cluster.

pub(crate) mod bootstrap;
pub mod claims;
pub mod discovery;
pub mod jose;
mod key_pair;
pub mod oidc;
pub mod signing_keys;
pub mod static_tokens;
pub(crate) mod verified;

use sha2::{Digest, Sha256};

/// Compares secrets in a time that tells nothing about them.
pub(crate) fn same_text(one: &str, other: &str) -> bool {
    Sha256::digest(one) == Sha256::digest(other)
}
