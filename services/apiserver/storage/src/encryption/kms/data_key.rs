//! The keys of stored values, which are derived from what a KMS plugin decrypts. Pure, but for random numbers.

use rand::Rng;
use ring::hkdf::{HKDF_SHA256, Prk};

use super::api::EncryptedDekSourceType as SourceType;
use crate::encryption::cipher::{self, Cipher};

/// Bytes of a seed, of a derived key, and of the random number with which that is derived.
pub(super) const SEED_BYTES: usize = 32;

/// Where the keys of some values come from.
pub(super) enum KeySource {
    /// Each value has a key of its own.
    Seed(Prk),
    /// Kubernetes 1.28 and earlier ones used one key for many values.
    Key(Box<dyn Cipher>),
}

impl KeySource {
    /// # Errors
    /// The plugin has decrypted something else.
    pub(crate) fn new(source_type: SourceType, secret: &[u8]) -> Result<Self, String> {
        match source_type {
            SourceType::HkdfSha256XnonceAesGcmSeed if secret.len() >= SEED_BYTES => {
                Ok(Self::Seed(Prk::new_less_safe(HKDF_SHA256, secret)))
            }
            SourceType::AesGcmKey if matches!(secret.len(), 16 | 24 | 32) => {
                cipher::aes_gcm(secret).map(Self::Key).ok_or_else(|| "the key has the wrong length".to_owned())
            }
            _ => Err(format!("the plugin returned an invalid key of {} bytes", secret.len())),
        }
    }

    /// `place` is the key in the store.
    pub fn encrypt(&self, value: &[u8], place: &[u8]) -> Vec<u8> {
        match self {
            Self::Seed(seed) => {
                let mut info = [0; SEED_BYTES];
                rand::rng().fill_bytes(&mut info);
                [&info[..], &derived(seed, &info).encrypt(value, place)].concat()
            }
            Self::Key(cipher) => cipher.encrypt(value, place),
        }
    }

    /// `None` if the value is damaged, or of another place.
    pub fn decrypt(&self, encrypted: &[u8], place: &[u8]) -> Option<Vec<u8>> {
        match self {
            Self::Seed(seed) => {
                let (info, encrypted) = encrypted.split_first_chunk::<SEED_BYTES>()?;
                derived(seed, info).decrypt(encrypted, place)
            }
            Self::Key(cipher) => cipher.decrypt(encrypted, place),
        }
    }
}

fn derived(seed: &Prk, info: &[u8; SEED_BYTES]) -> Box<dyn Cipher> {
    let mut key = [0; SEED_BYTES];
    let info = [&info[..]];
    seed.expand(&info, HKDF_SHA256).and_then(|derived| derived.fill(&mut key)).expect("SHA-256 has 32 bytes");
    cipher::aes_gcm(&key).expect("AES takes 32 bytes")
}

#[cfg(test)]
mod tests {
    use base64::{Engine, prelude::BASE64_STANDARD};

    use super::*;

    const SECRET: &[u8] = b"0123456789abcdef0123456789abcdef";
    const PLACE: &[u8] = b"/registry/secrets/default/s";

    /// Made with Python's cryptography, in the layout of kube-apiserver.
    #[test]
    fn values_of_other_implementations_are_decrypted() {
        for (source_type, encrypted) in [
            (
                SourceType::HkdfSha256XnonceAesGcmSeed,
                "SUlJSUlJSUlJSUlJSUlJSUlJSUlJSUlJSUlJSUlJSUlOTk5OTk5OTk5OTk4VZityheEw2d8kKrkbNB2gVrzwnzps/Hr+uE+7XA==",
            ),
            (SourceType::AesGcmKey, "Tk5OTk5OTk5OTk5O/IuRlmFRx+dpZjL7pt/Z+D1MKbTeiWCaRAvkE4U="),
        ] {
            let source = KeySource::new(source_type, SECRET).unwrap();
            let encrypted = BASE64_STANDARD.decode(encrypted).unwrap();
            assert_eq!(source.decrypt(&encrypted, PLACE).as_deref(), Some(&b"k8s\0 a secret"[..]));
            assert_eq!(source.decrypt(&encrypted, b"/registry/secrets/default/other"), None);
            assert_eq!(source.decrypt(&encrypted[..20], PLACE), None);
            let own = source.encrypt(b"x", PLACE);
            assert_eq!(source.decrypt(&own, PLACE).as_deref(), Some(&b"x"[..]));
            assert_ne!(own, source.encrypt(b"x", PLACE));
            assert!(KeySource::new(source_type, &SECRET[..15]).is_err());
        }
    }
}
