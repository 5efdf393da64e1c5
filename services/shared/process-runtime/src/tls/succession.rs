//! An authority that succeeds another: the checks of one that an operator gives, and cross-signing.

use jiff::Timestamp;
use pem::{EncodeConfig, LineEnding, Pem};
use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyIdMethod, KeyPair, KeyUsagePurpose, PublicKeyData};
use rustls::pki_types::{PrivateKeyDer, pem::PemObject};
use x509_parser::{certificate::X509Certificate, extensions::ParsedExtension};

use super::{
    Ca, Error, PeerCertificate, certificates,
    signing::{random_serial, sign},
};

/// An authority that ends sooner would have to be replaced at once.
const DAYS_LEFT_MIN: i64 = 30;
/// Clients verify no longer chains.
const CHAIN_MAX: usize = 5;

/// Why a certificate and a key cannot be the authority of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unfit {
    #[error("the certificate cannot be read ({0}): provide it in PEM format, followed by its issuers' certificates")]
    Unreadable(String),
    #[error("the certificate is not a CA certificate: it must have basicConstraints with CA:TRUE")]
    NoAuthority,
    #[error("the certificate's keyUsage lacks keyCertSign: reissue it with that usage")]
    KeyUsage,
    #[error(
        "the certificate's extendedKeyUsage lacks serverAuth or clientAuth: reissue it with both, or without the extension"
    )]
    ExtendedKeyUsage,
    #[error("the certificate has nameConstraints, which the cluster cannot honor: reissue it without them")]
    NameConstraints,
    #[error("the certificate is not valid until {0}: check the clock, or wait")]
    NotYetValid(String),
    #[error("the certificate expires {0}: provide one that is valid for at least {DAYS_LEFT_MIN} more days")]
    Ending(String),
    #[error(
        "the certificates do not form a chain: each must be followed by its issuer's certificate, up to {CHAIN_MAX} in total"
    )]
    Chain,
    #[error("the key is encrypted or is not in PEM format: convert it with `openssl pkey`")]
    UnreadableKey,
    #[error(
        "the key does not match the certificate, or is neither an RSA key (2048 to 4096 bits) nor an ECDSA key (P-256 or P-384)"
    )]
    KeyType,
    #[error("the key does not belong to the certificate: put the CA's own certificate first")]
    OtherKey,
}

/// An operator's authority, as a cluster uses it.
pub struct Imported {
    /// Self-signed. Of an intermediate authority it is a copy, so that nothing else below its root is trusted.
    pub cert_pem: String,
    /// PKCS #8.
    pub key_pem: String,
    /// An intermediate authority's own certificate and those of its issuers, for clients that trust the root.
    pub chain_pem: String,
}

impl Ca {
    /// Checks a root or intermediate authority. Its key is in the format PKCS #8, PKCS #1 or SEC 1.
    ///
    /// # Errors
    /// The first reason why it is unfit.
    pub fn import(cert_pem: &str, key_pem: &str, now: Timestamp) -> Result<Imported, Unfit> {
        let unreadable = |error: Error| Unfit::Unreadable(error.to_string());
        let encoded = certificates(cert_pem).map_err(unreadable)?;
        let chain: Vec<X509Certificate<'_>> =
            encoded.iter().map(|der| parse(der)).collect::<Result<_, _>>().map_err(unreadable)?;
        let own = &chain[0];
        check(own, now)?;
        let is_broken = chain.windows(2).any(|pair| pair[0].issuer().as_raw() != pair[1].subject().as_raw());
        if is_broken || chain.len() > CHAIN_MAX {
            return Err(Unfit::Chain);
        }
        let key_pem = pkcs8(key_pem, own).ok_or(Unfit::UnreadableKey)?;
        let key = KeyPair::from_pem(&key_pem).map_err(|_| Unfit::KeyType)?;
        // Browsers verify no such signatures.
        if key.is_compatible(&rcgen::PKCS_ED25519) {
            return Err(Unfit::KeyType);
        }
        if key.der_bytes() != &own.public_key().subject_public_key.data[..] {
            return Err(Unfit::OtherKey);
        }
        let cert_pem = encode("CERTIFICATE", &encoded[0]);
        let authority = Self::from_pem(&cert_pem, &key_pem).map_err(unreadable)?;
        if own.issuer().as_raw() == own.subject().as_raw() {
            return Ok(Imported { cert_pem, key_pem, chain_pem: String::new() });
        }
        let chain_pem = encoded.iter().map(|der| encode("CERTIFICATE", der)).collect();
        Ok(Imported { cert_pem: authority.cross_sign(&authority).map_err(unreadable)?, key_pem, chain_pem })
    }

    /// A certificate for the name and key of `other`. With it, clients that trust only this authority accept what `other` issues.
    ///
    /// # Errors
    /// The system has no random numbers.
    pub fn cross_sign(&self, other: &Self) -> Result<String, Error> {
        let encoded = certificates(other.cert_pem())?;
        let certificate = parse(&encoded[0])?;
        let mut params = CertificateParams::default();
        params.serial_number = Some(random_serial()?);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        params.use_authority_key_identifier_extension = true;
        params.not_before = certificate.validity().not_before.to_datetime();
        params.not_after = certificate.validity().not_after.to_datetime();
        params.key_identifier_method = key_identifier(&certificate);
        sign(&params, &other.subject, other.issuer.key(), self)
            .map_err(|source| Error::Issue { subject: other.name(), source })
    }

    /// Whether its path length allows an authority below it. If not, Go and OpenSSL refuse what [`Ca::cross_sign`] gives.
    pub fn may_cross_sign(&self) -> bool {
        self.read(|own| own.basic_constraints().ok().flatten()?.value.path_len_constraint) != Some(0)
    }

    /// Its subject: "CN=forestay".
    pub fn name(&self) -> String {
        self.read(|own| Some(own.subject().to_string())).unwrap_or_default()
    }

    /// Whether both have the same key.
    pub fn has_key_of(&self, other: &Self) -> bool {
        self.issuer.key().der_bytes() == other.issuer.key().der_bytes()
    }

    fn read<T>(&self, part: impl FnOnce(&X509Certificate<'_>) -> Option<T>) -> Option<T> {
        let encoded = certificates(self.cert_pem()).ok()?;
        let own = parse(&encoded[0]).ok()?;
        part(&own)
    }
}

/// Whether the first certificate of `cert_pem` is signed by the first authority of `ca_pem`.
pub fn is_signed_by(cert_pem: &str, ca_pem: &str) -> bool {
    PeerCertificate::from_pem(cert_pem).is_ok_and(|certificate| certificate.is_signed_by(ca_pem))
}

impl PeerCertificate {
    /// Whether the first authority of `ca_pem` has signed it.
    pub fn is_signed_by(&self, ca_pem: &str) -> bool {
        let Ok(encoded) = certificates(ca_pem) else { return false };
        let (Ok(leaf), Ok(authority)) = (parse(&self.0), parse(&encoded[0])) else { return false };
        leaf.verify_signature(Some(authority.public_key())).is_ok()
    }
}

pub(super) fn parse(der: &[u8]) -> Result<X509Certificate<'_>, Error> {
    match x509_parser::parse_x509_certificate(der) {
        Ok((_, certificate)) => Ok(certificate),
        Err(error) => Err(Error::Pem { what: "a certificate", reason: error.to_string() }),
    }
}

/// The certificate's own key identifier, if it has one.
pub(super) fn key_identifier(certificate: &X509Certificate<'_>) -> KeyIdMethod {
    let own = certificate.extensions().iter().find_map(|extension| match extension.parsed_extension() {
        ParsedExtension::SubjectKeyIdentifier(identifier) => Some(identifier.0.to_vec()),
        _ => None,
    });
    own.map_or(KeyIdMethod::Sha256, KeyIdMethod::PreSpecified)
}

fn check(own: &X509Certificate<'_>, now: Timestamp) -> Result<(), Unfit> {
    if !own.is_ca() {
        return Err(Unfit::NoAuthority);
    }
    for extension in own.extensions() {
        match extension.parsed_extension() {
            ParsedExtension::KeyUsage(usage) if !usage.key_cert_sign() => return Err(Unfit::KeyUsage),
            ParsedExtension::ExtendedKeyUsage(usage) if !(usage.server_auth && usage.client_auth) => {
                return Err(Unfit::ExtendedKeyUsage);
            }
            ParsedExtension::NameConstraints(_) => return Err(Unfit::NameConstraints),
            _ => {}
        }
    }
    let validity = own.validity();
    if now.as_second() < validity.not_before.timestamp() {
        return Err(Unfit::NotYetValid(validity.not_before.to_string()));
    }
    if validity.not_after.timestamp() - now.as_second() < DAYS_LEFT_MIN * 86_400 {
        return Err(Unfit::Ending(validity.not_after.to_string()));
    }
    Ok(())
}

/// A key as PKCS #8 (RFC 5208). The older formats lack the algorithm, which the certificate has.
fn pkcs8(key_pem: &str, certificate: &X509Certificate<'_>) -> Option<String> {
    let key = PrivateKeyDer::from_pem_slice(key_pem.as_bytes()).ok()?;
    if matches!(key, PrivateKeyDer::Pkcs8(_)) {
        return Some(encode("PRIVATE KEY", key.secret_der()));
    }
    let parts = yasna::parse_der(certificate.public_key().raw, |reader| {
        reader.read_sequence(|reader| Ok((reader.next().read_der()?, reader.next().read_der()?)))
    });
    let (algorithm, _) = parts.ok()?;
    let wrapped = yasna::construct_der(|writer| {
        writer.write_sequence(|writer| {
            writer.next().write_u8(0);
            writer.next().write_der(&algorithm);
            writer.next().write_bytes(key.secret_der());
        });
    });
    Some(encode("PRIVATE KEY", &wrapped))
}

fn encode(label: &str, der: &[u8]) -> String {
    pem::encode_config(&Pem::new(label, der), EncodeConfig::new().set_line_ending(LineEnding::LF))
}
