//! Reports failed TLS handshakes that an operator has to fix, with reason and remedy.

use std::{
    collections::HashMap,
    io,
    net::IpAddr,
    sync::Arc,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use rustls::{AlertDescription, CertificateError, Error};
use tracing::{debug, warn};

/// The same problem of one address is reported once in this time.
const REPORT_INTERVAL: Duration = Duration::from_secs(86_400);

/// Size limit of the list of reported problems. It is cleared when full, so some problems may be reported again.
const REPORTED_MAX: usize = 4096;

/// A problem with a certificate, and its remedy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Problem {
    pub reason: &'static str,
    pub remedy: &'static str,
}

impl Problem {
    /// `None` if the handshake failed for another reason than a certificate, such as a port scan.
    pub fn of(error: &io::Error) -> Option<Self> {
        let (reason, remedy) = match error.get_ref()?.downcast_ref::<Error>()? {
            Error::NoCertificatesPresented => (
                "the client did not send a certificate",
                "give the client a certificate that is signed by this server's client CA",
            ),
            Error::InvalidCertificate(error) => of_client(error),
            Error::AlertReceived(alert) => of_server(*alert)?,
            _ => return None,
        };
        Some(Self { reason, remedy })
    }
}

fn of_client(error: &CertificateError) -> (&'static str, &'static str) {
    match error {
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
            ("the client's certificate has expired", "issue a new certificate, and check the clocks on both machines")
        }
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            ("the client's certificate is not valid yet", "check the clocks on both machines")
        }
        CertificateError::UnknownIssuer | CertificateError::BadSignature => (
            "the client's certificate is signed by an unknown CA",
            "issue a certificate signed by this server's client CA, or add the client's CA to those the server trusts",
        ),
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => (
            "the client's certificate does not allow client authentication",
            "issue a certificate with the extended key usage clientAuth",
        ),
        // The error of webpki, which rustls has no variant for.
        CertificateError::Other(other) if other.to_string().contains("UnsupportedCertVersion") => (
            "the client's certificate uses X.509 version 1",
            "issue a version 3 certificate; if you use openssl x509 -req, pass extensions with -extfile",
        ),
        _ => (
            "the client's certificate cannot be verified",
            "issue a new certificate that is signed by this server's client CA",
        ),
    }
}

/// Problems with this server's certificate, as reported by the client.
fn of_server(alert: AlertDescription) -> Option<(&'static str, &'static str)> {
    match alert {
        AlertDescription::UnknownCA => Some((
            "the client does not trust the CA that signed this server's certificate",
            "give the client the CA certificate",
        )),
        AlertDescription::BadCertificate
        | AlertDescription::CertificateUnknown
        | AlertDescription::CertificateExpired
        | AlertDescription::UnsupportedCertificate => Some((
            "the client rejected this server's certificate",
            "check that the certificate is valid and covers the host name that the client uses",
        )),
        _ => None,
    }
}

/// Logs each problem of an address once a day, so that retrying clients do not fill the log.
#[derive(Clone, Debug, Default)]
pub struct Problems(Arc<Mutex<HashMap<(IpAddr, &'static str), Instant>>>);

impl Problems {
    pub fn report(&self, address: IpAddr, error: &io::Error) {
        match Problem::of(error) {
            Some(Problem { reason, remedy }) if self.is_due(address, reason, Instant::now()) => {
                warn!(%address, reason, remedy, %error, "TLS handshake failed; further failures from this client will not be logged for 24 hours");
            }
            _ => debug!(%address, %error, "TLS handshake failed"),
        }
    }

    fn is_due(&self, address: IpAddr, reason: &'static str, now: Instant) -> bool {
        let mut reported = self.0.lock();
        if reported.get(&(address, reason)).is_some_and(|last| now.duration_since(*last) < REPORT_INTERVAL) {
            return false;
        }
        if reported.len() >= REPORTED_MAX {
            reported.clear();
        }
        reported.insert((address, reason), now);
        true
    }
}

#[cfg(test)]
mod tests {
    use rustls::{
        ClientConfig,
        crypto::ring::sign::any_supported_type,
        pki_types::ServerName,
        sign::{CertifiedKey, SingleCertAndKey},
    };
    use tokio_rustls::{TlsAcceptor, TlsConnector};

    use super::*;
    use crate::tls::{Ca, ClientAuth, Identity, Subject, Usage, client_config, provider, roots, server_config};

    const DAY: Duration = Duration::from_secs(86_400);

    fn server_of(ca: &Ca) -> Identity {
        ca.issue(&Subject { usage: Usage::Server, ..Subject::server("server", ["localhost"]) }, DAY).unwrap()
    }

    /// The problem a server reports that trusts clients of the CA `authority`.
    async fn problem(authority: &str, client: Option<&Identity>) -> Option<&'static str> {
        let ca = Ca::create("servers").unwrap();
        let server = server_config(&server_of(&ca), authority, ClientAuth::Required, &["h2"]).unwrap();
        let builder = ClientConfig::builder_with_provider(provider()).with_safe_default_protocol_versions().unwrap();
        let builder = builder.with_root_certificates(roots(ca.cert_pem()).unwrap());
        let client = match client.map(|identity| identity.parts().unwrap()) {
            None => builder.with_no_client_auth(),
            // rustls refuses to load some of these certificates; other clients send them.
            Some((chain, key)) => {
                let certified = CertifiedKey::new(chain, any_supported_type(&key).unwrap());
                builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(certified)))
            }
        };
        handshake(TlsAcceptor::from(server), TlsConnector::from(Arc::new(client))).await
    }

    async fn handshake(acceptor: TlsAcceptor, connector: TlsConnector) -> Option<&'static str> {
        let (near, far) = tokio::io::duplex(64 << 10);
        let name = ServerName::try_from("localhost").unwrap();
        let (accepted, _) = tokio::join!(acceptor.accept(far), connector.connect(name, near));
        Problem::of(&accepted.err()?).map(|problem| problem.reason)
    }

    /// etcd accepts certificates of version 1, which openssl issues by default.
    #[tokio::test]
    async fn problems_of_client_certificates_are_recognized() {
        let ca = Ca::create("clients").unwrap();
        let issued = |usage| ca.issue(&Subject { usage, ..Subject::client("c", &[]) }, DAY).unwrap();
        let good = issued(Usage::Client);
        assert_eq!(problem(ca.cert_pem(), Some(&good)).await, None);
        assert_eq!(problem(ca.cert_pem(), None).await, Some("the client did not send a certificate"));
        let of_server = issued(Usage::Server);
        let wrong_usage = Some("the client's certificate does not allow client authentication");
        assert_eq!(problem(ca.cert_pem(), Some(&of_server)).await, wrong_usage);
        let foreign = Ca::create("others").unwrap().issue(&Subject::client("c", &[]), DAY).unwrap();
        let unknown_ca = Some("the client's certificate is signed by an unknown CA");
        assert_eq!(problem(ca.cert_pem(), Some(&foreign)).await, unknown_ca);

        // Made with openssl.
        let authority = include_str!("testdata/authority.crt");
        let identity =
            |certificate: &str| Identity::new(certificate.to_owned(), include_str!("testdata/client.key").to_owned());
        let expired = identity(include_str!("testdata/expired.crt"));
        assert_eq!(problem(authority, Some(&expired)).await, Some("the client's certificate has expired"));
        let version_1 = identity(include_str!("testdata/version-1.crt"));
        let of_version_1 = Some("the client's certificate uses X.509 version 1");
        assert_eq!(problem(authority, Some(&version_1)).await, of_version_1);
    }

    #[tokio::test]
    async fn a_client_that_does_not_trust_the_server_is_recognized() {
        let (ca, other) = (Ca::create("servers").unwrap(), Ca::create("others").unwrap());
        let server = server_config(&server_of(&ca), ca.cert_pem(), ClientAuth::Optional, &["h2"]).unwrap();
        let client = client_config(other.cert_pem(), None).unwrap();
        let reason = handshake(TlsAcceptor::from(server), TlsConnector::from(client)).await;
        assert_eq!(reason, Some("the client does not trust the CA that signed this server's certificate"));
    }

    #[test]
    fn each_problem_of_an_address_is_reported_once_a_day() {
        let (problems, now) = (Problems::default(), Instant::now());
        let (here, there) = (IpAddr::from([10, 0, 0, 1]), IpAddr::from([10, 0, 0, 2]));
        let due = [(here, "a"), (here, "b"), (there, "a"), (here, "a"), (here, "b")];
        assert_eq!(
            due.map(|(address, reason)| problems.is_due(address, reason, now)),
            [true, true, true, false, false]
        );
        assert!(problems.is_due(here, "a", now + REPORT_INTERVAL));
    }
}
