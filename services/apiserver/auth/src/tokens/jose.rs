//! JSON Web Tokens by `jsonwebtoken`, with the cryptography of ring, which TLS uses, too.
//!
//! Only signatures are checked here: who may have signed, and whether the claims hold, is decided by others.

use std::sync::Once;

use jsonwebtoken::{
    Algorithm, DecodingKey, DecodingKeyKind, EncodingKey, Header, Validation,
    crypto::{CryptoProvider, JwtSigner, JwtVerifier, KeyUtils},
    errors::{ErrorKind, Result},
    signature::{Error as SignatureError, Signer, Verifier},
};
use ring::{
    rand::SystemRandom,
    signature::{
        self, EcdsaKeyPair, RsaKeyPair, RsaParameters, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm,
    },
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

static PROVIDER: CryptoProvider =
    CryptoProvider { signer_factory: signer, verifier_factory: verifier, key_utils: KeyUtils::new_unimplemented() };

/// `jsonwebtoken` panics without a provider.
fn install_provider() {
    static INSTALLED: Once = Once::new();
    INSTALLED.call_once(|| {
        // Fails if the process has one already, which does as well.
        let _ = PROVIDER.install_default();
    });
}

/// Signs claims with ES256 or RS256; the key is PKCS #8 in DER.
///
/// # Errors
/// If this is no such key.
pub(crate) fn sign(claims: &impl Serialize, key_id: &str, private_key: &[u8], algorithm: Algorithm) -> Result<String> {
    install_provider();
    let header = Header { typ: None, kid: Some(key_id.to_owned()), ..Header::new(algorithm) };
    let key = if algorithm == Algorithm::RS256 { EncodingKey::from_rsa_der } else { EncodingKey::from_ec_der };
    jsonwebtoken::encode(&header, claims, &key(private_key))
}

/// The claims of a token that was signed with this key and algorithm.
///
/// # Errors
/// If it was not, or the claims are of another shape.
pub fn verify<T: DeserializeOwned>(token: &str, key: &DecodingKey, algorithm: Algorithm) -> Result<T> {
    install_provider();
    let mut validation = Validation::new(algorithm);
    validation.required_spec_claims.clear();
    (validation.validate_exp, validation.validate_aud) = (false, false);
    Ok(jsonwebtoken::decode(token, key, &validation)?.claims)
}

/// What a token says of itself. **Not verified.**
pub(crate) struct UnverifiedClaims {
    pub issuer: String,
    pub key_id: Option<String>,
    pub algorithm: Algorithm,
}

impl UnverifiedClaims {
    /// `None` for a text that is no token with a signature. The algorithm "none" is no signature.
    pub fn of(token: &str) -> Option<Self> {
        #[derive(Deserialize)]
        struct Issued {
            iss: String,
        }
        let header = jsonwebtoken::decode_header(token).ok()?;
        let issued: Issued = jsonwebtoken::dangerous::insecure_decode_claims(token).ok()?;
        Some(Self { issuer: issued.iss, key_id: header.kid, algorithm: header.alg })
    }
}

struct Es256Signer(EcdsaKeyPair);

impl Signer<Vec<u8>> for Es256Signer {
    fn try_sign(&self, message: &[u8]) -> std::result::Result<Vec<u8>, SignatureError> {
        let signed = self.0.sign(&SystemRandom::new(), message);
        signed.map(|signature| signature.as_ref().to_vec()).map_err(|_| SignatureError::new())
    }
}

impl JwtSigner for Es256Signer {
    fn algorithm(&self) -> Algorithm {
        Algorithm::ES256
    }
}

struct Rs256Signer(RsaKeyPair);

impl Signer<Vec<u8>> for Rs256Signer {
    fn try_sign(&self, message: &[u8]) -> std::result::Result<Vec<u8>, SignatureError> {
        let mut signed = vec![0; self.0.public().modulus_len()];
        let done = self.0.sign(&signature::RSA_PKCS1_SHA256, &SystemRandom::new(), message, &mut signed);
        done.map(|()| signed).map_err(|_| SignatureError::new())
    }
}

impl JwtSigner for Rs256Signer {
    fn algorithm(&self) -> Algorithm {
        Algorithm::RS256
    }
}

fn signer(algorithm: &Algorithm, key: &EncodingKey) -> Result<Box<dyn JwtSigner>> {
    if *algorithm == Algorithm::RS256 {
        return Ok(Box::new(Rs256Signer(
            RsaKeyPair::from_pkcs8(key.as_bytes()).map_err(|_| ErrorKind::InvalidKeyFormat)?,
        )));
    }
    if *algorithm != Algorithm::ES256 {
        return Err(ErrorKind::UnsupportedAlgorithm.into());
    }
    let pair =
        EcdsaKeyPair::from_pkcs8(&signature::ECDSA_P256_SHA256_FIXED_SIGNING, key.as_bytes(), &SystemRandom::new());
    Ok(Box::new(Es256Signer(pair.map_err(|_| ErrorKind::InvalidEcdsaKey)?)))
}

struct RingVerifier {
    algorithm: Algorithm,
    key: DecodingKey,
}

impl Verifier<Vec<u8>> for RingVerifier {
    fn verify(&self, message: &[u8], signed: &Vec<u8>) -> std::result::Result<(), SignatureError> {
        let is_valid = match self.key.kind() {
            DecodingKeyKind::RsaModulusExponent { n, e } => rsa(self.algorithm).is_some_and(|parameters| {
                let key = RsaPublicKeyComponents { n: without_zeros(n), e: without_zeros(e) };
                key.verify(parameters, message, signed).is_ok()
            }),
            DecodingKeyKind::SecretOrDer(key) => curve(self.algorithm)
                .is_some_and(|algorithm| UnparsedPublicKey::new(algorithm, key).verify(message, signed).is_ok()),
        };
        if is_valid { Ok(()) } else { Err(SignatureError::new()) }
    }
}

impl JwtVerifier for RingVerifier {
    fn algorithm(&self) -> Algorithm {
        self.algorithm
    }
}

fn verifier(algorithm: &Algorithm, key: &DecodingKey) -> Result<Box<dyn JwtVerifier>> {
    // A public key must never serve as the secret of an HMAC, which is not supported at all.
    if key.family() != algorithm.family() || (rsa(*algorithm).is_none() && curve(*algorithm).is_none()) {
        return Err(ErrorKind::InvalidAlgorithm.into());
    }
    Ok(Box::new(RingVerifier { algorithm: *algorithm, key: key.clone() }))
}

fn rsa(algorithm: Algorithm) -> Option<&'static RsaParameters> {
    match algorithm {
        Algorithm::RS256 => Some(&signature::RSA_PKCS1_2048_8192_SHA256),
        Algorithm::RS384 => Some(&signature::RSA_PKCS1_2048_8192_SHA384),
        Algorithm::RS512 => Some(&signature::RSA_PKCS1_2048_8192_SHA512),
        Algorithm::PS256 => Some(&signature::RSA_PSS_2048_8192_SHA256),
        Algorithm::PS384 => Some(&signature::RSA_PSS_2048_8192_SHA384),
        Algorithm::PS512 => Some(&signature::RSA_PSS_2048_8192_SHA512),
        _ => None,
    }
}

fn curve(algorithm: Algorithm) -> Option<&'static dyn VerificationAlgorithm> {
    match algorithm {
        Algorithm::ES256 => Some(&signature::ECDSA_P256_SHA256_FIXED),
        Algorithm::ES384 => Some(&signature::ECDSA_P384_SHA384_FIXED),
        Algorithm::EdDSA => Some(&signature::ED25519),
        _ => None,
    }
}

/// Some issuers write a zero before a number whose first bit is set. ring does not take it.
fn without_zeros(number: &[u8]) -> &[u8] {
    let first = number.iter().position(|byte| *byte != 0).unwrap_or(number.len());
    &number[first..]
}

#[cfg(test)]
mod tests {
    use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
    use serde_json::Value;

    use super::*;

    #[test]
    fn a_token_of_an_rsa_issuer_is_verified_by_modulus_and_exponent() {
        let [modulus, token] = include_str!("../../testdata/rs256-token.txt").lines().collect::<Vec<_>>()[..] else {
            panic!("the file has two lines")
        };
        let key = DecodingKey::from_rsa_components(modulus, "AQAB").unwrap();
        let claims: Value = verify(token, &key, Algorithm::RS256).unwrap();
        assert_eq!(claims["sub"], "jane");
        assert!(verify::<Value>(token, &key, Algorithm::RS512).is_err());
        let (content, signature) = token.rsplit_once('.').unwrap();
        let forged = format!("{content}.{}A", &signature[..signature.len() - 2]);
        assert!(verify::<Value>(&forged, &key, Algorithm::RS256).is_err());
    }

    #[test]
    fn a_public_key_is_no_secret_of_an_hmac() {
        let key = DecodingKey::from_ec_der(&[4; 65]);
        assert!(verifier(&Algorithm::HS256, &key).is_err());
        assert!(verifier(&Algorithm::HS256, &DecodingKey::from_secret(b"secret").unwrap()).is_err());
        assert!(verifier(&Algorithm::RS256, &key).is_err());
    }

    #[test]
    fn texts_that_are_no_signed_tokens_announce_nothing() {
        // {"alg":"none"} and {"iss":"x"}
        let unsigned = "eyJhbGciOiJub25lIn0.eyJpc3MiOiJ4In0.";
        for text in ["", ".", "..", "a.b.c", "abcdef.0123456789abcdef", unsigned, "\u{1F511}.\u{1F511}.x"] {
            assert!(UnverifiedClaims::of(text).is_none(), "{text}");
        }
    }

    #[test]
    fn damaged_tokens_are_read_but_not_verified() {
        let [modulus, token] = include_str!("../../testdata/rs256-token.txt").lines().collect::<Vec<_>>()[..] else {
            panic!("the file has two lines")
        };
        let key = DecodingKey::from_rsa_components(modulus, "AQAB").unwrap();
        let (content, signature) = token.rsplit_once('.').unwrap();
        let is_verified = |text: &str| {
            let Some(unverified) = UnverifiedClaims::of(text) else { return false };
            let is_signed = verify::<Value>(text, &key, unverified.algorithm).is_ok();
            assert!(!is_signed || text.rsplit_once('.').is_some_and(|(signed, _)| signed == content));
            is_signed
        };
        fuzzing::fuzz(&[token], &[".", "=", "e30", "\u{1F511}"], |bytes| is_verified(&String::from_utf8_lossy(bytes)));

        // Damaged base64 is hardly ever JSON: here header and claims are damaged before they are encoded, a line each.
        let decoded: Vec<Vec<u8>> = content.split('.').map(|part| URL_SAFE_NO_PAD.decode(part).unwrap()).collect();
        let words = [r#""alg":"HS256","#, r#""jwk":{"kty":"EC"},"#, r#""crit":["exp"],"#, r#""exp":1,"#, "null", "\\u"];
        fuzzing::fuzz(&[decoded.join(&b'\n')], &words, |bytes| {
            let parts: Vec<String> =
                bytes.splitn(2, |byte| *byte == b'\n').map(|part| URL_SAFE_NO_PAD.encode(part)).collect();
            is_verified(&format!("{}.{signature}", parts.join(".")))
        });
    }
}
