//! TLS clients of servers that users run: registries, S3, webhooks. Each names the CAs of its own server.

use std::sync::Arc;

use rustls::{
    CertificateError, ClientConfig, Error, RootCertStore,
    client::{danger::ServerCertVerified, verify_server_cert_signed_by_trust_anchor, verify_server_name},
    pki_types::{CertificateDer, ServerName, UnixTime},
    server::ParsedCertificate,
};
use x509_parser::{certificate::X509Certificate, oid_registry, parse_x509_certificate};

use super::{
    Identity, certificates, provider,
    reload::ReloadingCertificate,
    verifier::{CertificateCheck, client_builder},
};

/// The servers that a client accepts.
#[derive(Clone, Debug)]
pub enum Trust {
    /// Those with a certificate of one of these authorities. Also a server whose own certificate is listed: many programs sign
    /// it themselves.
    Certificates(Vec<CertificateDer<'static>>),
    /// All: the connection is encrypted, but anybody may answer.
    Anyone,
}

impl Trust {
    /// Reads certificates in PEM format.
    ///
    /// # Errors
    /// The text holds none, or an invalid one.
    pub fn from_pem(pem: &str) -> Result<Self, super::Error> {
        certificates(pem).map(Self::Certificates)
    }

    /// The TLS configuration of a client. `alpn` lists protocols by preference, such as `h2` and `http/1.1`.
    ///
    /// # Errors
    /// A certificate or key is invalid.
    pub fn client_config(self, identity: Option<&Identity>, alpn: &[&str]) -> Result<Arc<ClientConfig>, super::Error> {
        let (listed, authorities) = match self {
            Self::Anyone => (Vec::new(), None),
            Self::Certificates(listed) => {
                let mut roots = RootCertStore::empty();
                roots.add_parsable_certificates(listed.iter().cloned());
                (listed, Some(roots))
            }
        };
        let builder = client_builder(Box::new(Verifier { listed, authorities }))?;
        let mut config = match identity {
            Some(identity) => builder.with_client_cert_resolver(Arc::new(ReloadingCertificate::new(identity)?)),
            None => builder.with_no_client_auth(),
        };
        config.alpn_protocols = alpn.iter().map(|name| name.as_bytes().to_vec()).collect();
        Ok(Arc::new(config))
    }
}

#[derive(Debug)]
struct Verifier {
    listed: Vec<CertificateDer<'static>>,
    /// `None` accepts any certificate.
    authorities: Option<RootCertStore>,
}

impl Verifier {
    /// Whether a listed CA has directly issued this server certificate, and marked it as a CA too. `openssl req -x509 -CA`
    /// does that; Go accepts the result, and webpki does not. A CA with name constraints is left to webpki.
    fn is_server_marked_as_ca(&self, server: &X509Certificate<'_>) -> bool {
        let sha1 = [oid_registry::OID_PKCS1_SHA1WITHRSA, oid_registry::OID_SHA1_WITH_RSA];
        let mut listed = self.listed.iter().filter_map(|listed| parse_x509_certificate(listed).ok());
        server.is_ca()
            && server.extended_key_usage().is_ok_and(|usage| usage.is_none_or(|usage| usage.value.server_auth))
            && sha1.iter().all(|weak| weak.as_bytes() != server.signature_algorithm.algorithm.as_bytes())
            && listed.any(|(_, ca)| {
                ca.is_ca()
                    && ca.subject().as_raw() == server.issuer().as_raw()
                    && matches!(ca.name_constraints(), Ok(None))
                    && server.verify_signature(Some(ca.public_key())).is_ok()
            })
    }
}

impl CertificateCheck for Verifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let Some(authorities) = &self.authorities else { return Ok(ServerCertVerified::assertion()) };
        let parsed = ParsedCertificate::try_from(end_entity)?;
        let (_, certificate) = parse_x509_certificate(end_entity).map_err(|_| CertificateError::BadEncoding)?;
        if !self.listed.iter().any(|listed| listed == end_entity) && !self.is_server_marked_as_ca(&certificate) {
            if certificate.is_ca() && certificate.subject().as_raw() == certificate.issuer().as_raw() {
                // webpki would blame the CA flag, but the fix is to list the certificate.
                return Err(CertificateError::UnknownIssuer.into());
            }
            let algorithms = provider().signature_verification_algorithms.all;
            verify_server_cert_signed_by_trust_anchor(&parsed, authorities, intermediates, now, algorithms)?;
        }
        let seconds = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
        let validity = certificate.validity();
        if validity.not_after.timestamp() < seconds {
            return Err(CertificateError::Expired.into());
        }
        if seconds < validity.not_before.timestamp() {
            return Err(CertificateError::NotValidYet.into());
        }
        verify_server_name(&parsed, name)?;
        Ok(ServerCertVerified::assertion())
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};

    use super::*;
    use crate::tls::{Ca, Subject};

    fn verifier(pem: &str) -> Verifier {
        let listed = certificates(pem).unwrap();
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(listed.iter().cloned());
        Verifier { listed, authorities: Some(roots) }
    }

    fn accepts(verifier: &Verifier, server_pem: &str, name: &'static str, now: UnixTime) -> bool {
        let sent = certificates(server_pem).unwrap();
        verifier.verify_server_cert(&sent[0], &[], &ServerName::try_from(name).unwrap(), &[], now).is_ok()
    }

    #[test]
    fn a_server_has_a_certificate_of_a_listed_authority_or_is_listed_itself() {
        let now = UnixTime::now();
        let later = UnixTime::since_unix_epoch(Duration::from_secs(now.as_secs() + 4_000_000_000));
        let (own, other) = (Ca::create("own").unwrap(), Ca::create("other").unwrap());
        let server = own.issue(&Subject::server("web", ["web.default.svc"]), Duration::from_secs(60)).unwrap();
        assert!(accepts(&verifier(own.cert_pem()), &server.cert_pem, "web.default.svc", now));
        assert!(!accepts(&verifier(own.cert_pem()), &server.cert_pem, "shop.default.svc", now));
        assert!(!accepts(&verifier(other.cert_pem()), &server.cert_pem, "web.default.svc", now));

        // `openssl req -x509` marks a server's certificate as an authority.
        let mut params = CertificateParams::new(vec!["web.default.svc".to_owned()]).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.not_after = rcgen::date_time_ymd(2100, 1, 1);
        let signed_itself = params.self_signed(&KeyPair::generate().unwrap()).unwrap().pem();
        assert!(accepts(&verifier(&signed_itself), &signed_itself, "web.default.svc", now));
        assert!(!accepts(&verifier(&signed_itself), &signed_itself, "shop.default.svc", now));
        assert!(!accepts(&verifier(&signed_itself), &signed_itself, "web.default.svc", later));
        assert!(!accepts(&verifier(own.cert_pem()), &signed_itself, "web.default.svc", now));
    }
}
