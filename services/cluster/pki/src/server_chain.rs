//! The certificate chain that a server presents. It distinguishes a server with another CA from one that is down.
//!
//! The chain is not authenticated. It may be used for diagnosis, but never to grant trust or to stop a master.

use std::time::Duration;

use process_runtime::tls::{self, Fingerprint, is_signed_by};
use tokio::{net::TcpStream, time::timeout};

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(2);
const END_OF_CERTIFICATE: &str = "-----END CERTIFICATE-----";

/// Certificates in PEM format, the server's own first.
pub struct ServerChain(Vec<String>);

impl ServerChain {
    /// Performs a TLS handshake without sending credentials. Returns `None` if no TLS server answers at `url`.
    pub async fn fetch(url: &str) -> Option<Self> {
        let (host, port) = tls::endpoints(&[url.to_owned()]).ok()?.pop()?;
        let handshake =
            async { tls::connect_unverified(&host, TcpStream::connect((host.as_str(), port)).await?, &[]).await };
        let stream = timeout(HANDSHAKE_TIMEOUT, handshake).await.ok()?.ok()?;
        let sent = stream.get_ref().1.peer_certificates()?;
        Some(Self(sent.iter().map(|der| pem::encode(&pem::Pem::new("CERTIFICATE", der.to_vec()))).collect()))
    }

    /// Whether one of these CAs signed the server's own certificate.
    pub fn is_issued_by(&self, cas_pem: &str) -> bool {
        self.0.first().is_some_and(|own| split_pem(cas_pem).any(|ca| is_signed_by(own, ca)))
    }

    /// Whether the server's CA is one of these, or a cross-signed successor of one.
    pub fn descends_from(&self, cas_pem: &str) -> bool {
        self.0.iter().any(|sent| split_pem(cas_pem).any(|ca| is_signed_by(sent, ca)))
    }

    pub fn contains(&self, ca: &Fingerprint) -> bool {
        self.0.iter().any(|sent| tls::fingerprint(sent).is_ok_and(|found| found == *ca))
    }

    /// Whether a root CA in the chain signed this certificate. An API server sends all roots that it trusts.
    pub fn trusts(&self, cert_pem: &str) -> bool {
        self.0.iter().any(|ca| is_signed_by(ca, ca) && is_signed_by(cert_pem, ca))
    }
}

/// Splits a PEM bundle into its certificates.
pub fn split_pem(bundle: &str) -> impl Iterator<Item = &str> {
    bundle.split_inclusive(END_OF_CERTIFICATE).filter(|part| part.ends_with(END_OF_CERTIFICATE))
}
