//! Certificate pinning: trusts a server by the fingerprint of its CA. A machine uses it to join a cluster, when it has
//! only a token.

use std::sync::Arc;

use rustls::{
    CertificateError, ClientConfig, Error, RootCertStore,
    client::{danger::ServerCertVerified, verify_server_cert_signed_by_trust_anchor},
    pki_types::{CertificateDer, ServerName, UnixTime},
    server::ParsedCertificate,
};
use sha2::{Digest, Sha256};

use super::{
    certificates, peer_subject, provider,
    verifier::{CertificateCheck, client_builder},
};

/// The SHA-256 of a certificate in DER format, as printed by `openssl x509 -fingerprint -sha256`.
pub type Fingerprint = [u8; 32];

/// The fingerprint of the first certificate in a PEM text.
///
/// # Errors
/// There is no valid certificate.
pub fn fingerprint(cert_pem: &str) -> Result<Fingerprint, super::Error> {
    Ok(Sha256::digest(&certificates(cert_pem)?[0]).into())
}

/// The fingerprints of all certificates in a PEM text.
///
/// # Errors
/// There is no valid certificate.
pub fn fingerprints(pem: &str) -> Result<Vec<Fingerprint>, super::Error> {
    Ok(certificates(pem)?.iter().map(|certificate| Sha256::digest(certificate).into()).collect())
}

/// The server to trust, whatever address it is reached at.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pinned {
    /// The fingerprint of the CA certificate. The server has to send that certificate along with its own.
    pub authority: Fingerprint,
    /// The common name of the server's certificate. Others of the same CA are not accepted.
    pub common_name: String,
}

impl Pinned {
    pub(super) fn config(self) -> Result<Arc<ClientConfig>, super::Error> {
        let mut config = client_builder(Box::new(self))?.with_no_client_auth();
        config.alpn_protocols = vec![b"h2".to_vec()];
        Ok(Arc::new(config))
    }
}

impl CertificateCheck for Pinned {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let is_pinned = |sent: &&CertificateDer<'_>| Fingerprint::from(Sha256::digest(sent)) == self.authority;
        let authority = intermediates.iter().find(is_pinned).ok_or(CertificateError::UnknownIssuer)?;
        let mut roots = RootCertStore::empty();
        roots.add(authority.clone().into_owned())?;
        let algorithms = provider().signature_verification_algorithms.all;
        let certificate = ParsedCertificate::try_from(end_entity)?;
        verify_server_cert_signed_by_trust_anchor(&certificate, &roots, intermediates, now, algorithms)?;
        match peer_subject(end_entity) {
            Some(subject) if subject.common_name == self.common_name => Ok(ServerCertVerified::assertion()),
            _ => Err(CertificateError::ApplicationVerificationFailure.into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::tls::{Ca, Identity, Subject};

    const LIFETIME: Duration = Duration::from_secs(60);

    /// Verifies a server that sends `identity` and the certificate of `ca`.
    fn verify(pin: &Pinned, identity: &Identity, ca: &Ca) -> Result<(), Error> {
        let (sent, authority) = (certificates(&identity.cert_pem).unwrap(), certificates(ca.cert_pem()).unwrap());
        let name = ServerName::try_from("any.name").unwrap();
        pin.verify_server_cert(&sent[0], &authority, &name, &[], UnixTime::now()).map(drop)
    }

    #[test]
    fn only_the_named_server_of_the_pinned_ca_is_trusted() {
        let (own, other) = (Ca::create("cluster").unwrap(), Ca::create("cluster").unwrap());
        let pin = Pinned { authority: fingerprint(own.cert_pem()).unwrap(), common_name: "kube-apiserver".to_owned() };
        let server = Subject::server("kube-apiserver", ["m1"]);
        assert_eq!(verify(&pin, &own.issue(&server, LIFETIME).unwrap(), &own), Ok(()));
        // An attacker has the public CA certificate, but cannot issue certificates with it.
        assert!(verify(&pin, &other.issue(&server, LIFETIME).unwrap(), &own).is_err());
        assert!(verify(&pin, &other.issue(&server, LIFETIME).unwrap(), &other).is_err());
        let node = Subject::server("system:node:w1", ["w1"]);
        assert!(verify(&pin, &own.issue(&node, LIFETIME).unwrap(), &own).is_err(), "a node is no master");
        let client = Subject::client("kube-apiserver", &[]);
        assert!(verify(&pin, &own.issue(&client, LIFETIME).unwrap(), &own).is_err());
    }
}
