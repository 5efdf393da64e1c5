//! Certificate authorities, which issue the certificates of servers and clients.

use std::{fs, path::Path, time::Duration};

use files::Durability;
use jiff::Timestamp;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PKCS_ECDSA_P256_SHA256,
};
use time::OffsetDateTime;
use x509_parser::extensions::ParsedExtension;

use super::{
    AlternativeName, CertificateRequest, Error, Identity, certificates, reload,
    request::alternative_name,
    signing::{distinguished_name, public_key, random_serial, sign},
};

/// Ten years.
const AUTHORITY_LIFETIME: Duration = Duration::from_secs(10 * 365 * 24 * 3600);
/// 2025-01-01, which is in the past whatever the clock says. Nothing renews an authority, so one that is created under a wrong
/// clock must be valid under the right one: it begins at this time, and its lifetime counts from it at the earliest.
const AUTHORITY_BEGINS: Timestamp = Timestamp::constant(1_735_689_600, 0);
/// Certificates are valid from this long ago, since clocks of machines differ.
pub(super) const BACKDATING: Duration = Duration::from_secs(300);

/// The validity period of a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Validity {
    pub issued: Timestamp,
    pub ends: Timestamp,
}

impl Validity {
    /// When it becomes valid: some minutes before it was issued.
    pub fn begins(&self) -> Timestamp {
        self.issued.saturating_sub(BACKDATING).unwrap_or(self.issued)
    }

    /// Whether to renew at `now`: the time has come, or it was issued under a clock that was ahead.
    pub fn is_due(&self, now: Timestamp) -> bool {
        now < self.begins() || self.renewal() <= now
    }

    /// When to renew: with a third of the lifetime left, so that renewal can fail for long.
    pub fn renewal(&self) -> Timestamp {
        self.ends - self.ends.duration_since(self.issued) / 3
    }

    /// Whether renewal has been failing for long: less than a quarter of the lifetime is left at `now`.
    pub fn is_overdue(&self, now: Timestamp) -> bool {
        self.ends.duration_since(now) < self.ends.duration_since(self.issued) / 4
    }

    pub fn has_expired(&self) -> bool {
        self.ends <= Timestamp::now()
    }

    pub(super) fn of(certificate: &[u8]) -> Result<Self, Error> {
        let bad = |reason: String| Error::Pem { what: "a certificate", reason };
        let (_, certificate) =
            x509_parser::parse_x509_certificate(certificate).map_err(|error| bad(error.to_string()))?;
        let at = |time: x509_parser::time::ASN1Time| {
            Timestamp::from_second(time.timestamp()).map_err(|error| bad(error.to_string()))
        };
        let validity = certificate.validity();
        let issued = at(validity.not_before)?.checked_add(BACKDATING).map_err(|error| bad(error.to_string()))?;
        Ok(Self { issued, ends: at(validity.not_after)? })
    }
}

/// A new private key with a certificate signing request, so that the key never leaves its machine.
pub struct Request {
    pub key_pem: String,
    pub request_pem: String,
}

impl Request {
    /// # Errors
    /// The system has no random numbers.
    pub fn create() -> Result<Self, Error> {
        let failed = |source| Error::Issue { subject: "a new key".to_owned(), source };
        let key = generate_key().map_err(failed)?;
        // Without a subject: the authority decides it.
        let request = CertificateParams::default().serialize_request(&key).map_err(failed)?;
        Ok(Self { key_pem: key.serialize_pem(), request_pem: request.pem().map_err(failed)? })
    }
}

/// What a certificate may be used for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Usage {
    Server,
    Client,
    Both,
}

/// The subject of a certificate, and its usage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subject {
    /// The user name: `system:node:n1`.
    pub common_name: String,
    /// The groups: `system:nodes`.
    pub organizations: Vec<String>,
    /// DNS names and IP addresses of a server.
    pub names: Vec<String>,
    pub usage: Usage,
}

impl Subject {
    pub fn client(common_name: impl Into<String>, organizations: &[&str]) -> Self {
        let organizations = organizations.iter().map(|&name| name.to_owned()).collect();
        Self { common_name: common_name.into(), organizations, names: Vec::new(), usage: Usage::Client }
    }

    pub fn server(common_name: impl Into<String>, names: impl IntoIterator<Item = impl Into<String>>) -> Self {
        let names = names.into_iter().map(Into::into).collect();
        Self { common_name: common_name.into(), organizations: Vec::new(), names, usage: Usage::Server }
    }
}

/// A certificate authority (CA) with its key.
pub struct Ca {
    cert_pem: String,
    pub(super) issuer: Issuer<'static, KeyPair>,
    /// Its distinguished name in DER.
    pub(super) subject: Vec<u8>,
}

impl Ca {
    /// Reads the CA `<name>.crt` and `<name>.key` from a directory, or creates it there.
    ///
    /// # Errors
    /// The files cannot be read or written, or are invalid.
    pub fn load_or_create(directory: &Path, name: &str, common_name: &str) -> Result<Self, Error> {
        let (cert, key) = (directory.join(format!("{name}.crt")), directory.join(format!("{name}.key")));
        if !cert.exists() {
            let created = Self::generate(common_name)?;
            fs::create_dir_all(directory).map_err(|source| file("create", directory, source))?;
            // The key first, since an existing certificate means that the CA is complete.
            write_private(&key, &created.key_pem)?;
            write_private(&cert, &created.cert_pem)?;
        }
        let cert_pem = fs::read_to_string(&cert).map_err(|source| file("read", &cert, source))?;
        let key_pem = fs::read_to_string(&key).map_err(|source| file("read", &key, source))?;
        Self::from_pem(&cert_pem, &key_pem)
    }

    /// Creates a CA in memory.
    ///
    /// # Errors
    /// The system has no random numbers.
    pub fn create(common_name: &str) -> Result<Self, Error> {
        let created = Self::generate(common_name)?;
        Self::from_pem(&created.cert_pem, &created.key_pem)
    }

    /// The certificate of the CA.
    pub fn cert_pem(&self) -> &str {
        &self.cert_pem
    }

    /// Issues a certificate with a new key.
    ///
    /// # Errors
    /// A name is neither a DNS name nor an IP address.
    pub fn issue(&self, subject: &Subject, lifetime: Duration) -> Result<Identity, Error> {
        self.issue_at(subject, lifetime, Timestamp::now())
    }

    /// Like [`Ca::issue`], at the time `now`.
    ///
    /// # Errors
    /// As [`Ca::issue`].
    pub fn issue_at(&self, subject: &Subject, lifetime: Duration, now: Timestamp) -> Result<Identity, Error> {
        let failed = |source| Error::Issue { subject: subject.common_name.clone(), source };
        let key = generate_key().map_err(failed)?;
        let params = leaf(subject, lifetime, now)?;
        let cert_pem = sign(&params, &distinguished_name(subject), &key, self).map_err(failed)?;
        Ok(Identity::new(cert_pem, key.serialize_pem()))
    }

    /// Whether `identity` is what [`Ca::issue`] gives for this subject and lifetime, at whatever time, with its own key. It may
    /// have more names.
    pub fn has_issued(&self, identity: &Identity, subject: &Subject, lifetime: Duration) -> bool {
        let compared = || {
            let (own, leaf) = (certificates(&self.cert_pem).ok()?, certificates(&identity.cert_pem).ok()?);
            let validity = Validity::of(&leaf[0]).ok()?;
            let (_, own) = x509_parser::parse_x509_certificate(&own[0]).ok()?;
            let (_, leaf) = x509_parser::parse_x509_certificate(&leaf[0]).ok()?;
            leaf.verify_signature(Some(own.public_key())).ok()?;
            reload::certified(identity).ok()?;
            let listed = leaf.subject_alternative_name().ok()?;
            let listed = listed.iter().flat_map(|names| &names.value.general_names);
            let listed: Vec<AlternativeName> = listed.filter_map(|name| alternative_name(name).ok()?).collect();
            let name = |name: &String| name.parse().map_or(AlternativeName::Dns(name.clone()), AlternativeName::Ip);
            let wanted: Vec<AlternativeName> = subject.names.iter().map(name).collect();
            let usage = leaf.extended_key_usage().ok()??.value;
            let has_authority_key_id = leaf
                .extensions()
                .iter()
                .any(|it| matches!(it.parsed_extension(), ParsedExtension::AuthorityKeyIdentifier(_)));
            Some(
                leaf.subject().as_raw() == distinguished_name(subject)
                    && wanted.iter().all(|name| listed.contains(name))
                    && (has_authority_key_id || !usage.server_auth)
                    && usage.server_auth == (subject.usage != Usage::Client)
                    && usage.client_auth == (subject.usage != Usage::Server)
                    && validity.ends.duration_since(validity.issued).unsigned_abs() == lifetime,
            )
        };
        compared().unwrap_or(false)
    }

    /// Issues a certificate for the key of a [`Request`], in PEM format. Everything else in the request is ignored.
    ///
    /// # Errors
    /// The request is invalid or not signed with its key, or a name is neither a DNS name nor an IP address.
    pub fn certify(&self, request_pem: &str, subject: &Subject, lifetime: Duration) -> Result<String, Error> {
        let failed = |source| Error::Issue { subject: subject.common_name.clone(), source };
        let request = CertificateRequest::parse(request_pem.as_bytes())?;
        let params = leaf(subject, lifetime, Timestamp::now())?;
        sign(&params, &distinguished_name(subject), &public_key(&request).map_err(failed)?, self).map_err(failed)
    }

    /// A CA from its certificate and private key.
    ///
    /// # Errors
    /// One of them is invalid.
    pub fn from_pem(cert_pem: &str, key_pem: &str) -> Result<Self, Error> {
        let bad = |error: rcgen::Error| Error::Pem { what: "a certificate authority", reason: error.to_string() };
        let key = KeyPair::from_pem(key_pem).map_err(bad)?;
        let encoded = certificates(cert_pem)?;
        let certificate = super::succession::parse(&encoded[0])?;
        // rcgen panics at some names, and needs none: `sign` writes the issuer's.
        let mut params = CertificateParams::default();
        params.key_identifier_method = super::succession::key_identifier(&certificate);
        let (issuer, subject) = (Issuer::new(params, key), certificate.subject().as_raw().to_vec());
        Ok(Self { cert_pem: cert_pem.to_owned(), issuer, subject })
    }

    /// The certificate and private key of a new CA, for [`Ca::from_pem`].
    ///
    /// # Errors
    /// The system has no random numbers.
    pub fn generate(common_name: &str) -> Result<Identity, Error> {
        let failed = |source| Error::Issue { subject: common_name.to_owned(), source };
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, common_name);
        // Without a path length, so that it can cross-sign its successors.
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        params.not_before = date_time(AUTHORITY_BEGINS);
        params.not_after = date_time(Timestamp::now().max(AUTHORITY_BEGINS)) + AUTHORITY_LIFETIME;
        let key = generate_key().map_err(failed)?;
        let certificate = params.self_signed(&key).map_err(failed)?;
        Ok(Identity::new(certificate.pem(), key.serialize_pem()))
    }
}

/// Generates the key for a certificate. rcgen's default is P-384, which makes every TLS handshake several times as expensive.
///
/// # Errors
/// The system's random number generator failed.
pub fn generate_key() -> Result<KeyPair, rcgen::Error> {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)
}

/// All of a certificate but its subject.
fn leaf(subject: &Subject, lifetime: Duration, now: Timestamp) -> Result<CertificateParams, Error> {
    let failed = |source| Error::Issue { subject: subject.common_name.clone(), source };
    let mut params = CertificateParams::new(subject.names.clone()).map_err(failed)?;
    params.serial_number = Some(random_serial()?);
    // RFC 5280 requires it, and Python 3.13 rejects servers without it.
    params.use_authority_key_identifier_extension = true;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature, KeyUsagePurpose::KeyEncipherment];
    params.extended_key_usages = match subject.usage {
        Usage::Server => vec![ExtendedKeyUsagePurpose::ServerAuth],
        Usage::Client => vec![ExtendedKeyUsagePurpose::ClientAuth],
        Usage::Both => vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth],
    };
    // Verifiers read no time before 1970, where a machine without a clock starts.
    params.not_before = (date_time(now) - BACKDATING).max(OffsetDateTime::UNIX_EPOCH);
    params.not_after = date_time(now) + lifetime;
    Ok(params)
}

/// Writes a file atomically and durably, with mode 0600. On Windows it inherits the directory's permissions.
///
/// # Errors
/// The file cannot be written.
pub fn write_private(path: &Path, text: &str) -> Result<(), Error> {
    files::write(path, text, 0o600, Durability::Durable).map_err(|source| file("write", path, source))
}

fn date_time(time: Timestamp) -> OffsetDateTime {
    OffsetDateTime::from_unix_timestamp(time.as_second()).unwrap_or(OffsetDateTime::UNIX_EPOCH)
}

fn file(action: &'static str, path: &Path, source: std::io::Error) -> Error {
    Error::File { action, path: path.display().to_string(), source }
}

#[cfg(test)]
mod tests {
    use rustls::pki_types::{CertificateDer, pem::PemObject};

    use super::*;
    use crate::tls::{Peer, PeerCertificate, peer_subject};

    #[test]
    fn an_issued_certificate_names_its_user_and_groups() {
        let ca = Ca::create("test").unwrap();
        let subject = Subject::client("jane", &["developers", "testers"]);
        let identity = ca.issue(&subject, Duration::from_secs(60)).unwrap();
        let der = CertificateDer::from_pem_slice(identity.cert_pem.as_bytes()).unwrap();
        let peer = Peer { common_name: "jane".into(), organizations: subject.organizations };
        assert_eq!(peer_subject(&der), Some(peer));
    }

    #[test]
    fn authorities_certificates_and_requests_get_p256_keys() {
        let authority = Ca::generate("test").unwrap();
        let issued =
            Ca::create("test").unwrap().issue(&Subject::server("m1", ["m1"]), Duration::from_secs(60)).unwrap();
        for key_pem in [authority.key_pem, issued.key_pem, Request::create().unwrap().key_pem] {
            assert_eq!(KeyPair::from_pem(&key_pem).unwrap().algorithm(), &PKCS_ECDSA_P256_SHA256);
        }
    }

    #[test]
    fn server_certificate_without_an_authority_key_id_is_outdated() {
        let (ca, key) = (Ca::create("test").unwrap(), generate_key().unwrap());
        let (subject, lifetime) = (Subject::server("m1", ["m1"]), Duration::from_secs(60));
        let is_current = |params: &CertificateParams| {
            let certificate = sign(params, &distinguished_name(&subject), &key, &ca).unwrap();
            ca.has_issued(&Identity::new(certificate, key.serialize_pem()), &subject, lifetime)
        };
        let mut params = leaf(&subject, lifetime, Timestamp::now()).unwrap();
        assert!(is_current(&params));
        params.use_authority_key_identifier_extension = false;
        assert!(!is_current(&params));
    }

    #[test]
    fn a_certificate_is_checked_for_its_usage_and_hosts() {
        let ca = Ca::create("test").unwrap();
        let certificate_of = |subject: &Subject| {
            let identity = ca.issue(subject, Duration::from_secs(60)).unwrap();
            PeerCertificate::new(&CertificateDer::from_pem_slice(identity.cert_pem.as_bytes()).unwrap())
        };
        let server = certificate_of(&Subject::server("m1", ["m1.local", "10.0.0.1"]));
        assert!(server.allows_server_auth() && server.is_valid_for("m1.local") && server.is_valid_for("10.0.0.1"));
        assert!(!server.is_valid_for("m2.local") && !server.is_valid_for("10.0.0.2") && !server.is_valid_for("m1"));
        let client = certificate_of(&Subject::client("m1.local", &[]));
        assert!(!client.allows_server_auth() && !client.is_valid_for("m1.local"), "a common name is no host");
    }

    #[test]
    fn the_authority_decides_the_subject_of_a_requested_certificate() {
        let ca = Ca::create("test").unwrap();
        let request = Request::create().unwrap();
        let subject = Subject::client("system:node:w1", &["system:nodes"]);
        let cert_pem = ca.certify(&request.request_pem, &subject, Duration::from_secs(90)).unwrap();
        let identity = Identity::new(cert_pem, request.key_pem);
        crate::tls::client_config(ca.cert_pem(), Some(&identity))
            .expect("the certificate belongs to the request's key");
        let Validity { issued, ends } = identity.validity().unwrap();
        assert_eq!(ends.duration_since(issued).as_secs(), 90);
        assert_eq!(ends.duration_since(identity.validity().unwrap().renewal()).as_secs(), 30);
        let broken = request.request_pem.replacen('A', "B", 3);
        assert!(ca.certify(&broken, &subject, Duration::from_secs(90)).is_err());
    }

    #[test]
    fn a_certificate_of_the_future_is_due_and_an_authority_is_never_one() {
        let (ca, now, hour) = (Ca::create("test").unwrap(), Timestamp::now(), Duration::from_secs(3600));
        let is_due =
            |issued| ca.issue_at(&Subject::client("a", &[]), 3 * hour, issued).unwrap().validity().unwrap().is_due(now);
        assert_eq!([now - 2 * hour, now - hour, now, now + hour].map(is_due), [true, false, false, true]);
        let own = PeerCertificate::from_pem(ca.cert_pem()).unwrap().validity().unwrap();
        assert_eq!(own.begins().to_string(), "2025-01-01T00:00:00Z");
    }

    #[test]
    fn an_authority_knows_what_it_would_issue_again() {
        let (ca, lifetime) = (Ca::create("test").unwrap(), Duration::from_secs(60));
        let subject = Subject::server("m1", ["m1", "10.0.0.1", "fd00::1"]);
        let identity = ca.issue(&subject, lifetime).unwrap();
        assert!(ca.has_issued(&identity, &subject, lifetime));
        assert!(ca.has_issued(&identity, &Subject::server("m1", ["10.0.0.1"]), lifetime));
        assert!(!ca.has_issued(&identity, &subject, 2 * lifetime));
        assert!(!Ca::create("test").unwrap().has_issued(&identity, &subject, lifetime));
        let other_key = Identity::new(identity.cert_pem.clone(), Request::create().unwrap().key_pem);
        assert!(!ca.has_issued(&other_key, &subject, lifetime));
        for other in [
            Subject::server("m2", subject.names.clone()),
            Subject::server("m1", ["m1", "10.0.0.1", "fd00::1", "10.0.0.2"]),
            Subject { usage: Usage::Both, ..subject.clone() },
        ] {
            assert!(!ca.has_issued(&identity, &other, lifetime), "{other:?}");
        }
    }

    #[test]
    fn an_existing_authority_is_reused() {
        let directory = tempfile::tempdir().unwrap();
        let first = Ca::load_or_create(directory.path(), "ca", "forestay").unwrap();
        let again = Ca::load_or_create(directory.path(), "ca", "forestay").unwrap();
        assert_eq!(first.cert_pem(), again.cert_pem());
        use std::os::unix::fs::PermissionsExt;
        let mode = fs::metadata(directory.path().join("ca.key")).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
    }
}
