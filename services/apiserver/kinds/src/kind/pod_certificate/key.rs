//! The public key of a PodCertificateRequest, and the proof that its sender has the private one.

use apiserver_request::Causes;
use proto::k8s::certificates::v1::{PodCertificateRequest, PodCertificateRequestSpec};
use ring::signature::{self, UnparsedPublicKey, VerificationAlgorithm};
use x509_parser::{
    certification_request::X509CertificationRequest,
    oid_registry::{OID_EC_P256, OID_NIST_EC_P384, OID_NIST_EC_P521, OID_SIG_ED25519},
    prelude::FromDer,
    public_key::PublicKey,
    x509::SubjectPublicKeyInfo,
};

use super::beta::Proof;

const STUB: &str = "spec.stubPKCS10Request";
const PUBLIC_KEY: &str = "spec.pkixPublicKey";
const SIGNATURE: &str = "spec.proofOfPossession";
/// Of each of these fields.
const BYTES_MAX: usize = 10 << 10;

#[derive(Debug, thiserror::Error)]
enum Error {
    #[error("must be a valid PKCS#10 CSR")]
    Request,
    #[error("must be a valid PKIX-serialized public key")]
    PublicKey,
    #[error("elliptic public keys must use curve P256 or P384")]
    Curve,
    #[error("P521 signatures are not supported: use ED25519, P256, P384 or RSA")]
    P521,
    #[error("\"{0}-bit modulus\": RSA keys must have modulus size 3072 or 4096")]
    Modulus(usize),
    #[error("unknown public key type; supported types are Ed25519, ECDSA, and RSA")]
    KeyType,
    #[error("invalid signature")]
    Signature,
    #[error("could not verify proof-of-possession signature")]
    Proof,
}

pub(super) fn validate(spec: &PodCertificateRequestSpec, proof: &Proof, causes: &mut Causes) {
    let fields = [(STUB, &spec.stub_pkcs10_request), (PUBLIC_KEY, &proof.public_key), (SIGNATURE, &proof.signature)];
    let has_stub = match fields.map(|(_, bytes)| !bytes.is_empty()) {
        [true, false, false] => true,
        [false, true, true] => false,
        _ => {
            let detail = "exactly one of (stubPKCS10Request) or (pkixPublicKey, proofOfPossession) must be set";
            return causes.inconsistent("spec", detail);
        }
    };
    if let Some((field, _)) = fields.iter().find(|(_, bytes)| bytes.len() > BYTES_MAX) {
        return causes.too_long(field, BYTES_MAX);
    }
    match if has_stub { check_stub(&spec.stub_pkcs10_request) } else { check_proof(proof, &spec.pod_uid) } {
        Ok(()) => {}
        Err(error) if has_stub => causes.inconsistent(STUB, error),
        Err(error @ Error::Proof) => causes.inconsistent(SIGNATURE, error),
        Err(error) => causes.inconsistent(PUBLIC_KEY, error),
    }
}

/// Follows `validateStubPKCS10Request`. What else the request says is up to the signer.
fn check_stub(der: &[u8]) -> Result<(), Error> {
    let Ok(([], request)) = X509CertificationRequest::from_der(der) else { return Err(Error::Request) };
    proof_algorithm(&request.certification_request_info.subject_pki)?;
    request.verify_signature().map_err(|_| Error::Signature)
}

/// Follows `validateDeprecatedPKIXPublicKey`.
fn check_proof(proof: &Proof, pod_uid: &str) -> Result<(), Error> {
    let Ok(([], key)) = SubjectPublicKeyInfo::from_der(&proof.public_key) else { return Err(Error::PublicKey) };
    let verifier = UnparsedPublicKey::new(proof_algorithm(&key)?, &key.subject_public_key.data);
    verifier.verify(pod_uid.as_bytes(), &proof.signature).map_err(|_| Error::Proof)
}

/// How a key signs a `proofOfPossession`, if it is of a type that pods may have.
fn proof_algorithm(key: &SubjectPublicKeyInfo<'_>) -> Result<&'static dyn VerificationAlgorithm, Error> {
    match key.parsed() {
        Ok(PublicKey::RSA(rsa)) => match rsa.modulus.iter().skip_while(|byte| **byte == 0).count() * 8 {
            3072 | 4096 => Ok(&signature::RSA_PSS_2048_8192_SHA256),
            bits => Err(Error::Modulus(bits)),
        },
        Ok(PublicKey::EC(_)) => match key.algorithm.parameters.as_ref().and_then(|curve| curve.as_oid().ok()) {
            Some(curve) if curve == OID_EC_P256 => Ok(&signature::ECDSA_P256_SHA256_ASN1),
            Some(curve) if curve == OID_NIST_EC_P384 => Ok(&signature::ECDSA_P384_SHA256_ASN1),
            Some(curve) if curve == OID_NIST_EC_P521 => Err(Error::P521),
            _ => Err(Error::Curve),
        },
        _ if key.algorithm.algorithm == OID_SIG_ED25519 => Ok(&signature::ED25519),
        _ => Err(Error::KeyType),
    }
}

/// Whether the request is for this key.
pub(super) fn is_requested(request: &PodCertificateRequest, key: &SubjectPublicKeyInfo<'_>) -> bool {
    let is_same = |other: &SubjectPublicKeyInfo<'_>| {
        other.algorithm.algorithm == key.algorithm.algorithm
            && other.subject_public_key.data == key.subject_public_key.data
    };
    match request.spec.as_ref().map(|spec| &spec.stub_pkcs10_request).filter(|stub| !stub.is_empty()) {
        Some(stub) => X509CertificationRequest::from_der(stub)
            .is_ok_and(|(_, stub)| is_same(&stub.certification_request_info.subject_pki)),
        None => SubjectPublicKeyInfo::from_der(&Proof::of(request).public_key).is_ok_and(|(_, own)| is_same(&own)),
    }
}
