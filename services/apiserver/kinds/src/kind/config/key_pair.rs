//! Whether the certificate and the key of a TLS Secret belong together. Follows Go's `tls.X509KeyPair`, whose errors are
//! Kubernetes' warnings.

use rustls::{crypto::ring::sign::any_supported_type, pki_types::PrivateKeyDer};
use x509_parser::{parse_x509_certificate, pem::Pem, prelude::FromDer, x509::SubjectPublicKeyInfo};

const CERTIFICATE: &str = "CERTIFICATE";
const KEY: &str = "PRIVATE KEY";

/// What is wrong with the pair. Keys of a kind or size that rustls does not take, such as P-521, count as matching.
pub(super) fn problem(certificates: &[u8], key: &[u8]) -> Option<String> {
    let (certificates, keys) = (blocks(certificates), blocks(key));
    let Some(certificate) = certificates.iter().find(|block| block.label == CERTIFICATE) else {
        return Some(without_certificate(&certificates));
    };
    let Some(key) = keys.iter().find(|block| block.label.ends_with(KEY)) else {
        return Some(without_key(&keys));
    };
    let Ok((_, certificate)) = parse_x509_certificate(&certificate.contents) else {
        return Some("x509: malformed certificate".to_owned());
    };
    let Ok(key) = PrivateKeyDer::try_from(key.contents.as_slice()) else {
        return Some("tls: failed to parse private key".to_owned());
    };
    let key = any_supported_type(&key).ok()?;
    let of_key = key.public_key()?;
    let (_, of_key) = SubjectPublicKeyInfo::from_der(&of_key).ok()?;
    let of_certificate = certificate.public_key();
    if of_key.algorithm.algorithm != of_certificate.algorithm.algorithm {
        return Some("tls: private key type does not match public key type".to_owned());
    }
    (of_key.subject_public_key.data != of_certificate.subject_public_key.data)
        .then(|| "tls: private key does not match public key".to_owned())
}

fn blocks(pem: &[u8]) -> Vec<Pem> {
    Pem::iter_from_buffer(pem).map_while(Result::ok).collect()
}

fn without_certificate(blocks: &[Pem]) -> String {
    match blocks {
        [] => "tls: failed to find any PEM data in certificate input".to_owned(),
        [only] if only.label.ends_with(KEY) => {
            "tls: failed to find certificate PEM data in certificate input, but did find a private key; PEM inputs may \
             have been switched"
                .to_owned()
        }
        _ => format!("tls: failed to find {CERTIFICATE:?} PEM block in certificate input {}", skipped(blocks)),
    }
}

fn without_key(blocks: &[Pem]) -> String {
    match blocks {
        [] => "tls: failed to find any PEM data in key input".to_owned(),
        [only] if only.label == CERTIFICATE => {
            "tls: found a certificate rather than a key in the PEM for the private key".to_owned()
        }
        _ => format!("tls: failed to find PEM block with type ending in {KEY:?} in key input {}", skipped(blocks)),
    }
}

/// A label is the user's text, and goes into a header: only the beginning of a few is named.
fn skipped(blocks: &[Pem]) -> String {
    let label = |block: &Pem| block.label.chars().filter(|letter| !letter.is_control()).take(64).collect();
    let labels: Vec<String> = blocks.iter().take(8).map(label).collect();
    format!("after skipping PEM blocks of the following types: [{}]", labels.join(" "))
}
