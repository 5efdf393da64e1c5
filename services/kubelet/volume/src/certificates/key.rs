//! Private keys of pods. They are made on the node, and are written nowhere but into the pod's volume.

use objects::pem;
use rcgen::{CertificateParams, DistinguishedName, KeyPair};

use super::Error;

/// PKCS #8 version 1 of an Ed25519 key up to its seed (RFC 8410). `ring` writes version 2, which OpenSSL 3.0 cannot read.
const ED25519_HEAD: [u8; 16] = [0x30, 0x2e, 2, 1, 0, 0x30, 5, 6, 3, 0x2b, 0x65, 0x70, 4, 0x22, 4, 0x20];
const ED25519_SEED_BYTES: usize = 32;

/// In PKCS #8 and PEM. Without `Debug`, so that no log can have it.
pub struct PrivateKey(String);

impl PrivateKey {
    /// A new key, and an empty certificate request in DER that it has signed. Follows `generateKeyAndProof`.
    ///
    /// # Errors
    /// `ring` makes no keys of this type.
    pub fn generate(key_type: &str) -> Result<(Self, Vec<u8>), Error> {
        let algorithm = match key_type {
            "ED25519" => &rcgen::PKCS_ED25519,
            "ECDSAP256" => &rcgen::PKCS_ECDSA_P256_SHA256,
            "ECDSAP384" => &rcgen::PKCS_ECDSA_P384_SHA384,
            other => return Err(Error::KeyType(other.to_owned())),
        };
        let pair = KeyPair::generate_for(algorithm)?;
        let mut request = CertificateParams::default();
        request.distinguished_name = DistinguishedName::new();
        let request = request.serialize_request(&pair)?.der().to_vec();
        let mut der = pair.serialize_der();
        if key_type == "ED25519" {
            // Both versions have the seed at the same place.
            der.truncate(ED25519_HEAD.len() + ED25519_SEED_BYTES);
            der[..ED25519_HEAD.len()].copy_from_slice(&ED25519_HEAD);
        }
        Ok((Self(pem::encode("PRIVATE KEY", &der)), request))
    }

    pub fn pem(&self) -> &str {
        &self.0
    }
}
