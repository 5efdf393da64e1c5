//! Client certificates whose validity has not begun: the authority issued them while its clock was ahead. Their holders must
//! get past the handshake to ask for new ones.

use std::{sync::Arc, time::Duration};

use rustls::{
    DigitallySignedStruct, DistinguishedName, Error, SignatureScheme,
    client::danger::HandshakeSignatureValid,
    pki_types::{CertificateDer, UnixTime},
    server::danger::{ClientCertVerified, ClientCertVerifier},
};

use super::Validity;

/// Verifies a certificate that begins in the future as of its beginning, and all others as of now.
#[derive(Debug)]
pub(super) struct EarlyClients(pub Arc<dyn ClientCertVerifier>);

impl ClientCertVerifier for EarlyClients {
    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let begins = Validity::of(end_entity).ok().and_then(|time| u64::try_from(time.begins().as_second()).ok());
        let at = Duration::from_secs(now.as_secs().max(begins.unwrap_or_default()));
        self.0.verify_client_cert(end_entity, intermediates, UnixTime::since_unix_epoch(at))
    }

    fn offer_client_auth(&self) -> bool {
        self.0.offer_client_auth()
    }

    fn client_auth_mandatory(&self) -> bool {
        self.0.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.0.root_hint_subjects()
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.0.verify_tls12_signature(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.0.verify_tls13_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_verify_schemes()
    }
}

#[cfg(test)]
mod tests {
    use jiff::{SignedDuration, Timestamp};

    use super::*;
    use crate::tls::{Ca, ClientAuth, Subject, certificates, client_verifier};

    #[test]
    fn only_the_beginning_of_a_certificate_is_overlooked() {
        let (own, other) = (Ca::create("own").unwrap(), Ca::create("other").unwrap());
        let strict = client_verifier(own.cert_pem(), ClientAuth::Optional).unwrap();
        let lenient = EarlyClients(strict.clone());
        let accepted = |authority: &Ca, hours| {
            let issued = Timestamp::now() + SignedDuration::from_hours(hours);
            let identity = authority.issue_at(&Subject::client("a", &[]), Duration::from_secs(3600), issued).unwrap();
            let sent = &certificates(&identity.cert_pem).unwrap()[0];
            let verifiers: [&dyn ClientCertVerifier; 2] = [&*strict, &lenient];
            verifiers.map(|verifier| verifier.verify_client_cert(sent, &[], UnixTime::now()).is_ok())
        };
        assert_eq!(accepted(&own, 0), [true, true]);
        assert_eq!(accepted(&own, 10), [false, true]);
        assert_eq!(accepted(&own, -10), [false, false]);
        assert_eq!(accepted(&other, 10), [false, false]);
    }
}
