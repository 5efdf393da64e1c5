//! Hashes of passwords, as etcd stores them: bcrypt.

use base64::{Engine as _, engine::general_purpose::STANDARD};

/// etcd's.
pub const DEFAULT_COST: u32 = 10;

/// The hash in base64, as a request carries it.
pub fn hash(password: &str, cost: u32, salt: [u8; 16]) -> Result<String, bcrypt::BcryptError> {
    Ok(STANDARD.encode(bcrypt::hash_with_salt(password, cost, salt)?.format_for_version(bcrypt::Version::TwoA)))
}

/// No password matches what is no hash.
pub fn matches(password: &str, stored: &[u8]) -> bool {
    str::from_utf8(stored).is_ok_and(|hash| bcrypt::verify(password, hash).unwrap_or(false))
}
