//! The machine's CAs, and the certificates that a client presents.

use std::sync::Arc;

use process_runtime::tls::{Identity, Trust};
use rustls::{
    ClientConfig, InconsistentKeys, SignatureScheme,
    client::ResolvesClientCert,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
    sign::CertifiedKey,
};

use crate::error::Error;

/// Reads the CAs that this machine trusts, or those of `SSL_CERT_FILE` and `SSL_CERT_DIR`. Blocks.
pub fn system_roots() -> Vec<CertificateDer<'static>> {
    rustls_native_certs::load_native_certs().certs
}

/// What a client presents to a server that asks for a certificate.
#[derive(Clone)]
pub enum ClientIdentity {
    Anonymous,
    /// Reloaded when its files change.
    Rotating(Arc<Identity>),
    /// The first whose issuer the server accepts, or else the first.
    OneOf(Vec<ClientCertificate>),
}

#[derive(Clone, Debug)]
pub struct ClientCertificate(Arc<CertifiedKey>);

impl ClientCertificate {
    /// Also accepts X.509 version 1, which `openssl x509 -req` writes. Validating the certificate is up to the server.
    ///
    /// # Errors
    /// Returns an error if the certificate or key is missing, or they do not match.
    pub fn from_pem(certificates: &[u8], key: &[u8]) -> Result<Self, Error> {
        let chain = CertificateDer::pem_slice_iter(certificates).collect::<Result<Vec<_>, _>>().unwrap_or_default();
        if chain.is_empty() {
            return Err(Error::invalid("the certificate must be in PEM format"));
        }
        let key = PrivateKeyDer::from_pem_slice(key)
            .map_err(|_| Error::invalid("the key must be in unencrypted PEM format"))?;
        let pair =
            CertifiedKey::new(chain, rustls::crypto::ring::sign::any_supported_type(&key).map_err(Error::invalid)?);
        if pair.keys_match() == Err(InconsistentKeys::KeyMismatch.into()) {
            return Err(Error::invalid("the key does not match the certificate"));
        }
        Ok(Self(Arc::new(pair)))
    }

    fn is_issued_by(&self, issuers: &[&[u8]]) -> bool {
        let mut chain = self.0.cert.iter().filter_map(|der| x509_parser::parse_x509_certificate(der).ok());
        chain.any(|(_, certificate)| issuers.contains(&certificate.issuer().as_raw()))
    }
}

#[derive(Debug)]
struct ByIssuer(Vec<ClientCertificate>);

impl ResolvesClientCert for ByIssuer {
    fn resolve(&self, issuers: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        let chosen = self.0.iter().find(|certificate| certificate.is_issued_by(issuers)).or(self.0.first());
        chosen.map(|certificate| certificate.0.clone())
    }

    fn has_certs(&self) -> bool {
        !self.0.is_empty()
    }
}

pub(crate) fn tls_config(trust: Trust, identity: ClientIdentity) -> Result<Arc<ClientConfig>, Error> {
    let rotating = if let ClientIdentity::Rotating(identity) = &identity { Some(&**identity) } else { None };
    let mut config = trust.client_config(rotating, &["http/1.1"]).map_err(Error::invalid)?;
    if let ClientIdentity::OneOf(certificates) = identity {
        Arc::make_mut(&mut config).client_auth_cert_resolver = Arc::new(ByIssuer(certificates));
    }
    Ok(config)
}
