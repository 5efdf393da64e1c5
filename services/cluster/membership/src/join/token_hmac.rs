//! The HMAC of a token for masters, under the cluster CA's key. Pure.
//!
//! Such a token leads to the CA keys, and its record is a Secret, which many may write. With the HMAC, only somebody who has
//! those keys already can make or change one. It covers the Secret's uid, so a copy of a deleted token is void too.

use proto::{Kind, k8s::core::v1::Secret};
use ring::hmac;

/// Where a Secret has the HMAC.
const KEY: &str = "seal";
const PURPOSE: &str = "forestay join token 1";
/// All that decides who may join, as what, and until when.
const SIGNED: [&str; 4] = ["token-id", "secret-sha256", "for", "expiration"];

pub struct HmacKey(hmac::Key);

impl HmacKey {
    /// From the CA's private key in PEM format.
    pub fn of(authority_key: &str) -> Self {
        // Masters that joined have the same text, but for the end of the last line.
        Self(hmac::Key::new(hmac::HMAC_SHA256, authority_key.trim().as_bytes()))
    }

    /// Adds the HMAC to a Secret that has its uid.
    pub fn sign(&self, secret: &mut Secret) {
        let tag = hmac::sign(&self.0, &signed_bytes(secret));
        secret.data.insert(KEY.to_owned(), tag.as_ref().to_vec());
    }

    pub fn has_signed(&self, secret: &Secret) -> bool {
        secret.data.get(KEY).is_some_and(|tag| hmac::verify(&self.0, &signed_bytes(secret), tag).is_ok())
    }
}

/// Each part with its length before it.
fn signed_bytes(secret: &Secret) -> Vec<u8> {
    let values = SIGNED.iter().map(|key| secret.data.get(*key).map(Vec::as_slice).unwrap_or_default());
    let parts = [PURPOSE.as_bytes(), secret.meta().uid.as_bytes()].into_iter().chain(values);
    parts.flat_map(|part| [(part.len() as u64).to_be_bytes().as_slice(), part].concat()).collect()
}

#[cfg(test)]
mod tests {
    use jiff::Timestamp;

    use super::*;
    use crate::join::token::{MachineKind, Token, TokenRecord};

    #[test]
    fn any_change_to_what_a_token_allows_breaks_its_hmac() {
        let key = HmacKey::of("key");
        let ends = Some(Timestamp::UNIX_EPOCH);
        let mut secret = TokenRecord::of(&Token::create([0; 32]), MachineKind::Master, ends, String::new()).to_secret();
        secret.meta_mut().uid = "1".into();
        assert!(!key.has_signed(&secret));
        key.sign(&mut secret);
        assert!(HmacKey::of("key\n").has_signed(&secret) && !HmacKey::of("other").has_signed(&secret));
        for name in SIGNED {
            let (mut changed, mut shortened) = (secret.clone(), secret.clone());
            changed.data.insert(name.to_owned(), b"x".to_vec());
            shortened.data.remove(name);
            assert!(!key.has_signed(&changed) && !key.has_signed(&shortened), "{name}");
        }
        secret.meta_mut().uid = "2".into();
        assert!(!key.has_signed(&secret), "a copy");
    }
}
