//! What a certificate authority signs: subjects in which an attribute may occur several times, and requests that say
//! themselves what they ask for.

use std::time::Duration;

use pem::{EncodeConfig, LineEnding, Pem};
use rcgen::{
    CertificateParams, ExtendedKeyUsagePurpose, IsCa, KeyUsagePurpose, PublicKeyData, SanType, SerialNumber,
    SigningKey, SubjectPublicKeyInfo,
};
use time::OffsetDateTime;
use yasna::models::ObjectIdentifier;

use super::{
    AlternativeName, Ca, CertificateRequest, Error, RequestError, Subject, Validity, authority::BACKDATING,
    certificates, provider,
};

const COMMON_NAME: [u64; 4] = [2, 5, 4, 3];
const ORGANIZATION: [u64; 4] = [2, 5, 4, 10];
/// The fields of a certificate (RFC 5280, 4.1) that has extensions, and which of them are issuer and subject.
const FIELDS: usize = 8;
const ISSUER: usize = 3;
const SUBJECT: usize = 5;
/// A certificate that lives shorter than this keeps its whole lifetime, although it begins before now.
const SHORT_LIFETIME: Duration = Duration::from_secs(8 * 3600);

impl From<RequestError> for Error {
    fn from(error: RequestError) -> Self {
        Self::Pem { what: "a certificate request", reason: error.to_string() }
    }
}

impl Ca {
    /// Like [`Ca::sign`], for a request that is not read yet.
    ///
    /// # Errors
    /// As [`CertificateRequest::parse`] and [`Ca::sign`].
    pub fn sign_request(&self, request_pem: &[u8], usages: &[String], lifetime: Duration) -> Result<String, Error> {
        self.sign(&CertificateRequest::parse(request_pem)?, usages, lifetime)
    }

    /// Signs a request for what it asks: its subject, its names and its key. Who may have that is decided before.
    ///
    /// `usages` are those of Kubernetes' certificates API, such as "client auth". The certificate is never that of an authority,
    /// and ends with this one at the latest.
    ///
    /// # Errors
    /// If a name or a usage is invalid, or this authority has ended.
    pub fn sign(&self, request: &CertificateRequest, usages: &[String], lifetime: Duration) -> Result<String, Error> {
        let unreadable = |reason: String| Error::Pem { what: "a certificate request", reason };
        let failed = |source| Error::Issue { subject: "a certificate request".to_owned(), source };

        let mut params = CertificateParams::default();
        params.serial_number = Some(random_serial()?);
        params.is_ca = IsCa::ExplicitNoCa;
        params.use_authority_key_identifier_extension = true;
        params.subject_alt_names = request.names().iter().map(san).collect::<Result<_, _>>().map_err(failed)?;
        for usage in usages {
            add_usage(&mut params, usage).map_err(unreadable)?;
        }
        let ends = Validity::of(&certificates(self.cert_pem())?[0])?.ends;
        let ends = OffsetDateTime::from_unix_timestamp(ends.as_second()).unwrap_or(OffsetDateTime::UNIX_EPOCH);
        let now = OffsetDateTime::now_utc();
        if ends <= now {
            return Err(Error::AuthorityEnded { ended: ends.to_string() });
        }
        params.not_before = now - BACKDATING;
        let start = if lifetime < SHORT_LIFETIME { now } else { params.not_before };
        params.not_after = (start + lifetime).min(ends);

        sign(&params, &request.subject, &public_key(request).map_err(failed)?, self).map_err(failed)
    }
}

/// Signs a certificate for a subject in DER, and gives it as PEM.
///
/// rcgen keeps one value of each attribute, but a user may be in several groups: the certificate that it makes gets subject and
/// issuer afterwards, and is signed again.
pub(super) fn sign(
    params: &CertificateParams,
    subject: &[u8],
    key: &impl PublicKeyData,
    authority: &Ca,
) -> Result<String, rcgen::Error> {
    let issuer = &authority.issuer;
    let unsubjected = params.signed_by(key, issuer)?;
    let parts = yasna::parse_der(unsubjected.der(), |reader| {
        reader.read_sequence(|reader| {
            let fields = reader.next().read_sequence(|reader| {
                (0..FIELDS).map(|_| reader.next().read_der()).collect::<yasna::ASN1Result<Vec<_>>>()
            })?;
            let algorithm = reader.next().read_der()?;
            reader.next().read_der()?;
            Ok((fields, algorithm))
        })
    });
    let (mut fields, algorithm) = parts.map_err(|_| rcgen::Error::CouldNotParseCertificate)?;
    fields[ISSUER].clone_from(&authority.subject);
    fields[SUBJECT] = subject.to_vec();
    let content = sequence(&fields);
    let signature = issuer.key().sign(&content)?;
    let signature = yasna::construct_der(|writer| writer.write_bitvec_bytes(&signature, signature.len() * 8));
    let certificate = Pem::new("CERTIFICATE", sequence(&[content, algorithm, signature]));
    Ok(pem::encode_config(&certificate, EncodeConfig::new().set_line_ending(LineEnding::LF)))
}

/// The distinguished name of a subject, in DER.
pub(super) fn distinguished_name(subject: &Subject) -> Vec<u8> {
    let organizations = subject.organizations.iter().map(|name| (ORGANIZATION, name));
    let attributes: Vec<Vec<u8>> =
        [(COMMON_NAME, &subject.common_name)].into_iter().chain(organizations).map(attribute).collect();
    sequence(&attributes)
}

/// A relative distinguished name: a set of one attribute.
fn attribute((kind, value): ([u64; 4], &String)) -> Vec<u8> {
    yasna::construct_der(|writer| {
        writer.write_set(|writer| {
            writer.next().write_sequence(|writer| {
                writer.next().write_oid(&ObjectIdentifier::from_slice(&kind));
                writer.next().write_utf8_string(value);
            });
        });
    })
}

fn sequence(parts: &[Vec<u8>]) -> Vec<u8> {
    yasna::construct_der(|writer| {
        writer.write_sequence(|writer| parts.iter().for_each(|part| writer.next().write_der(part)));
    })
}

/// Two certificates of one key must differ in their numbers.
pub(super) fn random_serial() -> Result<SerialNumber, Error> {
    let mut number = [0; 16];
    let filled = provider().secure_random.fill(&mut number);
    filled.map_err(|_| Error::Rustls(rustls::Error::FailedToGetRandomBytes))?;
    // A number is positive, and its first byte is not zero.
    number[0] = (number[0] & 0x7f) | 0x40;
    Ok(SerialNumber::from_slice(&number))
}

pub(super) fn public_key(request: &CertificateRequest) -> Result<SubjectPublicKeyInfo, rcgen::Error> {
    SubjectPublicKeyInfo::from_der(&request.public_key)
}

fn san(name: &AlternativeName) -> Result<SanType, rcgen::Error> {
    Ok(match name {
        AlternativeName::Dns(name) => SanType::DnsName(name.as_str().try_into()?),
        AlternativeName::Uri(name) => SanType::URI(name.as_str().try_into()?),
        AlternativeName::Email(name) => SanType::Rfc822Name(name.as_str().try_into()?),
        AlternativeName::Ip(address) => SanType::IpAddress(*address),
    })
}

/// # Errors
/// If the API has no such usage.
fn add_usage(params: &mut CertificateParams, usage: &str) -> Result<(), String> {
    use ExtendedKeyUsagePurpose as Extended;
    use KeyUsagePurpose as Key;
    let key = match usage {
        "signing" | "digital signature" => Key::DigitalSignature,
        "content commitment" => Key::ContentCommitment,
        "key encipherment" => Key::KeyEncipherment,
        "key agreement" => Key::KeyAgreement,
        "data encipherment" => Key::DataEncipherment,
        "cert sign" => Key::KeyCertSign,
        "crl sign" => Key::CrlSign,
        "encipher only" => Key::EncipherOnly,
        "decipher only" => Key::DecipherOnly,
        _ => {
            let extended = match usage {
                "any" => Extended::Any,
                "server auth" => Extended::ServerAuth,
                "client auth" => Extended::ClientAuth,
                "code signing" => Extended::CodeSigning,
                "email protection" | "s/mime" => Extended::EmailProtection,
                "timestamping" => Extended::TimeStamping,
                "ocsp signing" => Extended::OcspSigning,
                "ipsec end system" => Extended::Other(vec![1, 3, 6, 1, 5, 5, 7, 3, 5]),
                "ipsec tunnel" => Extended::Other(vec![1, 3, 6, 1, 5, 5, 7, 3, 6]),
                "ipsec user" => Extended::Other(vec![1, 3, 6, 1, 5, 5, 7, 3, 7]),
                "microsoft sgc" => Extended::Other(vec![1, 3, 6, 1, 4, 1, 311, 10, 3, 3]),
                "netscape sgc" => Extended::Other(vec![2, 16, 840, 1, 113_730, 4, 1]),
                _ => return Err(format!("unknown key usage {usage:?}")),
            };
            if !params.extended_key_usages.contains(&extended) {
                params.extended_key_usages.push(extended);
            }
            return Ok(());
        }
    };
    params.key_usages.push(key);
    Ok(())
}

#[cfg(test)]
mod tests {
    use rcgen::KeyPair;
    use rustls::pki_types::{CertificateDer, pem::PemObject};
    use x509_parser::{extensions::GeneralName, parse_x509_certificate};

    use super::*;
    use crate::tls::{Peer, peer_subject};

    fn der(pem: &str) -> CertificateDer<'static> {
        CertificateDer::from_pem_slice(pem.as_bytes()).unwrap()
    }

    /// A request as `openssl req` and client programs make it, for a user in two groups.
    fn request(key: &KeyPair) -> String {
        let mut params = CertificateParams::new(vec!["web.example".to_owned(), "10.0.0.7".to_owned()]).unwrap();
        params.is_ca = IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
        let unsubjected = params.serialize_request(key).unwrap();
        let subject = Subject::client("jane", &["developers", "testers"]);
        let fields = yasna::parse_der(unsubjected.der(), |reader| {
            reader.read_sequence(|reader| {
                let fields = reader
                    .next()
                    .read_sequence(|reader| (0..4).map(|_| reader.next().read_der()).collect::<Result<Vec<_>, _>>())?;
                let algorithm = reader.next().read_der()?;
                reader.next().read_der()?;
                Ok((fields, algorithm))
            })
        });
        let (mut fields, algorithm) = fields.unwrap();
        fields[1] = distinguished_name(&subject);
        let content = sequence(&fields);
        let signature = key.sign(&content).unwrap();
        let signature = yasna::construct_der(|writer| writer.write_bitvec_bytes(&signature, signature.len() * 8));
        pem::encode(&Pem::new("CERTIFICATE REQUEST", sequence(&[content, algorithm, signature])))
    }

    #[test]
    fn a_request_gets_its_subject_with_all_groups_its_names_and_the_given_usages() {
        let ca = Ca::create("test").unwrap();
        let usages = ["digital signature", "client auth", "netscape sgc"].map(str::to_owned);
        // A key of another curve than the authority's, as some programs make it.
        for algorithm in [&rcgen::PKCS_ECDSA_P256_SHA256, &rcgen::PKCS_ECDSA_P384_SHA384, &rcgen::PKCS_ED25519] {
            let key = KeyPair::generate_for(algorithm).unwrap();
            let signed = ca.sign_request(request(&key).as_bytes(), &usages, Duration::from_secs(3600)).unwrap();
            let signed = der(&signed);
            let organizations = vec!["developers".to_owned(), "testers".to_owned()];
            assert_eq!(peer_subject(&signed), Some(Peer { common_name: "jane".to_owned(), organizations }));

            let (_, certificate) = parse_x509_certificate(&signed).unwrap();
            let authority = der(ca.cert_pem());
            let (_, authority) = parse_x509_certificate(&authority).unwrap();
            certificate.verify_signature(Some(authority.public_key())).unwrap();
            assert_eq!(certificate.public_key().raw, key.subject_public_key_info());
            assert!(!certificate.is_ca(), "a request cannot make itself an authority");
            let names = certificate.subject_alternative_name().unwrap().unwrap().value.general_names.clone();
            assert_eq!(names, [GeneralName::DNSName("web.example"), GeneralName::IPAddress(&[10, 0, 0, 7])]);
            let extended = certificate.extended_key_usage().unwrap().unwrap().value;
            assert!(extended.client_auth && !extended.server_auth && extended.other.len() == 1);
            let validity = certificate.validity();
            assert_eq!(validity.not_after.timestamp() - validity.not_before.timestamp(), 3900);
        }
    }

    #[test]
    fn a_certificate_ends_with_its_authority() {
        let ca = Ca::create("test").unwrap();
        let request = request(&KeyPair::generate().unwrap());
        let century = Duration::from_secs(100 * 365 * 24 * 3600);
        let signed = ca.sign_request(request.as_bytes(), &["client auth".to_owned()], century).unwrap();
        let ends = |pem: &str| Validity::of(&der(pem)).unwrap().ends;
        assert_eq!(ends(&signed), ends(ca.cert_pem()));
    }

    #[test]
    fn nothing_is_signed_for_a_broken_request_or_an_unknown_usage() {
        let ca = Ca::create("test").unwrap();
        let request = request(&KeyPair::generate().unwrap());
        let hour = Duration::from_secs(3600);
        assert!(ca.sign_request(request.as_bytes(), &["fun".to_owned()], hour).is_err());
        assert!(ca.sign_request(b"no PEM", &["client auth".to_owned()], hour).is_err());
        let twice = format!(" {request}{request}");
        assert!(ca.sign_request(twice.as_bytes(), &["client auth".to_owned()], hour).is_err());
        // The signature of another request.
        let block = pem::parse(&request).unwrap();
        let mut contents = block.into_contents();
        let at = contents.windows(4).position(|bytes| bytes == b"jane").unwrap();
        contents[at] = b'J';
        let forged = pem::encode(&Pem::new("CERTIFICATE REQUEST", contents));
        assert!(ca.sign_request(forged.as_bytes(), &["client auth".to_owned()], hour).is_err());
    }
}
