//! The forms of a key that signs tokens: ECDSA on P-256, as Forestay makes them, or RSA, as kubeadm does.

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use jsonwebtoken::{Algorithm, DecodingKey};
use ring::{
    rand::SystemRandom,
    signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair, RsaKeyPair, RsaPublicKeyComponents},
};
use rustls::pki_types::PrivateKeyDer;
use serde_json::{Value, json};
use yasna::{DERWriter, models::ObjectIdentifier};

/// Bytes of a coordinate of P-256.
const COORDINATE: usize = 32;

pub(super) enum PublicKey {
    /// The uncompressed point: 4, x, y.
    P256(Vec<u8>),
    /// In the format PKCS #1, and as numbers.
    Rsa(Vec<u8>, RsaPublicKeyComponents<Vec<u8>>),
}

impl PublicKey {
    /// `None` for a key of another type.
    pub fn of(pkcs8: &[u8]) -> Option<Self> {
        if let Ok(pair) = EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, pkcs8, &SystemRandom::new()) {
            return Some(Self::P256(pair.public_key().as_ref().to_vec()));
        }
        RsaKeyPair::from_pkcs8(pkcs8).ok().map(|pair| Self::Rsa(pair.public().as_ref().to_vec(), pair.public().into()))
    }

    pub fn bytes(&self) -> &[u8] {
        let (Self::P256(bytes) | Self::Rsa(bytes, _)) = self;
        bytes
    }

    pub fn algorithm(&self) -> Algorithm {
        if matches!(self, Self::Rsa(..)) { Algorithm::RS256 } else { Algorithm::ES256 }
    }

    pub fn for_verifying(&self) -> DecodingKey {
        match self {
            Self::P256(point) => DecodingKey::from_ec_der(point),
            Self::Rsa(_, numbers) => DecodingKey::from_rsa_raw_components(&numbers.n, &numbers.e),
        }
    }

    /// As a JSON Web Key (RFC 7517).
    pub fn to_jwk(&self, id: &str) -> Value {
        let encode = |number: &[u8]| URL_SAFE_NO_PAD.encode(number);
        match self {
            Self::P256(point) => {
                let (x, y) = point[1..].split_at(COORDINATE);
                json!({ "use": "sig", "kty": "EC", "kid": id, "crv": "P-256", "alg": "ES256", "x": encode(x), "y": encode(y) })
            }
            Self::Rsa(_, numbers) => {
                json!({ "use": "sig", "kty": "RSA", "kid": id, "alg": "RS256", "n": encode(&numbers.n), "e": encode(&numbers.e) })
            }
        }
    }

    /// As a SubjectPublicKeyInfo (RFC 5280).
    pub fn to_der(&self) -> Vec<u8> {
        yasna::construct_der(|writer| {
            writer.write_sequence(|writer| {
                write_algorithm(writer.next(), matches!(self, Self::Rsa(..)));
                writer.next().write_bitvec_bytes(self.bytes(), 8 * self.bytes().len());
            });
        })
    }
}

/// A private key as PKCS #8 (RFC 5208).
pub(super) fn to_pkcs8(key: &PrivateKeyDer<'_>) -> Vec<u8> {
    if matches!(key, PrivateKeyDer::Pkcs8(_)) {
        return key.secret_der().to_vec();
    }
    yasna::construct_der(|writer| {
        writer.write_sequence(|writer| {
            writer.next().write_u8(0);
            write_algorithm(writer.next(), matches!(key, PrivateKeyDer::Pkcs1(_)));
            writer.next().write_bytes(key.secret_der());
        });
    })
}

fn write_algorithm(writer: DERWriter<'_>, is_rsa: bool) {
    writer.write_sequence(|writer| {
        if is_rsa {
            writer.next().write_oid(&ObjectIdentifier::from_slice(&[1, 2, 840, 113_549, 1, 1, 1]));
            writer.next().write_null();
        } else {
            writer.next().write_oid(&ObjectIdentifier::from_slice(&[1, 2, 840, 10_045, 2, 1]));
            writer.next().write_oid(&ObjectIdentifier::from_slice(&[1, 2, 840, 10_045, 3, 1, 7]));
        }
    });
}
