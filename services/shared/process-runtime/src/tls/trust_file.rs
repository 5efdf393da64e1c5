//! Rotation of authorities: each handshake is verified by the authorities that a file has at that time.

use std::{fs, path::PathBuf, sync::Arc};

use parking_lot::Mutex;
use rustls::{
    DigitallySignedStruct, DistinguishedName, Error, RootCertStore, SignatureScheme,
    client::{
        danger::{HandshakeSignatureValid, ServerCertVerified},
        verify_server_cert_signed_by_trust_anchor, verify_server_name,
    },
    pki_types::{CertificateDer, ServerName, UnixTime},
    server::{
        ParsedCertificate,
        danger::{ClientCertVerified, ClientCertVerifier},
    },
};

use super::{
    ClientAuth, certificates, client_verifier, provider, reload::FileStamp, roots, verifier::CertificateCheck,
};

/// A file of authorities, and what it held at first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct TrustFile {
    path: PathBuf,
    first: Vec<CertificateDer<'static>>,
}

impl TrustFile {
    pub fn read(path: PathBuf) -> Option<Self> {
        let first = certificates(&fs::read_to_string(&path).ok()?).ok()?;
        Some(Self { path, first })
    }

    /// Whether `ca_pem` was read from this file, perhaps one step of a rotation earlier or later.
    pub fn is_source_of(&self, ca_pem: &str) -> bool {
        certificates(ca_pem).is_ok_and(|given| given.iter().any(|one| self.first.contains(one)))
    }
}

/// What is made of a file. While the file is missing or damaged, the last value stays.
#[derive(Debug)]
struct Reloading<T> {
    path: PathBuf,
    current: Mutex<(Option<FileStamp>, T)>,
}

impl<T: Clone> Reloading<T> {
    fn new(file: &TrustFile, first: T) -> Self {
        Self { path: file.path.clone(), current: Mutex::new((None, first)) }
    }

    fn get(&self, parse: impl FnOnce(&str) -> Result<T, super::Error>) -> T {
        let mut current = self.current.lock();
        let stamp = FileStamp::of(&self.path);
        if stamp != current.0
            && let Some(read) = fs::read_to_string(&self.path).ok().and_then(|text| parse(&text).ok())
        {
            *current = (stamp, read);
        }
        current.1.clone()
    }
}

/// Verifies servers.
#[derive(Debug)]
pub(super) struct ServerVerifier(Reloading<Arc<RootCertStore>>);

impl ServerVerifier {
    pub fn new(file: &TrustFile, ca_pem: &str) -> Result<Self, super::Error> {
        Ok(Self(Reloading::new(file, Arc::new(roots(ca_pem)?))))
    }
}

impl CertificateCheck for ServerVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let trusted = self.0.get(|pem| roots(pem).map(Arc::new));
        let algorithms = provider().signature_verification_algorithms.all;
        let certificate = ParsedCertificate::try_from(end_entity)?;
        verify_server_cert_signed_by_trust_anchor(&certificate, &trusted, intermediates, now, algorithms)?;
        verify_server_name(&certificate, name)?;
        Ok(ServerCertVerified::assertion())
    }
}

/// A verifier, and the names of its authorities.
type Loaded = (Arc<dyn ClientCertVerifier>, &'static [DistinguishedName]);

/// Verifies clients.
#[derive(Debug)]
pub(super) struct ClientVerifier {
    /// For all that does not depend on the authorities.
    first: Arc<dyn ClientCertVerifier>,
    client_auth: ClientAuth,
    loaded: Reloading<Loaded>,
}

impl ClientVerifier {
    pub fn new(file: &TrustFile, ca_pem: &str, client_auth: ClientAuth) -> Result<Self, super::Error> {
        let loaded = load(ca_pem, client_auth)?;
        Ok(Self { first: loaded.0.clone(), client_auth, loaded: Reloading::new(file, loaded) })
    }

    fn current(&self) -> Loaded {
        self.loaded.get(|pem| load(pem, self.client_auth))
    }
}

fn load(pem: &str, client_auth: ClientAuth) -> Result<Loaded, super::Error> {
    let verifier = client_verifier(pem, client_auth)?;
    // rustls borrows the names for as long as the server lives. They are some bytes for each change of the file.
    let names: &'static [DistinguishedName] = verifier.root_hint_subjects().to_vec().leak();
    Ok((verifier, names))
}

impl ClientCertVerifier for ClientVerifier {
    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.current().0.verify_client_cert(end_entity, intermediates, now)
    }

    fn client_auth_mandatory(&self) -> bool {
        self.first.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.current().1
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.first.verify_tls12_signature(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.first.verify_tls13_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.first.supported_verify_schemes()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::tls::{Ca, Subject, Usage, write_private};

    #[test]
    fn clients_and_servers_are_verified_by_what_the_file_has_now() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("ca.crt");
        let (old, new) = (Ca::create("old").unwrap(), Ca::create("new").unwrap());
        write_private(&path, old.cert_pem()).unwrap();
        let file = TrustFile::read(path.clone()).unwrap();
        assert!(file.is_source_of(old.cert_pem()) && !file.is_source_of(new.cert_pem()));
        let servers = ServerVerifier::new(&file, old.cert_pem()).unwrap();
        let clients = ClientVerifier::new(&file, old.cert_pem(), ClientAuth::Required).unwrap();
        let trusts = |authority: &Ca| {
            let subject = Subject { usage: Usage::Both, ..Subject::server("m1", ["m1"]) };
            let sent = certificates(&authority.issue(&subject, Duration::from_secs(600)).unwrap().cert_pem).unwrap();
            let is_server = |name: &'static str| {
                let name = ServerName::try_from(name).unwrap();
                servers.verify_server_cert(&sent[0], &[], &name, &[], UnixTime::now()).is_ok()
            };
            assert_eq!(clients.verify_client_cert(&sent[0], &[], UnixTime::now()).is_ok(), is_server("m1"));
            assert!(!is_server("m2"));
            is_server("m1")
        };
        assert_eq!([trusts(&old), trusts(&new)], [true, false]);
        let both = format!("{}{}", old.cert_pem(), new.cert_pem());
        for (text, expected) in [(both.as_str(), [true, true]), (new.cert_pem(), [false, true]), ("x", [false, true])] {
            write_private(&path, text).unwrap();
            assert_eq!([trusts(&old), trusts(&new)], expected);
        }
    }
}
